//! Finds the next intact entry after damage.
//!
//! It follows the length fields of the damaged entries, or else the offset index. It never searches
//! for a magic number, because a record's value may contain one. Here, an *entry* is a batch or a
//! single record, and a *row* is an index entry.

use std::io;

use super::Walk;
use super::bounds::{points_inside, rows_within};
use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::format::{EntryHead, Layout};
use crate::storage::segment::offset_index::{OffsetRow, OffsetRows};
use crate::storage::segment::window::Window;

impl Walk {
    /// The position and offset at which a walk that stands at damage resumes: those of an intact
    /// entry, or else the end of the segment.
    pub(super) fn resync(
        &mut self,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
    ) -> io::Result<(u64, i64)> {
        let bounds = self.bounds;
        if let Some((position, offset)) = self.follow_lengths(window)? {
            // A damaged length may lead to a distant entry, past intact ones.
            let skipped = rows_within(rows, self.position..position);
            let earlier = bounds.first_intact(window, skipped, self.expected)?;
            return Ok(earlier.unwrap_or((position, offset)));
        }
        let rest = self.position..window.limit();
        let is_passed = |row: OffsetRow| u64::from(row.position) <= rest.start;
        while self.passed_rows < rows.row_count()
            && rows.row(self.passed_rows).is_some_and(is_passed)
        {
            self.passed_rows += 1;
        }
        let later = (self.passed_rows..rows.row_count())
            .filter_map(|number| rows.row(number))
            .filter(|row| points_inside(*row, &rest));
        let indexed = bounds.first_intact(window, later, self.expected)?;
        Ok(indexed.unwrap_or((rest.end, bounds.upper)))
    }

    /// Skips damaged entries by their length fields, up to an intact entry or exactly to the limit.
    fn follow_lengths(&self, window: &mut Window<'_>) -> io::Result<Option<(u64, i64)>> {
        let mut position = self.position;
        while let Ok(head) = window.head(self.bounds.layout, position)? {
            let damaged = position;
            position += u64::from(head.length);
            if position >= window.limit() {
                return Ok((position == window.limit()).then_some((position, self.bounds.upper)));
            }
            // `expected` stays: the skipped bytes may be a duplicate or a stray write, which used
            // no offsets.
            if let Ok((head, _)) = self.bounds.good_entry(window, position, self.expected)?
                && !self.may_have_lowered_offset(window, damaged, &head)?
            {
                return Ok(Some((position, head.first_offset)));
            }
        }
        Ok(None)
    }

    /// Whether `candidate` is the damaged batch, and not the one at `rejected_position` before it.
    ///
    /// A checksum does not cover the base offset. If three batches with the offsets 10-19, 20-29 and
    /// 30-39 read as 10-19, 12-21 and 30-39, the walk rejects the first for overlapping the second.
    /// But the second is wrong, so the walk must not resume there. That is assumed if:
    ///
    /// 1. The offsets of the two overlap.
    /// 2. The candidate's offsets would fit between the rejected batch and whatever follows.
    /// 3. The rejected batch is intact by itself, or its header fits the preceding batch.
    fn may_have_lowered_offset(
        &self,
        window: &mut Window<'_>,
        rejected_position: u64,
        candidate: &EntryHead,
    ) -> io::Result<bool> {
        let bounds = self.bounds;
        if bounds.layout != Layout::V3 {
            return Ok(false);
        }
        let rejected = BatchHead::parse(window.slice(rejected_position, HEAD_BYTES as u64)?).ok();
        let Some(rejected) = rejected.filter(|it| candidate.first_offset <= it.last_offset())
        else {
            return Ok(false);
        };
        let end = rejected_position + u64::from(rejected.length) + u64::from(candidate.length);
        let next_offset = match window.head(bounds.layout, end)? {
            Ok(next) => next.first_offset,
            Err(_) if end == window.limit() && bounds.upper < i64::MAX => bounds.upper,
            Err(_) => return Ok(false),
        };
        let room = next_offset.saturating_sub(rejected.last_offset());
        if room <= candidate.last_offset - candidate.first_offset + 1 {
            return Ok(false);
        }
        let is_consistent = rejected.base_offset == self.expected
            && rejected.count.checked_sub(1) == Some(rejected.last_offset_delta);
        Ok(is_consistent
            || bounds
                .good_entry(window, rejected_position, rejected.base_offset)?
                .is_ok())
    }
}
