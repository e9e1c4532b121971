//! A random life of a broker and its backup, after which every kept point must restore.

use std::collections::{BTreeSet, HashMap};
use std::io;

use super::memory::Fate;
use super::site::{DAY_MS, Site, copy_name, last_time, reclaim};
use crate::backup::continuous::format::snapshot::Snapshot;
use crate::backup::continuous::writing::upkeep::Keep;
use crate::backup::continuous::writing::writer::Writer;
use crate::long;

const KEEP_DAYS: u16 = 2;

/// What a point must hold.
struct Expected {
    copy: String,
    time_ms: i64,
    day: i64,
    /// The logs that cleanup does not change.
    logs: Vec<String>,
    /// For each topic and key of the others, the mark of the latest value.
    latest: HashMap<(&'static str, String), String>,
}

struct Life {
    rng: fastrand::Rng,
    site: Site,
    writer: Writer,
    day: i64,
    latest: HashMap<(&'static str, String), String>,
    points: Vec<Expected>,
}

fn plain_logs(site: &Site) -> Vec<String> {
    let mut logs = site.logs_with_prefix("orders");
    logs.extend(site.logs_with_prefix("small"));
    logs
}

/// Only the injected failures may occur.
fn retry<T>(mut attempt: impl FnMut() -> io::Result<T>) -> T {
    let is_injected =
        |text: String| text.contains("the store is down") || text.contains("does not list");
    let result = (0..200).find_map(|_| match attempt() {
        Err(error) if is_injected(error.to_string()) => None,
        result => Some(result.unwrap()),
    });
    result.unwrap()
}

impl Life {
    fn inject_faults(&mut self) {
        self.inject_faults_after("", 0);
    }

    /// The first `count` requests that begin with `prefix` find an empty store.
    fn inject_faults_after(&mut self, prefix: &'static str, mut count: u8) {
        let mut faults = self.rng.fork();
        self.site.store.on_request(move |line| {
            if count > 0 && line.starts_with(prefix) {
                count -= 1;
                return Fate::Empty;
            }
            match faults.u8(..120) {
                0 => Fate::Refused,
                1 => Fate::Unconfirmed,
                2 => Fate::Delayed,
                3..9 if line.starts_with("LIST") => Fate::Empty,
                9..15 if line.starts_with("PUT copies") => Fate::Unconfirmed,
                _ => Fate::Done,
            }
        });
    }

    /// The share is mounted late, or the store lists nothing for a while.
    fn open_writer(&mut self) {
        let (prefix, count) = [("", 40), ("LIST", 8), ("", 1)][self.rng.usize(..3)];
        let count = self.rng.u8(..count);
        self.inject_faults_after(prefix, count);
        self.writer = retry(|| self.site.writer());
    }

    fn append(&mut self) {
        let most = [100, 500, 3000, 30_000][self.rng.usize(..4)];
        let bytes = self.rng.usize(1..most);
        let topics = ["orders", "small/0", "small/1", "state", "state", "expiring"];
        match topics[self.rng.usize(..topics.len())] {
            topic @ ("state" | "expiring") => {
                let keys = if topic == "state" { 6 } else { 1 };
                let (key, mark) = (
                    self.rng.u8(..keys).to_string(),
                    format!("<{}>", self.rng.u64(..)),
                );
                self.site.put_keyed(topic, &key, &mark, bytes.min(3000));
                self.latest.insert((topic, key), mark);
            }
            topic => self.site.put(topic, bytes),
        }
    }

    fn disturb(&mut self) {
        match self.rng.u8(..12) {
            0..3 => {
                self.day += 1;
                self.site.store.deliver();
                self.site.store.pass_days(1);
            }
            3 => {
                self.site.stop();
                self.site.start();
            }
            4 | 5 => self.open_writer(),
            6 => {
                self.site.store.recover();
                self.site = self.site.restore(None, None).unwrap();
                self.site.has_cleanup = true;
                self.site.start();
                self.open_writer();
            }
            7 => self.site.store.deliver(),
            8 => self.delete_old_copies(),
            _ => self.writer.wait_for_background(),
        }
    }

    /// As the operator of a full store does. Their blocks remain.
    fn delete_old_copies(&mut self) {
        let kept = &self.points[self.rng.usize(..self.points.len())].copy;
        let count = self.points.partition_point(|point| point.copy < *kept);
        self.site.store.deliver();
        for point in self.points.drain(..count) {
            self.site
                .store
                .remove_all(&format!("copies/{}", point.copy));
        }
    }

    fn store_point(&mut self) {
        let writer = &mut self.writer;
        retry(|| {
            let result = writer.round(self.day * DAY_MS);
            result.inspect_err(|_| reclaim(writer))
        });
        assert_eq!(writer.stored.as_ref().unwrap().damage, None);
        writer.start_checkpoint();
        self.points.push(Expected {
            copy: copy_name(writer),
            time_ms: last_time(writer),
            day: self.day,
            logs: plain_logs(&self.site),
            latest: self.latest.clone(),
        });
        let inspection = writer.inspection(Some(Keep::Days(KEEP_DAYS))).unwrap();
        if let Ok(findings) = inspection.run() {
            assert_eq!((&findings.lost, &findings.fork), (&None, &None));
            writer.apply(findings);
            while writer.sweep() {}
        }
    }

    fn assert_restore_picks_last_point(&mut self) {
        self.site.store.recover();
        let picked = Snapshot::newest(&*self.site.store, &self.site.catalog()).unwrap();
        assert_eq!(
            (picked.header.copy, picked.header.time_ms),
            (copy_name(&self.writer), last_time(&self.writer))
        );
        self.inject_faults();
    }

    fn restore_kept_points(&mut self) {
        self.site.store.recover();
        self.store_point();
        let days: BTreeSet<_> = self.points.iter().map(|point| point.day).collect();
        let kept: Vec<_> = days.into_iter().rev().take(KEEP_DAYS.into()).collect();
        for point in self.points.iter().filter(|point| kept.contains(&point.day)) {
            let restored = self
                .site
                .restore(Some(&point.copy), Some(point.time_ms))
                .unwrap();
            assert_eq!(plain_logs(&restored), point.logs);
            for ((topic, key), mark) in &point.latest {
                assert!(
                    restored.holds(topic, mark),
                    "{topic}:{key} in {}",
                    point.copy
                );
            }
        }
        self.inject_faults();
    }
}

#[test]
fn every_kept_point_restores_after_cleanup_restarts_restores_pruning_and_failed_requests() {
    let site = Site::with_cleanup();
    site.ask("CREATE small partitions=2 segment.bytes=40000");
    site.ask("CREATE state cleanup.policy=compact segment.bytes=4096 min.cleanable.dirty.ratio=0");
    site.ask("CREATE expiring retention.bytes=8000 segment.bytes=4096");
    let mut life = Life {
        rng: fastrand::Rng::with_seed(long::seed()),
        writer: site.writer().unwrap(),
        site,
        day: 0,
        latest: HashMap::new(),
        points: Vec::new(),
    };
    life.inject_faults();
    for _ in 0..long::rounds(12) {
        for _ in 0..16 {
            for _ in 0..life.rng.u8(1..12) {
                life.append();
            }
            life.store_point();
            life.assert_restore_picks_last_point();
            life.disturb();
        }
        life.restore_kept_points();
    }
}
