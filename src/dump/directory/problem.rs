//! Findings with their remedies: the one definition of damage for `verify`, `repair` and backups.

use std::ops::Range;
use std::path::PathBuf;

use super::{Finding, What};

/// A finding, and what removes it.
#[derive(Debug, Clone)]
pub(crate) struct Problem {
    pub(crate) finding: Finding,
    pub(crate) remedy: Remedy,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// No record is affected, so the finding blocks no backup and no restore.
    Rebuild(Rebuild),
    /// Only a backup has these records. Without one, `repair` accepts their loss.
    Patch(Loss),
    /// An older or rebuilt file could revive users or delete records, so a person must decide.
    Manual,
    /// A stray file or setting. The broker serves all records despite it, so it is only a warning.
    Optional,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rebuild {
    /// Rebuild both indexes of the segment with this base offset.
    Indexes(i64),
    /// The partition's repair plan covers it: producer state and stray files.
    Planned,
    /// Remove the file. The broker writes a new one.
    Remove(PathBuf),
    /// Mark the partition's recovery point as unknown.
    RecoveryPoint,
    /// Forget the progress of compaction.
    CompactionProgress,
    /// Forget that records were missing after the segment with this base offset.
    LostMark(i64),
    /// Give the batches at these positions of a segment these leader epochs.
    Epochs { base: i64, batches: Vec<(u64, i32)> },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Loss {
    /// Damaged or unreadable bytes in the segment with this base offset.
    Inside(i64),
    /// Offsets that are missing after a segment.
    After { base: i64, offsets: Range<i64> },
    /// Offsets that are missing before the first segment.
    Start(Range<i64>),
    /// The offsets of a partition that has no segment left.
    Everything(Range<i64>),
    /// The finding does not show which records are affected.
    Unknown,
}

impl Problem {
    /// A problem of a file that belongs to no topic.
    pub(crate) fn of_file(file: &str, message: String, remedy: Remedy) -> Self {
        let finding = Finding {
            topic: None,
            partition: None,
            file: file.to_owned(),
            what: What::File(message),
        };
        Self { finding, remedy }
    }

    /// The topic and partition, if it concerns one.
    pub(crate) fn partition(&self) -> Option<(&str, u32)> {
        self.finding.topic.as_deref().zip(self.finding.partition)
    }

    pub(crate) fn is_rebuildable(&self) -> bool {
        matches!(self.remedy, Remedy::Rebuild(_))
    }

    pub(crate) fn loss(&self) -> Option<&Loss> {
        match &self.remedy {
            Remedy::Patch(loss) => Some(loss),
            Remedy::Rebuild(_) | Remedy::Manual | Remedy::Optional => None,
        }
    }
}

/// Splits the result of a check into runs that concern one partition, or none.
pub(crate) fn by_partition(problems: &[Problem]) -> impl Iterator<Item = &[Problem]> {
    problems.chunk_by(|one, other| one.partition() == other.partition())
}
