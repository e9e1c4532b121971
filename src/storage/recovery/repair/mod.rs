//! Repairing a partition that no broker has open: damage is moved aside, so that reading passes over it without an error.
//!
//! No byte of a log is lost: what is undamaged goes into a new log, what is not into `.damaged` files beside it, and only
//! then does the new log take the old one's place, by the way that compaction replaces segments. Indexes are rebuilt.

mod apply;

use std::io;
use std::ops::Range;
use std::path::Path;

use crate::format::batch::{self, STORED_UNPACKED_BYTES_MAX};
use crate::format::{DecodeError, LAYOUT_BYTES, Layout};
use crate::fs::{DirEntry, Fs, OpenMode, move_directory_aside};
use crate::storage::recovery::txn_audit::{InDoubt, Loss, audit};

pub use apply::apply;

use crate::storage::Error;
use crate::storage::data_dir::replace::Manifests;
use crate::storage::data_dir::{Cleaned, replace};
use crate::storage::log::snapshots::producers_fault;
use crate::storage::names::{
    FileKind, PRODUCERS, entry_kind, is_in_the_way, log_sizes, replaces_segment, segment_file,
};
use crate::storage::segment::SealedName;
use crate::storage::segment::index_rows::{SCAN_CHUNK_BYTES, read_rows};
use crate::storage::segment::log_end::LogEnd;
use crate::storage::segment::offset_index::OffsetRows;
use crate::storage::segment::sealed::SealedFiles;
use crate::storage::segment::walk::{Bounds, Step, Stretch, Walk, detect_bounds};
use crate::storage::segment::window::Window;

/// The interval of a rebuilt index.
const INTERVAL_BYTES: u32 = 4096;

/// What is to be done with a segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SegmentPlan {
    /// The offset in its name.
    pub base: i64,
    /// The base of the one behind it; `i64::MAX` for the last.
    upper: i64,
    /// Bytes of its .log.
    size: u64,
    /// What is to be moved aside.
    pub damaged: Vec<Stretch>,
    /// Whether its indexes are to be rebuilt.
    pub indexes_are_wrong: bool,
    /// Whether undamaged entries in it have offsets that the name of the segment behind it claims.
    overlaps: bool,
    /// One past the last good offset.
    end: i64,
    /// Transactions that lost something here, ordered by offset.
    pub(crate) losses: Vec<Loss>,
    /// Transactions whose batches here are given up, because their outcome is unknown.
    pub(crate) in_doubt: Vec<InDoubt>,
    /// Whether the transaction indexes are to be rebuilt.
    pub(crate) has_bad_txn_index: bool,
}

/// What is to be done with a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionPlan {
    /// Segments with something to be done.
    pub segments: Vec<SegmentPlan>,
    /// Segments that go on above the base of the one behind them, with that base: one of the two does not belong there, and which one only a
    /// person can tell. Neither is touched.
    pub overlaps: Vec<(i64, i64)>,
    /// Offsets that are missing at the end of a sealed segment, or with whole segments: the base of the segment before, the first of them, and the
    /// first behind them. Readers are told of a loss there, unless something says that offsets may be missing.
    pub gaps: Vec<(i64, i64, i64)>,
    /// Always empty: a `.torn` file needs no repair, and lost offsets are in `gaps`.
    pub torn: Vec<(i64, String)>,
    /// Names of directories that stand where the broker has files: they are renamed first, as by the next start ([`finish_interrupted`]).
    pub directories: Vec<String>,
    /// A replacement of segments was interrupted: it is finished first, and the plan made anew ([`finish_interrupted`]).
    pub is_interrupted: bool,
    /// Names of `.replace` files that make no sense, and beside which nothing waits for a replacement.
    pub strange: Vec<(i64, String)>,
    /// The name of such a file beside `.cleaned` or `.deleted` ones: these may be the only copy of records, and which belong to the log only a person
    /// can tell. Nothing of the partition is touched.
    pub unclear: Option<String>,
    /// The file `producers` is damaged: it is removed, and the next start makes it from the log.
    pub has_bad_producers: bool,
    /// The log ends before what was durable: an empty segment with this name says where offsets go on.
    pub goes_on_at: Option<i64>,
}

impl PartitionPlan {
    /// That for a partition whose directory is missing, though records below this offset were durable.
    #[must_use]
    pub fn without_directory(durable: i64) -> Self {
        Self {
            goes_on_at: Some(durable),
            ..Self::default()
        }
    }

