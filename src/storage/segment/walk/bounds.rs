//! Decides whether one entry is intact, and whether an index entry points to such a one.
//!
//! [`Bounds::good_entry`] has the rules. A checksum alone is not enough: a record of version 1 has
//! none, and that of a batch omits the base offset.

use std::io;
use std::ops::Range;

use crate::format::{Content, DecodeError, EntryHead, Layout, MAGIC, Reason};
use crate::record::StoredRecord;
use crate::storage::segment::offset_index::{OffsetRow, OffsetRows};
use crate::storage::segment::sparse_index::partition_point;
use crate::storage::segment::window::Window;

/// From this size on, an entry's length is checked against the index before the entry is read. A
/// damaged length may reach to the end of the segment.
pub(super) const LONG_ENTRY_BYTES: u32 = 64 * 1024;

/// The magic and the offset, with which a record of version 1 begins.
const V1_PREFIX_BYTES: usize = 10;

/// A power cut keeps or loses a page as a whole.
const PAGE_BYTES: u64 = 4096;

/// The offsets and the record format that the entries of a segment must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The segment's base offset.
    pub base: i64,
    /// Its offsets are below this: the next segment's base offset, or the end that readers may see.
    pub upper: i64,
    /// Its record format.
    pub layout: Layout,
}

impl Bounds {
    /// The bounds of a segment whose end offset is unknown.
    pub(crate) fn open_ended(base: i64, layout: Layout) -> Self {
        Self {
            base,
            upper: i64::MAX,
            layout,
        }
    }

