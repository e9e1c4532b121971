//! The warning that slow syncs delay the clients.

use std::collections::VecDeque;
use std::time::Duration;

/// Healthy disks, network volumes included, sync faster than this.
const SLOW_SYNC: Duration = Duration::from_millis(50);

/// The warning appears when slow syncs have blocked the event loop for `BLOCKED_MIN` within `WINDOW`.
const BLOCKED_MIN: Duration = Duration::from_secs(5);
const WINDOW: Duration = Duration::from_mins(2);

/// A recent turn, and how long slow syncs blocked it.
#[derive(Debug, Clone, Copy)]
struct Stall {
    start: Duration,
    blocked: Duration,
}

#[derive(Debug, Default)]
pub(super) struct SlowSyncs {
    /// The total of the slow syncs that ended in this turn.
    in_turn: Duration,
    /// The duration of the last sync, slow or not.
    pub(super) last: Duration,
    stalls: VecDeque<Stall>,
}

impl SlowSyncs {
    #[inline]
    pub(super) fn note_sync(&mut self, took: Duration) {
        self.last = took;
        if took >= SLOW_SYNC {
            self.in_turn += took;
        }
    }

    #[inline]
    pub(super) fn note_turn(&mut self, start: Duration, took: Duration) {
        if !self.in_turn.is_zero() {
            self.add_stall(start, took);
        }
    }

    #[cold]
    fn add_stall(&mut self, start: Duration, turn: Duration) {
        // Background syncs overlap, and count only as far as the turn waited for them.
        let blocked = std::mem::take(&mut self.in_turn).min(turn);
        if blocked >= SLOW_SYNC {
            self.stalls.drain(..self.expired(start));
            self.stalls.push_back(Stall { start, blocked });
        }
    }

    fn expired(&self, now: Duration) -> usize {
        self.stalls
            .partition_point(|stall| stall.start + WINDOW <= now)
    }

    pub(super) fn warning(&self, now: Duration) -> Option<String> {
        let recent = self
            .stalls
            .range(self.expired(now)..)
            .map(|stall| stall.blocked);
        let total: Duration = recent.clone().sum();
        let longest = recent.max().filter(|_| total >= BLOCKED_MIN)?;
        Some(format!(
            "the disk is slow: all clients recently waited {:.1} s for its syncs, up to {} ms at a time. Check the volume's IOPS and throughput limits, and other programs that use it",
            total.as_secs_f64(),
            longest.as_millis()
        ))
    }
}
