//! The requests of transactional producers. Each is answered after the flush.

use super::errors::code_of;
use super::offsets::{METADATA_BYTES_MAX, code_of_commit, commit_refusal, target};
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
use crate::protocol::wire::{self, Call, ErrorCode, Request, Response};
use crate::record::{ProducerEpoch, TxnOutcome};
use crate::session::settlement::Settlement;
use crate::session::{Session, Turn};

/// `EndTxn` and `TxnOffsetCommit` use protocol 2 from this version on.
const V2_FROM: i16 = 5;
const NO_PRODUCER: ProducerEpoch = ProducerEpoch { id: -1, epoch: -1 };

type Status = Result<(), ErrorCode>;

impl Session {
    /// Serves a request to the transaction coordinator. `Some(false)`: it must be repeated after the flush. `None`: it is for another handler.
    pub(super) fn serve_transactional<F: Fs>(
        &mut self,
        call: Call,
        request: &Request<'_>,
        turn: &mut Turn<'_, F>,
    ) -> Option<bool> {
        let id = match request {
            Request::Produce(request) => request.transactional_id?,
            Request::InitProducerId(request) => {
                request.transactional_id.filter(|id| !id.is_empty())?
            }
            Request::AddPartitionsToTxn(request) => request.v3_and_below_transactional_id,
            Request::AddOffsetsToTxn(request) => request.transactional_id,
            Request::TxnOffsetCommit(request) => request.transactional_id,
            Request::EndTxn(request) => request.transactional_id,
            _ => return None,
        };
        // Kafka answers CONCURRENT_TRANSACTIONS here.
        if turn.gate.is_txn_completing(id) {
            self.await_settlement(None, turn.undecided);
            return Some(false);
        }
        let caller = &mut turn.gate.caller(&self.identity);
        let settlement = match request {
            Request::Produce(_) => return None,
            _ if self.undecided > 0 => return Some(false),
            Request::InitProducerId(request) => Some(init(id, request, call, caller)),
            Request::AddPartitionsToTxn(request) => Some(add_partitions(request, call, caller)),
            Request::AddOffsetsToTxn(request) => Some(add_offsets(request, call, caller)),
            Request::TxnOffsetCommit(request) => Some(commit_offsets(request, call, caller)),
            Request::EndTxn(request) => end(request, call, caller),
            _ => return None,
        };
        match settlement {
            Some(_) => self.await_settlement(settlement, turn.undecided),
            None => self.finish(),
        }
        Some(true)
    }
}

/// Encodes a response for both results of the flush.
fn settlement<R: Response>(id: &str, call: Call, response: impl Fn(Status) -> R) -> Settlement {
    let [if_stored, if_pending] =
        [Ok(()), Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)].map(|flush| {
            let mut bytes = Vec::new();
            wire::encode(&response(flush), call, &mut bytes);
            bytes
        });
    Settlement {
        id: id.into(),
        asked: Some(Asked::KafkaCommit),
        if_stored,
        if_pending,
    }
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

fn init<F: Fs>(
    id: &str,
    request: &InitProducerIdRequest<'_>,
    call: Call,
    caller: &mut Caller<'_, F>,
) -> Settlement {
    let own = ProducerEpoch {
        id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let result = if (own.id == -1) == (own.epoch == -1) {
        let result = caller.init_transactional(
            id,
            request.transaction_timeout_ms,
            (own != NO_PRODUCER).then_some(own),
        );
        result.map_err(|error| code(&error, call.version >= 4))
    } else {
        Err(ErrorCode::INVALID_REQUEST)
    };
    settlement(id, call, |flush| {
        let producer = flush.and(result).unwrap_or(NO_PRODUCER);
        InitProducerIdResponse {
            error_code: error_code(result, flush),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..InitProducerIdResponse::default()
        }
    })
}

fn add_partitions<F: Fs>(
    request: &AddPartitionsToTxnRequest<'_>,
    call: Call,
    caller: &mut Caller<'_, F>,
) -> Settlement {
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
    settlement(id, call, |flush| {
        let mut refusals = refusals.iter();
        let topics = topics.iter().map(|topic| {
            let results = topic
                .partitions
                .iter()
                .zip(&mut refusals)
                .map(|(index, refusal)| AddPartitionResult {
                    partition_index: *index,
                    partition_error_code: refusal.unwrap_or(error_code(added, flush)),
                });
            AddPartitionsTopicResult {
                name: topic.name,
                results_by_partition: results.collect(),
            }
        });
        AddPartitionsToTxnResponse {
            throttle_time_ms: 0,
            results_by_topic_v3_and_below: topics.collect(),
        }
    })
}

fn add_offsets<F: Fs>(
    request: &AddOffsetsToTxnRequest<'_>,
    call: Call,
    caller: &mut Caller<'_, F>,
) -> Settlement {
    let sender = sender(
        request.transactional_id,
        request.producer_id,
        request.producer_epoch,
        false,
    );
    let added = caller
        .add_txn_group(sender, request.group_id)
        .map_err(|error| code(&error, call.version >= 2));
    settlement(sender.id, call, |flush| AddOffsetsToTxnResponse {
        throttle_time_ms: 0,
        error_code: error_code(added, flush),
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

fn commit_offsets<F: Fs>(
    request: &TxnOffsetCommitRequest<'_>,
    call: Call,
    caller: &mut Caller<'_, F>,
) -> Settlement {
    let sender = sender(
        request.transactional_id,
        request.producer_id,
        request.producer_epoch,
        call.version >= V2_FROM,
    );
    let allowed = check_commit(sender, request, call, caller);
    let mut results = Vec::new();
    for topic in &request.topics {
        results.extend(topic.partitions.iter().map(|partition| {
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
        }));
    }
    settlement(sender.id, call, |flush| {
        let mut results = results.iter();
        let topics = request.topics.iter().map(|topic| {
            let partitions =
                topic
                    .partitions
                    .iter()
                    .zip(&mut results)
                    .map(|(partition, result)| TxnOffsetPartitionResult {
                        partition_index: partition.partition_index,
                        error_code: error_code(*result, flush),
                    });
            TxnOffsetTopicResult {
                name: topic.name,
                partitions: partitions.collect(),
            }
        });
        TxnOffsetCommitResponse {
            throttle_time_ms: 0,
            topics: topics.collect(),
        }
    })
}

/// `None` closes the connection: a live client repeats the request on a new one.
fn end<F: Fs>(
    request: &EndTxnRequest<'_>,
    call: Call,
    caller: &mut Caller<'_, F>,
) -> Option<Settlement> {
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
        Err(error) if error.code == Code::Txn(TxnError::StaleConnection) => return None,
        result => result.map_err(|error| code(&error, call.version >= 2)),
    };
    Some(settlement(sender.id, call, |flush| {
        let next = flush.and(result).unwrap_or(NO_PRODUCER);
        EndTxnResponse {
            throttle_time_ms: 0,
            error_code: error_code(result, flush),
            producer_id: next.id,
            producer_epoch: next.epoch,
        }
    }))
}
