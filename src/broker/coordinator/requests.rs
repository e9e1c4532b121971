//! The requests of consumers: CONSUME, ACK, COMMIT, COMMITTED.

#![forbid(unsafe_code)]

use crate::api::{
    AckMode, ApiError, CommitAnswer, CommittedInfo, ConnectionId, Consume, ErrorCode, GroupKind,
    Now, OffsetSpec, Response, StartAt, Target, counted, quoted,
};
use crate::broker::read::reader::Reader;
use crate::fs::Fs;
use crate::record::Isolation;

use crate::broker::groups::committed::offset_record::{Commit, Place, TOPIC};
use crate::broker::groups::{
    Acknowledged, ConsumeId, Leave, Member, SubscriptionId, Ticket, check_name,
};
use crate::broker::read::waiters::Wait;
use crate::broker::{Broker, Outcome, errors};

impl<F: Fs> Broker<F> {
    /// Names a connection that may consume. COMMITTED shows the name.
    pub fn introduce(&mut self, connection: ConnectionId, name: &str) {
        self.groups.introduce(connection, name);
    }

    /// CONSUME.
    pub(in crate::broker) fn consume(
        &mut self,
        reader: Reader<'_>,
        consume: &Consume<'_>,
        now: Now,
    ) -> Result<Outcome, ApiError> {
        let connection = reader.connection;
        self.check_group_name(consume.group)?;
        self.check_commits()?;
        if consume.topic == TOPIC.as_bytes() {
            return Err(ApiError::new(
                ErrorCode::BadArgument,
                format!(
                    "{TOPIC} cannot be consumed, because every commit adds a record to it; use TAIL or READ"
                ),
            ));
        }
        self.check_kind(consume.group, GroupKind::Line)
            .map_err(|message| ApiError::new(ErrorCode::BadArgument, message))?;
        self.check_any_online(consume.topic)?;
        let topic = self.topic_name(consume.topic)?;
        self.groups.set_time(now.wall_ms);
        let partitions = self.partition_keys(&topic).len();
        self.groups.make_room(consume.group, &topic, partitions)?;
        let subscription = self.groups.subscription(consume.group, &topic)?;
        self.waiters
            .park(connection, Wait::Consume(Vec::new()), None);
        self.drop_empty_metadata(consume.group);
        self.groups.join(connection, subscription, consume);
        if let Some(member) = self.groups.member_mut(connection) {
            member.isolation = reader.isolation;
        }
        self.rebalance(subscription, "a member joined");
        self.waiters.wake_one(connection);
        Ok(Outcome::Streaming(Response::Consuming))
    }

    fn topic_name(&self, name: &[u8]) -> Result<String, ApiError> {
        Ok(self.find_topic(name)?.1.name.to_string())
    }

    /// Any existing group can be named, also one with the empty id that Kafka allows for commits.
    pub(super) fn check_group_name(&self, group: &[u8]) -> Result<(), ApiError> {
        if self.groups.is_unknown(group) {
            check_name(group)
        } else {
            Ok(())
        }
    }

    /// Takes a consumer out of its group, if it is in one.
    pub(in crate::broker) fn leave(&mut self, connection: ConnectionId, how: Leave) {
        if !self.groups.has_members() {
            return;
        }
        if let Some(subscription) = self.groups.leave(connection, how, self.turn) {
            self.rebalance(subscription, "a member left");
        }
    }

