//! Brings the offset index and the time index of a segment up to date after a crash.
//!
//! The indexes are not synced with their segment, so a crash may leave them incomplete or with
//! garbage. Rebuilding them from the start would read the whole segment, so recovery keeps their
//! entries up to the recovery point, the offset below which the log is known to be synced:
//!
//! 1. [`StoredIndexes::begin_rebuild`] finds the last offset index entry at or below the recovery
//!    point that points to an intact batch. The entries up to that one are kept.
//! 2. The scan (`scan.rs`) starts at that batch, and adds the later entries to an [`IndexRebuild`].
//! 3. [`IndexRebuild::write`] changes the files, but only from the first entry on that differs.
//!
//! The two indexes must stay a pair. Whenever a batch gets an offset index entry, the time index
//! gets one too if the largest timestamp has grown, and lookups by time rely on that.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::NO_NEXT_SEGMENT;
use crate::fs::{File, Fs, OpenMode};
use crate::storage::names::segment_file;
use crate::storage::segment::SegmentSpec;
use crate::storage::segment::active::EntryCounts;
use crate::storage::segment::index_builder::IndexBuilder;
use crate::storage::segment::index_rows::truncate_index;
use crate::storage::segment::offset_index::{OffsetIndex, OffsetRow, OffsetRows};
use crate::storage::segment::sparse_index::{Row, SparseIndex, encode, partition_point};
use crate::storage::segment::time_index::{TimeIndex, TimeRow};
use crate::storage::segment::walk::Bounds;
use crate::storage::segment::window::Window;

/// The read size for one header or small batch, when the next read is far away.
pub(super) const PROBE_CHUNK_BYTES: usize = 512;
/// The read size for consecutive headers.
const HEADERS_CHUNK_BYTES: u64 = 8 * 1024;

/// The index files as the crash left them. Either may be missing.
pub(super) struct StoredIndexes<'a, F: Fs> {
    spec: SegmentSpec<'a>,
    offsets: Option<OffsetIndex<F>>,
    times: Option<TimeIndex<F>>,
}

impl<'a, F: Fs> StoredIndexes<'a, F> {
    pub(super) fn open(fs: &F, spec: SegmentSpec<'a>) -> io::Result<Self> {
        Ok(Self {
            spec,
            offsets: open_if_exists(fs, &segment_file(spec.dir, spec.base, "index"))?,
            times: open_if_exists(fs, &segment_file(spec.dir, spec.base, "timeindex"))?,
        })
    }

    /// The offset index, if its file exists.
    pub(super) fn offset_index(&self) -> Option<&dyn OffsetRows> {
        Some(self.offsets.as_ref()?)
    }

    /// Decides which index entries are kept, and so where the scan starts. If none can be kept, it
    /// starts at the beginning of the segment.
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
            // A crash leaves only zeros or half an entry after the sorted entries, which does not
            // count as disorder. This is other damage, which may also have removed earlier entries,
            // so none is kept.
            log::error!(
                "an index of {} is out of order: rebuilding both",
                segment_file(self.spec.dir, self.spec.base, "log").display()
            );
        } else if let Some(offsets) = offsets
            && let Some(start) = ResumePoint::find(window, bounds, offsets, recovery_point)?
        {
            rebuild = start.begin_rebuild(window, times)?;
        }
        if let Some(times) = times {
            // The later time entries are used again if the scan confirms them.
            let later = (rebuild.kept_times..times.len()).map_while(|number| times.get(number));
            rebuild.builder.keep_old_time_entries(later);
        }
        Ok(rebuild)
    }
}

/// The last offset index entry that is kept. The scan starts at its batch.
struct ResumePoint<'a, F: Fs> {
    bounds: Bounds,
    index: &'a OffsetIndex<F>,
    /// The entry's number in `index`, from 0.
    number: usize,
    entry: OffsetRow,
}

