//! The flush phase, and the broker's central promise: no response overtakes its sync.
//!
//! The broker's flush writes the appends, and syncs them as `--fsync` says, in their segments or
//! through the journal (`broker/write/flush.rs`). Only then does an append have a result, and only
//! then can readers see it. This file decides when each response may follow, by three rules.
//!
//! # Rule 1: the response to an append does not exist before its flush
//!
//! The request stays pending in its session, and the connection waits in the `flush` queue. After
//! the flush, [`Server::respond_after_flush`] has the session encode the result.
//!
//! # Rule 2: a bulk connection waits until no append is deferred
//!
//! A *bulk* connection sends a lot at once, as a backfill does (`bulk.rs`), and syncing its appends
//! would delay every other client. So the broker may *defer* them: it leaves them out of the next
//! flushes, and syncs them in the background (`broker/write/deferred.rs`). They have no result yet,
//! so the connection waits in the `deferred_flush` queue, which rule 1 does not look at. Some turns
//! later, one flush takes all deferred appends, which *ends the deferral*. [`Server::flush_broker`]
//! then moves the connections to the `flush` queue, and rule 1 applies.
//!
//! # Rule 3: other output waits for its turn's flush
//!
//! Other requests encode their response at once, but it may confirm or show a change that is not
//! yet durable. Usually the order of the phases is enough, because output follows the flush. On a
//! slow disk, however, the loop also sends before the sync (`slow_disk.rs`), and must know which
//! output is safe. Two counters tell it:
//!
//! - `Shared::completed_flushes` counts the flushes. [`Server::release_output`] raises it.
//! - A request stamps its session with the number of the next flush, as `required_flushes`.
//!
//! A session's output is *released* once the first number has reached the second. Some requests
//! that change nothing and show only published state leave no stamp, so their responses can leave
//! before the sync. They have `Profile::is_independent` set (`session/request.rs`).

use crate::broker::Deferral;
use crate::fs::Fs;
use crate::net::transport::Transport;
use crate::session::Turn;
use crate::work::Budget;

use super::Server;

impl<F: Fs, T: Transport> Server<F, T> {
    /// Runs the broker's flush, which makes the appends durable, except for bulk appends that stay
    /// deferred.
    #[inline]
    pub(super) fn flush_broker(&mut self) {
        self.broker.flush_deferring(self.deferral(), &*self.clock);
        self.must_end_deferral = false;
        self.bulk.has_unflushed_input = false;
        if !self.broker.has_deferred() {
            while let Some(slot) = self.table.queues.deferred_flush.pop() {
                // Its session awaits a flush, and it has just left `deferred_flush`. So this puts
                // it into the `flush` queue.
                self.table.enqueue(slot);
            }
        }
    }

    /// Rule 1: lets the requests that waited for the flush encode their results. If a request needs
    /// a further flush, its connection joins the queue again, for the next turn.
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

    /// Rule 2: puts a connection that awaits a flush after bulk input into the `deferred_flush`
    /// queue. In two cases it cannot wait there for long, and the next flush must end the deferral:
    ///
    /// - It has stopped being a bulk connection, so it is due a prompt response like any other.
    /// - It awaits more than the results of appends, such as that of an offset commit. A commit is
    ///   never deferred, and the broker keeps no result for it. The session infers the result from
    ///   the broker's state after the flush, which a later turn may change.
    pub(super) fn defer_responses(&mut self, slot: usize) {
        let Some(connection) = self.table.get(slot) else {
            return;
        };
        self.must_end_deferral |=
            !connection.load.is_bulk() || !connection.session.awaits_only_appends();
        // It is in the `flush` queue already if a request began to wait for the next flush during
        // this turn's flush or wakeups. It can stay there without breaking rule 2: an append never
        // begins to wait in those phases, so this is the second case, and the deferral ends.
        if !self.table.queues.flush.contains(slot) {
            self.table.queues.deferred_flush.push(slot);
        }
    }

    /// What this flush may do with deferred appends.
    fn deferral(&self) -> Deferral {
        if !self.broker.has_deferred() || self.must_end_deferral || self.stop.is_some() {
            // `End` is the ordinary flush, which takes every append.
            Deferral::End
        } else if self.table.queues.bulk_input.is_empty() || self.is_tick_due() {
            // No more bulk input is ready, or background work waits for the deferral to end.
            Deferral::Sync
        } else {
            // More bulk input is ready, and can share the sync.
            Deferral::Gather
        }
    }

    /// Rule 3: counts this turn's flush, which releases the output of all requests so far.
    ///
    /// It runs after the wakeups rather than right after the flush. Encoding a response or waking a
    /// session can stamp it too, and that output belongs to this turn. No request runs from here
    /// until the output phase is over. Appends that are still deferred do not matter: they are
    /// unpublished, and have no response yet.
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