    /// The entry at `position` if it is intact, which means:
    ///
    /// 1. Its header is valid, and its offsets are at least `at_least`.
    /// 2. What follows it contradicts neither its length nor its offset.
    /// 3. Its checksum matches. A batch is not decompressed.
    ///
    /// # Errors
    /// An I/O error.
    pub fn good_entry<'w>(
        &self,
        window: &'w mut Window<'_>,
        position: u64,
        at_least: i64,
    ) -> io::Result<Result<(EntryHead, Content<'w>), DecodeError>> {
        self.good_entry_by(window, &Vec::new(), position, at_least)
    }

    /// As [`Bounds::good_entry`], with the offset index as further evidence for the second rule.
    pub(in crate::storage) fn good_entry_by<'w>(
        &self,
        window: &'w mut Window<'_>,
        rows: &dyn OffsetRows,
        position: u64,
        at_least: i64,
    ) -> io::Result<Result<(EntryHead, Content<'w>), DecodeError>> {
        let head = match self.good_head(window, position, at_least)? {
            Ok(head) => head,
            Err(error) => return Ok(Err(error)),
        };
        let end = position + u64::from(head.length);

        let covers_other_entry = head.length >= LONG_ENTRY_BYTES
            && self
                .first_intact(window, rows_within(rows, position..end), at_least)?
                .is_some();
        if covers_other_entry
            || self.layout == Layout::V1 && !self.has_v1_successor(window, end, &head)?
        {
            let reason = Reason::Length(head.length.into());
            return Ok(Err(DecodeError::Corrupt(reason)));
        }

        // A batch after a gap whose successor begins too low has a damaged base offset, unless
        // the index confirms that offset.
        if self.layout == Layout::V3
            && head.first_offset > at_least
            && let Ok(next) = window.head(self.layout, end)?
            && (at_least..=head.last_offset).contains(&next.first_offset)
            && !self.is_indexed(rows, position, &head)
        {
            return Ok(Err(DecodeError::Corrupt(Reason::Offset(head.first_offset))));
        }

        let content = self.layout.content(window.entry(position, &head)?);
        Ok(content.map(|(_, content)| (head, content)))
    }

    /// The header at `position` if it is valid: it can be parsed, the entry ends within the
    /// window's limit, and its offsets are possible.
    ///
    /// # Errors
    /// An I/O error.
    pub fn good_head(
        &self,
        window: &mut Window<'_>,
        position: u64,
        at_least: i64,
    ) -> io::Result<Result<EntryHead, DecodeError>> {
        let limit = window.limit();
        Ok(window.head(self.layout, position)?.and_then(|head| {
            if position + u64::from(head.length) > limit {
                Err(DecodeError::Incomplete(u64::from(head.length)))
            } else if self.may_hold(&head, at_least) {
                Ok(head)
            } else {
                Err(DecodeError::Corrupt(Reason::Offset(head.first_offset)))
            }
        }))
    }

    /// Whether an entry's offsets are at least `at_least`, and fit the segment and its index.
    #[inline]
    pub(super) fn may_hold(&self, head: &EntryHead, at_least: i64) -> bool {
        head.first_offset >= at_least
            && head.last_offset < self.upper
            && i32::try_from(head.last_offset.saturating_sub(self.base)).is_ok()
    }

    /// Confirms the length of a record of version 1, which has no checksum: at its `end`, the
    /// window must end or a record with a higher offset must begin.
    fn has_v1_successor(
        &self,
        window: &mut Window<'_>,
        end: u64,
        head: &EntryHead,
    ) -> io::Result<bool> {
        let is_successor = |bytes: &[u8]| {
            let (magic, offset) = bytes.split_at(bytes.len().min(MAGIC.len()));
            let offset = offset.first_chunk::<8>().map(|o| i64::from_be_bytes(*o));
            let is_higher = |offset| offset > head.last_offset && offset <= self.upper;
            MAGIC.starts_with(magic) && offset.is_none_or(is_higher)
        };
        let found = window.slice(end, V1_PREFIX_BYTES as u64)?;
        let next_offset = head.last_offset.saturating_add(1);
        Ok(is_successor(found) || is_successor(&fill_unwritten(found, end, next_offset)))
    }

    /// A fast path for records of versions 1 and 2 in memory: the record at the start of `bytes`,
    /// if they alone prove it intact by the rules of [`Bounds::good_entry`]. It does not compare
    /// the checksums of records at the `checked` offsets.
    ///
    /// `None` does not mean damage: the bytes may end too early, or hold a batch.
    #[must_use]
    #[inline]
    pub fn good_in<'b>(
        &self,
        bytes: &'b [u8],
        at_least: i64,
        checked: &Range<i64>,
    ) -> Option<(EntryHead, StoredRecord<'b>)> {
        let (head, stored) = if checked.is_empty() {
            self.layout.decode(bytes).ok()?
        } else {
            let (head, stored) = self.layout.decode_again(bytes).ok()?;
            if !checked.contains(&head.first_offset) {
                self.layout.decode(bytes).ok()?;
            }
            (head, stored)
        };
        let is_length_confirmed = self.layout != Layout::V1 || {
            let next = self.layout.head(bytes.get(head.length as usize..)?).ok()?;
            next.first_offset > head.last_offset && next.first_offset < self.upper
        };
        (is_length_confirmed && self.may_hold(&head, at_least)).then_some((head, stored))
    }
}

/// An index may hold garbage, so its entries count only where the segment confirms them.
impl Bounds {
    /// Whether an index entry points to an intact entry with its offset.
    ///
    /// # Errors
    /// An I/O error.
    pub fn is_met(
        &self,
        window: &mut Window<'_>,
        row: OffsetRow,
        at_least: i64,
    ) -> io::Result<bool> {
        let position = u64::from(row.position);
        // There may be a million garbage entries. A few bytes refute most of them.
        if window.layout_at(position)? != Some(self.layout) {
            return Ok(false);
        }
        let Some(head) = self.indexed_head(window, row, at_least)? else {
            return Ok(false);
        };
        // The index confirms the offset, so a gap before the entry needs no further check.
        let entry = self.good_entry(window, position, head.first_offset)?;
        Ok(entry.is_ok())
    }

    /// The header that an index entry points to, if it is valid and has that entry's offset.
    pub(in crate::storage) fn indexed_head(
        &self,
        window: &mut Window<'_>,
        row: OffsetRow,
        at_least: i64,
    ) -> io::Result<Option<EntryHead>> {
        let offset = self.base + i64::from(row.relative);
        let head = self.good_head(window, row.position.into(), at_least)?;
        Ok(head.ok().filter(|head| head.last_offset == offset))
    }

