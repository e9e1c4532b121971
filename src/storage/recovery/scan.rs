//! Scans one segment after a crash, and decides what caused each damaged range in it.
//!
//! A crash can leave two kinds of damage, both only in records that were not synced yet. A *torn
//! write* is an incomplete batch at the end of a segment. An *unwritten sector* reads as zeros,
//! because a power cut lost it but kept later ones. Recovery truncates both, but must keep the
//! records around any other damage. The first matching line of this table decides:
//!
//! | The damaged range | [`Cause`] | Result |
//! |---|---|---|
//! | reaches the end of a segment that a crash may have torn | torn write | truncated |
//! | is unsynced, and has a sector of zeros | unwritten sector | truncated, with all after it |
//! | is anything else | corruption | kept and reported |
//!
//! The scan changes no file: `segments.rs` acts on its result. It checks headers, offsets and
//! checksums, and `storage/verify.rs` says why it checks no more. On its way it collects the
//! entries for the segment's indexes.

use std::io;
use std::ops::Range;

use super::indexes::{IndexRebuild, PROBE_CHUNK_BYTES, StoredIndexes};
use crate::format::{DecodeError, Layout, Reason};
use crate::fs::Fs;
use crate::storage::names::segment_file;
use crate::storage::segment::SegmentSpec;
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
    /// The segment's directory, offsets and size.
    pub(super) name: SegmentSpec<'s>,
    /// The log is known to be synced below this offset, so the scan starts shortly before it.
    pub(super) recovery_point: i64,
    /// Whether this is the log's last segment, which may always end with a torn write.
    pub(super) is_last: bool,
    /// Whether an earlier, sealed segment may end with a torn write too, above the recovery point.
    /// It is false if a clean shutdown is known to have synced the whole log.
    pub(super) sealed_may_be_torn: bool,
    /// The offset from which a sector of zeros counts as unwritten. It is the recovery point, or
    /// higher if the journal has made later records durable. `None` if the whole segment was
    /// synced, or if it is unknown how much was: zeros then prove nothing.
    pub(super) unsynced_from: Option<i64>,
    /// The record format to assume if the segment's contents do not show one.
    pub(super) default_layout: Layout,
}

/// What a scan found.
#[derive(Debug)]
pub(super) struct ScanResult {
    pub(super) layout: Layout,
    /// The offset after the last intact batch, not counting any after `truncate_at`.
    pub(super) end_offset: i64,
    /// The position at which a torn write, or the damage with an unwritten sector, begins.
    pub(super) truncate_at: Option<u64>,
    /// If a torn write holds batches that are intact by themselves, the offset after the highest.
    /// They were written completely and may have been acknowledged, so the log skips their offsets.
    pub(super) torn_end_offset: Option<i64>,
    /// The offsets of the intact batches after an unwritten sector, which are truncated with it.
    /// The log may assign them again: they were never durable, because a sync that covered them
    /// would also have written that sector.
    pub(super) discarded: Option<Range<i64>>,
    /// The ranges whose cause is [`Cause::Corruption`].
    pub(super) damaged: Vec<Stretch>,
    /// Whether this is the last segment, and one of the `damaged` ranges ends above the recovery
    /// point. Its newest records then have damage that no crash explains, so later damage is not
    /// blamed on the crash either: `recover_last` keeps it, and has the log roll instead.
    pub(super) has_recent_corruption: bool,
    /// The largest timestamp of the segment's first batch.
    pub(super) first_timestamp: Option<i64>,
    pub(super) read_bytes: u64,
    /// What the segment's indexes should hold.
    pub(super) indexes: IndexRebuild,
}

/// What made a range of a segment unreadable.
enum Cause {
    /// No intact batch follows, as if a crash had interrupted the last write.
    TornWrite,
    /// A power cut lost a sector, but kept later ones.
    UnwrittenSector,
    /// No crash explains it.
    Corruption,
}

