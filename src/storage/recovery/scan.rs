//! Scans one segment after a crash, and tells what may be a torn write from other damage.
//!
//! The scan changes no file. It checks headers, offsets and checksums; `storage/verify.rs` says why
//! it goes no deeper.

use std::io;
use std::ops::Range;

use super::indexes::{IndexRebuild, PROBE_CHUNK_BYTES, StoredIndexes};
use crate::format::{DecodeError, Layout, Reason};
use crate::fs::Fs;
use crate::storage::names::segment_file;
use crate::storage::segment::SealedName;
use crate::storage::segment::index_rows::{OldRows, SCAN_CHUNK_BYTES, read_rows};
use crate::storage::segment::log_end::LogEnd;
use crate::storage::segment::offset_index::OffsetRows;
use crate::storage::segment::salvage::extend_index;
use crate::storage::segment::walk::{Bounds, Step, Stretch, Walk, detect_bounds};
use crate::storage::segment::window::Window;

/// The smallest unit that a disk writes as a whole.
const SECTOR_BYTES: u64 = 512;

/// A segment to scan, and what a crash may have done to it.
pub(super) struct Scan<'s, F: Fs> {
    pub(super) fs: &'s F,
    pub(super) name: SealedName<'s>,
    pub(super) recovery_point: i64,
    /// Whether no segment follows, so that its end may be a torn write.
    pub(super) is_last: bool,
    /// Whether a sealed segment may have lost its unsynced end in a power cut.
    pub(super) may_be_short: bool,
    /// From this offset on, an unwritten sector ends the segment. `None` if all was synced, or if
    /// it is unknown what was.
    pub(super) unsynced_from: Option<i64>,
    /// The record format of a segment without entries.
    pub(super) default_layout: Layout,
}

/// What a scan found.
#[derive(Debug)]
pub(super) struct ScanResult {
    pub(super) layout: Layout,
    /// The offset after the last intact entry before `torn_from`.
    pub(super) end_offset: i64,
    /// The position from which the segment looks unfinished.
    pub(super) torn_from: Option<u64>,
    /// The offset after the highest entry with a valid checksum in a torn write, or 0. The log
    /// continues there, so that those offsets are not assigned again.
    pub(super) torn_end_offset: i64,
    /// The offsets of the intact entries after an unwritten sector, which are truncated with it.
    pub(super) discarded: Option<Range<i64>>,
    /// The damage that no crash explains.
    pub(super) damaged: Vec<Stretch>,
    /// Whether the last segment has such damage that ends above the recovery point.
    pub(super) has_damage_to_keep: bool,
    pub(super) first_timestamp: Option<i64>,
    pub(super) read_bytes: u64,
    pub(super) indexes: IndexRebuild,
}

/// What made a range of a segment unreadable.
enum Cause {
    /// No intact entry follows, as if a crash had interrupted the last write.
    TornWrite,
    /// A power cut lost a sector, but kept later ones.
    UnwrittenSector,
    /// No crash explains it.
    Corruption,
}

