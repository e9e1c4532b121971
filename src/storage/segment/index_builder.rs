//! Decides which batches get index entries. Appends, recovery, compaction and repair all use this
//! builder, so they index a segment by the same rules:
//!
//! - The first batch gets an offset index entry. So does each batch that begins
//!   `index.interval.bytes` or more after the last indexed one.
//! - With each offset index entry, the time index gets an entry too, if the segment's largest
//!   timestamp has grown since the last one.
//!
//! With an interval of 4096 and batches of 3000 bytes, the batches at the positions 0, 6000 and
//! 12000 are indexed. Entries store a batch's last offset, relative to the segment's base offset.

use super::offset_index::OffsetRow;
use super::sparse_index::Row;
use super::time_index::TimeRow;
use crate::format::EntryHead;

/// Takes the batches of a segment in their order, and collects the entries that are to be written.
#[derive(Debug, Default)]
pub(in crate::storage) struct IndexBuilder {
    pub(in crate::storage) offset_entries: Vec<OffsetRow>,
    pub(in crate::storage) time_entries: Vec<TimeRow>,
    /// The last entry of each index, whether it is still in the lists above or already written.
    pub(super) last_offset_entry: Option<OffsetRow>,
    pub(super) last_time_entry: Option<TimeRow>,
    /// The largest timestamp so far, with the last offset of the batch that has it.
    pub(in crate::storage) max_timestamp: Option<TimeRow>,
    /// During recovery, the entries of the old time index whose batches are yet to come. They are
    /// in reverse order, so that the next one can be popped. See [`Self::keep_old_time_entries`].
    old_time_entries: Vec<TimeRow>,
}

impl IndexBuilder {
    /// A builder that continues indexes which end with these entries.
    pub(in crate::storage) fn after(offset: Option<OffsetRow>, time: Option<TimeRow>) -> Self {
        Self {
            last_offset_entry: offset,
            last_time_entry: time,
            max_timestamp: time,
            ..Self::default()
        }
    }

    /// Adds a batch that is being appended. `entry` has its relative last offset and its position,
    /// and goes into the offset index if an entry is due.
    #[inline]
    pub(super) fn add(&mut self, entry: OffsetRow, max_timestamp: i64, interval: u32) {
        self.add_timestamp(entry.relative, max_timestamp);
        self.index_if_due(entry, interval);
    }

    /// Adds an existing batch of the segment with the base offset `base`, given by its position and
    /// header.
    ///
    /// With `force_entry`, the batch is indexed however near the last indexed one is. Callers use
    /// that for a batch after damage, which a scan may only find through the index.
    pub(in crate::storage) fn add_stored(
        &mut self,
        base: i64,
        position: u64,
        head: &EntryHead,
        interval: u32,
        force_entry: bool,
    ) {
        let Some(entry) = OffsetRow::of(base, position, head) else {
            // The offset or the position is too large for an index entry.
            return;
        };
        self.add_timestamp(entry.relative, head.max_timestamp);
        self.add_old_time_entries_up_to(entry.relative);
        // Recovery starts its scan at the last indexed batch, which must not be indexed twice.
        let follows =
            |last: OffsetRow| entry.relative > last.relative && entry.position > last.position;
        if self.last_offset_entry.is_none_or(follows) {
            self.index_if_due(entry, if force_entry { 0 } else { interval });
        }
    }

    /// Adds `entry` to the offset index if it is the first, or `interval` bytes after the last.
    #[inline]
    fn index_if_due(&mut self, entry: OffsetRow, interval: u32) {
        // The distance is also `None` if the last entry points beyond this batch. That entry is
        // damaged, and must not keep later batches from being indexed.
        let distance = self
            .last_offset_entry
            .and_then(|last| entry.position.checked_sub(last.position));
        if distance.is_none_or(|distance| distance >= interval.max(1)) {
            self.offset_entries.push(entry);
            self.last_offset_entry = Some(entry);
            self.add_time_entry();
        }
    }

    /// Updates the largest timestamp with that of a batch, without adding an index entry.
    #[inline]
    pub(in crate::storage) fn add_timestamp(&mut self, relative: u32, timestamp: i64) {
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

    /// Adds a time index entry for the largest timestamp so far, unless it has one. The time index
    /// of a sealed segment ends with such an entry, and so does that of the active segment after a
    /// clean shutdown.
    pub(in crate::storage) fn add_time_entry(&mut self) {
        if let Some(max) = self.max_timestamp
            && self
                .last_time_entry
                .is_none_or(|last| Row::may_follow(&max, &last))
        {
            self.time_entries.push(max);
            self.last_time_entry = Some(max);
        }
    }

    /// Lets recovery keep the entries of the old time index that are still correct.
    ///
    /// A clean shutdown adds a time index entry even though no offset index entry is due. The usual
    /// rules would not create that entry again, so recovery after a later crash would rewrite a
    /// correct index and report it as changed.
    ///
    /// The old entries are taken up to the first that is out of order. Each is added again when the
    /// scan reaches its batch, if that batch confirms it.
    pub(in crate::storage) fn keep_old_time_entries(
        &mut self,
        entries: impl Iterator<Item = TimeRow>,
    ) {
        for entry in entries {
            let last = self.old_time_entries.last();
            if last.is_some_and(|last| !Row::may_follow(&entry, last)) {
                break;
            }
            self.old_time_entries.push(entry);
        }
        self.old_time_entries.reverse();
    }

    /// Goes through the old time index entries up to this relative offset. Adds the one that names
    /// the largest timestamp so far, if there is one, and drops the others as wrong.
    fn add_old_time_entries_up_to(&mut self, relative: u32) {
        let is_reached = |old: &mut TimeRow| old.relative <= relative;
        while let Some(old) = self.old_time_entries.pop_if(is_reached) {
            if self.max_timestamp == Some(old) {
                self.add_time_entry();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_are_still_indexed_after_a_damaged_last_entry() {
        let entry = |relative, position| OffsetRow { relative, position };
        let mut builder = IndexBuilder::after(Some(entry(7, 1 << 30)), None);
        for number in 8..12 {
            builder.add(entry(number, number * 50), 0, 100);
        }
        assert_eq!(builder.offset_entries, [entry(8, 400), entry(10, 500)]);
    }
}
