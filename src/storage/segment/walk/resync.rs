//! Finds the next intact batch after damage, so that a walk can resume there.
//!
//! The walk first follows the length fields of the damaged batches. If those lead to no intact
//! batch, it tries the entries of the offset index. It never searches the bytes for a magic number,
//! because a record's value may contain something that looks like a batch.
//!
//! A *batch* is a Kafka batch in record format 3 (`Layout::V3`), or a single record in formats 1
//! and 2. `Bounds::good_entry` checks whether one is intact.

use std::io;

use super::bounds::{index_entries_inside, points_inside};
use super::{Boundary, Walk};
use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::format::{EntryHead, Layout};
use crate::storage::segment::offset_index::{OffsetRow, OffsetRows};
use crate::storage::segment::window::Window;

impl Walk {
    /// Finds where to resume after the damaged batch at `self.position`. That is the start of an
    /// intact batch, or else the end of the segment.
    pub(super) fn resync(
        &mut self,
        window: &mut Window<'_>,
        index: &dyn OffsetRows,
    ) -> io::Result<Boundary> {
        let bounds = self.bounds;
        if let Some(by_lengths) = self.follow_lengths(window)? {
            // A damaged length may have jumped over intact batches. Resume at the first of those
            // that the index knows.
            let skipped = index_entries_inside(index, self.position..by_lengths.position);
            let earlier = bounds.first_intact(window, skipped, self.expected)?;
            return Ok(earlier.unwrap_or(by_lengths));
        }
        // Try each index entry that points after the damage.
        let rest = self.position..window.limit();
        let is_passed = |index_entry: OffsetRow| u64::from(index_entry.position) <= rest.start;
        while self.passed_index_entries < index.row_count()
            && index.row(self.passed_index_entries).is_some_and(is_passed)
        {
            self.passed_index_entries += 1;
        }
        let later = (self.passed_index_entries..index.row_count())
            .filter_map(|number| index.row(number))
            .filter(|index_entry| points_inside(*index_entry, &rest));
        let indexed = bounds.first_intact(window, later, self.expected)?;
        Ok(indexed.unwrap_or(self.segment_end(window)))
    }

    fn segment_end(&self, window: &Window<'_>) -> Boundary {
        Boundary {
            position: window.limit(),
            offset: self.bounds.upper,
        }
    }

    /// Skips damaged batches by their length fields, until it reaches an intact batch or exactly
    /// the end of the segment. Returns `None` if it reaches neither.
    fn follow_lengths(&self, window: &mut Window<'_>) -> io::Result<Option<Boundary>> {
        let mut position = self.position;
        while let Ok(head) = window.head(self.bounds.layout, position)? {
            let rejected_position = position;
            position += u64::from(head.length);
            if position >= window.limit() {
                return Ok((position == window.limit()).then_some(self.segment_end(window)));
            }
            // `expected` is not raised for the skipped bytes. They may be a duplicate or a stray
            // write, which used no offsets.
            if let Ok((head, _)) = self.bounds.good_entry(window, position, self.expected)?
                && !self.has_lowered_base_offset(window, rejected_position, &head)?
            {
                let offset = head.first_offset;
                return Ok(Some(Boundary { position, offset }));
            }
        }
        Ok(None)
    }

    /// Whether damage seems to have lowered the base offset of `candidate`, so that the walk must
    /// not resume there. `candidate` looks intact, and directly follows the batch that the walk has
    /// rejected at `rejected_position`.
    ///
    /// The checksum of a Kafka batch does not cover its base offset. In this example the walk
    /// expects offset 5, and compaction has removed the offsets 5-9:
    ///
    /// | | Rejected batch | Candidate | Next batch |
    /// |---|---|---|---|
    /// | written as | 10-19 | 20-29 | 30-39 |
    /// | read as | 10-19 | 12-21 | 30-39 |
    ///
    /// The walk rejects the first batch, because it follows a gap and overlaps its successor. But
    /// the candidate is the damaged one, and resuming there would serve its records under wrong
    /// offsets. The candidate is blamed if all three rules below hold.
    fn has_lowered_base_offset(
        &self,
        window: &mut Window<'_>,
        rejected_position: u64,
        candidate: &EntryHead,
    ) -> io::Result<bool> {
        let bounds = self.bounds;
        if bounds.layout != Layout::V3 {
            return Ok(false);
        }
        let header = window.slice(rejected_position, HEAD_BYTES as u64)?;
        let Ok(rejected) = BatchHead::parse(header) else {
            return Ok(false);
        };

        // Rule 1: the candidate begins at or below the last offset of the rejected batch.
        if candidate.first_offset > rejected.last_offset() {
            return Ok(false);
        }

        // Rule 2: the candidate would fit between the rejected batch and the next batch or segment.
        // In the example, it needs 10 offsets, and 20-29 are free.
        let end = rejected_position + u64::from(rejected.length) + u64::from(candidate.length);
        let has_known_end_offset = bounds.upper < i64::MAX;
        let next_offset = match window.head(bounds.layout, end)? {
            Ok(next) => next.first_offset,
            Err(_) if end == window.limit() && has_known_end_offset => bounds.upper,
            Err(_) => return Ok(false),
        };
        let free_offsets = next_offset
            .saturating_sub(rejected.last_offset())
            .saturating_sub(1);
        let needed_offsets = candidate.last_offset - candidate.first_offset + 1;
        if free_offsets < needed_offsets {
            return Ok(false);
        }

        // Rule 3: the offsets of the rejected batch are credible. Either it begins at the expected
        // offset and has one record for each of its offsets, or it is intact by itself.
        let begins_as_expected = rejected.base_offset == self.expected;
        let count_fits_offsets = rejected.count.checked_sub(1) == Some(rejected.last_offset_delta);
        if begins_as_expected && count_fits_offsets {
            return Ok(true);
        }
        let by_itself = bounds.good_entry(window, rejected_position, rejected.base_offset)?;
        Ok(by_itself.is_ok())
    }
}