impl<F: Fs> Scan<'_, F> {
    pub(super) fn run(&self, log: &F::File) -> io::Result<ScanResult> {
        let result = self.scan_once(log, None)?;
        let synced_end = self.unsynced_from.unwrap_or(self.recovery_point);
        let is_corrupt = result.end_offset < synced_end || result.has_damage_to_keep;
        if result.torn_from.is_none() || !is_corrupt {
            return Ok(result);
        }
        // What looks like a torn write may be corruption with intact records after it. The index
        // is sparse and unsynced, so it may lead to none of them. Search for them, and scan again.
        let name = self.name;
        let rows = read_rows(self.fs, &segment_file(name.dir, name.base, "index"))?;
        let mut window = Window::new(log, name.size, SCAN_CHUNK_BYTES, Vec::new());
        let salvaged = extend_index(&mut window, name.base..name.upper, rows)?.rows;
        self.scan_once(log, Some(&salvaged))
    }

    /// Scans from the last index entry at or below the recovery point. The offset index leads past
    /// damage, or `salvaged` in its place.
    fn scan_once(
        &self,
        log: &F::File,
        salvaged: Option<&dyn OffsetRows>,
    ) -> io::Result<ScanResult> {
        let (base, upper, size) = (self.name.base, self.name.upper, self.name.size);
        let stored = StoredIndexes::open(self.fs, self.name)?;
        let no_rows = Vec::new();
        let rows = salvaged.or(stored.offset_rows()).unwrap_or(&no_rows);
        let mut probe = Window::new(log, size, PROBE_CHUNK_BYTES, Vec::new());
        let bounds = detect_bounds(&mut probe, base, upper, rows)?.unwrap_or(Bounds {
            base,
            upper,
            layout: self.default_layout,
        });
        let first = probe.head(bounds.layout, 0)?.ok();
        let mut result = ScanResult {
            indexes: stored.begin_rebuild(&mut probe, bounds, self.recovery_point)?,
            layout: bounds.layout,
            end_offset: base,
            torn_from: None,
            torn_end_offset: 0,
            discarded: None,
            damaged: Vec::new(),
            has_damage_to_keep: false,
            first_timestamp: first.map(|head| head.max_timestamp),
            read_bytes: probe.read_bytes(),
        };
        let mut window = Window::new(log, size, SCAN_CHUNK_BYTES, probe.into_buffer());
        self.walk(&mut window, bounds, rows, &mut result)?;
        if !self.is_last {
            // The time index of a sealed segment ends with its largest timestamp.
            result.indexes.builder.add_time_entry();
        }
        result.read_bytes += window.read_bytes();
        Ok(result)
    }

    /// Indexes the intact entries, up to the end or to the first damage that is truncated.
    fn walk(
        &self,
        window: &mut Window<'_>,
        bounds: Bounds,
        rows: &dyn OffsetRows,
        result: &mut ScanResult,
    ) -> io::Result<()> {
        let mut old_rows = OldRows::new(rows);
        let (base, start) = (bounds.base, result.indexes.start_position);
        let mut walk = Walk::new(bounds, start, base).with_log_end(self.log_end());
        loop {
            match walk.step(window, rows)? {
                Step::Entry { position, head } => {
                    // An old index entry that leads past damage is kept.
                    let is_kept = old_rows.has(base, position, &head);
                    let builder = &mut result.indexes.builder;
                    builder.add_stored(base, position, &head, self.name.interval, is_kept);
                    result.end_offset = head.last_offset + 1;
                }
                Step::Damage(bad) => match self.cause(window, &bad, result)? {
                    Cause::TornWrite => {
                        result.torn_from = Some(bad.position);
                        result.torn_end_offset = torn_end_offset(window, bounds, &bad)?;
                        return Ok(());
                    }
                    Cause::UnwrittenSector => {
                        result.torn_from = Some(bad.position);
                        result.discarded = remaining_offsets(walk, window, rows)?;
                        return Ok(());
                    }
                    Cause::Corruption => {
                        old_rows.damage_was_met();
                        result.has_damage_to_keep |=
                            self.is_last && bad.next_offset > self.recovery_point;
                        result.damaged.push(bad);
                    }
                },
                Step::End => return Ok(()),
            }
        }
    }

    fn cause(
        &self,
        window: &mut Window<'_>,
        bad: &Stretch,
        so_far: &ScanResult,
    ) -> io::Result<Cause> {
        let unsynced = self.recovery_point..self.name.upper;
        let may_be_torn = self.is_last || self.may_be_short && unsynced.contains(&bad.offset);
        if may_be_torn && bad.next_position >= window.limit() {
            return Ok(Cause::TornWrite);
        }
        if self.unsynced_from.is_some_and(|from| bad.offset >= from)
            && !so_far.has_damage_to_keep
            && has_unwritten_sector(window, so_far.layout, bad)?
        {
            return Ok(Cause::UnwrittenSector);
        }
        Ok(Cause::Corruption)
    }

    fn log_end(&self) -> Option<LogEnd> {
        let SealedName { dir, base, .. } = self.name;
        self.is_last
            .then(|| LogEnd::read(self.fs, dir, base, self.recovery_point))?
    }
}

/// Whether damage includes a sector that a power cut left unwritten. Such a sector reads as zeros,
/// apart from the entries that an earlier write put into it.
fn has_unwritten_sector(
    window: &mut Window<'_>,
    layout: Layout,
    bad: &Stretch,
) -> io::Result<bool> {
    // A batch begins with its offset, whose leading zeros prove nothing.
    let expected_zeros = match layout {
        Layout::V3 => u64::from(bad.offset.leading_zeros() / 8),
        Layout::V1 | Layout::V2 => 0,
    };
    let mut position = bad.position;
    while position < bad.next_position {
        let len = SECTOR_BYTES - position % SECTOR_BYTES;
        if len > expected_zeros && window.slice(position, len)?.iter().all(|byte| *byte == 0) {
            return Ok(true);
        }
        position += len;
    }
    Ok(false)
}

/// The offsets from the first to the last intact entry of the rest of a walk.
fn remaining_offsets(
    mut walk: Walk,
    window: &mut Window<'_>,
    rows: &dyn OffsetRows,
) -> io::Result<Option<Range<i64>>> {
    let mut offsets = None;
    while let Some((_, head)) = walk.next_entry(window, rows)? {
        offsets.get_or_insert(head.first_offset..0).end = head.last_offset + 1;
    }
    Ok(offsets)
}

/// Follows the length fields through a torn write. Returns the offset after the highest entry in it
/// that is intact by itself, or 0.
fn torn_end_offset(window: &mut Window<'_>, bounds: Bounds, bad: &Stretch) -> io::Result<i64> {
    // A batch with a flipped offset has a valid checksum, but must not move the log end.
    if bounds.layout == Layout::V3
        && matches!(bad.error, DecodeError::Corrupt(Reason::Offset(at)) if at > bad.offset)
    {
        return Ok(0);
    }
    let (mut position, mut end) = (bad.position, 0);
    while position < window.limit() {
        let Ok(head) = window.head(bounds.layout, position)? else {
            break;
        };
        if bounds.good_entry(window, position, bounds.base)?.is_ok() {
            end = end.max(head.last_offset + 1);
        }
        position += u64::from(head.length);
    }
    Ok(end)
}
