//! The active segment, which takes the appends.
//!
//! Batches collect in its write buffer, and their index entries in an [`IndexBuilder`].
//! [`Active::write`] writes both, and [`Active::revert`] returns to the last successful write.

#![forbid(unsafe_code)]

use std::io;
use std::path::Path;
use std::rc::Rc;

use crate::format::Layout;
use crate::format::batch::BatchBuilder;
use crate::fs::{File, Fs, OpenMode};

use super::index_builder::IndexBuilder;
use super::offset_index::{OffsetIndex, OffsetRow};
use super::open_files::{Content, OpenFiles, SegmentFile};
use super::sparse_index::SparseIndex;
use super::time_index::{TimeIndex, TimeRow};
use crate::storage::LogConfig;
use crate::storage::names::segment_file;

/// What the files of a segment hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::storage) struct Extent {
    /// The size of the `.log` file.
    pub(in crate::storage) bytes: u64,
    /// The largest timestamp of the first batch.
    pub(in crate::storage) first_timestamp: Option<i64>,
    /// The largest timestamp of all, and the record that has it.
    pub(in crate::storage) max_timestamp: Option<TimeRow>,
    /// The number of entries in the offset index.
    pub(in crate::storage) offset_rows: usize,
    /// The number of entries in the time index.
    pub(in crate::storage) time_rows: usize,
}

/// A batch of single records that still grows at the end of the write buffer.
#[derive(Debug)]
pub(in crate::storage) struct OpenBatch {
    pub(in crate::storage) builder: BatchBuilder,
    /// The one timestamp of all its records, if the broker sets it.
    pub(in crate::storage) append_time: Option<i64>,
}

#[derive(Debug)]
pub(in crate::storage) struct Active<F: Fs> {
    pub(in crate::storage) base: i64,
    pub(in crate::storage) log: SegmentFile<F>,
    pub(in crate::storage) index: OffsetIndex<F>,
    pub(in crate::storage) time: TimeIndex<F>,
    /// The record format of its batches, or of those to come if it is empty.
    pub(in crate::storage) layout: Layout,
    pub(in crate::storage) written: Extent,
    /// The batches that are appended, but not written yet.
    pub(in crate::storage) buffer: Vec<u8>,
    pub(in crate::storage) open_batch: Option<OpenBatch>,
    /// The index entries of those batches.
    unwritten: IndexBuilder,
    /// As in [`Extent`], with the write buffer.
    pub(in crate::storage) first_timestamp: Option<i64>,
    /// The broker's clock at the last append.
    pub(in crate::storage) last_append_ms: i64,
    /// The time of the roll that created it, or a later one if it was reopened.
    pub(in crate::storage) created_ms: i64,
    /// The next append must roll, because nothing may follow damage or a gap in an index.
    pub(in crate::storage) must_roll: bool,
    /// It is sealed before it would exceed this many bytes.
    pub(in crate::storage) size_limit: u64,
    /// The position up to which writeback was requested.
    pub(in crate::storage) writeback_from: u64,
}

impl<F: Fs> Active<F> {
    /// An empty segment without index files.
    pub(in crate::storage) fn empty(
        base: i64,
        log: SegmentFile<F>,
        config: &LogConfig,
        now_ms: i64,
    ) -> Self {
        Self {
            base,
            log,
            index: SparseIndex::empty(),
            time: SparseIndex::empty(),
            layout: config.record_version,
            written: Extent::default(),
            buffer: Vec::new(),
            open_batch: None,
            unwritten: IndexBuilder::default(),
            first_timestamp: None,
            last_append_ms: now_ms,
            created_ms: now_ms,
            must_roll: false,
            size_limit: config.segment_bytes.into(),
            writeback_from: 0,
        }
    }

    /// Creates the three files of a new segment. Stale files of that name, from a segment that could
    /// not be removed, are emptied.
    pub(in crate::storage) fn create(
        files: &Rc<OpenFiles<F>>,
        dir: &Path,
        base: i64,
        config: &LogConfig,
        now_ms: i64,
    ) -> io::Result<Self> {
        let log = Self::open_log(files, dir, base, OpenMode::CreateOrKeep)?;
        if log.len()? > 0 {
            log.set_len(0)?;
        }
        let (extent, layout) = (Extent::default(), config.record_version);
        Self::open(files, dir, base, log, config, extent, layout, now_ms)
    }

    /// Opens the `.log` file, for [`Active::open`].
    pub(in crate::storage) fn open_log(
        files: &Rc<OpenFiles<F>>,
        dir: &Path,
        base: i64,
        mode: OpenMode,
    ) -> io::Result<SegmentFile<F>> {
        let path = Rc::from(segment_file(dir, base, "log"));
        SegmentFile::open(files, &path, mode, Content::Log)
    }

