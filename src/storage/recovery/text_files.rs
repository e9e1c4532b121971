//! What a start believes of the text files beside a log: nothing that the log belies. The file `cleaned` also records offsets that are
//! missing between segments.
//!
//! A power cut may take the unsynced end of a sealed segment. The fsync policy allows that, so the log stays healthy and readers skip the gap.
//! A loss of synced records is damage: readers get an error, until a repair accepts it.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use crate::api::offsets_text;
use crate::fs::{File, Fs, OpenMode};
use crate::storage::data_dir::append_times::{AppendTimes, last_append_by_file};
use crate::storage::data_dir::cleaned::Cleaned;
use crate::storage::data_dir::first_segment;
use crate::storage::data_dir::listing::Listing;
use crate::storage::log::torn_end::quarantine;
use crate::storage::names::{CLEANED, segment_file};
use crate::storage::segment::time_index::TimeRow;
use crate::storage::{Error, FsyncPolicy};

use super::Opening;
use super::scan::Scanned;

/// Offsets that a segment spans at most; where segments are missing at the end, those count from the last that is there.
const SEGMENT_OFFSETS_MAX: i64 = 1 << 31;

/// The part of a log that may not have reached the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unsure {
    /// A clean shutdown synced it all.
    Nothing,
    /// The records from a valid recovery point on.
    AfterRecoveryPoint,
    /// Unknown, so a loss may also be damage.
    Everything,
}

