//! Recognizes an *overlap*: a segment that ends with intact batches whose offsets belong to the
//! next segment. A walk within the segment's [`Bounds`] takes those for damage.

use std::io;

use super::{Boundary, Bounds, Step, Walk};
use crate::format::Layout;
use crate::storage::segment::offset_index::OffsetRows;
use crate::storage::segment::window::Window;

impl Bounds {
    /// Whether the bytes after `intact_end` hold batches that were rejected only because their
    /// offsets belong to the next segment. To find out, it walks them without an upper bound. At
    /// the end of the segment, it reads nothing.
    pub(in crate::storage) fn reaches_next_segment(
        &self,
        window: &mut Window<'_>,
        index: &dyn OffsetRows,
        intact_end: Boundary,
    ) -> io::Result<bool> {
        let unbounded = Self::open_ended(self.base, self.layout);
        let mut walk = Walk::new(unbounded, intact_end.position, intact_end.offset);
        let mut follows_intact = true;
        loop {
            let expected = walk.expected();
            match walk.step(window, index)? {
                Step::Entry { head, .. } => {
                    let is_offset_credible = match self.layout {
                        // No checksum covers the offset, so damage may have raised it. It counts
                        // only if the batch before it is intact, and leaves no offset below `upper`
                        // that this batch could have had.
                        Layout::V1 | Layout::V3 => follows_intact && expected >= self.upper,
                        // Here the checksum covers the offset.
                        Layout::V2 => head.first_offset >= self.upper,
                    };
                    if is_offset_credible {
                        return Ok(true);
                    }
                    follows_intact = true;
                }
                Step::Damage(_) => follows_intact = false,
                Step::End => return Ok(false),
            }
        }
    }
}
