//! Topics: which there are, and how they and their records go. `making.rs` has how they come.

#![forbid(unsafe_code)]

use std::rc::Rc;
use std::time::Duration;

use crate::api::{Request as Ask, RequestError, Response as Answer};
use crate::auth::{HIDDEN_TOPIC, Operation, Resource};
use crate::broker::{Caller, is_internal};
use crate::fs::Fs;
use crate::protocol::wire::messages::produce_fetch::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use crate::protocol::wire::messages::topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
    MetadataBroker, MetadataPartition, MetadataRequest, MetadataResponse, MetadataTopicResult,
};
use crate::protocol::wire::{ErrorCode, Uuid};
use crate::record::Isolation;
use crate::session::request::Event;
use crate::work;

use super::errors::{code_of, refused};
use super::offsets::target;
use super::topic_ids::NO_ID;
use super::{Context, NODE_ID, Refused, Step, configs, once, unique};

/// A topic as a response names it, with the number of its partitions or an error.
type Found = (String, Result<u32, ErrorCode>);

pub(super) fn metadata<F: Fs>(
    request: &MetadataRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    name_in_log(context);
    let asked = request.topics.as_deref().unwrap_or_default();
    let asked = once(asked, |topic| {
        (
            topic.name.filter(|_| topic.topic_id == NO_ID),
            topic.topic_id,
        )
    });
    let may_create = request.allow_auto_topic_creation;
    let items = asked
        .iter()
        .map(|topic| (topic.name.map(str::to_owned), topic.topic_id));
    let is_of_all = request.topics.is_none();
    let with_operations = [
        request.include_cluster_authorized_operations,
        request.include_topic_authorized_operations,
    ];
    context.each(
        items,
        move |(name, topic_id), context| {
            find_requested(name.as_deref(), topic_id, may_create, context)
                .map_err(|code| (topic_id, code))
        },
        move |mut results, context| {
            if is_of_all {
                results.extend(
                    context
                        .caller
                        .topic_sizes()
                        .map(|(name, n)| Ok((name.to_owned(), Ok(n)))),
                );
            }
            answer_metadata(&results, with_operations, context)
        },
    )
}

/// An `Err` is a topic id that was refused.
fn answer_metadata<F: Fs>(
    results: &[Result<Found, (Uuid, ErrorCode)>],
    [with_cluster_operations, with_operations]: [bool; 2],
    context: &mut Context<'_, F>,
) -> Step<F> {
    let mut topics: Vec<_> = results
        .iter()
        .flatten()
        .map(|topic| describe_topic(topic, with_operations, context))
        .collect();
    let refused_ids = results
        .iter()
        .filter_map(|result| result.as_ref().err().copied());
    topics.extend(refused_ids.map(|(topic_id, code)| MetadataTopicResult {
        error_code: code,
        topic_id,
        ..MetadataTopicResult::default()
    }));
    let (cluster_id, address) = (context.caller.cluster_id(), context.client.address.clone());
    context.answer(&MetadataResponse {
        brokers: vec![MetadataBroker {
            node_id: NODE_ID,
            host: &address.host,
            port: i32::from(address.port),
            rack: None,
        }],
        cluster_id: Some(&cluster_id),
        controller_id: NODE_ID,
        cluster_authorized_operations: context
            .operations(with_cluster_operations, Resource::Cluster),
        topics,
        ..MetadataResponse::default()
    })
}

/// Says once for each kind of client and address what it is told: a wrong address is what goes wrong most often.
fn name_in_log<F: Fs>(context: &mut Context<'_, F>) {
    let (host, port) = (&context.client.address.host, context.client.address.port);
    let words = format!(
        "kafka software={} gets the address {host}:{port}",
        context.client.software()
    );
    if context.shared.kafka.is_news(&words) {
        log::info!("{words}; --advertise sets another");
    }
}

fn describe_topic<'a, F: Fs>(
    (name, partitions): &'a Found,
    with_operations: bool,
    context: &Context<'_, F>,
) -> MetadataTopicResult<'a> {
    MetadataTopicResult {
        error_code: partitions.err().unwrap_or(ErrorCode::NONE),
        name: Some(name),
        topic_id: uuid_of(&context.caller, name),
        is_internal: is_internal(name),
        partitions: describe_partitions(
            partitions.unwrap_or(0).cast_signed(),
            &context.caller.offline_partitions(name.as_bytes()),
            context.caller.leader_epoch(),
        ),
        topic_authorized_operations: context.operations(
            with_operations && *partitions != Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            Resource::Topic(name.as_bytes()),
        ),
    }
}

