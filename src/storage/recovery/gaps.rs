//! Records the offsets that are missing at the end of a segment, in the file `cleaned`.
//!
//! - A segment is *short* if a power cut took its unsynced end. The fsync policy allows that, so
//!   the log stays healthy and readers skip the gap.
//! - It has *lost* records if they were synced. That is damage: readers get an error until a repair
//!   accepts the loss.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use super::checkpoints::Synced;
use super::scan::ScanResult;
use super::{LastSegment, Opening};
use crate::api::offsets_text;
use crate::fs::{File, Fs, OpenMode};
use crate::storage::Error;
use crate::storage::data_dir::cleaned::Cleaned;
use crate::storage::log::torn_end::quarantine;
use crate::storage::names::{CLEANED, segment_file};

/// A segment that lacks its unsynced end. The missing offsets are not assigned again.
pub(super) struct ShortSegment {
    base: i64,
    /// Where its torn write begins, or else its size.
    intact_bytes: u64,
    size: u64,
    missing: Range<i64>,
    /// Whether compaction cannot explain the gap.
    is_certain: bool,
}

impl<F: Fs> Opening<'_, F> {
    /// Notes a scanned sealed segment as short if it lacks the unsynced end of `offsets`.
    pub(super) fn note_if_short(&mut self, offsets: Range<i64>, size: u64, scan: &ScanResult) {
        let last_damage = scan.damaged.last();
        let ends_in_damage = last_damage.is_some_and(|bad| bad.next_position >= size);
        let is_unsynced = (self.recovery_point..offsets.end).contains(&scan.end_offset);
        if is_unsynced && !ends_in_damage && self.synced != Synced::Everything {
            self.short_segments.push(ShortSegment {
                base: offsets.start,
                intact_bytes: scan.torn_from.unwrap_or(size),
                size,
                missing: scan.end_offset..offsets.end,
                is_certain: scan.torn_from.is_some(),
            });
        }
    }

    /// Notes that the last segment, which keeps `bytes`, ends below `min_end_offset`.
    pub(super) fn note_missing_end(&mut self, base: i64, bytes: u64, scan: &ScanResult) {
        let start = scan.end_offset;
        if start >= self.recovery_point {
            // The log is being reopened: a failed sync took records that readers could see.
            self.short_segments.push(ShortSegment {
                base,
                intact_bytes: bytes,
                size: bytes,
                missing: start..self.min_end_offset,
                is_certain: true,
            });
            return;
        }
        let end = self.min_end_offset.max(scan.torn_end_offset);
        self.report.damaged += 1;
        self.health.note_named_damage(base, bytes, (start, end));
        log::error!(
            "{}: the records at {} are missing after the end of {base:020}.log; readers continue at offset {end}",
            self.label(),
            offsets_text(start, end - 1)
        );
    }

    /// Reads `cleaned`, adds this recovery's gaps, and truncates the short sealed segments. Updates
    /// their entries in `sizes`.
    ///
    /// Fails if a new gap cannot be recorded: once the recovery point has passed it, it could not
    /// be told from damage or from compaction.
    pub(super) fn record_gaps(
        &mut self,
        sizes: &mut BTreeMap<i64, u64>,
        last: &LastSegment<F>,
        log_end: i64,
    ) -> Result<Cleaned, Error> {
        let (fs, checkpoints) = (&self.context.fs, &self.context.checkpoints);
        let mut cleaned = Cleaned::read(fs, &self.dir);
        if !cleaned.check(log_end) {
            log::error!(
                "{}: {CLEANED} names offsets after the log's end {log_end}: compaction begins again",
                self.label()
            );
        }
        let stored = cleaned.clone();
        let last_base = last.active.base;
        let mut sealed = sizes.clone();
        sealed.remove(&last_base);
        cleaned.reconcile(&sealed);
        for base in cleaned.lost() {
            self.health.is_damaged = true;
            log::error!(
                "{} is damaged: synced records are missing after {base:020}.log; run `mini-broker repair`, with --from if you have a backup",
                self.label()
            );
        }

        let last_short = self.short_segments.last().map(|short| short.base);
        let has_lost_end = log_end > last.end_offset && last_short != Some(last_base);
        if has_lost_end {
            cleaned.note_lost(last_base, last.active.written.bytes);
        }
        let has_new_gaps = has_lost_end || last_short.is_some();
        self.record_short_segments(&mut cleaned);
        if !self.health.takes_appends() {
            return Ok(cleaned);
        }

        for (base, size) in sealed {
            if !cleaned.has_torn_end(base) {
                continue;
            }
            let intact_bytes = cleaned.good_bytes(base, size);
            sizes.insert(base, intact_bytes);
            match self.truncate_sealed(base, intact_bytes) {
                Ok(()) => cleaned.note_truncated(base, intact_bytes),
                Err(error) => log::warn!(
                    "{}: {base:020}.log keeps its torn end until the next startup: {error}",
                    self.label()
                ),
            }
        }
        if cleaned != stored
            && let Err(error) = cleaned.write_recovered(fs, checkpoints, &self.dir)
        {
            if has_new_gaps {
                return Err(error);
            }
            log::warn!("{}: {error}", self.label());
        }
        Ok(cleaned)
    }

    fn record_short_segments(&mut self, cleaned: &mut Cleaned) {
        for short in std::mem::take(&mut self.short_segments) {
            if !short.is_certain && (cleaned.is_there() || cleaned.is_short(short.base)) {
                continue;
            }
            let Range { start, end } = short.missing;
            let bytes = (short.intact_bytes, short.size);
            cleaned.note_short(short.base, bytes, start.abs_diff(short.base));
            // Compaction on another broker may have made the gap, so it is not reported. It is
            // recorded anyway, because the cleanup policy can change.
            if !short.is_certain && self.config.cleanup.compacts() {
                continue;
            }
            self.report.damaged += 1;
            self.report.torn_bytes += short.size - short.intact_bytes;
            self.health.is_damaged |= !self.may_be_unsynced(false);
            log::error!(
                "{}: the records at {} had not reached the disk, and are lost; readers continue at {end}",
                self.label(),
                offsets_text(start, end - 1)
            );
        }
    }

    fn truncate_sealed(&self, base: i64, length: u64) -> io::Result<()> {
        self.unshare(base)?;
        let (context, label) = (self.context, self.label());
        let path = segment_file(&self.dir, base, "log");
        let log = context.fs.open(&path, OpenMode::Write)?;
        quarantine(context, &label, (&self.dir, base), &log, length, true)?;
        log.set_len(length)?;
        log.sync_data()
    }
}
