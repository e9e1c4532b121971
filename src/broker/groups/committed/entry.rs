//! An entry in the table of committed offsets.

use super::offset_record::Commit;

/// A partition's offset; one of the two is there.
#[derive(Debug, Default)]
pub(super) struct Entry {
    pub(super) commit: Option<Commit>,
    /// Its place among the commits that the next flush writes.
    pub(super) pending: Option<usize>,
    /// When `commit` was stored, by the wall clock.
    pub(super) committed_ms: i64,
}
