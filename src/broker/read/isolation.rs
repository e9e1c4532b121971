//! The isolation level of a connection's request. It travels beside the request, whose public type cannot grow, and stays while the request waits.

use super::waiters::Waiters;
use crate::api::ConnectionId;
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
