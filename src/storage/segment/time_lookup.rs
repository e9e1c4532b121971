//! Finds the first record at or after a time in one segment: Kafka's
//! `LogSegment.findOffsetByTimestamp`.
//!
//! Timestamps need not rise with offsets, so a time index entry holds the largest timestamp so far,
//! and the last offset of the batch that has it. Whenever a batch gets an offset index entry, the
//! time index gets an entry too if that maximum has grown.
//!
//! Take the time index entries (time 100, offset 40) and (time 200, offset 95), and offset index
//! entries for 50, 80 and 110. A lookup of time 150 finds the entry (200, 95). At offset 80 the
//! maximum was still 100, or there would be an entry in between. So the scan starts at offset 80,
//! the last offset index entry below 95.
//!
//! The time index may be damaged, so the entries that a lookup relies on are checked against the
//! log. If one is wrong, the whole segment is scanned.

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
    /// The offset and timestamp of the record. If the record may have been lost to damage, they are
    /// the first lost offset and the wanted time, so that a read from there reports the damage.
    pub(in crate::storage) found: Option<(i64, i64)>,
    /// The time index does not match the log, and should be rebuilt.
    pub(in crate::storage) is_index_wrong: bool,
}

impl<F: Fs> Segment<'_, F> {
    /// Finds the first record whose timestamp is at least `timestamp`, and whose offset is at least
    /// `log_start`. `is_active` says whether this is the log's active segment.
    pub(in crate::storage) fn find_time(
        &mut self,
        timestamp: i64,
        log_start: i64,
        is_active: bool,
    ) -> io::Result<TimeLookup> {
        let (earlier_entries, _) = self
            .time_index
            .partition_point(|it| it.timestamp < timestamp);
        // The first index entry at or after the wanted time.
        let entry = self.time_index.get(earlier_entries);
        // The time index of a sealed segment ends with its largest timestamp, unless the index is
        // missing. So if all entries are too early, all records are.
        if entry.is_none() && !is_active && self.time_index.len() > 0 {
            return Ok(TimeLookup::default());
        }
        let previous = earlier_entries
            .checked_sub(1)
            .and_then(|it| self.time_index.get(it));
        let (walk, is_index_wrong) = self.walk_to_time(previous, entry, log_start)?;
        Ok(TimeLookup {
            found: self.scan_for_time(walk, timestamp, log_start, entry)?,
            is_index_wrong,
        })
    }

    /// Chooses where the scan starts. Returns a walk from there, and whether the time index is
    /// wrong.
    ///
    /// `previous` is the last index entry before the wanted time, and `entry` is the next. Garbage
    /// in the index may have misled the binary search, so both are checked against the log. If
    /// either is wrong, the walk covers the whole segment from the log start offset on.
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
        let start_below = match entry {
            _ if is_wrong => 0,
            Some(entry) => self.absolute(entry.relative),
            // Only the batches from the last offset index entry on can be late enough.
            None => i64::MAX,
        };
        let walk = self.walk_before(start_below.max(log_start + 1))?;
        // The walk starts at an indexed batch. If that batch precedes `entry` but has a larger
        // timestamp than `previous`, it should have a time index entry between the two. So entries
        // are missing, and the wanted record may be anywhere.
        if walk.position() > 0
            && let Some(head) = self.header(walk.position())?
            && head.last_offset < start_below
            && previous.is_none_or(|previous| head.max_timestamp > previous.timestamp)
        {
            is_wrong = true;
            return Ok((self.walk_before(log_start + 1)?, is_wrong));
        }
        Ok((walk, is_wrong))
    }

    /// Whether the log has a batch with the last offset and largest timestamp of a time index
    /// entry.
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

    /// Continues `walk` to the first wanted record, and returns the value of [`TimeLookup::found`].
    /// `entry` is the first time index entry at or after `timestamp`.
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
                    // The header's timestamp is late enough, but compaction may have removed the
                    // records that had it. The scan then goes on.
                    if let Ok((_, content)) = self.bounds.layout.content(batch)
                        && let Ok(Some(record)) = self.decoder.first_record(content, is_wanted)
                    {
                        return Ok(Some((record.offset, record.timestamp)));
                    }
                }
                Step::Damage(damage) => {
                    let first_lost = damage.offset.max(log_start);
                    let has_lost_offsets = first_lost < damage.next_offset;
                    if has_lost_offsets && self.may_hide_time(&damage, entry, timestamp)? {
                        return Ok(Some((first_lost, timestamp)));
                    }
                }
                Step::End => return Ok(None),
            }
        }
    }

    /// Whether a damaged range may have held the first record at or after `timestamp`. That is
    /// assumed if the damaged header or the header after the range has such a timestamp, or if the
    /// time index entry `entry` points into the range.
    fn may_hide_time(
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

    /// Scans the intact batches that begin within `positions`. Returns their largest timestamp, and
    /// the position of the next intact batch, if there is one. A caller can so scan a segment in
    /// slices.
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
