//! The flush phase, and the broker's central promise: no response overtakes its sync.
//!
//! The broker's flush writes the appends, and syncs them as `--fsync` says, in their segments or
//! through the journal (`broker/write/flush.rs`). Only then does an append have a result, and only
//! then can readers see it. This file decides when each response may follow, by three rules:
//!
//! 1. **The response to an append does not exist before its flush.** The request stays pending in
//!    its session, and the connection waits in the `flush` queue. [`Server::respond_after_flush`]
//!    then has the session encode the result.
//! 2. **A bulk connection waits until no append is deferred.** The broker may take several turns to
//!    sync bulk appends in the background (`broker/write/deferred.rs`). Meanwhile the connection
//!    waits in the `deferred_flush` queue. [`Server::flush_broker`] moves it to the `flush` queue.
//! 3. **Other output waits for its turn's flush,** because it may confirm or show a change that is
//!    not yet durable. Some requests that change nothing and show only published state are exempt: on a
//!    slow disk, their responses leave before the sync ([`Server::may_send_early`]). The protocols
//!    mark them with `Profile::independent` (`session/request.rs`).

use crate::broker::Deferral;
use crate::fs::Fs;
use crate::net::transport::Transport;
use crate::session::Turn;
use crate::work::Budget;

use super::Server;

impl<F: Fs, T: Transport> Server<F, T> {
    /// Makes the appends durable, except for bulk appends that stay deferred.
    #[inline]
    pub(super) fn flush_broker(&mut self) {
        self.broker.flush_deferring(self.deferral(), &*self.clock);
        self.must_end_deferral = false;
        self.bulk.has_unflushed_input = false;
        if !self.broker.has_deferred() {
            while let Some(slot) = self.table.queues.deferred_flush.pop() {
                self.table.enqueue(slot);
            }
        }
    }

    /// Rule 1: lets the requests that waited for the flush encode their results. A request that
    /// must wait again is left for the next flush.
    pub(super) fn respond_after_flush(&mut self) {
        let mut turn = Turn {
            gate: self.broker.gate(self.now),
            clock: &*self.clock,
            work: Budget::new(self.phase_work),
            shared: &mut self.shared,
        };
        for _ in 0..self.table.queues.flush.len() {
            if let Some(slot) = self.table.queues.flush.pop()
                && let Some(connection) = self.table.get_mut(slot)
            {
                connection.session.flushed(&mut turn);
                self.table.reschedule(slot);
            }
        }
    }

    /// Rule 2: keeps a connection out of the `flush` queue after it has taken bulk input.
    pub(super) fn defer_responses(&mut self, slot: usize) {
        let Some(connection) = self.table.get(slot) else {
            return;
        };
        // The next flush must end the deferral if the connection is no longer a bulk connection, or
        // needs more than the results of its appends. Other results, such as a commit's, can be read
        // only in the turn of their flush.
        self.must_end_deferral |=
            !connection.load.is_bulk() || !connection.session.awaits_only_appends();
        // A request that the last flush left waiting keeps its place for the next one.
        if !self.table.queues.flush.contains(slot) {
            self.table.queues.deferred_flush.push(slot);
        }
    }

    /// What this flush may do with bulk appends.
    fn deferral(&self) -> Deferral {
        if !self.broker.has_deferred() || self.must_end_deferral || self.stop.is_some() {
            Deferral::End
        } else if self.table.queues.bulk_input.is_empty() || self.is_tick_due() {
            // No more are coming, or background work waits for them.
            Deferral::Sync
        } else {
            Deferral::Gather
        }
    }

    /// Rule 3: releases the output of all requests so far. It follows the flush and the wakeups,
    /// after which no request runs until the output phase is over. Appends that are still deferred
    /// do not matter here: they are unpublished, and have no response yet.
    pub(super) fn release_output(&mut self) {
        self.shared.completed_flushes += 1;
    }

    /// Rule 3: whether the connection's output relies on no flush that is still to come. Every send
    /// requires this. In the output phase, it holds for all connections.
    pub(super) fn is_output_released(&self, slot: usize) -> bool {
        self.table.get(slot).is_some_and(|connection| {
            connection.session.required_flushes() <= self.shared.completed_flushes
        })
    }

    /// Whether the connection's output may be sent ahead of the output phase. It must be released,
    /// and sending it must neither end the connection nor commit `ack=auto` offsets.
    pub(super) fn may_send_early(&self, slot: usize) -> bool {
        let connection = self.table.get(slot);
        self.is_output_released(slot)
            && connection.is_some_and(|it| {
                !it.session.is_finished() && !it.session.has_pending_auto_commits()
            })
    }
}