    /// Whether nothing is to be done, by a repair or by hand.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.overlaps.is_empty() && self.unclear.is_none() && !self.has_work()
    }

    /// Whether there is something that [`apply`] does.
    #[must_use]
    pub fn has_work(&self) -> bool {
        !self.segments.is_empty()
            || !self.gaps.is_empty()
            || self.goes_on_at.is_some()
            || self.has_bad_producers
            || self.is_interrupted
            || !self.directories.is_empty()
            || !self.strange.is_empty()
    }

    /// The end of the log, if damage is removed from its last segment.
    pub(crate) fn rewritten_end(&self) -> Option<i64> {
        let last = self.segments.last()?;
        (last.upper == i64::MAX && !last.damaged.is_empty()).then_some(last.end)
    }

    /// Takes note of what was found in a segment.
    fn note(&mut self, segment: SegmentPlan, cleaned: &Cleaned, is_compacted: bool) {
        let is_explained = is_compacted || cleaned.is_there() || cleaned.is_short(segment.base);
        let is_loss = !is_explained || cleaned.is_lost(segment.base, segment.size);
        if let Some(gap) = segment.missing_end().filter(|_| is_loss) {
            self.gaps.push(gap);
        }
        if segment.overlaps {
            self.overlaps.push((segment.base, segment.upper));
        }
        if segment.is_faulty() {
            self.segments.push(segment);
        }
    }

    /// Adds what the partition's transactions need. `all` are the plans of all its segments.
    fn with_transactions<F: Fs>(
        mut self,
        fs: &F,
        dir: &Path,
        end: i64,
        mut all: Vec<SegmentPlan>,
    ) -> Result<Self, Error> {
        if !self.overlaps.is_empty() {
            return Ok(self);
        }
        let found = audit(fs, dir, end, self.makes_gaps()).map_err(Error::io("read", dir))?;
        let place =
            |all: &[SegmentPlan], offset| all.partition_point(|segment| segment.upper <= offset);
        // The gaps of an earlier repair are not reported again.
        for loss in found.losses.into_iter().filter(|_| self.makes_gaps()) {
            let at = place(&all, loss.offset);
            if let Some(segment) = all.get_mut(at) {
                segment.losses.push(loss);
            }
        }
        let lost = self.lost_offsets();
        for doubt in found.in_doubt.into_values() {
            if lost.iter().any(|lost| doubt.is_caused_by(lost)) {
                let offsets = doubt.offsets();
                let places = place(&all, offsets.start)..=place(&all, offsets.end - 1);
                for segment in all.get_mut(places).unwrap_or_default() {
                    segment.in_doubt.push(doubt.clone());
                }
            }
        }
        for base in found.faults.into_keys() {
            let at = place(&all, base);
            if let Some(segment) = all.get_mut(at) {
                segment.has_bad_txn_index = true;
            }
        }
        all.retain(|segment| segment.is_faulty() || segment.affects_transactions());
        self.segments = all;
        Ok(self)
    }

    /// The offsets that this repair gives up; of a missing end, only the last.
    fn lost_offsets(&self) -> Vec<Range<i64>> {
        let damaged = self.segments.iter().flat_map(|segment| &segment.damaged);
        damaged
            .map(|bad| bad.offset..bad.next_offset)
            .chain(self.gaps.iter().map(|&(_, from, next)| from..next))
            .chain(self.goes_on_at.map(|end| end - 1..end))
            .collect()
    }

    /// Whether offsets are missing afterwards of which readers would be told.
    fn makes_gaps(&self) -> bool {
        let is_damaged = |segment: &SegmentPlan| !segment.damaged.is_empty();
        self.segments.iter().any(is_damaged) || !self.gaps.is_empty() || self.goes_on_at.is_some()
    }
}

/// Finishes a replacement of segments that a crash interrupted, and renames directories that stand in the way, as the next start of a broker would:
/// only then is it known what is to be repaired. Returns what was done. The caller holds the data directory's lock.
///
/// # Errors
/// `Io`.
pub fn finish_interrupted<F: Fs>(fs: &F, dir: &Path) -> Result<PartitionPlan, Error> {
    let directories = directories(&fs.read_dir(dir).map_err(Error::io("read", dir))?);
    for name in &directories {
        let path = dir.join(name);
        move_directory_aside(fs, &path).map_err(Error::io("rename", &path))?;
    }
    Ok(PartitionPlan {
        directories,
        is_interrupted: replace::finish_all(fs, dir)?,
        ..PartitionPlan::default()
    })
}

