//! Finding the entries of a file that has no index, such as a copy of the damaged bytes that a repair moved aside.
#![forbid(unsafe_code)]

use std::io;

use crate::format::Layout;
use crate::fs::File;
use crate::storage::OffsetRow;
use crate::storage::segment::walk::detect_bounds;
use crate::storage::segment::window::Window;

/// Bytes read at once.
const CHUNK_BYTES: usize = 256 * 1024;

/// A row for each undamaged entry, to lead past one whose length is wrong. No broker reads such a file, so a payload that looks like an entry
/// misleads none. A file that is named like a segment gets no row.
pub(super) fn entries<F: File>(
    name: Option<i64>,
    file: &F,
    len: u64,
) -> io::Result<Vec<OffsetRow>> {
    let mut rows = Vec::new();
    if name.is_some() {
        return Ok(rows);
    }
    let mut window = Window::new(file, len, CHUNK_BYTES, Vec::new());
    let (base, upper) = (first_offset(&mut window)?, i64::MAX);
    let bounds = detect_bounds(&mut window, base, upper, &rows)?;
    // Only a checksum tells an entry from other bytes.
    let Some(bounds) = bounds.filter(|bounds| bounds.layout != Layout::V1) else {
        return Ok(rows);
    };
    let (mut position, mut expected) = (0, base);
    while position < len {
        let Ok((head, _)) = bounds.good_entry(&mut window, position, expected)? else {
            position += 1;
            continue;
        };
        rows.extend(OffsetRow::of(base, position, &head));
        position += u64::from(head.length);
        expected = head.last_offset + 1;
    }
    Ok(rows)
}

/// The offset that the file's first bytes name, 0 where they name none.
pub(super) fn first_offset(window: &mut Window<'_>) -> io::Result<i64> {
    let Some(layout) = window.layout_at(0)? else {
        return Ok(0);
    };
    Ok(window.head(layout, 0)?.map_or(0, |head| head.first_offset))
}
