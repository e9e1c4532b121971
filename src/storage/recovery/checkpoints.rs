//! Reads a partition's checkpoints, and drops those that its log contradicts.

use super::Opening;
use crate::api::offsets_text;
use crate::fs::Fs;
use crate::storage::FsyncPolicy;
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::{UNKNOWN, first_segment};

/// The most offsets that a segment spans. If segments are missing at the end of a log, their
/// offsets count toward the last one that exists.
const SEGMENT_OFFSETS_MAX: i64 = 1 << 31;

/// How much of a log was synced before the broker stopped. Missing records are damage if they were
/// synced, and otherwise a loss that the fsync policy allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Synced {
    /// A clean shutdown synced it all, but the recovery point is lost.
    Everything,
    ToRecoveryPoint,
    /// The recovery point was lost in a crash, so any loss may also be damage.
    Unknown,
}

/// Whether a log whose last segment has this base offset can have reached `point`.
pub(crate) fn is_possible_recovery_point(point: i64, last_base: Option<i64>) -> bool {
    last_base.is_none_or(|base| point <= base.saturating_add(SEGMENT_OFFSETS_MAX))
}

impl<F: Fs> Opening<'_, F> {
    /// Sets `recovery_point`, `synced` and `min_end_offset`.
    pub(super) fn read_checkpoints(&mut self, listing: &Listing, is_clean: bool) {
        let checkpoints = &self.context.checkpoints;
        let last_base = listing.logs.last_key_value().map(|(base, _)| *base);
        self.recovery_point = self.checked_recovery_point(last_base);
        self.synced = match checkpoints.recovery_line(self.topic, self.partition) {
            None | Some(UNKNOWN) if is_clean => Synced::Everything,
            Some(UNKNOWN) => Synced::Unknown,
            _ => Synced::ToRecoveryPoint,
        };
        let log_start = checkpoints.log_start(self.topic, self.partition);
        self.check_first_segment(listing, log_start);
        self.min_end_offset = match last_base {
            Some(_) => self.recovery_point,
            None => self.recovery_point.max(log_start),
        };
    }

    /// The recovery point. If the log cannot have reached it, returns 0, so that all is scanned.
    pub(super) fn checked_recovery_point(&self, last_base: Option<i64>) -> i64 {
        let checkpoints = &self.context.checkpoints;
        let point = checkpoints.recovery_point(self.topic, self.partition);
        let point = point.unwrap_or(0);
        if is_possible_recovery_point(point, last_base) {
            return point;
        }
        log::error!(
            "{}: recovery-point says {point}, which is outside this log: all of it is checked",
            self.label()
        );
        checkpoints.forget_recovery_point(self.topic, self.partition);
        0
    }

    /// The log start offset. If the log ends below it, returns 0: a wrong number must not delete
    /// every record.
    pub(super) fn checked_log_start(&self, log_end: i64) -> i64 {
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

    /// Reports the loss of the oldest segments. If an older version shortened the log, or it was
    /// copied here, records where it begins now.
    fn check_first_segment(&mut self, listing: &Listing, log_start: i64) {
        let first_base = listing.logs.keys().next().copied().unwrap_or(0);
        let gap = listing.recorded_start..first_base;
        if gap.is_empty() {
            return;
        }
        if let Some(lost) = first_segment::lost_in(gap, log_start, self.recovery_point)
            && self.context.checkpoints.has_recorded_starts()
        {
            self.report.damaged += 1;
            self.health.is_damaged = true;
            log::error!(
                "{} is damaged: the segments with {} are missing; run `mini-broker repair`, with --from if you have a backup",
                self.label(),
                offsets_text(lost.start, lost.end - 1)
            );
        } else if !self.health.may_change_files()
            || first_segment::record(&self.context.fs, &self.dir, first_base).is_err()
        {
            self.context.has_unrecorded_start.set(true);
        }
    }

    /// The offset from which a crash may have left sectors of a segment unwritten, if that is
    /// known. The records that the journal has restored were synced there.
    pub(super) fn unsynced_from(&self, is_last: bool) -> Option<i64> {
        let replayed = self.context.replayed_end(self.topic, self.partition);
        self.may_be_unsynced(is_last)
            .then(|| self.recovery_point.max(replayed))
    }

    /// Whether a segment's records above the recovery point may be unsynced. Under `always`, a roll
    /// syncs a segment before it creates the next.
    pub(super) fn may_be_unsynced(&self, is_last: bool) -> bool {
        self.synced == Synced::ToRecoveryPoint
            && (is_last || self.context.fsync != FsyncPolicy::Always)
    }
}
