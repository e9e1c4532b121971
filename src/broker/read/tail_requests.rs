//! TAIL: its start, and the records that each turn sends.

use super::reader::Reader;
use super::requests::ReadError;
use super::tail::{Lookups, Position, Tail};
use super::waiters::Wait;
use crate::api::{
    ConnectionId, CrcMode, Now, OffsetSpec, PartitionKey, RequestError, Response, TailEvent,
    TailFrom,
};
use crate::broker::partition::Partition;
use crate::broker::store::Store;
use crate::broker::{Outcome, Resumed};
use crate::fs::Fs;
use crate::record::Records;
use crate::storage::{Error, Prefetch};
use crate::work::{self, Budget};

/// Payload bytes of one tail event. A peer's backlog can exceed its limit by so many.
const TAIL_BYTES: u64 = 64 * 1024;

impl<F: Fs> Store<F> {
    /// TAIL.
    pub(in crate::broker) fn tail(
        &mut self,
        reader: Reader<'_>,
        from: TailFrom<'_>,
        now: Now,
    ) -> Result<Outcome, RequestError> {
        let isolation = reader.isolation;
        let mut positions = Vec::new();
        let mut lookups = None;
        let is_of_all = matches!(from, TailFrom::All(..));
        let begin = match from {
            TailFrom::One(target, spec) => {
                let at = self.position(target, spec, isolation, now)?;
                self.check_range(at.key, at.offset)?;
                positions.push(at);
                Some(at.offset)
            }
            TailFrom::All(topic, spec) => {
                self.check_any_online(topic)?;
                let keys = self.find_topic(topic)?.1.partitions.clone();
                self.waiters.check_room(keys.len())?;
                let may_defer = reader.takes_parts()
                    && matches!(spec, OffsetSpec::Time(_) | OffsetSpec::Last(_));
                let budget = Budget::new(work::PHASE / 2);
                for (number, &key) in (0..).zip(&keys) {
                    if may_defer && lookups.is_none() && budget.is_spent() {
                        lookups = Some(Box::new(Lookups {
                            places: positions.len()..keys.len(),
                            spec,
                            requested: now,
                        }));
                    }
                    let spec = lookups.as_ref().map_or(spec, |_| OffsetSpec::Latest);
                    // An offline partition never has a record at this offset, so it is never read.
                    let mut offset = i64::MAX;
                    if !self.is_offline(key) {
                        offset = self.offset_of(key, spec, isolation, now)?;
                        self.check_range(key, offset)?;
                    }
                    positions.push(Position {
                        key,
                        number,
                        offset,
                    });
                }
                None
            }
        };
        let has_lookups = lookups.is_some();
        let tail = Tail {
            lookups,
            ..Tail::new(positions, is_of_all)
        };
        self.waiters.park(reader.connection, Wait::Tail(tail), None);
        if has_lookups || self.next_of_tail(reader).is_some() {
            self.waiters.wake_one(reader.connection);
        }
        Ok(Outcome::Streaming(Response::Tailing(begin)))
    }

    pub(in crate::broker) fn next_of_tail(
        &mut self,
        reader: Reader<'_>,
    ) -> Option<(PartitionKey, u32, i64)> {
        let isolation = reader.isolation;
        let partitions = &self.partitions;
        let waiter = self.waiters.get_mut(reader.connection)?;
        let Wait::Tail(tail) = &mut waiter.wait else {
            return None;
        };
        if waiter.ended.is_some() || tail.lookups.is_some() {
            return None;
        }
        let has_more = |position: &Position| {
            let partition = partitions.get(position.key);
            partition.is_some_and(|partition| position.offset < partition.log.read_end(isolation))
        };
        let (_, at) = tail.next(has_more)?;
        Some((at.key, at.number, at.offset))
    }

    /// Moves a tail past records that were encoded for another. `payload_bytes` is their payload, for STATS; 0 for damage.
    pub(in crate::broker) fn skip_tail(
        &mut self,
        connection: ConnectionId,
        partition: u32,
        next_offset: i64,
        payload_bytes: u64,
    ) {
        if let Some(tail) = self.waiters.tail_mut(connection)
            && let Some(from) = tail.advance(partition, next_offset)
            && payload_bytes > 0
        {
            let records = next_offset.abs_diff(from.offset);
            self.count_out(from.key, records, payload_bytes);
        }
    }

