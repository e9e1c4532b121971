//! The requests of readers: READ, FETCH and the lookups. They are answered at once, or when there is enough to read.
//!
//! READ. A long one is served in parts over several turns: the first comes as `Outcome::Streaming` or as an event, further ones as events, and the
//! last as the response. The session joins them.

use std::time::Duration;

use super::reader::Reader;
use super::tail::Position;
use super::waiters::{Parked, Wait};
use crate::api::{
    CrcMode, ErrorCode, Now, OffsetSpec, PartitionKey, Portion, Request, RequestError, Response,
    TailEvent, Target, TimeSpec,
};
use crate::broker::partition::Partition;
use crate::broker::store::Store;
use crate::broker::{Outcome, Resumed, errors};
use crate::fs::Fs;
use crate::record::{Isolation, Records};
use crate::storage::{Error, Fetched, Log, Prefetch, ReadLimits};
use crate::work::Budget;

/// How long a request waits for a file descriptor, or for the rebuild of a transaction index, before it is refused.
const RETRY_WAIT: Duration = Duration::from_secs(10);

/// Ranges that a FETCH with `min_bytes` adds up at most.
const MIN_BYTES_RANGES: usize = 64;

#[derive(Debug)]
pub(in crate::broker) struct ReadError {
    pub(in crate::broker) error: RequestError,
    /// Whether it ends once a file descriptor is free or a transaction index is rebuilt.
    pub(in crate::broker) is_transient: bool,
}

impl From<RequestError> for ReadError {
    fn from(error: RequestError) -> Self {
        Self {
            error,
            is_transient: false,
        }
    }
}

impl<F: Fs> Store<F> {
    /// A request that needs no group or transaction.
    pub(in crate::broker) fn handle(
        &mut self,
        reader: Reader<'_>,
        request: &Request<'_>,
        now: Now,
    ) -> Result<Outcome, RequestError> {
        let (connection, max_bytes) = (reader.connection, self.settings.max_fetch_bytes);
        let response = match *request {
            Request::Read {
                target,
                from,
                max_records,
                wait,
                crc,
            } => {
                let at = self.position(target, from, reader.isolation, now)?;
                let limits = ReadLimits::new(max_records, max_bytes, reader.takes_parts());
                return self.answer_or_park(reader, Parked::Read { at, limits, crc }, (wait, now));
            }
            Request::Fetch {
                target,
                from,
                mut portion,
                wait,
            } => {
                let at = self.position(target, from, reader.isolation, now)?;
                portion.max_bytes = portion.max_bytes.min(max_bytes);
                portion.min_bytes = portion.min_bytes.max(1);
                let parked = Parked::Fetch {
                    at,
                    portion,
                    counted: (0, at.offset),
                };
                return self.answer_or_park(reader, parked, (wait, now));
            }
            Request::Tail(from) => return self.tail(reader, from, now),
            Request::Partitions(name, n) => return self.add_partitions(connection, name, n, now),
            Request::Sync => {
                self.park_sync(connection);
                return Ok(Outcome::Parked);
            }
            Request::Offsets(target) => self.offsets(reader, target),
            Request::At(target, time) => self.at(reader, target, time, now),
            Request::Explain(target, from) => self.explain(target, from, now),
            Request::Segments(target) => {
                self.ask_log(target, Log::segments).map(Response::Segments)
            }
            Request::Alter { topic, ref configs } => self.alter_topic(topic, configs, now),
            Request::Trim(target, offset) => self.trim(target, offset, now),
            Request::Topics => Ok(self.list_topics()),
            Request::Describe(topic) => self.describe_topic(topic),
            _ => Err(RequestError::new(
                ErrorCode::BadArgument,
                "an append is answered by the flush of its turn, not here",
            )),
        };
        response.map(Outcome::Reply)
    }

    /// The partition, with its write buffer written out, because lookups read the files.
    #[inline]
    pub(in crate::broker) fn written(
        &mut self,
        key: PartitionKey,
    ) -> Result<&mut Partition<F>, RequestError> {
        let is_ready = |found: &Partition<F>| found.unflushed.is_none() && !found.log.is_offline();
        if !self.partitions.get(key).is_some_and(is_ready) {
            self.write_for_reader(key)?;
        }
        self.partitions
            .get_mut(key)
            .ok_or_else(errors::topic_is_gone)
    }

    #[inline(never)]
    fn write_for_reader(&mut self, key: PartitionKey) -> Result<(), RequestError> {
        match self.partitions.get_mut(key) {
            None => return Err(errors::topic_is_gone()),
            Some(partition) if partition.log.is_offline() => {
                return Err(crate::broker::errors::of_system(&partition.log.refusal()));
            }
            Some(partition) if partition.unflushed.is_some() => {
                let (written, has_failed) = (partition.log.write(), partition.log.has_failed());
                if let Err(error) = written {
                    self.fail_turn(key, &error);
                }
                // A sync after a roll can fail the log without failing the append.
                if has_failed {
                    self.fail_sync(key, &Error::ReadOnly);
                }
            }
            Some(_) => {}
        }
        Ok(())
    }

