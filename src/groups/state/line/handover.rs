//! With `handover_wait`, a member still acknowledges the records of a partition that it has lost.
//!
//! The next owner gets nothing of that partition meanwhile, so no record is repeated and their
//! order is kept. Any ACK of the member extends the wait, because it may be working through the
//! records of other partitions first. That can take long, so only an owner with the same option
//! waits, and it is told so.

use std::time::Duration;

use super::member::Acknowledged;
use crate::api::{AckMode, ConnectionId};
use crate::groups::state::{Groups, Member, SubscriptionId};

impl Groups {
    /// Whether a partition's new owner waits for the records below `end` that `former` was sent.
    pub(super) fn is_awaited(
        &self,
        id: SubscriptionId,
        partition: u32,
        former: ConnectionId,
        end: Option<i64>,
    ) -> bool {
        let owner = self.owner(id, partition).and_then(|it| self.member(it));
        self.member(former)
            .is_some_and(|it| it.ack == AckMode::Auto)
            || owner.is_some_and(Member::hands_over) && self.latest(id, partition) < end
    }

    /// The partitions that a member waits for, if it takes part in handovers and they have changed.
    pub(in crate::groups) fn take_awaited(&mut self, connection: ConnectionId) -> Option<Vec<u32>> {
        let member = self
            .members
            .get_mut(&connection)
            .filter(|it| it.hands_over())?;
        if self.in_flight.is_empty() && member.awaited.is_empty() {
            return None;
        }
        let parts = &self.subscriptions.get(member.subscription.0)?.parts;
        let numbers = member.held.iter().map(|held| held.number);
        let is_awaited = |number: &u32| {
            parts
                .get(*number as usize)
                .is_some_and(|it| it.is_in_flight)
        };
        let awaited: Vec<u32> = numbers.filter(is_awaited).collect();
        if awaited == member.awaited {
            return None;
        }
        member.awaited.clone_from(&awaited);
        Some(awaited)
    }

    /// The member that processes a partition's records: its owner, or the one that it waits for.
    pub(super) fn processor(&self, id: SubscriptionId, partition: u32) -> Option<&Member> {
        let subscription = self.get(id)?;
        let owner = self.member(subscription.owner(partition)?)?;
        if owner.awaited.binary_search(&partition).is_err() {
            return Some(owner);
        }
        let former = subscription.members.iter().find_map(|&connection| {
            let member = self.member(connection)?;
            let key = (connection, member.id, partition);
            self.in_flight.contains_key(&key).then_some(member)
        });
        former.or(Some(owner))
    }

    /// Takes an ACK that the next owner waits for, or that repeats one; `None` for any other.
    /// [`Self::note_delivered`] must follow a commit.
    pub(in crate::groups) fn acknowledge_handover(
        &mut self,
        connection: ConnectionId,
        partition: u32,
        below: i64,
        mono: Duration,
    ) -> Option<Acknowledged> {
        let member = self.members.get(&connection).filter(|it| it.hands_over())?;
        let in_flight = self.in_flight.get(&(connection, member.id, partition));
        if in_flight.is_none() && self.owner(member.subscription, partition) == Some(connection) {
            return None;
        }
        if self.latest(member.subscription, partition) >= Some(below) {
            return Some(Acknowledged::Nothing);
        }
        let next = in_flight?.next;
        if below > next {
            return Some(Acknowledged::NotSent(Some(next)));
        }
        let member = self.members.get_mut(&connection)?;
        member.acknowledge_released(partition, below, mono);
        Some(Acknowledged::Commit(below))
    }

    /// Lets the next owners go on if the member has sent no ACK within `handover_wait`. Returns
    /// whether it did.
    pub(in crate::groups) fn expire_handover(
        &mut self,
        connection: ConnectionId,
        mono: Duration,
        turn: u64,
    ) -> bool {
        if let Some(member) = self.members.get_mut(&connection)
            && member.handover_deadline().is_some_and(|due| due <= mono)
        {
            member.handover_since = None;
            self.give_up(connection, turn);
            return true;
        }
        false
    }
}
