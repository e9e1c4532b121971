//! The requests of transactional producers. Each is answered after the flush.
//!
//! While the markers of an id's last transaction are being written, its requests wait. Kafka answers `CONCURRENT_TRANSACTIONS` there.

use super::errors::code_of;
use super::offsets::{METADATA_BYTES_MAX, code_of_commit, commit_refusal, target};
use super::{Context, Step};
use crate::api::{Asked, Code, CommittedOffset, Membership, RequestError, TxnError, TxnProducer};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::messages::produce_fetch::{
    InitProducerIdRequest, InitProducerIdResponse,
};
use crate::protocol::wire::messages::transactions::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionResult, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, AddPartitionsTopicResult, EndTxnRequest, EndTxnResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetPartitionResult,
    TxnOffsetTopicResult,
};
use crate::protocol::wire::{Call, ErrorCode};
use crate::record::{ProducerEpoch, TxnOutcome};
use crate::session::request::Event;

/// `EndTxn` and `TxnOffsetCommit` use protocol 2 from this version on.
const V2_FROM: i16 = 5;
const NO_PRODUCER: ProducerEpoch = ProducerEpoch { id: -1, epoch: -1 };

type Status = Result<(), ErrorCode>;

/// Responds once the flush has stored the change, or has failed to.
fn after_flush<F: Fs>(
    id: &str,
    respond: impl FnOnce(Status, &mut Context<'_, F>) -> Step<F> + 'static,
) -> Step<F> {
    Step::after_transaction(id.into(), |is_stored, context| {
        respond(
            is_stored
                .then_some(())
                .ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE),
            context,
        )
    })
}

fn sender(id: &str, producer_id: i64, epoch: i16, is_v2: bool) -> TxnProducer<'_> {
    TxnProducer {
        id,
        producer: ProducerEpoch {
            id: producer_id,
            epoch,
        },
        is_v2,
    }
}

fn code(error: &RequestError, knows_fenced: bool) -> ErrorCode {
    match code_of_commit(code_of(error)) {
        ErrorCode::PRODUCER_FENCED if !knows_fenced => ErrorCode::INVALID_PRODUCER_EPOCH,
        code => code,
    }
}

fn error_code<T>(result: Result<T, ErrorCode>, flush: Status) -> ErrorCode {
    result.and(flush).err().unwrap_or(ErrorCode::NONE)
}

pub(super) fn init_producer_id<F: Fs>(
    request: &InitProducerIdRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let own = ProducerEpoch {
        id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let is_valid = (own.id == -1) == (own.epoch == -1);
    let (call, caller) = (context.call, &mut context.caller);
    let result = match request.transactional_id {
        Some(id) if caller.is_txn_completing(id) => return Step::Retry(Event::Flush),
        id if !is_valid || id == Some("") => Err(ErrorCode::INVALID_REQUEST),
        Some(id) => caller
            .init_transactional(
                id,
                request.transaction_timeout_ms,
                (own != NO_PRODUCER).then_some(own),
            )
            .map_err(|error| code(&error, call.version >= 4)),
        None => caller
            .new_producer_id()
            .map(|id| ProducerEpoch { id, epoch: 0 })
            .map_err(|error| code_of(&error)),
    };
    let respond = move |flush: Status, context: &mut Context<'_, F>| {
        let producer = flush.and(result).unwrap_or(NO_PRODUCER);
        context.answer(&InitProducerIdResponse {
            error_code: error_code(result, flush),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..InitProducerIdResponse::default()
        })
    };
    if let Some(id) = request.transactional_id.filter(|id| !id.is_empty()) {
        return after_flush(id, respond);
    }
    context.profile.counted_as = Asked::KafkaOther;
    respond(Ok(()), context)
}

pub(super) fn add_partitions<F: Fs>(
    request: &AddPartitionsToTxnRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if context
        .caller
        .is_txn_completing(request.v3_and_below_transactional_id)
    {
        return Step::Retry(Event::Flush);
    }
    let (call, caller) = (context.call, &mut context.caller);
    let (id, topics) = (
        request.v3_and_below_transactional_id,
        &request.v3_and_below_topics,
    );
    let sender = sender(
        id,
        request.v3_and_below_producer_id,
        request.v3_and_below_producer_epoch,
        false,
    );
    let code = |error| code(&error, call.version >= 2);
    let mut targets = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| target(topic.name, *index))
    });
    let checks = targets
        .clone()
        .map(|target| caller.check_txn_partition(id, target).err().map(code));
    let refusals: Vec<_> = checks.collect();
    let added = if refusals.iter().all(Option::is_none) {
        targets
            .try_for_each(|target| caller.add_txn_partition(sender, target))
            .map_err(code)
    } else {
        Err(ErrorCode::OPERATION_NOT_ATTEMPTED)
    };
    let topics: Vec<_> = topics
        .iter()
        .map(|topic| (topic.name.to_owned(), topic.partitions.clone()))
        .collect();
    after_flush(id, move |flush, context| {
        let mut refusals = refusals.iter();
        let topics = topics.iter().map(|(name, partitions)| {
            let results = partitions
                .iter()
                .zip(&mut refusals)
                .map(|(index, refusal)| AddPartitionResult {
                    partition_index: *index,
                    partition_error_code: refusal.unwrap_or(error_code(added, flush)),
                });
            AddPartitionsTopicResult {
                name,
                results_by_partition: results.collect(),
            }
        });
        context.answer(&AddPartitionsToTxnResponse {
            throttle_time_ms: 0,
            results_by_topic_v3_and_below: topics.collect(),
        })
    })
}

