//! Reads a partition and decides what to repair.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::{PartitionPlan, SegmentPlan};
use crate::fs::{DirEntry, Fs, move_directory_aside};
use crate::storage::Error;
use crate::storage::data_dir::Cleaned;
use crate::storage::data_dir::replace::{self, Manifests};
use crate::storage::log::snapshots::producers_fault;
use crate::storage::names::{
    FileKind, PRODUCERS, entry_kind, is_in_the_way, log_sizes, replaces_segment, segment_file,
};
use crate::storage::recovery::is_possible_recovery_point;
use crate::storage::recovery::txn_audit::{Audit, audit};

/// Whether a segment's indexes disagree with its entries. It gets the path of the `.log` and the
/// next segment's base offset. `verify` has this check, so the caller supplies it.
pub type IndexCheck<'c> = &'c dyn Fn(&Path, Option<i64>) -> io::Result<bool>;

/// Reads all of a partition, and changes nothing. Offsets below `floor`, the recovery point or the
/// log start offset, were durable. If the topic `is_compacted`, some may be missing anyway.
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
    let is_possible = is_possible_recovery_point(floor, logs.keys().next_back().copied());
    let floor = if is_possible { floor } else { 0 };

    // The plan holds intact segments too until the end, because a transaction may span them.
    let uppers = logs.keys().copied().skip(1).chain([i64::MAX]);
    for ((&base, &size), upper) in logs.iter().zip(uppers) {
        let path = segment_file(dir, base, "log");
        let mut segment = SegmentPlan::scan(fs, dir, base..upper, size, floor)
            .map_err(Error::io("read", &path))?;
        if !segment.is_faulty() {
            let next_base = Some(upper).filter(|upper| *upper < i64::MAX);
            segment.indexes_are_wrong =
                are_indexes_wrong(&path, next_base).map_err(Error::io("read", &path))?;
        }
        plan.add_segment(segment, &cleaned, is_compacted);
    }
    let log_end = plan.segments.last().map_or(0, |last| last.end);
    plan.remove_overlapping();

    // The offsets of an undecodable last batch were acknowledged, and are not assigned again.
    let damage_ends = plan.damage().map(|bad| bad.next_offset);
    let floor = (damage_ends.filter(|end| *end < i64::MAX)).fold(floor, i64::max);
    plan.goes_on_at = (log_end < floor).then_some(floor);

    if plan.overlaps.is_empty() {
        let found = audit(fs, dir, floor, plan.makes_gaps()).map_err(Error::io("read", dir))?;
        plan.add_transactions(found);
    }
    plan.segments
        .retain(|segment| segment.is_faulty() || segment.affects_transactions());
    Ok(plan)
}

impl PartitionPlan {
    fn add_segment(&mut self, segment: SegmentPlan, cleaned: &Cleaned, is_compacted: bool) {
        // Compaction, an earlier repair and a power cut leave gaps that readers skip.
        let may_have_gap = is_compacted || cleaned.is_there() || cleaned.is_short(segment.base);
        if !may_have_gap || cleaned.is_lost(segment.base, segment.size) {
            self.gaps.extend(segment.gap_after());
        }
        if segment.overlaps {
            self.overlaps.push((segment.base, segment.upper));
        }
        self.segments.push(segment);
    }

    /// Leaves overlapping segments to the operator.
    fn remove_overlapping(&mut self) {
        for (first, second) in &self.overlaps {
            self.segments
                .retain(|segment| segment.base != *first && segment.base != *second);
        }
    }

    /// Assigns the findings of the transaction audit to the segments that they concern.
    fn add_transactions(&mut self, found: Audit) {
        let (makes_gaps, lost) = (self.makes_gaps(), self.lost_offsets());
        let segments = &mut self.segments;
        let number_of =
            |all: &[SegmentPlan], offset| all.partition_point(|segment| segment.upper <= offset);
        // The gaps of an earlier repair are not reported again.
        for loss in found.losses.into_iter().filter(|_| makes_gaps) {
            let number = number_of(segments, loss.offset);
            if let Some(segment) = segments.get_mut(number) {
                segment.losses.push(loss);
            }
        }
        for doubt in found.in_doubt.into_values() {
            if lost.iter().any(|lost| doubt.is_caused_by(lost)) {
                let Range { start, end } = doubt.offsets();
                let numbers = number_of(segments, start)..=number_of(segments, end - 1);
                for segment in segments.get_mut(numbers).unwrap_or_default() {
                    segment.in_doubt.push(doubt.clone());
                }
            }
        }
        for base in found.faults.into_keys() {
            let number = number_of(segments, base);
            if let Some(segment) = segments.get_mut(number) {
                segment.has_bad_txn_index = true;
            }
        }
    }

    /// The offsets that this repair gives up. Of a missing end of the log, it lists only the last.
    fn lost_offsets(&self) -> Vec<Range<i64>> {
        self.damage()
            .map(|bad| bad.offset..bad.next_offset)
            .chain(self.gaps.iter().map(|&(_, from, next)| from..next))
            .chain(self.goes_on_at.map(|end| end - 1..end))
            .collect()
    }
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
        directories: misplaced_directories(&entries),
        is_interrupted: !manifests.announced.is_empty(),
        strange: manifests.strange,
        ..PartitionPlan::default()
    })
}

/// Does what startup would do first: renames misplaced directories, and completes an interrupted
/// replacement of segments. Only then is it known which segments the log has. Returns what was done. The caller
/// holds the data directory's lock.
///
/// # Errors
/// `Io`.
pub fn finish_interrupted<F: Fs>(fs: &F, dir: &Path) -> Result<PartitionPlan, Error> {
    let directories = misplaced_directories(&fs.read_dir(dir).map_err(Error::io("read", dir))?);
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

/// The directories that have the name of one of the broker's files.
fn misplaced_directories(entries: &[DirEntry]) -> Vec<String> {
    entries
        .iter()
        .filter(|entry| is_in_the_way(entry) || replaces_segment(entry))
        .map(|entry| entry.name.to_string_lossy().into_owned())
        .collect()
}
