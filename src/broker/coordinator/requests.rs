//! The requests of consumers: CONSUME, ACK, COMMIT, COMMITTED.

#![forbid(unsafe_code)]

use crate::api::{
    CommitAnswer, ConnectionId, Consume, ErrorCode, GroupKind, Now, OffsetSpec, RequestError,
    Response, StartAt, Target,
};
use crate::broker::coordinator::Coordinator;
use crate::broker::read::reader::Reader;
use crate::fs::Fs;
use crate::record::Isolation;

use crate::broker::groups::committed::offset_record::{Commit, Place, TOPIC};
use crate::broker::groups::{Acknowledged, Leave, Member, SubscriptionId, Ticket};
use crate::broker::read::waiters::Wait;
use crate::broker::{Outcome, errors};

impl<F: Fs> Coordinator<'_, F> {
    /// CONSUME.
    pub(in crate::broker) fn consume(
        &mut self,
        reader: Reader<'_>,
        consume: &Consume<'_>,
        now: Now,
    ) -> Result<Outcome, RequestError> {
        let connection = reader.connection;
        self.groups.check_group_name(consume.group)?;
        self.store.check_commits()?;
        if consume.topic == TOPIC.as_bytes() {
            return Err(RequestError::new(
                ErrorCode::BadArgument,
                format!("{TOPIC} cannot be consumed, because every commit adds a record to it"),
            )
            .with_advice("; use TAIL or READ"));
        }
        self.groups
            .check_kind(consume.group, GroupKind::Line)
            .map_err(|message| RequestError::new(ErrorCode::BadArgument, message))?;
        self.store.check_any_online(consume.topic)?;
        let topic = self.store.topic_name(consume.topic)?;
        self.groups.set_time(now.wall_ms);
        let partitions = self.store.partition_keys(&topic).len();
        self.groups.make_room(consume.group, &topic, partitions)?;
        let subscription = self.groups.subscription(consume.group, &topic)?;
        self.store
            .waiters
            .park(connection, Wait::Consume(Vec::new()), None);
        self.groups.drop_empty_metadata(consume.group);
        self.groups.join(connection, subscription, consume);
        if let Some(member) = self.groups.member_mut(connection) {
            member.isolation = reader.isolation;
        }
        self.rebalance(subscription, "a member joined");
        self.store.waiters.wake_one(connection);
        Ok(Outcome::Streaming(Response::Consuming))
    }

    /// Takes a consumer out of its group, if it is in one.
    pub(in crate::broker) fn leave(&mut self, connection: ConnectionId, how: Leave) {
        if !self.groups.has_members() {
            return;
        }
        if let Some(subscription) = self.groups.leave(connection, how, self.store.turn) {
            self.rebalance(subscription, "a member left");
        }
    }

    /// Assigns the partitions of a topic anew, after a member joined or left or partitions were added.
    pub(super) fn rebalance(&mut self, subscription: SubscriptionId, reason: &str) {
        let topic = self
            .groups
            .get(subscription)
            .map(|subscription| &subscription.topic);
        let keys = topic.map_or(&[][..], |topic| self.store.partition_keys(topic));
        let changed = self
            .groups
            .rebalance(subscription, keys, reason, self.store.turn);
        for &connection in &changed {
            self.set_starts(subscription, connection);
        }
        for connection in changed {
            if let Some(member) = self.groups.member(connection) {
                let deadline = member.deadline();
                self.store.waiters.set_partitions(connection, member.keys());
                self.store.waiters.set_deadline(connection, deadline);
                self.store.waiters.wake_one(connection);
            }
        }
    }

    /// Sets where a member that starts at the latest offset begins in its new partitions, and has that committed: a group that is restarted before its
    /// first record came continues there.
    fn set_starts(&mut self, subscription: SubscriptionId, connection: ConnectionId) {
        let Some(member) = self.groups.member(connection) else {
            return;
        };
        if member.from != StartAt::Latest {
            return;
        }
        let isolation = member.isolation;
        for (number, key) in member.unbegun() {
            let log = self.store.log(key);
            if let Some(latest) = log.map(|log| log.read_end(isolation)) {
                let first = self.groups.start_of(subscription, number, latest);
                if self.groups.latest(subscription, number).is_none() {
                    self.groups.commit_start(subscription, number, first);
                }
            }
        }
    }

    /// ACK.
    pub(in crate::broker) fn acknowledge(
        &mut self,
        connection: ConnectionId,
        partition: u32,
        offset: i64,
        now: Now,
    ) -> Result<Ticket, RequestError> {
        let below = offset.saturating_add(1);
        let member = self.groups.member(connection);
        let Some(subscription) = member.map(|member| member.subscription) else {
            return Err(not_assigned(format!(
                "partition {partition} is not assigned to this connection: it is not consuming"
            )));
        };
        self.store.check_state_logs()?;
        let committed = self.groups.latest(subscription, partition);
        let Some(member) = self.groups.member_mut(connection) else {
            return Err(errors::topic_is_gone());
        };
        let was_full = member.is_held_back || member.room() == 0;
        let done = member.acknowledge(partition, below, committed, now.mono);
        let is_woken = was_full && member.room() > 0;
        self.renew_deadline(connection);
        if is_woken {
            self.store.waiters.wake_one(connection);
        }
        let awaits_flush = match done {
            Acknowledged::NotHeld => {
                let member = self.groups.member(connection);
                let has = member.map_or_else(String::new, Member::numbers);
                return Err(not_assigned(format!(
                    "partition {partition} is not assigned to this connection; it has {has}"
                )));
            }
            // The offset is committed already, so nothing has to be written.
            Acknowledged::NotSent(None) if self.has_committed(subscription, partition, below) => {
                false
            }
            Acknowledged::NotSent(None) => {
                return Err(not_assigned(format!(
                    "no record of partition {partition} was sent since it was assigned"
                )));
            }
            Acknowledged::NotSent(Some(position)) => {
                return Err(not_sent(partition, offset, position));
            }
            Acknowledged::Nothing => self.groups.is_pending(subscription, partition),
            Acknowledged::Commit(below) => {
                if let Err(error) = self.groups.commit(subscription, partition, below) {
                    self.groups.take_back(subscription, partition);
                    self.renew_deadline(connection);
                    return Err(error);
                }
                if let Some(found) = self.groups.get(subscription) {
                    self.transactions.note_plain_commit(found.place(partition));
                }
                true
            }
        };
        Ok(Ticket {
            awaits_flush,
            answer: CommitAnswer::Done,
        })
    }

    /// A consumer's time to acknowledge something has changed.
    pub(in crate::broker) fn renew_deadline(&mut self, connection: ConnectionId) {
        let member = self.groups.member(connection);
        let deadline = member.and_then(Member::deadline);
        self.store.waiters.set_deadline(connection, deadline);
    }

    /// Whether everything below that offset is committed.
    fn has_committed(&self, subscription: SubscriptionId, partition: u32, below: i64) -> bool {
        let commit = self.groups.committed(subscription, partition);
        commit.is_some_and(|commit| below <= commit.offset)
    }

    /// COMMIT.
    pub(in crate::broker) fn commit(
        &mut self,
        group: &[u8],
        target: Target<'_>,
        offset: OffsetSpec,
        now: Now,
    ) -> Result<Ticket, RequestError> {
        self.groups.check_group_name(group)?;
        let (key, partition) = self.store.find_partition(target)?;
        let offset = self
            .store
            .offset_of(key, offset, Isolation::Committed, now)?;
        self.store.check_range(key, offset)?;
        if let Some(group) = self.groups.as_share(group) {
            self.commit_share(group, target, offset, now)?;
            return Ok(Ticket {
                awaits_flush: false,
                answer: CommitAnswer::Done,
            });
        }
        let topic = self.store.topic_name(target.topic)?;
        self.groups.set_time(now.wall_ms);
        let place = Place {
            group,
            topic: &topic,
            partition,
        };
        self.commit_plainly(place, Commit::at(offset))?;
        let is_contested = self.groups.contest(place) || self.groups.has_kafka_members(group);
        let answer = if is_contested {
            CommitAnswer::Held
        } else {
            CommitAnswer::Done
        };
        Ok(Ticket::after_flush(answer))
    }

    /// Ends a consumer that acknowledged nothing within its `ack_wait`.
    pub(in crate::broker) fn check_ack_wait(&mut self, connection: ConnectionId, now: Now) {
        let Some(member) = self.groups.member(connection) else {
            return;
        };
        if member.deadline().is_none_or(|deadline| deadline > now.mono) {
            return;
        }
        let waited = member.ack_wait().as_millis();
        let had = member.numbers();
        let error = not_assigned(format!(
            "the CONSUME ended: no ACK arrived within ack_wait={waited} ms; it had {had}"
        ));
        self.store.waiters.end_one(connection, error);
        self.leave(connection, Leave::TimedOut);
    }
}

fn not_assigned(words: impl Into<String>) -> RequestError {
    RequestError::new(ErrorCode::NotAssigned, words)
}

fn not_sent(partition: u32, offset: i64, position: i64) -> RequestError {
    let sent = match position.saturating_sub(1) {
        last if last >= 0 => format!("{last} is the last offset delivered"),
        _ => "no record was delivered yet".to_owned(),
    };
    RequestError::new(
        ErrorCode::BadArgument,
        format!("offset {offset} of partition {partition} cannot be acknowledged; {sent}"),
    )
}
