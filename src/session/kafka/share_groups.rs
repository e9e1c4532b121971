//! The members and offsets of share groups (KIP-932).

use super::consumer_groups::{describe_groups, heartbeat_response};
use super::errors::{code_and_message, code_of, invalid_request};
use super::{Context, Step, once};
use crate::api::{GroupKind, Heartbeat, PartitionSet, Target};
use crate::auth::Operation::Describe;
use crate::auth::Resource::Topic;
use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::messages::consumer_groups::ConsumerGroup;
use crate::protocol::wire::messages::share_groups::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlteredPartition, AlteredTopic,
    ClearedTopic, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupOffsets,
    OffsetsQuery, PartitionOffset, ShareGroup, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    ShareGroupMember, TopicOffsets,
};
use crate::protocol::wire::{ErrorCode, encode, encode_element};

pub(super) fn heartbeat<F: Fs>(
    request: &ShareGroupHeartbeatRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let (epoch, topics) = (
        request.member_epoch,
        request.subscribed_topic_names.as_deref(),
    );
    let result = if request.member_id.trim().is_empty() || epoch < Heartbeat::LEAVE {
        Err(invalid_request(
            "a heartbeat needs a member id, and an epoch of -1 or more",
        ))
    } else if epoch == Heartbeat::JOIN && topics.is_none_or(<[_]>::is_empty) {
        Err(invalid_request("joining needs topic names"))
    } else {
        context.caller.consumer_heartbeat(Heartbeat {
            group: request.group_id,
            is_share: true,
            member: request.member_id,
            epoch,
            rack: request.rack_id,
            client: context.client_id(),
            host: &context.client.host,
            topics,
            // It owns nothing and never revokes, so a request with topics has all fields.
            rebalance_timeout_ms: topics.map(|_| 0),
            owned: Some(PartitionSet::new()),
            ..Heartbeat::default()
        })
    };
    let response = heartbeat_response(&result);
    context.answer(&ShareGroupHeartbeatResponse {
        throttle_time_ms: 0,
        error_code: response.error_code,
        error_message: response.error_message,
        member_id: response.member_id,
        member_epoch: response.member_epoch,
        heartbeat_interval_ms: response.heartbeat_interval_ms,
        assignment: response.assignment,
    })
}

pub(super) fn describe<F: Fs>(
    request: &ShareGroupDescribeRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    describe_groups(
        ShareGroupDescribeResponse::default(),
        (&request.group_ids, GroupKind::Share),
        request.include_authorized_operations,
        context,
        |group, version, out| {
            encode_element::<ShareGroupDescribeResponse<'_>>(&as_share_group(group), version, out);
        },
    )
}

fn as_share_group(group: ConsumerGroup<'_>) -> ShareGroup<'_> {
    let members = group.members.into_iter().map(|member| ShareGroupMember {
        member_id: member.member_id,
        rack_id: member.rack_id,
        member_epoch: member.member_epoch,
        client_id: member.client_id,
        client_host: member.client_host,
        subscribed_topic_names: member.subscribed_topic_names,
        assignment: member.assignment,
    });
    ShareGroup {
        error_code: group.error_code,
        error_message: group.error_message,
        group_id: group.group_id,
        group_state: group.group_state,
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: group.assignor_name,
        members: members.collect(),
        authorized_operations: group.authorized_operations,
    }
}

pub(super) fn describe_offsets<F: Fs>(
    request: &DescribeShareGroupOffsetsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let caller = &context.caller;
    let groups = once(&request.groups, |query| query.group_id)
        .into_iter()
        .map(|query| {
            let group = GroupOffsets {
                group_id: query.group_id,
                ..Default::default()
            };
            match caller.check_offset_fetch(query.group_id, None, -1) {
                Ok(()) => GroupOffsets {
                    topics: group_offsets(query, caller),
                    ..group
                },
                Err(error) => GroupOffsets {
                    error_code: code_of(&error),
                    ..group
                },
            }
        });
    let response = DescribeShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        groups: groups.collect(),
    };
    encode(&response, context.call, context.out.tail_mut());
    Step::Done
}

