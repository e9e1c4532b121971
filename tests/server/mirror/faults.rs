//! Random faults at the mirror's writes, while the source and the journal are compacted, settings change, tombstones expire and the
//! source is restored.
//!
//! The seed determines the faults, but not when the brokers compact.

use std::io::Write;
use std::time::{Duration, Instant};

use super::link::deliver;
use super::{COMPACT_SOON, Pair, Running, TIMEOUT, feed, run};
use crate::harness::{Server, seed};

/// The copy is not compacted, so it would keep duplicates. Small segments divide a round into several batches.
const COPY_SETTINGS: &str = "--config retention.ms=-1 --config segment.bytes=300";

struct History {
    pair: Pair,
    rng: fastrand::Rng,
    /// Each value is its offset on the source, until that is restored.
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
            &format!(
                "topics create c --config cleanup.policy=compact,delete --config delete.retention.ms=0 {COMPACT_SOON}"
            ),
        );
        run(
            &pair.target,
            &format!(
                "topics create _mirror.default --config cleanup.policy=compact {COMPACT_SOON}"
            ),
        );
        run(&pair.target, &format!("topics create c {COPY_SETTINGS}"));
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

    fn produce_one(&mut self, key: &str) {
        feed(
            &self.pair.source,
            "c -K :",
            &format!("{key}:{}\n", self.produced),
        );
        self.produced += 1;
    }

    /// Adds a record that neither side admits afterwards.
    fn tighten_settings(&mut self) {
        let alter = |server, settings: &str| run(server, &format!("topics alter c {settings}"));
        alter(&self.pair.source, "--config max.message.bytes=default");
        let key = format!("{:0>1$}", self.produced, self.rng.usize(1000..2000));
        feed(
            &self.pair.source,
            "c -K :",
            &format!("{key}:{}\n", self.produced),
        );
        self.produced += 1;
        alter(&self.pair.source, "--config max.message.bytes=990");
        let settings = [
            COPY_SETTINGS,
            "--config max.message.bytes=900",
            "--config message.timestamp.before.max.ms=0",
        ];
        alter(&self.pair.target, self.rng.choice(settings).unwrap());
    }

    fn expire_a_tombstone(&mut self) {
        self.produce_one("gone");
        self.finish_mirror().output(0);
        let (source, produced) = (&self.pair.source, &mut self.produced);
        *produced += 1;
        self.pair.delete_without_trace("c", || {
            feed(source, "c -K :", &format!("0:{produced}\n"));
            *produced += 1;
        });
        self.finish_mirror().fails_with("tombstones expired");
        self.pair
            .mirror("--topic c --verify")
            .fails_with("tombstones expired");
        self.produce_one("gone");
    }

    /// The source loses records that were copied, and then gets fewer or more new ones.
    fn restore_source(&mut self) {
        let backup = self.pair.back_up_source();
        self.produce_one("lost");
        let lost = self.rng.usize(..40);
        self.produce(lost);
        self.finish_mirror().output(0);
        self.pair.restore_source(&backup);
        for _ in 0..2 {
            if self.rng.bool() {
                self.produce_and_compact();
            } else {
                let count = self.rng.usize(..40);
                self.produce(count);
            }
            self.finish_mirror().fails_with("restored");
        }
        self.delayed.clear();
        run(&self.pair.target, "topics delete c");
        run(
            &self.pair.target,
            &format!("topics create c {COPY_SETTINGS}"),
        );
        self.finish_mirror().output(0);
    }

    /// Returns the first mirror that is not killed.
    fn finish_mirror(&mut self) -> Running {
        self.mirror(true).or_else(|| self.mirror(false)).unwrap()
    }

    /// Runs a mirror until it is killed, or returns it when it has exited.
    fn mirror(&mut self, may_kill: bool) -> Option<Running> {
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
                return None;
            }
        }
        Some(mirror)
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
fn each_record_arrives_once_or_the_mirror_fails_despite_faults_and_changes_on_both_sides() {
    let first = seed();
    let rounds = if std::env::var_os("LONG").is_some() {
        4
    } else {
        1
    };
    for round in 0..rounds {
        let mut history = History::start(first.wrapping_add(round));
        let expiry_step = history.rng.usize(..10);
        // Before the first copy, a target topic with tighter settings is refused.
        let mut has_begun = false;
        for step in 0..10 {
            history.produce_and_compact();
            if step == expiry_step {
                history.expire_a_tombstone();
            } else if has_begun && history.rng.u8(..3) == 0 {
                history.tighten_settings();
            }
            if let Some(mirror) = history.mirror(true) {
                mirror.output(0);
                history.check();
                has_begun = true;
            }
            has_begun |= step == expiry_step;
            if history.rng.u8(..6) == 0 {
                history.pair = history.pair.kill_target();
            }
        }
        let position = history.rng.usize(..history.produced);
        let commit = format!("COMMIT g c/0 {position}");
        assert!(history.pair.source.client().ask(&commit).starts_with("OK"));
        history.finish_mirror().output(0);
        for frame in &history.delayed {
            deliver(frame, history.pair.target.address);
        }
        history.check();
        let mut unread = values(&history.pair.target, "");
        unread.retain(|value| *value >= position);
        assert_eq!(values(&history.pair.target, "-g g"), unread);
        history.restore_source();
        history.check();
    }
}
