//! READ and FETCH of the line protocol. Each responds at once, or is parked until there is enough
//! to read.
//!
//! A long READ is served in parts over several turns: the first comes as `Handled::Streaming` or as
//! an event, further ones as events, and the last as the response. The session joins them.

use std::time::Duration;

use super::Readers;
use super::reader::Reader;
use super::waiters::{Parked, ParkedFetch, ParkedRead, Wait};
use crate::api::{ErrorCode, Now, Portion, Request, RequestError, Response, TailEvent};
use crate::record::Records;
use crate::storage::{Error, Fetched, Log, Prefetch, ReadLimits};
use crate::store::logs::Logs;
use crate::store::logs::reactions::ReadError;
use crate::store::{Handled, Resumed};

/// How long a request waits for a file descriptor, or for the rebuild of a transaction index,
/// before it is refused.
const RETRY_WAIT: Duration = Duration::from_secs(10);

/// The most ranges that a FETCH with `min_bytes` adds up.
const MIN_BYTES_RANGES: usize = 64;

impl Readers {
    /// Executes a request that reads or looks up records.
    pub(in crate::store) fn handle(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        request: &Request<'_>,
        now: Now,
    ) -> Result<Handled, RequestError> {
        let max_bytes = logs.settings.max_fetch_bytes;
        let response = match *request {
            Request::Read {
                target,
                from,
                max_records,
                wait,
                crc,
            } => {
                let at = logs.position(target, from, reader.isolation, now)?;
                let limits = ReadLimits::new(max_records, max_bytes, reader.takes_parts());
                let parked = Parked::Read(ParkedRead { at, limits, crc });
                return self.respond_or_park(logs, reader, parked, (wait, now));
            }
            Request::Fetch {
                target,
                from,
                mut portion,
                wait,
            } => {
                let at = logs.position(target, from, reader.isolation, now)?;
                portion.max_bytes = portion.max_bytes.min(max_bytes);
                portion.min_bytes = portion.min_bytes.max(1);
                let parked = Parked::Fetch(ParkedFetch {
                    at,
                    portion,
                    counted: (0, at.offset),
                });
                return self.respond_or_park(logs, reader, parked, (wait, now));
            }
            Request::Tail(from) => return self.tail(logs, reader, from, now),
            Request::Offsets(target) => logs.offsets(reader, target),
            Request::At(target, time) => logs.at(reader, target, time, now),
            Request::Explain(target, from) => logs.explain(target, from, now),
            Request::Segments(target) => logs
                .query_log(target, Log::segments)
                .map(Response::Segments),
            _ => Err(RequestError::new(
                ErrorCode::BadArgument,
                "an append is answered by the flush of its turn, not here",
            )),
        };
        response.map(Handled::Reply)
    }

    /// Continues a parked READ or FETCH. An error ends it.
    pub(in crate::store) fn resume(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        mut parked: Parked,
        is_over: bool,
        now: Now,
    ) -> Result<Resumed, RequestError> {
        let before = parked;
        let answer = self.try_respond(logs, reader, &mut parked, is_over);
        if answer.is_ok()
            && let Some(waiter) = self.waiters.get_mut(reader.connection)
        {
            waiter.wait = Wait::Parked(parked);
        }
        let result = match answer {
            Ok(Some(Response::Records {
                partition, records, ..
            })) if parked.has_more_parts() => {
                return Ok(Resumed::Event(TailEvent::Records { partition, records }));
            }
            Ok(Some(response)) => Ok(Resumed::Reply(response)),
            Err(failure) if failure.is_transient && !is_over => {
                self.waiters.retry(reader.connection, now.mono);
                return Ok(Resumed::Waiting);
            }
            Err(failure) => Err(failure.error),
            Ok(None) => {
                self.continue_parked(logs, reader, before, parked);
                return Ok(Resumed::Waiting);
            }
        };
        self.waiters.remove(reader.connection);
        result
    }

