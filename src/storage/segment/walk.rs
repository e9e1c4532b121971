//! Going through a segment entry by entry, with every check, past damage.
//!
//! Recovery, reads that met damage, index rebuilds and `verify` all walk with this, so that they agree on what is damaged and
//! where reading goes on (docs/internals/format.md, "Start-up and recovery"). A walk never looks for a magic to find its place again, since a payload may
//! hold one: behind a bad entry the walk goes on where the entry's own frame ends, or at an index row that meets its entry.

#![forbid(unsafe_code)]

use std::io;
use std::ops::Range;

use crate::format::batch::{self, BatchHead, HEAD_BYTES};
use crate::format::{Content, DecodeError, EntryHead, Layout, MAGIC, Reason};
use crate::record::StoredRecord;

use super::log_end::LogEnd;
use super::offset_index::{OffsetRow, OffsetRows};
use super::sparse_index::partition_point;
use super::window::Window;

/// Magic and offset of a layout-1 entry.
const BEGINNING_BYTES: usize = 10;

/// An entry of so many bytes is read only if no row of the index belies its length.
const LONG_BYTES: u32 = 64 * 1024;

/// What a disk keeps or loses as one.
const PAGE_BYTES: u64 = 4096;

/// What is known of a segment before its entries are looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The offset in its name.
    pub base: i64,
    /// Offsets in it are below this: the next segment's base, or the end that readers may see.
    pub upper: i64,
    /// The layout of its entries.
    pub layout: Layout,
}

