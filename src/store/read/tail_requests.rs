//! TAIL: its start, and the records that each turn sends.

use super::Readers;
use super::reader::Reader;
use super::tail::{Lookups, Position, Tail};
use super::waiters::Wait;
use crate::api::{ConnectionId, Now, OffsetSpec, RequestError, Response, TailEvent, TailFrom};
use crate::storage::Prefetch;
use crate::store::logs::Logs;
use crate::store::logs::reactions::ReadError;
use crate::store::{Handled, Resumed};
use crate::util::work;
use crate::util::work::Budget;

impl Readers {
    /// Starts a TAIL.
    pub(super) fn tail(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        from: TailFrom<'_>,
        now: Now,
    ) -> Result<Handled, RequestError> {
        let isolation = reader.isolation;
        let mut positions = Vec::new();
        let mut lookups = None;
        let is_of_all = matches!(from, TailFrom::All(..));
        let begin = match from {
            TailFrom::One(target, spec) => {
                let at = logs.position(target, spec, isolation, now)?;
                logs.check_range(at.key, at.offset)?;
                positions.push(at);
                Some(at.offset)
            }
            TailFrom::All(topic, spec) => {
                logs.check_any_online(topic)?;
                let keys = logs.find_topic(topic)?.1.partitions.clone();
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
                    if !logs.is_offline(key) {
                        offset = logs.offset_of(key, spec, isolation, now)?;
                        logs.check_range(key, offset)?;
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
        if has_lookups || self.next_of_tail(logs, reader).is_some() {
            self.waiters.wake_one(reader.connection);
        }
        Ok(Handled::Streaming(Response::Tailing(begin)))
    }

    pub(in crate::store) fn next_of_tail(
        &mut self,
        logs: &Logs,
        reader: Reader<'_>,
    ) -> Option<Position> {
        let isolation = reader.isolation;
        let partitions = &logs.partitions;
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
        tail.next(has_more).map(|(_, at)| at)
    }

    /// Moves a tail past records that were encoded for another. `payload_bytes` is their payload, for STATS; 0 for damage.
    pub(in crate::store) fn skip_tail(
        &mut self,
        logs: &mut Logs,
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
            logs.count_out(from.key, records, payload_bytes);
        }
    }

    /// Continues with the [`Lookups`] of a tail, and wakes it again if some are left.
    fn look_up_starts(&mut self, logs: &mut Logs, reader: Reader<'_>) -> Result<(), RequestError> {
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
            if logs.is_offline(end.key) {
                continue;
            }
            let start = logs.offset_of(end.key, spec, reader.isolation, requested)?;
            self.skip_tail(
                logs,
                reader.connection,
                end.number,
                start.min(end.offset),
                0,
            );
        }
        Ok(())
    }

    /// The next event of a tail. After an error, the caller must end the tail.
    pub(in crate::store) fn resume_tail(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        now: Now,
    ) -> Result<Resumed, RequestError> {
        match self.next_tail_event(logs, reader) {
            Ok(event) => Ok(event.map_or(Resumed::Waiting, Resumed::Event)),
            Err(failure) if failure.is_transient => {
                self.waiters.retry(reader.connection, now.mono);
                Ok(Resumed::Waiting)
            }
            Err(failure) => Err(failure.error),
        }
    }

    fn next_tail_event(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
    ) -> Result<Option<TailEvent>, ReadError> {
        self.look_up_starts(logs, reader)?;
        while let Some(at) = self.next_of_tail(logs, reader)
            && let Position { key, offset, .. } = at
            && self.prefetch(logs, reader, key, offset, Prefetch::Forwards)
            && logs.has_memory_to_read(reader, key, offset, u64::MAX)
        {
            logs.written(key)?;
            let read = logs.read_event(reader, at, u64::MAX);
            let (next, event) = read.map_err(|error| logs.read_error(key, &error))?;
            self.skip_tail(logs, reader.connection, at.number, next, 0);
            // Without an event, only removed offsets were there.
            if event.is_some() || next <= offset || self.continue_skipping(logs, reader, key, next)
            {
                return Ok(event);
            }
        }
        Ok(None)
    }
}