/// The names of directories that stand in the way.
fn directories(entries: &[DirEntry]) -> Vec<String> {
    let in_the_way = entries
        .iter()
        .filter(|entry| is_in_the_way(entry) || replaces_segment(entry));
    in_the_way
        .map(|entry| entry.name.to_string_lossy().into_owned())
        .collect()
}

/// The part of a plan that needs no segment to be read.
pub(crate) fn survey<F: Fs>(fs: &F, dir: &Path) -> Result<PartitionPlan, Error> {
    let mut manifests = Manifests::read(fs, dir)?;
    let entries = fs.read_dir(dir).map_err(Error::io("read", dir))?;
    let has_leftovers = entries
        .iter()
        .any(|entry| matches!(entry_kind(entry), FileKind::Leftover));
    if has_leftovers && let Some((_, name)) = manifests.strange.pop() {
        return Ok(PartitionPlan {
            unclear: Some(name),
            ..PartitionPlan::default()
        });
    }
    Ok(PartitionPlan {
        directories: directories(&entries),
        is_interrupted: !manifests.announced.is_empty(),
        strange: manifests.strange,
        ..PartitionPlan::default()
    })
}

/// Whether the indexes of a segment are wrong, given its `.log` and the base of the segment behind it: whoever checks a data directory knows.
pub type IndexCheck<'c> = &'c dyn Fn(&Path, Option<i64>) -> io::Result<bool>;

/// Looks a partition's directory through. Offsets below `floor` (the recovery point or the log start) were durable once; of a compacted topic some
/// may be missing. Changes nothing.
///
/// # Errors
/// `Io`.
pub fn plan<F: Fs>(
    fs: &F,
    dir: &Path,
    floor: i64,
    is_compacted: bool,
    are_indexes_wrong: IndexCheck<'_>,
) -> Result<PartitionPlan, Error> {
    let mut plan = survey(fs, dir)?;
    if plan.unclear.is_some() {
        return Ok(plan);
    }
    plan.has_bad_producers = producers_fault(fs, dir)
        .map_err(Error::io("read", &dir.join(PRODUCERS)))?
        .is_some();
    let cleaned = Cleaned::read(fs, dir);
    let logs = log_sizes(&fs.read_dir(dir).map_err(Error::io("read", dir))?);
    let is_possible = super::is_possible_recovery_point(floor, logs.keys().next_back().copied());
    let floor = if is_possible { floor } else { 0 };
    let uppers = logs.keys().copied().skip(1).chain([i64::MAX]);
    // Where no segment is left.
    let mut log_end = 0;
    let mut all = Vec::new();
    for ((&base, &size), upper) in logs.iter().zip(uppers) {
        let path = segment_file(dir, base, "log");
        let mut segment =
            plan_segment(fs, dir, base..upper, size, floor).map_err(Error::io("read", &path))?;
        log_end = segment.end;
        if !segment.is_faulty() {
            let next = Some(upper).filter(|upper| *upper < i64::MAX);
            segment.indexes_are_wrong =
                are_indexes_wrong(&path, next).map_err(Error::io("read", &path))?;
        }
        all.push(segment.clone());
        plan.note(segment, &cleaned, is_compacted);
    }
    // A person must say which of two overlapping segments belongs there.
    let overlaps = |base| {
        plan.overlaps
            .iter()
            .any(|&(low, high)| base == low || base == high)
    };
    plan.segments.retain(|segment| !overlaps(segment.base));
    // The offsets of an undecodable last batch were acknowledged, and are not assigned again.
    let damaged = plan.segments.iter().flat_map(|segment| &segment.damaged);
    let ends = damaged.map(|stretch| stretch.next_offset);
    let floor = ends.filter(|end| *end < i64::MAX).fold(floor, i64::max);
    plan.goes_on_at = (log_end < floor).then_some(floor);
    plan.with_transactions(fs, dir, floor, all)
}

fn plan_segment<F: Fs>(
    fs: &F,
    dir: &Path,
    offsets: Range<i64>,
    size: u64,
    floor: i64,
) -> io::Result<SegmentPlan> {
    let (base, upper) = (offsets.start, offsets.end);
    let rows = read_rows::<F>(fs, &segment_file(dir, base, "index"))?;
    let log = fs.open(&segment_file(dir, base, "log"), OpenMode::Read)?;
    let mut window = Window::new(&log, size, SCAN_CHUNK_BYTES, Vec::new());
    let mut plan = SegmentPlan {
        base,
        upper,
        size,
        end: base,
        ..SegmentPlan::default()
    };
    let log_end = (upper == i64::MAX).then(|| LogEnd::read(fs, dir, base, floor));
    let layout = plan.look_through(&mut window, &rows, log_end.flatten())?;
    // Kafka writes none for a short segment, and the next start adds them without a word.
    let may_lack_rows = layout == Some(Layout::V3) && rows.row_count() == 0;
    // The last one, too, where the log goes on behind it in a new one.
    let is_sealed = upper < i64::MAX || plan.end < floor;
    plan.indexes_are_wrong = is_sealed
        && size > 0
        && !may_lack_rows
        // The whole log has just been read, so an error comes from an index.
        && !matches!(SealedFiles::open_checked(fs, &plan.name(dir)), Ok(Some(_)));
    Ok(plan)
}

