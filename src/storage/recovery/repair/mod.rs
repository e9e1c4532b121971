//! `mini-broker repair` for one partition that no broker has open. It removes damage from the log,
//! so that readers skip those offsets instead of getting an error.
//!
//! 1. `plan.rs` reads the partition and returns a [`PartitionPlan`]. It has `segment.rs` scan each
//!    segment.
//! 2. `apply.rs` carries the plan out.
//!
//! No byte is lost. Intact entries go to a new segment, and the rest to `.damaged` files. Only then
//! does the new segment replace the old one, as in compaction. Indexes are rebuilt.
//! A `.replace` file announces that step, so that startup can finish it, like Kafka's `.swap` files.
//!
//! The plans are released types, so their fields keep their names, even if one is no longer used.

mod apply;
mod plan;
mod segment;

use crate::storage::recovery::txn_audit::{InDoubt, Loss};
use crate::storage::segment::walk::Stretch;

pub use apply::apply;
pub(crate) use plan::survey;
pub use plan::{IndexCheck, finish_interrupted, plan};

/// The interval of a rebuilt index.
const INTERVAL_BYTES: u32 = 4096;

/// What is wrong with a segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SegmentPlan {
    /// Its base offset.
    pub base: i64,
    /// The next segment's base offset; `i64::MAX` for the last segment.
    upper: i64,
    /// The size of its `.log`.
    size: u64,
    /// The ranges to move to `.damaged` files.
    pub damaged: Vec<Stretch>,
    /// Whether its offset and time indexes must be rebuilt.
    pub indexes_are_wrong: bool,
    /// Whether it has intact entries at or above `upper`.
    overlaps: bool,
    /// The offset after its last intact entry.
    end: i64,
    /// Transactions that lost records or their marker here, ordered by offset.
    pub(crate) losses: Vec<Loss>,
    /// Transactions whose batches here are removed, because their outcome is unknown.
    pub(crate) in_doubt: Vec<InDoubt>,
    /// Whether the transaction indexes must be rebuilt.
    pub(crate) has_bad_txn_index: bool,
}

impl SegmentPlan {
    fn is_faulty(&self) -> bool {
        !self.damaged.is_empty() || self.indexes_are_wrong
    }

    fn affects_transactions(&self) -> bool {
        self.has_bad_txn_index || !self.losses.is_empty() || !self.in_doubt.is_empty()
    }
}

/// What is wrong with a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionPlan {
    /// The segments that need a repair.
    pub segments: Vec<SegmentPlan>,
    /// The base offsets of two segments whose offsets overlap. Only the operator can tell which one
    /// belongs to the log, so neither is changed.
    pub overlaps: Vec<(i64, i64)>,
    /// Offsets that are missing after a sealed segment: its base offset, the first missing offset,
    /// and the next segment's base offset. Readers get an error there until a repair accepts it.
    pub gaps: Vec<(i64, i64, i64)>,
    /// Always empty: a `.torn` file needs no repair, and lost offsets are in `gaps`.
    pub torn: Vec<(i64, String)>,
    /// Directories that have the name of one of the broker's files. [`finish_interrupted`] renames
    /// them, as startup would.
    pub directories: Vec<String>,
    /// A compaction or a repair was interrupted while it replaced segments. Call [`finish_interrupted`], and
    /// plan again.
    pub is_interrupted: bool,
    /// The base offset and name of each damaged `.replace` file, if no compaction has left files.
    pub strange: Vec<(i64, String)>,
    /// A damaged `.replace` file next to `.cleaned` or `.deleted` files. Those may be the only copy
    /// of records, and only the operator can tell which belong to the log. Nothing is changed.
    pub unclear: Option<String>,
    /// The producer snapshot is damaged. It is removed, and startup rebuilds it from the log.
    pub has_bad_producers: bool,
    /// The log ends below this offset, which was durable. An empty segment with this base offset
    /// keeps the lost offsets from being assigned again.
    pub goes_on_at: Option<i64>,
}

impl PartitionPlan {
    /// The plan for a partition whose directory is missing, though it had records below `durable`.
    #[must_use]
    pub fn without_directory(durable: i64) -> Self {
        Self {
            goes_on_at: Some(durable),
            ..Self::default()
        }
    }

    /// Whether neither [`apply`] nor the operator has anything to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.overlaps.is_empty() && self.unclear.is_none() && !self.has_work()
    }

    /// Whether [`apply`] has something to do.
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

    /// Whether the repair leaves gaps in the offsets that readers would otherwise get errors for.
    fn makes_gaps(&self) -> bool {
        self.damage().next().is_some() || !self.gaps.is_empty() || self.goes_on_at.is_some()
    }

    fn damage(&self) -> impl Iterator<Item = &Stretch> {
        self.segments.iter().flat_map(|segment| &segment.damaged)
    }
}
