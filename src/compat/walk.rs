//! Released names of the checks with which a segment is scanned.

use std::io;

use crate::storage::OffsetRow;
use crate::storage::walk::Bounds;
use crate::storage::window::Window;

impl Bounds {
    /// Whether an offset index entry points to an intact batch that ends at the entry's offset, and
    /// begins at `at_least` or later.
    ///
    /// # Errors
    /// An I/O error.
    pub fn is_met(
        &self,
        window: &mut Window<'_>,
        entry: OffsetRow,
        at_least: i64,
    ) -> io::Result<bool> {
        self.points_to_intact_batch(window, entry, at_least)
    }
}
