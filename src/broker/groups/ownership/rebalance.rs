//! Members of a CONSUME come and go, and partitions move between them. Kafka's clients have `classic`.

#![forbid(unsafe_code)]

use std::collections::{BTreeSet, HashMap};

use crate::api::{AckMode, ConnectionId, Consume, PartitionKey, StartAt};

use super::assignment;
use crate::broker::groups::line::underway::Sent;
use crate::broker::groups::{ConsumeId, Groups, Leave, Member, Part, SubscriptionId};

impl Groups {
    /// Adds a member. [`Groups::rebalance`] then assigns partitions to it.
    pub(in crate::broker) fn join(
        &mut self,
        connection: ConnectionId,
        id: SubscriptionId,
        consume: &Consume<'_>,
    ) {
        let Some(subscription) = self.subscriptions.get_mut(id.0) else {
            return;
        };
        if subscription.members.is_empty() {
            for part in &mut subscription.parts {
                part.start = part.start.filter(|_| part.is_owed);
            }
        }
        subscription.members.push(connection);
        let name = self.names.get(&connection).cloned().unwrap_or_default();
        self.joined += 1;
        let member = Member::new(ConsumeId(self.joined), id, name, consume);
        self.members.insert(connection, member);
    }

    /// Removes a member. Returns its subscription, which is then to be rebalanced.
    pub(in crate::broker) fn leave(
        &mut self,
        connection: ConnectionId,
        how: Leave,
        turn: u64,
    ) -> Option<SubscriptionId> {
        let member = self.members.remove(&connection)?;
        let id = member.subscription;
        if member.ack == AckMode::Auto && how == Leave::Stopped {
            for held in &member.held {
                if let Some(sent) = held.sent() {
                    self.await_taken(id, held.number, (connection, member.id), sent);
                }
            }
        }
        let subscription = self.subscriptions.get_mut(id.0)?;
        subscription.members.retain(|other| *other != connection);
        // Its start was decided when it came, and may not be committed: the disk was full, say.
        let has_start = member.from == StartAt::Latest;
        for held in &member.held {
            let place = usize::try_from(held.number).unwrap_or(usize::MAX);
            let is_committed = self
                .committed
                .get(subscription.place(held.number))
                .is_some();
            if let Some(part) = subscription.parts.get_mut(place) {
                part.is_owed =
                    !is_committed && (part.is_owed || has_start || held.sent().is_some());
            }
        }
        for part in &mut subscription.parts {
            let count = part.untold.len();
            part.untold.retain(|other| *other != connection);
            if part.owner == Some(connection) {
                part.owner = None;
                part.after_turn = Some(turn);
            } else if part.untold.len() < count {
                part.after_turn = Some(turn);
                self.opening.extend(part.owner);
            }
        }
        let wall_ms = self.wall_ms;
        if let Some(group) = self.by_name.get_mut(&subscription.group) {
            group.used_ms = group.used_ms.max(wall_ms);
        }
        Some(id)
    }

    /// Assigns the partitions to the members anew. Returns the members whose partitions change.
    pub(in crate::broker) fn rebalance(
        &mut self,
        id: SubscriptionId,
        keys: &[PartitionKey],
        turn: u64,
    ) -> Vec<ConnectionId> {
        let Some(subscription) = self.subscriptions.get_mut(id.0) else {
            return Vec::new();
        };
        subscription.parts.resize_with(keys.len(), Part::default);
        let places: HashMap<ConnectionId, usize> =
            subscription.members.iter().copied().zip(0..).collect();
        let owners: Vec<Option<usize>> = subscription
            .parts
            .iter()
            .map(|part| part.owner.and_then(|owner| places.get(&owner).copied()))
            .collect();
        let assigned = assignment::assign(&owners, subscription.members.len());
        let mut changed = BTreeSet::new();
        let mut sent: Vec<(u32, (ConnectionId, ConsumeId), Sent)> = Vec::new();
        for (((part, number), key), owner) in subscription
            .parts
            .iter_mut()
            .zip(0_u32..)
            .zip(keys)
            .zip(assigned)
        {
            let owner = owner.and_then(|place| subscription.members.get(place).copied());
            if part.owner == owner {
                continue;
            }
            if let Some(before) = part.owner.take()
                && let Some(member) = self.members.get_mut(&before)
            {
                let whose = (before, member.id);
                sent.extend(member.release(number).map(|sent| (number, whose, sent)));
                part.untold.push(before);
                changed.insert(before);
            }
            if let Some(owner) = owner
                && let Some(member) = self.members.get_mut(&owner)
            {
                if part.untold.contains(&owner) {
                    // It goes on with the partition as if it had never lost it.
                    part.untold.retain(|other| *other != owner);
                    let records = (owner, member.id, number);
                    if self.underway.remove(&records).is_some() {
                        part.is_underway = false;
                    } else if member.ack == AckMode::Auto {
                        member.note_taken(number);
                    }
                }
                member.hold(number, *key);
                part.owner = Some(owner);
                changed.insert(owner);
                if part.after_turn.is_some_and(|after| after >= turn) {
                    self.opening.push(owner);
                }
            }
        }
        for (number, whose, sent) in sent {
            self.await_taken(id, number, whose, sent);
        }
        changed.into_iter().collect()
    }

    /// The partitions that a member is to be told of now; `None` where it knows them.
    pub(in crate::broker) fn tell(
        &mut self,
        connection: ConnectionId,
        turn: u64,
    ) -> Option<Vec<u32>> {
        let member = self.members.get_mut(&connection)?;
        let numbers = member.tell()?;
        let subscription = self.subscriptions.get_mut(member.subscription.0)?;
        for part in &mut subscription.parts {
            let count = part.untold.len();
            part.untold.retain(|other| *other != connection);
            if part.untold.len() < count {
                part.after_turn = Some(turn);
                self.opening.extend(part.owner);
            }
        }
        Some(numbers)
    }
}
