//! Checks stored entries before they are sent as a file range, which nothing else would decode.
//!
//! The lookup checks a range's first entry, and reports damage there. This module checks the rest,
//! and ends the range before any damage, so that the reader's next request begins with the error.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use crate::api::FileRange;
use crate::format::batch::{BatchHead, HEAD_BYTES, set_place};
use crate::format::{EntryHead, Layout};
use crate::fs::{Fs, ReadAt};
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::segment::lookup::{Found, View};
use crate::storage::segment::walk::Walk;
use crate::storage::segment::window::{MemoryRange, Window};
use crate::work;

/// One read checks at most so many bytes after its first entry. With their checksums, they use up
/// the work budget of a response.
pub(super) const CHECK_BYTES_MAX: u64 = work::PHASE as u64 / 2;

/// Small entries are read in chunks that stay in the processor's cache.
const CHUNK_BYTES: u64 = 320 << 10;

/// A reader has prefetched at least so much.
const PREFETCHED_BYTES: u64 = 128 << 10;

/// Larger entries are read one by one, because the part that a chunk cuts off is read twice.
const SMALL_ENTRY_BYTES_MAX: u64 = 32 << 10;

/// Whole entries of one segment that a reader is about to get.
pub(super) struct Candidate<T> {
    pub(super) base: i64,
    pub(super) file: Rc<T>,
    pub(super) first: Found,
    /// The position after the last entry.
    pub(super) end: u64,
    pub(super) next_offset: i64,
}

impl<F: Fs> Log<F> {
    /// The offset from which records are sent without a check.
    #[inline]
    pub(super) fn trusted_from(&self) -> i64 {
        if self.health.is_damaged {
            i64::MAX
        } else if self.context.checks_reads.get() {
            self.trust.recent.first_offset(self.context.turn_ms.get())
        } else {
            0
        }
    }

    /// Runs reads whose bytes are only counted, and therefore need no check.
    pub(crate) fn counting<T>(&mut self, count: impl FnOnce(&mut Self) -> T) -> T {
        let checks_reads = self.context.checks_reads.replace(false);
        let counted = count(self);
        self.context.checks_reads.set(checks_reads);
        counted
    }

    /// The part of a candidate that may be sent, and the offset at which its reader continues.
    /// `max_bytes` is the likely size of that next read.
    #[inline]
    pub(super) fn intact_range(
        &mut self,
        candidate: Candidate<F::File>,
        max_bytes: u64,
        copy_bytes_max: u64,
    ) -> Result<(FileRange, i64), Error> {
        if candidate.first.head.first_offset < self.trusted_from() {
            return self.checked_range(candidate, max_bytes);
        }
        let bytes = candidate.first.position..candidate.end;
        let range = self.range_for_reader((candidate.base, candidate.file), bytes, copy_bytes_max);
        Ok((range, candidate.next_offset))
    }

    #[inline(never)]
    fn checked_range(
        &mut self,
        candidate: Candidate<F::File>,
        max_bytes: u64,
    ) -> Result<(FileRange, i64), Error> {
        let Candidate {
            base,
            file,
            first,
            end,
            next_offset,
        } = candidate;
        let after_first = (
            first.position + u64::from(first.head.length),
            first.head.last_offset + 1,
        );
        let (position, expected) = self
            .take_checked_ahead(base, first.position)
            .unwrap_or(after_first);
        let checked = self.with_log_view(base, |log, view, window| {
            window.use_cache_from(first.position);
            if log.has_wrong_epoch(view, window, first.position)? {
                return Ok(None);
            }
            let mut walk = Walk::new(view.bounds, position, expected);
            let stop = cached_end(view, position..end);
            Ok(Some((
                log.pass_intact(view, window, &mut walk, stop, end),
                view.limit,
            )))
        })?;
        let Some(((position, expected), limit)) = checked else {
            return Ok((self.restamped(base, first.position)?, after_first.1));
        };
        // `next_offset` comes from the following header, which may not have been checked.
        let (end, next_offset) = if position > end || position == limit {
            (end, next_offset)
        } else {
            (position, expected)
        };
        self.plan_check_ahead(
            base,
            end..limit.min(end.saturating_add(max_bytes)),
            next_offset,
        );
        // Bytes that were checked in the tail cache must be sent from there.
        let range = self.range_for_reader((base, file), first.position..end, u64::MAX);
        Ok((range, next_offset))
    }

