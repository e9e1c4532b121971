//! Retention: which segments of a log may go, and taking them out.
//!
//! Three rules are asked in this order: below the log start, over the size, past its time. Each pass takes the oldest segments and stops at
//! the first that no rule takes. The active segment is never deleted: if it is the last one and due, it is sealed first, and an empty
//! segment remains whose name keeps the log end offset.

#![forbid(unsafe_code)]

use std::path::PathBuf;
use std::rc::{Rc, Weak};

use crate::api::RetentionOutlook;
use crate::fs::Fs;

use crate::record::NO_TIMESTAMP;
use crate::storage::Error;
use crate::storage::LogConfig;
use crate::storage::data_dir::append_times::last_append_by_file;
use crate::storage::log::Log;
pub use crate::storage::log::renames::Reason;
use crate::storage::log::segments::Removed;
use crate::storage::names::segment_file;

/// Bytes that one slice of [`Log::confirm_largest_timestamp`] checks.
const SLICE_BYTES: u64 = 1024 * 1024;
const READ_BYTES: u64 = 64 * 1024;

/// The facts about a segment that the rules decide by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentFacts {
    /// The offset in its name.
    pub base: i64,
    /// The base of the one behind it, or the log end.
    pub next_base: i64,
    /// Bytes of its .log.
    pub bytes: u64,
    /// The largest timestamp of its records, milliseconds.
    pub largest_timestamp: Option<i64>,
    /// The broker's clock at its last append.
    pub last_append_ms: Option<i64>,
}

impl SegmentFacts {
    /// The time from which the age of a segment counts: that of its newest record, or of its last append if the record claims to be from
    /// later. Records without a timestamp have that of their append.
    #[must_use]
    pub fn time(&self) -> Option<i64> {
        let newest = self.largest_timestamp.filter(|time| *time != NO_TIMESTAMP);
        let times = [newest, self.last_append_ms];
        times.into_iter().flatten().min()
    }

    /// The order in which the total limit deletes. It goes by the broker's clock, so that new records with old timestamps are not the first to go.
    pub(crate) fn arrival_ms(&self) -> i64 {
        self.last_append_ms.or(self.time()).unwrap_or(i64::MIN)
    }
}

/// Which rule, if any, takes a log's oldest segment. `total_bytes` counts all segments that are left.
#[must_use]
pub fn due(
    oldest: &SegmentFacts,
    total_bytes: u64,
    log_start: i64,
    config: &LogConfig,
    now_ms: i64,
) -> Option<Reason> {
    if oldest.next_base <= log_start {
        return Some(Reason::LogStart);
    }
    if config.keeps_all || !config.cleanup.deletes() {
        return None;
    }
    if let Ok(kept) = u64::try_from(config.retention_bytes)
        && total_bytes >= kept
        && total_bytes - kept >= oldest.bytes
    {
        return Some(Reason::Size);
    }
    if oldest.bytes == 0 {
        // No reader can miss anything in an empty segment, and it has no time.
        return (config.retention_ms >= 0).then_some(Reason::Time);
    }
    let is_old = |time: i64| now_ms.saturating_sub(time) > config.retention_ms;
    (config.retention_ms >= 0 && oldest.time().is_some_and(is_old)).then_some(Reason::Time)
}

/// A segment that was taken out of a log. Its files are renamed; the broker removes them later (`broker/upkeep/deletions.rs`).
#[derive(Debug)]
pub struct Retired<T> {
    /// The offset in its name.
    pub base: i64,
    /// Bytes of its .log.
    pub bytes: u64,
    /// Why.
    pub reason: Reason,
    /// The files, under the names they have now.
    pub files: Vec<PathBuf>,
    /// Its .log, once for each handle that readers may still send from. The file must not be shortened before they are closed.
    pub lent: Vec<Weak<T>>,
}

/// The result of a slice of retention.
#[derive(Debug)]
pub enum Retirement<T> {
    /// A segment went.
    Done(Retired<T>),
    /// A segment is being taken out, and the disk is busy: call again later.
    Waiting,
    /// Nothing is to go.
    Nothing,
}

