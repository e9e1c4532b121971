//! Remembers which records of a log can be sent to a consumer without verifying their checksums.
//!
//! The broker verifies stored batches before it sends them, so that damage on the disk never
//! reaches a client (`read/check.rs`). A read can skip that work for two kinds of records:
//!
//! - [`Recent`]: records that were published in the last 30 to 60 seconds, and verified on append.
//! - [`ChecksAhead`]: older records that were verified in slices a moment ago, because a consumer
//!   is about to fetch them (`read/check_ahead.rs`).
//!
//! This file only keeps the state, and reads nothing.

use std::ops::Range;

use crate::storage::context::UNKNOWN_MS;
use crate::storage::segment::offset_lookup::Found;
use crate::storage::segment::range::CHECK_BYTES_MAX;
use crate::storage::segment::walk::Boundary;

/// The length of the periods into which [`Recent`] divides the wall clock.
const PERIOD_MS: u64 = 30_000;

/// Stands for the first recent offset when no record is recent.
const NONE_RECENT: i64 = i64::MAX;

/// Both kinds of trusted records of one log.
#[derive(Debug, Default)]
pub(in crate::storage) struct Trust {
    pub(in crate::storage) recent: Recent,
    pub(in crate::storage) ahead: ChecksAhead,
}

/// About how much a check ahead verifies in one step. A read that is expected to be shorter gets no
/// check in the background.
pub(in crate::storage) const SLICE_BYTES: u64 = 256 << 10;

/// A check ahead expires this long after it was planned, because the disk may change afterwards.
const VALID_MS: u64 = 5000;

/// A log keeps at most this many checks ahead, and a further one evicts the oldest. A reader
/// normally needs one at a time, but checks are not tied to readers.
const READERS_MAX: usize = 8;

/// A *check ahead*: the progress in verifying the batches that one reader is expected to fetch
/// next.
///
/// `bytes` starts as an empty range at the position of that fetch, and grows until it reaches
/// `planned_end`. A batch that cannot be verified ends the check early, by lowering `planned_end`.
#[derive(Debug, Clone)]
pub(in crate::storage) struct CheckAhead {
    /// The base offset of the segment.
    pub(in crate::storage) base: i64,
    /// The positions in the segment of the batches that have been verified so far.
    pub(in crate::storage) bytes: Range<u64>,
    /// The offsets of those batches.
    pub(in crate::storage) offsets: Range<i64>,
    /// The position at which the check ends.
    pub(in crate::storage) planned_end: u64,
    /// The wall clock when the check was created.
    planned_ms: u64,
}

impl CheckAhead {
    /// Whether there are bytes left to verify.
    pub(in crate::storage) fn is_pending(&self) -> bool {
        self.bytes.end < self.planned_end
    }

    /// Whether the check has not expired.
    fn is_current(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.planned_ms) < VALID_MS
    }

    /// Whether a read can rely on the check: it has verified something, and has not expired.
    fn is_usable(&self, now_ms: u64) -> bool {
        !self.bytes.is_empty() && self.is_current(now_ms)
    }
}

/// The checks ahead of one log, oldest first.
#[derive(Debug, Default)]
pub(in crate::storage) struct ChecksAhead {
    pub(in crate::storage) checks: Vec<CheckAhead>,
}

impl ChecksAhead {
    /// Plans a check for an expected read of `bytes` in the segment at `base`, whose first batch
    /// begins at `offset`. It does nothing for a read of less than [`SLICE_BYTES`].
    pub(in crate::storage) fn plan(
        &mut self,
        base: i64,
        bytes: Range<u64>,
        offset: i64,
        now_ms: u64,
    ) {
        if bytes.end >= bytes.start + SLICE_BYTES {
            self.add(base, bytes, offset, now_ms);
        }
    }

    /// Adds a check that has verified nothing yet, and returns its index in `checks`.
    fn add(&mut self, base: i64, bytes: Range<u64>, offset: i64, now_ms: u64) -> usize {
        if self.checks.len() == READERS_MAX {
            self.checks.remove(0);
        }
        self.checks.push(CheckAhead {
            base,
            bytes: bytes.start..bytes.start,
            offsets: offset..offset,
            planned_end: bytes.end.min(bytes.start + CHECK_BYTES_MAX),
            planned_ms: now_ms,
        });
        self.checks.len() - 1
    }

