//! The turn's part in security: limits for peers that must still log in, the end of pauses, and policy changes on open connections.

use std::collections::{BinaryHeap, HashSet};
use std::path::Path;
use std::time::Duration;

use crate::api::Now;
use crate::fs::Fs;
use crate::net::connection::Stage;
use crate::net::socket::Peer;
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
        let deadline = (now.mono + LOGIN_TIMEOUT, connection.session.id());
        self.unauthenticated.push_back(deadline);
        self.table.attend(slot);
    }

    /// Runs before waiting readers get records, so that none gets any after its permission is revoked.
    pub(super) fn enforce_security(&mut self) {
        if self.broker.take_policy_change() {
            self.recheck_all();
        }
        while let Some(id) = self.broker.next_unpaused(self.now) {
            if let Some((slot, connection)) = self.table.find(id) {
                connection.session.resume_after(Event::Unpause);
                self.tails.note_sent(connection);
                self.table.attend(slot);
            }
        }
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
            if self.stalled.is_due(self.now.mono) {
                log::warn!(
                    "peer={} is disconnected: peers without a login exceed their share of --max-memory-bytes",
                    connection.peer
                );
            }
            connection.end_now(&mut self.buffer);
            self.table.attend(slot);
            excess = excess.saturating_sub(bytes);
        }
    }

    fn recheck_all(&mut self) {
        let listed: HashSet<_> = self.unauthenticated.iter().map(|(_, id)| *id).collect();
        let turn = &mut Turn {
            gate: self.broker.gate(self.now),
            clock: &*self.clock,
            work: Budget::new(work::PHASE),
            shared: &mut self.shared,
        };
        let deadline = self.now.mono + LOGIN_TIMEOUT;
        self.table.update_all(|connection, _| {
            let session = &mut connection.session;
            session.recheck(turn);
            if session.needs_login(&mut turn.gate) && !listed.contains(&session.id()) {
                self.unauthenticated.push_back((deadline, session.id()));
            }
        });
    }

    fn drop_unauthenticated(&mut self) {
        let (queue, gate) = (&mut self.unauthenticated, &mut self.broker.gate(self.now));
        if queue.len() > UNAUTHENTICATED_MAX {
            queue.retain(|(_, id)| {
                self.table
                    .find(*id)
                    .is_some_and(|(_, connection)| connection.session.needs_login(gate))
            });
        }
        while let Some(&(deadline, id)) = queue.front() {
            if let Some((slot, connection)) = self.table.find(id)
                && connection.session.needs_login(gate)
            {
                if deadline > self.now.mono && queue.len() <= UNAUTHENTICATED_MAX {
                    break;
                }
                connection.end_now(&mut self.buffer);
                self.table.attend(slot);
            }
            queue.pop_front();
        }
    }
}
