//! Waiters that compete for records: within a group, a partition wakes only the one that has waited longest.

use std::time::Duration;

use super::{Wait, Waiters};
use crate::api::{ConnectionId, PartitionKey};

impl Waiters {
    /// Lets a connection wait for these partitions; if it waits already, it keeps its position. Returns false if that would exceed the limit,
    /// so that only its deadline wakes it.
    pub(in crate::broker) fn enqueue(
        &mut self,
        connection: ConnectionId,
        group: u64,
        mut keys: Vec<PartitionKey>,
        deadline: Duration,
    ) -> bool {
        let ticket = match self.get(connection).map(|waiter| &waiter.wait) {
            Some(Wait::Queued {
                group: same,
                keys: known,
                ..
            }) if (*same, known) == (group, &keys) => {
                self.set_deadline(connection, Some(deadline));
                return true;
            }
            Some(&Wait::Queued { ticket, .. }) => ticket,
            _ => self.last_ticket + 1,
        };
        self.last_ticket = self.last_ticket.max(ticket);
        self.remove(connection);
        let has_room = self.check_room(keys.len()).is_ok();
        if !has_room {
            keys = Vec::new();
        }
        self.queued
            .extend(keys.iter().map(|&key| ((key, group, ticket), connection)));
        self.park(
            connection,
            Wait::Queued {
                group,
                ticket,
                keys,
            },
            Some(deadline),
        );
        has_room
    }

    /// Wakes a group's first waiter from this ticket on.
    pub(in crate::broker) fn wake_queued(&mut self, key: PartitionKey, group: u64, ticket: u64) {
        if let Some((_, &connection)) = self
            .queued
            .range((key, group, ticket)..=(key, group, u64::MAX))
            .next()
        {
            self.wake_one(connection);
        }
    }

    /// Wakes the first waiter of each group.
    pub(super) fn wake_queues(&mut self, key: PartitionKey) {
        let mut from = 0;
        while let Some((group, connection)) = { self.queued_from(key, from).next() } {
            self.wake_one(connection);
            from = group + 1;
        }
    }

    /// Wakes all waiters of a partition whose topic changed.
    pub(in crate::broker) fn wake_all_queued(&mut self, key: PartitionKey) {
        for (_, connection) in self.queued_from(key, 0).collect::<Vec<_>>() {
            self.wake_one(connection);
        }
    }

    /// The waiters of a partition from this group on, each with its group.
    pub(super) fn queued_from(
        &self,
        key: PartitionKey,
        group: u64,
    ) -> impl Iterator<Item = (u64, ConnectionId)> {
        let waiters = self
            .queued
            .range((key, group, 0)..=(key, u64::MAX, u64::MAX));
        waiters.map(|(&(_, group, _), &connection)| (group, connection))
    }
}
