//! Fetch. The response is written around the batches, which are not decoded.

use crate::api::{FetchSize, Piece};
use crate::auth::quota::Direction;
use crate::broker::{Caller, FetchOptions, PartitionData, SlotResults};
use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::wire::messages::produce_fetch::{
    AbortedTransaction, FetchPartitionResult, FetchRequest, FetchResponse, FetchTopicResult,
};
use crate::protocol::wire::{self, Call, ErrorCode, Records};
use crate::record::Isolation;

use super::errors::code_of_word;
use super::fetch_session::{FetchSession, TopicCheck};
use super::topics::millis;
use super::{Client, Context, Served, Waiting};

/// The first version that identifies topics by id.
const TOPIC_IDS_FROM: i16 = 13;

/// No topic has a longer name, and no session stores one.
const NAME_BYTES_MAX: usize = 249;

/// An upper estimate of a partition's bytes in a response, without records.
const PARTITION_BYTES: usize = 48;

/// A Fetch without its response yet.
#[derive(Debug)]
pub(super) struct PendingFetch {
    call: Call,
    isolation: Isolation,
    session: Box<FetchSession>,
}

type Results = Vec<(usize, Result<PartitionData, ErrorCode>)>;

impl Client {
    pub(super) fn fetch<F: Fs>(
        &mut self,
        request: &FetchRequest<'_>,
        context: &mut Context<'_, F>,
    ) -> Served {
        let mut session = match self.take_session(request, context) {
            Ok(session) => session,
            Err(error_code) => {
                return context.answer(&FetchResponse {
                    error_code,
                    ..FetchResponse::default()
                });
            }
        };
        let changes = session.update(request, &context.caller);
        let may_wait = session.refused.is_empty() && !session.entries.is_empty();
        let isolation = if request.isolation_level == 1 {
            Isolation::Committed
        } else {
            Isolation::Uncommitted
        };
        let options = FetchOptions {
            size: FetchSize {
                min_bytes: u64::try_from(request.min_bytes).unwrap_or(0),
                max_bytes: u64::try_from(request.max_bytes).unwrap_or(0).min(
                    context
                        .caller
                        .fetch_allowance(&self.fetcher_id)
                        .unwrap_or(u64::MAX),
                ),
                wait: millis(if may_wait { request.max_wait_ms } else { 0 }),
            },
            isolation,
            is_session: session.id != 0,
        };
        let results = context.caller.start_fetch(changes, options);
        let fetch = PendingFetch {
            call: context.call,
            isolation,
            session,
        };
        self.finish_fetch(fetch, results, &mut context.caller, context.out)
    }

    /// The session that an incremental request continues, or a new one. A connection has at most one.
    fn take_session<F: Fs>(
        &mut self,
        request: &FetchRequest<'_>,
        context: &mut Context<'_, F>,
    ) -> Result<Box<FetchSession>, ErrorCode> {
        let uses_topic_ids = context.call.version >= TOPIC_IDS_FROM;
        let partitions: usize = request
            .topics
            .iter()
            .map(|topic| topic.partitions.len())
            .sum();
        let fits = |kept: usize| {
            context.caller.has_room_for_fetch(kept + partitions)
                && request
                    .topics
                    .iter()
                    .all(|topic| topic.topic.len() <= NAME_BYTES_MAX)
        };
        if matches!(request.session_epoch, -1 | 0) {
            let mut id = 0;
            if request.session_epoch == 0 && partitions > 0 && fits(0) {
                id = successor(context.shared.last_fetch_session);
                context.shared.last_fetch_session = id;
            }
            self.fetch_session = None;
            context.caller.close_fetch_session();
            return Ok(Box::new(FetchSession::new(id, uses_topic_ids, partitions)));
        }
        let not_found = ErrorCode::FETCH_SESSION_ID_NOT_FOUND;
        let session = self.fetch_session.as_mut();
        let session = session
            .filter(|session| session.id == request.session_id && fits(session.entries.len()));
        let session = session.ok_or(not_found)?;
        if request.session_epoch != successor(session.epoch) {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        session.epoch = request.session_epoch;
        self.fetch_session.take().ok_or(not_found)
    }

    /// Responds if there are results; otherwise the fetch waits.
    pub(super) fn finish_fetch<F: Fs>(
        &mut self,
        mut fetch: PendingFetch,
        results: Option<SlotResults>,
        caller: &mut Caller<'_, F>,
        out: &mut Outbox,
    ) -> Served {
        let Some(results) = results else {
            self.waiting = Some(Waiting::Fetch(fetch));
            return Served::Parked;
        };
        if fetch.session.entries.is_empty() {
            fetch.session.id = 0;
            caller.close_fetch_session();
        }
        let results = fetch.select(results, caller);
        let before = out.len();
        fetch.write(results, out);
        caller.charge(Direction::Consume, &self.fetcher_id, out.len() - before);
        self.fetch_session = Some(fetch.session).filter(|session| session.id != 0);
        Served::Answered
    }
}

/// The next session id or epoch: both are positive, and wrap around.
fn successor(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}

impl PendingFetch {
    /// The partitions that the response lists: those with records, an error, or offsets that the client does not know.
    fn select<F: Fs>(&mut self, results: SlotResults, caller: &Caller<'_, F>) -> Results {
        let session = &mut *self.session;
        let mut topics = TopicCheck::default();
        let selected = results.into_iter().filter_map(|(slot, result)| {
            let entry = session.entries.get_mut(slot)?;
            // The topic or the permission may have gone since the partition was added.
            if let Err(code) = topics.check(entry, caller) {
                session.refused.insert(slot, code);
                return None;
            }
            let data = result.as_ref().ok();
            let offsets = data.map(|data| {
                [
                    data.fetched.high_watermark,
                    data.last_stable_offset,
                    data.fetched.log_start,
                ]
            });
            let is_known = std::mem::replace(&mut entry.reported, offsets) == offsets;
            let is_idle = is_known && data.is_some_and(|data| data.fetched.pieces.is_empty());
            (!is_idle).then(|| (slot, result.map_err(|error| code_of_word(error.code))))
        });
        let mut selected: Results = selected.collect();
        if !session.refused.is_empty() {
            selected.extend(
                session
                    .refused
                    .iter()
                    .map(|(&slot, &code)| (slot, Err(code))),
            );
            selected.sort_by_key(|(slot, _)| *slot);
        }
        selected
    }

