//! What a backup does to the copy of a partition that a broker was writing.

use std::io;
use std::path::Path;

use crate::fs::{File, Fs, OpenMode, ReadAt};
use crate::storage::data_dir::replace;
use crate::storage::log::producers::txn_index::{Aborted, ENTRY_BYTES};
use crate::storage::segment::index_rows::{RowBuilder, SCAN_CHUNK_BYTES};
use crate::storage::segment::sparse_index::encode;
use crate::storage::segment::walk::{Bounds, Step, Walk, detect_bounds};
use crate::storage::segment::window::Window;
use crate::storage::{Error, LogConfig, OffsetRow};

/// The suffix and content of each index of a last segment, up to its first incomplete or damaged entry.
pub(crate) fn intact_indexes<F: Fs>(
    fs: &F,
    log: &Path,
    base: i64,
) -> io::Result<[(&'static str, Vec<u8>); 2]> {
    let log = fs.open(log, OpenMode::Read)?;
    let mut window = Window::new(&log, log.len()?, SCAN_CHUNK_BYTES, Vec::new());
    let mut builder = RowBuilder::default();
    let no_index: Vec<OffsetRow> = Vec::new();
    let interval = LogConfig::default().index_interval_bytes;
    if let Some(bounds) = detect_bounds(&mut window, base, i64::MAX, &no_index)? {
        let mut walk = Walk::new(bounds, 0, base);
        while let Step::Entry { position, head } = walk.step(&mut window, &no_index)? {
            builder.note(base, position, &head, interval, false);
        }
    }
    builder.note_time();
    let (offsets, times) = (builder.offset_rows, builder.time_rows);
    Ok([
        ("index", encode(offsets.len(), offsets.into_iter())),
        ("timeindex", encode(times.len(), times.into_iter())),
    ])
}

/// Completes the renames of a compaction, as startup does. Returns whether there was one.
pub(crate) fn finish_compaction<F: Fs>(fs: &F, dir: &Path) -> Result<bool, Error> {
    replace::finish_all(fs, dir)
}

/// The part of a transaction index whose markers are below `end`.
pub(crate) fn aborts_below(index: &[u8], end: i64) -> &[u8] {
    let entries = Aborted::decode_all(index).take_while(|entry| entry.marker_offset < end);
    index.split_at(entries.count() * ENTRY_BYTES).0
}

/// How far the records of a growing segment were checked.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Checked {
    position: u64,
    pub(crate) next_offset: i64,
    pub(crate) is_damaged: bool,
}

/// Continues a check up to `length`. With `may_be_torn`, bad bytes that no good record follows are left for the next check.
pub(crate) fn check_records(
    log: &dyn ReadAt,
    base: i64,
    length: u64,
    mut checked: Checked,
    may_be_torn: bool,
) -> io::Result<Checked> {
    if checked.is_damaged || checked.position == length {
        return Ok(checked);
    }
    let mut window = Window::new(log, length, SCAN_CHUNK_BYTES, Vec::new());
    let no_index: Vec<OffsetRow> = Vec::new();
    if let Some(layout) = window.layout_at(checked.position)? {
        let bounds = Bounds {
            base,
            upper: i64::MAX,
            layout,
        };
        let mut walk = Walk::new(bounds, checked.position, checked.next_offset.max(base));
        while let Step::Entry { position, head } = walk.step(&mut window, &no_index)? {
            checked.position = position + u64::from(head.length);
            checked.next_offset = walk.expected();
        }
        checked.is_damaged = walk.next_entry(&mut window, &no_index)?.is_some();
    }
    checked.is_damaged |= checked.position < length && !may_be_torn;
    Ok(checked)
}
