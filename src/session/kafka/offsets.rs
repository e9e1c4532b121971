//! Offsets: how far groups have read.

#![forbid(unsafe_code)]

use std::collections::HashSet;

use crate::api::{Code, CommittedOffset, Membership, Target};
use crate::auth::{Operation, Resource};
use crate::broker::{Caller, Ticket};
use crate::fs::Fs;
use crate::session::request::Event;

use crate::protocol::wire::messages::offsets::{
    OffsetCommitPartitionResult, OffsetCommitRequest, OffsetCommitResponse,
    OffsetCommitTopicResult, OffsetDeletePartitionResult, OffsetDeleteRequest,
    OffsetDeleteResponse, OffsetDeleteTopicResult, OffsetFetchGroup, OffsetFetchGroupResult,
    OffsetFetchPartitionResult, OffsetFetchRequest, OffsetFetchResponse, OffsetFetchTopic,
    OffsetFetchTopicResult,
};
use crate::protocol::wire::{self as kafka, Call, ErrorCode, Uuid};

use super::errors::{code_of, code_of_word};
use super::{Context, Step, once, topic_ids};

/// The longest text that may stand with a committed offset, bytes.
pub(super) const METADATA_BYTES_MAX: usize = 4096;

/// From this version on, `OffsetCommit` carries the epoch of a member of a consumer group.
const COMMIT_WITH_MEMBER_EPOCH: i16 = 9;

/// A partition of a commit, and what the flush decides on or why it was refused.
type Commit = (i32, Result<Ticket, ErrorCode>);

/// Commits offsets. The answer waits for the flush.
pub(super) fn commit<F: Fs>(
    request: &OffsetCommitRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let (call, caller) = (context.call, &mut context.caller);
    let allowed = check_committer(call, request, caller);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let metadata = partition.committed_metadata.unwrap_or_default();
            let allowed = allowed.map_err(|code| commit_refusal(code, topic.name, index, caller));
            let ticket = match topic_ids::check(topic.name, topic.topic_id).and(allowed) {
                Err(code) => Err(code),
                Ok(()) if metadata.len() > METADATA_BYTES_MAX => {
                    Err(ErrorCode::OFFSET_METADATA_TOO_LARGE)
                }
                Ok(()) => {
                    let committed = CommittedOffset {
                        offset: partition.committed_offset,
                        epoch: partition.committed_leader_epoch,
                        metadata: metadata.into(),
                    };
                    let target = target(topic.name, index);
                    let ticket = caller.commit_offset(request.group_id, target, &committed);
                    ticket.map_err(|error| code_of_commit(code_of(&error)))
                }
            };
            partitions.push((index, ticket));
        }
        topics.push((topic.name.into(), topic.topic_id, partitions));
    }
    Step::after(Event::SharedFlush, move |context| {
        answer_commit(&topics, context)
    })
}

/// The error for one partition of a refused commit. As in Kafka, an unknown partition is reported before anything but a missing permission.
pub(super) fn commit_refusal<F: Fs>(
    code: ErrorCode,
    topic: &str,
    index: i32,
    caller: &Caller<'_, F>,
) -> ErrorCode {
    match code {
        ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => code,
        _ if !caller.may(Operation::Read, Resource::Topic(topic.as_bytes())) => {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
        }
        _ if Some(index.cast_unsigned()) < caller.partition_count(topic.as_bytes()) => code,
        _ if caller.is_offline(topic.as_bytes()) => code,
        _ => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    }
}

fn check_committer<F: Fs>(
    call: Call,
    request: &OffsetCommitRequest<'_>,
    caller: &mut Caller<'_, F>,
) -> Result<(), ErrorCode> {
    let membership = Membership {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id,
        generation: request.generation_id_or_member_epoch,
    };
    let partitions = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (topic.name, partition.partition_index.cast_unsigned()))
    });
    let checked = caller
        .check_commit(&membership, partitions)
        .map_err(|error| code_of(&error));
    match checked {
        _ if membership.member.is_empty() || !caller.is_consumer_group(membership.group) => checked,
        // Without an epoch, it was accepted as from outside an empty group.
        Ok(()) if membership.generation < 0 => checked,
        Ok(()) | Err(ErrorCode::ILLEGAL_GENERATION) if call.version < COMMIT_WITH_MEMBER_EPOCH => {
            Err(ErrorCode::UNSUPPORTED_VERSION)
        }
        Err(ErrorCode::ILLEGAL_GENERATION) => Err(ErrorCode::STALE_MEMBER_EPOCH),
        _ => checked,
    }
}