    /// Assigns the partitions of a topic anew, after a member joined or left or partitions were added.
    fn rebalance(&mut self, subscription: SubscriptionId, reason: &str) {
        let topic = self
            .groups
            .get(subscription)
            .map(|subscription| &subscription.topic);
        let id = topic.and_then(|topic| self.topics.find(topic.as_bytes()));
        let topic = id.and_then(|id| self.topics.get(id));
        let keys = topic.map(|topic| topic.partitions.as_slice());
        let keys = keys.unwrap_or_default();
        let changed = self.groups.rebalance(subscription, keys, reason, self.turn);
        for &connection in &changed {
            self.set_starts(subscription, connection);
        }
        for connection in changed {
            if let Some(member) = self.groups.member(connection) {
                let deadline = member.deadline();
                self.waiters.set_partitions(connection, member.keys());
                self.waiters.set_deadline(connection, deadline);
                self.waiters.wake_one(connection);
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
            let log = self.partitions.get(key).map(|partition| &partition.log);
            if let Some(latest) = log.map(|log| log.read_end(isolation)) {
                let first = self.groups.start_of(subscription, number, latest);
                if self.groups.latest(subscription, number).is_none() {
                    self.groups.commit_start(subscription, number, first);
                }
            }
        }
    }

    /// Assigns the partitions of a topic that has more of them now.
    pub(in crate::broker) fn rebalance_topic(&mut self, topic: &str) {
        self.topics.raise_version();
        if let Some(&key) = self.partition_keys(topic).first() {
            self.waiters.wake_all_queued(key);
        }
        for subscription in self.groups.of_topic(topic) {
            let Some(group) = self
                .groups
                .get(subscription)
                .map(|found| found.group.clone())
            else {
                continue;
            };
            let partitions = self.partition_keys(topic).len();
            if let Err(error) = self.groups.make_room(&group, topic, partitions) {
                for connection in self.groups.drop_subscription(subscription) {
                    self.waiters.end_one(connection, error.clone());
                }
            }
            self.rebalance(subscription, "the topic has new partitions");
        }
    }

    /// Ends the consumers of a deleted topic, and forgets its committed offsets.
    pub(in crate::broker) fn end_consumers(&mut self, topic: &str) {
        for subscription in self.groups.of_topic(topic) {
            for connection in self.groups.drop_subscription(subscription) {
                self.waiters
                    .end_one(connection, errors::topic_deleted(topic));
            }
        }
        self.groups.committed.forget_topic(topic);
        self.end_sharing(topic);
        self.transactions.drop_offsets(|place| place.topic == topic);
    }

    /// ACK.
    pub(in crate::broker) fn acknowledge(
        &mut self,
        connection: ConnectionId,
        partition: u32,
        offset: i64,
        now: Now,
    ) -> Result<Ticket, ApiError> {
        let below = offset.saturating_add(1);
        let member = self.groups.member(connection);
        let Some(subscription) = member.map(|member| member.subscription) else {
            return Err(not_assigned(format!(
                "partition {partition} is not assigned to this connection: it is not consuming"
            )));
        };
        self.check_state_logs()?;
        let committed = self.groups.latest(subscription, partition);
        let Some(member) = self.groups.member_mut(connection) else {
            return Err(errors::topic_is_gone());
        };
        let was_full = member.is_held_back || member.room() == 0;
        let done = member.acknowledge(partition, below, committed, now.mono);
        let is_woken = was_full && member.room() > 0;
        self.renew_deadline(connection);
        if is_woken {
            self.waiters.wake_one(connection);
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
        self.waiters.set_deadline(connection, deadline);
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
    ) -> Result<Ticket, ApiError> {
        self.check_group_name(group)?;
        let (key, partition) = self.find_partition(target)?;
        let offset = self.offset_of(key, offset, Isolation::Committed, now)?;
        self.check_range(key, offset)?;
        if let Some(group) = self.groups.as_share(group) {
            self.commit_share(group, target, offset, now)?;
            return Ok(Ticket {
                awaits_flush: false,
                answer: CommitAnswer::Done,
            });
        }
        let topic = self.topic_name(target.topic)?;
        self.groups.set_time(now.wall_ms);
        let place = Place {
            group,
            topic: &topic,
            partition,
        };
        self.commit_plainly(place, Commit::at(offset))?;
        let is_contested = self.groups.contest(place) || self.has_kafka_members(group);
        let answer = if is_contested {
            CommitAnswer::Held
        } else {
            CommitAnswer::Done
        };
        Ok(Ticket::after_flush(answer))
    }

    /// Why the flush could not store an ACK or COMMIT; `None` where it did. Asked between the flush and [`Broker::end_turn`].
    #[must_use]
    pub fn commit_error(&self, ticket: Ticket) -> Option<&ApiError> {
        self.state_error().filter(|_| ticket.awaits_flush)
    }

    /// Refuses the name of a group that nobody ever used.
    pub(super) fn check_known(&self, group: &[u8]) -> Result<(), ApiError> {
        self.check_group_name(group)?;
        self.check_commits()?;
        if !self.groups.is_unknown(group) || self.group_view(group).is_some() {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::UnknownGroup,
            format!(
                "there is no group {}; CONSUME or COMMIT creates it, GROUPS lists all groups",
                quoted(group)
            ),
        ))
    }

    /// FORGET.
    pub(in crate::broker) fn forget_group(
        &mut self,
        group: &[u8],
        now: Now,
    ) -> Result<(), ApiError> {
        self.check_known(group)?;
        let members = self.group_summary(group).members;
        if members > 0 {
            return Err(ApiError::new(
                ErrorCode::BadArgument,
                format!(
                    "group {} has {}; only an empty group can be deleted",
                    quoted(group),
                    counted(members, "consumer")
                ),
            ));
        }
        self.delete_group(group, now)
    }

    /// COMMITTED.
    pub(in crate::broker) fn committed(
        &self,
        group: &[u8],
        target: Target<'_>,
    ) -> Result<Response, ApiError> {
        self.check_known(group)?;
        let (_, topic) = self.find_topic(target.topic)?;
        let view = self.group_view(group);
        let rows = self.find_partitions(target)?.into_iter().filter_map(|key| {
            let partition = self.partitions.get(key)?.number;
            let progress = self.progress_at(
                key,
                Place {
                    group,
                    topic: &topic.name,
                    partition,
                },
            );
            let owner = view
                .as_ref()
                .and_then(|view| view.owner((&topic.name, topic.uuid), partition));
            Some(CommittedInfo {
                partition,
                committed: progress.committed,
                latest: progress.latest,
                lag: progress.lag(),
                owner: owner.map(Into::into),
            })
        });
        Ok(Response::Committed(rows.collect()))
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
        self.waiters.end_one(connection, error);
        self.leave(connection, Leave::TimedOut);
    }

    /// The CONSUME of a connection whose records [`Broker::taken`] commits, without an ACK.
    #[must_use]
    pub fn commits_taken(&self, connection: ConnectionId) -> Option<ConsumeId> {
        let member = self.groups.member(connection)?;
        (member.ack == AckMode::Auto).then_some(member.id)
    }

    /// The peer's machine has taken the records of such a CONSUME below `next_offset`, which commits them.
    pub fn taken(
        &mut self,
        connection: ConnectionId,
        consume: ConsumeId,
        partition: u32,
        next_offset: i64,
        now: Now,
    ) {
        let whose = (connection, consume);
        if self.groups.taken(whose, partition, next_offset, self.turn)
            || self.commits_taken(connection) != Some(consume)
        {
            return;
        }
        let offset = next_offset.saturating_sub(1);
        if let Err(error) = self.acknowledge(connection, partition, offset, now) {
            log::debug!(
                "connection={} delivered records were not committed: {error}",
                connection.0
            );
        }
    }

    /// The peer takes nothing for long: the partitions that it lost are delivered from the first record on that its machine has not taken.
    pub fn give_up(&mut self, connection: ConnectionId) {
        self.groups.give_up(connection, self.turn);
    }

    /// Whether a consumer is to be told of its partitions or its end. That does not wait for room in its backlog, because other members wait for
    /// it.
    #[must_use]
    pub fn has_notice(&self, connection: ConnectionId) -> bool {
        let waiter = self.waiters.get(connection);
        let ends = waiter.is_some_and(|waiter| {
            matches!(waiter.wait, Wait::Consume(_)) && waiter.ended.is_some()
        });
        ends || self.groups.is_untold(connection)
    }
}

fn not_assigned(words: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::NotAssigned, words)
}

fn not_sent(partition: u32, offset: i64, position: i64) -> ApiError {
    let sent = match position.saturating_sub(1) {
        last if last >= 0 => format!("{last} is the last offset delivered"),
        _ => "no record was delivered yet".to_owned(),
    };
    ApiError::new(
        ErrorCode::BadArgument,
        format!("offset {offset} of partition {partition} cannot be acknowledged; {sent}"),
    )
}
