//! Scans one segment after a crash, and decides what caused each damaged range in it.
//!
//! A crash can leave two kinds of damage, both only in records that were not synced yet. A *torn
//! write* is an incomplete batch at the end of a segment. An *unwritten sector* reads as zeros,
//! because a power cut lost it but kept later ones. Recovery truncates both, but must keep the
//! records around any other damage. This is a last segment after a power cut:
//!
//! ```text
//!          recovery_point       unsynced_from
//! |---- synced ----|-- durable through --|-- unsynced: may have --|-- torn write
//! |                |   the journal       |   unwritten sectors    |
//!                  |------------------- the tail -------------------------------
//! ```
//!
//! The *tail* is the part of the last segment above the recovery point. The first matching line of
//! this table gives the [`Cause`] of a damaged range:
//!
//! | The damaged range | Cause | The scan |
//! |---|---|---|
//! | reaches the end of a segment that may be torn ([`Role`]) | torn write | proposes to truncate |
//! | follows corruption in the tail | corruption | lists it, and goes on |
//! | is unsynced, and has a sector of zeros | unwritten sector | proposes to truncate |
//! | is anything else | corruption | lists it, and goes on |
//!
//! A truncation removes the range and everything after it. Before the scan proposes one that hits
//! durable records, or follows corruption in the tail, it searches harder for intact batches and
//! runs a second time ([`Scan::run`]).
//!
//! The scan changes no file. `segments/` acts on its result, and may decline the truncation after
//! corruption in the tail. The scan checks headers, offsets and checksums, and `storage/verify.rs`
//! says why it checks no more. On its way it collects the entries for the segment's indexes.

use std::io;
use std::ops::Range;

use super::indexes::{IndexRebuild, PROBE_CHUNK_BYTES, StoredIndexes};
use crate::format::{DecodeError, Layout, Reason};
use crate::fs::Fs;
use crate::storage::names::segment_file;
use crate::storage::segment::SegmentSpec;
use crate::storage::segment::index_rows::{OldIndex, SCAN_CHUNK_BYTES, read_offset_index};
use crate::storage::segment::log_end::LogEndEvidence;
use crate::storage::segment::offset_index::OffsetRows;
use crate::storage::segment::salvage::extend_index;
use crate::storage::segment::walk::{Bounds, Step, Stretch, Walk, detect_bounds};
use crate::storage::segment::window::Window;

/// The smallest unit that a disk writes as a whole.
const SECTOR_BYTES: u64 = 512;

/// The place of a segment in its log, which decides whether it may end with a torn write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// The last segment, which always may.
    Last,
    /// An earlier segment, which may if the damage begins at or above the recovery point.
    Sealed,
    /// An earlier segment that is known to be synced, as after a clean shutdown. It may not.
    SealedAndSynced,
}

/// A segment to scan, and what a crash may have done to it.
pub(super) struct Scan<'s, F: Fs> {
    pub(super) fs: &'s F,
    /// The segment's directory, offsets and size.
    pub(super) spec: SegmentSpec<'s>,
    pub(super) role: Role,
    /// The log is known to be synced below this offset, so the scan starts shortly before it.
    pub(super) recovery_point: i64,
    /// The offset from which a sector of zeros counts as unwritten. `None` if zeros never do,
    /// because no record of the segment is known to have been unsynced.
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
    /// The offset after the highest complete batch inside the torn write, if there is one. That
    /// batch may have been acknowledged, so the log skips its offsets. See [`torn_end_offset`].
    pub(super) torn_end_offset: Option<i64>,
    /// The offsets of the intact batches after an unwritten sector, which are truncated with it.
    /// The log may assign them again: they were never durable, because a sync that covered them
    /// would also have written that sector.
    pub(super) discarded: Option<Range<i64>>,
    /// The ranges whose cause is [`Cause::Corruption`].
    pub(super) damaged: Vec<Stretch>,
    /// Whether one of the `damaged` ranges reaches into the tail. `recover_last` then ignores
    /// `truncate_at`, unless the log has lost assigned offsets.
    pub(super) has_corrupt_tail: bool,
    /// The largest timestamp of the segment's first batch.
    pub(super) first_timestamp: Option<i64>,
    pub(super) read_bytes: u64,
    /// What the segment's indexes should hold.
    pub(super) indexes: IndexRebuild,
}

