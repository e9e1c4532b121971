//! Topics: which there are, and how they and their records go. `making.rs` has how they come.

use std::collections::BTreeSet;
use std::rc::Rc;

use crate::api::{Request as Ask, RequestError, Response as Answer, ShareFault};
use crate::auth::{HIDDEN_TOPIC, Operation, Resource};
use crate::broker::Caller;
use crate::configs::is_internal;
use crate::protocol::wire::messages::admin::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribedPartition,
    DescribedTopic,
};
use crate::protocol::wire::messages::produce_fetch::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use crate::protocol::wire::messages::topics::{
    DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse, MetadataBroker,
    MetadataPartition, MetadataRequest, MetadataResponse, MetadataTopicResult,
};
use crate::protocol::wire::{self, ErrorCode, Uuid};
use crate::record::Isolation;
use crate::session::request::Event;
use crate::util::work;

use super::errors::{ErrorFields, invalid_request};
use super::topic_ids::NO_ID;
use super::{Context, Step, configs, once, target, unique};
use crate::util::ordered::{CollectTree, SharedSort};

/// A topic of a Metadata response.
struct Found {
    /// `None` for a topic id that is unknown, or hidden from the caller.
    name: Option<String>,
    topic_id: Uuid,
    partitions: Result<u32, ErrorCode>,
}

pub(super) fn metadata(request: &MetadataRequest<'_>, context: &mut Context<'_>) -> Step {
    name_in_log(context);
    let asked = request.topics.as_deref().unwrap_or_default();
    let asked = once(asked, |topic| {
        let name = topic.name.filter(|_| topic.topic_id == NO_ID);
        (name, topic.topic_id)
    });
    let may_create = request.allow_auto_topic_creation;
    let is_of_all = request.topics.is_none();
    let with_cluster_operations = request.include_cluster_authorized_operations;
    let with_operations = request.include_topic_authorized_operations;
    context.each(
        asked.map(|topic| (topic.name.map(str::to_owned), topic.topic_id)),
        move |(name, id), context| find_requested(name, id, may_create, context),
        move |mut found, context| {
            if is_of_all {
                found.extend(context.caller.topic_sizes().map(|(name, count)| Found {
                    name: Some(name.to_owned()),
                    topic_id: NO_ID,
                    partitions: Ok(count),
                }));
            }
            // Refused ids come last.
            found.order_by_key(|topic| topic.name.is_none());
            let topics = found
                .iter()
                .map(|topic| describe_topic(topic, with_operations, context));
            answer_metadata(topics.collect(), with_cluster_operations, context)
        },
    )
}

fn answer_metadata(
    topics: Vec<MetadataTopicResult<'_>>,
    with_cluster_operations: bool,
    context: &mut Context<'_>,
) -> Step {
    let (cluster_id, address) = (context.caller.cluster_id(), context.client.address.clone());
    context.answer(&MetadataResponse {
        brokers: vec![MetadataBroker {
            node_id: context.caller.node_id(),
            host: &address.host,
            port: i32::from(address.port),
            rack: None,
        }],
        cluster_id: Some(&cluster_id),
        controller_id: context.caller.node_id(),
        cluster_authorized_operations: context
            .operations(with_cluster_operations, Resource::Cluster),
        topics,
        ..MetadataResponse::default()
    })
}

/// Says once for each kind of client and address what it is told: a wrong address is what goes wrong most often.
fn name_in_log(context: &mut Context<'_>) {
    let (host, port) = (&context.client.address.host, context.client.address.port);
    let words = format!(
        "told a Kafka client (software={}) to connect to {host}:{port}",
        context.client.software()
    );
    if context.shared.kafka.is_news(&words) {
        log::info!("{words}; --advertise sets another address");
    }
}

fn describe_topic<'a>(
    found: &'a Found,
    with_operations: bool,
    context: &Context<'_>,
) -> MetadataTopicResult<'a> {
    let (caller, error_code) = (&context.caller, found.partitions.code());
    let Some(name) = &found.name else {
        return MetadataTopicResult {
            error_code,
            topic_id: found.topic_id,
            ..MetadataTopicResult::default()
        };
    };
    let node_id = caller.node_id();
    let leader_epoch = caller.leader_epoch();
    let indexes = 0..found.partitions.unwrap_or(0).cast_signed();
    let partitions = indexes.map(|partition_index| MetadataPartition {
        partition_index,
        leader_id: node_id,
        leader_epoch,
        replica_nodes: vec![node_id],
        isr_nodes: vec![node_id],
        ..MetadataPartition::default()
    });
    let mut partitions: Vec<_> = partitions.collect();
    // Offline partitions have no leader, so that producers send records without a key to the others.
    for number in caller.offline_partitions(name.as_bytes()) {
        if let Some(partition) = partitions.get_mut(number as usize) {
            partition.error_code = ErrorCode::LEADER_NOT_AVAILABLE;
            partition.leader_id = -1;
            partition.offline_replicas = std::mem::take(&mut partition.isr_nodes);
        }
    }
    MetadataTopicResult {
        error_code,
        name: Some(name),
        topic_id: uuid_of(caller, name),
        is_internal: is_internal(name),
        partitions,
        topic_authorized_operations: context.operations(
            with_operations && error_code != ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            Resource::Topic(name.as_bytes()),
        ),
    }
}

