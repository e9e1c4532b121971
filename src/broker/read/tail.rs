//! TAIL: its start, its position in each partition, and the records that each turn sends.

use std::collections::VecDeque;
use std::ops::Range;

use super::reader::Reader;
use super::requests::ReadError;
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
use crate::storage::Error;
use crate::work::{self, Budget};

/// Payload bytes of one tail event. A peer's backlog can exceed its limit by so many.
const TAIL_BYTES: u64 = 64 * 1024;

/// A place in a partition that a reader goes on from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::broker) struct Position {
    pub(in crate::broker) key: PartitionKey,
    /// The partition's number in its topic.
    pub(in crate::broker) number: u32,
    pub(in crate::broker) offset: i64,
}

/// A tail: where it is in each partition, and which of them may have something for it. A partition without news costs it nothing.
#[derive(Debug)]
pub(in crate::broker) struct Tail {
    pub(super) followed: Vec<Followed>,
    /// Places in `followed` that may have records to give, each once; the one in front is served next.
    pub(super) news: VecDeque<usize>,
    /// Whether it follows every partition of its topic, those to come included.
    pub(super) is_of_all: bool,
    pub(super) lookups: Option<Box<Lookups>>,
}

/// The partitions whose start was not looked up in the turn of the request. Until it is, their position is their end at that time.
#[derive(Debug)]
pub(super) struct Lookups {
    pub(super) places: Range<usize>,
    pub(super) spec: OffsetSpec,
    pub(super) requested: Now,
}

/// A partition that a tail follows.
#[derive(Debug)]
pub(super) struct Followed {
    pub(super) position: Position,
    /// Whether it stands in `news`.
    has_news: bool,
}

impl Tail {
    /// A tail that looks at each of these once, and then at those it is told of.
    pub(in crate::broker) fn new(positions: Vec<Position>, is_of_all: bool) -> Self {
        let mut tail = Self {
            followed: Vec::with_capacity(positions.len()),
            news: VecDeque::new(),
            is_of_all,
            lookups: None,
        };
        for position in positions {
            tail.follow(position);
        }
        tail
    }

    /// Follows one more, and gives its place.
    pub(super) fn follow(&mut self, position: Position) -> usize {
        let place = self.followed.len();
        self.followed.push(Followed {
            position,
            has_news: true,
        });
        self.news.push_back(place);
        place
    }

    /// There may be something at this place.
    pub(super) fn note_news(&mut self, place: usize) {
        if let Some(followed) = self.followed.get_mut(place)
            && !followed.has_news
        {
            followed.has_news = true;
            self.news.push_back(place);
        }
    }

    /// The place and position that are served next: the first with news of which `has_more` is true. Those before it have no news any more.
    pub(in crate::broker) fn next(
        &mut self,
        has_more: impl Fn(&Position) -> bool,
    ) -> Option<(usize, Position)> {
        while let Some(&place) = self.news.front() {
            if let Some(followed) = self.followed.get_mut(place) {
                if has_more(&followed.position) {
                    return Some((place, followed.position));
                }
                followed.has_news = false;
            }
            self.news.pop_front();
        }
        None
    }

    /// Goes on in the partition of that number, and gives the turn to the next with news. Returns where it was; `None` where it does not
    /// follow it.
    pub(in crate::broker) fn advance(&mut self, number: u32, offset: i64) -> Option<Position> {
        // Partitions are followed in the order of their numbers, or one alone.
        let place = usize::try_from(number)
            .unwrap_or(usize::MAX)
            .min(self.followed.len().saturating_sub(1));
        let position = &mut self.followed.get_mut(place)?.position;
        if position.number != number {
            return None;
        }
        let before = *position;
        position.offset = offset;
        if self.news.front() == Some(&place) {
            self.news.rotate_left(1);
        }
        Some(before)
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    /// A tail of partitions 0 to 2.
    fn tail_of_three() -> Tail {
        let positions = (0..3).map(|number| Position {
            key: PartitionKey(number),
            number,
            offset: 0,
        });
        Tail::new(positions.collect(), false)
    }

    #[test]
    fn a_tail_of_many_partitions_takes_them_in_turn() {
        let mut tail = tail_of_three();
        let mut order = Vec::new();
        for _ in 0..5 {
            let (_, position) = tail.next(|p| p.number != 1).expect("two have more");
            order.push(position.number);
            let before = tail.advance(position.number, position.offset + 1);
            assert_eq!(before, Some(position));
        }
        assert_eq!(order, [0, 2, 0, 2, 0]);
        assert_eq!(tail.next(|_| false), None);
        let offsets = tail.followed.iter().map(|f| f.position.offset);
        assert_eq!(offsets.collect::<Vec<_>>(), [3, 0, 2]);
        assert_eq!(tail.advance(3, 9), None);
    }

    #[test]
    fn a_tail_looks_only_at_partitions_with_news() {
        let mut tail = tail_of_three();
        let looks = std::cell::Cell::new(0);
        let look = |has_more: bool| {
            looks.set(looks.get() + 1);
            has_more
        };
        assert_eq!(tail.next(|_| look(false)), None);
        assert_eq!(tail.next(|_| look(true)), None);
        assert_eq!(looks.get(), 3, "each once, and none without news");
        tail.note_news(1);
        tail.note_news(1);
        let next = tail.next(|_| look(true)).map(|(place, _)| place);
        assert_eq!((next, looks.get()), (Some(1), 4));
    }
}