    /// The answer to an error of the engine. Damage is counted.
    pub(in crate::broker) fn explain_error(
        &mut self,
        key: PartitionKey,
        error: &Error,
    ) -> RequestError {
        self.read_error(key, error).error
    }

    /// As [`Self::explain_error`], for a reader that can try again.
    pub(in crate::broker) fn read_error(&mut self, key: PartitionKey, error: &Error) -> ReadError {
        if let Error::Corrupt(_) = error {
            self.stats.corrupt_records += 1;
        }
        // A broker that may not write does no background work.
        let is_rebuilding =
            !self.ownership.is_refused() && self.log(key).is_some_and(Log::is_rebuilding_txn_index);
        let is_transient =
            error.is_out_of_descriptors() || is_rebuilding && matches!(error, Error::Io { .. });
        let heard = self.last_heard;
        let must_tell = matches!(
            error,
            Error::Io {
                operation: "read",
                ..
            }
        ) && !is_transient
            && (self.partitions.get_mut(key)).is_some_and(|found| found.warnings.is_due(heard));
        let (topic, number) = self.place(key);
        if must_tell {
            log::error!("topic={topic} partition={number}: {error}");
        }
        ReadError {
            error: errors::of_read(error, topic, number),
            is_transient,
        }
    }

    /// The offset that a reader means.
    pub(in crate::broker) fn offset_of(
        &mut self,
        key: PartitionKey,
        spec: OffsetSpec,
        isolation: Isolation,
        now: Now,
    ) -> Result<i64, RequestError> {
        let log = &mut self.written(key)?.log;
        let (earliest, latest) = (log.log_start_offset(), log.read_end(isolation));
        let found = match spec {
            OffsetSpec::Offset(offset) => Ok(offset),
            OffsetSpec::Earliest => Ok(earliest),
            OffsetSpec::Latest => Ok(latest),
            OffsetSpec::Last(n) => log.offset_before_end(isolation, n),
            OffsetSpec::Time(time) => {
                let found = log.offset_at_time_isolated(isolation, timestamp_of(time, now));
                found.map(|found| found.map_or(latest, |(offset, _)| offset))
            }
        };
        found.map_err(|error| self.explain_error(key, &error))
    }

    /// The partition and offset that a request names. The offset may be out of range.
    pub(super) fn position(
        &mut self,
        target: Target<'_>,
        spec: OffsetSpec,
        isolation: Isolation,
        now: Now,
    ) -> Result<Position, RequestError> {
        let (key, number) = self.find_partition(target)?;
        let offset = self.offset_of(key, spec, isolation, now)?;
        Ok(Position {
            key,
            number,
            offset,
        })
    }

    fn answer_or_park(
        &mut self,
        reader: Reader<'_>,
        mut parked: Parked,
        (wait, now): (Duration, Now),
    ) -> Result<Outcome, RequestError> {
        let before = parked;
        let answer = self.try_answer(reader, &mut parked, wait.is_zero());
        let must_retry = answer.as_ref().is_err_and(|failure| failure.is_transient);
        let wait = match answer {
            Ok(Some(part)) if parked.has_more_parts() => {
                self.waiters
                    .park(reader.connection, Wait::Parked(parked), None);
                self.waiters.wake_one(reader.connection);
                return Ok(Outcome::Streaming(part));
            }
            Ok(Some(response)) => return Ok(Outcome::Reply(response)),
            Ok(None) => wait,
            Err(_) if must_retry => wait.max(RETRY_WAIT),
            Err(failure) => return Err(failure.error),
        };
        let deadline = now.mono.saturating_add(wait);
        self.waiters
            .park(reader.connection, Wait::Parked(parked), Some(deadline));
        self.continue_parked(reader, before, parked);
        if must_retry {
            self.waiters.retry(reader.connection, now.mono);
        }
        Ok(Outcome::Parked)
    }

    /// The answer to a parked request; `None` while there is not enough and its time is not over.
    fn try_answer(
        &mut self,
        reader: Reader<'_>,
        parked: &mut Parked,
        is_over: bool,
    ) -> Result<Option<Response>, ReadError> {
        match parked {
            Parked::Read { at, limits, crc } => self.try_read(reader, at, limits, *crc, is_over),
            Parked::Fetch {
                at,
                portion,
                counted,
            } => self.try_fetch(reader, at, *portion, counted, is_over),
            Parked::Sync { round } if !self.durability.rounds.is_over(*round) => Ok(None),
            Parked::Sync { .. } => Ok(self.sync_result().map(|()| Some(Response::Done))?),
            Parked::Made { number } => Ok(self.is_made(*number).then_some(Response::Done)),
        }
    }

