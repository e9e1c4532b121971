//! Random faults at the mirror's writes, while the source and the journal are compacted.
//!
//! The seed determines the faults, but not when the brokers compact.

use std::io::Write;
use std::time::{Duration, Instant};

use super::link::deliver;
use super::{Pair, Running, TIMEOUT, run};
use crate::harness::{Server, seed};

const COMPACT_SOON: &str = "--config segment.ms=1 --config min.cleanable.dirty.ratio=0";

struct History {
    pair: Pair,
    rng: fastrand::Rng,
    /// Each value is its offset on the source.
    produced: usize,
    /// Requests that may arrive at any time, also repeatedly.
    delayed: Vec<Vec<u8>>,
}

fn values(server: &Server, flags: &str) -> Vec<usize> {
    let text = run(
        server,
        &format!("consume c --isolation uncommitted {flags}"),
    );
    text.lines().map(|line| line.parse().unwrap()).collect()
}

impl History {
    fn start(seed: u64) -> Self {
        let pair = Pair::start();
        run(
            &pair.source,
            &format!("topics create c --config cleanup.policy=compact,delete {COMPACT_SOON}"),
        );
        run(
            &pair.target,
            &format!(
                "topics create _mirror.default --config cleanup.policy=compact {COMPACT_SOON}"
            ),
        );
        // The copy is not compacted, so it would keep duplicates. Small segments divide a round into several batches.
        run(
            &pair.target,
            "topics create c --config retention.ms=-1 --config segment.bytes=300",
        );
        Self {
            pair,
            rng: fastrand::Rng::with_seed(seed),
            produced: 0,
            delayed: Vec::new(),
        }
    }

    /// The first record and a third of the others supersede earlier ones.
    fn produce(&mut self, count: usize) {
        let mut producer =
            Running::start(&format!("produce c --json -b {}", self.pair.source.address));
        for index in 0..count {
            let value = self.produced;
            let key = match index {
                0 => 0,
                _ if self.rng.u8(..3) == 0 => value - self.rng.usize(..=value.min(40)),
                _ => value,
            };
            writeln!(
                producer.0.stdin.as_mut().unwrap(),
                r#"{{"key":"{key}","value":"{value}"}}"#
            )
            .unwrap();
            self.produced += 1;
        }
        producer.output(0);
    }

    fn produce_and_compact(&mut self) {
        let (superseded, deadline) = (self.produced, Instant::now() + TIMEOUT);
        self.produce(30);
        while values(&self.pair.source, "").contains(&superseded) {
            assert!(Instant::now() < deadline, "the source does not compact");
            self.produce(1);
        }
    }

    /// Runs a mirror until it is killed or exits; returns whether it has copied everything.
    fn mirror(&mut self, may_kill: bool) -> bool {
        let deadline = Instant::now() + TIMEOUT;
        let mut trap = self.pair.link.trap("");
        let mut mirror = self.pair.mirror("--topic c --groups");
        let mut faults = 0;
        while mirror.0.try_wait().unwrap().is_none() {
            assert!(Instant::now() < deadline, "the mirror does not finish");
            let Ok(request) = trap.recv_timeout(Duration::from_millis(10)) else {
                continue;
            };
            trap = self.pair.link.trap("");
            let target = self.pair.target.address;
            let odds = if request.is_for_journal() { 12 } else { 2 };
            for frame in self.delayed.iter().rev().take(12).rev() {
                if self.rng.u8(..odds) == 0 {
                    deliver(frame, target);
                }
            }
            if faults == 2 || self.rng.u8(..=odds) > 0 {
                request.release();
                continue;
            }
            faults += 1;
            if self.rng.u8(..3) == 0 {
                request.deliver(target);
            }
            let kills = may_kill && self.rng.u8(..4) > 0;
            if kills {
                mirror.0.kill().unwrap();
            }
            self.delayed.extend(request.into_frames());
            if kills {
                return false;
            }
        }
        mirror.output(0);
        true
    }

    fn check(&self) {
        let (source, copy) = (values(&self.pair.source, ""), values(&self.pair.target, ""));
        assert!(
            copy.is_sorted_by(|a, b| a < b),
            "repeated or reordered: {copy:?}"
        );
        let missing = source
            .iter()
            .find(|value| copy.binary_search(value).is_err());
        assert_eq!(missing, None, "{copy:?}");
        self.pair.mirror("--topic c --verify").output(0);
    }
}

#[test]
fn each_record_arrives_once_despite_kills_delays_lost_responses_and_compaction() {
    let first = seed();
    let rounds = if std::env::var_os("LONG").is_some() {
        4
    } else {
        1
    };
    for round in 0..rounds {
        let mut history = History::start(first.wrapping_add(round));
        for _ in 0..12 {
            history.produce_and_compact();
            if history.mirror(true) {
                history.check();
            }
            if history.rng.u8(..6) == 0 {
                history.pair = history.pair.kill_target();
            }
        }
        let position = history.rng.usize(..history.produced);
        let commit = format!("COMMIT g c/0 {position}");
        assert!(history.pair.source.client().ask(&commit).starts_with("OK"));
        history.mirror(false);
        for frame in &history.delayed {
            deliver(frame, history.pair.target.address);
        }
        history.check();
        let mut unread = values(&history.pair.target, "");
        unread.retain(|value| *value >= position);
        assert_eq!(values(&history.pair.target, "-g g"), unread);
    }
}
