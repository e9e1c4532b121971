//! A join waits while a member is far ahead of its ACKs.
//!
//! The ACKs that are in transit when a partition moves are refused, and its new owner repeats their
//! records. So a member with a large window is sent nothing until it has caught up, and the
//! rebalance follows then. Clients see only a join that takes longer. Only a member that reads
//! ahead itself waits, because other consumers may count that time toward a timeout.

use std::time::Duration;

use crate::api::ConnectionId;
use crate::groups::state::{Groups, Member, SubscriptionId};

/// How long a slow or hung member can delay a join.
const DRAIN_MAX: Duration = Duration::from_secs(5);

impl Groups {
    fn has_member_far_ahead(&self, id: SubscriptionId) -> bool {
        let count = self.get(id).map_or(0, |found| found.parts.len());
        let owners = (0..).take(count).filter_map(|it| self.owner(id, it));
        let mut members = owners.filter_map(|owner| self.members.get(&owner));
        members.any(Member::is_far_ahead)
    }

    /// Makes a new member that reads ahead wait if another is far ahead. Returns whether it waits.
    pub(in crate::groups) fn start_drain(
        &mut self,
        id: SubscriptionId,
        connection: ConnectionId,
        mono: Duration,
    ) -> bool {
        if self.has_member_far_ahead(id)
            && let Some(subscription) = self.subscriptions.get_mut(id.0)
            && let Some(member) = self.members.get_mut(&connection)
            && member.reads_ahead()
        {
            member.joins_by = Some(*subscription.drain_until.get_or_insert(mono + DRAIN_MAX));
            return true;
        }
        false
    }

    /// Whether a member is sent nothing until a drain ends.
    pub(in crate::groups) fn waits_for_drain(&self, connection: ConnectionId) -> bool {
        self.members.get(&connection).is_some_and(|member| {
            let can_pause = member.is_drainable() && !member.has_new_assignment;
            member.joins_by.is_some() || can_pause && self.is_draining(member.subscription)
        })
    }

    fn is_draining(&self, id: SubscriptionId) -> bool {
        self.get(id).is_some_and(|it| it.drain_until.is_some())
    }

    /// Whether new members wait, and no longer need to.
    pub(in crate::groups) fn is_drained(&self, id: SubscriptionId) -> bool {
        self.is_draining(id) && !self.has_member_far_ahead(id)
    }

    /// Ends a drain, if there is one. Returns the members, which may all have waited.
    pub(in crate::groups) fn end_drain(&mut self, id: SubscriptionId) -> Vec<ConnectionId> {
        let subscription = self.subscriptions.get_mut(id.0);
        let waited = subscription.and_then(|it| it.drain_until.take().map(|_| it.members.clone()));
        for connection in waited.iter().flatten() {
            if let Some(member) = self.members.get_mut(connection) {
                member.joins_by = None;
            }
        }
        waited.unwrap_or_default()
    }
}
