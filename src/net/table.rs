//! The connections, and which of them have something to do.
//!
//! Nothing is scanned: whoever touched a connection calls [`Table::attend`], which puts it where its state belongs. The
//! readiness of sockets is edge-triggered, so a connection that is put nowhere is never heard of again until its peer acts.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;

use slab::Slab;

use crate::api::ConnectionId;
use crate::fs::Fs;
use crate::session::Session;
use crate::work::{self, Budget};

use super::connection::{Connection, Stage};
use super::memory::Memory;
use super::socket::Peer;
use super::transport::Transport;

/// The connections, and which of them have something to do.
#[derive(Debug)]
pub(super) struct Table<F: Fs, T> {
    slots: Slab<Connection<F, T>>,
    /// Connections that there ever were: what makes an id unique.
    tenants: u64,
    /// Connections that count against the limit.
    served: usize,
    /// The same for each address that has any.
    served_by_ip: HashMap<IpAddr, u32>,
    /// Those to take input from.
    ready: VecDeque<usize>,
    /// The same for bulk connections.
    bulk: VecDeque<usize>,
    /// Those that wait for the flush.
    flushing: VecDeque<usize>,
    /// Those to send to.
    owing: Vec<usize>,
    /// Those to remove; a slot may stand here twice.
    dead: VecDeque<usize>,
    pub(super) memory: Memory,
    /// Whether a connection may be waiting for the rest of a request that has a deadline.
    pub(super) has_partial_requests: bool,
}

/// An id's low bits are the slot, so that it is found at once; its high bits tell the slot's tenants apart.
const SLOT_BITS: u32 = 32;

