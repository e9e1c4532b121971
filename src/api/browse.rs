//! What a person who looks into a partition is shown.

#![forbid(unsafe_code)]

use crate::record::Records;

use super::{PartitionInfo, SegmentInfo, Traffic};

/// A stretch of a partition.
#[derive(Debug, Clone, Copy)]
pub struct Stretch {
    /// The first offset.
    pub from: i64,
    /// The offset behind the last.
    pub to: i64,
    /// At most so many records are given.
    pub max_records: u64,
    /// At most so many records are looked at.
    pub max_seen: u64,
    /// At most so many bytes are looked at, but one record at least.
    pub max_bytes: u64,
}

/// What was found in it.
#[derive(Debug, Default)]
pub struct Browsed {
    /// The records that were wanted.
    pub records: Records,
    /// Records looked at.
    pub seen_records: u64,
    /// Their keys, values and headers, bytes.
    pub seen_bytes: u64,
    /// Offsets that cannot be read any more, from the first to the one behind the last.
    pub lost: Option<(i64, i64)>,
    /// Where to go on.
    pub next_offset: i64,
    /// Whether nothing more is in the stretch by now.
    pub is_end: bool,
}

/// A partition, as its topic's page shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionOverview {
    /// Its line of DESCRIBE.
    pub info: PartitionInfo,
    /// What went through it since the broker started.
    pub traffic: Traffic,
    /// Records stored.
    pub records: u64,
    /// What is below this offset is on the disk, whatever happens.
    pub recovery_point: i64,
}

/// A segment, as its partition's page shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentOverview {
    /// Its line of SEGMENTS.
    pub info: SegmentInfo,
    /// Whether it is the one that is appended to.
    pub is_active: bool,
    /// Whether compaction went through it.
    pub is_compacted: bool,
    /// Damage that a start or a reader met: the first offset lost, and the one behind the last.
    pub damaged: Vec<(i64, i64)>,
    /// When `retention.ms` takes it, milliseconds since 1970.
    pub retention_at: Option<i64>,
}

/// The segment of a partition that retention takes next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionOutlook {
    /// Its base offset.
    pub segment: i64,
    /// Bytes of its .log.
    pub bytes: u64,
    /// When it goes, milliseconds since 1970; `None` where that depends on size.
    pub at: Option<i64>,
    /// Why: a config's name, or `log start`.
    pub reason: &'static str,
}

/// A row of an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexRow {
    /// Its number, from 1.
    pub entry: u64,
    /// The row's offset less the segment's base.
    pub relative_offset: u32,
    /// The row's position, bytes.
    pub position: u32,
}

/// Rows of a segment's index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexRows {
    /// Bytes of the segment's .log.
    pub bytes: u64,
    /// How many rows the index has.
    pub entries: u64,
    /// Some of them, in order.
    pub rows: Vec<IndexRow>,
}

#[cfg(feature = "broker")]
impl super::OffsetSpec {
    /// Where a reader starts in an offline partition, given its checkpointed offsets. It misses no record when the partition is back.
    pub(crate) fn lower_bound(self, earliest: i64, latest: i64) -> i64 {
        match self {
            Self::Offset(offset) => offset,
            Self::Earliest | Self::Time(_) => earliest,
            Self::Latest => latest,
            Self::Last(count) => latest.saturating_sub_unsigned(count).max(earliest),
        }
    }
}
