//! Ranges of whole batches that are sent as they are stored.

use std::io;
use std::ops::Range;

use super::Segment;
use super::offset_lookup::Found;
use crate::fs::{Fs, ReadAt};
use crate::work;

/// What a lookup reads at once: an index interval and more.
pub(in crate::storage) const LOOKUP_CHUNK_BYTES: usize = 8 * 1024;

/// One read checks at most so many bytes after its first batch. With their checksums, they use up
/// the work budget of a response.
pub(in crate::storage) const CHECK_BYTES_MAX: u64 = work::PHASE as u64 / 2;

/// A shorter range starts no read-ahead.
const READ_AHEAD_BYTES_MIN: u64 = 32 * 1024;

impl<F: Fs> Segment<'_, F> {
    /// Where a range from `first` on ends, if it has at most `max_bytes` but at least that batch.
    /// Returns the position, and the offset of the batch there; `None` at the end of the segment.
    ///
    /// `ends_with_batch` says that the segment certainly ends with a whole batch. Otherwise its last
    /// headers are read: a power cut may have undone a truncation, and brought back batches whose
    /// offsets now belong to the next segment.
    pub(in crate::storage) fn range_end(
        &mut self,
        first: &Found,
        max_bytes: u64,
        ends_with_batch: bool,
    ) -> io::Result<(u64, Option<i64>)> {
        let (size, end_max) = (self.size(), first.position.saturating_add(max_bytes));
        let takes_rest = size <= end_max;
        if takes_rest && ends_with_batch {
            return Ok((size, None));
        }
        let (mut position, mut next) = (first.end(), first.head.last_offset + 1);
        // Skip to the last indexed batch that begins within the range.
        let count = self
            .index
            .search_position(end_max.min(size.saturating_sub(1)));
        if let Some(entry) = count.checked_sub(1).and_then(|last| self.index.get(last))
            && u64::from(entry.position) >= position
            && let Some(head) = self.bounds.indexed_head(&mut self.window, entry, next)?
        {
            if !takes_rest {
                return Ok((entry.position.into(), Some(head.first_offset)));
            }
            position = u64::from(entry.position) + u64::from(head.length);
            next = head.last_offset + 1;
        }
        while position < size {
            let Ok(head) = self.bounds.good_head(&mut self.window, position, next)? else {
                return Ok((position, Some(next)));
            };
            if position + u64::from(head.length) > end_max {
                return Ok((position, Some(head.first_offset)));
            }
            position += u64::from(head.length);
            next = head.last_offset + 1;
        }
        Ok((size, None))
    }

    /// Has the bytes after `range` loaded, for a reader that is catching up. Its next lookup reads
    /// the file, and must not wait for the disk.
    #[inline]
    pub(in crate::storage) fn read_ahead(&self, range: Range<u64>, max_bytes: u64) {
        let len = range.end - range.start;
        if range.end < self.size() && len >= READ_AHEAD_BYTES_MIN {
            let next_bytes = max_bytes.max(len).saturating_add(LOOKUP_CHUNK_BYTES as u64);
            let rest = self.size() - range.end;
            self.file.expect_reads(range, next_bytes.min(rest));
        }
    }
}
