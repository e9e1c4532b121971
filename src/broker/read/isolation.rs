//! The isolation level of a connection's request. It travels beside the request, whose public type cannot grow, and stays while the request waits.

use super::waiters::{Parked, Waiters};
use crate::api::{ConnectionId, PartitionKey};
use crate::broker::Broker;
use crate::fs::Fs;
use crate::record::Isolation;

impl Waiters {
    pub(in crate::broker) fn set_isolation(
        &mut self,
        connection: ConnectionId,
        isolation: Isolation,
    ) {
        match isolation {
            Isolation::Committed => self.uncommitted.remove(&connection),
            Isolation::Uncommitted => self.uncommitted.insert(connection),
        };
    }

    pub(in crate::broker) fn isolation(&self, connection: ConnectionId) -> Isolation {
        if self.uncommitted.contains(&connection) {
            Isolation::Uncommitted
        } else {
            Isolation::Committed
        }
    }
}

impl<F: Fs> Broker<F> {
    /// After a read that only skipped offsets up to `offset`: if more follow, the reader continues after the others. Returns whether it does.
    pub(in crate::broker) fn continue_skipping(
        &mut self,
        connection: ConnectionId,
        key: PartitionKey,
        offset: i64,
    ) -> bool {
        let isolation = self.waiters.isolation(connection);
        let has_more = self
            .partitions
            .get(key)
            .is_some_and(|found| offset < found.log.read_end(isolation));
        if has_more {
            self.waiters.wake_one(connection);
        }
        has_more
    }

    /// The same for a READ or FETCH, given its state before and after an attempt.
    pub(super) fn continue_parked(
        &mut self,
        connection: ConnectionId,
        before: Parked,
        after: Parked,
    ) {
        if let Parked::Read { at: from, .. } | Parked::Fetch { at: from, .. } = before
            && let Parked::Read { at, .. } | Parked::Fetch { at, .. } = after
            && at.offset > from.offset
        {
            self.continue_skipping(connection, at.key, at.offset);
        }
    }
}
