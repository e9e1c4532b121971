//! Chooses the segments that recovery must scan, and acts on what each scan (`scan.rs`) finds.
//!
//! After a clean shutdown, `open_clean` checks only the end of the last segment. After a crash, or
//! if that check fails, every segment from the recovery point on is synced and scanned, and its
//! indexes are updated. The last segment is then opened as the active one.
//!
//! A scan may find a *torn write*: bytes at the end of a segment that the crash left incomplete.
//! This file only decides where they begin. `gaps.rs` truncates sealed segments later, and
//! `log/torn_end.rs` the active one.
//!
//! In this file, `base` is a segment's base offset, and `size` the size of its `.log` file.
//! `health.may_change_files()` is false on a read-only file system, where nothing is repaired.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::checkpoints::Synced;
use super::scan::{Role, Scan, ScanResult};
use super::{NO_NEXT_SEGMENT, Opening};
use crate::format::Layout;
use crate::fs::{File, Fs, OpenMode, is_read_only};
use crate::storage::Error;
use crate::storage::data_dir::append_times::{AppendTimes, last_append_by_file};
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::restore;
use crate::storage::data_dir::torn::PendingCut;
use crate::storage::names::segment_file;
use crate::storage::segment::SegmentSpec;
use crate::storage::segment::active::{Active, EntryCounts, Extent};
use crate::storage::segment::sealed::SealedFiles;
use crate::storage::segment::time_index::TimeRow;
use crate::storage::segment::walk::{Bounds, Step, Walk};
use crate::storage::segment::window::Window;

/// How many bytes are read at once after a clean shutdown, when about one index interval is
/// checked.
const CLEAN_CHUNK_BYTES: usize = 8 * 1024;

/// The last segment, opened as the active one.
pub(super) struct LastSegment<F: Fs> {
    pub(super) active: Active<F>,
    /// The offset after its last intact batch.
    pub(super) intact_end_offset: i64,
    /// Where it must be truncated before the next append.
    pub(super) truncation: Option<PendingCut>,
    /// The offset after the complete batches inside its torn write, if there are any. The log does
    /// not assign their offsets again.
    pub(super) torn_end_offset: Option<i64>,
}

impl<F: Fs> LastSegment<F> {
    /// A last segment that needs no truncation.
    pub(super) fn intact(active: Active<F>, end_offset: i64) -> Self {
        Self {
            active,
            intact_end_offset: end_offset,
            truncation: None,
            torn_end_offset: None,
        }
    }
}

