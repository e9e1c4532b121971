//! From a timestamp to an offset in one segment: Kafka's `LogSegment.findOffsetByTimestamp`.
//!
//! A time index entry names the record with the largest timestamp so far, and is written together
//! with an offset index entry. So the first record at or after a time lies shortly before the record
//! of the first time entry that is late enough, after the preceding offset entry.

#![forbid(unsafe_code)]

use std::io;
use std::ops::Range;

use super::Segment;
use super::time_index::TimeRow;
use super::walk::{Step, Stretch, Walk};
use crate::fs::Fs;
use crate::record::StoredRecord;

#[derive(Default)]
pub(in crate::storage) struct TimeLookup {
    /// The offset and timestamp of the record, or the offset of damage that may hide it.
    pub(in crate::storage) found: Option<(i64, i64)>,
    /// The time index does not match the log, and should be rebuilt.
    pub(in crate::storage) is_index_wrong: bool,
}

impl<F: Fs> Segment<'_, F> {
    /// Finds the first record at or after a time, and not below the log start.
    pub(in crate::storage) fn find_time(
        &mut self,
        timestamp: i64,
        log_start: i64,
        is_active: bool,
    ) -> io::Result<TimeLookup> {
        let (number, _) = self
            .time_index
            .partition_point(|it| it.timestamp < timestamp);
        let entry = self.time_index.get(number);
        // A record can be later than the last entry only in the active segment, or without an index.
        if entry.is_none() && !is_active && self.time_index.len() > 0 {
            return Ok(TimeLookup::default());
        }
        let previous = number.checked_sub(1).and_then(|it| self.time_index.get(it));
        let (walk, is_index_wrong) = self.walk_to_time(previous, entry, log_start)?;
        Ok(TimeLookup {
            found: self.scan_for_time(walk, timestamp, log_start, entry)?,
            is_index_wrong,
        })
    }

    /// A walk that begins before the record of `entry`, and whether the time index is wrong. Garbage
    /// in it may have misled the search, so both entries are checked against the log. If either is
    /// wrong, the walk covers the whole segment.
    fn walk_to_time(
        &mut self,
        previous: Option<TimeRow>,
        entry: Option<TimeRow>,
        log_start: i64,
    ) -> io::Result<(Walk, bool)> {
        let mut is_wrong = false;
        for entry in [previous, entry].into_iter().flatten() {
            // An entry beyond the end stands for a record that readers do not see yet.
            if self.absolute(entry.relative) < self.bounds.upper {
                is_wrong |= !self.matches_log(entry)?;
            }
        }
        let below = match entry {
            _ if is_wrong => 0,
            Some(entry) => self.absolute(entry.relative),
            None => i64::MAX,
        };
        let walk = self.walk_before(below.max(log_start + 1))?;
        // An indexed record before `entry` that is later than `previous` proves that entries are missing.
        if walk.position() > 0
            && let Some(head) = self.header(walk.position())?
            && head.last_offset < below
            && previous.is_none_or(|previous| head.max_timestamp > previous.timestamp)
        {
            return Ok((self.walk_before(log_start + 1)?, true));
        }
        Ok((walk, is_wrong))
    }

    /// Whether the log has the record that a time entry names, with that timestamp.
    fn matches_log(&mut self, entry: TimeRow) -> io::Result<bool> {
        let offset = self.absolute(entry.relative);
        let mut walk = self.walk_before(offset)?;
        while let Some((_, head)) = walk.next_head(&mut self.window)? {
            if head.last_offset >= offset {
                return Ok(head.last_offset == offset && head.max_timestamp == entry.timestamp);
            }
        }
        Ok(false)
    }

    fn scan_for_time(
        &mut self,
        mut walk: Walk,
        timestamp: i64,
        log_start: i64,
        entry: Option<TimeRow>,
    ) -> io::Result<Option<(i64, i64)>> {
        let is_wanted = |stored: &StoredRecord<'_>| {
            stored.record.timestamp >= timestamp && stored.offset >= log_start
        };
        loop {
            match self.step(&mut walk)? {
                Step::Entry { head, .. }
                    if head.max_timestamp < timestamp || head.last_offset < log_start => {}
                Step::Entry { position, head } => {
                    let batch = self.window.entry(position, &head)?;
                    // Compaction may have removed the records that were late enough.
                    if let Ok((_, content)) = self.bounds.layout.content(batch)
                        && let Ok(Some(record)) = self.decoder.first_record(content, is_wanted)
                    {
                        return Ok(Some((record.offset, record.timestamp)));
                    }
                }
                Step::Damage(damage) => {
                    let first = damage.offset.max(log_start);
                    if first < damage.next_offset && self.may_hide(&damage, entry, timestamp)? {
                        return Ok(Some((first, timestamp)));
                    }
                }
                Step::End => return Ok(None),
            }
        }
    }

    /// Whether the time index, the damaged header or the next one places `timestamp` in the damage.
    fn may_hide(
        &mut self,
        damage: &Stretch,
        entry: Option<TimeRow>,
        timestamp: i64,
    ) -> io::Result<bool> {
        for position in [damage.position, damage.next_position] {
            let head = self.header(position)?;
            if head.is_some_and(|head| head.max_timestamp >= timestamp) {
                return Ok(true);
            }
        }
        let lost = damage.offset..damage.next_offset;
        Ok(entry.is_some_and(|entry| lost.contains(&self.absolute(entry.relative))))
    }

    /// The offset after the last intact batch that begins before `offset`.
    pub(in crate::storage) fn intact_end_before(&mut self, offset: i64) -> io::Result<Option<i64>> {
        let mut walk = self.walk_before(offset)?;
        let mut end = None;
        while walk.expected() < offset
            && let Some((_, head)) = self.next_batch(&mut walk)?
            && head.first_offset < offset
        {
            end = Some(head.last_offset + 1);
        }
        Ok(end)
    }

    /// The largest timestamp of the intact batches that begin within a range of positions, and the
    /// position at which the next one begins, if there is one.
    pub(in crate::storage) fn largest_timestamp_in(
        &mut self,
        positions: Range<u64>,
    ) -> io::Result<(Option<i64>, Option<u64>)> {
        let mut walk = Walk::new(self.bounds, positions.start, self.bounds.base);
        let mut largest = None;
        while let Some((position, head)) = self.next_batch(&mut walk)? {
            if position >= positions.end {
                return Ok((largest, Some(position)));
            }
            largest = largest.max(Some(head.max_timestamp));
        }
        Ok((largest, None))
    }
}