/// The result of [`ResumePoint::time_entries_after`].
struct TimeEntries {
    /// Holds the new time entries, and continues both indexes from the start of the scan.
    builder: IndexBuilder,
    /// Whether a batch header has the offset and timestamp of the last kept time entry. It is also
    /// true if no entry is kept.
    is_last_kept_confirmed: bool,
}

impl<'a, F: Fs> ResumePoint<'a, F> {
    /// Finds the last entry at or below the recovery point that points to an intact batch. Only the
    /// leading entries that are in order are searched, because preallocated zeros may follow them.
    fn find(
        window: &mut Window<'_>,
        bounds: Bounds,
        index: &'a OffsetIndex<F>,
        recovery_point: i64,
    ) -> io::Result<Option<Self>> {
        let is_durable =
            |entry: OffsetRow| bounds.base + i64::from(entry.relative) <= recovery_point;
        let durable_count = partition_point(index.sorted_len(), |number| {
            index.get(number).is_some_and(is_durable)
        });
        for number in (0..durable_count).rev() {
            if let Some(entry) = index.get(number)
                && bounds.points_to_intact_batch(window, entry, bounds.base)?
            {
                return Ok(Some(Self {
                    bounds,
                    index,
                    number,
                    entry,
                }));
            }
        }
        Ok(None)
    }

    /// Keeps both indexes up to the start of the scan. The time index may have lost more entries
    /// than the offset index, so the time entries that it lacks up to there are built again.
    ///
    /// For example, the scan starts at offset 900, and the last time entry is for offset 400.
    /// Either no later batch has a larger timestamp, or the crash has lost their entries. Only the
    /// batch headers from 400 to 900 can tell, so they are read.
    fn begin_rebuild(
        &self,
        window: &mut Window<'_>,
        times: Option<&TimeIndex<F>>,
    ) -> io::Result<IndexRebuild> {
        let sorted_count = times.map_or(0, SparseIndex::sorted_len);
        let time_entry = |number| times?.get(number);
        let is_kept =
            |number| time_entry(number).is_some_and(|time| time.relative <= self.entry.relative);
        let last_kept = (0..sorted_count).rposition(is_kept);
        let mut kept_times = last_kept.map_or(0, |last| last + 1);
        let mut added = self.time_entries_after(window, last_kept.and_then(time_entry))?;
        if !added.is_last_kept_confirmed {
            // The time index cannot be trusted, so build it again from the start of the segment.
            kept_times = 0;
            added = self.time_entries_after(window, None)?;
        }
        Ok(IndexRebuild {
            start_position: self.entry.position.into(),
            kept_offsets: self.number + 1,
            kept_times,
            builder: added.builder,
        })
    }

    /// Builds the time entries from the last kept one up to the start of the scan, by reading the
    /// batch headers in between. On the way, it checks `last_kept` against its header.
    fn time_entries_after(
        &self,
        window: &mut Window<'_>,
        last_kept: Option<TimeRow>,
    ) -> io::Result<TimeEntries> {
        let bounds = self.bounds;
        let start = self.entry;
        // Begin at the last indexed batch at or before that of `last_kept`, or else at position 0.
        // `number` is that of the next offset index entry that the loop will reach.
        let mut number = self.offset_entry_before(last_kept);
        let mut position = match number {
            0 => 0,
            _ => self.position_of(number).unwrap_or(0),
        };
        let end = u64::from(start.position);

        let mut builder = IndexBuilder::after(Some(start), last_kept);
        let mut is_confirmed = last_kept.is_none();
        let mut next_offset = bounds.base;
        window.read_at_least(end.saturating_sub(position).min(HEADERS_CHUNK_BYTES));
        while position < end {
            // Damage below the recovery point is not reported here. The timestamps between it and
            // the start of the scan stay out of the index.
            let Ok(head) = bounds.good_head(window, position, next_offset)? else {
                break;
            };
            let relative = u32::try_from(head.last_offset - bounds.base).unwrap_or(u32::MAX);
            let batch_entry = TimeRow {
                timestamp: head.max_timestamp,
                relative,
            };
            is_confirmed |= last_kept == Some(batch_entry);
            builder.add_timestamp(relative, head.max_timestamp);
            // A time entry is due at each batch that has an offset entry.
            if self.position_of(number) == Some(position) {
                number += 1;
                builder.add_time_entry();
            }
            position += u64::from(head.length);
            next_offset = head.last_offset + 1;
        }

        // The loop has stopped before the batch at which the scan starts. If `last_kept` points to
        // that batch, check it now. Otherwise the batch has an offset entry, so a time entry is due
        // if the largest timestamp has grown.
        window.read_at_least(PROBE_CHUNK_BYTES as u64);
        let head = bounds.good_head(window, end, bounds.base)?;
        if let Some(last) = last_kept.filter(|last| last.relative == start.relative) {
            is_confirmed = head.is_ok_and(|head| last.timestamp == head.max_timestamp);
        } else if let Ok(head) = head {
            builder.add_timestamp(start.relative, head.max_timestamp);
            builder.add_time_entry();
        }
        Ok(TimeEntries {
            builder,
            is_last_kept_confirmed: is_confirmed,
        })
    }

