//! Runs the sessions that the broker wakes: long polls, other waiting requests, and streams.
//!
//! A stream is a TAIL or a CONSUME. Many sessions can wake at once, so each turn has a budget for
//! them, and the rest wait for the next turn.

use std::collections::VecDeque;

use crate::api::ConnectionId;
use crate::fs::Fs;
use crate::net::connection::{Connection, Stage};
use crate::net::transport::Transport;
use crate::session::{Turn, Woken};
use crate::work;

use super::Server;

/// The most responses and stream events of one budget.
const EVENTS_PER_TURN: usize = 512;

/// About the most bytes of one budget.
const BYTES_PER_TURN: u64 = 512 * 1024;

#[derive(Debug, Default)]
pub(super) struct Wakeups {
    /// The sessions that were woken before, but had to wait for a budget, for memory or for their
    /// peer.
    retries: VecDeque<ConnectionId>,
    /// Whether the broker may have more sessions to wake.
    broker_has_more: bool,
}

/// What wakeups may still produce in this turn.
#[derive(Debug)]
struct WakeBudget {
    events: usize,
    work: work::Budget,
    bytes: u64,
}

impl WakeBudget {
    fn of_turn() -> Self {
        Self {
            events: EVENTS_PER_TURN,
            work: work::Budget::new(work::PHASE),
            bytes: BYTES_PER_TURN,
        }
    }

    fn is_spent(&self) -> bool {
        self.events == 0 || self.bytes == 0 || self.work.is_spent()
    }

    fn spend(&mut self, bytes: u64) {
        self.events = self.events.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

impl Wakeups {
    /// Whether the next turn has sessions to wake.
    pub(super) fn has_work(&self) -> bool {
        self.broker_has_more || !self.retries.is_empty()
    }

    /// Wakes a session again that waited for memory or for the next budget.
    pub(super) fn retry(&mut self, id: ConnectionId) {
        self.retries.push_back(id);
    }

    /// Wakes a paused stream again, once its backlog has fallen to half the limit.
    pub(super) fn try_resume_stream(
        &mut self,
        connection: &mut Connection<impl Fs, impl Transport>,
    ) {
        if connection.is_stream_paused && connection.session.can_resume_stream() {
            connection.is_stream_paused = false;
            self.retries.push_back(connection.session.id());
        }
    }
}

impl<F: Fs, T: Transport> Server<F, T> {
    /// Wakes the sessions that the broker names, then the retries of earlier turns.
    pub(super) fn wake_sessions(&mut self) {
        // Each kind has its own budget: lagging streams must not make a long poll miss its
        // deadline.
        let mut budget = WakeBudget::of_turn();
        let earlier = self.wakeups.retries.len();
        self.wakeups.broker_has_more = true;
        while !budget.is_spent() {
            let Some(id) = self.broker.next_ready(self.now) else {
                self.wakeups.broker_has_more = false;
                break;
            };
            self.wake(id, &mut budget);
        }
        let mut budget = WakeBudget::of_turn();
        for _ in 0..earlier {
            // The rest keep their places, so that each gets its turn.
            let Some(id) = self.wakeups.retries.pop_front_if(|_| !budget.is_spent()) else {
                break;
            };
            self.wake(id, &mut budget);
        }
        self.shared.tail_lines.end_turn();
    }

    /// Wakes a session until it waits again, or the budget is spent.
    fn wake(&mut self, id: ConnectionId, budget: &mut WakeBudget) {
        let Some((slot, connection, memory)) = self.table.find_with_memory(id) else {
            return;
        };
        // It may have got its response since it was queued, and then needs no memory.
        if connection.session.is_waiting() {
            connection.limit_responses(memory);
            let session = &mut connection.session;
            while session.is_waiting() && connection.stage == Stage::Open {
                // A consumer learns of a change of its partitions even while it gets no records.
                // A stream pauses while its peer has too much unread output, or is over its quota.
                let is_paused = session.must_pause_stream(&mut self.broker.gate(self.now));
                if (is_paused || session.is_blocked_on_memory()) && !self.broker.has_notice(id) {
                    connection.is_stream_paused |= is_paused;
                    break;
                }
                if budget.is_spent() {
                    self.wakeups.retry(id);
                    break;
                }
                let before = session.backlog();
                let woken = session.wake(&mut Turn {
                    gate: self.broker.gate(self.now),
                    clock: &*self.clock,
                    work: budget.work,
                    shared: &mut self.shared,
                });
                budget.spend(session.backlog() - before);
                if woken == Woken::Waits {
                    break;
                }
            }
            connection.queue_for_response_memory(memory);
            self.shared.recycle_outbox(&mut connection.session);
        }
        connection.account.end_response_grant();
        self.delivery
            .watch_auto_commits(&mut self.table, slot, self.now.mono);
        self.table.reschedule(slot);
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
