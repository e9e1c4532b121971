//! Decides which batches get index entries: for appends, recovery, compaction and repair.
//!
//! The first batch gets an offset entry, and so does each that begins `index.interval.bytes` or more
//! after the last entry. A time entry is added with it if the largest timestamp has grown.

use super::offset_index::OffsetRow;
use super::sparse_index::Row;
use super::time_index::TimeRow;
use crate::format::EntryHead;

/// Takes the batches of a segment in their order, and collects the entries that are to be written.
#[derive(Debug, Default)]
pub(in crate::storage) struct IndexBuilder {
    pub(in crate::storage) offset_entries: Vec<OffsetRow>,
    pub(in crate::storage) time_entries: Vec<TimeRow>,
    /// The last entries, which may have been written already.
    pub(super) last_offset_entry: Option<OffsetRow>,
    pub(super) last_time_entry: Option<TimeRow>,
    /// The largest timestamp so far, and the record that has it.
    pub(in crate::storage) max_timestamp: Option<TimeRow>,
    /// See [`Self::keep_times`]. The last one comes first.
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

    /// Adds a batch that is appended, given as the offset entry that it would get.
    #[inline]
    pub(super) fn add(&mut self, batch: OffsetRow, timestamp: i64, interval: u32) {
        self.add_timestamp(batch.relative, timestamp);
        self.index_if_due(batch, interval);
    }

    /// Adds a batch that was read from segment `base`. If it `is_kept`, it gets an entry however near
    /// the last one is. A scan may begin at the last entry, whose batch gets no second one.
    pub(in crate::storage) fn add_stored(
        &mut self,
        base: i64,
        position: u64,
        head: &EntryHead,
        interval: u32,
        is_kept: bool,
    ) {
        let Some(batch) = OffsetRow::of(base, position, head) else {
            return;
        };
        self.add_timestamp(batch.relative, head.max_timestamp);
        let is_reached = |old: &mut TimeRow| old.relative <= batch.relative;
        while let Some(old) = self.old_time_entries.pop_if(is_reached) {
            if self.max_timestamp == Some(old) {
                self.add_time_entry();
            }
        }
        let follows =
            |last: OffsetRow| batch.relative > last.relative && batch.position > last.position;
        if self.last_offset_entry.is_none_or(follows) {
            self.index_if_due(batch, if is_kept { 0 } else { interval });
        }
    }

    #[inline]
    fn index_if_due(&mut self, batch: OffsetRow, interval: u32) {
        // An entry beyond the batch is damaged, and must not stop the indexing.
        let distance = self
            .last_offset_entry
            .and_then(|last| batch.position.checked_sub(last.position));
        if distance.is_none_or(|distance| distance >= interval.max(1)) {
            self.offset_entries.push(batch);
            self.last_offset_entry = Some(batch);
            self.add_time_entry();
        }
    }

    /// Adds only the timestamp of a batch.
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

    /// Gives the largest timestamp an entry, unless it has one. A sealed segment ends with such an
    /// entry, and so does the active one after an orderly stop.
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

    /// Keeps these entries of an old time index, as far as they rise and the coming batches confirm
    /// them. An orderly stop leaves one that no offset entry accompanies.
    pub(in crate::storage) fn keep_times(&mut self, entries: impl Iterator<Item = TimeRow>) {
        for entry in entries {
            let last = self.old_time_entries.last();
            if last.is_some_and(|last| !Row::may_follow(&entry, last)) {
                break;
            }
            self.old_time_entries.push(entry);
        }
        self.old_time_entries.reverse();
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
