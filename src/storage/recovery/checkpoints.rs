//! Reads what was recorded about a partition outside its segments, and checks it against the log.
//!
//! | Record | File | Meaning |
//! |---|---|---|
//! | recovery point | `recovery-point` | the log is synced below this offset |
//! | log start offset | `log-start-offset` | the records below this offset are deleted |
//! | start marker | `start-<offset>`, in the partition | the base offset of the oldest segment |
//!
//! The first two files have one line for each partition. A wrong number in them could skip checks
//! or delete records, so a number that the log contradicts is dropped.
//!
//! The start marker tells a deleted segment from a lost one, because retention renames it before it
//! deletes a segment. With `start-100` and an oldest segment at 300, offsets 100-299 are missing.
//! Old releases delete segments without renaming it, so each startup notes in the leader epochs
//! file whether all markers are up to date (`LeaderEpochs::has_recorded_starts`).
//!
//! This file also derives which records may have been unsynced at a crash. The scan needs that to
//! tell the traces of a power cut from damage.

use super::Opening;
use crate::api::offsets_text;
use crate::fs::Fs;
use crate::storage::FsyncPolicy;
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::{UNKNOWN, first_segment};

/// The most offsets that one segment can span, because index entries store them in 31 bits.
const SEGMENT_OFFSETS_MAX: i64 = 1 << 31;

/// How much of a log was synced before the broker stopped. Missing records are damage if they were
/// synced, and otherwise a loss that the fsync policy allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Synced {
    /// The shutdown was clean, so it synced the whole log, but no recovery point is stored.
    Everything,
    /// The usual case: the records below the recovery point were synced, and later ones may not
    /// have been. For a new partition, the recovery point is 0.
    ToRecoveryPoint,
    /// The broker crashed, and the recovery point is lost. Any missing record may have been synced.
    Unknown,
}

/// Whether a recovery point is plausible for a log whose last segment has the base offset
/// `last_base`. It may lie beyond that segment's records, which can be lost, but not beyond the
/// offsets that one segment can span.
///
/// The loss of later segments could explain a point beyond those, but so could one wrong digit.
/// Believing a wrong number would move the log end there for good, while rejecting it costs a scan
/// of the whole log, and at worst leaves such a loss unnoticed.
pub(crate) fn is_possible_recovery_point(point: i64, last_base: Option<i64>) -> bool {
    last_base.is_none_or(|base| point <= base.saturating_add(SEGMENT_OFFSETS_MAX))
}

impl<F: Fs> Opening<'_, F> {
    /// Sets `recovery_point`, `synced` and `min_end_offset`.
    pub(super) fn read_checkpoints(&mut self, listing: &Listing, is_clean: bool) {
        let checkpoints = &self.context.checkpoints;
        let last_base = listing.logs.last_key_value().map(|(base, _)| *base);
        // This comes first, because it may change the line that the `match` reads to `UNKNOWN`.
        self.recovery_point = self.checked_recovery_point(last_base);
        self.synced = match checkpoints.recovery_line(self.topic, self.partition) {
            // `None`: the partition has no line. `UNKNOWN`: its line says that the point was lost.
            None | Some(UNKNOWN) if is_clean => Synced::Everything,
            Some(UNKNOWN) => Synced::Unknown,
            // The usual case. A partition without a line is new, and its recovery point is 0.
            None | Some(_) => Synced::ToRecoveryPoint,
        };
        let log_start = checkpoints.log_start(self.topic, self.partition);
        self.reconcile_start_marker(listing, log_start);
        self.min_end_offset = match last_base {
            // The log start offset is checked against the segments later, in `checked_log_start`.
            Some(_) => self.recovery_point,
            // Without segments, these two numbers are the only evidence of assigned offsets.
            None => self.recovery_point.max(log_start),
        };
    }

    /// Returns the stored recovery point. If it is missing or implausible, returns 0, so that the
    /// whole log is scanned. An implausible one is also marked `UNKNOWN` in the checkpoint.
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

    /// Returns the stored log start offset. If the log ends below it, removes it from the
    /// checkpoint and returns 0: a wrong number must not delete every record.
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

    /// Handles a log whose oldest segment begins above its start marker. Either segments are lost,
    /// which is reported, or the marker is out of date, and is moved.
    ///
    /// A marker is out of date if the partition was copied here, or if a release without markers
    /// (0.5.0 or older) has deleted segments.
    fn reconcile_start_marker(&mut self, listing: &Listing, log_start: i64) {
        let first_base = listing.logs.keys().next().copied().unwrap_or(0);
        let marker_offset = listing.recorded_start;
        let gap = marker_offset..first_base;
        if gap.is_empty() {
            return;
        }
        // The gap is a loss only if it has an offset that was synced (below the recovery point) and
        // not meant to be deleted (at or above `log_start`). Also, `has_recorded_starts` must show
        // that the broker which ran last kept the markers up to date.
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
            return;
        }
        let is_moved = if self.health.may_change_files() {
            first_segment::record(&self.context.fs, &self.dir, first_base).is_ok()
        } else {
            false
        };
        if !is_moved {
            // This startup must not note in the leader epochs file that all markers are up to date,
            // or the next one would take this gap for a loss.
            self.context.has_unrecorded_start.set(true);
        }
    }

    /// The offset from which a power cut may have left sectors of a segment unwritten. `None` if
    /// the whole segment was synced, or if it is unknown how much was.
    pub(super) fn unsynced_from(&self, is_last: bool) -> Option<i64> {
        if !self.may_be_unsynced(is_last) {
            return None;
        }
        // The records below this offset were synced in the journal, and startup has copied them
        // from there to the segment again.
        let journal_end = self.context.replayed_end(self.topic, self.partition);
        Some(self.recovery_point.max(journal_end))
    }

    /// Whether it is normal for a segment to have had unsynced records above the recovery point.
    /// Under `fsync=always` that holds only for the last segment, because a roll syncs a segment
    /// before it creates the next.
    pub(super) fn may_be_unsynced(&self, is_last: bool) -> bool {
        self.synced == Synced::ToRecoveryPoint
            && (is_last || self.context.fsync != FsyncPolicy::Always)
    }
}