impl<F: Fs> Scan<'_, F> {
    /// Scans the segment, whose `.log` file is `log`.
    pub(super) fn run(&self, log: &F::File) -> io::Result<ScanResult> {
        let result = self.scan_once(log, None)?;
        let synced_end = self.unsynced_from.unwrap_or(self.recovery_point);
        let suspects_corruption = result.end_offset < synced_end || result.has_recent_corruption;
        if result.truncate_at.is_none() || !suspects_corruption {
            return Ok(result);
        }
        // The end looks torn, but it was synced or follows corruption. So it may be corruption too,
        // with intact batches after it. The index is sparse and unsynced, and may point to none of
        // them. Search the bytes for such batches, add them to a copy of the index, and scan again.
        let name = self.name;
        let index = read_rows(self.fs, &segment_file(name.dir, name.base, "index"))?;
        let mut window = Window::new(log, name.size, SCAN_CHUNK_BYTES, Vec::new());
        let extended_index = extend_index(&mut window, name.base..name.upper, index)?.rows;
        self.scan_once(log, Some(&extended_index))
    }

    /// Scans from the last indexed batch at or below the recovery point. To find the next batch
    /// after damage, it uses `extended_index` if that is given, and otherwise the stored offset
    /// index.
    fn scan_once(
        &self,
        log: &F::File,
        extended_index: Option<&dyn OffsetRows>,
    ) -> io::Result<ScanResult> {
        let (base, upper, size) = (self.name.base, self.name.upper, self.name.size);
        let stored = StoredIndexes::open(self.fs, self.name)?;
        let empty_index = Vec::new();
        let index = extended_index
            .or(stored.offset_rows())
            .unwrap_or(&empty_index);
        // The first reads are single headers far apart, so they use a small buffer.
        let mut probe = Window::new(log, size, PROBE_CHUNK_BYTES, Vec::new());
        let bounds = detect_bounds(&mut probe, base, upper, index)?.unwrap_or(Bounds {
            base,
            upper,
            layout: self.default_layout,
        });
        let first = probe.head(bounds.layout, 0)?.ok();
        let mut result = ScanResult {
            indexes: stored.begin_rebuild(&mut probe, bounds, self.recovery_point)?,
            layout: bounds.layout,
            end_offset: base,
            truncate_at: None,
            torn_end_offset: None,
            discarded: None,
            damaged: Vec::new(),
            has_recent_corruption: false,
            first_timestamp: first.map(|head| head.max_timestamp),
            read_bytes: probe.read_bytes(),
        };
        let mut window = Window::new(log, size, SCAN_CHUNK_BYTES, probe.into_buffer());
        self.walk(&mut window, bounds, index, &mut result)?;
        if !self.is_last {
            // The time index of a sealed segment ends with its largest timestamp.
            result.indexes.builder.add_time_entry();
        }
        result.read_bytes += window.read_bytes();
        Ok(result)
    }

    /// Walks the segment and fills in `result`, up to the end or to the first damage that is to be
    /// truncated.
    fn walk(
        &self,
        window: &mut Window<'_>,
        bounds: Bounds,
        index: &dyn OffsetRows,
        result: &mut ScanResult,
    ) -> io::Result<()> {
        let mut old_index = OldRows::new(index);
        let (base, start) = (bounds.base, result.indexes.start_position);
        let mut walk = Walk::new(bounds, start, base).with_log_end(self.log_end());
        loop {
            match walk.step(window, index)? {
                Step::Entry { position, head } => {
                    // After corruption, a batch keeps the index entry that it had. Later walks may
                    // need that entry to get past the damage.
                    let force_entry = old_index.has(base, position, &head);
                    let builder = &mut result.indexes.builder;
                    builder.add_stored(base, position, &head, self.name.interval, force_entry);
                    result.end_offset = head.last_offset + 1;
                }
                Step::Damage(bad) => match self.cause(window, &bad, result)? {
                    Cause::TornWrite => {
                        result.truncate_at = Some(bad.position);
                        result.torn_end_offset = torn_end_offset(window, bounds, &bad)?;
                        return Ok(());
                    }
                    Cause::UnwrittenSector => {
                        result.truncate_at = Some(bad.position);
                        result.discarded = remaining_offsets(walk, window, index)?;
                        return Ok(());
                    }
                    Cause::Corruption => {
                        old_index.damage_was_met();
                        result.has_recent_corruption |=
                            self.is_last && bad.next_offset > self.recovery_point;
                        result.damaged.push(bad);
                    }
                },
                Step::End => return Ok(()),
            }
        }
    }

    /// Applies the table at the top of this file to one damaged range.
    fn cause(
        &self,
        window: &mut Window<'_>,
        bad: &Stretch,
        so_far: &ScanResult,
    ) -> io::Result<Cause> {
        let is_above_recovery_point = (self.recovery_point..self.name.upper).contains(&bad.offset);
        let may_be_torn = self.is_last || (self.sealed_may_be_torn && is_above_recovery_point);
        let reaches_end = bad.next_position >= window.limit();
        if may_be_torn && reaches_end {
            return Ok(Cause::TornWrite);
        }
        let is_unsynced = self.unsynced_from.is_some_and(|from| bad.offset >= from);
        // After recent corruption, zeros may be more of the same, and are not truncated.
        if is_unsynced
            && !so_far.has_recent_corruption
            && has_unwritten_sector(window, so_far.layout, bad)?
        {
            return Ok(Cause::UnwrittenSector);
        }
        Ok(Cause::Corruption)
    }

    /// In the last segment, the evidence with which the walk checks the final batch's base offset.
    fn log_end(&self) -> Option<LogEnd> {
        if !self.is_last {
            return None;
        }
        LogEnd::read(self.fs, self.name.dir, self.name.base, self.recovery_point)
    }
}