    fn try_fetch(
        &mut self,
        reader: Reader<'_>,
        at: &mut Position,
        portion: Portion,
        counted: &mut (u64, i64),
        is_over: bool,
    ) -> Result<Option<Response>, ReadError> {
        if !self.prefetch(
            reader,
            at.key,
            at.offset,
            Prefetch::bytes(portion.max_bytes),
        ) {
            return Ok(None);
        }
        let (partition, isolation) = (self.written(at.key)?, reader.isolation);
        let high_watermark = partition.log.read_end(isolation);
        let Portion {
            max_bytes,
            min_bytes,
            takes_batches,
        } = portion;
        let max_bytes = reader.within_quota(max_bytes);
        let is_in_range = (partition.log.log_start_offset()..=high_watermark).contains(&at.offset);
        let log = &mut partition.log;
        let fetch = |log: &mut Log<F>, offset| {
            log.fetch_isolated(isolation, offset, max_bytes, takes_batches)
        };
        let count = |offset| log.counting(|log| fetch(log, offset));
        let wanted = min_bytes.min(max_bytes);
        if !is_over
            && is_in_range
            && wanted > 1
            && !has_bytes(counted, high_watermark, wanted, count)
        {
            return Ok(None);
        }
        let fetched = fetch(log, at.offset);
        if log.wants_check_ahead() {
            self.queue_check_ahead(at.key);
        }
        let fetched = fetched.map_err(|error| self.read_error(at.key, &error))?;
        if fetched.range.is_none()
            && (at.offset.saturating_add(1)..high_watermark).contains(&fetched.next_offset)
        {
            at.offset = fetched.next_offset;
            return Ok(None);
        }
        if !is_over && fetched.range.is_none() {
            return Ok(None);
        }
        let (first_offset, next_offset) = (fetched.first_offset, fetched.next_offset);
        if let Some(range) = &fetched.range {
            if range.file.as_slice(range.position, range.len).is_some() && !reader.admits(range.len)
            {
                return Ok(None);
            }
            self.count_out(at.key, next_offset.abs_diff(first_offset), range.len);
        }
        Ok(Some(Response::Fetched {
            range: fetched.range,
            first_offset,
            next_offset,
            high_watermark,
        }))
    }

    #[inline]
    pub(in crate::broker) fn check_range(
        &mut self,
        key: PartitionKey,
        offset: i64,
    ) -> Result<(), RequestError> {
        let checked = self.written(key)?.log.check_range(offset);
        checked.map_err(|error| self.explain_error(key, &error))
    }

    pub(in crate::broker) fn resume_parked(
        &mut self,
        reader: Reader<'_>,
        mut parked: Parked,
        (is_over, now): (bool, Now),
    ) -> Resumed {
        let before = parked;
        let answer = self.try_answer(reader, &mut parked, is_over);
        if answer.is_ok()
            && let Some(waiter) = self.waiters.get_mut(reader.connection)
        {
            waiter.wait = Wait::Parked(parked);
        }
        let response = match answer {
            Ok(Some(Response::Records {
                partition, records, ..
            })) if parked.has_more_parts() => {
                return Resumed::Event(TailEvent::Records { partition, records });
            }
            Ok(Some(response)) => response,
            Err(failure) if failure.is_transient && !is_over => {
                self.waiters.retry(reader.connection, now.mono);
                return Resumed::Waiting;
            }
            Err(failure) => self.refusal(failure.error),
            Ok(None) => {
                self.continue_parked(reader, before, parked);
                return Resumed::Waiting;
            }
        };
        self.waiters.remove(reader.connection);
        Resumed::Reply(response)
    }

    /// Counts records of a partition that readers are given.
    pub(in crate::broker) fn count_records(&mut self, key: PartitionKey, records: &Records) {
        let whole = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        self.count_out(key, whole(records.len()), whole(records.payload_bytes()));
    }

    /// OFFSETS.
    fn offsets(
        &mut self,
        reader: Reader<'_>,
        target: Target<'_>,
    ) -> Result<Response, RequestError> {
        let isolation = reader.isolation;
        let keys = self.find_partitions(target)?;
        if let &[key] = keys.as_slice() {
            // Fails for an offline partition, whose end is unknown.
            self.written(key)?;
        }
        let partitions = keys.into_iter().filter_map(|key| self.partitions.get(key));
        let line = |p: &Partition<F>| {
            (
                p.number,
                p.log.log_start_offset(),
                p.log.read_end(isolation),
            )
        };
        Ok(Response::Offsets(partitions.map(line).collect()))
    }

