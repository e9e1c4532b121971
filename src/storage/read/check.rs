//! Checks old batches before they are sent as a file range, which nothing else would decode.
//!
//! Kafka sends whatever the file holds. This broker verifies the checksums and leader epochs of all
//! batches but those of the last 30 to 60 seconds, so that no client receives damage from the disk.
//!
//! The lookup checks a range's first batch, and reports damage there. This module checks the rest,
//! and ends the range before any damage, so that the reader's next request begins with the error.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use super::range::Candidate;
use crate::api::FileRange;
use crate::format::EntryHead;
use crate::format::batch::set_place;
use crate::fs::{Fs, ReadAt};
use crate::storage::Error;
use crate::storage::data_dir::EpochHistory;
use crate::storage::log::Log;
use crate::storage::segment::Segment;
use crate::storage::segment::offset_lookup::Purpose;
use crate::storage::segment::range::CHECK_BYTES_MAX;
use crate::storage::segment::walk::Walk;
use crate::storage::segment::window::MemoryRange;
use crate::work;

/// Small batches are checked in chunks that stay in the processor's cache.
const CHECK_CHUNK_BYTES: u64 = 320 << 10;

/// Larger batches are read one by one, because the part that a chunk cuts off is read twice.
const SMALL_BATCH_BYTES_MAX: u64 = 32 << 10;

/// A reader has prefetched at least so much.
const PREFETCHED_BYTES: u64 = 128 << 10;

impl<F: Fs> Log<F> {
    /// The offset from which records are sent without a check, because their append has just
    /// checked them.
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

    /// Whether a read from this offset checks its records.
    #[inline]
    pub(crate) fn needs_check(&self, offset: i64) -> bool {
        offset < self.trusted_from()
    }

    /// The purpose of a lookup whose batch is sent as it is stored.
    pub(super) fn send(&self) -> Purpose {
        Purpose::Send {
            trusted_from: self.trusted_from(),
        }
    }

    /// As [`Log::send`], for a lookup of `offset` whose batch may have been checked ahead.
    #[inline]
    pub(super) fn send_from(&self, offset: i64) -> Purpose {
        let now_ms = self.context.turn_ms.get();
        if self.trust.ahead.has_checked(offset, now_ms) && !self.health.is_damaged {
            Purpose::Send {
                trusted_from: offset,
            }
        } else {
            self.send()
        }
    }

    /// Runs reads whose bytes are only counted, and therefore need no check.
    pub(crate) fn counting<T>(&mut self, count: impl FnOnce(&mut Self) -> T) -> T {
        let checks_reads = self.context.checks_reads.replace(false);
        let counted = count(self);
        self.context.checks_reads.set(checks_reads);
        counted
    }

    /// The intact part of a candidate, and the offset at which its reader continues. `max_bytes` is
    /// the likely size of that next read.
    #[inline(never)]
    pub(super) fn checked_range(
        &mut self,
        candidate: Candidate<F::File>,
        max_bytes: u64,
    ) -> Result<(FileRange, i64), Error> {
        let (first, base) = (candidate.first, candidate.first.base);
        let (now_ms, after_first) = (self.context.turn_ms.get(), first.head.last_offset + 1);
        let ahead = self.trust.ahead.take(base, first.position, now_ms);
        let (position, offset) = ahead
            .filter(|_| !self.health.is_damaged)
            .unwrap_or((first.end(), after_first));
        let checked = self.with_segment(base, |segment| {
            segment.window.use_cache_from(first.position);
            if segment.has_wrong_epoch(first.position, &self.epochs)? {
                return Ok(None);
            }
            let walk = Walk::new(segment.bounds, position, offset);
            let stop = segment.cached_end(position..candidate.end);
            Ok(Some(segment.check_batches(
                walk,
                stop,
                candidate.end,
                &self.epochs,
            )))
        })?;
        let Some((position, offset)) = checked else {
            return Ok((
                self.with_corrected_epoch(base, first.position)?,
                after_first,
            ));
        };
        // The candidate's next offset comes from the following header, which may not have been checked.
        let (_, size) = self.visible_end(base);
        let (end, next_offset) = if position > candidate.end || position == size {
            (candidate.end, candidate.next_offset)
        } else {
            (position, offset)
        };
        if self.needs_check(next_offset) && !self.health.is_damaged {
            let next_bytes = end..size.min(end.saturating_add(max_bytes));
            self.trust
                .ahead
                .expect(base, next_bytes, next_offset, now_ms);
        }
        // Bytes that were checked in the tail cache must be sent from there.
        let range = self.lend_range(base, candidate.file, first.position..end, u64::MAX);
        Ok((range, next_offset))
    }

