//! What a start believes of the text files beside a log: nothing that the log belies.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::ops::Range;

use crate::fs::Fs;
use crate::storage::data_dir::append_times::{AppendTimes, last_append_by_file};
use crate::storage::data_dir::cleaned::Cleaned;
use crate::storage::names::CLEANED;
use crate::storage::segment::time_index::TimeRow;

use super::Opening;

/// Offsets that a segment spans at most; where segments are missing at the end, those count from the last that is there.
const SEGMENT_OFFSETS_MAX: i64 = 1 << 31;

/// Whether a log whose last segment has this base offset can have reached `point`.
pub(crate) fn is_possible_recovery_point(point: i64, last_base: Option<i64>) -> bool {
    last_base.is_none_or(|base| point <= base.saturating_add(SEGMENT_OFFSETS_MAX))
}

impl<F: Fs> Opening<'_, F> {
    /// The recovery point, unless no record of the last segment can lie below it: everything is scanned then.
    pub(super) fn believed_recovery_point(&self, last_base: Option<i64>) -> Option<i64> {
        let checkpoints = &self.context.checkpoints;
        let point = checkpoints.recovery_point(self.topic, self.partition);
        let point = point.unwrap_or(0);
        if is_possible_recovery_point(point, last_base) {
            return Some(point);
        }
        log::error!(
            "{}: recovery-point says {point}, which is outside this log: all of it is checked",
            self.label()
        );
        checkpoints.forget_recovery_point(self.topic, self.partition);
        None
    }

    /// The log start offset, unless the log ends below it: everything would be deleted for a wrong number.
    pub(super) fn believed_log_start(&self, log_end: i64) -> i64 {
        let checkpoints = &self.context.checkpoints;
        let log_start = checkpoints.log_start(self.topic, self.partition);
        if log_start <= log_end {
            return log_start;
        }
        log::error!(
            "{}: log-start-offset says {log_start}, but the log ends at {log_end}: the line is dropped, and nothing deleted. Records deleted by TRIM may reappear",
            self.label()
        );
        if let Err(error) = checkpoints.forget_log_start(self.topic, self.partition) {
            log::warn!("{error}");
        }
        0
    }

    /// Names the offsets that the last segment lacks, though the log held them. `bytes` of the segment are good.
    pub(super) fn note_missing_end(&mut self, base: i64, bytes: u64, missing: Range<i64>) {
        self.report.damaged += 1;
        let stretch = (missing.start, missing.end);
        self.health.note_named_damage(base, bytes, stretch);
        log::error!(
            "{}: offsets {} to {} are missing after the end of {base:020}.log; readers continue at offset {}",
            self.label(),
            missing.start,
            missing.end - 1,
            missing.end
        );
    }

    /// How far compaction has come, unless that is further than the log.
    pub(super) fn believed_cleaned(&self, log_end: i64) -> Cleaned {
        let mut cleaned = Cleaned::read(&self.context.fs, &self.dir);
        if !cleaned.check(log_end) {
            log::error!(
                "{}: {CLEANED} names offsets after the log's end {log_end}: compaction begins again",
                self.label()
            );
        }
        cleaned
    }

    /// The time of the last append to a segment without a line in `append-times`.
    pub(super) fn last_append(&self, base: i64, newest: Option<TimeRow>) -> Option<i64> {
        let written_ms = self.written_ms.get(&base).copied();
        let newest = newest.map(|row| row.timestamp);
        last_append_by_file(written_ms, newest, &self.config, self.now_ms)
    }

    /// The times of last appends to sealed segments: from the file `append-times`, or from the segment's own files, since a kill may come
    /// between a roll and its line.
    pub(super) fn append_times(&self, logs: &BTreeMap<i64, u64>) -> AppendTimes {
        let mut times = AppendTimes::read(&self.context.fs, &self.dir, logs);
        // Every sealed segment gets a time: a merge would otherwise take that of an older neighbour.
        let active = logs.keys().next_back().copied();
        for (&base, &last_append_ms) in self.appended_ms.iter().chain(&self.written_ms) {
            if times.get(base).is_none() && Some(base) < active {
                times.insert(base, last_append_ms);
            }
        }
        times
    }
}