    /// The position and first offset of the first intact entry that one of `rows` points to.
    pub(super) fn first_intact(
        &self,
        window: &mut Window<'_>,
        rows: impl Iterator<Item = OffsetRow>,
        at_least: i64,
    ) -> io::Result<Option<(u64, i64)>> {
        for row in rows {
            if self.is_met(window, row, at_least)? {
                let position = u64::from(row.position);
                let head = window.head(self.layout, position)?;
                return Ok(head.ok().map(|head| (position, head.first_offset)));
            }
        }
        Ok(None)
    }

    /// Whether the index has an entry with this position and offset.
    fn is_indexed(&self, rows: &dyn OffsetRows, position: u64, head: &EntryHead) -> bool {
        let number = rows_up_to(rows, position).checked_sub(1);
        let row = number.and_then(|number| rows.row(number));
        row.is_some() && row == OffsetRow::of(self.base, position, head)
    }
}

/// The index entries that point inside `positions`, found by binary search.
pub(super) fn rows_within(
    rows: &dyn OffsetRows,
    positions: Range<u64>,
) -> impl Iterator<Item = OffsetRow> {
    let numbers = rows_up_to(rows, positions.start)..rows_up_to(rows, positions.end);
    let found = numbers.filter_map(move |number| rows.row(number));
    found.filter(move |row| points_inside(*row, &positions))
}

/// Whether an index entry points after the start of `positions`, and before their end.
pub(super) fn points_inside(row: OffsetRow, positions: &Range<u64>) -> bool {
    (positions.start + 1..positions.end).contains(&row.position.into())
}

/// How many entries of a sorted index point to `position` or before it. Preallocated entries of
/// zeros may follow the real ones.
fn rows_up_to(rows: &dyn OffsetRows, position: u64) -> usize {
    partition_point(rows.row_count(), |number| {
        let row = rows.row(number);
        row.is_some_and(|row| {
            u64::from(row.position) <= position && (row.position > 0 || number == 0)
        })
    })
}

/// The prefix of a version 1 record that was `found` at `position`. Pages that a power cut left
/// unwritten read as zeros, so those parts get what a record with `offset` would have there.
fn fill_unwritten(found: &[u8], position: u64, offset: i64) -> [u8; V1_PREFIX_BYTES] {
    let mut prefix = [0; V1_PREFIX_BYTES];
    let (magic_field, offset_field) = prefix.split_at_mut(MAGIC.len());
    magic_field.copy_from_slice(&MAGIC);
    offset_field.copy_from_slice(&offset.to_be_bytes());
    let in_page = usize::try_from(PAGE_BYTES - position % PAGE_BYTES).unwrap_or(usize::MAX);
    let (first, second) = found.split_at(in_page.min(found.len()));
    for (at, part) in [(0, first), (first.len(), second)] {
        if part.iter().any(|&byte| byte != 0)
            && let Some(place) = prefix.get_mut(at..at + part.len())
        {
            place.copy_from_slice(part);
        }
    }
    prefix
}

/// Detects the record format of a segment: that of its first entry if that is intact, or else of
/// the first intact indexed one. Without either, it is what the first bytes look like.
///
/// # Errors
/// An I/O error.
pub fn detect_bounds(
    window: &mut Window<'_>,
    base: i64,
    upper: i64,
    rows: &dyn OffsetRows,
) -> io::Result<Option<Bounds>> {
    let bounds_at = |window: &Window<'_>, position| {
        if position >= window.limit() {
            return io::Result::Ok(None);
        }
        Ok(window.layout_at(position)?.map(|layout| Bounds {
            base,
            upper,
            layout,
        }))
    };
    let at_start = bounds_at(window, 0)?;
    if let Some(bounds) = at_start
        && bounds.good_entry_by(window, rows, 0, base)?.is_ok()
    {
        return Ok(at_start);
    }
    for row in (0..rows.row_count()).filter_map(|number| rows.row(number)) {
        if row.position > 0
            && let Some(bounds) = bounds_at(window, row.position.into())?
            && bounds.is_met(window, row, base)?
        {
            return Ok(Some(bounds));
        }
    }
    Ok(at_start)
}
