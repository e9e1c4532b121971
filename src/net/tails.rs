//! Schedules the sessions that the broker wakes: waiting requests and streams.
//!
//! Waking many goes in slices: a turn hands out so much, and the rest waits for the next turn.

#![forbid(unsafe_code)]

use std::collections::VecDeque;

use crate::api::{ConnectionId, Now};
use crate::broker::Broker;
use crate::clock::Clock;
use crate::fs::Fs;
use crate::session::{Shared, Turn, Woken};
use crate::work;

use super::connection::{Connection, Stage};
use super::table::Table;
use super::transport::Transport;
use super::underway::Underway;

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

    /// Resumes a reader that waited for memory.
    pub(super) fn retry(&mut self, id: ConnectionId) {
        self.pending.push_back(id);
    }

    /// Looks at a tail of which some was sent: at half the limit it goes on.
    pub(super) fn note_sent(&mut self, connection: &mut Connection<impl Fs, impl Transport>) {
        if connection.is_held && connection.session.releases_stream() {
            connection.is_held = false;
            self.pending.push_back(connection.session.id());
        }
    }

    /// One turn's slice: hands out what is there.
    pub(super) fn hand_out<F: Fs>(
        &mut self,
        broker: &mut Broker<F>,
        table: &mut Table<F, impl Transport>,
        underway: &mut Underway,
        shared: &mut Shared,
        (clock, now): (&dyn Clock, Now),
    ) {
        let mut wake =
            |id, broker: &mut Broker<F>, budget: &mut Budget, pending: &mut VecDeque<_>| {
                let Some((slot, connection, memory)) = table.find_with_memory(id) else {
                    return;
                };
                // It may have got its response since it was queued, and then needs no memory.
                if connection.session.is_waiting() {
                    connection.limit_responses(memory);
                    if wake_session(connection, broker, shared, (clock, now), budget)
                        == Woken::HasMore
                    {
                        pending.push_back(id);
                    }
                    connection.queue_if_limited(memory);
                    connection
                        .session
                        .outbox()
                        .release(&mut shared.spare_buffers);
                }
                connection.account.end_grant();
                underway.note_owed(connection, now.mono);
                table.attend(slot);
            };
        // Each kind has its own budget: tails that are far behind must not keep a long poll from its deadline.
        let mut budget = Budget::of_turn();
        let behind = self.pending.len();
        self.is_unfinished = true;
        while !budget.is_spent() {
            let Some(id) = broker.next_ready(now) else {
                self.is_unfinished = false;
                break;
            };
            wake(id, broker, &mut budget, &mut self.pending);
        }
        let mut budget = Budget::of_turn();
        for _ in 0..behind {
            // The rest keep their places, so that each gets its turn.
            let Some(id) = self.pending.pop_front_if(|_| !budget.is_spent()) else {
                break;
            };
            wake(id, broker, &mut budget, &mut self.pending);
        }
        shared.tail_lines.end_turn();
    }
}

/// Wakes a session until it waits again, or the budget is spent.
fn wake_session<F: Fs>(
    connection: &mut Connection<F, impl Transport>,
    broker: &mut Broker<F>,
    shared: &mut Shared,
    (clock, now): (&dyn Clock, Now),
    budget: &mut Budget,
) -> Woken {
    let session = &mut connection.session;
    while session.is_waiting() && connection.stage == Stage::Serving {
        // A consumer learns of a change of its partitions even while it gets no records.
        let is_held = session.holds_stream(&mut broker.gate(now));
        if (is_held || session.needs_memory()) && !broker.has_notice(session.id()) {
            connection.is_held |= is_held;
            break;
        }
        if budget.is_spent() {
            return Woken::HasMore;
        }
        let before = session.backlog();
        let woken = session.wake(&mut Turn {
            gate: broker.gate(now),
            clock,
            work: budget.work,
            shared,
        });
        budget.spend(session.backlog() - before);
        if woken == Woken::Waits {
            break;
        }
    }
    Woken::Waits
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
