//! Making index rows from the entries of a log, for rebuilds, recovery and compaction.

#![forbid(unsafe_code)]

use std::collections::HashSet;
use std::io;
use std::path::Path;

use crate::format::EntryHead;
use crate::fs::{File, Fs, OpenMode, is_no_file};

use super::SealedName;
use super::offset_index::{OffsetRow, OffsetRows};
use super::sparse_index::{Row, SparseIndex, encode};
use super::time_index::TimeRow;
use super::walk::{Step, Walk, detect_bounds};
use super::window::Window;
use crate::storage::names::segment_file;

/// Bytes that a scan of a whole segment reads at once.
pub(in crate::storage) const SCAN_CHUNK_BYTES: usize = 256 * 1024;

/// The rows that entries get, in the order of the log.
#[derive(Debug, Default)]
pub(in crate::storage) struct RowBuilder {
    pub(in crate::storage) offset_rows: Vec<OffsetRow>,
    pub(in crate::storage) time_rows: Vec<TimeRow>,
    /// The rows before the first of `offset_rows` and `time_rows`.
    last_offset_row: Option<OffsetRow>,
    last_time_row: Option<TimeRow>,
    /// Rows of the old time index that may stay, the last one first.
    old_times: Vec<TimeRow>,
    /// The largest timestamp so far, and the record that carries it.
    pub(in crate::storage) max_timestamp: Option<TimeRow>,
}

impl RowBuilder {
    /// A builder that goes on behind rows that are there already.
    pub(in crate::storage) fn after(
        offset_row: Option<OffsetRow>,
        time_row: Option<TimeRow>,
    ) -> Self {
        Self {
            last_offset_row: offset_row,
            last_time_row: time_row,
            max_timestamp: time_row,
            ..Self::default()
        }
    }

    /// Keeps those of the rows, as far as they rise, that hold for the entries to come: an orderly stop makes one for the last record, wherever the
    /// offset rows stand.
    pub(in crate::storage) fn keep_times(&mut self, rows: impl Iterator<Item = TimeRow>) {
        for row in rows {
            if self
                .old_times
                .last()
                .is_some_and(|last| !row.may_follow(last))
            {
                break;
            }
            self.old_times.push(row);
        }
        self.old_times.reverse();
    }

    /// Takes note of an entry; with `is_kept` it gets a row however near the last one is. Rows that already stand for it, or for one
    /// behind it, are not made again.
    pub(in crate::storage) fn note(
        &mut self,
        base: i64,
        position: u64,
        head: &EntryHead,
        interval: u32,
        is_kept: bool,
    ) {
        let Some(row @ OffsetRow { relative, position }) = OffsetRow::of(base, position, head)
        else {
            return;
        };
        self.note_max(relative, head.max_timestamp);
        while let Some(old) = self.old_times.pop_if(|old| old.relative <= relative) {
            if self.max_timestamp == Some(old) {
                self.note_time();
            }
        }
        let is_due = self.last_offset_row.is_none_or(|last| {
            relative > last.relative
                && position > last.position
                && (is_kept || position - last.position >= interval)
        });
        if is_due {
            self.offset_rows.push(row);
            self.last_offset_row = Some(row);
            self.note_time();
        }
    }

    /// Takes note of a timestamp alone.
    pub(in crate::storage) fn note_max(&mut self, relative: u32, timestamp: i64) {
        if self
            .max_timestamp
            .is_none_or(|max| timestamp > max.timestamp)
        {
            self.max_timestamp = Some(TimeRow {
                timestamp,
                relative,
            });
        }
    }

    /// Makes the last time row, where the largest timestamp has none.
    pub(in crate::storage) fn note_time(&mut self) {
        if let Some(max) = self.max_timestamp
            && self.last_time_row.is_none_or(|last| max.may_follow(&last))
        {
            self.time_rows.push(max);
            self.last_time_row = Some(max);
        }
    }
}

