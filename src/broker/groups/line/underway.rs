//! Records that a consumer without acknowledgements was sent of a partition that it has no more.
//!
//! A record is committed once the machine of the consumer has taken it. Until that has happened with the last one, the partition's next owner gets nothing, or it would
//! get the same records again. A connection that is closed, or takes nothing for long, is given up: the next owner begins at the first record that was not taken.

#![forbid(unsafe_code)]

use crate::api::ConnectionId;

use crate::broker::groups::committed::offset_record::Place;
use crate::broker::groups::{Groups, SubscriptionId};

/// One CONSUME. A connection may begin another one after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConsumeId(pub(in crate::broker::groups) u64);

/// How far a partition was sent.
#[derive(Debug, Clone, Copy)]
pub(in crate::broker::groups) struct Sent {
    /// The offset behind the last record that is out; `None` where there is none.
    pub(in crate::broker::groups) end: Option<i64>,
    /// Where the partition's next owner goes on: behind `end`, there may have been nothing to send.
    pub(in crate::broker::groups) next: i64,
}

/// Records of one partition that are out.
#[derive(Debug)]
pub(in crate::broker::groups) struct Underway {
    pub(in crate::broker::groups) subscription: SubscriptionId,
    end: i64,
    next: i64,
}

impl Groups {
    /// A member without acknowledgements has a partition no more: the next owner waits for what is out.
    pub(in crate::broker::groups) fn await_taken(
        &mut self,
        subscription: SubscriptionId,
        partition: u32,
        (connection, consume): (ConnectionId, ConsumeId),
        Sent { end, next }: Sent,
    ) {
        let place = usize::try_from(partition).unwrap_or(usize::MAX);
        let parts = self
            .subscriptions
            .get_mut(subscription.0)
            .map(|subscription| &mut subscription.parts);
        let part = parts.and_then(|parts| parts.get_mut(place));
        if let (Some(end), Some(part)) = (end, part) {
            part.is_underway = true;
            let underway = Underway {
                subscription,
                end,
                next,
            };
            self.underway
                .insert((connection, consume, partition), underway);
        } else {
            self.commit_taken(subscription, partition, next);
        }
    }

    /// The machine of a former owner has taken a partition's records below `next_offset`. Returns whether anything waited for that.
    pub(in crate::broker) fn taken(
        &mut self,
        (connection, consume): (ConnectionId, ConsumeId),
        partition: u32,
        next_offset: i64,
        turn: u64,
    ) -> bool {
        let key = (connection, consume, partition);
        let Some(&Underway {
            subscription,
            end,
            next,
        }) = self.underway.get(&key)
        else {
            return false;
        };
        if next_offset < end {
            self.commit_taken(subscription, partition, next_offset);
        } else {
            self.underway.remove(&key);
            self.commit_taken(subscription, partition, next);
            self.open(subscription, partition, turn);
        }
        true
    }

    fn commit_taken(&mut self, subscription: SubscriptionId, partition: u32, next: i64) {
        // Where there is no room for one more commit, the records come twice.
        drop(self.commit(subscription, partition, next));
    }

    /// Nobody waits any longer for records that a connection was sent before it lost their partition.
    pub(in crate::broker) fn give_up(&mut self, connection: ConnectionId, turn: u64) {
        let least = (connection, ConsumeId(0), 0);
        let most = (connection, ConsumeId(u64::MAX), u32::MAX);
        while let Some((&key, underway)) = self.underway.range(least..=most).next() {
            let subscription = underway.subscription;
            self.underway.remove(&key);
            self.open(subscription, key.2, turn);
        }
    }

    /// Somebody committed an offset: that counts, and not what is taken later.
    pub(in crate::broker) fn overrule(&mut self, place: Place<'_>, turn: u64) {
        let Some(subscription) = self.find(place.group, place.topic) else {
            return;
        };
        let is_of_place = |key: &(ConnectionId, ConsumeId, u32), underway: &Underway| {
            underway.subscription == subscription && key.2 == place.partition
        };
        let count = self.underway.len();
        self.underway
            .retain(|key, underway| !is_of_place(key, underway));
        if self.underway.len() < count {
            self.open(subscription, place.partition, turn);
        }
    }

    /// The partition's owner may go on, from the next turn on.
    fn open(&mut self, subscription: SubscriptionId, partition: u32, turn: u64) {
        let place = usize::try_from(partition).unwrap_or(usize::MAX);
        let parts = self
            .subscriptions
            .get_mut(subscription.0)
            .map(|subscription| &mut subscription.parts);
        if let Some(part) = parts.and_then(|parts| parts.get_mut(place)) {
            part.is_underway = false;
            part.after_turn = Some(turn);
            self.opening.extend(self.owner(subscription, partition));
        }
    }
}