impl<T> Retirement<T> {
    /// The segment that went, if one did.
    #[must_use]
    pub fn done(self) -> Option<Retired<T>> {
        match self {
            Self::Done(retired) => Some(retired),
            Self::Waiting | Self::Nothing => None,
        }
    }
}

impl<F: Fs> Log<F> {
    /// One slice of a retention pass: takes out the oldest segment, if a rule says so. Seals the active segment if it is due itself, or had
    /// no append for `segment.ms` by the broker's clock.
    ///
    /// # Errors
    /// `Io`.
    pub fn retire_due(&mut self, now_ms: i64) -> Result<Retirement<F::File>, Error> {
        if !self.health.takes_appends() {
            return Ok(Retirement::Nothing);
        }
        // A partition at rest may have nobody else who asks.
        self.note_rest()?;
        self.unsynced.release_finished();
        if self.renames.is_leaving() {
            return self.go_on_retiring();
        }
        if let Some(facts) = self.oldest_sealed_at(now_ms)?
            && let Some(reason) = self.why_due(&facts, now_ms)
        {
            // A time of the last append that is not the stored one comes from the index too.
            let stored_ms = self.segments.append_times().get(facts.base);
            let without_index = SegmentFacts {
                largest_timestamp: None,
                last_append_ms: stored_ms.filter(|_| stored_ms == facts.last_append_ms),
                ..facts
            };
            if self.why_due(&without_index, now_ms).is_none()
                && !self.confirm_largest_timestamp(facts.base)?
            {
                return Ok(Retirement::Waiting);
            }
            return self.retire(&facts, reason);
        }
        if self.must_seal_idle(now_ms) {
            self.write()?;
            match self.roll_now(now_ms) {
                // Deleting the last segment needs room for its successor first.
                Err(error)
                    if error.is_disk_full()
                        && !self.is_read_only()
                        && self.is_active_due(now_ms) =>
                {
                    self.context.checkpoints.remove_spare()?;
                    self.roll_now(now_ms)?;
                }
                rolled => rolled?,
            }
            // The new active segment is empty, and never idle.
            return self.retire_due(now_ms);
        }
        self.restore_indexes();
        self.expire_producers();
        Ok(Retirement::Nothing)
    }

    /// As [`Self::retire_due`], but only where the oldest segment is below the log start.
    ///
    /// # Errors
    /// `Io`.
    pub fn retire_trimmed(&mut self, now_ms: i64) -> Result<Retirement<F::File>, Error> {
        let next_base = self.segments.next_base(self.segments.first_base());
        let next_base = next_base.unwrap_or(self.marks.next());
        if next_base > self.earliest && !self.renames.is_leaving() {
            return Ok(Retirement::Nothing);
        }
        self.retire_due(now_ms)
    }

    /// Takes out the oldest sealed segment, whatever the rules say.
    ///
    /// # Errors
    /// `Io`.
    pub fn retire_oldest(&mut self) -> Result<Retirement<F::File>, Error> {
        if self.renames.is_leaving() {
            return self.go_on_retiring();
        }
        match self.oldest_sealed()? {
            Some(facts) => self.retire(&facts, Reason::TotalSize),
            None => Ok(Retirement::Nothing),
        }
    }

    /// The oldest sealed segment whose records readers have been able to see; `None` where there is none.
    ///
    /// # Errors
    /// `Io`.
    pub fn oldest_sealed(&mut self) -> Result<Option<SegmentFacts>, Error> {
        self.oldest_sealed_at(self.last_known_ms())
    }

    /// The first segment, which may be the active one, unless it is held or the log is empty.
    pub(crate) fn oldest_deletable(&mut self) -> Result<Option<SegmentFacts>, Error> {
        if self.is_read_only() {
            return Ok(None);
        }
        if !self.segments.sealed().is_empty() {
            return self.oldest_sealed();
        }
        let is_deletable = self.sealable_bytes() > 0 && self.held_bytes() == 0;
        Ok(is_deletable.then(|| self.active_facts()))
    }

