//! Members of a CONSUME come and go, and partitions move between them. A member holds a partition from its assignment
//! until it is notified of losing it.

#![forbid(unsafe_code)]

use std::collections::BTreeSet;

use crate::api::{
    AckMode, ConnectionId, Consume, ErrorCode, PartitionKey, RequestError, StartAt, counted,
};

use crate::broker::groups::line::underway::Sent;
use crate::broker::groups::ownership::Assignor;
use crate::broker::groups::{ConsumeId, Groups, Leave, Member, Part, SubscriptionId, events};

/// Partitions of all subscriptions together. Each takes about 50 bytes, and 500 while a member has it.
const PARTS_MAX: usize = if cfg!(test) { 5000 } else { 1_000_000 };

impl Groups {
    /// Fails if a group cannot have a subscription of so many partitions.
    pub(in crate::broker) fn make_room(
        &mut self,
        group: &[u8],
        topic: &str,
        partitions: usize,
    ) -> Result<(), RequestError> {
        let fits = |groups: &Self| {
            let own = groups.find(group, topic).and_then(|id| groups.get(id));
            groups.part_count + partitions <= PARTS_MAX + own.map_or(0, |own| own.parts.len())
        };
        if !fits(self) {
            self.drop_unused();
        }
        if fits(self) {
            return Ok(());
        }
        let message = format!(
            "{topic} with {} would exceed the limit of {PARTS_MAX} for all groups of CONSUME",
            counted(partitions, "partition")
        );
        Err(RequestError::new(ErrorCode::BadArgument, message)
            .with_advice("; FORGET unused groups"))
    }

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
        let member = Member::new(
            ConsumeId(self.joined),
            id,
            name,
            consume,
            std::rc::Rc::clone(&self.runs),
        );
        self.events
            .joined(&subscription.group, &member.name, member.host());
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
        let reason = match how {
            Leave::Stopped => "its CONSUME ended",
            Leave::Gone => "its connection closed",
            Leave::TimedOut => "it sent no ACK within ack_wait",
        };
        self.events
            .left(&subscription.group, &member.name, member.host(), reason);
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
        let released = subscription.ownership.leave((member.id, connection));
        let wall_ms = self.wall_ms;
        if let Some(group) = self.by_name.get_mut(&subscription.group) {
            group.used_ms = group.used_ms.max(wall_ms);
        }
        for ((), number) in released {
            self.hand_over(id, number, turn);
        }
        Some(id)
    }

    /// A member has released a partition. Its owner reads from the next turn on, so that the former owner's notification is sent first.
    fn hand_over(&mut self, id: SubscriptionId, partition: u32, turn: u64) {
        if let Some(subscription) = self.subscriptions.get_mut(id.0)
            && let Some(part) = subscription.parts.get_mut(partition as usize)
        {
            part.after_turn = Some(turn);
            self.opening.extend(subscription.owner(partition));
        }
    }

    /// Assigns the partitions to the members anew. Returns the members whose partitions change.
    pub(in crate::broker) fn rebalance(
        &mut self,
        id: SubscriptionId,
        keys: &[PartitionKey],
        reason: &str,
        turn: u64,
    ) -> Vec<ConnectionId> {
        let Some(subscription) = self.subscriptions.get_mut(id.0) else {
            return Vec::new();
        };
        self.part_count = self.part_count + keys.len() - subscription.parts.len();
        subscription.parts.resize_with(keys.len(), Part::default);
        events::rebalancing(&subscription.group, subscription.members.len(), reason);
        let ownership = &mut subscription.ownership;
        let count = u32::try_from(keys.len()).unwrap_or(u32::MAX);
        // If each partition has a member of its own, further members change nothing.
        let owner = |number| ownership.stake(ownership.target(((), number))?);
        if (0..count).all(|number| owner(number).is_some_and(|stake| stake.target.len() == 1)) {
            return Vec::new();
        }
        let members = subscription
            .members
            .iter()
            .filter_map(|connection| Some((self.members.get(connection)?.id, *connection)));
        ownership.subscribe(members, [((), count)].into());
        let mut changed = BTreeSet::new();
        let mut sent: Vec<(u32, (ConnectionId, ConsumeId), Sent)> = Vec::new();
        for moved in ownership.assign(Assignor::Uniform) {
            let ((), number) = moved.partition;
            let index = number as usize;
            let Some((part, key)) = subscription.parts.get_mut(index).zip(keys.get(index)) else {
                continue;
            };
            changed.extend(moved.from.map(|(_, before)| before));
            if let Some((_, owner)) = moved.to
                && let Some(member) = self.members.get_mut(&owner)
            {
                if !ownership.hold((member.id, owner), moved.partition, 0) {
                    // It goes on with the partition as if it had never lost it.
                    let records = (owner, member.id, number);
                    if self.underway.remove(&records).is_some() {
                        part.is_underway = false;
                    } else if member.ack == AckMode::Auto {
                        member.note_taken(number);
                    }
                }
                member.hold(number, *key);
                changed.insert(owner);
                if part.after_turn.is_some_and(|after| after >= turn) {
                    self.opening.push(owner);
                }
            }
        }
        for &connection in &changed {
            if let Some(member) = self.members.get_mut(&connection) {
                let id = member.id;
                let released = member.end_assignment(|number| {
                    ownership.target(((), number)) == Some((id, connection))
                });
                sent.extend(
                    released
                        .into_iter()
                        .map(|(number, sent)| (number, (connection, id), sent)),
                );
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
        let (id, holder) = (member.subscription, (member.id, connection));
        for partition in self.get(id)?.ownership.to_revoke(holder) {
            self.subscriptions
                .get_mut(id.0)?
                .ownership
                .release(holder, partition);
            self.hand_over(id, partition.1, turn);
        }
        Some(numbers)
    }
}
