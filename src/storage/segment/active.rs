//! The active segment: appends go to this one.
//!
//! Entries and index rows are gathered (the entries in the log's write buffer, the rows in the indexes) and written
//! together; [`Active::revert`] brings the segment back to what is written.

#![forbid(unsafe_code)]

use std::io;
use std::path::Path;
use std::rc::Rc;

use crate::format::Layout;
use crate::fs::{File, Fs, OpenMode};

use super::offset_index::{OffsetIndex, OffsetRow};
use super::open_files::{Content, OpenFiles, SegmentFile};
use super::sparse_index::SparseIndex;
use super::time_index::{TimeIndex, TimeRow};
use crate::storage::LogConfig;
use crate::storage::names::segment_file;

/// The extent of a segment, to which a failed write returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(in crate::storage) struct Extent {
    /// Bytes of entries.
    pub(in crate::storage) bytes: u64,
    /// The first entry's timestamp.
    pub(in crate::storage) first_timestamp: Option<i64>,
    /// The largest timestamp and the record that carries it.
    pub(in crate::storage) max_timestamp: Option<TimeRow>,
    /// Rows of the offset index.
    pub(in crate::storage) offset_rows: usize,
    /// Rows of the time index.
    pub(in crate::storage) time_rows: usize,
}

/// Where the next entries may stand, as far as nothing else has to be looked at.
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) struct Window {
    /// An entry that starts here or behind gets an index row.
    pub(in crate::storage) row_due: u64,
    /// They end here at the latest.
    pub(in crate::storage) end: u64,
    /// The last offset.
    pub(in crate::storage) offset_max: i64,
}

#[derive(Debug)]
pub(in crate::storage) struct Active<F: Fs> {
    pub(in crate::storage) base: i64,
    pub(in crate::storage) log: SegmentFile<F>,
    pub(in crate::storage) index: OffsetIndex<F>,
    pub(in crate::storage) time: TimeIndex<F>,
    /// The layout of its entries; of those to come where it is empty.
    pub(in crate::storage) layout: Layout,
    /// Including the write buffer.
    pub(in crate::storage) now: Extent,
    /// Written to the files.
    pub(in crate::storage) written: Extent,
    /// Milliseconds of the broker's clock at the last append.
    pub(in crate::storage) last_append_ms: i64,
    /// The time of the roll that created it, or a later one if it was reopened.
    pub(in crate::storage) created_ms: i64,
    /// The next append rolls, whatever the rules say: nothing may follow damage, or a gap in an index.
    pub(in crate::storage) must_roll: bool,
    /// It is sealed before it would exceed this many bytes.
    pub(in crate::storage) size_limit: u64,
    /// Writeback was requested up to here, bytes.
    pub(in crate::storage) writeback_from: u64,
}

impl<F: Fs> Active<F> {
    /// Creates the three files of a new segment. Stale files of the name (a segment that could not be removed) are emptied.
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

    /// Opens the log of a segment, for [`Active::open`].
    pub(in crate::storage) fn open_log(
        files: &Rc<OpenFiles<F>>,
        dir: &Path,
        base: i64,
        mode: OpenMode,
    ) -> io::Result<SegmentFile<F>> {
        let path = Rc::from(segment_file(dir, base, "log"));
        SegmentFile::open(files, &path, mode, Content::Log)
    }

