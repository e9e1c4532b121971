//! Members of a CONSUME come and go, and partitions move between them. A member holds a partition from its assignment
//! until it is notified of losing it.
//!
//! Records that a consumer without acknowledgements was sent of a partition that it has no more.
//!
//! A record is committed once the machine of the consumer has taken it. Until that has happened with the last one, the partition's next owner gets nothing, or it would
//! get the same records again. A connection that is closed, or takes nothing for long, is given up: the next owner begins at the first record that was not taken.

use std::collections::BTreeSet;

use crate::api::limits::CONSUME_PARTITIONS;
use crate::api::{AckMode, ConnectionId, Consume, ErrorCode, PartitionKey, RequestError, StartAt};
use crate::groups::state::committed::Pending;
use crate::groups::state::committed::offset_record::{Commit, Place};
use crate::groups::state::events::LeaveReason;
use crate::groups::state::ownership::{Assignor, Move};
use crate::groups::state::{Groups, Leave, Member, Part, SubscriptionId, Token, events};

impl Groups {
    /// Fails if a group cannot have a subscription of so many partitions.
    pub(crate) fn make_room(
        &mut self,
        group: &[u8],
        topic: &str,
        partitions: usize,
    ) -> Result<(), RequestError> {
        let fits = |groups: &Self| {
            let own = groups.find(group, topic).and_then(|id| groups.get(id));
            groups.part_count + partitions
                <= CONSUME_PARTITIONS.max + own.map_or(0, |own| own.parts.len())
        };
        if !fits(self) {
            self.drop_unused();
        }
        if fits(self) {
            return Ok(());
        }
        Err(CONSUME_PARTITIONS.refuse(ErrorCode::BadArgument))
    }

    pub(crate) fn set_token(&mut self, connection: ConnectionId, token: Option<Token>) {
        match token {
            Some(token) => self.tokens.insert(connection, token),
            None => self.tokens.remove(&connection),
        };
    }

    /// The member of a subscription that has the same token as a connection that is about to join.
    pub(in crate::groups) fn former_connection(
        &self,
        id: SubscriptionId,
        connection: ConnectionId,
    ) -> Option<ConnectionId> {
        let token = self.tokens.get(&connection)?;
        let mut members = self.get(id)?.members.iter().copied();
        members.find(|other| *other != connection && self.tokens.get(other) == Some(token))
    }