    /// The number of the last kept offset index entry at or before the batch of `time_entry`, or
    /// else 0. Later entries are not searched, because they may be preallocated zeros.
    fn offset_entry_before(&self, time_entry: Option<TimeRow>) -> usize {
        let precedes = |number: &usize| match (self.index.get(*number), time_entry) {
            (Some(offset_entry), Some(time_entry)) => offset_entry.relative <= time_entry.relative,
            _ => false,
        };
        (0..=self.number).rev().find(precedes).unwrap_or(0)
    }

    /// The position in the segment to which an offset index entry points.
    fn position_of(&self, number: usize) -> Option<u64> {
        Some(self.index.get(number)?.position.into())
    }
}

/// What a segment's indexes should hold: the kept entries of each file, followed by the new entries
/// in `builder`.
#[derive(Debug, Default)]
pub(super) struct IndexRebuild {
    /// The position in the segment from which the scan must add entries.
    pub(super) start_position: u64,
    /// How many leading entries of the offset index are kept.
    kept_offsets: usize,
    /// How many leading entries of the time index are kept.
    kept_times: usize,
    pub(super) builder: IndexBuilder,
}

impl IndexRebuild {
    /// How many entries the offset index and the time index should have.
    pub(super) fn entry_counts(&self) -> EntryCounts {
        EntryCounts {
            offset_index: self.kept_offsets + self.builder.offset_entries.len(),
            time_index: self.kept_times + self.builder.time_entries.len(),
        }
    }

    /// How many leading entries of the offset index and of the time index are already correct in
    /// the files. Lookups use only those if the files cannot be updated.
    ///
    /// Offset entries count only below the first missing time entry. Suppose that the time entry
    /// for offset 400 is missing, and the offset entries reach 900. A lookup for a time above the
    /// last time entry scans only from the last offset entry on, so it would miss offset 400.
    pub(super) fn stored_counts<F: Fs>(
        &self,
        fs: &F,
        dir: &Path,
        base: i64,
    ) -> io::Result<EntryCounts> {
        let path = |suffix| segment_file(dir, base, suffix);
        let (offsets, times) = (&self.builder.offset_entries, &self.builder.time_entries);
        let offsets = FileUpdate::plan(fs, path("index"), self.kept_offsets, offsets)?;
        let times = FileUpdate::plan(fs, path("timeindex"), self.kept_times, times)?;
        let index: Option<OffsetIndex<F>> = open_if_exists(fs, &path("index"))?;
        let (Some(first_missing), Some(index)) = (times.missing.first(), index) else {
            return Ok(EntryCounts {
                offset_index: offsets.kept,
                time_index: times.kept,
            });
        };
        let is_below_missing = |number: &usize| {
            let entry = index.get(*number);
            entry.is_some_and(|entry| entry.relative < first_missing.relative)
        };
        Ok(EntryCounts {
            offset_index: (0..offsets.kept).take_while(is_below_missing).count(),
            time_index: times.kept,
        })
    }