impl Bounds {
    /// The entry at `position`, if it is whole, undamaged, and its offsets are at least `at_least`. A batch is not decompressed for it.
    ///
    /// A layout-1 entry has no checksum, so it also needs the window's limit behind it, or the beginning of an entry with a higher offset, as far as
    /// a power cut left that: pages that were not written read as zeros. The checksum of a batch leaves out its offset: behind a gap, the next one must
    /// not contradict it, unless the index confirms the offset.
    ///
    /// # Errors
    /// What the system says.
    pub fn good_entry<'w>(
        &self,
        window: &'w mut Window<'_>,
        position: u64,
        at_least: i64,
    ) -> io::Result<Result<(EntryHead, Content<'w>), DecodeError>> {
        self.good_entry_by(window, &Vec::new(), position, at_least)
    }

    /// As [`Bounds::good_entry`], but a long entry is not read where a row of the segment's index meets another one in its midst: its length is wrong, and
    /// may reach to the end of the segment.
    ///
    /// # Errors
    /// What the system says.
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
        let is_belied = head.length >= LONG_BYTES
            && self
                .met_between(window, rows, position..end, at_least)?
                .is_some();
        if is_belied || self.layout == Layout::V1 && !self.is_followed(window, position, &head)? {
            let reason = Reason::Length(head.length.into());
            return Ok(Err(DecodeError::Corrupt(reason)));
        }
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

    /// The entry at the start of `bytes`, if these alone tell that it is good by the rules of [`Bounds::good_entry`], but that the checksums of
    /// entries at the `checked` offsets are not compared. `None` says nothing: the bytes may end too early, or the entry is a batch.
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
        let is_sure = self.layout != Layout::V1 || {
            let next = self.layout.head(bytes.get(head.length as usize..)?).ok()?;
            next.first_offset > head.last_offset && next.first_offset < self.upper
        };
        (is_sure && self.may_hold(&head, at_least)).then_some((head, stored))
    }

    /// Whether the index has an entry with this position and offset.
    fn is_indexed(&self, rows: &dyn OffsetRows, position: u64, head: &EntryHead) -> bool {
        let number = rows_up_to(rows, position).checked_sub(1);
        let row = number.and_then(|number| rows.row(number));
        row.is_some() && row == OffsetRow::of(self.base, position, head)
    }

    /// Whether an entry with these offsets may stand in the segment, behind what ends below `at_least`.
    #[inline]
    fn may_hold(&self, head: &EntryHead, at_least: i64) -> bool {
        head.first_offset >= at_least
            && head.last_offset < self.upper
            && i32::try_from(head.last_offset.saturating_sub(self.base)).is_ok()
    }

    /// The head of the entry at `position`, if its frame holds, it ends within the window's limit, and its offsets are possible.
    ///
    /// # Errors
    /// What the system says.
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

    fn is_followed(
        &self,
        window: &mut Window<'_>,
        position: u64,
        head: &EntryHead,
    ) -> io::Result<bool> {
        let end = position + u64::from(head.length);
        let found = window.slice(end, BEGINNING_BYTES as u64)?;
        let is_next = |bytes: &[u8]| {
            let (magic, offset) = bytes.split_at(bytes.len().min(MAGIC.len()));
            let offset = offset.first_chunk::<8>().map(|o| i64::from_be_bytes(*o));
            let is_higher = |offset| offset > head.last_offset && offset <= self.upper;
            MAGIC.starts_with(magic) && offset.is_none_or(is_higher)
        };
        if is_next(found) {
            return Ok(true);
        }
        // The next entry as it was to be written, and over it what is there of its pages.
        let mut next = [0; BEGINNING_BYTES];
        let (magic, offset) = next.split_at_mut(MAGIC.len());
        magic.copy_from_slice(&MAGIC);
        offset.copy_from_slice(&head.last_offset.saturating_add(1).to_be_bytes());
        let in_page = usize::try_from(PAGE_BYTES - end % PAGE_BYTES).unwrap_or(usize::MAX);
        let (first, second) = found.split_at(in_page.min(found.len()));
        for (at, part) in [(0, first), (first.len(), second)] {
            if part.iter().any(|&byte| byte != 0)
                && let Some(place) = next.get_mut(at..at + part.len())
            {
                place.copy_from_slice(part);
            }
        }
        Ok(is_next(&next))
    }

    /// Whether the row's position holds an undamaged entry with the row's offset.
    ///
    /// # Errors
    /// What the system says.
    pub fn is_met(
        &self,
        window: &mut Window<'_>,
        row: OffsetRow,
        at_least: i64,
    ) -> io::Result<bool> {
        let position = u64::from(row.position);
        // An index may hold a million garbage rows: most are told by a few bytes.
        if window.layout_at(position)? != Some(self.layout) {
            return Ok(false);
        }
        let Some(head) = self.indexed_head(window, row, at_least)? else {
            return Ok(false);
        };
        // The row vouches for the offset.
        let entry = self.good_entry(window, position, head.first_offset)?;
        Ok(entry.is_ok())
    }

    /// The head at a row's position, if it is good and has the row's offset.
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

    /// Position and first offset of the first good entry that a row meets behind the start of a range of positions and before its end.
    fn met_between(
        &self,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
        positions: Range<u64>,
        at_least: i64,
    ) -> io::Result<Option<(u64, i64)>> {
        let numbers = rows_up_to(rows, positions.start)..rows_up_to(rows, positions.end);
        self.met_by(window, rows, numbers, positions, at_least)
    }

    /// [`Bounds::met_between`] by the rows with these numbers.
    fn met_by(
        &self,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
        numbers: Range<usize>,
        positions: Range<u64>,
        at_least: i64,
    ) -> io::Result<Option<(u64, i64)>> {
        for row in numbers.filter_map(|number| rows.row(number)) {
            let position = u64::from(row.position);
            if position > positions.start
                && position < positions.end
                && self.is_met(window, row, at_least)?
            {
                let head = window.head(self.layout, position)?;
                return Ok(head.ok().map(|head| (position, head.first_offset)));
            }
        }
        Ok(None)
    }
}

/// How many rows point to a position or before it, in an index whose rows rise; unused ones of zeros may follow them.
fn rows_up_to(rows: &dyn OffsetRows, position: u64) -> usize {
    partition_point(rows.row_count(), |number| {
        let row = rows.row(number);
        row.is_some_and(|row| {
            u64::from(row.position) <= position && (row.position > 0 || number == 0)
        })
    })
}