fn group_offsets<'a, F: Fs>(
    query: &OffsetsQuery<'a>,
    caller: &'a Caller<'_, F>,
) -> Vec<TopicOffsets<'a>> {
    let group = query.group_id.as_bytes();
    let offset = |topic: &str, partition_index: i32| {
        let progress = caller.share_progress(group, topic, partition_index.cast_unsigned());
        let is_visible = caller.may(Describe, Topic(topic.as_bytes()));
        PartitionOffset {
            partition_index,
            start_offset: progress.map_or(-1, |progress| progress.start),
            lag: progress.map_or(-1, |progress| progress.lag().cast_signed()),
            error_code: if is_visible {
                ErrorCode::NONE
            } else {
                ErrorCode::TOPIC_AUTHORIZATION_FAILED
            },
            ..Default::default()
        }
    };
    let topic = |topic_name: &'a str, partitions| TopicOffsets {
        topic_name,
        topic_id: caller.topic_uuid(topic_name.as_bytes()).unwrap_or_default(),
        partitions,
    };
    let Some(named) = &query.topics else {
        let all = caller.topics_of_group(group).map(|name| {
            let numbers = 0..caller
                .partition_count(name.as_bytes())
                .unwrap_or(0)
                .cast_signed();
            topic(
                name,
                numbers
                    .map(|number| offset(name, number))
                    .filter(|offset| offset.start_offset >= 0)
                    .collect(),
            )
        });
        return all.filter(|topic| !topic.partitions.is_empty()).collect();
    };
    named
        .iter()
        .map(|named| {
            topic(
                named.topic_name,
                named
                    .partitions
                    .iter()
                    .map(|&number| offset(named.topic_name, number))
                    .collect(),
            )
        })
        .collect()
}

pub(super) fn alter_offsets<F: Fs>(
    request: &AlterShareGroupOffsetsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let offsets = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|start| {
            (
                Target {
                    topic: topic.topic_name.as_bytes(),
                    partition: Some(start.partition_index.cast_unsigned()),
                },
                start.start_offset,
            )
        })
    });
    let altered = context
        .caller
        .alter_share_offsets(request.group_id, &offsets.collect::<Vec<_>>());
    let mut results = altered.iter().flatten();
    let responses = request
        .topics
        .iter()
        .filter(|_| altered.is_ok())
        .map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .zip(&mut results)
                .map(|(start, result)| AlteredPartition {
                    partition_index: start.partition_index,
                    error_code: code_and_message(result).0,
                    error_message: result.as_ref().err().map(|error| &*error.message),
                });
            AlteredTopic {
                topic_name: topic.topic_name,
                topic_id: context
                    .caller
                    .topic_uuid(topic.topic_name.as_bytes())
                    .unwrap_or_default(),
                partitions: partitions.collect(),
            }
        });
    let (responses, (error_code, error_message)) =
        (responses.collect(), code_and_message(&altered));
    context.answer(&AlterShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        responses,
    })
}

pub(super) fn delete_offsets<F: Fs>(
    request: &DeleteShareGroupOffsetsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let topics: Vec<_> = once(&request.topics, |topic| topic.topic_name)
        .iter()
        .map(|topic| topic.topic_name)
        .collect();
    let deleted = context
        .caller
        .delete_share_offsets(request.group_id, &topics);
    let responses = topics
        .iter()
        .zip(deleted.iter().flatten())
        .map(|(topic_name, result)| {
            let (error_code, error_message) = code_and_message(result);
            ClearedTopic {
                topic_name,
                topic_id: context
                    .caller
                    .topic_uuid(topic_name.as_bytes())
                    .unwrap_or_default(),
                error_code,
                error_message,
            }
        });
    let (responses, (error_code, error_message)) =
        (responses.collect(), code_and_message(&deleted));
    context.answer(&DeleteShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        responses,
    })
}
