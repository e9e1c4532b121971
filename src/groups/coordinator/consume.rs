//! CONSUME, ACK and COMMIT, and the events that a consumer is sent.

use super::Coordinator;
use crate::api::{
    AckMode, CommitAnswer, ConnectionId, Consume, ErrorCause, ErrorCode, GroupKind, Now,
    OffsetSpec, RequestError, Response, StartAt, TailEvent, Target, invalid_request,
};
use crate::groups::state::committed::offset_record::{Commit, Place, TOPIC};
use crate::groups::state::uses::Use;
use crate::groups::state::{Acknowledged, Leave, Member, Next, SubscriptionId};
use crate::record::Isolation;

use crate::store::{
    ConsumerRead, Handled, Position, ReadError, Reader, Resumed, Ticket, Wait, errors,
};

/// A consumer that is closer to the end of a partition is live, and gets its few records decoded.
const BATCH_BACKLOG_MIN: i64 = 64;

const JOINED: &str = "a member joined";

impl Coordinator<'_> {
    /// CONSUME.
    pub(crate) fn consume(
        &mut self,
        reader: Reader<'_>,
        consume: &Consume<'_>,
        now: Now,
    ) -> Result<Handled, RequestError> {
        let connection = reader.connection;
        self.groups.check_group_name(consume.group)?;
        self.queries().check_commits()?;
        if consume.topic == TOPIC.as_bytes() {
            return Err(invalid_request(format!(
                "{TOPIC} cannot be consumed, because every commit adds a record to it"
            ))
            .with_advice(format!("; TAIL {TOPIC} reads it")));
        }
        self.groups
            .check_kind(consume.group, GroupKind::Line)
            .map_err(|message| {
                let is_share = self.groups.as_share(consume.group).is_some();
                invalid_request(message).with_cause(is_share.then_some(ErrorCause::Queue))
            })?;
        let topic = self.store.readable_topic(consume.topic)?;
        self.groups.set_time(now.wall_ms);
        let partitions = self.store.logs().partition_keys(&topic).len();
        if !self.groups.committed.has_topic(consume.group, &topic) {
            // Otherwise it would get records that it cannot commit.
            let place = Place::new(consume.group, &topic, 0);
            self.groups.committed.check(place, &Commit::at(0))?;
        }
        self.groups.make_room(consume.group, &topic, partitions)?;
        let subscription = self.groups.subscription(consume.group, &topic)?;
        self.groups.note_joining(consume.group, GroupKind::Line);
        let subscribed = Use {
            subscribed: true,
            ..Use::at(now.wall_ms)
        };
        self.groups.uses.note(consume.group, &topic, subscribed);
        self.store
            .waiters_mut()
            .park(connection, Wait::Consume(Vec::new()), None);
        self.groups.drop_empty_metadata(consume.group);
        let inherited = self.remove_former_connection(subscription, connection);
        self.groups.join(connection, subscription, consume);
        if let Some(member) = self.groups.member_mut(connection) {
            member.isolation = reader.isolation;
        }
        if !inherited.is_empty() {
            let (keys, turn) = (self.store.logs().partition_keys(&topic), self.store.turn());
            let changed = self.groups.inherit(connection, &inherited, keys, turn);
            self.begin_assignments(subscription, changed);
        } else if self.groups.start_drain(subscription, connection, now.mono) {
            self.renew_deadline(connection);
        } else {
            self.rebalance(subscription, JOINED);
        }
        self.store.waiters_mut().wake_one(connection);
        Ok(Handled::Streaming(Response::Consuming))
    }

    /// Removes the member that a joining consumer was before it reconnected, and returns its
    /// partitions. A proxy can keep that connection open long after the consumer has lost it.
    fn remove_former_connection(
        &mut self,
        subscription: SubscriptionId,
        connection: ConnectionId,
    ) -> Vec<u32> {
        let Some(former) = self.groups.former_connection(subscription, connection) else {
            return Vec::new();
        };
        let held = self
            .groups
            .member(former)
            .into_iter()
            .flat_map(|it| &it.held);
        let numbers = held.map(|it| it.number).collect();
        let error = not_assigned("the CONSUME ended: another connection joined with its token");
        self.store.waiters_mut().end_one(former, error);
        self.groups
            .leave(former, Leave::Reconnected, self.store.turn());
        self.groups.give_up(former, self.store.turn());
        numbers
    }

    /// Takes a consumer out of its group, if it is in one.
    pub(crate) fn leave(&mut self, connection: ConnectionId, how: Leave) {
        if !self.groups.has_members() {
            return;
        }
        if let Some(subscription) = self.groups.leave(connection, how, self.store.turn()) {
            self.rebalance(subscription, "a member left");
        }
    }

    /// Assigns the partitions of a topic anew, after a member joined or left or partitions were added.
    pub(super) fn rebalance(&mut self, subscription: SubscriptionId, reason: &str) {
        for connection in self.groups.end_drain(subscription) {
            self.wake_member(connection);
        }
        let topic = self
            .groups
            .get(subscription)
            .map(|subscription| &subscription.topic);
        let keys = topic.map_or(&[][..], |topic| self.store.logs().partition_keys(topic));
        let changed = self
            .groups
            .rebalance(subscription, keys, reason, self.store.turn());
        self.begin_assignments(subscription, changed);
    }

    /// Lets the members whose partitions have changed read the new ones.
    fn begin_assignments(&mut self, subscription: SubscriptionId, changed: Vec<ConnectionId>) {
        for &connection in &changed {
            self.set_starts(subscription, connection);
        }
        for connection in changed {
            if let Some(member) = self.groups.member(connection) {
                self.store
                    .waiters_mut()
                    .set_partitions(connection, member.keys());
                self.wake_member(connection);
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
            let log = self.store.logs().log(key);
            if let Some(mut latest) = log.map(|log| log.read_end(isolation)) {
                if self.groups.latest(subscription, number).is_none()
                    && let Some(found) = self.groups.get(subscription)
                    && let group = String::from_utf8_lossy(&found.group)
                    && let (rollback, logs) = self.store.rollback_mut()
                    && let Some(end) = rollback.note_group_start(logs, &group, key)
                {
                    latest = latest.min(end);
                }
                let first = self.groups.start_of(subscription, number, latest);
                // If that fails, the group's next members still begin there until the broker stops.
                if self.groups.latest(subscription, number).is_none()
                    && let Err(error) = self.groups.commit(subscription, number, first)
                {
                    log::warn!("a group's initial offset was not committed: {error}");
                }
            }
        }
    }

    /// ACK.
    pub(crate) fn acknowledge(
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
            ))
            .with_cause(ErrorCause::OtherPartition));
        };
        self.store.logs().check_state_logs()?;
        let committed = self.groups.latest(subscription, partition);
        let handover = self
            .groups
            .acknowledge_handover(connection, partition, below, now.mono);
        let Some(member) = self.groups.member_mut(connection) else {
            return Err(errors::topic_is_gone());
        };
        let was_full = member.is_held_back || member.room() == 0;
        let was_far_ahead = member.is_far_ahead();
        let whose = (connection, member.id);
        let done =
            handover.unwrap_or_else(|| member.acknowledge(partition, below, committed, now.mono));
        let has_caught_up = was_far_ahead && !member.is_far_ahead();
        let is_woken = was_full && member.room() > 0;
        self.renew_deadline(connection);
        if is_woken {
            self.store.waiters_mut().wake_one(connection);
        }
        let awaits_flush = match done {
            Acknowledged::NotHeld => {
                let member = self.groups.member(connection);
                let has = member.map_or_else(String::new, Member::numbers);
                return Err(not_assigned(format!(
                    "partition {partition} is not assigned to this connection; it has {has}"
                ))
                .with_cause(ErrorCause::OtherPartition));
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
                self.commit_acknowledged(connection, subscription, partition, below)?;
                if handover.is_some() {
                    self.groups
                        .note_delivered(whose, partition, below, self.store.turn());
                }
                true
            }
        };
        if has_caught_up && self.groups.is_drained(subscription) {
            self.rebalance(subscription, JOINED);
        }
        Ok(Ticket::done(awaits_flush))
    }

    fn commit_acknowledged(
        &mut self,
        connection: ConnectionId,
        subscription: SubscriptionId,
        partition: u32,
        below: i64,
    ) -> Result<(), RequestError> {
        if let Err(error) = self.groups.commit(subscription, partition, below) {
            self.groups.take_back(subscription, partition);
            self.renew_deadline(connection);
            self.end_auto_consumer(connection, &error);
            return Err(error);
        }
        if let Some(found) = self.groups.get(subscription) {
            self.transactions.note_plain_commit(found.place(partition));
        }
        Ok(())
    }

    /// With `ack=auto`, only the end of the CONSUME can report that a limit refuses its commits.
    fn end_auto_consumer(&mut self, connection: ConnectionId, error: &RequestError) {
        let member = self.groups.member(connection);
        if member.is_some_and(|member| member.ack == AckMode::Auto) {
            self.end_consumer(connection, error.clone(), Leave::Stopped);
        }
    }

    /// Takes a consumer out of its group, and ends its CONSUME with this error.
    fn end_consumer(&mut self, connection: ConnectionId, error: RequestError, how: Leave) {
        self.store.waiters_mut().end_one(connection, error);
        self.leave(connection, how);
    }

    /// A consumer's time to acknowledge something has changed.
    pub(in crate::groups) fn renew_deadline(&mut self, connection: ConnectionId) {
        let member = self.groups.member(connection);
        let deadline = member.and_then(Member::next_deadline);
        self.store.waiters_mut().set_deadline(connection, deadline);
    }

    /// Lets a consumer continue after a change of its partitions.
    fn wake_member(&mut self, connection: ConnectionId) {
        self.renew_deadline(connection);
        self.store.waiters_mut().wake_one(connection);
    }

    /// Whether everything below that offset is committed.
    fn has_committed(&self, subscription: SubscriptionId, partition: u32, below: i64) -> bool {
        let commit = self.groups.commit_of(subscription, partition);
        commit.is_some_and(|commit| below <= commit.offset)
    }

    /// COMMIT.
    pub(crate) fn commit(
        &mut self,
        group: &[u8],
        target: Target<'_>,
        offset: OffsetSpec,
        now: Now,
    ) -> Result<Ticket, RequestError> {
        self.groups.check_group_name(group)?;
        let (_, partition) = self.store.logs().find_partition(target)?;
        let offset = self
            .store
            .resolve(Isolation::Committed, target, offset, now)?;
        if let Some(group) = self.groups.as_share(group) {
            self.commit_share(group, target, offset, now)?;
            return Ok(Ticket::done(false));
        }
        let topic = String::from_utf8_lossy(target.topic);
        self.groups.set_time(now.wall_ms);
        let place = Place::new(group, &topic, partition);
        self.commit_plainly(place, Commit::at(offset))?;
        let is_kafka = |kind| kind != GroupKind::Line;
        let mut ticket = Ticket::done(true);
        if self.groups.contest(place) || self.groups.live_kind(group).is_some_and(is_kafka) {
            ticket.answer = CommitAnswer::Held;
        }
        Ok(ticket)
    }

    /// Ends a drain or handover whose time is over, or a consumer that exceeded `ack_wait`.
    pub(crate) fn check_deadline(&mut self, connection: ConnectionId, now: Now) {
        if self
            .groups
            .expire_handover(connection, now.mono, self.store.turn())
        {
            self.renew_deadline(connection);
        }
        let Some(member) = self.groups.member(connection) else {
            return;
        };
        if member.joins_by.is_some_and(|due| due <= now.mono) {
            self.rebalance(member.subscription, JOINED);
            return;
        }
        if member.deadline().is_none_or(|deadline| deadline > now.mono) {
            return;
        }
        let waited = member.ack_wait().as_millis();
        let had = member.numbers();
        let error = not_assigned(format!(
            "the CONSUME ended: no ACK arrived within ack_wait={waited} ms; it had {had}"
        ));
        self.end_consumer(connection, error, Leave::TimedOut);
    }

    /// The next event of a CONSUME. After an error, the consumer has left its group.
    pub(crate) fn resume_consumer(
        &mut self,
        reader: Reader<'_>,
        now: Now,
    ) -> Result<Resumed, RequestError> {
        if self.groups.waits_for_drain(reader.connection) {
            return Ok(Resumed::Waiting);
        }
        if let Some(numbers) = self
            .groups
            .take_assignment(reader.connection, self.store.turn())
        {
            return Ok(Resumed::Event(TailEvent::Assigned(numbers)));
        }
        if let Some(numbers) = self.groups.take_awaited(reader.connection) {
            return Ok(Resumed::Event(TailEvent::Awaited(numbers)));
        }
        let mut from = None;
        while let Some(next) = self.next_of(reader, from) {
            from = Some(next.place);
            let step = match next.position {
                Some(offset) => self.give(reader, next, offset, now),
                None => self.begin(reader, next),
            };
            match step {
                Ok(Step::Give(event)) => return Ok(Resumed::Event(event)),
                // Its first records may be a stored batch, which `give_batches` must send.
                Ok(Step::LookOn) if next.position.is_none() && self.takes_batches(reader) => {
                    self.store.waiters_mut().wake_one(reader.connection);
                    return Ok(Resumed::Waiting);
                }
                Ok(Step::LookOn) => {}
                Ok(Step::Wait) => break,
                Err(failure) if failure.is_transient => {
                    self.store.waiters_mut().retry(reader.connection, now.mono);
                    break;
                }
                // First it is given what there is of its other partitions: the next CONSUME would come to this one again before them.
                Err(ReadError { error, .. }) => {
                    if let Some(member) = self.groups.member_mut(reader.connection) {
                        member.fail(next.place, error);
                    }
                }
            }
        }
        let member = self.groups.member_mut(reader.connection);
        if let Some(error) = member.and_then(Member::take_failure) {
            self.leave(reader.connection, Leave::Stopped);
            return Err(error);
        }
        Ok(Resumed::Waiting)
    }

    /// Passes a consumer's next records to `write` as stored batches, with their partition. Returns
    /// false if that is not possible, and [`Self::resume_consumer`] must continue.
    pub(crate) fn give_batches(
        &mut self,
        reader: Reader<'_>,
        window_bytes_max: u64,
        now: Now,
        write: &mut dyn FnMut(u32, &[u8]),
    ) -> bool {
        let connection = reader.connection;
        let Some(member) = self.groups.member_mut(connection) else {
            return false;
        };
        member.window_bytes_max = Some(window_bytes_max);
        let waiter = self.store.waiters().get(connection);
        // A batch cannot be cut to fit a quota or the free memory.
        if member.has_new_assignment
            || waiter.is_none_or(|waiter| waiter.ended.is_some())
            || reader.quota.or(reader.room()).is_some()
            || self.groups.waits_for_drain(connection)
        {
            return false;
        }
        let Some(next) = self.next_of(reader, None) else {
            return false;
        };
        let Some(offset) = next
            .position
            .filter(|&at| self.has_backlog(reader, next, at))
        else {
            return false;
        };
        let Some(member) = self.groups.member_mut(connection) else {
            return false;
        };
        let room = member.room_to_deliver(now.mono);
        if room == 0 {
            return false;
        }
        let write = &mut |batch: &[u8]| write(next.number, batch);
        let Some(sent) = self
            .store
            .read_batches_for_consumer(reader, next.key, offset, room, write)
        else {
            return false;
        };
        let Ok(count) = u32::try_from(sent.records) else {
            return false;
        };
        let offsets = (0..count).map(|delta| offset + i64::from(delta));
        let position = offset + i64::from(count);
        member.sent(next.place, offsets, sent.bytes, position, now.mono);
        self.renew_deadline(connection);
        true
    }

    fn takes_batches(&self, reader: Reader<'_>) -> bool {
        let member = self.groups.member(reader.connection);
        member.is_some_and(|member| member.window_bytes_max.is_some())
    }

    /// Whether the consumer is far enough behind to get stored batches.
    fn has_backlog(&self, reader: Reader<'_>, next: Next, offset: i64) -> bool {
        let log = self.store.logs().log(next.key);
        log.is_some_and(|log| log.read_end(reader.isolation) - offset >= BATCH_BACKLOG_MIN)
    }

    /// The partition whose records a consumer gets next.
    fn next_of(&self, reader: Reader<'_>, from: Option<usize>) -> Option<Next> {
        self.groups
            .next(reader.connection, self.store.turn(), from, |held| {
                let log = self.store.logs().log(held.key);
                let end = log.map_or(i64::MIN, |log| log.read_end(reader.isolation));
                !held.is_failed
                    && held.position.is_none_or(|position| position < end)
                    && !self.store.logs().is_offline(held.key)
            })
    }

    /// Finds where a consumer begins in a partition that is new to it.
    fn begin(&mut self, reader: Reader<'_>, next: Next) -> Result<Step, ReadError> {
        let isolation = reader.isolation;
        let log = self.store.readable_log(next.key)?;
        let (earliest, latest) = (log.log_start_offset(), log.read_end(isolation));
        let end = log.written_offset();
        let Some(member) = self.groups.member(reader.connection) else {
            return Ok(Step::Wait);
        };
        let (subscription, from) = (member.subscription, member.from);
        let commit = self.groups.commit_of(subscription, next.number).cloned();
        let first = match from {
            StartAt::Earliest => earliest,
            StartAt::Latest => latest,
        };
        let found = match &commit {
            Some(commit) => commit.offset,
            None => self.groups.start_of(subscription, next.number, first),
        };
        let lost = commit.as_ref().and_then(|commit| commit.lost);
        let wanted = lost.unwrap_or(found);
        let to = found.clamp(earliest, end);
        if let Some(member) = self.groups.member_mut(reader.connection) {
            member.begin(next.place, to);
        }
        if to == wanted {
            return Ok(Step::LookOn);
        }
        if wanted > to && commit.is_some() {
            // Otherwise new records would lie below the committed offset, and never be delivered.
            drop(self.groups.commit(subscription, next.number, to));
        }
        self.commit_gap(reader.connection, next, to);
        Ok(Step::Give(self.reset(next, wanted, to)))
    }

    /// Commits a skip to the end of the log. No ACK will, so the lag would stay and a loss would be reported to every later consumer.
    fn commit_gap(&mut self, connection: ConnectionId, next: Next, position: i64) {
        if self.queries().progress_in(next.key, Some(position)).lag() == 0
            && let Some(member) = self.groups.member_mut(connection)
            && member.acknowledge_gap(next.place)
        {
            let subscription = member.subscription;
            // Without room for the commit, the next consumer skips the gap again.
            drop(self.groups.commit(subscription, next.number, position));
        }
    }

    fn reset(&self, next: Next, from: i64, to: i64) -> TailEvent {
        let (topic, partition) = self.store.logs().place(next.key);
        log::warn!(
            "a consumer of topic={topic} partition={partition} continues at {to}, offset {from} was deleted"
        );
        TailEvent::Reset {
            partition,
            from,
            to,
        }
    }

    /// Gives a consumer the records of a partition from that offset on.
    fn give(
        &mut self,
        reader: Reader<'_>,
        next: Next,
        offset: i64,
        now: Now,
    ) -> Result<Step, ReadError> {
        let Some(member) = self.groups.member_mut(reader.connection) else {
            return Ok(Step::Wait);
        };
        let room = member.room_to_deliver(now.mono);
        if room == 0 {
            let notice = member.take_full_notice();
            return Ok(notice.map_or(Step::Wait, |count| Step::Give(TailEvent::Inflight(count))));
        }
        let at = Position {
            key: next.key,
            number: next.number,
            offset,
        };
        let stays_in_batch = self.takes_batches(reader) && self.has_backlog(reader, next, offset);
        let (position, step) =
            match self
                .store
                .read_for_consumer(reader, at, room, stays_in_batch)?
            {
                ConsumerRead::Later => return Ok(Step::Wait),
                ConsumerRead::Event { event, next_offset } => {
                    if let TailEvent::Records { records, .. } = &event {
                        if let Some(member) = self.groups.member_mut(reader.connection) {
                            let offsets = records.iter().map(|record| record.offset);
                            let bytes = records.payload_bytes() as u64;
                            member.sent(next.place, offsets, bytes, next_offset, now.mono);
                            self.renew_deadline(reader.connection);
                        }
                        return Ok(Step::Give(event));
                    }
                    (next_offset, Step::Give(event))
                }
                ConsumerRead::Deleted { earliest } => {
                    (earliest, Step::Give(self.reset(next, offset, earliest)))
                }
                ConsumerRead::Skipped {
                    next_offset,
                    is_at_end,
                } => (
                    next_offset,
                    if is_at_end { Step::LookOn } else { Step::Wait },
                ),
            };
        if let Some(member) = self.groups.member_mut(reader.connection) {
            member.skip(next.place, position);
        }
        if position > offset {
            self.commit_gap(reader.connection, next, position);
        }
        Ok(step)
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
    invalid_request(format!(
        "offset {offset} of partition {partition} cannot be acknowledged; {sent}"
    ))
    .with_cause(ErrorCause::Undelivered)
}

/// The result of a look at one partition of a consumer.
#[derive(Debug)]
enum Step {
    Give(TailEvent),
    LookOn,
    Wait,
}