impl SegmentPlan {
    fn is_faulty(&self) -> bool {
        !self.damaged.is_empty() || self.indexes_are_wrong
    }

    fn affects_transactions(&self) -> bool {
        self.has_bad_txn_index || !self.losses.is_empty() || !self.in_doubt.is_empty()
    }

    /// Walks through the log and notes what is damaged. Returns the layout of its entries, if there are any.
    fn look_through(
        &mut self,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
        log_end: Option<LogEnd>,
    ) -> io::Result<Option<Layout>> {
        let (base, upper) = (self.base, self.upper);
        let Some(bounds) = detect_bounds(window, base, upper, rows)? else {
            if self.size > 0 {
                self.damaged.push(Stretch {
                    position: 0,
                    offset: base,
                    next_offset: upper,
                    next_position: self.size,
                    error: DecodeError::Incomplete(LAYOUT_BYTES as u64),
                });
            }
            return Ok(None);
        };
        let beyond = Bounds {
            upper: i64::MAX,
            ..bounds
        };
        let mut walk = Walk::new(bounds, 0, base).with_log_end(log_end);
        let mut scratch = Vec::new();
        loop {
            match walk.step(window, rows)? {
                Step::Entry { position, head } => {
                    let bytes = window.slice(position, u64::from(head.length))?;
                    // 0.2.0 stored batches without decoding them, so a valid checksum is not enough.
                    if bounds.layout == Layout::V3
                        && let Err(error) =
                            batch::records(bytes, &mut scratch, STORED_UNPACKED_BYTES_MAX)
                    {
                        self.damaged.push(Stretch {
                            position,
                            offset: head.first_offset,
                            next_offset: head.last_offset + 1,
                            next_position: position + u64::from(head.length),
                            error,
                        });
                    } else {
                        self.end = head.last_offset + 1;
                    }
                }
                Step::Damage(bad) => {
                    // What is followed by an entry of this segment is a stray stretch, whatever its bytes say.
                    if bad.next_position == window.limit() && upper < i64::MAX {
                        let walk = Walk::new(beyond, bad.position, bad.offset);
                        self.overlaps = goes_on_from(upper, bounds.layout, walk, window, rows)?;
                    }
                    self.damaged.push(bad);
                }
                Step::End => return Ok(Some(bounds.layout)),
            }
        }
    }

    /// What is missing between the last offset that is there, or is damaged, and the next segment.
    fn missing_end(&self) -> Option<(i64, i64, i64)> {
        let damaged = self
            .damaged
            .last()
            .map_or(self.base, |range| range.next_offset);
        let end = self.end.max(damaged);
        (self.upper < i64::MAX && end < self.upper).then_some((self.base, end, self.upper))
    }

    fn name<'n>(&self, dir: &'n Path) -> SealedName<'n> {
        SealedName {
            dir,
            base: self.base,
            upper: self.upper,
            size: self.size,
            interval: INTERVAL_BYTES,
        }
    }
}

/// Whether the walk meets an entry, undamaged by itself, with an offset from `upper` on. What a damaged one says of its offset counts for nothing.
fn goes_on_from(
    upper: i64,
    layout: Layout,
    mut walk: Walk,
    window: &mut Window<'_>,
    rows: &dyn OffsetRows,
) -> io::Result<bool> {
    let mut is_behind_good = true;
    loop {
        let expected = walk.expected();
        match walk.step(window, rows)? {
            Step::Entry { head, .. } => {
                let is_sure = match layout {
                    // No checksum protects the offset: only one that goes on from a good entry's is believed.
                    Layout::V1 | Layout::V3 => is_behind_good && head.first_offset == expected,
                    Layout::V2 => true,
                };
                if is_sure && head.first_offset >= upper {
                    return Ok(true);
                }
                is_behind_good = true;
            }
            Step::Damage(_) => is_behind_good = false,
            Step::End => return Ok(false),
        }
    }
}