    /// Passes the entries that begin before `stop`, end by `end`, and may be sent as they are.
    /// Returns the position and offset after them. A read that begins there reports any error.
    pub(super) fn pass_intact(
        &self,
        view: &View<'_, F>,
        window: &mut Window<'_>,
        walk: &mut Walk,
        stop: u64,
        end: u64,
    ) -> (u64, i64) {
        if walk.position() < stop
            && let Ok(Ok(first)) = window.head(view.bounds.layout, walk.position())
        {
            window.read_at_least(chunk_bytes(&first, walk.position()..stop));
        }
        loop {
            let passed = (walk.position(), walk.expected());
            if passed.0 >= stop
                || !matches!(self.has_wrong_epoch(view, window, passed.0), Ok(false))
            {
                return passed;
            }
            let Some(head) = next_intact(view, window, walk).filter(|_| walk.position() <= end)
            else {
                return passed;
            };
            let start = walk.position();
            walk.pass_consecutive(window, |position, batch| {
                position < stop
                    && position + u64::from(batch.length) <= end
                    && self.epochs.correction(batch).is_none()
            });
            work::charge(usize::try_from(walk.position() - start).unwrap_or(0));
            window.read_at_least(chunk_bytes(&head, walk.position()..stop));
        }
    }

    fn has_wrong_epoch(
        &self,
        view: &View<'_, F>,
        window: &mut Window<'_>,
        position: u64,
    ) -> io::Result<bool> {
        Ok(view.bounds.layout == Layout::V3
            && BatchHead::parse(window.slice(position, HEAD_BYTES as u64)?)
                .is_ok_and(|head| self.epochs.correction(&head).is_some()))
    }

    /// A copy of a checked batch, with the right leader epoch in place of its damaged one.
    #[cold]
    pub(super) fn restamped(&mut self, base: i64, position: u64) -> Result<FileRange, Error> {
        let (head, mut bytes) = self.with_view(base, |_, window| {
            let head = BatchHead::parse(window.slice(position, HEAD_BYTES as u64)?);
            let head = head.map_err(|_| io::ErrorKind::InvalidData)?;
            Ok((head, window.entry(position, &head.entry())?.to_vec()))
        })?;
        set_place(
            &mut bytes,
            head.base_offset,
            self.epochs.epoch_at(head.base_offset),
        );
        self.damage(base, position, head.base_offset, head.base_offset);
        Ok(FileRange {
            position: 0,
            len: bytes.len() as u64,
            file: Rc::new(MemoryRange { position: 0, bytes }),
        })
    }
}

/// How much to read at once for the entries that begin in `rest`, if they resemble this one.
fn chunk_bytes(head: &EntryHead, rest: Range<u64>) -> u64 {
    let length = u64::from(head.length);
    if length > SMALL_ENTRY_BYTES_MAX {
        return 0;
    }
    (rest.end.saturating_sub(rest.start) + length).min(CHUNK_BYTES)
}

/// Passes the next entry if it is readable and intact, and charges the work of its checksum.
pub(super) fn next_intact<F: Fs>(
    view: &View<'_, F>,
    window: &mut Window<'_>,
    walk: &mut Walk,
) -> Option<EntryHead> {
    let head = walk.next_intact(window, view.index).ok()?.ok()?;
    work::charge(head.length as usize);
    Some(head)
}

/// How far one read may check a range without waiting for the disk.
pub(super) fn cached_end<F: Fs>(view: &View<'_, F>, range: Range<u64>) -> u64 {
    let mut len = range.end.saturating_sub(range.start).min(CHECK_BYTES_MAX);
    while len > PREFETCHED_BYTES && !view.log.is_cached(range.start..range.start + len) {
        len /= 2;
    }
    range.start + len
}
