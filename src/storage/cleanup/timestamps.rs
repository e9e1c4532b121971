//! Checks the largest timestamp of a segment against its records, before retention deletes the segment because of it.
//!
//! A time index that has lost its last entries looks intact, unless a later record happens to be near the end of the log.

use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::segment::walk::Walk;

/// Bytes that one slice checks.
const SLICE_BYTES: u64 = 1024 * 1024;
const READ_BYTES: u64 = 64 * 1024;

impl<F: Fs> Log<F> {
    /// Checks the next slice of a sealed segment, and corrects its largest timestamp. Returns whether all records confirm the timestamp that it had.
    pub(super) fn confirm_largest_timestamp(&mut self, base: i64) -> Result<bool, Error> {
        let Some(&segment) = self.segments.get(&base) else {
            return Ok(false);
        };
        let from = segment.known.checked_bytes;
        if from >= segment.bytes {
            return Ok(true);
        }
        let indexed = self.largest_timestamp(base)?;
        let (to, mut largest) = self.with_view(base, |view, window| {
            window.read_at_least(READ_BYTES);
            let (mut walk, mut largest) = (Walk::new(view.bounds, from, base), indexed);
            while let Some((position, head)) = walk.next_entry(window, view.index)? {
                if position >= from + SLICE_BYTES {
                    return Ok((position, largest));
                }
                largest = largest.max(Some(head.max_timestamp));
            }
            Ok((segment.bytes, largest))
        })?;
        if largest > indexed && self.mend_index(base) {
            largest = largest.max(self.largest_timestamp(base)?);
        }
        if let Some(known) = self.segments.known_mut(base) {
            (known.checked_bytes, known.largest_timestamp) = (to, largest);
        }
        Ok(to == segment.bytes && largest == indexed)
    }
}