    /// For a fetch that has arrived: makes sure that there is a check that begins with the batch
    /// `first` and ends at the position `planned_end`, and returns its index in `checks`. An
    /// existing check keeps its progress. Expired checks are dropped.
    pub(in crate::storage) fn add_or_extend(
        &mut self,
        first: &Found,
        planned_end: u64,
        now_ms: u64,
    ) -> usize {
        self.checks.retain(|check| check.is_current(now_ms));
        let Some(index) = self.index_of(first.base, first.position) else {
            return self.add(
                first.base,
                first.position..planned_end,
                first.head.first_offset,
                now_ms,
            );
        };
        if let Some(check) = self.checks.get_mut(index) {
            check.planned_end = planned_end;
        }
        index
    }

    /// The index of the check that begins at exactly this position of the segment at `base`.
    fn index_of(&self, base: i64, position: u64) -> Option<usize> {
        let is_there = |check: &CheckAhead| (check.base, check.bytes.start) == (base, position);
        self.checks.iter().position(is_there)
    }

    /// Whether a usable check begins at exactly this offset, so that the batch there is verified.
    #[inline]
    pub(in crate::storage) fn has_checked(&self, offset: i64, now_ms: u64) -> bool {
        let is_checked =
            |check: &CheckAhead| check.offsets.start == offset && check.is_usable(now_ms);
        self.checks.iter().any(is_checked)
    }

    /// Removes the check that begins at `position`, because each check serves only one read.
    /// Returns the end of its last verified batch; `None` if there is no usable check.
    pub(in crate::storage) fn take(
        &mut self,
        base: i64,
        position: u64,
        now_ms: u64,
    ) -> Option<Boundary> {
        let check = self.checks.remove(self.index_of(base, position)?);
        let end = Boundary {
            position: check.bytes.end,
            offset: check.offsets.end,
        };
        check.is_usable(now_ms).then_some(end)
    }

    /// Drops all checks. Call this when a segment is removed or replaced, which invalidates
    /// positions.
    pub(in crate::storage) fn clear(&mut self) {
        self.checks.clear();
    }
}

/// Finds the records that were published in the last 30 to 60 seconds, without storing a time for
/// each.
///
/// The wall clock is divided into periods of 30 seconds, and the records of the current and the
/// previous period count as recent. So two offsets are enough. For example, a record that is
/// published at 12:00:10 is recent until 12:01:00.
///
/// If the wall clock jumps forward, records lose their trust early. If it jumps back into `period`
/// or the one after it, they may stay recent for longer.
#[derive(Debug)]
pub(in crate::storage) struct Recent {
    /// The number of the period in which [`Recent::note`] was last called.
    period: u64,
    /// The first offset that was published in `period`.
    period_start: i64,
    /// The first offset that was published in the period just before `period`; the same as
    /// `period_start` if [`Recent::note`] was not called in that one.
    previous_period_start: i64,
}

impl Default for Recent {
    fn default() -> Self {
        Self {
            // No real time is in this period, so the first `note` with one starts a new period.
            period: UNKNOWN_MS / PERIOD_MS,
            period_start: NONE_RECENT,
            previous_period_start: NONE_RECENT,
        }
    }
}

impl Recent {
    /// Records that the offsets from `offset` on are published at `now_ms` or later. The log calls
    /// this with its high watermark, just before it raises it.
    #[inline]
    pub(super) fn note(&mut self, offset: i64, now_ms: u64) {
        let period = now_ms / PERIOD_MS;
        if period != self.period {
            // If exactly one period has begun, `first_offset` gives the old `period_start`, whose
            // records stay recent. Otherwise it gives `NONE_RECENT`, and `min` picks `offset`.
            self.previous_period_start = self.first_offset(now_ms).min(offset);
            (self.period, self.period_start) = (period, offset);
        }
    }

    /// The offset from which all records are recent; [`NONE_RECENT`] if none is.
    #[inline]
    pub(in crate::storage) fn first_offset(&self, now_ms: u64) -> i64 {
        // The number of periods that have begun since the last publication.
        match (now_ms / PERIOD_MS).wrapping_sub(self.period) {
            0 => self.previous_period_start,
            1 => self.period_start,
            _ => NONE_RECENT,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_recent_for_30_to_60_seconds() {
        let mut recent = Recent::default();
        recent.note(4, UNKNOWN_MS);
        assert_eq!(recent.first_offset(UNKNOWN_MS), i64::MAX);
        recent.note(5, 300_000);
        recent.note(6, 329_999);
        recent.note(7, 330_000);
        let firsts = [359_999, 360_000, 390_000, 1000].map(|now_ms| recent.first_offset(now_ms));
        assert_eq!(firsts, [5, 7, i64::MAX, i64::MAX]);
        recent.note(8, 390_000);
        assert_eq!(recent.first_offset(390_000), 8);
    }
}