    /// Continues with the [`Lookups`] of a tail, and wakes it again if some are left.
    fn look_up_starts(&mut self, reader: Reader<'_>) -> Result<(), RequestError> {
        let budget = Budget::new(work::PHASE / 2);
        while let Some(tail) = self.waiters.tail_mut(reader.connection)
            && let Some(lookups) = &mut tail.lookups
        {
            if budget.is_spent() {
                self.waiters.wake_one(reader.connection);
                break;
            }
            let Some(followed) = lookups
                .places
                .next()
                .and_then(|place| tail.followed.get(place))
            else {
                tail.lookups = None;
                break;
            };
            let (end, spec, requested) = (followed.position, lookups.spec, lookups.requested);
            if self.is_offline(end.key) {
                continue;
            }
            let start = self.offset_of(end.key, spec, reader.isolation, requested)?;
            self.skip_tail(reader.connection, end.number, start.min(end.offset), 0);
        }
        Ok(())
    }

    pub(in crate::broker) fn resume_tail(&mut self, reader: Reader<'_>, now: Now) -> Resumed {
        match self.next_tail_event(reader) {
            Ok(event) => event.map_or(Resumed::Waiting, Resumed::Event),
            Err(failure) if failure.is_transient => {
                self.waiters.retry(reader.connection, now.mono);
                Resumed::Waiting
            }
            Err(failure) => self.end_tail(reader.connection, failure.error),
        }
    }

    fn next_tail_event(&mut self, reader: Reader<'_>) -> Result<Option<TailEvent>, ReadError> {
        self.look_up_starts(reader)?;
        while let Some((key, number, offset)) = self.next_of_tail(reader)
            && self.prefetch(reader, key, offset, Prefetch::Forwards)
            && self.has_memory_to_read(reader, key, offset, u64::MAX)
        {
            let at = Position {
                key,
                number,
                offset,
            };
            self.written(key)?;
            let read = self.read_event(reader, at, u64::MAX);
            let (next, event) = read.map_err(|error| self.read_error(key, &error))?;
            self.skip_tail(reader.connection, number, next, 0);
            // Without an event, only removed offsets were there.
            if event.is_some() || next <= offset || self.continue_skipping(reader, key, next) {
                return Ok(event);
            }
        }
        Ok(None)
    }

    /// The next event of a TAIL or CONSUME in a partition that is [`Self::written`], and the offset after what was read or skipped.
    pub(in crate::broker) fn read_event(
        &mut self,
        reader: Reader<'_>,
        at: Position,
        max_records: u64,
    ) -> Result<(i64, Option<TailEvent>), Error> {
        let (partition, offset, mut records) = (at.number, at.offset, Records::new());
        let Some(Partition { log, .. }) = self.partitions.get_mut(at.key) else {
            return Ok((offset, None));
        };
        let (isolation, limits) = (
            reader.isolation,
            (max_records, reader.within_quota(TAIL_BYTES)),
        );
        match log.read_isolated(isolation, offset, limits, CrcMode::Check, &mut records) {
            Ok(read) if records.is_empty() => Ok((read.next_offset, None)),
            Ok(read) => {
                self.count_records(at.key, &records);
                let event = TailEvent::Records { partition, records };
                Ok((read.next_offset, Some(event)))
            }
            Err(Error::Corrupt(damage)) if damage.next > offset => {
                self.stats.corrupt_records += 1;
                let event = TailEvent::Corrupt {
                    partition,
                    offset,
                    next: damage.next,
                };
                Ok((damage.next, Some(event)))
            }
            Err(error) => Err(error),
        }
    }

    pub(in crate::broker) fn end_tail(
        &mut self,
        connection: ConnectionId,
        error: RequestError,
    ) -> Resumed {
        self.waiters.remove(connection);
        Resumed::Ended(self.refusal(error))
    }
}