    /// The bytes that cannot be deleted now: the segments from the first open transaction on, or all of a read-only log.
    pub(crate) fn held_bytes(&self) -> u64 {
        let stable = self.last_stable_offset();
        if self.is_read_only() {
            self.bytes()
        } else if stable < self.high_watermark() {
            self.segments.sealed_bytes_in(self.segments.floor(stable)..)
                + self.segments.active.size()
        } else {
            0
        }
    }

    /// The size of the active segment, or 0 if it cannot be sealed now.
    pub(crate) fn sealable_bytes(&self) -> u64 {
        if self.is_read_only() || self.pending_cut.is_some() {
            0
        } else {
            self.segments.active.size()
        }
    }

    /// Seals the active segment, if it has [`Self::sealable_bytes`].
    pub(crate) fn seal(&mut self, now_ms: i64) -> Result<(), Error> {
        if self.sealable_bytes() > 0 {
            self.roll_now(now_ms)?;
        }
        Ok(())
    }

    /// Seals an automatic segment whose first record has expired, so that new records stop keeping
    /// it. That makes nothing due: a sealed segment is judged by the same size and newest record.
    pub(crate) fn seal_if_first_expired(&mut self, now_ms: i64) -> Result<(), Error> {
        // An older segment would keep this one anyway. Without that condition, a producer with
        // a slow clock would cause a roll in every pass.
        if let Some(limit_ms) = self.config.early_seal_ms()
            && self.segments.sealed().is_empty()
            && let Some(first_ms) = self.segments.active.first_timestamp
            && first_ms != NO_TIMESTAMP
            && self.context.age_ms(first_ms, now_ms, limit_ms) > limit_ms
            && self.hold_left_ms(now_ms).is_none()
        {
            self.seal(now_ms)?;
        }
        Ok(())
    }

    /// If all records are trimmed, has the next one start a new segment. It could otherwise arrive
    /// before retention does, and keep the old segment on disk.
    pub(crate) fn end_trimmed_segment(&mut self) {
        self.segments.active.must_roll |=
            self.earliest == self.marks.next() && self.sealable_bytes() > 0;
    }

    /// The size of the segments that a trim to `offset` would delete now.
    pub(crate) fn bytes_freed_by_trim(&self, offset: i64) -> u64 {
        let end = offset.min(self.last_stable_offset());
        if self.is_read_only() {
            0
        } else if end >= self.high_watermark() {
            self.segments.sealed_bytes() + self.sealable_bytes()
        } else {
            self.segments.sealed_bytes_in(..self.segments.floor(end))
        }
    }

    fn roll_now(&mut self, now_ms: i64) -> Result<(), Error> {
        self.write()?;
        self.roll(now_ms, true)?;
        self.publish();
        Ok(())
    }

    /// The latest wall time that the log knows of. After a restart, the active segment's time may come from old timestamps.
    pub(super) fn last_known_ms(&self) -> i64 {
        let wall_ms = self.context.wall_ms().unwrap_or(i64::MIN);
        self.segments.active.last_append_ms.max(wall_ms)
    }

    fn oldest_sealed_at(&mut self, now_ms: i64) -> Result<Option<SegmentFacts>, Error> {
        let Some((&base, _)) = self.segments.sealed().first_key_value() else {
            return Ok(None);
        };
        let next_base = self.segments.sealed_end(base);
        if next_base > self.last_stable_offset() {
            return Ok(None);
        }
        self.facts_of(base, now_ms).map(Some)
    }

    /// When `retention.ms` takes a segment: not before those in front of it. `None` for never.
    ///
    /// # Errors
    /// `Io`.
    pub fn retention_at(&mut self, base: i64) -> Result<Option<i64>, Error> {
        let facts = self.facts_of(base, self.last_known_ms())?;
        Ok(self.expiry(&facts))
    }

