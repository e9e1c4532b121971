//! Which records of a log may be sent without another check.

use std::ops::Range;

use crate::storage::context::UNKNOWN_MS;
use crate::storage::segment::offset_lookup::Found;
use crate::storage::segment::range::CHECK_BYTES_MAX;

const PERIOD_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(in crate::storage) struct Trust {
    pub(in crate::storage) recent: Recent,
    pub(in crate::storage) ahead: ChecksAhead,
}

/// What one turn checks. A shorter range is left to its read.
pub(in crate::storage) const SLICE_BYTES: u64 = 256 << 10;

const VALID_MS: u64 = 5000;

/// The number of readers of one log that do not displace each other.
const READERS_MAX: usize = 8;

/// The check of one reader's expected next read.
#[derive(Debug, Clone)]
pub(in crate::storage) struct CheckAhead {
    pub(in crate::storage) base: i64,
    /// The intact batches so far.
    pub(in crate::storage) bytes: Range<u64>,
    pub(in crate::storage) offsets: Range<i64>,
    /// The position at which the check ends.
    pub(in crate::storage) stop: u64,
    planned_ms: u64,
}

impl CheckAhead {
    pub(in crate::storage) fn is_pending(&self) -> bool {
        self.bytes.end < self.stop
    }

    fn is_current(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.planned_ms) < VALID_MS
    }

    fn is_usable(&self, now_ms: u64) -> bool {
        !self.bytes.is_empty() && self.is_current(now_ms)
    }
}

/// The checks of one log, oldest first.
#[derive(Debug, Default)]
pub(in crate::storage) struct ChecksAhead {
    pub(in crate::storage) checks: Vec<CheckAhead>,
}

impl ChecksAhead {
    /// Expects a read of these bytes, which begin at `offset`.
    pub(in crate::storage) fn expect(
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

    /// Returns the index of the new check.
    fn add(&mut self, base: i64, bytes: Range<u64>, offset: i64, now_ms: u64) -> usize {
        if self.checks.len() == READERS_MAX {
            self.checks.remove(0);
        }
        self.checks.push(CheckAhead {
            base,
            bytes: bytes.start..bytes.start,
            offsets: offset..offset,
            stop: bytes.end.min(bytes.start + CHECK_BYTES_MAX),
            planned_ms: now_ms,
        });
        self.checks.len() - 1
    }

    /// The index of the check from `first` up to the position `stop`, which is added or extended.
    pub(in crate::storage) fn add_or_extend(
        &mut self,
        first: &Found,
        stop: u64,
        now_ms: u64,
    ) -> usize {
        self.checks.retain(|check| check.is_current(now_ms));
        let Some(index) = self.index_of(first.base, first.position) else {
            return self.add(
                first.base,
                first.position..stop,
                first.head.first_offset,
                now_ms,
            );
        };
        if let Some(check) = self.checks.get_mut(index) {
            check.stop = stop;
        }
        index
    }

    fn index_of(&self, base: i64, position: u64) -> Option<usize> {
        let is_there = |check: &CheckAhead| (check.base, check.bytes.start) == (base, position);
        self.checks.iter().position(is_there)
    }

    /// Whether the batch that begins at this offset has been checked.
    #[inline]
    pub(in crate::storage) fn has_checked(&self, offset: i64, now_ms: u64) -> bool {
        let is_checked =
            |check: &CheckAhead| check.offsets.start == offset && check.is_usable(now_ms);
        self.checks.iter().any(is_checked)
    }

    /// The position and offset up to which the batches from `position` on have been checked.
    pub(in crate::storage) fn take(
        &mut self,
        base: i64,
        position: u64,
        now_ms: u64,
    ) -> Option<(u64, i64)> {
        let check = self.checks.remove(self.index_of(base, position)?);
        let end = (check.bytes.end, check.offsets.end);
        check.is_usable(now_ms).then_some(end)
    }

    /// Call this when a segment is removed or replaced.
    pub(in crate::storage) fn clear(&mut self) {
        self.checks.clear();
    }
}

/// The records of the last 30 to 60 seconds, which their append has just checked.
///
/// Two marks rotate with the wall clock. A step of that clock only causes more checks.
#[derive(Debug)]
pub(in crate::storage) struct Recent {
    /// The period of the last publication.
    period: u64,
    /// The first offset of that period.
    newer: i64,
    /// The first offset of the period before it.
    older: i64,
}

impl Default for Recent {
    fn default() -> Self {
        Self {
            period: UNKNOWN_MS / PERIOD_MS,
            newer: i64::MAX,
            older: i64::MAX,
        }
    }
}

impl Recent {
    /// Notes that the records from `offset` on are published at this time or later.
    #[inline]
    pub(super) fn note(&mut self, offset: i64, now_ms: u64) {
        let period = now_ms / PERIOD_MS;
        if period != self.period {
            self.older = self.first_offset(now_ms).min(offset);
            (self.period, self.newer) = (period, offset);
        }
    }

    /// The offset from which all records are recent.
    #[inline]
    pub(in crate::storage) fn first_offset(&self, now_ms: u64) -> i64 {
        match (now_ms / PERIOD_MS).wrapping_sub(self.period) {
            0 => self.older,
            1 => self.newer,
            _ => i64::MAX,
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
