//! Rebuilds the offset and time indexes of a segment after a crash.
//!
//! The indexes are not synced with their segment, so they may end early or hold garbage. Their
//! entries up to the recovery point stay, if the segment confirms the last of them. The scan starts
//! at that entry, and creates the others again. Only what differs is written.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::fs::{File, Fs, OpenMode};
use crate::storage::names::segment_file;
use crate::storage::segment::SealedName;
use crate::storage::segment::index_builder::IndexBuilder;
use crate::storage::segment::index_rows::cut_index;
use crate::storage::segment::offset_index::{OffsetIndex, OffsetRow, OffsetRows};
use crate::storage::segment::sparse_index::{Row, SparseIndex, encode, partition_point};
use crate::storage::segment::time_index::{TimeIndex, TimeRow};
use crate::storage::segment::walk::Bounds;
use crate::storage::segment::window::Window;

/// The read size for one header or small entry, when the next read is far away.
pub(super) const PROBE_CHUNK_BYTES: usize = 512;
/// The read size for consecutive headers.
const HEADERS_CHUNK_BYTES: u64 = 8 * 1024;

/// The index files as the crash left them. Either may be missing.
pub(super) struct StoredIndexes<'a, F: Fs> {
    name: SealedName<'a>,
    offsets: Option<OffsetIndex<F>>,
    times: Option<TimeIndex<F>>,
}

impl<'a, F: Fs> StoredIndexes<'a, F> {
    pub(super) fn open(fs: &F, name: SealedName<'a>) -> io::Result<Self> {
        Ok(Self {
            name,
            offsets: open_if_exists(fs, &segment_file(name.dir, name.base, "index"))?,
            times: open_if_exists(fs, &segment_file(name.dir, name.base, "timeindex"))?,
        })
    }

    pub(super) fn offset_rows(&self) -> Option<&dyn OffsetRows> {
        Some(self.offsets.as_ref()?)
    }

    /// Decides which entries stay, and so where the scan starts.
    pub(super) fn begin_rebuild(
        &self,
        window: &mut Window<'_>,
        bounds: Bounds,
        recovery_point: i64,
    ) -> io::Result<IndexRebuild> {
        let (offsets, times) = (self.offsets.as_ref(), self.times.as_ref());
        let mut rebuild = IndexRebuild::default();
        if offsets.is_some_and(SparseIndex::is_disordered)
            || times.is_some_and(SparseIndex::is_disordered)
        {
            // The entries before the disorder may have gaps, so none is kept.
            log::error!(
                "an index of {} is out of order: rebuilding both",
                segment_file(self.name.dir, self.name.base, "log").display()
            );
        } else if let Some(offsets) = offsets
            && let Some(start) = ScanStart::find(window, bounds, offsets, recovery_point)?
        {
            rebuild = start.begin_rebuild(window, times)?;
        }
        if let Some(times) = times {
            let later = (rebuild.kept_times..times.len()).map_while(|number| times.get(number));
            rebuild.builder.keep_times(later);
        }
        Ok(rebuild)
    }
}

/// The entry of the offset index at which a scan starts.
struct ScanStart<'a, F: Fs> {
    bounds: Bounds,
    index: &'a OffsetIndex<F>,
    number: usize,
    row: OffsetRow,
}

impl<'a, F: Fs> ScanStart<'a, F> {
    /// The last entry at or below the recovery point that the segment confirms. Only the sorted
    /// part of the index is searched.
    fn find(
        window: &mut Window<'_>,
        bounds: Bounds,
        index: &'a OffsetIndex<F>,
        recovery_point: i64,
    ) -> io::Result<Option<Self>> {
        let is_durable = |row: OffsetRow| bounds.base + i64::from(row.relative) <= recovery_point;
        let durable = partition_point(index.rising_rows(), |number| {
            index.get(number).is_some_and(is_durable)
        });
        for number in (0..durable).rev() {
            if let Some(row) = index.get(number)
                && bounds.is_met(window, row, bounds.base)?
            {
                return Ok(Some(Self {
                    bounds,
                    index,
                    number,
                    row,
                }));
            }
        }
        Ok(None)
    }

