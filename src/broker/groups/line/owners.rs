//! The owners of partitions, and the offsets that are committed for them.

#![forbid(unsafe_code)]

use crate::api::{ConnectionId, RequestError};

use crate::broker::groups::committed::Pending;
use crate::broker::groups::committed::offset_record::{Commit, Place};
use crate::broker::groups::{Groups, SubscriptionId};

impl Groups {
    /// The name of a partition's owner.
    pub(in crate::broker) fn owner_name(&self, id: SubscriptionId, partition: u32) -> Option<&str> {
        let owner = self.owner(id, partition)?;
        self.members.get(&owner).map(|member| &*member.name)
    }

    /// The member that has a partition.
    pub(in crate::broker) fn owner(
        &self,
        id: SubscriptionId,
        partition: u32,
    ) -> Option<ConnectionId> {
        self.get(id)?.owner(partition)
    }

    /// The offset in force.
    pub(in crate::broker) fn committed(
        &self,
        id: SubscriptionId,
        partition: u32,
    ) -> Option<&Commit> {
        self.committed.get(self.get(id)?.place(partition))
    }

    /// The next offset that is in force once the next flush succeeds.
    pub(in crate::broker) fn latest(&self, id: SubscriptionId, partition: u32) -> Option<i64> {
        self.committed.latest(self.get(id)?.place(partition))
    }

    /// Whether the next flush writes a commit of the partition.
    pub(in crate::broker) fn is_pending(&self, id: SubscriptionId, partition: u32) -> bool {
        self.get(id)
            .is_some_and(|found| self.committed.is_pending(found.place(partition)))
    }

    /// Has the next flush commit an offset, unless the subscription is gone.
    ///
    /// # Errors
    /// `BAD_ARGUMENT` where there are too many.
    pub(in crate::broker) fn commit(
        &mut self,
        id: SubscriptionId,
        partition: u32,
        offset: i64,
    ) -> Result<(), RequestError> {
        let Some(subscription) = self.subscriptions.get(id.0) else {
            return Ok(());
        };
        let place = subscription.place(partition);
        self.committed.commit(place, Commit::at(offset))
    }

    /// The flush wrote a commit, or failed to; the partition's owner goes by that. Returns the owner whose time to acknowledge runs on since then.
    pub(in crate::broker) fn decide(
        &mut self,
        pending: &Pending,
        is_written: bool,
    ) -> Option<ConnectionId> {
        self.committed.decide(pending, is_written, self.wall_ms);
        let place = pending.place()?;
        let id = self.find(place.group, place.topic)?;
        if !is_written {
            return self.take_back(id, place.partition);
        }
        let owner = self.owner(id, place.partition)?;
        self.members.get_mut(&owner)?.settle(place.partition);
        None
    }

    /// A commit failed: the partition's owner, who is returned, has acknowledged only what is committed.
    pub(in crate::broker) fn take_back(
        &mut self,
        id: SubscriptionId,
        partition: u32,
    ) -> Option<ConnectionId> {
        let commit = self.committed(id, partition);
        let committed = commit.map_or(i64::MIN, |commit| commit.offset);
        let owner = self.owner(id, partition)?;
        self.members
            .get_mut(&owner)?
            .take_back(partition, committed);
        Some(owner)
    }

    /// Commits where a group begins. Where that fails, the group's next members still begin there until the broker stops.
    pub(in crate::broker) fn commit_start(
        &mut self,
        subscription: SubscriptionId,
        partition: u32,
        first: i64,
    ) {
        if let Err(error) = self.commit(subscription, partition, first) {
            log::warn!("a group's initial offset was not committed: {error}");
        }
    }

    /// A partition's offset was committed by another connection than its owner; returns whether it has an owner.
    pub(in crate::broker) fn contest(&mut self, place: Place<'_>) -> bool {
        let subscription = self.find(place.group, place.topic);
        let owner = subscription.and_then(|subscription| self.owner(subscription, place.partition));
        match owner.and_then(|owner| self.member_mut(owner)) {
            Some(member) => {
                member.contest(place.partition);
                true
            }
            None => false,
        }
    }
}