/// What is known of a segment, with the layout of the first good entry, the one at 0 or one that an index row meets; where
/// none is good, what the first bytes look like.
///
/// # Errors
/// What the system says.
pub fn detect_bounds(
    window: &mut Window<'_>,
    base: i64,
    upper: i64,
    rows: &dyn OffsetRows,
) -> io::Result<Option<Bounds>> {
    let mut guess = None;
    let first = OffsetRow::default();
    let candidates = (0..rows.row_count()).filter_map(|number| rows.row(number));
    for (number, row) in std::iter::once(first).chain(candidates).enumerate() {
        let position = u64::from(row.position);
        let is_unused = number > 0 && position == 0;
        if is_unused || position >= window.limit() {
            continue;
        }
        let Some(layout) = window.layout_at(position)? else {
            continue;
        };
        let bounds = Bounds {
            base,
            upper,
            layout,
        };
        let is_good = if number == 0 {
            bounds.good_entry_by(window, rows, position, base)?.is_ok()
        } else {
            bounds.is_met(window, row, base)?
        };
        if is_good {
            return Ok(Some(bounds));
        }
        guess = guess.or((number == 0).then_some(bounds));
    }
    Ok(guess)
}

/// One step of a [`Walk`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// A whole and undamaged entry.
    Entry {
        /// Where it starts.
        position: u64,
        /// What it is.
        head: EntryHead,
    },
    /// A stretch that cannot be read.
    Damage(Stretch),
    /// The limit is reached.
    End,
}

/// A stretch of a log that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stretch {
    /// Where it starts, bytes.
    pub position: u64,
    /// The first offset lost, if any is.
    pub offset: i64,
    /// The first offset behind it: an entry's, or [`Bounds::upper`] where none was found. No offset is lost where it is the same.
    pub next_offset: i64,
    /// Where the walk goes on: an entry, or the limit.
    pub next_position: u64,
    /// What is wrong with the bytes at `position`.
    pub error: DecodeError,
}

/// A walk through a segment.
#[derive(Debug)]
pub struct Walk {
    bounds: Bounds,
    /// Where the next step begins.
    position: u64,
    /// The lowest offset that the next entry may have.
    expected: i64,
    /// How many leading index entries point to passed bytes. Searching them again at each hole would take quadratic time.
    passed_rows: usize,
    log_end: Option<LogEnd>,
    /// Whether the next entry has the offset `expected` unless the log has a gap there.
    is_expected_exact: bool,
}

impl Walk {
    /// A walk from an entry's start, whose offsets are at least `expected`.
    #[must_use]
    pub fn new(bounds: Bounds, position: u64, expected: i64) -> Self {
        Self {
            bounds,
            position,
            expected,
            passed_rows: 0,
            log_end: None,
            is_expected_exact: position == 0,
        }
    }

    /// A walk from the last intact indexed entry that ends below `offset`, or else from the start.
    pub(in crate::storage) fn before(
        bounds: Bounds,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
        offset: i64,
    ) -> io::Result<Self> {
        let below = |number| {
            rows.row(number)
                .filter(|row| bounds.base + i64::from(row.relative) < offset)
        };
        let count = partition_point(rows.row_count(), |number| below(number).is_some());
        for row in (0..count).rev().filter_map(below) {
            if bounds.is_met(window, row, bounds.base)? {
                return Ok(Self::new(bounds, row.position.into(), bounds.base));
            }
        }
        Ok(Self::new(bounds, 0, bounds.base))
    }

    /// For a log's last segment, whose final batch needs this evidence.
    pub(crate) fn with_log_end(mut self, log_end: Option<LogEnd>) -> Self {
        self.log_end = log_end;
        self
    }

    /// Where the next step begins.
    pub(in crate::storage) fn position(&self) -> u64 {
        self.position
    }

    /// Passes the next entry if it is intact. Otherwise the walk stays where it is.
    pub(in crate::storage) fn next_intact(
        &mut self,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
    ) -> io::Result<Result<EntryHead, DecodeError>> {
        let entry = (self.bounds).good_entry_by(window, rows, self.position, self.expected)?;
        let head = match entry {
            Ok((head, _)) => head,
            Err(error) => return Ok(Err(error)),
        };
        let end = self.position + u64::from(head.length);
        if self.contradicts_log_end(&head) && window.head(Layout::V3, end)?.is_err() {
            return Ok(Err(DecodeError::Corrupt(Reason::Offset(head.first_offset))));
        }
        self.position = end;
        self.expected = head.last_offset + 1;
        self.is_expected_exact = true;
        Ok(Ok(head))
    }

