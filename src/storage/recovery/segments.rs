//! Chooses the segments that need a scan, and acts on what the scans find.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::Opening;
use super::checkpoints::Synced;
use super::scan::{Scan, ScanResult};
use crate::format::Layout;
use crate::fs::{File, Fs, OpenMode, is_read_only};
use crate::storage::Error;
use crate::storage::data_dir::append_times::{AppendTimes, last_append_by_file};
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::restore;
use crate::storage::data_dir::torn::PendingCut;
use crate::storage::names::segment_file;
use crate::storage::segment::SealedName;
use crate::storage::segment::active::{Active, Extent};
use crate::storage::segment::sealed::SealedFiles;
use crate::storage::segment::time_index::TimeRow;
use crate::storage::segment::walk::{Bounds, Step, Walk};
use crate::storage::segment::window::Window;

/// The read size after a clean shutdown, which checks about one index interval.
const CLEAN_CHUNK_BYTES: usize = 8 * 1024;

/// The last segment, opened as the active one.
pub(super) struct LastSegment<F: Fs> {
    pub(super) active: Active<F>,
    /// The offset after its last intact entry.
    pub(super) end_offset: i64,
    /// Where it must be truncated before an append.
    pub(super) truncation: Option<PendingCut>,
    /// See [`ScanResult::torn_end_offset`].
    pub(super) torn_end_offset: i64,
}