pub(super) fn delete_topics<F: Fs>(
    request: &DeleteTopicsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if context.has_busy_topic(request.topics.iter().filter_map(|topic| topic.name)) {
        return Step::Retry(Event::NextTurn);
    }
    let topics = unique(&request.topics, |topic| (topic.name, topic.topic_id));
    let items = topics
        .iter()
        .map(|(topic, once)| (topic.name.map(str::to_owned), topic.topic_id, once.clone()));
    context.each(
        items,
        |(given, topic_id, once), context| {
            let topic = &DeleteTopicState {
                name: given.as_deref(),
                topic_id,
            };
            let name = topic
                .name
                .or_else(|| context.caller.topic_name_for_deletion(topic_id))
                .map(str::to_owned);
            let result = once.and_then(|()| delete_topic(topic, name.as_deref(), context));
            let shown = name.filter(|name| name != HIDDEN_TOPIC).or(given);
            (shown, *result.as_ref().unwrap_or(&topic_id), result.err())
        },
        |results, context| {
            let responses = results
                .iter()
                .map(|(name, topic_id, error)| DeletableTopicResult {
                    name: name.as_deref(),
                    topic_id: *topic_id,
                    error_code: error.as_ref().map_or(ErrorCode::NONE, |(code, _)| *code),
                    error_message: error.as_ref().map(|(_, message)| message.as_str()),
                });
            context.answer(&DeleteTopicsResponse {
                responses: responses.collect(),
                ..DeleteTopicsResponse::default()
            })
        },
    )
}

/// Deletes a topic and returns its id. `name` is the request's, or that of the request's id.
fn delete_topic<F: Fs>(
    topic: &DeleteTopicState<'_>,
    name: Option<&str>,
    context: &mut Context<'_, F>,
) -> Result<Uuid, Refused> {
    if topic.name.is_some() == (topic.topic_id != NO_ID) {
        return Err((
            ErrorCode::INVALID_REQUEST,
            "give either the topic's name or its id".to_owned(),
        ));
    }
    let name = name.ok_or_else(|| {
        (
            ErrorCode::UNKNOWN_TOPIC_ID,
            "no topic has this id".to_owned(),
        )
    })?;
    let id = context
        .caller
        .topic_uuid(name.as_bytes())
        .unwrap_or(topic.topic_id);
    let deleted = context.ask(&Ask::Delete(name.as_bytes()));
    deleted.map(|_| id).map_err(|error| refused(&error))
}

pub(super) fn delete_records<F: Fs>(
    request: &DeleteRecordsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    context.caller.set_isolation(Isolation::Uncommitted);
    let wanted = request.topics.iter().flat_map(|topic| {
        let name: Rc<str> = topic.name.into();
        topic.partitions.iter().map(move |partition| {
            (
                Rc::clone(&name),
                partition.partition_index,
                partition.offset,
            )
        })
    });
    let topics: Vec<_> = request
        .topics
        .iter()
        .map(|topic| (topic.name.to_owned(), topic.partitions.len()))
        .collect();
    context.each_then(
        wanted,
        |(topic, index, offset), context| {
            // For the trim itself, which follows in this turn.
            work::charge(4 * work::CALL);
            let offset = prepare_trim(&topic, index, offset, context);
            (topic, index, offset)
        },
        trim_all,
        move |results, context| {
            let mut results =
                results
                    .into_iter()
                    .map(|(_, index, low)| DeleteRecordsPartitionResult {
                        partition_index: index,
                        low_watermark: low.unwrap_or(-1),
                        error_code: low.err().unwrap_or(ErrorCode::NONE),
                    });
            let topics = topics.iter().map(|(name, count)| DeleteRecordsTopicResult {
                name,
                partitions: results.by_ref().take(*count).collect(),
            });
            context.answer(&DeleteRecordsResponse {
                topics: topics.collect(),
                ..DeleteRecordsResponse::default()
            })
        },
    )
}

/// A partition of `DeleteRecords` with its new log start offset.
type Trim = (Rc<str>, i32, Result<i64, ErrorCode>);

/// Executes prepared trims with one write of the checkpoint.
fn trim_all<F: Fs>(trims: &mut [Trim], context: &mut Context<'_, F>) {
    context.caller.checkpoint_trims(
        trims
            .iter()
            .filter_map(|(topic, index, offset)| Some((target(topic, *index), offset.ok()?))),
    );
    for (topic, index, result) in trims {
        *result = result.and_then(|offset| {
            match context.ask(&Ask::Trim(target(topic, *index), offset)) {
                Ok(Answer::Trimmed { earliest, .. }) => Ok(earliest),
                Ok(_) => Ok(offset),
                Err(error) => Err(code_of(&error)),
            }
        });
    }
}

