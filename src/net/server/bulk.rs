//! Keeps connections that send a lot, such as a backfill, from delaying the others.
//!
//! Reading, appending and syncing megabytes takes milliseconds, for which every small request of
//! the same turn would wait. So such a *bulk* connection is treated differently:
//!
//! 1. One large input makes it a bulk connection ([`Bulk::classify`]). From then on, it waits in
//!    the table's `bulk_input` queue instead of in `input`.
//! 2. That queue is served at the end of a turn, when the others have their responses, and only for
//!    a short *slice* while they are active. Its appends belong to the next turn's flush.
//! 3. Under `--fsync always`, the broker *defers* these appends: it gathers them over several
//!    turns, and then syncs them in the background (`store/write/deferred.rs`). No bulk connection
//!    is read during that sync.
//! 4. The connection waits in the `deferred_flush` queue until a flush has taken all deferred
//!    appends. Then it gets its responses (rule 2 in `flush.rs`).

use std::time::Duration;

use crate::net::load::Load;
use crate::net::transport::Transport;
use crate::session::input::READ_BYTES;
use crate::util::work::Budget;

use super::Server;

/// An input of this size makes a connection a bulk connection, until it has had
/// [`SMALL_INPUTS_MAX`] smaller inputs in a row.
const LARGE_INPUT_BYTES: usize = 128 << 10;
const SMALL_INPUTS_MAX: u8 = 8;

/// For this long after another client's request, bulk input is read in slices. Later it is read in
/// larger pieces, which cost less for each record.
const SLICING_TIME: Duration = Duration::from_millis(100);

/// The smallest slice is the read budget divided by this, and at least one read.
const SLICES_PER_BUDGET: usize = 4;

/// If other clients make each turn long, the smallest slice would starve a backfill. So the slice
/// grows with the time that the turn has taken so far, at this rate: 8 ms earn 500 KB.
///
/// A disk must write a slice in less time than it took to earn. Otherwise a turn that waits for the
/// disk would earn a larger slice, which would make the next turn wait longer still.
const EARNED_BYTES_PER_MS: u128 = 62_500;

/// The interval at which background syncs are polled.
const SYNC_POLL: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Bulk {
    large_bytes: usize,
    /// Whether a bulk connection was served since the last flush. Its appends came after this turn's
    /// flush, so poll must not sleep. `Broker::has_deferred` alone would not say so, because only
    /// `--fsync always` defers appends.
    has_unflushed_input: bool,
    /// Whether a bulk connection needs its results from the very next flush (rule 2 in `flush.rs`).
    pub(super) must_end_deferral: bool,
    /// When another connection last had input.
    other_input_at: Option<Duration>,
}

impl Bulk {
    pub(super) fn new() -> Self {
        Self {
            large_bytes: LARGE_INPUT_BYTES,
            has_unflushed_input: false,
            must_end_deferral: false,
            other_input_at: None,
        }
    }

    /// Clears what was waiting for the next flush.
    #[inline]
    pub(super) fn reset_after_flush(&mut self) {
        self.has_unflushed_input = false;
        self.must_end_deferral = false;
    }

    /// Whether another connection has had input recently.
    fn has_others(&self, now: Duration) -> bool {
        self.other_input_at
            .is_some_and(|at| now < at + SLICING_TIME)
    }

    /// Decides whether a connection counts as a bulk connection, after an input of so many bytes.
    /// Also notes when an ordinary connection last had input.
    #[inline]
    pub(super) fn classify(&mut self, load: &mut Load, bytes: usize, now: Duration) {
        if bytes >= self.large_bytes {
            load.bulk_inputs = SMALL_INPUTS_MAX;
        } else if load.is_bulk() {
            load.bulk_inputs -= 1;
        } else {
            self.other_input_at = Some(now);
        }
    }
}

impl<T: Transport> Server<T> {
    /// Lowers the size of bulk input.
    #[cfg(test)]
    pub(crate) fn set_bulk_bytes(&mut self, bytes: usize) {
        self.bulk.large_bytes = bytes;
        self.broker.store_mut().defer_small_appends();
    }

    /// Takes input from bulk connections, round robin.
    pub(super) fn serve_bulk_queue(&mut self) {
        if self.broker.is_syncing_deferred() {
            return;
        }
        let slice = self.slice_bytes();
        // A unit of work is one byte processed, so the slice serves as both limits: on the work of
        // all bulk connections together, which is checked after each, and on the bytes that each
        // one reads.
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

    /// The amount of bulk input after which this turn serves no further bulk connection.
    fn slice_bytes(&self) -> usize {
        if !self.bulk.has_others(self.now.mono) {
            // Nobody is delayed, so only the limits of an ordinary input phase apply.
            return self.phase_work;
        }
        let smallest = READ_BYTES.max(self.limits.read_budget / SLICES_PER_BUDGET);
        let turn_time = self.clock.mono().saturating_sub(self.now.mono);
        let earned = turn_time.as_nanos() * EARNED_BYTES_PER_MS / 1_000_000;
        let earned = usize::try_from(earned).unwrap_or(usize::MAX);
        earned.max(smallest).min(self.phase_work)
    }

    /// The end of a background sync does not wake poll, so the loop would notice it up to
    /// [`SYNC_POLL`] late. If nobody else needs the loop, this waits for the sync itself instead.
    /// Returns the timeout that is left for poll.
    #[inline]
    pub(in crate::net) fn wait_for_bulk_sync(
        &mut self,
        timeout: Option<Duration>,
    ) -> Option<Duration> {
        if !self.broker.is_syncing_deferred() {
            return timeout;
        }
        let has_earlier_work = timeout.is_some_and(|timeout| timeout < SYNC_POLL);
        if has_earlier_work || self.bulk.has_others(self.now.mono) {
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