pub(super) fn offset_fetch<F: Fs>(
    request: &OffsetFetchRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let [group] = request.groups.as_slice() else {
        return fetch_groups(request, context);
    };
    let (call, out) = (context.call, context.out.tail_mut());
    fetch_group(
        group,
        request.require_stable,
        call.version,
        &context.caller,
        |result| {
            let response = OffsetFetchResponse::of(vec![result], call.version);
            kafka::encode(&response, call, out);
        },
    );
    Step::Done
}

/// From version 8 on, a request can name any number of groups.
fn fetch_groups<F: Fs>(request: &OffsetFetchRequest<'_>, context: &mut Context<'_, F>) -> Step<F> {
    let (call, require_stable) = (context.call, request.require_stable);
    let groups = once(&request.groups, |group| group.group_id)
        .into_iter()
        .map(|group| {
            let owned = |topic: &OffsetFetchTopic<'_>| {
                (
                    topic.name.to_owned(),
                    topic.topic_id,
                    topic.partition_indexes.clone(),
                )
            };
            let topics: Option<Vec<_>> = group
                .topics
                .as_ref()
                .map(|topics| topics.iter().map(owned).collect());
            (
                group.group_id.to_owned(),
                group.member_id.map(str::to_owned),
                group.member_epoch,
                topics,
            )
        });
    context.list_each(
        OffsetFetchResponse::default(),
        groups,
        move |(id, member, member_epoch, topics), context, out| {
            let topics = topics.as_ref().map(|topics| {
                topics
                    .iter()
                    .map(|(name, id, indexes)| OffsetFetchTopic {
                        name,
                        topic_id: *id,
                        partition_indexes: indexes.clone(),
                    })
                    .collect()
            });
            let group = OffsetFetchGroup {
                group_id: &id,
                member_id: member.as_deref(),
                member_epoch,
                topics,
            };
            fetch_group(
                &group,
                require_stable,
                call.version,
                &context.caller,
                |result| {
                    kafka::encode_element::<OffsetFetchResponse<'_>>(&result, call.version, out);
                },
            );
        },
    )
}

/// Passes the offsets of one group to `write`.
fn fetch_group<F: Fs>(
    group: &OffsetFetchGroup<'_>,
    require_stable: bool,
    version: i16,
    caller: &Caller<'_, F>,
    write: impl FnOnce(OffsetFetchGroupResult<'_>),
) {
    if let Err(error) =
        caller.check_offset_fetch(group.group_id, group.member_id, group.member_epoch)
    {
        let code = match error.code {
            // The client retries. Without an offset it would reset its position.
            Code::Api(_) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            _ => code_of(&error),
        };
        return write(OffsetFetchGroupResult::refused(group, code, version));
    }
    let mut topics = committed(caller, group.group_id, group.topics.as_deref());
    if require_stable {
        refuse_unstable(caller, group.group_id, &mut topics);
    }
    let topics = topics
        .iter()
        .map(|(name, topic_id, partitions)| OffsetFetchTopicResult {
            name,
            topic_id: *topic_id,
            partitions: partitions.iter().map(fetched).collect(),
        });
    write(OffsetFetchGroupResult {
        group_id: group.group_id,
        topics: topics.collect(),
        error_code: ErrorCode::NONE,
    });
}

pub(super) fn offset_delete<F: Fs>(
    request: &OffsetDeleteRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let group = request.group_id;
    let subscribed = match context.caller.subscribed_topics(group) {
        Ok(subscribed) => subscribed,
        Err(error) => {
            return context.answer(&OffsetDeleteResponse {
                error_code: code_of(&error),
                ..OffsetDeleteResponse::default()
            });
        }
    };
    let mut topics = Vec::new();
    for topic in &request.topics {
        let mut partitions = Vec::new();
        // As in Kafka, a missing permission is reported first.
        let is_read = subscribed.contains(topic.name)
            && context
                .caller
                .may(Operation::Read, Resource::Topic(topic.name.as_bytes()));
        let count = context.caller.partition_count(topic.name.as_bytes());
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let is_there = u32::try_from(index).is_ok_and(|index| Some(index) < count);
            let error_code = if is_read && is_there {
                ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
            } else {
                let deleted = context
                    .caller
                    .delete_offset(group, target(topic.name, index));
                let error = deleted.err();
                error.map_or(ErrorCode::NONE, |error| code_of(&error))
            };
            partitions.push(OffsetDeletePartitionResult {
                partition_index: index,
                error_code,
            });
        }
        topics.push(OffsetDeleteTopicResult {
            name: topic.name,
            partitions,
        });
    }
    let results = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    sync_deletions(results.map(|result| &mut result.error_code), context);
    context.answer(&OffsetDeleteResponse {
        topics,
        ..OffsetDeleteResponse::default()
    })
}