    fn respond_or_park(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        mut parked: Parked,
        (wait, now): (Duration, Now),
    ) -> Result<Handled, RequestError> {
        let before = parked;
        let answer = self.try_respond(logs, reader, &mut parked, wait.is_zero());
        let must_retry = answer.as_ref().is_err_and(|failure| failure.is_transient);
        let wait = match answer {
            Ok(Some(part)) if parked.has_more_parts() => {
                self.waiters
                    .park(reader.connection, Wait::Parked(parked), None);
                self.waiters.wake_one(reader.connection);
                return Ok(Handled::Streaming(part));
            }
            Ok(Some(response)) => return Ok(Handled::Reply(response)),
            Ok(None) => wait,
            Err(_) if must_retry => wait.max(RETRY_WAIT),
            Err(failure) => return Err(failure.error),
        };
        let deadline = now.mono.saturating_add(wait);
        self.waiters
            .park(reader.connection, Wait::Parked(parked), Some(deadline));
        self.continue_parked(logs, reader, before, parked);
        if must_retry {
            self.waiters.retry(reader.connection, now.mono);
        }
        Ok(Handled::Parked)
    }

    /// The response, or `None` while there is too little to read and the deadline has not passed.
    fn try_respond(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        parked: &mut Parked,
        is_over: bool,
    ) -> Result<Option<Response>, ReadError> {
        match parked {
            Parked::Read(read) => self.try_read(logs, reader, read, is_over),
            Parked::Fetch(fetch) => self.try_fetch(logs, reader, fetch, is_over),
            // `Store::resume_parked` completes these.
            Parked::Sync { .. } | Parked::Creation { .. } => Ok(None),
        }
    }

    fn try_fetch(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        request: &mut ParkedFetch,
        is_over: bool,
    ) -> Result<Option<Response>, ReadError> {
        let (at, portion, counted) = (&mut request.at, request.portion, &mut request.counted);
        if !self.prefetch(
            logs,
            reader,
            at.key,
            at.offset,
            Prefetch::bytes(portion.max_bytes),
        ) {
            return Ok(None);
        }
        let (partition, isolation) = (logs.written(at.key)?, reader.isolation);
        let high_watermark = partition.log.read_end(isolation);
        let Portion {
            max_bytes,
            min_bytes,
            takes_batches,
        } = portion;
        let max_bytes = reader.within_quota(max_bytes);
        let is_in_range = (partition.log.log_start_offset()..=high_watermark).contains(&at.offset);
        let log = &mut partition.log;
        let fetch = |log: &mut Log, offset| log.fetch(isolation, offset, max_bytes, takes_batches);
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
        let fetched = fetched.map_err(|error| logs.read_error(at.key, &error))?;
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
            logs.count_out(at.key, next_offset.abs_diff(first_offset), range.len);
        }
        Ok(Some(Response::Fetched {
            range: fetched.range,
            first_offset,
            next_offset,
            high_watermark,
        }))
    }

    /// The next records of a READ. `None` while it waits for records, for the disk, for memory or
    /// for another long read.
    fn try_read(
        &mut self,
        logs: &mut Logs,
        reader: Reader<'_>,
        request: &mut ParkedRead,
        is_over: bool,
    ) -> Result<Option<Response>, ReadError> {
        let (at, limits, crc) = (&mut request.at, &mut request.limits, request.crc);
        let place = self
            .waiters
            .long_reads
            .iter()
            .position(|queued| *queued == reader.connection);
        if place > Some(0)
            || !self.prefetch(logs, reader, at.key, at.offset, limits.next_part())
            || !limits.is_continued
                && !logs.has_memory_to_read(reader, at.key, at.offset, limits.records)
        {
            return Ok(None);
        }
        let isolation = reader.isolation;
        let mut records = Records::new();
        let log = &mut logs.written(at.key)?.log;
        let high_watermark = log.read_end(isolation);
        let allowed = limits.within(reader.within_quota(u64::MAX));
        let (next_offset, rest) =
            match log.read_range(isolation, at.offset..i64::MAX, allowed, crc, &mut records) {
                Ok((outcome, rest)) => (outcome.next_offset, rest),
                // The earlier parts are returned, and the next READ gets the error.
                Err(_) if limits.is_continued => (at.offset, None),
                Err(error) => return Err(logs.read_error(at.key, &error)),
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
        logs.count_records(at.key, &records);
        Ok(Some(Response::Records {
            partition: at.number,
            records,
            next_offset,
            high_watermark,
        }))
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
        matches!(self, Self::Read(read) if read.limits.is_continued)
    }
}
