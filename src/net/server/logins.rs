//! The turn's part in security: limits for peers that must still log in, the end of pauses, and policy changes on open connections.

use std::collections::{BinaryHeap, HashSet, VecDeque};
use std::path::Path;
use std::time::Duration;

use crate::api::{ConnectionId, Now};
use crate::fs::Fs;
use crate::net::connection::Stage;
use crate::net::socket::Peer;
use crate::net::transport::Transport;
use crate::session::{Event, Turn};
use crate::work::{self, Budget};

use super::Server;

/// How long a peer may take to log in.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(1);

/// With more peers that have not logged in, the oldest are dropped.
const UNAUTHENTICATED_MAX: usize = 1024;

/// Connections that had not logged in when last seen, by deadline.
#[derive(Debug, Default)]
pub(super) struct Unauthenticated(VecDeque<(Duration, ConnectionId)>);

impl Unauthenticated {
    pub(super) fn add(&mut self, id: ConnectionId, now: Now) {
        self.0.push_back((now.mono + LOGIN_TIMEOUT, id));
    }

    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.0.front().map(|(at, _)| *at)
    }
}

impl<F: Fs, T: Transport> Server<F, T> {
    /// Adds a connection of the control socket. Connection limits do not apply, so that an operator can always remove a user.
    pub(crate) fn connect_control(&mut self, transport: T, now: Now) {
        let peer = Peer::Unix(Path::new("@control").into());
        let (slot, connection) = self
            .table
            .insert(transport, peer, self.limits.max_backlog_bytes);
        connection.session.set_control();
        self.unauthenticated.add(connection.session.id(), now);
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
        for slot in self.table.slots() {
            match self.table.get_mut(slot) {
                Some(gone) if gone.stage == Stage::Dead => {
                    excess = excess.saturating_sub(gone.account.unauthenticated);
                }
                Some(connection) if connection.account.unauthenticated > 0 => {
                    holders.push((connection.account.unauthenticated, slot));
                }
                _ => {}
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
        let listed: HashSet<_> = self.unauthenticated.0.iter().map(|(_, id)| *id).collect();
        let turn = &mut Turn {
            gate: self.broker.gate(self.now),
            clock: &*self.clock,
            work: Budget::new(work::PHASE),
            shared: &mut self.shared,
        };
        for slot in self.table.slots() {
            if let Some(connection) = self.table.get_mut(slot) {
                let session = &mut connection.session;
                session.recheck(turn);
                if session.needs_login(&mut turn.gate) && !listed.contains(&session.id()) {
                    self.unauthenticated.add(session.id(), self.now);
                }
                self.table.attend(slot);
            }
        }
    }

    fn drop_unauthenticated(&mut self) {
        let (queue, gate) = (&mut self.unauthenticated.0, &mut self.broker.gate(self.now));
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