    fn write(&self, results: Results, out: &mut Outbox) {
        let entry = |slot: usize| self.session.entries.get(slot);
        let topic = |slot| entry(slot).map(|entry| (entry.topic_id, &entry.part.topic));
        let responses = results
            .chunk_by(|a, b| topic(a.0) == topic(b.0))
            .filter_map(|run| {
                let (topic_id, topic) = topic(run.first()?.0)?;
                let partitions = run.iter().map(|(slot, result)| FetchPartitionResult {
                    partition_index: entry(*slot)
                        .map_or(-1, |entry| entry.part.partition.cast_signed()),
                    ..self.describe(result)
                });
                Some(FetchTopicResult {
                    topic,
                    topic_id,
                    partitions: partitions.collect(),
                })
            });
        let response = FetchResponse {
            session_id: self.session.id,
            responses: responses.collect(),
            ..FetchResponse::default()
        };
        let mut frame = Vec::with_capacity((results.len() + 2) * PARTITION_BYTES);
        let places = wire::encode(&response, self.call, &mut frame);
        let pieces = results
            .into_iter()
            .map(|(_, result)| result.map(|data| data.fetched.pieces).unwrap_or_default());
        write_spliced(&frame, places.into_iter().zip(pieces), out);
    }

    fn describe(&self, result: &Result<PartitionData, ErrorCode>) -> FetchPartitionResult<'static> {
        let data = match result {
            Ok(data) => data,
            &Err(error_code) => {
                return FetchPartitionResult {
                    error_code,
                    high_watermark: -1,
                    ..FetchPartitionResult::default()
                };
            }
        };
        let bytes: u64 = data.fetched.pieces.iter().map(Piece::len).sum();
        let aborted = data.aborted.iter().map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id,
            first_offset: aborted.first_offset,
        });
        FetchPartitionResult {
            high_watermark: data.fetched.high_watermark,
            last_stable_offset: data.last_stable_offset,
            log_start_offset: data.fetched.log_start,
            aborted_transactions: (self.isolation == Isolation::Committed)
                .then(|| aborted.collect()),
            records: Records::Spliced(usize::try_from(bytes).unwrap_or(usize::MAX)),
            ..FetchPartitionResult::default()
        }
    }
}

/// Writes a frame with batches inserted at these positions.
pub(super) fn write_spliced(
    frame: &[u8],
    batches: impl Iterator<Item = (usize, Vec<Piece>)>,
    out: &mut Outbox,
) {
    let mut from = 0;
    for (place, pieces) in batches {
        for piece in pieces {
            out.tail_mut()
                .extend_from_slice(frame.get(from..place).unwrap_or_default());
            from = place;
            match piece {
                Piece::File(range) => out.push_file(range),
                Piece::Bytes(bytes) => out.tail_mut().extend_from_slice(&bytes),
            }
        }
    }
    out.tail_mut()
        .extend_from_slice(frame.get(from..).unwrap_or_default());
}