    /// Updates both index files of the segment whose offsets, from its base offset to the next
    /// segment's, are `offsets`. Returns whether any entry was added or removed.
    ///
    /// `must_sync` is false if the caller syncs the whole file system before the next append.
    pub(super) fn write<F: Fs>(
        &self,
        fs: &F,
        dir: &Path,
        offsets: Range<i64>,
        must_sync: bool,
    ) -> io::Result<bool> {
        let path = |suffix| segment_file(dir, offsets.start, suffix);
        let is_sealed = offsets.end != NO_NEXT_SEGMENT;
        let (new_offsets, new_times) = (&self.builder.offset_entries, &self.builder.time_entries);
        let update = FileUpdate::plan(fs, path("index"), self.kept_offsets, new_offsets)?;
        if must_sync && !update.missing.is_empty() {
            // Durably truncate the time index first. Another crash could otherwise leave old time
            // entries next to new offset entries.
            truncate_index::<F, TimeRow>(fs, &path("timeindex"), self.kept_times)?;
        }
        let offsets_changed = update.apply(fs, is_sealed, must_sync)?;
        let update = FileUpdate::plan(fs, path("timeindex"), self.kept_times, new_times)?;
        let times_changed = update.apply(fs, is_sealed, must_sync)?;
        Ok(offsets_changed || times_changed)
    }
}

/// A change to one index file: truncate it to `kept` entries, and append the `missing` ones.
/// Correct entries are not written again, so that a full disk does not stop startup.
struct FileUpdate<'r, R> {
    path: PathBuf,
    kept: usize,
    missing: &'r [R],
    /// Whether the truncation removes more than preallocated space.
    drops_entries: bool,
}

impl<'r, R: Row> FileUpdate<'r, R> {
    /// Compares the file with what it should hold: its first `kept` entries, followed by `wanted`.
    fn plan<F: Fs>(fs: &F, path: PathBuf, kept: usize, wanted: &'r [R]) -> io::Result<Self> {
        let file = open_if_exists::<F, R>(fs, &path)?;
        let stored = |number| file.as_ref().and_then(|file| file.get(number));
        let is_stored = |(number, entry): &(usize, &R)| stored(*number) == Some(**entry);
        let already_stored = (kept..).zip(wanted).take_while(is_stored).count();
        let kept = kept + already_stored;
        // The kept entries are followed by a real entry if it continues their order, and otherwise
        // by preallocated space or garbage.
        let last_kept = kept.checked_sub(1).and_then(stored);
        let drops_entries = stored(kept).is_some_and(|next| match last_kept {
            Some(last_kept) => next.may_follow(&last_kept),
            // The preallocated space of an empty index is zeros.
            None => next != R::default(),
        });
        Ok(Self {
            path,
            kept,
            missing: wanted.get(already_stored..).unwrap_or_default(),
            drops_entries,
        })
    }

    /// Changes the file. Returns whether any entry was added or removed.
    fn apply<F: Fs>(&self, fs: &F, is_sealed: bool, must_sync: bool) -> io::Result<bool> {
        let file = fs.open(&self.path, OpenMode::CreateOrKeep)?;
        let len = (self.kept * R::BYTES) as u64;
        if file.len()? != len {
            file.set_len(len)?;
        }
        let bytes = encode(self.missing.len(), self.missing.iter().copied());
        file.write_all_at(&bytes, len)?;
        let is_changed = !self.missing.is_empty() || self.drops_entries;
        // An unchanged index of the active segment can wait for the sync at its roll. A changed one
        // cannot: a power cut must not keep the change to only one index of the pair.
        if must_sync && (is_sealed || is_changed) {
            file.sync_data()?;
        }
        Ok(is_changed)
    }
}

fn open_if_exists<F: Fs, R: Row>(fs: &F, path: &Path) -> io::Result<Option<SparseIndex<F, R>>> {
    match SparseIndex::open_unchecked(fs, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}
