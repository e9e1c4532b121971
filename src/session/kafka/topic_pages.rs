//! `DescribeTopicPartitions`: topics in the order of their names, in pages of partitions.

use std::collections::BTreeSet;

use crate::auth::Resource;
use crate::broker::{Caller, is_internal};
use crate::fs::Fs;
use crate::protocol::wire::messages::admin::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribedPartition,
    DescribedTopic,
};
use crate::protocol::wire::{self, ErrorCode};

use super::errors::code_of;
use super::topics::uuid_of;
use super::{Context, NODE_ID, Step};

/// The most partitions in a page: Kafka's `max.request.partition.size.limit`.
const PAGE_PARTITIONS_MAX: i32 = 2000;

pub(super) fn describe<F: Fs>(
    request: &DescribeTopicPartitionsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let caller = &context.caller;
    let named: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name).collect();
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
        page(
            caller.topic_names_from(from.topic_name),
            &from,
            limit,
            caller,
        )
    } else {
        page(
            named.range(from.topic_name..).copied(),
            &from,
            limit,
            caller,
        )
    };
    wire::encode(&response, context.call, context.out.tail_mut());
    Step::Done
}

fn page<'a, F: Fs>(
    names: impl Iterator<Item = &'a str>,
    from: &Cursor<'_>,
    mut room: i32,
    caller: &Caller<'_, F>,
) -> DescribeTopicPartitionsResponse<'a> {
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
                error_code: found.as_ref().err().map_or(ErrorCode::NONE, code_of),
                name: Some(name),
                topic_id: uuid_of(caller, name),
                is_internal: is_internal(name),
                partitions: (first..end)
                    .map(|index| partition(index, caller.leader_epoch()))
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

fn partition(partition_index: i32, leader_epoch: i32) -> DescribedPartition {
    DescribedPartition {
        partition_index,
        leader_id: NODE_ID,
        leader_epoch,
        replica_nodes: vec![NODE_ID],
        isr_nodes: vec![NODE_ID],
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        ..Default::default()
    }
}
