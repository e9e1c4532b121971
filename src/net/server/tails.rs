//! Schedules the sessions that the broker wakes: waiting requests and streams.
//!
//! Waking many goes in slices: a turn hands out so much, and the rest waits for the next turn.

use std::collections::VecDeque;

use crate::api::ConnectionId;
use crate::fs::Fs;
use crate::net::connection::{Connection, Stage};
use crate::net::transport::Transport;
use crate::session::{Turn, Woken};
use crate::work;

use super::Server;

/// How many answers and events are handed out in one turn at most: to those that wake, and as many to those that a budget stopped or that were
/// held.
const EVENTS_PER_TURN: usize = 512;

/// About how many bytes of them.
const BYTES_PER_TURN: u64 = 512 * 1024;

/// Sessions that have something to get.
#[derive(Debug, Default)]
pub(super) struct Tails {
    /// Those that a budget stopped.
    pending: VecDeque<ConnectionId>,
    /// Whether the broker may know of more that are ready.
    is_unfinished: bool,
}

/// What a turn may still hand out.
#[derive(Debug)]
struct Budget {
    events: usize,
    work: work::Budget,
    bytes: u64,
}

impl Budget {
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

impl Tails {
    /// Whether a budget stopped the last slice.
    pub(super) fn is_unfinished(&self) -> bool {
        self.is_unfinished || !self.pending.is_empty()
    }

    /// Wakes a session again that waited for memory or for the next budget.
    pub(super) fn retry(&mut self, id: ConnectionId) {
        self.pending.push_back(id);
    }

    /// Looks at a tail of which some was sent: at half the limit it goes on.
    pub(super) fn note_sent(&mut self, connection: &mut Connection<impl Fs, impl Transport>) {
        if connection.is_stream_paused && connection.session.releases_stream() {
            connection.is_stream_paused = false;
            self.pending.push_back(connection.session.id());
        }
    }
}

impl<F: Fs, T: Transport> Server<F, T> {
    /// Wakes the sessions that the broker names, then those that a budget stopped earlier.
    pub(super) fn wake_sessions(&mut self) {
        // Each kind has its own budget: tails that are far behind must not keep a long poll from its deadline.
        let mut budget = Budget::of_turn();
        let behind = self.tails.pending.len();
        self.tails.is_unfinished = true;
        while !budget.is_spent() {
            let Some(id) = self.broker.next_ready(self.now) else {
                self.tails.is_unfinished = false;
                break;
            };
            self.wake(id, &mut budget);
        }
        let mut budget = Budget::of_turn();
        for _ in 0..behind {
            // The rest keep their places, so that each gets its turn.
            let Some(id) = self.tails.pending.pop_front_if(|_| !budget.is_spent()) else {
                break;
            };
            self.wake(id, &mut budget);
        }
        self.shared.tail_lines.end_turn();
    }

    /// Wakes a session until it waits again, or the budget is spent.
    fn wake(&mut self, id: ConnectionId, budget: &mut Budget) {
        let Some((slot, connection, memory)) = self.table.find_with_memory(id) else {
            return;
        };
        // It may have got its response since it was queued, and then needs no memory.
        if connection.session.is_waiting() {
            connection.limit_responses(memory);
            let session = &mut connection.session;
            while session.is_waiting() && connection.stage == Stage::Serving {
                // A consumer learns of a change of its partitions even while it gets no records.
                let is_held = session.holds_stream(&mut self.broker.gate(self.now));
                if (is_held || session.needs_memory()) && !self.broker.has_notice(id) {
                    connection.is_stream_paused |= is_held;
                    break;
                }
                if budget.is_spent() {
                    self.tails.retry(id);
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
            connection.queue_if_limited(memory);
            self.shared.recycle(&mut connection.session);
        }
        connection.account.end_grant();
        self.delivery
            .watch_auto_commits(&mut self.table, slot, self.now.mono);
        self.table.reschedule(slot);
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