    /// Opens the indexes of a `.log` file whose extent is known.
    #[expect(
        clippy::too_many_arguments,
        reason = "the parts of a segment, each of its own type"
    )]
    pub(in crate::storage) fn open(
        files: &Rc<OpenFiles<F>>,
        dir: &Path,
        base: i64,
        log: SegmentFile<F>,
        config: &LogConfig,
        extent: Extent,
        layout: Layout,
        last_append_ms: i64,
    ) -> io::Result<Self> {
        let (capacity, path) = (config.segment_index_bytes, |it| segment_file(dir, base, it));
        let mut active = Self {
            index: SparseIndex::open_active(files, &path("index"), extent.offset_rows, capacity)?,
            time: SparseIndex::open_active(files, &path("timeindex"), extent.time_rows, capacity)?,
            layout,
            written: extent,
            writeback_from: extent.bytes,
            ..Self::empty(base, log, config, last_append_ms)
        };
        active.continue_from_written();
        Ok(active)
    }

    /// Its size with the write buffer, which is also the position of the next batch.
    #[inline]
    pub(in crate::storage) fn size(&self) -> u64 {
        self.written.bytes + self.buffer.len() as u64
    }

    /// The largest timestamp, with the write buffer.
    pub(in crate::storage) fn max_timestamp(&self) -> Option<i64> {
        self.unwritten.max_timestamp.map(|max| max.timestamp)
    }

    /// The last time index entry, written or not.
    pub(in crate::storage) fn last_time_entry(&self) -> Option<TimeRow> {
        self.unwritten.last_time_entry
    }

    pub(in crate::storage) fn has_unwritten(&self) -> bool {
        !self.buffer.is_empty() || !self.unwritten.time_entries.is_empty()
    }

    /// Indexes a batch that was put into the write buffer at this position of the segment.
    pub(in crate::storage) fn index_batch(
        &mut self,
        position: u64,
        last_offset: i64,
        max_timestamp: i64,
        interval: u32,
    ) {
        if position == 0 {
            self.first_timestamp = Some(max_timestamp);
        }
        // The rules for rolls keep both within 31 bits.
        let batch = OffsetRow {
            relative: u32::try_from(last_offset - self.base).unwrap_or(u32::MAX),
            position: u32::try_from(position).unwrap_or(u32::MAX),
        };
        self.unwritten.add(batch, max_timestamp, interval);
    }

    /// The position from which a batch gets the next index entry; `None` before the first entry.
    #[inline]
    pub(in crate::storage) fn next_indexed_position(&self, interval: u32) -> Option<u64> {
        let last = self.unwritten.last_offset_entry?;
        Some(u64::from(last.position) + u64::from(interval).max(1))
    }

    /// Whether a batch with this last offset, timestamp and size needs a new segment.
    pub(in crate::storage) fn must_roll_for(
        &self,
        offset: i64,
        timestamp: i64,
        bytes: u32,
        config: &LogConfig,
    ) -> bool {
        let is_beyond_index = i32::try_from(offset - self.base).is_err();
        if self.size() == 0 {
            return offset != self.base && (self.must_roll || is_beyond_index);
        }
        let is_old = |first: i64| timestamp.saturating_sub(first) >= config.segment_ms_in_force();
        self.is_full(config)
            || self.size() + u64::from(bytes) > self.size_limit
            || self.first_timestamp.is_some_and(is_old)
            || is_beyond_index
    }

    /// Whether any further batch needs a new segment.
    #[inline]
    pub(in crate::storage) fn is_full(&self, config: &LogConfig) -> bool {
        self.must_roll || !self.has_index_room(0) || self.layout != config.record_version
    }

    /// Whether more than `entries` fit into both indexes, apart from the time entry of a seal.
    #[inline]
    pub(in crate::storage) fn has_index_room(&self, entries: usize) -> bool {
        self.unwritten.offset_entries.len().saturating_add(entries) < self.index.room()
            && (self.unwritten.time_entries.len() + 1).saturating_add(entries) < self.time.room()
    }

    /// Writes the batches that the caller has taken from the write buffer, and then their index
    /// entries. After an error, call [`Active::revert`].
    pub(in crate::storage) fn write(&mut self, batches: &[u8]) -> io::Result<()> {
        // If an index fails, `revert` needs the file open to truncate it. If it cannot be opened
        // here, there is nothing to truncate.
        let _log = self.log.get()?;
        self.log.write_all_at(batches, self.written.bytes)?;
        self.write_indexes()?;
        self.written.bytes += batches.len() as u64;
        Ok(())
    }

    fn write_indexes(&mut self) -> io::Result<()> {
        let (unwritten, written) = (&mut self.unwritten, &mut self.written);
        self.index.write(&unwritten.offset_entries)?;
        self.time.write(&unwritten.time_entries)?;
        written.offset_rows += self.index.commit(&mut unwritten.offset_entries);
        written.time_rows += self.time.commit(&mut unwritten.time_entries);
        written.first_timestamp = self.first_timestamp;
        written.max_timestamp = unwritten.max_timestamp;
        Ok(())
    }

    /// Completes the time index, and truncates both indexes to their entries. The write buffer is empty.
    pub(in crate::storage) fn trim(&mut self) -> io::Result<()> {
        self.unwritten.add_time_entry();
        self.write_indexes()?;
        self.index.trim()?;
        self.time.trim()
    }

    /// [`Self::trim`] for a roll. Returns the checksum of the complete time index.
    pub(in crate::storage) fn seal(&mut self) -> io::Result<u32> {
        self.unwritten.add_time_entry();
        self.write(&[])?;
        let checksum = self.time.checksum();
        self.trim().map(|()| checksum)
    }

    /// Opens any of the three files that was closed to save descriptors, for work that cannot stop
    /// halfway. They stay open as long as the result lives.
    pub(in crate::storage) fn hold_open(&self) -> io::Result<[Rc<F::File>; 3]> {
        Ok([
            self.log.get()?,
            self.index.hold_open()?,
            self.time.hold_open()?,
        ])
    }

    /// Returns to the last successful write, and truncates what a failed one may have left.
    pub(in crate::storage) fn revert(&mut self) -> io::Result<()> {
        let log = self.log.get_open();
        // If an index has no room for more entries after this, the next append rolls.
        if !self.unwritten.offset_entries.is_empty() {
            let _ = self.index.discard_uncommitted();
        }
        if !self.unwritten.time_entries.is_empty() {
            let _ = self.time.discard_uncommitted();
        }
        self.match_indexes();
        if let Some(log) = log
            && log.len()? > self.written.bytes
        {
            self.log.set_len(self.written.bytes)?;
            // A power cut could undo the truncation, and leave garbage after durable records.
            self.log.sync_data()?;
        }
        Ok(())
    }

    /// Returns to an earlier extent, after later batches were written or the indexes were trimmed.
    pub(in crate::storage) fn cut_back(
        &mut self,
        extent: Extent,
        config: &LogConfig,
    ) -> io::Result<()> {
        self.written = extent;
        let cut = self.log.get().and_then(|_log| self.revert());
        let counts = (extent.offset_rows, extent.time_rows);
        self.writeback_from = self.writeback_from.min(extent.bytes);
        cut.and(self.activate_indexes(counts, config))
    }

    /// Has lookups scan until [`Active::map_indexes`]. Nothing may wait to be written.
    pub(in crate::storage) fn unmap_indexes(&mut self) {
        self.index.unmap();
        self.time.unmap();
        self.continue_from_written();
    }

    /// Maps the indexes again, after their files were rebuilt with so many offset and time entries,
    /// or with fewer if that failed.
    pub(in crate::storage) fn map_indexes(
        &mut self,
        counts: (usize, usize),
        config: &LogConfig,
    ) -> io::Result<()> {
        let mapped = self.activate_indexes(counts, config);
        self.written.offset_rows = self.index.len();
        self.written.time_rows = self.time.len();
        mapped
    }

    fn activate_indexes(
        &mut self,
        (offset_entries, time_entries): (usize, usize),
        config: &LogConfig,
    ) -> io::Result<()> {
        let capacity = config.segment_index_bytes;
        let offsets = self.index.activate(offset_entries, capacity);
        let times = self.time.activate(time_entries, capacity);
        self.match_indexes();
        offsets.and(times)
    }

    /// Gives up both indexes if only one could be mapped. A lookup by time relies on both: it expects
    /// anything later than the last time entry after the last offset entry.
    fn match_indexes(&mut self) {
        if self.index.last().is_some() != self.time.last().is_some() {
            self.unmap_indexes();
            self.must_roll = true;
        }
        self.continue_from_written();
    }

    /// Forgets the index entries and timestamps of batches that were not written.
    fn continue_from_written(&mut self) {
        self.unwritten = IndexBuilder::after(self.index.last(), self.time.last());
        self.unwritten.max_timestamp = self.written.max_timestamp;
        self.first_timestamp = self.written.first_timestamp;
    }
}