    /// Keeps the time index up to this entry, and adds what it lacks up to there. If the segment
    /// contradicts the last kept time entry, the time index is rebuilt from the segment's start.
    fn begin_rebuild(
        &self,
        window: &mut Window<'_>,
        times: Option<&TimeIndex<F>>,
    ) -> io::Result<IndexRebuild> {
        let sorted = times.map_or(0, SparseIndex::rising_rows);
        let time_row = |number| times?.get(number);
        let is_kept = |number| time_row(number).is_some_and(|it| it.relative <= self.row.relative);
        let last_kept = (0..sorted).rposition(is_kept);
        let (kept_times, builder) = match self.times_after(window, last_kept.and_then(time_row))? {
            (builder, true) => (last_kept.map_or(0, |last| last + 1), builder),
            (_, false) => (0, self.times_after(window, None)?.0),
        };
        Ok(IndexRebuild {
            start_position: self.row.position.into(),
            kept_offsets: self.number + 1,
            kept_times,
            builder,
        })
    }

    /// Builds the time entries between `last` and the start of the scan, from headers alone. Also
    /// returns whether a header confirms the offset and timestamp of `last`.
    fn times_after(
        &self,
        window: &mut Window<'_>,
        last: Option<TimeRow>,
    ) -> io::Result<(IndexBuilder, bool)> {
        let Self {
            bounds, index, row, ..
        } = *self;
        // Later offset entries do not count, because they may be preallocated zeros.
        let precedes_last = |number: &usize| {
            (index.get(*number).zip(last)).is_some_and(|(it, last)| it.relative <= last.relative)
        };
        let mut number = (0..=self.number).rev().find(precedes_last).unwrap_or(0);
        let position_of = |number| index.get(number).map(|row| u64::from(row.position));
        let mut position = position_of(number).filter(|_| number > 0).unwrap_or(0);
        let end = u64::from(row.position);

        let mut builder = IndexBuilder::after(Some(row), last);
        let mut is_confirmed = last.is_none();
        let mut at_least = bounds.base;
        window.read_at_least(end.saturating_sub(position).min(HEADERS_CHUNK_BYTES));
        while position < end {
            // Damage below the recovery point is not reported here. It hides the times after it.
            let Ok(head) = bounds.good_head(window, position, at_least)? else {
                break;
            };
            let relative = u32::try_from(head.last_offset - bounds.base).unwrap_or(u32::MAX);
            is_confirmed |= last
                .is_some_and(|it| it.relative == relative && it.timestamp == head.max_timestamp);
            builder.add_timestamp(relative, head.max_timestamp);
            // Time entries are made together with offset entries.
            if position_of(number) == Some(position) {
                number += 1;
                builder.add_time_entry();
            }
            position += u64::from(head.length);
            at_least = head.last_offset + 1;
        }

        window.read_at_least(PROBE_CHUNK_BYTES as u64);
        let head = bounds.good_head(window, end, bounds.base)?;
        if let Some(last) = last.filter(|last| last.relative == row.relative) {
            is_confirmed = head.is_ok_and(|head| last.timestamp == head.max_timestamp);
        } else if let Ok(head) = head {
            builder.add_timestamp(row.relative, head.max_timestamp);
            builder.add_time_entry();
        }
        Ok((builder, is_confirmed))
    }
}

/// What the indexes should hold: the first entries of the files, and then those of `builder`.
#[derive(Debug, Default)]
pub(super) struct IndexRebuild {
    /// The position in the segment from which the scan must add entries.
    pub(super) start_position: u64,
    kept_offsets: usize,
    kept_times: usize,
    pub(super) builder: IndexBuilder,
}

impl IndexRebuild {
    /// The numbers of entries of the offset index and of the time index.
    pub(super) fn entry_counts(&self) -> (usize, usize) {
        (
            self.kept_offsets + self.builder.offset_entries.len(),
            self.kept_times + self.builder.time_entries.len(),
        )
    }

