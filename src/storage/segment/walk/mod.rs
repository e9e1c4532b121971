//! The one scanner of segments. It visits each entry, a record or a batch, and skips damage.
//!
//! Recovery, reads, index rebuilds and `verify` all use [`Walk`], so they agree on what is damaged
//! and where reading resumes (docs/internals/format.md, "Startup and recovery").
//!
//! - `bounds.rs` decides whether one entry is intact: its header, its neighbors and its checksum.
//! - This file steps from entry to entry.
//! - `resync.rs` finds the next intact entry after damage.
//!
//! A walk neither decodes the records of a batch nor checks its leader epoch. `storage/verify.rs`
//! adds those checks.

#![forbid(unsafe_code)]

mod bounds;
mod resync;

use std::io;

use crate::format::batch::{self, BatchHead};
use crate::format::{DecodeError, EntryHead, Layout, Reason};

use super::log_end::LogEnd;
use super::offset_index::OffsetRows;
use super::sparse_index::partition_point;
use super::window::Window;
use bounds::LONG_ENTRY_BYTES;
pub use bounds::{Bounds, detect_bounds};

/// One step of a [`Walk`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// An intact entry.
    Entry {
        /// Its position in the file.
        position: u64,
        /// Its header.
        head: EntryHead,
    },
    /// Bytes that cannot be read.
    Damage(Stretch),
    /// The window's limit is reached.
    End,
}

/// A range of a segment that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stretch {
    /// Its position in the file.
    pub position: u64,
    /// The first lost offset. None is lost if it equals `next_offset`.
    pub offset: i64,
    /// The first offset of the next intact entry, or [`Bounds::upper`] if none was found.
    pub next_offset: i64,
    /// The position of that entry, or the window's limit.
    pub next_position: u64,
    /// What is wrong with the bytes at `position`.
    pub error: DecodeError,
}

/// A position in a segment. It holds no file, so a scan can pause and resume with another window.
#[derive(Debug)]
pub struct Walk {
    bounds: Bounds,
    /// Where the next step begins.
    position: u64,
    /// The lowest offset that the next entry may have.
    expected: i64,
    /// Whether a higher offset than `expected` means a gap. A walk that begins in the middle of a
    /// segment knows only a lower bound at first.
    is_expected_exact: bool,
    /// How many leading index entries point to passed bytes. Searching them again at each damage
    /// would take quadratic time.
    passed_rows: usize,
    log_end: Option<LogEnd>,
}

impl Walk {
    /// A walk from the entry at `position`, whose offsets are at least `expected`.
    #[must_use]
    pub fn new(bounds: Bounds, position: u64, expected: i64) -> Self {
        Self {
            bounds,
            position,
            expected,
            is_expected_exact: position == 0,
            passed_rows: 0,
            log_end: None,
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

    /// Also checks the base offset of a log's final batch, which has no successor to confirm it.
    pub(crate) fn with_log_end(mut self, log_end: Option<LogEnd>) -> Self {
        self.log_end = log_end;
        self
    }

    pub(in crate::storage) fn layout(&self) -> Layout {
        self.bounds.layout
    }

    /// Where the next step begins.
    pub(in crate::storage) fn position(&self) -> u64 {
        self.position
    }

    /// The lowest offset that the next entry may have.
    #[must_use]
    pub fn expected(&self) -> i64 {
        self.expected
    }

    /// Advances over one entry or one damaged range. `rows` is the segment's offset index, which
    /// may be damaged too.
    ///
    /// # Errors
    /// An I/O error.
    pub fn step(&mut self, window: &mut Window<'_>, rows: &dyn OffsetRows) -> io::Result<Step> {
        let (position, offset) = (self.position, self.expected);
        if position >= window.limit() {
            return Ok(Step::End);
        }
        let error = match self.next_intact(window, rows)? {
            Ok(head) => return Ok(Step::Entry { position, head }),
            Err(error) => error,
        };
        (self.position, self.expected) = self.resync(window, rows)?;
        Ok(Step::Damage(Stretch {
            position,
            offset,
            next_offset: self.expected,
            next_position: self.position,
            error,
        }))
    }

    /// Advances over the next entry if it is intact. Otherwise the walk stays where it is.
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
        // The log end says something only about the final batch, which no header follows.
        if self.contradicts_log_end(&head) && window.head(Layout::V3, end)?.is_err() {
            return Ok(Err(DecodeError::Corrupt(Reason::Offset(head.first_offset))));
        }
        self.position = end;
        self.expected = head.last_offset + 1;
        self.is_expected_exact = true;
        Ok(Ok(head))
    }

    fn contradicts_log_end(&self, head: &EntryHead) -> bool {
        head.first_offset > self.expected
            && self.bounds.layout == Layout::V3
            && self.is_expected_exact
            && self
                .log_end
                .is_some_and(|end| end.contradicts(head, self.expected))
    }

    /// The next intact entry and its position. Skips any damage.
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

    /// The next entry and its position. Checks only its header. `None` at the limit, and at an
    /// invalid header.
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

    /// A fast path for reads: advances over loaded batches while they are intact, consecutive and
    /// wanted, and parses each header once. `is_wanted` gets a batch's position. Other cases are
    /// left to [`Walk::next_intact`].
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
            && head.length < LONG_ENTRY_BYTES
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
