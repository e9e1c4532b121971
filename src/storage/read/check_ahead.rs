//! Checks a replaying reader's next range in short slices, while the client works on the last one.
//!
//! That keeps the check out of the reader's round trip, and lets other clients run in between. A
//! result serves one read and expires within seconds, so it does not go stale.

use std::ops::Range;

use super::check::CHECK_BYTES_MAX;
use crate::format::Layout;
use crate::fs::{Fs, ReadAt};
use crate::storage::log::Log;
use crate::storage::log::trust::CheckAhead;
use crate::storage::segment::lookup::{Located, Look};
use crate::storage::segment::walk::Walk;
use crate::work::Budget;

/// What one turn checks. A shorter range is left to its read.
const SLICE_BYTES: u64 = 256 << 10;

const VALID_MS: u64 = 5000;

/// The number of readers of one log that do not displace each other.
const READERS_MAX: usize = 8;

impl<F: Fs> Log<F> {
    /// Expects a read of these bytes, which begin at `offset`.
    pub(super) fn plan_check_ahead(&mut self, base: i64, bytes: Range<u64>, offset: i64) {
        if bytes.end < bytes.start + SLICE_BYTES
            || offset >= self.trusted_from()
            || self.health.is_damaged
        {
            return;
        }
        self.add_check_ahead(base, bytes, offset);
    }

    /// Returns the index of the new check.
    fn add_check_ahead(&mut self, base: i64, bytes: Range<u64>, offset: i64) -> usize {
        if self.trust.ahead.len() == READERS_MAX {
            self.trust.ahead.remove(0);
        }
        self.trust.ahead.push(CheckAhead {
            base,
            bytes: bytes.start..bytes.start,
            offsets: offset..offset,
            stop: bytes.end.min(bytes.start + CHECK_BYTES_MAX),
            planned_ms: self.context.turn_ms.get(),
        });
        self.trust.ahead.len() - 1
    }

    /// Whether a read from this offset checks its records.
    #[inline]
    pub(crate) fn needs_check(&self, offset: i64) -> bool {
        offset < self.trusted_from()
    }

    /// Whether [`Log::check_before_read`] can save a read of batches any work.
    pub(crate) fn can_check_before_read(&self) -> bool {
        self.segments.active.layout == Layout::V3 && !self.health.is_damaged
    }

    /// Checks the range of a read of batches, at least one slice of it. Returns the intact bytes,
    /// or `None` if the budget ended first. Errors are left to the read.
    pub(crate) fn check_before_read(
        &mut self,
        offset: i64,
        max_bytes: u64,
        budget: Budget,
    ) -> Option<u64> {
        let Some(index) = self.check_ahead_of(offset, max_bytes) else {
            return Some(0);
        };
        let mut may_continue = true;
        loop {
            let ahead = self.trust.ahead.get(index)?;
            if !ahead.is_pending() {
                return Some(ahead.bytes.end - ahead.bytes.start);
            }
            if !may_continue {
                return None;
            }
            self.check_slice(index);
            may_continue = !budget.is_spent();
        }
    }

    /// The index of the check for this read, which is added or extended as needed.
    fn check_ahead_of(&mut self, offset: i64, max_bytes: u64) -> Option<usize> {
        self.check_range(offset).ok()?;
        let base = self.segments.floor(offset);
        let lookup = self.with_view(base, |view, window| {
            // The check itself compares the first batch's checksum.
            let look = Look::Whole { trusted_from: 0 };
            let (located, _) = view.locate(window, offset.max(base), look)?;
            Ok((located, view.bounds.layout, view.limit))
        });
        let Ok((Located::Found(first), Layout::V3, limit)) = lookup else {
            return None;
        };
        let stop = limit.min(first.position + max_bytes.min(CHECK_BYTES_MAX));
        let now_ms = self.context.turn_ms.get();
        self.trust.ahead.retain(|ahead| is_current(ahead, now_ms));
        let Some(index) = self.check_ahead_at(base, first.position) else {
            return Some(self.add_check_ahead(base, first.position..stop, first.head.first_offset));
        };
        self.trust.ahead.get_mut(index)?.stop = stop;
        Some(index)
    }

    fn check_ahead_at(&self, base: i64, position: u64) -> Option<usize> {
        let is_there = |ahead: &CheckAhead| (ahead.base, ahead.bytes.start) == (base, position);
        self.trust.ahead.iter().position(is_there)
    }

    /// Whether [`Log::check_ahead`] has work.
    #[inline]
    pub(crate) fn wants_check_ahead(&self) -> bool {
        self.trust.ahead.iter().any(CheckAhead::is_pending)
    }

    /// Checks one slice. Whatever is damaged or not in memory is left to the read.
    pub(crate) fn check_ahead(&mut self) {
        if let Some(index) = self.trust.ahead.iter().position(CheckAhead::is_pending) {
            self.check_slice(index);
        }
    }

    fn check_slice(&mut self, index: usize) {
        let mut ahead = self.trust.ahead.remove(index);
        let stop = ahead.stop.min(ahead.bytes.end + SLICE_BYTES);
        let passed = self.with_log_view(ahead.base, |log, view, window| {
            window.cached = None;
            let position = ahead.bytes.end;
            if !view.log.is_cached(position..stop) {
                return Ok(None);
            }
            // One large batch can reach far beyond the slice.
            let head = window.head(view.bounds.layout, position)?;
            let first_end = position + head.map_or(0, |head| u64::from(head.length));
            let is_wanted = ahead.bytes.is_empty() || first_end <= ahead.stop;
            if !is_wanted || !view.log.is_cached(stop..first_end.min(view.limit)) {
                return Ok(None);
            }
            let mut walk = Walk::new(view.bounds, position, ahead.offsets.end);
            Ok(Some(
                log.pass_intact(view, window, &mut walk, stop, view.limit),
            ))
        });
        if let Ok(Some(passed)) = passed {
            (ahead.bytes.end, ahead.offsets.end) = passed;
        }
        if ahead.bytes.end < stop {
            ahead.stop = ahead.bytes.end;
        }
        self.trust.ahead.insert(index, ahead);
    }

    fn is_usable(&self, ahead: &CheckAhead) -> bool {
        !ahead.bytes.is_empty()
            && !self.health.is_damaged
            && is_current(ahead, self.context.turn_ms.get())
    }

    /// As [`Log::as_stored`], for a lookup of `offset` whose entry may have been checked ahead.
    #[inline]
    pub(super) fn as_stored_at(&self, offset: i64) -> Look {
        let is_checked =
            |ahead: &CheckAhead| ahead.offsets.start == offset && self.is_usable(ahead);
        if self.trust.ahead.iter().any(is_checked) {
            Look::Whole {
                trusted_from: offset,
            }
        } else {
            self.as_stored()
        }
    }

    /// The position and offset up to which the entries from `position` on were checked ahead.
    pub(super) fn take_checked_ahead(&mut self, base: i64, position: u64) -> Option<(u64, i64)> {
        let index = self.check_ahead_at(base, position)?;
        let ahead = self.trust.ahead.remove(index);
        self.is_usable(&ahead)
            .then_some((ahead.bytes.end, ahead.offsets.end))
    }
}

fn is_current(ahead: &CheckAhead, now_ms: u64) -> bool {
    now_ms.abs_diff(ahead.planned_ms) < VALID_MS
}