pub(super) fn delete_topics(request: &DeleteTopicsRequest<'_>, context: &mut Context<'_>) -> Step {
    if context.has_busy_topic(request.topics.iter().filter_map(|topic| topic.name)) {
        return Step::Retry(Event::NextTurn);
    }
    let topics = unique(&request.topics, |topic| (topic.name, topic.topic_id));
    let items = topics.map(|(topic, once)| (topic.name.map(str::to_owned), topic.topic_id, once));
    context.list_each::<DeleteTopicsResponse<'_>, _>(items.collect(), |item, context, row| {
        work::charge(work::CALL);
        let ((given, id, once), caller) = (item, &mut context.caller);
        let name = given
            .as_deref()
            .or_else(|| caller.topic_name_for_deletion(id));
        let name = name.map(str::to_owned);
        let result = once.and_then(|()| delete_topic(name.as_deref(), given.is_some(), id, caller));
        let shown = name.filter(|name| name != HIDDEN_TOPIC).or(given);
        row.write(&DeletableTopicResult {
            name: shown.as_deref(),
            topic_id: *result.as_ref().unwrap_or(&id),
            error_code: result.code(),
            error_message: result.message(),
        });
    })
}

/// Deletes a topic and returns its id. `name` is the request's if it `is_named`, or else that of the request's id.
fn delete_topic(
    name: Option<&str>,
    is_named: bool,
    id: Uuid,
    caller: &mut Caller<'_>,
) -> Result<Uuid, RequestError> {
    if is_named == (id != NO_ID) {
        return Err(invalid_request("give either the topic's name or its id"));
    }
    let unknown = ShareFault::UnknownTopicId;
    let name = name.ok_or_else(|| RequestError::new(unknown, "no topic has this id"))?;
    let id = caller.topic_uuid(name.as_bytes()).unwrap_or(id);
    caller.execute(&Ask::Delete(name.as_bytes())).map(|_| id)
}

