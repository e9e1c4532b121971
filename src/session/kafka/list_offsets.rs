//! Where partitions begin and end, and which offset belongs to a time.

use std::collections::HashMap;
use std::rc::Rc;

use crate::api::{Request as Ask, RequestError, Response as Answer, Target, TimeSpec};
use crate::auth::{Operation, Resource};
use crate::fs::Fs;
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::produce_fetch::{
    EpochEndOffset, ListOffsetsPartition, ListOffsetsPartitionResult, ListOffsetsRequest,
    ListOffsetsResponse, ListOffsetsTopicResult, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use crate::record::Isolation;
use crate::session::request::Event;

use super::errors::code_of;
use super::offsets::{check_epoch, target};
use super::{Context, Step};

/// What `ListOffsets` asks for instead of a time.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const LARGEST_TIMESTAMP: i64 = -3;
const LOCAL_EARLIEST: i64 = -4;
const TIERED: i64 = -5;
const PENDING_UPLOAD: i64 = -6;

/// Each partition of the request, with how often it is named; `None` for repetitions.
fn count_mentions(
    request: &ListOffsetsRequest<'_>,
) -> Vec<(Rc<str>, ListOffsetsPartition, Option<u32>)> {
    let mut named: HashMap<(&str, i32), u32> = HashMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let place = (topic.name, partition.partition_index);
            *named.entry(place).or_default() += 1;
        }
    }
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let name: Rc<str> = topic.name.into();
        for partition in &topic.partitions {
            wanted.push((
                Rc::clone(&name),
                partition.clone(),
                named.remove(&(topic.name, partition.partition_index)),
            ));
        }
    }
    wanted
}

/// Loads the segments that the request's lookups by time pass. Returns false if that continues in a later turn.
fn preload<F: Fs>(request: &ListOffsetsRequest<'_>, context: &mut Context<'_, F>) -> bool {
    request.topics.iter().all(|topic| {
        topic.partitions.iter().all(|partition| {
            let time = match partition.timestamp {
                LARGEST_TIMESTAMP => i64::MAX,
                time => time,
            };
            let lookup = Ask::At(
                target(topic.name, partition.partition_index),
                TimeSpec::At(time),
            );
            time < 0 || context.caller.preload(&lookup, context.work)
        })
    })
}

pub(super) fn list_offsets<F: Fs>(
    request: &ListOffsetsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    context.caller.set_isolation(match request.isolation_level {
        1 => Isolation::Committed,
        _ => Isolation::Uncommitted,
    });
    if !preload(request, context) {
        return Step::Retry(Event::NextTurn);
    }
    let wanted = count_mentions(request).into_iter();
    let topics: Vec<_> = request
        .topics
        .iter()
        .map(|topic| (topic.name.to_owned(), topic.partitions.len()))
        .collect();
    context.each(
        wanted,
        |(topic, partition, count), context| {
            let found = match count? {
                1 => look_up_with_epoch(&topic, &partition, context),
                // Kafka refuses it once, too. Each look-up may read a file.
                _ => Err(ErrorCode::INVALID_REQUEST),
            };
            let mut result = ListOffsetsPartitionResult {
                partition_index: partition.partition_index,
                ..ListOffsetsPartitionResult::default()
            };
            match found {
                Ok(Some(found)) => (result.offset, result.timestamp, result.leader_epoch) = found,
                Ok(None) => {}
                Err(code) => result.error_code = code,
            }
            Some(result)
        },
        move |results, context| {
            let mut results = results.into_iter();
            let topics = topics.iter().map(|(name, count)| ListOffsetsTopicResult {
                name,
                partitions: results.by_ref().take(*count).flatten().collect(),
            });
            context.answer(&ListOffsetsResponse {
                topics: topics.collect(),
                ..ListOffsetsResponse::default()
            })
        },
    )
}

/// Checks the permission before the epoch, or a refused client would retry forever.
fn check_access<F: Fs>(topic: &str, epoch: i32, context: &Context<'_, F>) -> Result<(), ErrorCode> {
    let allowed = context
        .caller
        .check(Operation::Describe, Resource::Topic(topic.as_bytes()));
    allowed.map_err(|error| code_of(&error))?;
    check_epoch(epoch, context.caller.leader_epoch())
}

/// [`look_up`] with the leader epoch of the offset. As in Kafka, the latest offset has the current one.
fn look_up_with_epoch<F: Fs>(
    topic: &str,
    partition: &ListOffsetsPartition,
    context: &mut Context<'_, F>,
) -> Result<Option<(i64, i64, i32)>, ErrorCode> {
    let target = target(topic, partition.partition_index);
    let current = context.caller.leader_epoch();
    check_access(topic, partition.current_leader_epoch, context)?;
    let Some((offset, timestamp)) = look_up(target, partition.timestamp, context)? else {
        return Ok(None);
    };
    let epoch = match partition.timestamp {
        LATEST => Ok(current),
        _ => context.caller.epoch_at(target, offset),
    };
    let epoch = epoch.map_err(|error| code_of(&error))?;
    Ok(Some((offset, timestamp, epoch)))
}

/// The offset and timestamp that `ListOffsets` asks for; `None` where no record is that young.
fn look_up<F: Fs>(
    target: Target<'_>,
    timestamp: i64,
    context: &mut Context<'_, F>,
) -> Result<Option<(i64, i64)>, ErrorCode> {
    let code = |error: RequestError| code_of(&error);
    let first_version = match timestamp {
        LARGEST_TIMESTAMP => 7,
        LOCAL_EARLIEST => 8,
        TIERED => 9,
        PENDING_UPLOAD => 11,
        EARLIEST.. => 0,
        _ => i16::MAX,
    };
    if context.call.version < first_version {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    let ends = match context.ask(&Ask::Offsets(target)).map_err(code)? {
        Answer::Offsets(offsets) => offsets.first().map(|&(_, first, next)| (first, next)),
        _ => None,
    };
    let (earliest, latest) = ends.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let at = match timestamp {
        LATEST => return Ok(Some((latest, -1))),
        EARLIEST | LOCAL_EARLIEST => return Ok(Some((earliest, -1))),
        TIERED | PENDING_UPLOAD => return Ok(None),
        LARGEST_TIMESTAMP => match context.caller.largest_timestamp(target).map_err(code)? {
            Some(largest) => largest,
            None => return Ok(None),
        },
        timestamp => timestamp,
    };
    let at = Ask::At(target, TimeSpec::At(at));
    match context.ask(&at).map_err(code)? {
        Answer::At(found) => Ok(found),
        _ => Ok(None),
    }
}

pub(super) fn leader_epochs<F: Fs>(
    request: &OffsetForLeaderEpochRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let mut topics = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        for partition in &topic.partitions {
            let mut result = EpochEndOffset {
                partition: partition.partition,
                ..EpochEndOffset::default()
            };
            let end =
                check_access(topic.topic, partition.current_leader_epoch, context).and_then(|()| {
                    let target = target(topic.topic, partition.partition);
                    let end = context.caller.end_of_epoch(target, partition.leader_epoch);
                    end.map_err(|error| code_of(&error))
                });
            match end {
                Ok(Some(end)) => (result.leader_epoch, result.end_offset) = end,
                Ok(None) => {}
                Err(code) => result.error_code = code,
            }
            partitions.push(result);
        }
        topics.push(OffsetForLeaderTopicResult {
            topic: topic.topic,
            partitions,
        });
    }
    context.answer(&OffsetForLeaderEpochResponse {
        topics,
        ..OffsetForLeaderEpochResponse::default()
    })
}
