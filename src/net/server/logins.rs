//! The turn's part in security: limits for peers that must still log in, the end of pauses, and policy changes on open connections.

use std::collections::BinaryHeap;
use std::path::Path;
use std::time::Duration;

use crate::api::{ConnectionId, Now};
use crate::fs::Fs;
use crate::net::connection::Stage;
use crate::net::socket::Peer;
use crate::net::table::Table;
use crate::net::transport::Transport;
use crate::session::{Event, Turn};
use crate::work::{self, Budget};

use super::Server;

/// How long a peer may take to log in.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_mins(1);

/// With more peers that have not logged in, the oldest are dropped.
const UNAUTHENTICATED_MAX: usize = 1024;

impl<F: Fs, T: Transport> Server<F, T> {
    /// Adds a connection of the control socket. Connection limits do not apply, so that an operator can always remove a user.
    pub(crate) fn connect_control(&mut self, transport: T, now: Now) {
        let peer = Peer::Unix(Path::new("@control").into());
        let (slot, connection) = self
            .table
            .insert(transport, peer, self.limits.max_backlog_bytes);
        connection.session.set_control();
        self.login_deadlines.push(connection.session.id(), now.mono);
        self.table.reschedule(slot);
    }

    /// Applies a changed policy to the open connections.
    #[inline]
    pub(super) fn apply_policy_change(&mut self) {
        if self.broker.take_policy_change() {
            self.recheck_all();
        }
    }

    /// Resumes the connections whose wait for a quota, a password check or an injected delay is
    /// over.
    #[inline]
    pub(super) fn end_pauses(&mut self) {
        while let Some(id) = self.broker.next_unpaused(self.now) {
            if let Some((slot, connection)) = self.table.find(id) {
                connection.session.resume_after(Event::Unpause);
                self.wakeups.try_resume_stream(connection);
                self.table.reschedule(slot);
            }
        }
    }

    /// Disconnects peers without a login that take too long, are too many, or hold too much memory.
    #[inline]
    pub(super) fn limit_unauthenticated(&mut self) {
        self.drop_unauthenticated();
        self.limit_unauthenticated_memory();
    }

    /// Above their share of memory, disconnects the peers without a login that hold the most.
    fn limit_unauthenticated_memory(&mut self) {
        let mut excess = self.table.memory.unauthenticated_excess();
        if excess == 0 {
            return;
        }
        let mut holders = BinaryHeap::new();
        for (slot, connection) in self.table.connections() {
            match connection.account.unauthenticated {
                bytes if connection.stage == Stage::Dead => excess = excess.saturating_sub(bytes),
                0 => {}
                bytes => holders.push((bytes, slot)),
            }
        }
        while excess > 0
            && let Some((bytes, slot)) = holders.pop()
            && let Some(connection) = self.table.get_mut(slot)
        {
            if self.evictions.warnings.is_due(self.now.mono) {
                log::warn!(
                    "peer={} is disconnected: peers without a login exceed their share of --max-memory-bytes",
                    connection.peer
                );
            }
            connection.discard_input_and_abort(&mut self.buffer);
            self.table.reschedule(slot);
            excess = excess.saturating_sub(bytes);
        }
    }

    fn recheck_all(&mut self) {
        let turn = &mut Turn {
            gate: self.broker.gate(self.now),
            clock: &*self.clock,
            work: Budget::new(work::PHASE),
            shared: &mut self.shared,
        };
        self.table.update_all(|connection, _| {
            let session = &mut connection.session;
            session.recheck(turn);
            if session.needs_login(&mut turn.gate) {
                self.login_deadlines.push(session.id(), self.now.mono);
            }
        });
    }

    /// Disconnects the peers whose login is overdue, and the oldest ones while too many must log
    /// in.
    fn drop_unauthenticated(&mut self) {
        let (queue, table) = (&mut self.login_deadlines, &mut self.table);
        let gate = &mut self.broker.gate(self.now);
        let mut needs_login = |table: &mut Table<F, T>, id: ConnectionId| {
            let found = table.find(id);
            found.is_some_and(|(_, connection)| connection.session.needs_login(gate))
        };
        if queue.len() > UNAUTHENTICATED_MAX {
            queue.retain(|id| needs_login(table, id));
        }
        loop {
            let is_over_limit = queue.len() > UNAUTHENTICATED_MAX;
            let Some(id) = queue.pop_if(|deadline, id| {
                is_over_limit || deadline <= self.now.mono || !needs_login(table, id)
            }) else {
                break;
            };
            if needs_login(table, id)
                && let Some((slot, connection)) = table.find(id)
            {
                connection.discard_input_and_abort(&mut self.buffer);
                table.reschedule(slot);
            }
        }
    }
}