    /// Opens the indexes beside a log whose extent is known.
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
        let capacity = config.segment_index_bytes;
        let index_path = segment_file(dir, base, "index");
        let index = SparseIndex::open_active(files, &index_path, extent.offset_rows, capacity)?;
        let time_path = segment_file(dir, base, "timeindex");
        let time = SparseIndex::open_active(files, &time_path, extent.time_rows, capacity)?;
        Ok(Self {
            base,
            log,
            index,
            time,
            layout,
            now: extent,
            written: extent,
            last_append_ms,
            created_ms: last_append_ms,
            must_roll: false,
            size_limit: config.segment_bytes.into(),
            writeback_from: extent.bytes,
        })
    }

    /// Counts an entry that was put into the write buffer, and makes its index rows.
    pub(in crate::storage) fn note(
        &mut self,
        last_offset: i64,
        max_timestamp: i64,
        bytes: u32,
        interval: u32,
    ) {
        // The roll rules keep both within 31 bits.
        let relative = u32::try_from(last_offset - self.base).unwrap_or(u32::MAX);
        let position = self.now.bytes;
        if self
            .now
            .max_timestamp
            .is_none_or(|max| max_timestamp > max.timestamp)
        {
            self.now.max_timestamp = Some(TimeRow {
                timestamp: max_timestamp,
                relative,
            });
        }
        if position == 0 {
            self.now.first_timestamp = Some(max_timestamp);
        }
        if self.index.wants(position, interval) {
            let position = u32::try_from(position).unwrap_or(u32::MAX);
            self.index.push(OffsetRow { relative, position });
            self.now.offset_rows += 1;
            self.note_time();
        }
        self.now.bytes += u64::from(bytes);
    }

    /// Makes a time row for the largest timestamp, where it has none.
    fn note_time(&mut self) {
        if let Some(max) = self.now.max_timestamp
            && self.time.last().is_none_or(|last| max.may_follow(&last))
        {
            self.time.push(max);
            self.now.time_rows += 1;
        }
    }

    /// Opens the files that are at rest. They stay open while somebody holds what this gives: for work that cannot stop halfway because it finds no
    /// descriptor.
    pub(in crate::storage) fn hold_open(&self) -> io::Result<[Rc<F::File>; 3]> {
        Ok([
            self.log.get()?,
            self.index.hold_open()?,
            self.time.hold_open()?,
        ])
    }

    /// Writes entries and gathered rows; lookups see them.
    pub(in crate::storage) fn write(&mut self, entries: &[u8]) -> io::Result<()> {
        // Holds the log open until the index rows are written: if they fail, `revert` cuts it. Where it cannot be opened, there is nothing to cut.
        let _log = self.log.get()?;
        self.log.write_all_at(entries, self.written.bytes)?;
        self.write_indexes()
    }

    fn write_indexes(&mut self) -> io::Result<()> {
        self.index.write_pending()?;
        self.time.write_pending()?;
        self.index.commit();
        self.time.commit();
        self.written = self.now;
        Ok(())
    }

    /// Goes back to what is written, and cuts what a failed write may have left behind it.
    pub(in crate::storage) fn revert(&mut self) -> io::Result<()> {
        let log = self.log.get_open();
        // If an index has no room for more rows after this, the next append rolls.
        let _ = self.index.take_back();
        let _ = self.time.take_back();
        self.match_indexes();
        self.now = self.written;
        if let Some(log) = log
            && log.len()? > self.written.bytes
        {
            self.log.set_len(self.written.bytes)?;
            // A power cut may undo the cut, and the rubbish would stand behind durable records.
            self.log.sync_data()?;
        }
        Ok(())
    }

    /// Goes back to an earlier extent, after entries behind it were written or the indexes were trimmed.
    pub(in crate::storage) fn cut_back(
        &mut self,
        extent: Extent,
        config: &LogConfig,
    ) -> io::Result<()> {
        self.written = extent;
        let cut = self.log.get().and_then(|_log| self.revert());
        let rows = (extent.offset_rows, extent.time_rows);
        self.writeback_from = self.writeback_from.min(extent.bytes);
        cut.and(self.activate_indexes(rows, config))
    }

    /// Has lookups scan until [`Active::map_indexes`].
    pub(in crate::storage) fn unmap_indexes(&mut self) {
        self.index.unmap();
        self.time.unmap();
    }

    /// Takes up the indexes again, after their files were written anew with so many rows of offsets and of times, or fewer where that failed.
    pub(in crate::storage) fn map_indexes(
        &mut self,
        rows: (usize, usize),
        config: &LogConfig,
    ) -> io::Result<()> {
        let mapped = self.activate_indexes(rows, config);
        self.now.offset_rows = self.index.len();
        self.now.time_rows = self.time.len();
        self.written = self.now;
        mapped
    }

    fn activate_indexes(
        &mut self,
        (offset_rows, time_rows): (usize, usize),
        config: &LogConfig,
    ) -> io::Result<()> {
        let capacity = config.segment_index_bytes;
        let offsets = self.index.activate(offset_rows, capacity);
        let times = self.time.activate(time_rows, capacity);
        self.match_indexes();
        offsets.and(times)
    }

    /// Gives up both indexes where one could not be had: behind the last offset row, lookups expect all that is later than the last time row.
    fn match_indexes(&mut self) {
        if self.index.last().is_some() != self.time.last().is_some() {
            self.unmap_indexes();
            self.must_roll = true;
        }
    }

    /// Writes the last time row and cuts the index files to their rows. Everything is written before.
    pub(in crate::storage) fn trim(&mut self) -> io::Result<()> {
        self.note_time();
        self.write_indexes()?;
        self.index.trim()?;
        self.time.trim()
    }

    /// [`Self::trim`] for a roll. Returns the checksum of the complete time index.
    pub(in crate::storage) fn seal(&mut self) -> io::Result<u32> {
        self.note_time();
        self.write(&[])?;
        let checksum = self.time.checksum();
        self.trim().map(|()| checksum)
    }

    /// Whether an entry has to go into a new segment.
    pub(in crate::storage) fn must_roll_for(
        &self,
        offset: i64,
        timestamp: i64,
        bytes: u32,
        config: &LogConfig,
    ) -> bool {
        if self.now.bytes == 0 {
            return offset != self.base && (self.must_roll || self.is_beyond_range(offset));
        }
        let is_old = |first: i64| timestamp.saturating_sub(first) >= config.segment_ms_in_force();
        self.is_ending(config)
            || self.now.bytes + u64::from(bytes) > self.size_limit
            || self.now.first_timestamp.is_some_and(is_old)
            || self.is_beyond_range(offset)
    }

    /// Whether any further entry needs a new segment.
    #[inline]
    fn is_ending(&self, config: &LogConfig) -> bool {
        self.must_roll
            || self.index.is_full(0)
            || self.time.is_full(1)
            || self.layout != config.record_version
    }

    /// Returns a distance in bytes: of the entries that begin within it, only the first may need an index row.
    pub(in crate::storage) fn bytes_without_row(&self, interval: u32) -> u64 {
        let interval = u64::from(interval).max(1);
        let since = self.index.last().map_or(interval, |last| {
            self.now.bytes.saturating_sub(u64::from(last.position))
        });
        match interval.saturating_sub(since) {
            0 => interval,
            left => left,
        }
    }

    /// How far entries with the last one's timestamp may go without a row and without a roll; `None` where the very next one may need
    /// either, and in layout 3, where records are gathered.
    #[inline]
    pub(in crate::storage) fn window(&self, config: &LogConfig) -> Option<Window> {
        let is_ending = self.is_ending(config) || self.layout == Layout::V3;
        let last = self.index.last().filter(|_| !is_ending)?;
        Some(Window {
            row_due: u64::from(last.position) + u64::from(config.index_interval_bytes).max(1),
            end: self.size_limit,
            offset_max: self
                .base
                .saturating_add(i64::from(i32::MAX))
                .min(i64::MAX - 1),
        })
    }

    fn is_beyond_range(&self, offset: i64) -> bool {
        i32::try_from(offset - self.base).is_err()
    }

    /// Whether so many rows more fit into both indexes, and the last time row behind them.
    pub(in crate::storage) fn has_room_for_rows(&self, rows: u64) -> bool {
        usize::try_from(rows).is_ok_and(|rows| {
            !self.index.is_full(rows) && !self.time.is_full(rows.saturating_add(1))
        })
    }
}