pub(super) fn delete_records(
    request: &DeleteRecordsRequest<'_>,
    context: &mut Context<'_>,
) -> Step {
    context.caller.set_isolation(Isolation::Uncommitted);
    let (mut topics, mut wanted) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let name: Rc<str> = topic.name.into();
        let partitions = topic.partitions.iter();
        wanted.extend(partitions.map(|one| (Rc::clone(&name), one.partition_index, one.offset)));
        topics.push((name, topic.partitions.len()));
    }
    context.each_then(
        wanted.into_iter(),
        |(topic, index, offset), context| {
            // For the trim itself, which follows in this turn.
            work::charge(4 * work::CALL);
            let offset = prepare_trim(&topic, index, offset, &mut context.caller);
            (topic, index, offset)
        },
        trim_all,
        move |results, context| {
            let results = results.into_iter();
            let mut results = results.map(|(_, index, low)| DeleteRecordsPartitionResult {
                partition_index: index,
                low_watermark: low.unwrap_or(-1),
                error_code: low.code(),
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
fn trim_all(trims: &mut [Trim], context: &mut Context<'_>) {
    let (caller, all) = (&mut context.caller, trims.iter());
    caller.checkpoint_trims(
        all.filter_map(|(topic, index, offset)| Some((target(topic, *index), offset.ok()?))),
    );
    for (topic, index, result) in trims {
        *result = result.and_then(|offset| {
            match caller.execute(&Ask::Trim(target(topic, *index), offset))? {
                Answer::Trimmed { earliest, .. } => Ok(earliest),
                _ => Ok(offset),
            }
        });
    }
}

/// Returns the offset below which to delete records, -1 meaning all, and syncs the log up to it. Unlike TRIM, it spares topics that are only compacted: clients
/// expect that of Kafka.
fn prepare_trim(
    topic: &str,
    index: i32,
    offset: i64,
    caller: &mut Caller<'_>,
) -> Result<i64, ErrorCode> {
    let target = target(topic, index);
    // TRIM refuses the broker's own topics.
    if !is_internal(topic) && !caller.deletes_old(target)? {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    let offset = match offset {
        -1 => match caller.execute(&Ask::Offsets(target))? {
            Answer::Offsets(offsets) => offsets.first().map_or(0, |(_, _, latest)| *latest),
            _ => 0,
        },
        offset => offset,
    };
    caller.sync_before_trim(target, offset)?;
    Ok(offset)
}

/// The topic's id; zeros where there is no such topic.
pub(super) fn uuid_of(caller: &Caller<'_>, topic: &str) -> Uuid {
    caller.topic_uuid(topic.as_bytes()).unwrap_or_default()
}

/// Looks up a topic by its id, or else by its name.
fn find_requested(
    name: Option<String>,
    topic_id: Uuid,
    may_create: bool,
    context: &mut Context<'_>,
) -> Found {
    let (caller, client) = (&mut context.caller, &context.client);
    // Java's admin client sends an empty name with an id.
    let mut name = match topic_id {
        NO_ID => name,
        id => caller
            .topic_name(id, Operation::Describe)
            .map(str::to_owned),
    };
    let hidden = name.take_if(|name| topic_id != NO_ID && name == HIDDEN_TOPIC);
    let partitions = match &name {
        Some(name) => client
            .check_fault(name)
            .and_then(|()| find_or_create(name, may_create, caller)),
        None if hidden.is_some() => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        None => Err(ErrorCode::UNKNOWN_TOPIC_ID),
    };
    Found {
        name,
        topic_id,
        partitions,
    }
}

/// How many partitions the topic has. It is created where that is allowed; while it is being made, clients are to ask again.
fn find_or_create(name: &str, may_create: bool, caller: &mut Caller<'_>) -> Result<u32, ErrorCode> {
    let topic = name.as_bytes();
    caller.check(Operation::Describe, Resource::Topic(topic))?;
    if let Some(count) = caller.partition_count(topic) {
        return Ok(count);
    }
    if caller.is_offline(Operation::Describe, topic) {
        return Err(ErrorCode::LEADER_NOT_AVAILABLE);
    }
    if !caller.is_being_created(topic) {
        if is_internal(name) {
            return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
        if !may_create || !caller.defaults().creates_topics() {
            // Clients wait for a topic that is missing, and give up one that cannot be.
            return Err(match caller.check_create(topic, None, &[]).code() {
                code @ ErrorCode::INVALID_TOPIC_EXCEPTION => code,
                _ => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            });
        }
        if caller.is_topic_busy(topic) && caller.may(Operation::Create, Resource::Topic(topic)) {
            // A topic of this name is still being removed.
            return Err(ErrorCode::LEADER_NOT_AVAILABLE);
        }
        caller.create_automatically(topic, &[configs::BATCHES])?;
    }
    caller
        .partition_count(topic)
        .ok_or(ErrorCode::LEADER_NOT_AVAILABLE)
}

/// The most partitions in a page: Kafka's `max.request.partition.size.limit`.
const PAGE_PARTITIONS_MAX: i32 = 2000;

/// `DescribeTopicPartitions`: topics in the order of their names, in pages of partitions.
pub(super) fn describe_in_pages(
    request: &DescribeTopicPartitionsRequest<'_>,
    context: &mut Context<'_>,
) -> Step {
    let caller = &context.caller;
    let named: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name).collect_tree();
    let from = request.cursor.clone().unwrap_or_default();
    let is_stray =
        request.cursor.is_some() && !named.is_empty() && !named.contains(from.topic_name);
    let limit = request
        .response_partition_limit
        .clamp(1, PAGE_PARTITIONS_MAX);
    let response = if is_stray || from.partition_index < 0 {
        let topics = named.iter().map(|&name| DescribedTopic {
            error_code: ErrorCode::INVALID_REQUEST,
            name: Some(name),
            ..Default::default()
        });
        DescribeTopicPartitionsResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    } else if named.is_empty() {
        let all = caller.topic_names_from(from.topic_name);
        page(all, &from, limit, caller)
    } else {
        let named = named.range(from.topic_name..).copied();
        page(named, &from, limit, caller)
    };
    wire::encode(&response, context.call, context.out.tail_mut());
    Step::Done
}

fn page<'a>(
    names: impl Iterator<Item = &'a str>,
    from: &Cursor<'_>,
    mut room: i32,
    caller: &Caller<'_>,
) -> DescribeTopicPartitionsResponse<'a> {
    let node_id = caller.node_id();
    let mut page = DescribeTopicPartitionsResponse::default();
    for name in names {
        let found = caller.find_partition_count(name.as_bytes());
        let count = found.as_ref().map_or(0, |count| count.cast_signed());
        let first = if name == from.topic_name {
            from.partition_index.min(count)
        } else {
            0
        };
        let end = count.min(first + room);
        if room > 0 {
            page.topics.push(DescribedTopic {
                error_code: found.code(),
                name: Some(name),
                topic_id: uuid_of(caller, name),
                is_internal: is_internal(name),
                partitions: (first..end)
                    .map(|index| partition(index, node_id, caller.leader_epoch()))
                    .collect(),
                topic_authorized_operations: caller
                    .authorized_operations(Resource::Topic(name.as_bytes())),
            });
        }
        if room == 0 || end < count {
            page.next_cursor = Some(Cursor {
                topic_name: name,
                partition_index: end,
            });
            break;
        }
        room -= end - first;
    }
    page
}

fn partition(partition_index: i32, node_id: i32, leader_epoch: i32) -> DescribedPartition {
    DescribedPartition {
        partition_index,
        leader_id: node_id,
        leader_epoch,
        replica_nodes: vec![node_id],
        isr_nodes: vec![node_id],
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        ..Default::default()
    }
}