/// What made a range of a segment unreadable.
enum Cause {
    /// The walk finds no batch to resume at, as if a crash had interrupted the last write.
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
        if result.truncate_at.is_none() {
            return Ok(result);
        }
        let durable_end = self.unsynced_from.unwrap_or(self.recovery_point);
        let truncates_durable_records = result.end_offset < durable_end;
        if !truncates_durable_records && !result.has_corrupt_tail {
            return Ok(result);
        }
        // What looks like the trace of a crash may be corruption, with intact batches after it. The
        // index is sparse and unsynced, and may point to none of them. Search the bytes for such
        // batches, add them to a copy of the index, and scan again.
        let spec = self.spec;
        let index = read_offset_index(self.fs, &segment_file(spec.dir, spec.base, "index"))?;
        let mut window = Window::new(log, spec.size, SCAN_CHUNK_BYTES, Vec::new());
        let extended_index = extend_index(&mut window, spec.base..spec.upper, index)?.rows;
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
        let SegmentSpec {
            base, upper, size, ..
        } = self.spec;
        let stored = StoredIndexes::open(self.fs, self.spec)?;
        let empty_index = Vec::new();
        let index = extended_index
            .or(stored.offset_index())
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
            has_corrupt_tail: false,
            first_timestamp: first.map(|head| head.max_timestamp),
            read_bytes: probe.read_bytes(),
        };
        let mut window = Window::new(log, size, SCAN_CHUNK_BYTES, probe.into_buffer());
        self.walk(&mut window, bounds, index, &mut result)?;
        if self.role != Role::Last {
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
        let mut old_index = OldIndex::new(index);
        let base = bounds.base;
        let mut walk = Walk::new(bounds, result.indexes.start_position, base)
            .with_log_end(self.log_end_evidence());
        loop {
            match walk.step(window, index)? {
                Step::Entry { position, head } => {
                    // After corruption, a batch keeps the index entry that it had. Later walks may
                    // need that entry to get past the damage.
                    let force_entry = old_index.must_keep_entry(base, position, &head);
                    let builder = &mut result.indexes.builder;
                    builder.add_stored(base, position, &head, self.spec.interval, force_entry);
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
                        old_index.note_damage();
                        result.has_corrupt_tail |=
                            self.role == Role::Last && bad.next_offset > self.recovery_point;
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
        let may_be_torn = match self.role {
            Role::Last => true,
            Role::Sealed => (self.recovery_point..self.spec.upper).contains(&bad.offset),
            Role::SealedAndSynced => false,
        };
        let reaches_end = bad.next_position >= window.limit();
        if may_be_torn && reaches_end {
            return Ok(Cause::TornWrite);
        }
        if so_far.has_corrupt_tail {
            // Even zeros may be more of the same corruption.
            return Ok(Cause::Corruption);
        }
        let is_unsynced = self.unsynced_from.is_some_and(|from| bad.offset >= from);
        if is_unsynced && has_unwritten_sector(window, so_far.layout, bad)? {
            return Ok(Cause::UnwrittenSector);
        }
        Ok(Cause::Corruption)
    }

    /// In the last segment, the evidence with which the walk checks the final batch's base offset.
    fn log_end_evidence(&self) -> Option<LogEndEvidence> {
        if self.role != Role::Last {
            return None;
        }
        LogEndEvidence::read(self.fs, self.spec.dir, self.spec.base, self.recovery_point)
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
    // those bytes lie in a sector, they prove nothing. Offset 300, for example, begins with 6 zero
    // bytes, so at least 7 must be left in the sector.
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
    while let Some((_, head)) = walk.skip_to_intact(window, index)? {
        let start = offsets.map_or(head.first_offset, |so_far| so_far.start);
        offsets = Some(start..head.last_offset + 1);
    }
    Ok(offsets)
}

/// Follows the length fields through a torn write. Returns the offset after the highest batch in it
/// that is intact, ignoring the offsets of the batches before it. `None` if there is no such batch.
///
/// The walk has rejected such a batch although its checksum matches. For example, it expects offset
/// 50, and damage has changed the final batch from 50-59 to 48-57. The result is then 58.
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