impl<F: Fs, T: Transport> Table<F, T> {
    pub(super) fn new() -> Self {
        Self {
            slots: Slab::new(),
            tenants: 0,
            served: 0,
            served_by_ip: HashMap::new(),
            ready: VecDeque::new(),
            bulk: VecDeque::new(),
            flushing: VecDeque::new(),
            owing: Vec::new(),
            dead: VecDeque::new(),
            memory: Memory::default(),
            has_partial_requests: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// How many connections are served: those on their way out do not count.
    pub(super) fn served(&self) -> usize {
        self.served
    }

    pub(super) fn served_from(&self, ip: IpAddr) -> u32 {
        self.served_by_ip.get(&ip).copied().unwrap_or(0)
    }

    /// The slot that the next connection gets.
    pub(super) fn next_slot(&self) -> usize {
        self.slots.vacant_key()
    }

    /// Adds a connection with a new session, and returns it with its slot.
    pub(super) fn insert(
        &mut self,
        transport: T,
        peer: Peer,
        backlog_bytes_max: u64,
    ) -> (usize, &mut Connection<F, T>) {
        let entry = self.slots.vacant_entry();
        let id = ConnectionId(self.tenants << SLOT_BITS | entry.key() as u64);
        self.tenants += 1;
        self.memory.connections += 1;
        self.served += 1;
        if let Some(ip) = peer.ip() {
            *self.served_by_ip.entry(ip).or_default() += 1;
        }
        let name = peer.to_string().into();
        let local = transport.local_addr().map(|at| peer.listener_address(at));
        let session = Session::new(id, name, local, backlog_bytes_max);
        let connection = Connection::new(transport, peer, session);
        (entry.key(), entry.insert(connection))
    }

    pub(super) fn get_mut(&mut self, slot: usize) -> Option<&mut Connection<F, T>> {
        self.slots.get_mut(slot)
    }

    /// The connection of that id and its slot, if it is still there.
    pub(super) fn find(&mut self, id: ConnectionId) -> Option<(usize, &mut Connection<F, T>)> {
        let slot = usize::try_from(id.0 & ((1 << SLOT_BITS) - 1)).ok()?;
        let connection = self.slots.get_mut(slot)?;
        (connection.session.id() == id).then_some((slot, connection))
    }

    pub(super) fn get_with_memory(
        &mut self,
        slot: usize,
    ) -> Option<(&mut Connection<F, T>, &mut Memory)> {
        Some((self.slots.get_mut(slot)?, &mut self.memory))
    }

    pub(super) fn find_with_memory(
        &mut self,
        id: ConnectionId,
    ) -> Option<(usize, &mut Connection<F, T>, &mut Memory)> {
        let (slot, _) = self.find(id)?;
        Some((slot, self.slots.get_mut(slot)?, &mut self.memory))
    }

    /// The sessions of the connections that are served.
    pub(super) fn sessions(&self) -> impl Iterator<Item = &Session<F>> {
        let served = self.slots.iter().filter(|(_, one)| one.is_counted);
        served.map(|(_, connection)| &connection.session)
    }

    /// The connections with their slots.
    pub(super) fn connections(&self) -> impl Iterator<Item = (usize, &Connection<F, T>)> {
        self.slots.iter()
    }

    /// Lets `change` act on each connection, and attends to it.
    pub(super) fn update_all(&mut self, mut change: impl FnMut(&mut Connection<F, T>, &Memory)) {
        for slot in 0..self.slots.capacity() {
            if let Some(connection) = self.slots.get_mut(slot) {
                change(connection, &self.memory);
                self.attend(slot);
            }
        }
    }

    /// Puts a connection that something happened to where its state belongs.
    pub(super) fn attend(&mut self, slot: usize) {
        if let Some(connection) = self.slots.get_mut(slot)
            && connection.stage != Stage::Dead
        {
            connection.update_memory(&mut self.memory);
            self.has_partial_requests |= connection.session.has_partial_request();
        }
        self.schedule(slot);
    }

    /// [`Self::attend`] for a connection whose buffers have not changed.
    #[inline]
    pub(super) fn schedule(&mut self, slot: usize) {
        let Some(connection) = self.slots.get_mut(slot) else {
            return;
        };
        if connection.is_counted && !connection.is_served() {
            connection.is_counted = false;
            self.served -= 1;
            uncount(&mut self.served_by_ip, &connection.peer);
        }
        if connection.stage == Stage::Dead {
            self.dead.push_back(slot);
            return;
        }
        if !connection.is_queued && connection.wants_input() {
            connection.is_queued = true;
            if connection.is_bulk() {
                self.bulk.push_back(slot);
            } else {
                self.ready.push_back(slot);
            }
        }
        if !connection.is_flushing && connection.session.awaits_flush() {
            connection.is_flushing = true;
            self.flushing.push_back(slot);
        }
        if !connection.is_listed && connection.wants_output() {
            connection.is_listed = true;
            self.owing.push(slot);
        }
    }

    /// Checks that the connection is in the queue for each thing that it wants.
    #[cfg(test)]
    pub(super) fn check_queues(
        &self,
        slot: usize,
        connection: &Connection<F, T>,
        is_deferred: bool,
    ) {
        if connection.stage == Stage::Dead {
            return assert!(self.dead.contains(&slot));
        }
        let has_input = self.ready.contains(&slot) || self.bulk.contains(&slot);
        assert!(!connection.wants_input() || has_input);
        let has_flush = self.flushing.contains(&slot) || is_deferred;
        assert!(!connection.session.awaits_flush() || has_flush);
        assert!(!connection.wants_output() || self.owing.contains(&slot));
    }

    /// Whether some connection has something to do without a further event.
    pub(super) fn has_work(&self) -> bool {
        !self.ready.is_empty()
            || !self.flushing.is_empty()
            || !self.owing.is_empty()
            || !self.dead.is_empty()
            || self.memory.can_grant()
    }

    /// How many stand in the queue of those to take input from.
    pub(super) fn ready_len(&self) -> usize {
        self.ready.len()
    }

    /// Removes the connection at that place from the input queue, and returns its slot.
    pub(super) fn take_ready(&mut self, place: usize) -> Option<usize> {
        let slot = match place {
            0 => self.ready.pop_front(),
            _ => self.ready.remove(place),
        }?;
        self.slots.get_mut(slot)?.is_queued = false;
        Some(slot)
    }

    /// How many bulk connections have input.
    pub(super) fn bulk_len(&self) -> usize {
        self.bulk.len()
    }

    /// Removes the first of them from their queue, and returns its slot.
    pub(super) fn take_bulk(&mut self) -> Option<usize> {
        let slot = self.bulk.pop_front()?;
        self.slots.get_mut(slot)?.is_queued = false;
        Some(slot)
    }

    /// The last place before `end` in the input queue whose connection has this [`Connection::is_heavy`].
    pub(super) fn last_ready(&self, end: usize, is_heavy: Option<bool>) -> Option<usize> {
        let matches = |slot: &usize| {
            self.slots
                .get(*slot)
                .is_some_and(|connection| connection.is_heavy == is_heavy)
        };
        self.ready.range(..end).rposition(matches)
    }

    /// The sessions that wait for the flush, except those of bulk connections.
    pub(super) fn flushing(&self) -> impl Iterator<Item = &Session<F>> {
        let connections = self
            .flushing
            .iter()
            .filter_map(|&slot| self.slots.get(slot));
        connections.map(|connection| &connection.session)
    }

    /// Passes on the sessions that wait for the flush. Those that then wait again are left for the next one.
    pub(super) fn for_each_flushing(&mut self, mut flushed: impl FnMut(&mut Session<F>)) {
        for _ in 0..self.flushing.len() {
            if let Some(slot) = self.flushing.pop_front()
                && let Some(connection) = self.slots.get_mut(slot)
                && std::mem::take(&mut connection.is_flushing)
            {
                flushed(&mut connection.session);
                self.attend(slot);
            }
        }
    }

    /// Those to send to; attending one puts it into the next list.
    pub(super) fn take_owing(&mut self) -> Vec<usize> {
        let owing = std::mem::take(&mut self.owing);
        for &slot in &owing {
            if let Some(connection) = self.slots.get_mut(slot) {
                connection.is_listed = false;
            }
        }
        owing
    }

    /// Takes back what is left of the list from [`Table::take_owing`]. Those connections come first in the next turn.
    pub(super) fn recycle_owing(&mut self, mut list: Vec<usize>) {
        for &slot in &list {
            if let Some(connection) = self.slots.get_mut(slot) {
                connection.is_listed = true;
            }
        }
        if !self.owing.is_empty() {
            list.append(&mut self.owing);
        }
        self.owing = list;
    }

    /// Removes the dead, as many as the budget allows; from here on their slots are used again.
    pub(super) fn bury(&mut self, budget: Budget, mut each: impl FnMut(Connection<F, T>)) {
        while let Some(slot) = self.dead.pop_front_if(|_| !budget.is_spent()) {
            if self.slots.get(slot).map(|connection| connection.stage) == Some(Stage::Dead) {
                work::charge(work::FILE);
                let connection = self.slots.remove(slot);
                // A budget may have left it in a queue.
                if connection.is_queued {
                    self.ready.retain(|queued| *queued != slot);
                    self.bulk.retain(|queued| *queued != slot);
                }
                self.flushing.retain(|queued| *queued != slot);
                self.owing.retain(|queued| *queued != slot);
                self.dead.retain(|queued| *queued != slot);
                self.memory
                    .release(&connection.account, connection.session.id());
                each(connection);
            }
        }
    }
}

/// Takes a connection out of the count of its address.
#[cold]
fn uncount(served_by_ip: &mut HashMap<IpAddr, u32>, peer: &Peer) {
    if let Some(ip) = peer.ip()
        && let Entry::Occupied(mut count) = served_by_ip.entry(ip)
    {
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
    }
}