impl<F: Fs> Opening<'_, F> {
    /// Opens the last segment. Unless the shutdown was clean, it first recovers every segment that
    /// reaches the recovery point.
    pub(super) fn recover_segments(
        &mut self,
        listing: &Listing,
        is_clean: bool,
    ) -> Result<LastSegment<F>, Error> {
        let Some((&last_base, &last_size)) = listing.logs.last_key_value() else {
            return self.create_first();
        };
        let last_path = self.log_path(last_base);
        self.unshare(last_base)
            .map_err(Error::io("copy", &last_path))?;
        if is_clean {
            let opened = self.open_clean(last_base, last_size);
            if let Some(last) = opened.map_err(Error::io("open", &last_path))? {
                return Ok(last);
            }
        }
        let next_bases = listing.logs.keys().copied().skip(1);
        for ((&base, &size), next_base) in listing.logs.iter().zip(next_bases) {
            // This includes a segment that ends exactly at the recovery point. Its records are
            // synced, but it may have been sealed later, so its final indexes may not be.
            if next_base >= self.recovery_point {
                self.recover_sealed(base, next_base, size)
                    .map_err(Error::io("recover", &self.log_path(base)))?;
            }
        }
        let last = self
            .recover_last(last_base, last_size)
            .map_err(Error::io("recover", &last_path))?;
        self.sync_directory()?;
        Ok(last)
    }

    /// Creates the first segment of a log that has none. If the checkpoints show that the log had
    /// records, that is reported as damage, and the log continues after their offsets.
    fn create_first(&mut self) -> Result<LastSegment<F>, Error> {
        let base = self.min_end_offset;
        if base > 0 {
            self.report.damaged += 1;
            self.health.is_damaged = true;
            log::error!(
                "{} has no segment, but it held records up to offset {base}; it continues there",
                self.label()
            );
        }
        let path = self.log_path(base);
        if !self.health.may_change_files() {
            return self.placeholder(base).map_err(Error::io("open", &path));
        }
        let files = &self.context.files;
        let active = Active::create(files, &self.dir, base, &self.config, self.now_ms)
            .map_err(Error::io("create", &path))?;
        self.context.sync_new_dir(&self.dir)?;
        Ok(LastSegment::intact(active, base))
    }

    /// Opens the last segment after a clean shutdown, reading it only from its last index entry on.
    ///
    /// Returns `None` if the segment needs a full recovery after all: its indexes are invalid, that
    /// part has damage, or the batches do not end exactly at the recovery point.
    fn open_clean(&mut self, base: i64, size: u64) -> io::Result<Option<LastSegment<F>>> {
        let spec = self.spec(base, NO_NEXT_SEGMENT, size);
        let Some(files) = SealedFiles::open_checked(&self.context.fs, &spec)? else {
            return Ok(None);
        };
        let layout = if size == 0 {
            self.config.record_version
        } else {
            files.layout
        };
        let mut window = Window::new(&*files.log, size, CLEAN_CHUNK_BYTES, Vec::new());
        let start = files
            .index
            .last()
            .map_or(0, |entry| u64::from(entry.position));
        let mut walk = Walk::new(Bounds::open_ended(base, layout), start, base);
        loop {
            match walk.step(&mut window, &files.index)? {
                Step::Entry { .. } => {}
                Step::Damage(_) => return Ok(None),
                Step::End => break,
            }
        }
        if walk.expected() != self.recovery_point {
            return Ok(None);
        }
        let first_header = window.head(layout, 0)?.ok();
        let extent = Extent {
            bytes: size,
            first_timestamp: first_header.map(|head| head.max_timestamp),
            max_timestamp: files.time.last(),
            entry_counts: EntryCounts::of(&files.index, &files.time),
        };
        self.report.scanned_bytes += window.read_bytes();
        // Close the files, because `activate` opens them again for writing.
        drop(window);
        drop(files);
        let active = self.activate(base, extent, layout)?;
        Ok(Some(LastSegment::intact(active, self.recovery_point)))
    }

    /// Scans a sealed segment and updates its indexes. `gaps.rs` truncates it later if it is torn.
    fn recover_sealed(&mut self, base: i64, next_base: i64, size: u64) -> io::Result<()> {
        let scan = self.scan(base, next_base, size)?;
        self.note_if_short(base..next_base, size, &scan);
        if let Some(time) = self.last_append_ms(base, scan.indexes.builder.max_timestamp) {
            self.appended_ms.insert(base, time);
        }
        if !self.health.may_change_files() {
            return Ok(());
        }
        let Err(error) = self.write_indexes(&scan, base, next_base) else {
            return Ok(());
        };
        log::warn!(
            "{}: indexes of {base:020}.log: {error}; they are rebuilt on demand",
            self.label()
        );
        // The index files may be half written, so remove them.
        self.health.unindexed.insert(base);
        for suffix in ["index", "timeindex"] {
            let path = segment_file(&self.dir, base, suffix);
            match self.context.fs.remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Scans the last segment, decides where it is truncated, and opens it for appends.
    ///
    /// Two findings decide. A *corrupt tail* is damage above the recovery point that no crash
    /// explains. A *lost end* means that the intact batches end below `min_end_offset`, so records
    /// are missing whose offsets were assigned.
    ///
    /// | Corrupt tail | Lost end | Bytes that look torn are | The log rolls |
    /// |---|---|---|---|
    /// | no | no | truncated | if its indexes are incomplete, or it skips offsets |
    /// | yes | no | kept: they may be more of the corruption | by the next append |
    /// | either | yes | truncated | right after the truncation |
    fn recover_last(&mut self, base: i64, size: u64) -> io::Result<LastSegment<F>> {
        let scan = self.scan(base, NO_NEXT_SEGMENT, size)?;
        let has_lost_end = scan.end_offset < self.min_end_offset;
        let keeps_torn = scan.has_corrupt_tail && !has_lost_end;
        let truncate_at = if keeps_torn { None } else { scan.truncate_at };
        let kept_bytes = truncate_at.unwrap_or(size);
        if has_lost_end {
            self.note_missing_end(base, kept_bytes, &scan);
        }
        self.report.torn_bytes += size - kept_bytes;

        let entry_counts = self.update_last_indexes(&scan, base)?;
        let extent = Extent {
            bytes: kept_bytes,
            first_timestamp: scan.first_timestamp,
            max_timestamp: scan.indexes.builder.max_timestamp,
            entry_counts,
        };
        let mut active = self.activate(base, extent, scan.layout)?;
        let has_partial_indexes = entry_counts != scan.indexes.entry_counts();
        active.must_roll = has_lost_end || scan.has_corrupt_tail || has_partial_indexes;
        // `must_roll` alone waits for an append, but `log/torn_end.rs` rolls as soon as it has
        // truncated. So a lost end asks for a truncation even if that removes no bytes. The roll
        // seals the segment, and later startups keep a recorded loss only for a sealed one.
        let needs_truncation = truncate_at.is_some() || has_lost_end;
        Ok(LastSegment {
            active,
            intact_end_offset: scan.end_offset,
            truncation: needs_truncation.then_some(PendingCut::at(kept_bytes)),
            torn_end_offset: scan.torn_end_offset,
        })
    }

    /// Syncs and scans a segment. Reports the damage that stays in it, and any intact records that
    /// will be truncated.
    fn scan(&mut self, base: i64, next_base: i64, size: u64) -> io::Result<ScanResult> {
        let is_last = next_base == NO_NEXT_SEGMENT;
        let role = if is_last {
            Role::Last
        } else if self.synced == Synced::Everything {
            Role::SealedAndSynced
        } else {
            Role::Sealed
        };
        let path = self.log_path(base);
        let file = self.context.fs.open(&path, self.log_mode())?;
        self.sync_before_scan(&file, &path)?;
        let scan = Scan {
            fs: &self.context.fs,
            spec: self.spec(base, next_base, size),
            recovery_point: self.recovery_point,
            role,
            unsynced_from: self.unsynced_from(is_last),
            default_layout: self.config.record_version,
        }
        .run(&file)?;
        self.has_kafka_batches |= scan.layout == Layout::V3;
        self.report.scanned_bytes += scan.read_bytes;
        if let Some(offsets) = &scan.discarded {
            log::error!(
                "{}: {base:020}.log ends at offset {}, before a sector of zeros; the valid records from {} to {} after it are not known to be synced, and are cut off",
                self.label(),
                scan.end_offset,
                offsets.start,
                offsets.end - 1
            );
        }
        for damage in &scan.damaged {
            self.report.damaged += 1;
            let offsets = (damage.offset, damage.next_offset);
            self.health
                .note_named_damage(base, damage.position, offsets);
            log::error!(
                "{} is damaged: offset={} position={} of {base:020}.log ({:?}), reading continues at offset {}",
                self.label(),
                damage.offset,
                damage.position,
                damage.error,
                damage.next_offset
            );
        }
        Ok(scan)
    }

    /// Syncs a segment and drops it from the page cache, so that the scan reads from the disk.
    /// After a failed fsync, the cache may hold bytes that the disk does not.
    fn sync_before_scan(&mut self, file: &F::File, path: &Path) -> io::Result<()> {
        let synced = if !self.health.may_change_files() {
            Ok(())
        } else if self.defers_syncs {
            // Write the file back without an fsync. The whole file system is synced later.
            file.len().and_then(|len| file.finish_writeback(0, len))
        } else {
            file.sync_data()
        };
        match synced {
            Ok(()) => file.drop_cache(),
            // `open.rs` then opens the log again, as read-only.
            Err(error) if is_read_only(&error) => return Err(error),
            Err(error) => self.fail_sync("fdatasync", path, error),
        }
        Ok(())
    }

    /// Syncs the partition's directory. The broker may have been killed between creating a segment
    /// and syncing its name.
    fn sync_directory(&mut self) -> Result<(), Error> {
        if self.defers_syncs || !self.health.may_change_files() {
            return Ok(());
        }
        if let Err(error) = self.context.fs.sync_dir(&self.dir) {
            if is_read_only(&error) {
                return Err(Error::io("fsync", &self.dir)(error));
            }
            self.fail_sync("fsync", &self.dir.clone(), error);
        }
        Ok(())
    }

    /// Stops the log from taking appends, and keeps the first error for `Opening::run`. Recovery
    /// may still change files, such as the indexes: `may_change_files()` stays true.
    fn fail_sync(&mut self, operation: &'static str, path: &Path, error: io::Error) {
        if self.failed_sync.is_none() {
            self.health.note_failure(&error);
            self.failed_sync = Some(Error::io(operation, path)(error));
        }
    }

    /// Updates a segment's index files to what its scan found, and reports it if they changed.
    fn write_indexes(&mut self, scan: &ScanResult, base: i64, next_base: i64) -> io::Result<()> {
        let fs = &self.context.fs;
        let must_sync = !self.defers_syncs;
        let has_changed = scan
            .indexes
            .write(fs, &self.dir, base..next_base, must_sync)?;
        if has_changed {
            self.report.rebuilt_indexes += 1;
            log::info!(
                "{}: updated the indexes of {base:020}.log from its records",
                self.label()
            );
        }
        Ok(())
    }

    /// Updates the last segment's indexes if the disk allows it. Returns how many of their entries
    /// lookups may use: all after an update, and otherwise those that were correct already.
    fn update_last_indexes(&mut self, scan: &ScanResult, base: i64) -> io::Result<EntryCounts> {
        if self.health.may_change_files() {
            match self.write_indexes(scan, base, NO_NEXT_SEGMENT) {
                Ok(()) => return Ok(scan.indexes.entry_counts()),
                Err(error) => log::warn!("{}: {error}; lookups scan for now", self.label()),
            }
        }
        scan.indexes
            .stored_counts(&self.context.fs, &self.dir, base)
    }

    /// Opens a segment as the active one.
    fn activate(&self, base: i64, extent: Extent, layout: Layout) -> io::Result<Active<F>> {
        let files = &self.context.files;
        let log = Active::open_log(files, &self.dir, base, self.log_mode())?;
        let last_append_ms = self.active_last_append_ms(base, extent.max_timestamp);
        Active::open(
            files,
            &self.dir,
            base,
            log,
            &self.config,
            extent,
            layout,
            last_append_ms,
        )
    }

    /// As [`Self::last_append_ms`], for the active segment, and at most the current time.
    ///
    /// Where that function overrules the modification time with `newest`, this one returns the
    /// current time, which can only delay retention. Here `newest` may come from an unchecked time
    /// index, and the next roll stores the result for good.
    fn active_last_append_ms(&self, base: i64, newest: Option<TimeRow>) -> i64 {
        let Some(estimate) = self.last_append_ms(base, newest) else {
            return self.now_ms;
        };
        match self.modified_ms.get(&base) {
            // The estimate differs from the modification time only if `newest` has overruled it.
            Some(&modified_ms) if modified_ms != estimate => self.now_ms,
            _ => estimate.min(self.now_ms),
        }
    }

    /// Estimates the time of the last append to a segment, which retention by time needs.
    ///
    /// It is normally the file's modification time, but a restored file may have any time. An
    /// append accepts timestamps up to `message.timestamp.after.max.ms` ahead of the clock. If the
    /// segment's largest timestamp, `newest`, is further ahead of the modification time, it is used
    /// instead, capped at the current time. If it is too far ahead even now, it is ignored.
    fn last_append_ms(&self, base: i64, newest: Option<TimeRow>) -> Option<i64> {
        let modified_ms = self.modified_ms.get(&base).copied();
        let newest = newest.map(|entry| entry.timestamp);
        last_append_by_file(modified_ms, newest, &self.config, self.now_ms)
    }

    /// The time of the last append to each sealed segment. `logs` has the size of each segment.
    ///
    /// The times come from the file `append-times`. That file lacks a segment if the broker was
    /// killed just after the roll, and the time is then estimated.
    pub(super) fn append_times(&self, logs: &BTreeMap<i64, u64>) -> AppendTimes {
        let mut times = AppendTimes::read(&self.context.fs, &self.dir, logs);
        // Every sealed segment needs a time. When compaction merges segments, one without a time
        // would get that of an older neighbor. The first time inserted wins, so the estimate of a
        // scan (`appended_ms`) is preferred to the plain modification time.
        let active_base = logs.keys().next_back().copied();
        for (&base, &last_append_ms) in self.appended_ms.iter().chain(&self.modified_ms) {
            let is_sealed = active_base.is_some_and(|active| base < active);
            if is_sealed && times.get(base).is_none() {
                times.insert(base, last_append_ms);
            }
        }
        times
    }

    /// Gives a segment its own copy of its `.log` file, and must precede any write to it. In a data
    /// directory that comes from a backup, the file may be a hard link that other backups share.
    pub(super) fn unshare(&self, base: i64) -> io::Result<()> {
        if self.context.restored.borrow().is_none() || !self.health.may_change_files() {
            return Ok(());
        }
        restore::unshare(&self.context.fs, &self.log_path(base))
    }

    /// How `.log` files are opened. On a read-only file system, the intact records are served and
    /// nothing is repaired.
    fn log_mode(&self) -> OpenMode {
        if self.health.may_change_files() {
            OpenMode::Write
        } else {
            OpenMode::Read
        }
    }

    fn log_path(&self, base: i64) -> PathBuf {
        segment_file(&self.dir, base, "log")
    }

    fn spec(&self, base: i64, next_base: i64, size: u64) -> SegmentSpec<'_> {
        SegmentSpec {
            dir: &self.dir,
            base,
            upper: next_base,
            size,
            interval: self.config.index_interval_bytes,
        }
    }
}