    /// The segment that goes next; `None` where nothing is foreseen.
    ///
    /// # Errors
    /// `Io`.
    pub fn retention_outlook(&mut self) -> Result<Option<RetentionOutlook>, Error> {
        let facts = self.facts_of(self.segments.first_base(), self.last_known_ms())?;
        if facts.bytes == 0 {
            return Ok(None);
        }
        // No record is old then, so only the other rules speak.
        let now = due(&facts, self.bytes(), self.earliest, &self.config, i64::MIN);
        let at = self.expiry(&facts);
        let has_size = self.config.cleanup.deletes() && self.config.retention_bytes >= 0;
        let (reason, at) = match now {
            Some(Reason::LogStart) => ("log start", None),
            Some(_) => ("retention.bytes", None),
            None if at.is_some() => ("retention.ms", at),
            None if has_size => ("retention.bytes", None),
            None => return Ok(None),
        };
        Ok(Some(RetentionOutlook {
            segment: facts.base,
            bytes: facts.bytes,
            at,
            reason,
        }))
    }

    pub(super) fn expiry(&self, facts: &SegmentFacts) -> Option<i64> {
        let config = &self.config;
        let expires = config.cleanup.deletes() && !config.keeps_all && config.retention_ms >= 0;
        let time = facts.time().filter(|_| expires)?;
        Some(time.saturating_add(config.retention_ms)).max(self.hold_end_ms())
    }

    /// Checks the next slice of a sealed segment, and corrects its largest timestamp. Returns whether all records confirm the timestamp that it had.
    ///
    /// A time index that has lost its last entries looks intact, unless a later record happens to be near the end of the log.
    fn confirm_largest_timestamp(&mut self, base: i64) -> Result<bool, Error> {
        let Some(&segment) = self.segments.sealed().get(&base) else {
            return Ok(false);
        };
        let from = segment.known.checked_bytes;
        if from >= segment.bytes {
            return Ok(true);
        }
        let indexed = self.largest_timestamp(base)?;
        let (checked, next) = self.with_segment(base, |segment| {
            segment.window.read_at_least(READ_BYTES);
            segment.largest_timestamp_in(from..from + SLICE_BYTES)
        })?;
        let (to, mut largest) = (next.unwrap_or(segment.bytes), indexed.max(checked));
        if largest > indexed && self.rebuild_indexes(base) {
            largest = largest.max(self.largest_timestamp(base)?);
        }
        if let Some(known) = self.segments.known_mut(base) {
            (known.checked_bytes, known.largest_timestamp) = (to, largest);
        }
        Ok(to == segment.bytes && largest == indexed)
    }

    /// The facts about a segment. In a [backlog](super::backlog), the timestamp is a later one.
    pub(super) fn facts_of(&mut self, base: i64, now_ms: i64) -> Result<SegmentFacts, Error> {
        let Some(&segment) = self.segments.sealed().get(&base) else {
            return Ok(self.active_facts());
        };
        let next_base = self.segments.sealed_end(base);
        let largest_timestamp = self.largest_timestamp(base)?;
        // `append-times` may be wrong: nothing is deleted for a time from before the records were there.
        let stored_ms = self.segments.append_times().get(base);
        let last_append_ms =
            last_append_by_file(stored_ms, largest_timestamp, &self.config, now_ms);
        Ok(self.load_backlog_time(SegmentFacts {
            base,
            next_base,
            bytes: segment.bytes,
            largest_timestamp,
            last_append_ms,
        }))
    }

    pub(super) fn active_facts(&self) -> SegmentFacts {
        let active = &self.segments.active;
        SegmentFacts {
            base: active.base,
            next_base: self.marks.next(),
            bytes: active.size(),
            largest_timestamp: active.max_timestamp(),
            last_append_ms: Some(active.last_append_ms),
        }
    }

