//! What the store counts, and its rows of STATS.

use std::time::Duration;

use super::Store;
use super::slow_disk::SlowSyncs;
use crate::api::{Histogram, Traffic};
use crate::configs::is_internal;

/// Sums start at 0 with the process.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// Syncs of a partition that the broker asked for.
    pub(super) fsyncs: u64,
    /// The longest of those for which the loop waited.
    pub(super) fsync_max: Duration,
    /// All of those.
    pub(super) fsync_times: Histogram,
    pub(super) slow_syncs: SlowSyncs,
    /// Requests answered with an error.
    pub(super) errors: u64,
}

impl Counters {
    /// Counts a sync for which the loop waited.
    pub(super) fn note_sync(&mut self, took: Duration) {
        self.fsyncs += 1;
        self.fsync_max = self.fsync_max.max(took);
        self.fsync_times.note(took, 1);
        self.slow_syncs.note_sync(took);
    }
}

impl Store {
    /// Counts errors that were answered without asking the store, such as an unknown verb.
    pub(crate) fn add_errors(&mut self, errors: u64) {
        self.counters.errors += errors;
    }

    #[inline]
    pub(crate) fn note_turn(&mut self, took: Duration) {
        self.counters
            .slow_syncs
            .note_turn(self.logs.turn_start, took);
    }

    pub(crate) fn fsync_times(&self) -> &Histogram {
        &self.counters.fsync_times
    }

    pub(crate) fn last_sync_time(&self) -> Duration {
        self.counters.slow_syncs.last
    }

    pub(crate) fn slow_disk_warning(&self, now: Duration) -> Option<String> {
        self.counters.slow_syncs.warning(now)
    }

    /// The segments that retention has deleted.
    pub(crate) fn retired_segments(&self) -> u64 {
        self.upkeep.retention.deleted.segments
    }

    /// When the background check last completed.
    pub(crate) fn last_check_ms(&self) -> u64 {
        self.upkeep.scrub.completed_ms()
    }

    /// What was appended to and read from all partitions, including deleted ones.
    pub(crate) fn traffic(&self) -> Traffic {
        self.logs.traffic
    }

    /// The traffic without the appends to internal topics, such as commits.
    pub(crate) fn produced(&self) -> Traffic {
        let (logs, mut traffic) = (&self.logs, self.logs.traffic);
        let internal = logs.topics.keys(|topic| is_internal(&topic.name));
        for partition in internal.iter().filter_map(|key| logs.partitions.get(*key)) {
            traffic.records_in = traffic
                .records_in
                .saturating_sub(partition.traffic.records_in);
            traffic.bytes_in = traffic.bytes_in.saturating_sub(partition.traffic.bytes_in);
        }
        traffic
    }

    pub(crate) fn metrics(&self) -> Vec<(&'static str, u64)> {
        let (logs, counters, cleaner) = (&self.logs, &self.counters, &self.upkeep.cleaner);
        let (rounds, deleted) = (&cleaner.metrics, self.upkeep.retention.deleted);
        let read_only = logs.partitions.iter().filter(|it| it.log.is_read_only());
        let free = logs.fs.free_bytes(&logs.settings.data_dir).unwrap_or(0);
        let fsync_max_us = u64::try_from(counters.fsync_max.as_micros()).unwrap_or(u64::MAX);
        vec![
            ("records_in_total", logs.traffic.records_in),
            ("bytes_in_total", logs.traffic.bytes_in),
            ("records_out_total", logs.traffic.records_out),
            ("bytes_out_total", logs.traffic.bytes_out),
            ("fsyncs_total", counters.fsyncs),
            ("fsync_max_us", fsync_max_us),
            ("errors_total", counters.errors),
            ("corrupt_records_total", logs.corrupt_records),
            ("read_only_partitions", read_only.count() as u64),
            ("disk_free_bytes", free),
            ("retention_segments_total", deleted.segments),
            ("retention_bytes_total", deleted.bytes),
            (
                "deleted_files_waiting",
                logs.removals.files.waiting() as u64,
            ),
            ("cleaner_is_running", u64::from(cleaner.is_running())),
            ("cleaner_runs_total", rounds.runs),
            ("cleaner_slices_total", rounds.slices),
            ("cleaner_records_before_total", rounds.records_before),
            ("cleaner_records_after_total", rounds.records_after),
            ("cleaner_bytes_before_total", rounds.bytes_before),
            ("cleaner_bytes_after_total", rounds.bytes_after),
            ("uncleanable_partitions", cleaner.uncleanable() as u64),
        ]
    }
}