    /// Passes loaded batches while they are intact, consecutive and wanted, and parses each header
    /// once. `is_wanted` gets a batch's position. Other cases are left to [`Walk::next_intact`].
    #[inline]
    pub(in crate::storage) fn pass_consecutive(
        &mut self,
        window: &Window<'_>,
        is_wanted: impl Fn(u64, &BatchHead) -> bool,
    ) {
        if self.bounds.layout != Layout::V3 {
            return;
        }
        let mut rest = window.loaded(self.position).unwrap_or_default();
        while let Ok((head, bytes)) = batch::frame(rest)
            && head.base_offset == self.expected
            && head.length < LONG_BYTES
            && self.bounds.may_hold(&head.entry(), self.expected)
            && is_wanted(self.position, &head)
            && head.has_crc_of(bytes)
        {
            rest = rest.get(bytes.len()..).unwrap_or_default();
            self.position += u64::from(head.length);
            self.expected = head.last_offset() + 1;
            self.is_expected_exact = true;
        }
    }

    fn contradicts_log_end(&self, head: &EntryHead) -> bool {
        head.first_offset > self.expected
            && self.bounds.layout == Layout::V3
            && self.is_expected_exact
            && self
                .log_end
                .is_some_and(|end| end.contradicts(head, self.expected))
    }

    /// The lowest offset that the next entry may have: one past the last that was met.
    #[must_use]
    pub fn expected(&self) -> i64 {
        self.expected
    }

    /// Goes on by one entry or one stretch of damage. `rows` is the segment's index, however damaged.
    ///
    /// # Errors
    /// What the system says.
    pub fn step(&mut self, window: &mut Window<'_>, rows: &dyn OffsetRows) -> io::Result<Step> {
        if self.position >= window.limit() {
            return Ok(Step::End);
        }
        let position = self.position;
        let error = match self.next_intact(window, rows)? {
            Ok(head) => return Ok(Step::Entry { position, head }),
            Err(error) => error,
        };
        let offset = self.expected;
        let bounds = self.bounds;
        let next = if let Some(place) = self.next_by_frames(window)? {
            // A wrong length may lead to another entry far away, past good ones.
            let met = bounds.met_between(window, rows, position..place.0, offset)?;
            met.or(Some(place))
        } else {
            let is_passed = |row: OffsetRow| u64::from(row.position) <= position;
            while self.passed_rows < rows.row_count()
                && rows.row(self.passed_rows).is_some_and(is_passed)
            {
                self.passed_rows += 1;
            }
            let numbers = self.passed_rows..rows.row_count();
            bounds.met_by(window, rows, numbers, position..window.limit(), offset)?
        };
        (self.position, self.expected) = next.unwrap_or((window.limit(), bounds.upper));
        Ok(Step::Damage(Stretch {
            position,
            offset,
            next_offset: self.expected,
            next_position: self.position,
            error,
        }))
    }

    /// The next good entry and its position, past any damage.
    pub(in crate::storage) fn next_entry(
        &mut self,
        window: &mut Window<'_>,
        rows: &dyn OffsetRows,
    ) -> io::Result<Option<(u64, EntryHead)>> {
        loop {
            match self.step(window, rows)? {
                Step::Entry { position, head } => return Ok(Some((position, head))),
                Step::Damage(_) => {}
                Step::End => return Ok(None),
            }
        }
    }

    /// The next entry and its position, judged by its head alone; `None` at the limit, and at a bad head.
    pub(in crate::storage) fn next_head(
        &mut self,
        window: &mut Window<'_>,
    ) -> io::Result<Option<(u64, EntryHead)>> {
        let position = self.position;
        let Ok(head) = self.bounds.good_head(window, position, self.expected)? else {
            return Ok(None);
        };
        self.position += u64::from(head.length);
        self.expected = head.last_offset + 1;
        Ok(Some((position, head)))
    }

