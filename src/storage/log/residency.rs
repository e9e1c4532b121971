//! Remembers which offsets of a log were in memory a moment ago, so that most small reads need no system call to find out.

use std::ops::Range;
use std::time::Duration;

/// How long a result is trusted.
const VALID_TIME: Duration = Duration::from_secs(1);

/// After so long, reads block instead. Memory may be too short to keep the pages until their reader returns.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The number of readers at different positions that do not displace each other.
const RANGES_MAX: usize = 16;

#[derive(Debug, Default)]
pub(in crate::storage) struct Residency {
    ranges: Vec<Range<i64>>,
    valid_until: Duration,
    /// The offset of the reader that has waited longest, and when it began.
    waiting: Option<(i64, Duration)>,
}

impl Residency {
    pub(in crate::storage) fn contains(&self, offset: i64, now: Duration) -> bool {
        now < self.valid_until
            && self
                .ranges
                .iter()
                .rev()
                .any(|range| range.contains(&offset))
    }

    pub(in crate::storage) fn insert(&mut self, offsets: Range<i64>, now: Duration) {
        self.waiting.take_if(|(offset, _)| offsets.contains(offset));
        if self.valid_until <= now {
            self.ranges.clear();
            self.valid_until = now + VALID_TIME;
        } else if self.ranges.len() == RANGES_MAX {
            self.ranges.remove(0);
        }
        self.ranges.push(offsets);
    }

    /// Drops the results that end by `offset`, so that the next read there probes again.
    pub(in crate::storage) fn forget_before(&mut self, offset: i64) {
        self.ranges.retain(|range| range.end > offset);
    }

    /// Notes that an offset is not in memory. Returns whether it must be read all the same.
    pub(in crate::storage) fn has_waited_too_long(&mut self, offset: i64, now: Duration) -> bool {
        // That reader has left.
        self.waiting
            .take_if(|(_, since)| *since + 2 * WAIT_MAX < now);
        let (awaited, since) = *self.waiting.get_or_insert((offset, now));
        let is_over = awaited == offset && since + WAIT_MAX <= now;
        if is_over {
            self.insert(0..i64::MAX, now);
        }
        is_over
    }
}
