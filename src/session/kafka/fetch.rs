//! Batches on their way out. They go from the files to the socket as they are; the response is written around them.

#![forbid(unsafe_code)]

use std::rc::Rc;

use crate::api::{FetchPart, FetchSize, FetchedPart, Piece, RequestError};
use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::wire::messages::produce_fetch::{
    FetchPartitionResult, FetchRequest, FetchResponse, FetchTopicResult,
};
use crate::protocol::wire::{self as kafka, Call, ErrorCode, Records, Uuid};

use super::errors::code_of;
use super::offsets::check_epoch;
use super::topics::millis;
use super::{Client, Context, Served, Waiting, topic_ids};

/// Partitions in the order of the request: how the answer is put together.
#[derive(Debug)]
pub(super) struct Asked {
    call: Call,
    topics: Vec<(Rc<str>, Uuid, Vec<AskedPart>)>,
}

#[derive(Debug)]
struct AskedPart {
    index: i32,
    /// Why the broker is not asked for it.
    refused: Option<ErrorCode>,
}

impl Client {
    pub(super) fn fetch<F: Fs>(
        &mut self,
        request: &FetchRequest<'_>,
        context: &mut Context<'_, F>,
    ) -> Served {
        if request.session_epoch > 0 {
            // Sessions are declined: each request names all of its partitions.
            return context.answer(&FetchResponse {
                error_code: ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
                ..FetchResponse::default()
            });
        }
        let mut parts = Vec::new();
        let mut topics = Vec::with_capacity(request.topics.len());
        let mut is_refused = false;
        for topic in &request.topics {
            let name: Rc<str> = topic.topic.into();
            let mut asked = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let refused = topic_ids::check(topic.topic, topic.topic_id)
                    .and(check_epoch(partition.current_leader_epoch))
                    .err();
                is_refused |= refused.is_some();
                if refused.is_none() {
                    parts.push(FetchPart {
                        topic: Rc::clone(&name),
                        partition: u32::try_from(partition.partition).unwrap_or(u32::MAX),
                        offset: partition.fetch_offset,
                        max_bytes: u64::try_from(partition.partition_max_bytes).unwrap_or(0),
                    });
                }
                asked.push(AskedPart {
                    index: partition.partition,
                    refused,
                });
            }
            topics.push((name, topic.topic_id, asked));
        }
        let asked = Asked {
            call: context.call,
            topics,
        };
        let size = FetchSize {
            min_bytes: u64::try_from(request.min_bytes).unwrap_or(0),
            max_bytes: u64::try_from(request.max_bytes).unwrap_or(0),
            // An error is told at once.
            wait: millis(if is_refused { 0 } else { request.max_wait_ms }),
        };
        let fetched = context.caller.fetch_batches(parts, size);
        if let Some(fetched) = fetched {
            answer(&asked, fetched, context.out);
            Served::Answered
        } else {
            self.waiting = Some(Waiting::Fetch(Box::new(asked)));
            Served::Parked
        }
    }
}

/// Answers a Fetch; `fetched` has a result for each partition that the broker was asked for, in order.
pub(super) fn answer(
    asked: &Asked,
    fetched: Vec<Result<FetchedPart, RequestError>>,
    out: &mut Outbox,
) {
    let mut fetched = fetched.into_iter();
    let mut pieces: Vec<Vec<Piece>> = Vec::new();
    let topics = asked.topics.iter().map(|(topic, topic_id, parts)| {
        let partitions = parts.iter().map(|part| {
            let result = match part.refused {
                Some(code) => Err(code),
                None => fetched
                    .next()
                    .map_or(Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), |result| {
                        result.map_err(|error| code_of(&error))
                    }),
            };
            let (described, records) = described(part.index, result);
            pieces.push(records);
            described
        });
        FetchTopicResult {
            topic,
            topic_id: *topic_id,
            partitions: partitions.collect(),
        }
    });
    let response = FetchResponse {
        responses: topics.collect(),
        ..FetchResponse::default()
    };
    let mut frame = Vec::new();
    let places = kafka::encode(&response, asked.call, &mut frame);
    let mut from = 0;
    for (place, records) in places.into_iter().zip(pieces) {
        if records.is_empty() {
            continue;
        }
        let head = frame.get(from..place).unwrap_or_default();
        out.tail_mut().extend_from_slice(head);
        from = place;
        for piece in records {
            match piece {
                Piece::File(range) => out.push_file(range),
                Piece::Bytes(bytes) => out.tail_mut().extend_from_slice(&bytes),
            }
        }
    }
    let rest = frame.get(from..).unwrap_or_default();
    out.tail_mut().extend_from_slice(rest);
}

fn described(
    partition_index: i32,
    result: Result<FetchedPart, ErrorCode>,
) -> (FetchPartitionResult<'static>, Vec<Piece>) {
    match result {
        Ok(part) => {
            let bytes: u64 = part.pieces.iter().map(Piece::len).sum();
            let described = FetchPartitionResult {
                partition_index,
                high_watermark: part.high_watermark,
                last_stable_offset: part.high_watermark,
                log_start_offset: part.log_start,
                records: Records::Spliced(usize::try_from(bytes).unwrap_or(usize::MAX)),
                ..FetchPartitionResult::default()
            };
            (described, part.pieces)
        }
        Err(error_code) => {
            let described = FetchPartitionResult {
                partition_index,
                error_code,
                high_watermark: -1,
                ..FetchPartitionResult::default()
            };
            (described, Vec::new())
        }
    }
}