/// Writes the index files of a sealed segment anew, from its log. Where the log is damaged, rows of the old index lead on.
pub(in crate::storage) fn sealed_indexes<F: Fs>(fs: &F, name: &SealedName<'_>) -> io::Result<()> {
    let path = |suffix| segment_file(name.dir, name.base, suffix);
    let old_rows = read_rows::<F>(fs, &path("index"))?;
    let log = fs.open(&path("log"), OpenMode::Read)?;
    let mut window = Window::new(&log, name.size, SCAN_CHUNK_BYTES, Vec::new());
    let mut builder = RowBuilder::default();
    if let Some(bounds) = detect_bounds(&mut window, name.base, name.upper, &old_rows)? {
        let mut walk = Walk::new(bounds, 0, name.base);
        let mut old = OldRows::new(&old_rows);
        loop {
            match walk.step(&mut window, &old_rows)? {
                Step::Entry { position, head } => {
                    let is_kept = old.has(name.base, position, &head);
                    builder.note(name.base, position, &head, name.interval, is_kept);
                }
                Step::Damage(_) => old.damage_was_met(),
                Step::End => break,
            }
        }
    }
    builder.note_time();
    cut_index::<F, TimeRow>(fs, &path("timeindex"), 0)?;
    write_rows(fs, &path("index"), &builder.offset_rows)?;
    write_rows(fs, &path("timeindex"), &builder.time_rows)
}

/// The rows of an index that is being rebuilt. Once damage was met, those that meet an entry are kept: without them the next
/// walk would not find its way past the damage.
pub(in crate::storage) struct OldRows<'r> {
    rows: &'r dyn OffsetRows,
    by_place: Option<HashSet<(u32, u32)>>,
}

impl<'r> OldRows<'r> {
    pub(in crate::storage) fn new(rows: &'r dyn OffsetRows) -> Self {
        Self {
            rows,
            by_place: None,
        }
    }

    pub(in crate::storage) fn damage_was_met(&mut self) {
        let rows = self.rows;
        self.by_place.get_or_insert_with(|| {
            let rows = (0..rows.row_count()).filter_map(|number| rows.row(number));
            rows.map(|row| (row.relative, row.position)).collect()
        });
    }

    /// Whether a row of the old index that is to be kept stands for the entry.
    pub(in crate::storage) fn has(&self, base: i64, position: u64, head: &EntryHead) -> bool {
        let kept = self
            .by_place
            .as_ref()
            .zip(OffsetRow::of(base, position, head));
        kept.is_some_and(|(kept, row)| kept.contains(&(row.relative, row.position)))
    }
}

/// The rows of an index file, whatever they are; none where the file is missing.
pub(in crate::storage) fn read_rows<F: Fs>(fs: &F, path: &Path) -> io::Result<Vec<OffsetRow>> {
    match SparseIndex::<F, OffsetRow>::open_unsure(fs, path) {
        Ok(index) => Ok(index.iter().collect()),
        Err(error) if is_no_file(&error) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Cuts an index file to its first `rows` rows, durably. A time index is cut so before its offset index changes: a lookup of a time
/// relies on both having been written together, and would not see that they were not.
pub(in crate::storage) fn cut_index<F: Fs, R: Row>(
    fs: &F,
    path: &Path,
    rows: usize,
) -> io::Result<()> {
    let file = fs.open(path, OpenMode::CreateOrKeep)?;
    let len = (rows * R::BYTES) as u64;
    if file.len()? > len {
        file.set_len(len)?;
    }
    // Also a short or new file is synced: it may be so only in memory.
    file.sync_data()?;
    path.parent().map_or(Ok(()), |dir| fs.sync_dir(dir))
}

/// Replaces the rows of an index file. Cut short by a crash, the file does not pass the next open's check.
pub(in crate::storage) fn write_rows<F: Fs, R: Row>(
    fs: &F,
    path: &Path,
    rows: &[R],
) -> io::Result<()> {
    let file = fs.open(path, OpenMode::CreateOrKeep)?;
    file.set_len(0)?;
    file.write_all_at(&encode(rows.len(), rows.iter().copied()), 0)?;
    file.sync_data()
}