pub(super) fn add_offsets<F: Fs>(
    request: &AddOffsetsToTxnRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if context.caller.is_txn_completing(request.transactional_id) {
        return Step::Retry(Event::Flush);
    }
    let (call, caller) = (context.call, &mut context.caller);
    let sender = sender(
        request.transactional_id,
        request.producer_id,
        request.producer_epoch,
        false,
    );
    let added = caller
        .add_txn_group(sender, request.group_id)
        .map_err(|error| code(&error, call.version >= 2));
    after_flush(sender.id, move |flush, context| {
        context.answer(&AddOffsetsToTxnResponse {
            throttle_time_ms: 0,
            error_code: error_code(added, flush),
        })
    })
}

fn check_commit<F: Fs>(
    sender: TxnProducer<'_>,
    request: &TxnOffsetCommitRequest<'_>,
    call: Call,
    caller: &mut Caller<'_, F>,
) -> Status {
    let partitions = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (topic.name, partition.partition_index.cast_unsigned()))
    });
    let membership = Membership {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id,
        generation: request.generation_id,
    };
    match caller.check_txn_commit(sender, &membership, partitions) {
        Ok(()) => Ok(()),
        Err(error) if error.code == Code::Txn(TxnError::NotAdded) && call.version >= 4 => {
            Err(ErrorCode::TRANSACTION_ABORTABLE)
        }
        Err(error) => match code(&error, false) {
            // The member is valid. Its successor will wait for the staged offset.
            ErrorCode::REBALANCE_IN_PROGRESS => Ok(()),
            ErrorCode::STALE_MEMBER_EPOCH => Err(ErrorCode::ILLEGAL_GENERATION),
            code => Err(code),
        },
    }
}

pub(super) fn commit_offsets<F: Fs>(
    request: &TxnOffsetCommitRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if context.caller.is_txn_completing(request.transactional_id) {
        return Step::Retry(Event::Flush);
    }
    let (call, caller) = (context.call, &mut context.caller);
    let sender = sender(
        request.transactional_id,
        request.producer_id,
        request.producer_epoch,
        call.version >= V2_FROM,
    );
    let allowed = check_commit(sender, request, call, caller);
    let mut topics = Vec::new();
    for topic in &request.topics {
        let results = topic.partitions.iter().map(|partition| {
            allowed.map_err(|code| {
                commit_refusal(code, topic.name, partition.partition_index, caller)
            })?;
            let metadata = partition.committed_metadata.unwrap_or_default();
            if metadata.len() > METADATA_BYTES_MAX {
                return Err(ErrorCode::OFFSET_METADATA_TOO_LARGE);
            }
            let offset = CommittedOffset {
                offset: partition.committed_offset,
                epoch: partition.committed_leader_epoch,
                metadata: metadata.into(),
            };
            let staged = caller.stage_offset(
                sender.id,
                request.group_id,
                target(topic.name, partition.partition_index),
                &offset,
            );
            staged.map_err(|error| code(&error, false))
        });
        let indexes = topic
            .partitions
            .iter()
            .map(|partition| partition.partition_index);
        topics.push((
            topic.name.to_owned(),
            indexes.zip(results).collect::<Vec<_>>(),
        ));
    }
    after_flush(sender.id, move |flush, context| {
        let topics = topics.iter().map(|(name, results)| {
            let partitions =
                results
                    .iter()
                    .map(|&(partition_index, result)| TxnOffsetPartitionResult {
                        partition_index,
                        error_code: error_code(result, flush),
                    });
            TxnOffsetTopicResult {
                name,
                partitions: partitions.collect(),
            }
        });
        context.answer(&TxnOffsetCommitResponse {
            throttle_time_ms: 0,
            topics: topics.collect(),
        })
    })
}

pub(super) fn end<F: Fs>(request: &EndTxnRequest<'_>, context: &mut Context<'_, F>) -> Step<F> {
    if context.caller.is_txn_completing(request.transactional_id) {
        return Step::Retry(Event::Flush);
    }
    let (call, caller) = (context.call, &mut context.caller);
    let sender = sender(
        request.transactional_id,
        request.producer_id,
        request.producer_epoch,
        call.version >= V2_FROM,
    );
    let outcome = if request.committed {
        TxnOutcome::Commit
    } else {
        TxnOutcome::Abort
    };
    let result = match caller.end_txn(sender, outcome) {
        // A live client repeats the request on a new connection.
        Err(error) if error.code == Code::Txn(TxnError::StaleConnection) => return Step::Close,
        result => result.map_err(|error| code(&error, call.version >= 2)),
    };
    after_flush(sender.id, move |flush, context| {
        let next = flush.and(result).unwrap_or(NO_PRODUCER);
        context.answer(&EndTxnResponse {
            throttle_time_ms: 0,
            error_code: error_code(result, flush),
            producer_id: next.id,
            producer_epoch: next.epoch,
        })
    })
}