    /// [`due`], whatever steps the wall clock made.
    fn why_due(&self, facts: &SegmentFacts, now_ms: i64) -> Option<Reason> {
        self.why_due_at_size(facts, self.bytes(), now_ms)
    }

    /// [`Self::why_due`] once the log has shrunk to `bytes`.
    pub(super) fn why_due_at_size(
        &self,
        facts: &SegmentFacts,
        bytes: u64,
        now_ms: i64,
    ) -> Option<Reason> {
        if self.hold_left_ms(now_ms).is_some() {
            // No record is old at that time, so only the other rules apply.
            return due(facts, bytes, self.earliest, &self.config, i64::MIN);
        }
        let kept_ms = self.config.retention_ms;
        let now_ms = facts.time().map_or(now_ms, |time| {
            time.saturating_add(self.context.age_ms(time, now_ms, kept_ms))
        });
        due(facts, bytes, self.earliest, &self.config, now_ms)
    }

    fn must_seal_idle(&self, now_ms: i64) -> bool {
        let active = &self.segments.active;
        if active.size() == 0 || self.pending_cut.is_some() {
            return false;
        }
        let idle_ms = now_ms.saturating_sub(active.last_append_ms);
        idle_ms >= self.config.segment_ms_in_force() || self.is_active_due(now_ms)
    }

    fn is_active_due(&self, now_ms: i64) -> bool {
        self.segments.sealed().is_empty()
            && self.last_stable_offset() == self.marks.next()
            && self.why_due(&self.active_facts(), now_ms).is_some()
    }

    /// Begins to take a segment out.
    fn retire(
        &mut self,
        facts: &SegmentFacts,
        reason: Reason,
    ) -> Result<Retirement<F::File>, Error> {
        // A start finishes every announced replacement: the segment would come back.
        if self.renames.is_replacing() {
            return Ok(Retirement::Waiting);
        }
        // After a crash the start must find the next segment, or it would begin an empty log.
        if !self.has_durable_names() || !self.has_stored_producers(facts.next_base) {
            let is_begun = self.is_syncing() || self.is_storing_producers();
            return Ok(if is_begun {
                Retirement::Waiting
            } else {
                Retirement::Nothing
            });
        }
        if reason == Reason::Time {
            self.note_late_deletion(facts);
        }
        let files = self.open_sealed(facts.base).ok();
        self.renames
            .begin_leaving(facts.base..facts.next_base, reason, files);
        self.go_on_retiring()
    }

    /// Takes the segment out of the log that is to go, once its files are renamed.
    fn go_on_retiring(&mut self) -> Result<Retirement<F::File>, Error> {
        let Some(left) = self.renames.take_out(&self.context.fs, &self.dir)? else {
            return Ok(Retirement::Waiting);
        };
        let (base, reason) = (left.base, left.reason);
        let next_base = self.segments.sealed_end(base);
        self.raise_log_start(next_base, reason);
        let Removed { bytes, in_use, .. } = self.forget_segment(base);
        self.update_size_limit();
        self.producers.transactions.raise_floor(next_base);
        log::info!(
            "{} retired: segment={base} bytes={bytes} earliest={} reason=\"{reason}\"",
            self.label(),
            self.earliest
        );
        Ok(Retirement::Done(Retired {
            base,
            bytes,
            reason,
            files: left.files,
            lent: in_use,
        }))
    }

    fn raise_log_start(&mut self, offset: i64, reason: Reason) {
        if offset > self.earliest {
            self.earliest = offset;
            self.last_deletion = Some((self.last_known_ms(), reason));
        }
    }