    /// A copy of a checked batch, with the right leader epoch in place of its damaged one.
    #[cold]
    pub(super) fn with_corrected_epoch(
        &mut self,
        base: i64,
        position: u64,
    ) -> Result<FileRange, Error> {
        let (offset, mut bytes) = self.with_segment(base, |segment| {
            let head = segment.batch_header(position)?;
            let head = head.ok_or(io::ErrorKind::InvalidData)?;
            let batch = segment.window.entry(position, &head.entry())?;
            Ok((head.base_offset, batch.to_vec()))
        })?;
        set_place(&mut bytes, offset, self.epochs.epoch_at(offset));
        self.damage(base, position, offset, offset);
        Ok(FileRange {
            position: 0,
            len: bytes.len() as u64,
            file: Rc::new(MemoryRange { position: 0, bytes }),
        })
    }
}

impl<F: Fs> Segment<'_, F> {
    /// Checks the batches that begin before `stop` and end by `end`, up to the first that cannot be
    /// sent as it is. Returns the position and offset after the last good one. A read that begins
    /// there reports any error.
    pub(super) fn check_batches(
        &mut self,
        mut walk: Walk,
        stop: u64,
        end: u64,
        epochs: &EpochHistory,
    ) -> (u64, i64) {
        if walk.position() < stop
            && let Ok(Some(first)) = self.header(walk.position())
        {
            self.size_chunks_for(&first, walk.position()..stop);
        }
        loop {
            let (position, offset) = (walk.position(), walk.expected());
            if position >= stop || !matches!(self.has_wrong_epoch(position, epochs), Ok(false)) {
                return (position, offset);
            }
            let head = self.check_next(&mut walk);
            let Some(head) = head.filter(|_| walk.position() <= end) else {
                return (position, offset);
            };
            let start = walk.position();
            walk.pass_consecutive(&self.window, |position, batch| {
                position < stop
                    && position + u64::from(batch.length) <= end
                    && epochs.correction(batch).is_none()
            });
            work::charge(usize::try_from(walk.position() - start).unwrap_or(0));
            self.size_chunks_for(&head, walk.position()..stop);
        }
    }

    /// Passes the next batch if it is readable and intact, and charges the work of its checksum.
    pub(super) fn check_next(&mut self, walk: &mut Walk) -> Option<EntryHead> {
        let head = walk.next_intact(&mut self.window, self.index).ok()?.ok()?;
        work::charge(head.length as usize);
        Some(head)
    }

    /// Whether the leader epoch of a batch is damaged. The checksum does not cover it.
    pub(super) fn has_wrong_epoch(
        &mut self,
        position: u64,
        epochs: &EpochHistory,
    ) -> io::Result<bool> {
        let head = self.batch_header(position)?;
        Ok(head.is_some_and(|head| epochs.correction(&head).is_some()))
    }

    /// How far one read may check a range without waiting for the disk.
    pub(super) fn cached_end(&self, range: Range<u64>) -> u64 {
        let mut len = range.end.saturating_sub(range.start).min(CHECK_BYTES_MAX);
        while len > PREFETCHED_BYTES && !self.file.is_cached(range.start..range.start + len) {
            len /= 2;
        }
        range.start + len
    }

    /// Sets how much is read at once for the batches that begin in `rest`, if they resemble this one.
    fn size_chunks_for(&mut self, head: &EntryHead, rest: Range<u64>) {
        let length = u64::from(head.length);
        let chunk = if length > SMALL_BATCH_BYTES_MAX {
            0
        } else {
            (rest.end.saturating_sub(rest.start) + length).min(CHECK_CHUNK_BYTES)
        };
        self.window.read_at_least(chunk);
    }
}