/// A segment that lacks its unsynced end, whose offsets are not assigned again.
pub(super) struct Short {
    pub(super) base: i64,
    /// The bytes of its `.log` that are entries, and its length.
    bytes: (u64, u64),
    missing: Range<i64>,
    /// Whether compaction cannot explain the gap.
    is_certain: bool,
}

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

    /// Reports the loss of the oldest segments. Records where a log begins that an older version shortened, or that was copied here.
    pub(super) fn check_first_segment(&mut self, listing: &Listing, log_start: i64) {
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

    /// Names the offsets that the last segment lacks, though the log held them. `bytes` of the segment are good.
    pub(super) fn note_missing_end(&mut self, base: i64, bytes: u64, missing: Range<i64>) {
        self.report.damaged += 1;
        let stretch = (missing.start, missing.end);
        self.health.note_named_damage(base, bytes, stretch);
        log::error!(
            "{}: the records at {} are missing after the end of {base:020}.log; readers continue at offset {}",
            self.label(),
            offsets_text(missing.start, missing.end - 1),
            missing.end
        );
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

    /// The offset from which a crash may have left sectors of a segment unwritten, if that is known.
    pub(super) fn unsynced_from(&self, is_last: bool) -> Option<i64> {
        let replayed = self.context.replayed_end(self.topic, self.partition);
        self.is_loss_allowed(is_last)
            .then(|| self.recovery_point.max(replayed))
    }

    /// Whether a segment's records above the recovery point may be unsynced. Under `always`, a roll syncs a segment before it creates the next.
    fn is_loss_allowed(&self, is_last: bool) -> bool {
        self.unsure == Unsure::AfterRecoveryPoint
            && (is_last || self.context.fsync != FsyncPolicy::Always)
    }

    /// Remembers that a failed sync took visible records from the last segment, which has `bytes` left.
    pub(super) fn note_unsynced_end(&mut self, base: i64, bytes: u64, missing: Range<i64>) {
        self.short.push(Short {
            base,
            bytes: (bytes, bytes),
            missing,
            is_certain: true,
        });
    }

    /// Remembers a scanned sealed segment if it does not reach the end of `offsets`, and was not synced.
    pub(super) fn note_if_short(&mut self, offsets: Range<i64>, size: u64, scanned: &Scanned) {
        let last_damage = scanned.damaged.last();
        let ends_in_damage = last_damage.is_some_and(|bad| bad.next_position >= size);
        let is_unsynced = (self.recovery_point..offsets.end).contains(&scanned.end);
        if is_unsynced && !ends_in_damage && self.unsure != Unsure::Nothing {
            self.short.push(Short {
                base: offsets.start,
                bytes: (scanned.torn_from.unwrap_or(size), size),
                missing: scanned.end..offsets.end,
                is_certain: scanned.torn_from.is_some(),
            });
        }
    }

    /// Reads the file `cleaned` and updates it with this recovery's findings. `lost` is the length of the last segment if synced records are
    /// missing after it. `logs` has the length of each segment, and gets that of the truncated ones. Fails if a new gap cannot be
    /// recorded: once the recovery point has passed it, it could not be told from damage or from compaction.
    pub(super) fn record_gaps(
        &mut self,
        logs: &mut BTreeMap<i64, u64>,
        (last_base, lost): (i64, Option<u64>),
        log_end: i64,
    ) -> Result<Cleaned, Error> {
        let mut cleaned = Cleaned::read(&self.context.fs, &self.dir);
        if !cleaned.check(log_end) {
            log::error!(
                "{}: {CLEANED} names offsets after the log's end {log_end}: compaction begins again",
                self.label()
            );
        }
        let stored = cleaned.clone();
        let mut sealed = logs.clone();
        sealed.remove(&last_base);
        cleaned.reconcile(&sealed);
        for base in cleaned.lost() {
            self.health.is_damaged = true;
            log::error!(
                "{} is damaged: synced records are missing after {base:020}.log; run `mini-broker repair`, with --from if you have a backup",
                self.label()
            );
        }
        if let Some(length) = lost {
            cleaned.note_lost(last_base, length);
        }
        let has_gaps = lost.is_some() || !self.short.is_empty();
        self.note_short_segments(&mut cleaned);
        if !self.health.takes_appends() {
            return Ok(cleaned);
        }
        for (base, length) in sealed {
            if !cleaned.has_torn_end(base) {
                continue;
            }
            let good = cleaned.good_bytes(base, length);
            logs.insert(base, good);
            match self.truncate_sealed(base, good) {
                Ok(()) => cleaned.note_truncated(base, good),
                Err(error) => log::warn!(
                    "{}: {base:020}.log keeps its torn end until the next startup: {error}",
                    self.label()
                ),
            }
        }
        let (fs, checkpoints) = (&self.context.fs, &self.context.checkpoints);
        if cleaned != stored
            && let Err(error) = cleaned.write_recovered(fs, checkpoints, &self.dir)
        {
            if has_gaps {
                return Err(error);
            }
            log::warn!("{}: {error}", self.label());
        }
        Ok(cleaned)
    }

    fn note_short_segments(&mut self, cleaned: &mut Cleaned) {
        for short in std::mem::take(&mut self.short) {
            let (good, length) = short.bytes;
            if !short.is_certain && (cleaned.is_there() || cleaned.is_short(short.base)) {
                continue;
            }
            let Range { start, end } = short.missing;
            cleaned.note_short(short.base, short.bytes, start.abs_diff(short.base));
            // Compaction elsewhere may have made the gap. It is recorded all the same, because the cleanup policy can change.
            if !short.is_certain && self.config.cleanup.compacts() {
                continue;
            }
            self.report.damaged += 1;
            self.report.torn_bytes += length - good;
            self.health.is_damaged |= !self.is_loss_allowed(false);
            log::error!(
                "{}: the records at {} had not reached the disk, and are lost; readers continue at {end}",
                self.label(),
                offsets_text(start, end - 1)
            );
        }
    }

    fn truncate_sealed(&self, base: i64, length: u64) -> io::Result<()> {
        self.unshare(base)?;
        let fs = &self.context.fs;
        let log = fs.open(&segment_file(&self.dir, base, "log"), OpenMode::Write)?;
        quarantine(
            self.context,
            &self.label(),
            (&self.dir, base),
            &log,
            length,
            true,
        )?;
        log.set_len(length)?;
        log.sync_data()
    }
}