/// Makes the deletions of a request durable with one sync. If that fails, so does each of them.
pub(super) fn sync_deletions<'a, F: Fs>(
    codes: impl Iterator<Item = &'a mut ErrorCode>,
    context: &mut Context<'_, F>,
) {
    let mut deleted = codes.filter(|code| **code == ErrorCode::NONE).peekable();
    if deleted.peek().is_some()
        && let Err(error) = context.caller.sync_deletions()
    {
        deleted.for_each(|code| *code = code_of(&error));
    }
}

fn answer_commit<F: Fs>(
    topics: &[(Box<str>, Uuid, Vec<Commit>)],
    context: &mut Context<'_, F>,
) -> Step<F> {
    let code = |result: &Result<Ticket, ErrorCode>| match result {
        Ok(ticket) => context
            .caller
            .commit_error(*ticket)
            .map_or(ErrorCode::NONE, |error| {
                code_of_commit(code_of_word(error.code))
            }),
        Err(code) => *code,
    };
    let topics = topics.iter().map(|(name, topic_id, partitions)| {
        let partitions = partitions.iter();
        let partitions = partitions.map(|(index, result)| OffsetCommitPartitionResult {
            partition_index: *index,
            error_code: code(result),
        });
        OffsetCommitTopicResult {
            name,
            topic_id: *topic_id,
            partitions: partitions.collect(),
        }
    });
    let response = OffsetCommitResponse {
        topics: topics.collect(),
        ..OffsetCommitResponse::default()
    };
    context.answer(&response)
}

/// The code for a commit that failed. Clients do not expect a storage error here, but try again where the coordinator is away.
pub(super) fn code_of_commit(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        code => code,
    }
}

/// A topic's partitions with what is committed of each.
type CommittedTopic = (String, Uuid, Vec<CommittedPartition>);
type CommittedPartition = (i32, Result<Option<CommittedOffset>, ErrorCode>);

/// What a group has committed: of all topics where none are named, else of each partition that is.
fn committed<F: Fs>(
    caller: &Caller<'_, F>,
    group: &str,
    topics: Option<&[OffsetFetchTopic<'_>]>,
) -> Vec<CommittedTopic> {
    let Some(topics) = topics else {
        let all = caller.committed_offsets(group);
        return all
            .into_iter()
            .map(|(topic, partitions)| {
                let partitions = partitions.into_iter();
                let partitions = partitions
                    .map(|(number, committed)| (number.cast_signed(), Ok(Some(committed))));
                let id = caller.topic_uuid(topic.as_bytes()).unwrap_or_default();
                (topic, id, partitions.collect())
            })
            .collect();
    };
    // A topic that comes twice may name other partitions.
    let mut seen = HashSet::new();
    let mut found = Vec::new();
    for topic in topics {
        let mut partitions = Vec::new();
        for &index in &topic.partition_indexes {
            if seen.insert((topic.name, topic.topic_id, index)) {
                let number = u32::try_from(index).unwrap_or(u32::MAX);
                let committed = caller.committed_offset(group, topic.name, number);
                let known = topic_ids::check(topic.name, topic.topic_id);
                partitions.push((index, known.and(committed.map_err(|error| code_of(&error)))));
            }
        }
        found.push((topic.name.to_owned(), topic.topic_id, partitions));
    }
    found
}

/// Has the client ask again for the offsets that a transaction may still change.
fn refuse_unstable<F: Fs>(caller: &Caller<'_, F>, group: &str, topics: &mut [CommittedTopic]) {
    for (topic, .., partitions) in topics {
        for (index, found) in partitions {
            if found.is_ok() && caller.is_offset_staged(group, topic, index.cast_unsigned()) {
                *found = Err(ErrorCode::UNSTABLE_OFFSET_COMMIT);
            }
        }
    }
}

fn fetched((index, found): &CommittedPartition) -> OffsetFetchPartitionResult<'_> {
    let committed = found.as_ref().ok().and_then(Option::as_ref);
    OffsetFetchPartitionResult {
        partition_index: *index,
        committed_offset: committed.map_or(-1, |committed| committed.offset),
        committed_leader_epoch: committed.map_or(-1, |committed| committed.epoch),
        metadata: Some(committed.map_or("", |committed| &committed.metadata)),
        error_code: found.as_ref().err().copied().unwrap_or(ErrorCode::NONE),
    }
}

/// A partition as the broker knows it.
pub(super) fn target(topic: &str, index: i32) -> Target<'_> {
    Target {
        topic: topic.as_bytes(),
        partition: Some(u32::try_from(index).unwrap_or(u32::MAX)),
    }
}

/// Checks the leader epoch that a client knows, -1 for none, against the current one.
pub(super) fn check_epoch(epoch: i32, current: i32) -> Result<(), ErrorCode> {
    match epoch {
        _ if epoch == -1 || epoch == current => Ok(()),
        _ if epoch < current => Err(ErrorCode::FENCED_LEADER_EPOCH),
        _ => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
    }
}
