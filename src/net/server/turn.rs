//! One turn of the loop: every step, in its order.
//!
//! 1. **Poll** until the next deadline (`timers.rs`), or not at all if work is left.
//! 2. **Now:** read both clocks, once.
//! 3. **Input:** accept, read, decode and execute.
//! 4. **Flush:** write and sync what was appended, and encode the responses that waited for that.
//! 5. **Complete:** wake long polls and streams, and run one slice of background work.
//! 6. **Output:** send, as far as sockets and budgets allow.
//! 7. **Close:** remove finished connections. Slots are freed only here, so no event of this turn
//!    can reach the next connection in a slot.
//! 8. **Work ahead:** while clients handle their responses, read and execute the requests of bulk
//!    connections, which a later turn flushes. Then verify old records for coming fetches.
//!
//! The event loop (`event_loop.rs`, or the simulation) polls, reads the clocks and accepts; the
//! rest is here. The flush precedes the output, so all clients of a turn share one sync, and no
//! response overtakes it (`flush.rs`). An error of one connection never ends the loop; only a
//! failed poll does.

use std::time::Duration;

use crate::api::Now;
use crate::fs::Fs;
use crate::net::transport::Transport;

use super::Server;

impl<F: Fs, T: Transport> Server<F, T> {
    /// Runs the turn up to the flush.
    ///
    /// On a slow disk it may return a pause, in which more requests can join the sync. The caller
    /// then sleeps for it, polls, and calls [`Server::resume_turn`] before [`Server::finish_turn`].
    #[inline]
    pub(crate) fn begin_turn(&mut self, now: Now) -> Option<Duration> {
        self.set_time(now);
        self.input();
        self.prepare_slow_flush(self.broker.slow_sync_time()?)
    }

    /// Runs the rest of the turn.
    #[inline]
    pub(crate) fn finish_turn(&mut self) {
        self.flush();
        self.complete();
        self.output();
        self.close();
        self.work_ahead();
        self.record_duration();
    }

    fn set_time(&mut self, now: Now) {
        self.now = now;
        // How long the process was stopped or the machine slept. No client times out for that.
        let absence = self.clock.absence();
        self.broker.note_absence(now, absence);
        self.broker.sample_history(now.mono);
        self.shared.paused = absence.paused;
    }

    fn input(&mut self) {
        let now = self.now;
        self.tls.check_expiry(&mut self.broker, now);
        self.tls.begin_turn(&mut self.table, now.mono);
        if self.refused_connections.next_deadline().is_some() {
            self.refused_connections.close_expired(&mut self.table, now);
        }
        self.broker
            .set_connections(self.table.active_count() as u64);
        self.delivery
            .auto_commit(&mut self.table, &mut self.broker, now);
        self.serve_input_queue();
    }

    fn flush(&mut self) {
        // A session cannot see the others, so a request for their list waits for the flush.
        self.shared
            .list_clients(self.table.active_count(), self.table.sessions());
        self.flush_broker();
        self.respond_after_flush();
        self.enforce_security();
    }

    fn complete(&mut self) {
        self.broker.wake_members();
        self.wake_sessions();
        self.release_output();
        // Background work waits for deferred appends, whose sync begins as soon as it is due.
        if self.is_tick_due() && !self.broker.has_deferred() {
            // Background work may sync too, and the responses need not wait for that.
            if self.broker.slow_sync_time().is_some() {
                self.early_output();
            }
            self.broker.tick(&*self.clock);
        }
        if self.broker.refusals_deadline().is_some() {
            // Logs the warnings about refused requests that were delayed until now.
            self.broker.log_missing(self.now.mono);
        }
        self.broker.end_turn();
    }

    fn output(&mut self) {
        self.retry_cold();
        self.send_output_queue();
        self.note_slow_flush_responded();
    }

    fn close(&mut self) {
        let now = self.now.mono;
        self.check_stalls();
        self.check_deleted_files();
        let is_stopping = self.stop.is_some();
        if self
            .delivery
            .close_lingering(&mut self.table, &mut self.buffer, now, is_stopping)
        {
            self.extend_stop();
        }
        self.delivery.drop_silent(&mut self.table, now);
        self.remove_dead();
        self.grant_memory();
    }

    fn work_ahead(&mut self) {
        // For the broker, this turn is over. Background work that it made due runs in the next one.
        self.broker_deadline = self.broker.next_deadline();
        if !self.table.queues.bulk_input.is_empty() {
            self.serve_bulk_queue();
        }
        // Verifies the old records that fetches will want next, unless a client would wait for
        // that.
        if self.broker.wants_check_ahead() && !self.table.has_work() {
            self.broker.check_ahead();
        }
    }

    /// Reports the turn's duration to the metrics, including pauses that the monotonic clock omits.
    fn record_duration(&mut self) {
        self.turn_end = self.clock.mono();
        let paused = self
            .clock
            .absence()
            .paused
            .saturating_sub(self.shared.paused);
        let duration = self.turn_end.saturating_sub(self.now.mono) + paused;
        self.broker.note_turn(duration);
    }
}