impl<F: Fs> LastSegment<F> {
    pub(super) fn intact(active: Active<F>, end_offset: i64) -> Self {
        Self {
            active,
            end_offset,
            truncation: None,
            torn_end_offset: 0,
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
        let uppers = listing.logs.keys().copied().skip(1);
        for ((&base, &size), upper) in listing.logs.iter().zip(uppers) {
            // A segment that ends exactly at the recovery point may have been sealed after that
            // sync, so its trimmed indexes may be unsynced.
            if upper >= self.recovery_point {
                self.recover_sealed(base, upper, size)
                    .map_err(Error::io("recover", &self.log_path(base)))?;
            }
        }
        let last = self
            .recover_last(last_base, last_size)
            .map_err(Error::io("recover", &last_path))?;
        self.sync_directory()?;
        Ok(last)
    }

    /// Creates the segment of a log that has none.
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

    /// Opens the last segment after a clean shutdown, reading only from its last index entry on.
    /// `None` unless its indexes are valid, and intact entries end exactly at the recovery point.
    fn open_clean(&mut self, base: i64, size: u64) -> io::Result<Option<LastSegment<F>>> {
        let name = self.name(base, i64::MAX, size);
        let Some(files) = SealedFiles::open_checked(&self.context.fs, &name)? else {
            return Ok(None);
        };
        let layout = if size == 0 {
            self.config.record_version
        } else {
            files.layout
        };
        let mut window = Window::new(&*files.log, size, CLEAN_CHUNK_BYTES, Vec::new());
        let start = files.index.last().map_or(0, |row| u64::from(row.position));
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
        let first = window.head(layout, 0)?.ok().map(|head| head.max_timestamp);
        let extent = Extent {
            bytes: size,
            first_timestamp: first,
            max_timestamp: files.time.last(),
            offset_rows: files.index.len(),
            time_rows: files.time.len(),
        };
        self.report.scanned_bytes += window.read_bytes();
        drop(window);
        drop(files);
        let active = self.activate(base, extent, layout)?;
        Ok(Some(LastSegment::intact(active, self.recovery_point)))
    }

    /// Scans a sealed segment and updates its indexes. `gaps.rs` truncates it later if it is torn.
    fn recover_sealed(&mut self, base: i64, upper: i64, size: u64) -> io::Result<()> {
        let scan = self.scan(base, upper, size)?;
        self.note_if_short(base..upper, size, &scan);
        if let Some(time) = self.last_append_ms(base, scan.indexes.builder.max_timestamp) {
            self.appended_ms.insert(base, time);
        }
        if self.health.may_change_files()
            && let Err(error) = self.write_indexes(&scan, base, upper)
        {
            let fs = &self.context.fs;
            log::warn!(
                "{}: indexes of {base:020}.log: {error}; they are rebuilt on demand",
                self.label()
            );
            self.health.unindexed.insert(base);
            for suffix in ["index", "timeindex"] {
                match fs.remove_file(&segment_file(&self.dir, base, suffix)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Scans the last segment, decides where it is truncated, and opens it for appends.
    fn recover_last(&mut self, base: i64, size: u64) -> io::Result<LastSegment<F>> {
        let scan = self.scan(base, i64::MAX, size)?;
        let has_lost_end = scan.end_offset < self.min_end_offset;
        // Damage that an intact entry follows is no torn write, so nothing is truncated, and
        // appends go to a new segment.
        let keeps_all = scan.has_damage_to_keep && !has_lost_end;
        let truncate_at = scan.torn_from.filter(|_| !keeps_all);
        let bytes = truncate_at.unwrap_or(size);
        if has_lost_end {
            self.note_missing_end(base, bytes, &scan);
        }
        self.report.torn_bytes += size - bytes;

        let index_entries = self.index_last(&scan, base)?;
        let extent = Extent {
            bytes,
            first_timestamp: scan.first_timestamp,
            max_timestamp: scan.indexes.builder.max_timestamp,
            offset_rows: index_entries.0,
            time_rows: index_entries.1,
        };
        let mut active = self.activate(base, extent, scan.layout)?;
        let has_partial_indexes = index_entries != scan.indexes.entry_counts();
        active.must_roll = has_lost_end || scan.has_damage_to_keep || has_partial_indexes;
        Ok(LastSegment {
            active,
            end_offset: scan.end_offset,
            truncation: (truncate_at.is_some() || has_lost_end).then_some(PendingCut::at(bytes)),
            torn_end_offset: scan.torn_end_offset,
        })
    }

    /// Syncs and scans a segment, and reports the damage that stays in it.
    fn scan(&mut self, base: i64, upper: i64, size: u64) -> io::Result<ScanResult> {
        let (path, is_last) = (self.log_path(base), upper == i64::MAX);
        let file = self.context.fs.open(&path, self.log_mode())?;
        self.sync_before_scan(&file, &path)?;
        let scan = Scan {
            fs: &self.context.fs,
            name: self.name(base, upper, size),
            recovery_point: self.recovery_point,
            is_last,
            may_be_short: self.synced != Synced::Everything,
            unsynced_from: self.unsynced_from(is_last),
            default_layout: self.config.record_version,
        }
        .run(&file)?;
        self.has_batches |= scan.layout == Layout::V3;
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
            file.len().and_then(|len| file.finish_writeback(0, len))
        } else {
            file.sync_data()
        };
        match synced {
            Ok(()) => file.drop_cache(),
            Err(error) if is_read_only(&error) => return Err(error),
            Err(error) => self.fail_sync("fdatasync", path, error),
        }
        Ok(())
    }

    /// Makes the segments' names durable. A killed broker may have created one without that sync.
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

    fn fail_sync(&mut self, operation: &'static str, path: &Path, error: io::Error) {
        if self.failed_sync.is_none() {
            self.health.note_failure(&error);
            self.failed_sync = Some(Error::io(operation, path)(error));
        }
    }

    fn write_indexes(&mut self, scan: &ScanResult, base: i64, upper: i64) -> io::Result<()> {
        let (fs, syncs) = (&self.context.fs, !self.defers_syncs);
        if scan.indexes.write(fs, &self.dir, base..upper, syncs)? {
            self.report.rebuilt_indexes += 1;
            log::info!(
                "{}: updated the indexes of {base:020}.log from its records",
                self.label()
            );
        }
        Ok(())
    }

    /// Updates the last segment's indexes if the disk allows it. Returns how many entries of the
    /// offset index and of the time index lookups may use.
    fn index_last(&mut self, scan: &ScanResult, base: i64) -> io::Result<(usize, usize)> {
        if self.health.may_change_files() {
            match self.write_indexes(scan, base, i64::MAX) {
                Ok(()) => return Ok(scan.indexes.entry_counts()),
                Err(error) => log::warn!("{}: {error}; lookups scan for now", self.label()),
            }
        }
        (scan.indexes).stored_counts(&self.context.fs, &self.dir, base)
    }

    /// Opens a segment as the active one.
    fn activate(&self, base: i64, extent: Extent, layout: Layout) -> io::Result<Active<F>> {
        let files = &self.context.files;
        let log = Active::open_log(files, &self.dir, base, self.log_mode())?;
        // A roll stores this time, so it must not come from an index that nothing has checked.
        let written_ms = self.written_ms.get(&base);
        let last_append_ms = self
            .last_append_ms(base, extent.max_timestamp)
            .filter(|time| written_ms.is_none_or(|written| written == time))
            .unwrap_or(self.now_ms);
        Active::open(
            files,
            &self.dir,
            base,
            log,
            &self.config,
            extent,
            layout,
            last_append_ms.min(self.now_ms),
        )
    }

    /// Estimates the time of the last append to a segment that `append-times` does not list.
    fn last_append_ms(&self, base: i64, newest: Option<TimeRow>) -> Option<i64> {
        let written_ms = self.written_ms.get(&base).copied();
        let newest = newest.map(|row| row.timestamp);
        last_append_by_file(written_ms, newest, &self.config, self.now_ms)
    }

    /// The times of the last appends to the sealed segments. They come from `append-times`, or from
    /// a segment's own files if the broker was killed between a roll and the write of its line.
    pub(super) fn append_times(&self, logs: &BTreeMap<i64, u64>) -> AppendTimes {
        let mut times = AppendTimes::read(&self.context.fs, &self.dir, logs);
        // Every sealed segment gets a time: a merge would otherwise take an older neighbor's.
        let active = logs.keys().next_back().copied();
        for (&base, &last_append_ms) in self.appended_ms.iter().chain(&self.written_ms) {
            if times.get(base).is_none() && Some(base) < active {
                times.insert(base, last_append_ms);
            }
        }
        times
    }

    /// Must precede any write to a segment that a backup may share with other copies.
    pub(super) fn unshare(&self, base: i64) -> io::Result<()> {
        if self.context.restored.borrow().is_none() || !self.health.may_change_files() {
            return Ok(());
        }
        restore::unshare(&self.context.fs, &self.log_path(base))
    }

    /// On a read-only file system, the intact records are served and nothing is repaired.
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

    fn name(&self, base: i64, upper: i64, size: u64) -> SealedName<'_> {
        SealedName {
            dir: &self.dir,
            base,
            upper,
            size,
            interval: self.config.index_interval_bytes,
        }
    }
}
