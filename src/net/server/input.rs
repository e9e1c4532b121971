//! The input phase: which connections are read in a turn, and in which order.

use crate::fs::Fs;
use crate::net::load::Cost;
use crate::net::transport::Transport;
use crate::session::Turn;
use crate::work::Budget;

use super::Server;

/// An input is light if it takes less than this fraction of a phase's work.
const LIGHT_SHARE: usize = 32;

impl<F: Fs, T: Transport> Server<F, T> {
    /// Serves each queued connection once, round robin, until the phase's budget is spent. A
    /// connection with more input joins the queue again, for the next turn.
    pub(super) fn serve_input_queue(&mut self) {
        let budget = Budget::new(self.phase_work);
        let mut unserved = self.table.queues.input.len();
        while unserved > 0
            && !budget.is_spent()
            && let Some(slot) = self.table.queues.input.pop()
        {
            self.serve(slot);
            unserved -= 1;
        }
        if unserved > 0 {
            self.serve_light(unserved);
        }
    }

    /// Gives a second budget to the light ones among the first `unserved` connections of the queue,
    /// and what is left of it to those that were never served. Each group is served from the back of the
    /// queue, so that its newest wait neither for heavy connections nor for an earlier burst.
    fn serve_light(&mut self, mut unserved: usize) {
        let budget = Budget::new(self.phase_work);
        for cost in [Cost::Light, Cost::Unknown] {
            let mut end = unserved;
            while !budget.is_spent()
                && let Some(position) = self.last_queued(end, cost)
                && let Some(slot) = self.table.queues.input.pop_at(position)
            {
                self.serve(slot);
                end = position;
                unserved -= 1;
            }
        }
    }

    /// The last position before `end` in the input queue whose connection has that cost.
    fn last_queued(&self, end: usize, cost: Cost) -> Option<usize> {
        self.table.queues.input.iter().take(end).rposition(|&slot| {
            let connection = self.table.get(slot);
            connection.is_some_and(|connection| connection.load.last_input == cost)
        })
    }

    /// Reads from one connection and executes its requests, with up to half of a phase's budget.
    pub(super) fn serve(&mut self, slot: usize) {
        let Some((connection, memory)) = self.table.get_with_memory(slot) else {
            return;
        };
        // This input may change the class, but the old one decides whether its appends are deferred.
        let was_bulk = connection.load.is_bulk();
        let pending_bytes = connection.session.input().pending().len();
        let light = Budget::new(self.phase_work / LIGHT_SHARE);
        let mut turn = Turn {
            gate: self.broker.gate(self.now),
            clock: &*self.clock,
            work: Budget::new(self.phase_work.div_ceil(2)),
            shared: &mut self.shared,
        };
        connection.limit_responses(memory);
        self.buffer.received_bytes = 0;
        // Also for plaintext: it only rations handshakes, and calls `Connection::read_input`.
        self.tls
            .read_input(connection, &mut self.buffer, memory, &mut turn);

        let bytes = pending_bytes + self.buffer.received_bytes;
        self.bulk
            .classify(&mut connection.load, bytes, self.now.mono);
        connection.load.last_input = if light.is_spent() {
            Cost::Heavy
        } else {
            Cost::Light
        };

        connection.queue_for_response_memory(memory);
        // Memory that was granted for a response is kept only while that response is awaited.
        if !connection.session.is_waiting() {
            connection.account.end_response_grant();
        }
        if !connection.session.awaits_flush() {
            self.shared.recycle_outbox(&mut connection.session);
        } else if was_bulk {
            self.defer_responses(slot);
        }
        self.table.reschedule(slot);
    }
}