    /// Adds a member. [`Groups::rebalance`] then assigns partitions to it.
    pub(in crate::groups) fn join(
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
                part.start = part.start.filter(|_| part.keeps_start);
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
    pub(in crate::groups) fn leave(
        &mut self,
        connection: ConnectionId,
        how: Leave,
        turn: u64,
    ) -> Option<SubscriptionId> {
        let member = self.members.remove(&connection)?;
        let id = member.subscription;
        if member.hands_over() {
            self.give_up(connection, turn);
        }
        if member.ack == AckMode::Auto && how == Leave::Stopped {
            for held in &member.held {
                if let Some(sent) = held.sent() {
                    self.await_delivery(id, held.number, (connection, member.id), sent);
                }
            }
        }
        let subscription = self.subscriptions.get_mut(id.0)?;
        subscription.members.retain(|other| *other != connection);
        let reason = match how {
            Leave::Stopped => LeaveReason::ConsumeEnded,
            Leave::Gone => LeaveReason::Disconnected,
            Leave::TimedOut => LeaveReason::AckTimeout,
            Leave::Reconnected => LeaveReason::Reconnected,
        };
        self.events
            .left(&subscription.group, &member.name, member.host(), reason);
        // Its start was decided when it came, and may not be committed: the disk was full, say.
        let has_start = member.from == StartAt::Latest;
        for held in &member.held {
            let is_committed = self
                .committed
                .get(subscription.place(held.number))
                .is_some();
            if let Some(part) = subscription.parts.get_mut(held.number as usize) {
                part.keeps_start =
                    !is_committed && (part.keeps_start || has_start || held.sent().is_some());
            }
        }
        let released = subscription.ownership.leave((member.id, connection));
        if let Some(group) = self.by_name.get_mut(&subscription.group) {
            group.used_ms = group.used_ms.max(self.wall_ms);
        }
        for ((), number) in released {
            self.hand_over(id, number, turn);
        }
        Some(id)
    }

    /// A member has released a partition. Its owner reads from the next turn on, so that the former owner's notification is sent first.
    fn hand_over(&mut self, id: SubscriptionId, partition: u32, turn: u64) {
        if let Some(part) = self.part_mut(id, partition) {
            part.after_turn = Some(turn);
            self.opening.extend(self.owner(id, partition));
        }
    }

    /// Assigns the partitions to the members anew. Returns the members whose partitions change.
    pub(in crate::groups) fn rebalance(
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
        let moves = ownership.assign(Assignor::Uniform);
        self.apply_moves(id, keys, moves, turn)
    }

    /// Gives a new member the partitions of the one that it replaces, and moves no others. Returns
    /// the members whose partitions change.
    pub(in crate::groups) fn inherit(
        &mut self,
        connection: ConnectionId,
        numbers: &[u32],
        keys: &[PartitionKey],
        turn: u64,
    ) -> Vec<ConnectionId> {
        let Some(member) = self.members.get(&connection) else {
            return Vec::new();
        };
        let (id, heir) = (member.subscription, (member.id, connection));
        let Some(subscription) = self.subscriptions.get_mut(id.0) else {
            return Vec::new();
        };
        let count = u32::try_from(keys.len()).unwrap_or(u32::MAX);
        let ownership = &mut subscription.ownership;
        ownership.subscribe([heir], [((), count)].into());
        let mut moves = Vec::new();
        for &number in numbers {
            let (partition, from, to) = (((), number), None, Some(heir));
            ownership.set_target(partition, to);
            moves.push(Move {
                partition,
                from,
                to,
            });
        }
        self.apply_moves(id, keys, moves, turn)
    }

    /// Makes the members hold their new targets. Returns the members whose partitions change.
    fn apply_moves(
        &mut self,
        id: SubscriptionId,
        keys: &[PartitionKey],
        moves: Vec<Move<(ConsumeId, ConnectionId), ()>>,
        turn: u64,
    ) -> Vec<ConnectionId> {
        let Some(subscription) = self.subscriptions.get_mut(id.0) else {
            return Vec::new();
        };
        let ownership = &mut subscription.ownership;
        let mut changed = BTreeSet::new();
        let mut sent: Vec<(u32, (ConnectionId, ConsumeId), Sent)> = Vec::new();
        for moved in moves {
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
                    if self.in_flight.remove(&records).is_some() {
                        part.is_in_flight = false;
                    } else if member.ack == AckMode::Auto {
                        member.note_delivered(number);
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
                for (number, records) in released {
                    sent.push((number, (connection, id), records));
                }
            }
        }
        for (number, whose, sent) in sent {
            if self.is_awaited(id, number, whose.0, sent.end) {
                self.await_delivery(id, number, whose, sent);
            }
        }
        changed.into_iter().collect()
    }

    /// The partitions that a member is to be told of now; `None` where it knows them.
    pub(in crate::groups) fn take_assignment(
        &mut self,
        connection: ConnectionId,
        turn: u64,
    ) -> Option<Vec<u32>> {
        let member = self.members.get_mut(&connection)?;
        let numbers = member.take_assignment()?;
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

    /// The member that has a partition.
    pub(in crate::groups) fn owner(
        &self,
        id: SubscriptionId,
        partition: u32,
    ) -> Option<ConnectionId> {
        self.get(id)?.owner(partition)
    }

    /// The offset in force.
    pub(in crate::groups) fn commit_of(
        &self,
        id: SubscriptionId,
        partition: u32,
    ) -> Option<&Commit> {
        self.committed.get(self.get(id)?.place(partition))
    }

    /// The next offset that is in force once the next flush succeeds.
    pub(in crate::groups) fn latest(&self, id: SubscriptionId, partition: u32) -> Option<i64> {
        self.committed.latest(self.get(id)?.place(partition))
    }

    /// Whether the next flush writes a commit of the partition.
    pub(in crate::groups) fn is_pending(&self, id: SubscriptionId, partition: u32) -> bool {
        self.get(id)
            .is_some_and(|found| self.committed.is_pending(found.place(partition)))
    }

    /// Has the next flush commit an offset, unless the subscription is gone.
    ///
    /// # Errors
    /// `BAD_ARGUMENT` where there are too many.
    pub(in crate::groups) fn commit(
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
    pub(in crate::groups) fn decide(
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
    pub(in crate::groups) fn take_back(
        &mut self,
        id: SubscriptionId,
        partition: u32,
    ) -> Option<ConnectionId> {
        let commit = self.commit_of(id, partition);
        let committed = commit.map_or(i64::MIN, |commit| commit.offset);
        let owner = self.owner(id, partition)?;
        self.members
            .get_mut(&owner)?
            .take_back(partition, committed);
        Some(owner)
    }

    /// A partition's offset was committed by another connection than its owner; returns whether it has an owner.
    pub(in crate::groups) fn contest(&mut self, place: Place<'_>) -> bool {
        let subscription = self.find(place.group, place.topic);
        let owner = subscription.and_then(|subscription| self.owner(subscription, place.partition));
        let member = owner.and_then(|owner| self.member_mut(owner));
        member.map(|owner| owner.contest(place.partition)).is_some()
    }

    /// A member with `ack=auto` or `handover_wait` has lost a partition: the next owner waits.
    fn await_delivery(
        &mut self,
        subscription: SubscriptionId,
        partition: u32,
        (connection, consume): (ConnectionId, ConsumeId),
        Sent { end, next }: Sent,
    ) {
        if let Some((end, part)) = end.zip(self.part_mut(subscription, partition)) {
            part.is_in_flight = true;
            let in_flight = InFlight {
                subscription,
                end,
                next,
            };
            self.in_flight
                .insert((connection, consume, partition), in_flight);
        } else {
            self.commit_delivered(subscription, partition, next);
        }
    }

    /// The machine of a former owner has taken a partition's records below `next_offset`. Returns whether anything waited for that.
    pub(crate) fn note_delivered(
        &mut self,
        (connection, consume): (ConnectionId, ConsumeId),
        partition: u32,
        next_offset: i64,
        turn: u64,
    ) -> bool {
        let key = (connection, consume, partition);
        let Some(in_flight) = self.in_flight.get(&key) else {
            return false;
        };
        let (subscription, next) = (in_flight.subscription, in_flight.next);
        if next_offset < in_flight.end {
            self.commit_delivered(subscription, partition, next_offset);
        } else {
            self.in_flight.remove(&key);
            self.commit_delivered(subscription, partition, next);
            self.open(subscription, partition, turn);
        }
        true
    }

    fn commit_delivered(&mut self, subscription: SubscriptionId, partition: u32, next: i64) {
        // Where there is no room for one more commit, the records come twice.
        drop(self.commit(subscription, partition, next));
    }

    /// Nobody waits any longer for records that a connection was sent before it lost their partition.
    pub(crate) fn give_up(&mut self, connection: ConnectionId, turn: u64) {
        let least = (connection, ConsumeId(0), 0);
        let most = (connection, ConsumeId(u64::MAX), u32::MAX);
        while let Some((&key, in_flight)) = self.in_flight.range(least..=most).next() {
            let subscription = in_flight.subscription;
            self.in_flight.remove(&key);
            self.open(subscription, key.2, turn);
        }
    }

    /// Somebody committed an offset: that counts, and not what is taken later.
    pub(in crate::groups) fn overrule(&mut self, place: Place<'_>, turn: u64) {
        let Some(subscription) = self.find(place.group, place.topic) else {
            return;
        };
        let is_of_place = |key: &(ConnectionId, ConsumeId, u32), in_flight: &InFlight| {
            in_flight.subscription == subscription && key.2 == place.partition
        };
        let count = self.in_flight.len();
        self.in_flight
            .retain(|key, in_flight| !is_of_place(key, in_flight));
        if self.in_flight.len() < count {
            self.open(subscription, place.partition, turn);
        }
    }

    /// The partition's owner may go on, from the next turn on.
    fn open(&mut self, id: SubscriptionId, partition: u32, turn: u64) {
        if let Some(part) = self.part_mut(id, partition) {
            part.is_in_flight = false;
        }
        self.hand_over(id, partition, turn);
    }
}

/// One CONSUME. A connection may begin another one after it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ConsumeId(pub(in crate::groups::state) u64);

/// How far a partition was sent.
#[derive(Debug, Clone, Copy)]
pub(in crate::groups::state) struct Sent {
    /// The offset after the last record that is out; `None` where there is none.
    pub(in crate::groups::state) end: Option<i64>,
    /// Where the partition's next owner continues: after `end`, there may have been nothing to send.
    pub(in crate::groups::state) next: i64,
}

/// Records of one partition that are out.
#[derive(Debug)]
pub(in crate::groups::state) struct InFlight {
    pub(in crate::groups::state) subscription: SubscriptionId,
    end: i64,
    pub(super) next: i64,
}