    /// Moves the log start to `offset`, durably: records below are gone for readers at once, and their segments with the next retention pass. An
    /// offset below the log start changes nothing.
    ///
    /// # Errors
    /// `OutOfRange` above the high watermark; `Io`, and then nothing has moved.
    pub fn trim(&mut self, offset: i64) -> Result<(), Error> {
        if !(0..=self.high_watermark()).contains(&offset) {
            return Err(self.out_of_range(offset));
        }
        let checkpoints = Rc::clone(&self.context.checkpoints);
        let log_start = checkpoints.log_start(&self.topic, self.partition);
        let durable = self.segments.first_base().max(log_start);
        if offset <= durable.min(self.earliest) {
            return checkpoints.confirm_log_starts();
        }
        // A start takes a log that ends below its start for whole, and the start for wrong.
        if offset > self.recovery_point() {
            self.sync_written()?;
            self.sync_journaled()?;
        }
        let mut moved = checkpoints.move_log_start(&self.topic, self.partition, offset);
        if moved.as_ref().is_err_and(Error::is_disk_full) && self.drop_doomed_indexes(offset) {
            moved = checkpoints.move_log_start(&self.topic, self.partition, offset);
        }
        moved?;
        self.raise_log_start(offset, Reason::LogStart);
        Ok(())
    }

    /// Removes the indexes of segments that are below `offset`, to make room on a full disk for a small file. Returns whether it
    /// removed any. Indexes can be rebuilt.
    pub(in crate::storage) fn drop_doomed_indexes(&mut self, offset: i64) -> bool {
        if self.end_replacement().is_err() {
            return false;
        }
        let mut is_removed = false;
        for base in self.segments.sealed_bases(..) {
            if self.segments.sealed_end(base) > offset {
                break;
            }
            self.context.handles.forget(self.id, base);
            self.health.unindexed.insert(base);
            for suffix in ["index", "timeindex"] {
                let path = segment_file(&self.dir, base, suffix);
                is_removed |= self.context.fs.remove_file(&path).is_ok();
            }
        }
        is_removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(base: i64, bytes: u64, time: i64) -> SegmentFacts {
        SegmentFacts {
            base,
            next_base: base + 10,
            bytes,
            largest_timestamp: Some(time),
            last_append_ms: Some(1000),
        }
    }

    #[test]
    fn size_never_takes_a_log_below_its_limit() {
        // Kafka's worked example: three of 690 bytes and an active one of 69, retention.bytes 1400.
        let config = LogConfig {
            retention_bytes: 1400,
            retention_ms: -1,
            ..LogConfig::default()
        };
        assert_eq!(
            due(&facts(0, 690, 0), 2139, 0, &config, 0),
            Some(Reason::Size)
        );
        assert_eq!(due(&facts(10, 690, 0), 1449, 0, &config, 0), None);
        assert_eq!(
            due(&facts(0, 739, 0), 2139, 0, &config, 0),
            Some(Reason::Size),
            "equal"
        );
        assert_eq!(due(&facts(0, 740, 0), 2139, 0, &config, 0), None);
    }

    #[test]
    fn time_is_strict_and_a_record_from_the_future_counts_from_its_append() {
        let config = LogConfig {
            retention_ms: 100,
            ..LogConfig::default()
        };
        assert_eq!(due(&facts(0, 1, 500), 1, 0, &config, 600), None);
        assert_eq!(
            due(&facts(0, 1, 500), 1, 0, &config, 601),
            Some(Reason::Time)
        );
        assert_eq!(
            due(&facts(0, 1, i64::MAX), 1, 0, &config, 1101),
            Some(Reason::Time)
        );
        let unknown = SegmentFacts {
            largest_timestamp: None,
            last_append_ms: None,
            ..facts(0, 1, 0)
        };
        assert_eq!(
            due(&unknown, 1, 0, &config, i64::MAX),
            None,
            "unknown is not expired"
        );
    }

    #[test]
    fn a_compacted_log_loses_only_what_is_below_its_start() {
        let config = LogConfig {
            retention_ms: 0,
            retention_bytes: 0,
            cleanup: crate::storage::CleanupPolicy::Compact,
            ..LogConfig::default()
        };
        assert_eq!(due(&facts(0, 1, 0), 1, 9, &config, i64::MAX), None);
        assert_eq!(
            due(&facts(0, 1, 0), 1, 10, &config, i64::MAX),
            Some(Reason::LogStart)
        );
    }
}