/// Returns the offset below which to delete records, -1 meaning all, and syncs the log up to it. Unlike TRIM, it spares topics that are only compacted: clients
/// expect that of Kafka.
fn prepare_trim<F: Fs>(
    topic: &str,
    index: i32,
    offset: i64,
    context: &mut Context<'_, F>,
) -> Result<i64, ErrorCode> {
    let code = |error: RequestError| code_of(&error);
    let target = target(topic, index);
    // TRIM refuses the broker's own topics.
    if !is_internal(topic) && !context.caller.deletes_old(target).map_err(code)? {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    let offset = match offset {
        -1 => match context.ask(&Ask::Offsets(target)).map_err(code)? {
            Answer::Offsets(offsets) => offsets.first().map_or(0, |(_, _, latest)| *latest),
            _ => 0,
        },
        offset => offset,
    };
    context
        .caller
        .sync_before_trim(target, offset)
        .map_err(code)?;
    Ok(offset)
}

/// The topic's id; zeros where there is no such topic.
pub(super) fn uuid_of<F: Fs>(caller: &Caller<'_, F>, topic: &str) -> Uuid {
    caller.topic_uuid(topic.as_bytes()).unwrap_or_default()
}

/// Fails for a topic id that is unknown, or hidden from the caller.
fn find_requested<F: Fs>(
    name: Option<&str>,
    topic_id: Uuid,
    may_create: bool,
    context: &mut Context<'_, F>,
) -> Result<Found, ErrorCode> {
    // Java's admin client sends an empty name with an id.
    let name = match topic_id {
        NO_ID => name,
        id => context.caller.topic_name(id),
    };
    let name = name.ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?.to_owned();
    if topic_id != NO_ID && name == HIDDEN_TOPIC {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
    let partitions = find_or_create(&name, may_create, context);
    Ok((name, partitions))
}

/// How many partitions the topic has. It is created where that is allowed; while it is being made, clients are to ask again.
fn find_or_create<F: Fs>(
    name: &str,
    may_create: bool,
    context: &mut Context<'_, F>,
) -> Result<u32, ErrorCode> {
    let (caller, topic) = (&mut context.caller, name.as_bytes());
    caller
        .check(Operation::Describe, Resource::Topic(topic))
        .map_err(|error| code_of(&error))?;
    if let Some(count) = caller.partition_count(topic) {
        return Ok(count);
    }
    if caller.is_offline(topic) {
        return Err(ErrorCode::LEADER_NOT_AVAILABLE);
    }
    if !caller.is_being_made(topic) {
        if is_internal(name) {
            return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
        if !may_create || !caller.defaults().creates_topics() {
            // Clients wait for a topic that is missing, and give up one that cannot be.
            let checked = caller.check_create(topic, None, &[]);
            let code = checked.err().map(|error| code_of(&error));
            let code = code.filter(|code| *code == ErrorCode::INVALID_TOPIC_EXCEPTION);
            return Err(code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        }
        if caller.is_topic_busy(topic) && caller.may(Operation::Create, Resource::Topic(topic)) {
            // A topic of this name is still being removed.
            return Err(ErrorCode::LEADER_NOT_AVAILABLE);
        }
        let created = caller.create_aside(topic, &[configs::BATCHES]);
        created.map_err(|error| code_of(&error))?;
    }
    caller
        .partition_count(topic)
        .ok_or(ErrorCode::LEADER_NOT_AVAILABLE)
}

/// Offline partitions have no leader, so that producers send records without a key to the others.
fn describe_partitions(count: i32, offline: &[u32], leader_epoch: i32) -> Vec<MetadataPartition> {
    let mut partitions: Vec<_> = (0..count)
        .map(|index| led_here(index, leader_epoch))
        .collect();
    for &number in offline {
        if let Some(partition) = partitions.get_mut(number as usize) {
            partition.error_code = ErrorCode::LEADER_NOT_AVAILABLE;
            partition.leader_id = -1;
            partition.offline_replicas = std::mem::take(&mut partition.isr_nodes);
        }
    }
    partitions
}

/// A partition as Metadata names it.
fn led_here(partition_index: i32, leader_epoch: i32) -> MetadataPartition {
    MetadataPartition {
        error_code: ErrorCode::NONE,
        partition_index,
        leader_id: NODE_ID,
        leader_epoch,
        replica_nodes: vec![NODE_ID],
        isr_nodes: vec![NODE_ID],
        offline_replicas: Vec::new(),
    }
}

/// A time in milliseconds as requests have it; negative ones are none.
pub(super) fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