/// Whether a damaged range includes a sector that a power cut left unwritten. Such a sector reads
/// as zeros. The first sector is checked only from the start of the damage on, because an earlier
/// write may have put intact batches into it.
fn has_unwritten_sector(
    window: &mut Window<'_>,
    layout: Layout,
    bad: &Stretch,
) -> io::Result<bool> {
    // A Kafka batch begins with its base offset, whose high bytes are zeros anyway. If no more than
    // those bytes lie in a sector, they prove nothing.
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

/// Finishes a walk, and returns the offsets from the first to the last intact batch that it meets.
fn remaining_offsets(
    mut walk: Walk,
    window: &mut Window<'_>,
    index: &dyn OffsetRows,
) -> io::Result<Option<Range<i64>>> {
    let mut offsets: Option<Range<i64>> = None;
    while let Some((_, head)) = walk.next_entry(window, index)? {
        let start = offsets.map_or(head.first_offset, |so_far| so_far.start);
        offsets = Some(start..head.last_offset + 1);
    }
    Ok(offsets)
}

/// Follows the length fields through a torn write. Returns the offset after the highest batch in it
/// that is intact by itself, if there is one.
fn torn_end_offset(
    window: &mut Window<'_>,
    bounds: Bounds,
    bad: &Stretch,
) -> io::Result<Option<i64>> {
    // A Kafka batch whose base offset was raised by damage still has a valid checksum. Its offsets
    // were never assigned, so it must not move the log end.
    let has_raised_offset =
        matches!(bad.error, DecodeError::Corrupt(Reason::Offset(found)) if found > bad.offset);
    if bounds.layout == Layout::V3 && has_raised_offset {
        return Ok(None);
    }
    let (mut position, mut end) = (bad.position, None);
    while position < window.limit() {
        let Ok(head) = window.head(bounds.layout, position)? else {
            break;
        };
        if bounds.good_entry(window, position, bounds.base)?.is_ok() {
            end = end.max(Some(head.last_offset + 1));
        }
        position += u64::from(head.length);
    }
    Ok(end)
}
