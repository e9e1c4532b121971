//! Sending to consumers: which partitions they have, then the records.

#![forbid(unsafe_code)]

use crate::api::{ConnectionId, CrcMode, Now, StartAt, TailEvent};
use crate::broker::coordinator::Coordinator;
use crate::broker::read::reader::Reader;
use crate::broker::read::requests::ReadError;
use crate::fs::Fs;
use crate::record::Records;
use crate::storage::Error;

use crate::broker::Resumed;
use crate::broker::groups::{Leave, Member, Next};
use crate::broker::read::tail_requests::TAIL_BYTES;

/// The result of a look at one partition of a consumer.
#[derive(Debug)]
enum Step {
    Give(TailEvent),
    LookOn,
    Wait,
}

impl<F: Fs> Coordinator<'_, F> {
    /// The next event of a CONSUME.
    pub(in crate::broker) fn resume_consumer(&mut self, reader: Reader<'_>, now: Now) -> Resumed {
        if let Some(numbers) = self.groups.tell(reader.connection, self.store.turn) {
            return Resumed::Event(TailEvent::Assigned(numbers));
        }
        let mut from = None;
        while let Some(next) = self.next_of(reader, from) {
            from = Some(next.place);
            let step = match next.position {
                Some(offset) => self.give(reader, next, offset, now),
                None => self.begin(reader, next),
            };
            match step {
                Ok(Step::Give(event)) => return Resumed::Event(event),
                Ok(Step::LookOn) => {}
                Ok(Step::Wait) => break,
                Err(failure) if failure.is_transient => {
                    self.store.waiters.retry(reader.connection, now.mono);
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
            return self.store.end_tail(reader.connection, error);
        }
        Resumed::Waiting
    }

    /// The partition whose records a consumer gets next.
    fn next_of(&self, reader: Reader<'_>, from: Option<usize>) -> Option<Next> {
        self.groups
            .next(reader.connection, self.store.turn, from, |held| {
                let log = self.store.log(held.key);
                let end = log.map_or(i64::MIN, |log| log.read_end(reader.isolation));
                !held.is_failed
                    && held.position.is_none_or(|position| position < end)
                    && !self.store.is_offline(held.key)
            })
    }

    /// Finds where a consumer begins in a partition that is new to it.
    fn begin(&mut self, reader: Reader<'_>, next: Next) -> Result<Step, ReadError> {
        let isolation = reader.isolation;
        let log = &self.store.written(next.key)?.log;
        let (earliest, latest) = (log.log_start_offset(), log.read_end(isolation));
        let end = log.written_offset();
        let Some(member) = self.groups.member(reader.connection) else {
            return Ok(Step::Wait);
        };
        let (subscription, from) = (member.subscription, member.from);
        let commit = self.groups.committed(subscription, next.number).cloned();
        let wanted = match &commit {
            Some(commit) => commit.lost.unwrap_or(commit.offset),
            None => self.groups.start_of(
                subscription,
                next.number,
                match from {
                    StartAt::Earliest => earliest,
                    StartAt::Latest => latest,
                },
            ),
        };
        let found = match &commit {
            Some(commit) if commit.lost.is_some() => commit.offset,
            _ => wanted,
        };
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
        if self.store.progress_in(next.key, Some(position)).lag() == 0
            && let Some(member) = self.groups.member_mut(connection)
            && member.acknowledge_gap(next.place)
        {
            let subscription = member.subscription;
            // Without room for the commit, the next consumer skips the gap again.
            drop(self.groups.commit(subscription, next.number, position));
        }
    }

    fn reset(&self, next: Next, from: i64, to: i64) -> TailEvent {
        let (topic, partition) = self.store.place(next.key);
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
            let told = member.tell_full();
            return Ok(told.map_or(Step::Wait, |count| Step::Give(TailEvent::Inflight(count))));
        }
        if !self
            .store
            .has_memory_to_read(reader, next.key, offset, room)
        {
            return Ok(Step::Wait);
        }
        let mut records = Records::new();
        let isolation = reader.isolation;
        let limits = (room, reader.within_quota(TAIL_BYTES));
        let log = &mut self.store.written(next.key)?.log;
        let read = log.read_isolated(isolation, offset, limits, CrcMode::Check, &mut records);
        let (position, event) = match read {
            Ok(outcome) if records.is_empty() => (outcome.next_offset, None),
            Ok(outcome) => {
                self.store.count_records(next.key, &records);
                if let Some(member) = self.groups.member_mut(reader.connection) {
                    member.sent(next.place, &records, outcome.next_offset, now.mono);
                    let deadline = member.deadline();
                    self.store.waiters.set_deadline(reader.connection, deadline);
                }
                let partition = next.number;
                return Ok(Step::Give(TailEvent::Records { partition, records }));
            }
            Err(Error::Corrupt(damage)) if damage.next > offset => {
                self.store.stats.corrupt_records += 1;
                let event = TailEvent::Corrupt {
                    partition: next.number,
                    offset,
                    next: damage.next,
                };
                (damage.next, Some(event))
            }
            Err(Error::OutOfRange { earliest, .. }) if earliest > offset => {
                (earliest, Some(self.reset(next, offset, earliest)))
            }
            Err(error) => return Err(self.store.read_error(next.key, &error)),
        };
        if let Some(member) = self.groups.member_mut(reader.connection) {
            member.skip(next.place, position);
        }
        if position > offset {
            self.commit_gap(reader.connection, next, position);
        }
        Ok(match event {
            Some(event) => Step::Give(event),
            None if position > offset
                && !self.store.continue_skipping(reader, next.key, position) =>
            {
                Step::LookOn
            }
            None => Step::Wait,
        })
    }
}