    /// The good entry (or the limit) that stands behind bad entries whose frames hold, one after another.
    fn next_by_frames(&self, window: &mut Window<'_>) -> io::Result<Option<(u64, i64)>> {
        let mut position = self.position;
        loop {
            let Ok(head) = window.head(self.bounds.layout, position)? else {
                return Ok(None);
            };
            let damaged = position;
            position += u64::from(head.length);
            if position == window.limit() {
                return Ok(Some((position, self.bounds.upper)));
            }
            if position > window.limit() {
                return Ok(None);
            }
            // What stands there twice, or does not belong there, took no offset from what follows.
            if let Ok((head, _)) = self.bounds.good_entry(window, position, self.expected)?
                && !self.may_have_moved_down(window, damaged, &head)?
            {
                return Ok(Some((position, head.first_offset)));
            }
        }
    }

    /// Whether `head`, which follows the rejected batch at `position`, may be the one with the wrong
    /// offset: it overlaps that batch's credible header, and a gap after it has room for it.
    fn may_have_moved_down(
        &self,
        window: &mut Window<'_>,
        position: u64,
        head: &EntryHead,
    ) -> io::Result<bool> {
        let bounds = self.bounds;
        if bounds.layout != Layout::V3 {
            return Ok(false);
        }
        let rejected = BatchHead::parse(window.slice(position, HEAD_BYTES as u64)?).ok();
        let Some(rejected) = rejected.filter(|it| head.first_offset <= it.last_offset()) else {
            return Ok(false);
        };
        let end = position + u64::from(rejected.length) + u64::from(head.length);
        let next_offset = match window.head(bounds.layout, end)? {
            Ok(next) => next.first_offset,
            Err(_) if end == window.limit() && bounds.upper < i64::MAX => bounds.upper,
            Err(_) => return Ok(false),
        };
        let room = next_offset.saturating_sub(rejected.last_offset());
        if room <= head.last_offset - head.first_offset + 1 {
            return Ok(false);
        }
        let is_consistent = rejected.base_offset == self.expected
            && rejected.count.checked_sub(1) == Some(rejected.last_offset_delta);
        Ok(is_consistent
            || bounds
                .good_entry(window, position, rejected.base_offset)?
                .is_ok())
    }
}

/// The record format of a segment.
#[doc(hidden)]
#[deprecated(note = "use `detect_bounds`")]
pub fn detect_layout(
    window: &mut Window<'_>,
    base: i64,
    upper: i64,
    rows: &dyn OffsetRows,
) -> io::Result<Option<Layout>> {
    Ok(detect_bounds(window, base, upper, rows)?.map(|bounds| bounds.layout))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::storage::segment::window::MemoryRange;

    /// The position and offset at which a walk stops.
    fn intact_end(file: &MemoryRange, upper: i64, chunk: usize, is_fast: bool) -> (u64, i64) {
        let bounds = Bounds {
            base: 0,
            upper,
            layout: Layout::V3,
        };
        let mut window = Window::new(file, file.bytes.len() as u64, chunk, Vec::new());
        let mut walk = Walk::new(bounds, 0, 0);
        while walk.next_intact(&mut window, &Vec::new()).unwrap().is_ok() {
            walk.pass_consecutive(&window, |_, _| is_fast);
        }
        (walk.position, walk.expected)
    }

    #[test]
    fn the_fast_loop_agrees_with_the_walk_for_every_flipped_bit() {
        let offsets = [0..2, 2..3, 3..6, 9..10, 10..12, 12..14];
        let bytes = offsets
            .map(|it| batch::without_records(it.start, it.end))
            .concat();
        let intact = MemoryRange { position: 0, bytes };
        assert_eq!(intact_end(&intact, 14, 4096, true).1, 14);
        for bit in 0..intact.bytes.len() * 8 {
            let mut file = intact.clone();
            *file.bytes.get_mut(bit / 8).unwrap() ^= 1 << (bit % 8);
            for (upper, chunk) in [(14, 150), (13, 4096), (i64::MAX, 4096)] {
                let [fast, slow] = [true, false].map(|it| intact_end(&file, upper, chunk, it));
                assert_eq!(fast, slow, "bit {bit}, below {upper}, chunks of {chunk}");
            }
        }
    }
}