    /// How many of those the files hold already, for lookups if the rest cannot be written.
    ///
    /// Offset entries count only below the first missing time entry: a lookup by time expects all
    /// timestamps above the last time entry to follow the last offset entry.
    pub(super) fn stored_counts<F: Fs>(
        &self,
        fs: &F,
        dir: &Path,
        base: i64,
    ) -> io::Result<(usize, usize)> {
        let path = |suffix| segment_file(dir, base, suffix);
        let (offsets, times) = (&self.builder.offset_entries, &self.builder.time_entries);
        let offsets = FileUpdate::plan(fs, path("index"), self.kept_offsets, offsets)?;
        let times = FileUpdate::plan(fs, path("timeindex"), self.kept_times, times)?;
        let index: Option<OffsetIndex<F>> = open_if_exists(fs, &path("index"))?;
        let Some((missing, index)) = times.missing.first().zip(index) else {
            return Ok((offsets.kept, times.kept));
        };
        let is_below = |number: &usize| {
            let row = index.get(*number);
            row.is_some_and(|row| row.relative < missing.relative)
        };
        let below = (0..offsets.kept).take_while(is_below).count();
        Ok((below, times.kept))
    }

    /// Updates the files of the segment that may hold `offsets`. Returns whether more than their
    /// preallocated space has changed. Without `syncs`, the caller syncs the whole file system
    /// before any append.
    pub(super) fn write<F: Fs>(
        &self,
        fs: &F,
        dir: &Path,
        offsets: Range<i64>,
        syncs: bool,
    ) -> io::Result<bool> {
        let path = |suffix| segment_file(dir, offsets.start, suffix);
        let is_sealed = offsets.end != i64::MAX;
        let (offset_rows, time_rows) = (&self.builder.offset_entries, &self.builder.time_entries);
        let update = FileUpdate::plan(fs, path("index"), self.kept_offsets, offset_rows)?;
        if syncs && !update.missing.is_empty() {
            // A crash must not leave old time entries next to new offset entries.
            cut_index::<F, TimeRow>(fs, &path("timeindex"), self.kept_times)?;
        }
        let is_changed = update.apply(fs, is_sealed, syncs)?;
        let update = FileUpdate::plan(fs, path("timeindex"), self.kept_times, time_rows)?;
        Ok(update.apply(fs, is_sealed, syncs)? || is_changed)
    }
}

/// Truncates one index file to `kept` entries, and appends the `missing` ones. Entries that it has
/// already are not written again, so that a full disk does not stop startup.
struct FileUpdate<'r, R> {
    path: PathBuf,
    kept: usize,
    missing: &'r [R],
    /// Whether the truncation removes more than preallocated space.
    drops_entries: bool,
}

impl<'r, R: Row> FileUpdate<'r, R> {
    /// The update after which `rows` follow the file's first `kept` entries.
    fn plan<F: Fs>(fs: &F, path: PathBuf, kept: usize, rows: &'r [R]) -> io::Result<Self> {
        let old = open_if_exists::<F, R>(fs, &path)?;
        let row = |number| old.as_ref().and_then(|old| old.get(number));
        let is_there = |(number, wanted): &(usize, &R)| row(*number) == Some(**wanted);
        let same = (kept..).zip(rows).take_while(is_there).count();
        let kept = kept + same;
        let next = row(kept);
        let before = kept.checked_sub(1).and_then(row);
        let drops_entries = next.is_some_and(|next| match before {
            Some(before) => next.may_follow(&before),
            // The preallocated space of an empty index is zeros.
            None => next != R::default(),
        });
        Ok(Self {
            path,
            kept,
            missing: rows.get(same..).unwrap_or_default(),
            drops_entries,
        })
    }

    /// Returns whether more than preallocated space has changed.
    fn apply<F: Fs>(&self, fs: &F, is_sealed: bool, syncs: bool) -> io::Result<bool> {
        let file = fs.open(&self.path, OpenMode::CreateOrKeep)?;
        let len = (self.kept * R::BYTES) as u64;
        if file.len()? != len {
            file.set_len(len)?;
        }
        let bytes = encode(self.missing.len(), self.missing.iter().copied());
        file.write_all_at(&bytes, len)?;
        let is_changed = !self.missing.is_empty() || self.drops_entries;
        // An unchanged index of the active segment is synced when that is sealed. Changed indexes
        // belong together, so a power cut must not keep only one of them.
        if syncs && (is_sealed || is_changed) {
            file.sync_data()?;
        }
        Ok(is_changed)
    }
}

fn open_if_exists<F: Fs, R: Row>(fs: &F, path: &Path) -> io::Result<Option<SparseIndex<F, R>>> {
    match SparseIndex::open_unsure(fs, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}