    /// AT.
    fn at(
        &mut self,
        reader: Reader<'_>,
        target: Target<'_>,
        time: TimeSpec,
        now: Now,
    ) -> Result<Response, RequestError> {
        let timestamp = timestamp_of(time, now);
        self.ask_log(target, |log| {
            log.offset_at_time_isolated(reader.isolation, timestamp)
        })
        .map(Response::At)
    }

    /// EXPLAIN.
    fn explain(
        &mut self,
        target: Target<'_>,
        from: OffsetSpec,
        now: Now,
    ) -> Result<Response, RequestError> {
        let at = self.position(target, from, Isolation::Uncommitted, now)?;
        let explanation = Box::new(self.ask_log(target, |log| log.explain(at.offset))?);
        Ok(Response::Explained {
            partition: at.number,
            explanation,
        })
    }

    /// See [`crate::storage::Log::preload_segments`].
    pub(in crate::broker) fn preload_segments(
        &mut self,
        target: Target<'_>,
        time: Option<TimeSpec>,
        budget: Budget,
        now: Now,
    ) -> bool {
        let timestamp = time.map(|time| timestamp_of(time, now));
        let keys = self.find_partitions(target).unwrap_or_default();
        keys.into_iter().all(|key| {
            self.partitions.get_mut(key).is_none_or(|partition| {
                partition.log.is_offline() || partition.log.preload_segments(timestamp, budget)
            })
        })
    }

    /// The next records of a READ; `None` while it waits for records, for the disk, for memory or for another long read.
    fn try_read(
        &mut self,
        reader: Reader<'_>,
        at: &mut Position,
        limits: &mut ReadLimits,
        crc: CrcMode,
        is_over: bool,
    ) -> Result<Option<Response>, ReadError> {
        let place = self
            .waiters
            .long_reads
            .iter()
            .position(|queued| *queued == reader.connection);
        if place > Some(0)
            || !self.prefetch(reader, at.key, at.offset, limits.next_part())
            || !limits.is_continued
                && !self.has_memory_to_read(reader, at.key, at.offset, limits.records)
        {
            return Ok(None);
        }
        let isolation = reader.isolation;
        let mut records = Records::new();
        let log = &mut self.written(at.key)?.log;
        let high_watermark = log.read_end(isolation);
        let allowed = limits.within(reader.within_quota(u64::MAX));
        let (next_offset, rest) =
            match log.read_range(isolation, at.offset..i64::MAX, allowed, crc, &mut records) {
                Ok((outcome, rest)) => (outcome.next_offset, rest),
                // The earlier parts are returned, and the next READ gets the error.
                Err(_) if limits.is_continued => (at.offset, None),
                Err(error) => return Err(self.read_error(at.key, &error)),
            };
        if rest.is_some() && place.is_none() {
            self.waiters.long_reads.push_back(reader.connection);
            if self.waiters.long_reads.len() > 1 {
                return Ok(None);
            }
        }
        let has_skipped = (at.offset.saturating_add(1)..high_watermark).contains(&next_offset);
        at.offset = next_offset;
        if records.is_empty() && !limits.is_continued && (!is_over || has_skipped) {
            // At most removed offsets were there: the request waits for records after them.
            self.waiters.end_long_read(reader.connection);
            return Ok(None);
        }
        match rest {
            Some(rest) => *limits = rest,
            None => limits.is_continued = false,
        }
        self.count_records(at.key, &records);
        Ok(Some(Response::Records {
            partition: at.number,
            records,
            next_offset,
            high_watermark,
        }))
    }
}

fn timestamp_of(time: TimeSpec, now: Now) -> i64 {
    match time {
        TimeSpec::At(ms) => ms,
        TimeSpec::Ago(ms) => now.wall_ms.saturating_sub(ms),
    }
}

/// Whether a FETCH finds so many bytes, reading only what earlier calls have not counted. A range ends with its segment.
fn has_bytes(
    (bytes, next_offset): &mut (u64, i64),
    high_watermark: i64,
    wanted: u64,
    mut fetch: impl FnMut(i64) -> Result<Fetched, Error>,
) -> bool {
    for _ in 0..MIN_BYTES_RANGES {
        if *bytes >= wanted || *next_offset >= high_watermark {
            break;
        }
        // Waiting does not fix an error.
        let Ok(fetched) = fetch(*next_offset) else {
            return true;
        };
        *bytes += fetched.range.map_or(0, |range| range.len);
        *next_offset = fetched.next_offset;
    }
    *bytes >= wanted || *next_offset < high_watermark
}

impl Parked {
    /// Whether the records just returned are not the last of their response.
    fn has_more_parts(&self) -> bool {
        matches!(self, Self::Read { limits, .. } if limits.is_continued)
    }
}
