//! Keeps connections that send a lot, such as a backfill, from delaying the others.
//!
//! A bulk connection is read at the end of a turn, when the others have their responses, and only for a short slice. For the broker, that
//! is the start of the next turn's input. The flush of its appends may be deferred: see `flush.rs`.

use std::time::Duration;

use crate::fs::Fs;
use crate::net::load::Load;
use crate::net::transport::Transport;
use crate::session::input::READ_BYTES;
use crate::work::Budget;

use super::Server;

/// A connection that has so much input at once is a bulk connection, until it has had less [`SMALL_INPUTS_MAX`] times in a row.
const LARGE_INPUT_BYTES: usize = 128 << 10;
const SMALL_INPUTS_MAX: u8 = 8;

/// For so long after another client's request, bulk input comes in slices. They cost more for each record than a whole read budget.
const SLICING_TIME: Duration = Duration::from_millis(100);

/// A slice is this fraction of the read budget, or one read.
const SLICES_PER_BUDGET: usize = 4;

/// After a long turn it has one byte for so many nanoseconds, so that other clients do not starve a backfill. This must be slower than
/// a disk: otherwise each slice would make the next sync longer, and that the next slice larger.
const NANOS_PER_BYTE: u128 = 16;

/// The interval at which background syncs are polled.
const SYNC_POLL: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Bulk {
    large_bytes: usize,
    /// Whether a bulk connection was served since the last flush.
    pub(super) has_unflushed_input: bool,
    /// When another connection last had input.
    last_other: Option<Duration>,
}

impl Bulk {
    pub(super) fn new() -> Self {
        Self {
            large_bytes: LARGE_INPUT_BYTES,
            has_unflushed_input: false,
            last_other: None,
        }
    }

    /// Whether another connection has had input recently.
    fn has_others(&self, now: Duration) -> bool {
        self.last_other.is_some_and(|at| now < at + SLICING_TIME)
    }

    /// Decides whether a connection counts as a bulk connection, after an input of so many bytes.
    #[inline]
    pub(super) fn classify(&mut self, load: &mut Load, bytes: usize, now: Duration) {
        if bytes >= self.large_bytes {
            load.bulk_inputs = SMALL_INPUTS_MAX;
        } else if load.is_bulk() {
            load.bulk_inputs -= 1;
        } else {
            self.last_other = Some(now);
        }
    }
}

impl<F: Fs, T: Transport> Server<F, T> {
    /// Lowers the size of bulk input.
    #[cfg(test)]
    pub(crate) fn set_bulk_bytes(&mut self, bytes: usize) {
        self.bulk.large_bytes = bytes;
        self.broker.defer_small_appends();
    }

    /// Takes input from bulk connections, round robin.
    pub(super) fn serve_bulk_queue(&mut self) {
        if self.broker.is_syncing_deferred() {
            return;
        }
        let mut slice = self.phase_work;
        if self.bulk.has_others(self.now.mono) {
            let took = self.clock.mono().saturating_sub(self.now.mono);
            let share = usize::try_from(took.as_nanos() / NANOS_PER_BYTE).unwrap_or(usize::MAX);
            let least = READ_BYTES.max(self.limits.read_budget / SLICES_PER_BUDGET);
            slice = slice.min(share.max(least));
        }
        let budget = Budget::new(slice);
        self.buffer.budget = self.limits.read_budget.min(slice);
        self.broker.begin_bulk_input();
        for _ in 0..self.table.queues.bulk_input.len() {
            if let Some(slot) = self.table.queues.bulk_input.pop() {
                self.serve(slot);
            }
            if budget.is_spent() {
                break;
            }
        }
        self.broker.end_bulk_input();
        self.buffer.budget = self.limits.read_budget;
        self.bulk.has_unflushed_input = true;
    }

    /// While only bulk connections are active, spends poll's timeout on waiting for their sync,
    /// whose end would not wake poll. Returns the timeout that is left.
    #[inline]
    pub(in crate::net) fn wait_for_bulk_sync(
        &mut self,
        timeout: Option<Duration>,
    ) -> Option<Duration> {
        if !self.broker.is_syncing_deferred()
            || timeout != Some(SYNC_POLL)
            || self.bulk.has_others(self.now.mono)
        {
            return timeout;
        }
        self.broker.wait_for_deferred_sync(SYNC_POLL);
        Some(Duration::ZERO)
    }

    /// How long poll may wait, if bulk connections need another turn.
    #[inline]
    pub(super) fn bulk_timeout(&self) -> Option<Duration> {
        if self.broker.is_syncing_deferred() {
            return Some(SYNC_POLL);
        }
        let has_work = self.bulk.has_unflushed_input
            || !self.table.queues.bulk_input.is_empty()
            || self.broker.has_deferred();
        has_work.then_some(Duration::ZERO)
    }
}
