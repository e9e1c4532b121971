//! Batches on their way in.

#![forbid(unsafe_code)]

use crate::api::{AppendedBatch, Code, ErrorCode as Word, RequestError, TxnError};
use crate::broker::{Caller, Gate};
use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::wire::messages::produce_fetch::{
    InitProducerIdRequest, InitProducerIdResponse, ProducePartitionResult, ProduceRequest,
    ProduceResponse, ProduceTopicResult, RecordError,
};
use crate::protocol::wire::{self as kafka, Call, ErrorCode, Uuid};
use crate::work::{self, Budget};

use super::errors::{code_of, code_of_word, message_of};
use super::offsets::target;
use super::{Client, Context, Served, topic_ids};

/// From this version on clients know zstd.
const ZSTD_FROM: i16 = 7;
/// From this version on a batch adds its partition to its transaction.
const TRANSACTIONS_V2_FROM: i16 = 12;

/// A Produce whose answer waits for the flush.
#[derive(Debug)]
pub(crate) struct Producing {
    call: Call,
    /// Whether the client wants no answer.
    is_silent: bool,
    pub(super) throttle_time_ms: i32,
    transactional_id: Option<Box<str>>,
    /// Whether a batch of an earlier turn exceeded the decompression limit.
    is_over_limit: bool,
    topics: Vec<(Box<str>, Uuid, Vec<Produced>)>,
}

/// A partition of it.
#[derive(Debug)]
struct Produced {
    index: i32,
    /// The result of the flush, if that was in an earlier turn.
    flushed: Option<ErrorCode>,
    result: Result<AppendedBatch, (ErrorCode, RequestError)>,
}

impl Client {
    /// Appends the batches of a Produce, whose response then waits for the flush. `None` if the budget ran out: the next call continues.
    pub(super) fn produce<F: Fs>(
        &mut self,
        call: Call,
        request: &ProduceRequest<'_>,
        caller: &mut Caller<'_, F>,
        budget: Budget,
    ) -> Option<Box<Producing>> {
        let produce = self.partial_produce.get_or_insert_with(|| {
            Box::new(Producing {
                call,
                is_silent: request.acks == 0,
                throttle_time_ms: 0,
                transactional_id: request
                    .transactional_id
                    .filter(|id| !id.is_empty())
                    .map(Into::into),
                is_over_limit: false,
                topics: Vec::with_capacity(request.topic_data.len()),
            })
        });
        caller.replace_over_limit(produce.is_over_limit);
        let is_complete = append_batches(produce, request, caller, budget);
        produce.is_over_limit = caller.replace_over_limit(false);
        self.partial_produce.take_if(|_| is_complete)
    }
}

/// Appends the batches that have no result yet, until the budget is spent. Returns whether all have one.
fn append_batches<F: Fs>(
    Producing { call, topics, .. }: &mut Producing,
    request: &ProduceRequest<'_>,
    caller: &mut Caller<'_, F>,
    budget: Budget,
) -> bool {
    let refused = match request.acks {
        -1..=1 => None,
        _ => Some(ErrorCode::INVALID_REQUIRED_ACKS),
    };
    let id = request.transactional_id.filter(|id| !id.is_empty());
    let transaction = id.map(|id| (id, call.version >= TRANSACTIONS_V2_FROM));
    let knows_zstd = call.version >= ZSTD_FROM;
    let mut unfinished = topics.pop().map(|(_, _, partitions)| partitions);
    for topic in request.topic_data.iter().skip(topics.len()) {
        let refused = topic_ids::check(topic.name, topic.topic_id)
            .err()
            .or(refused);
        let mut partitions = unfinished.take().unwrap_or_default();
        let rest = topic.partition_data.iter().skip(partitions.len());
        let results = rest.take_while(|_| !budget.is_spent()).map(|partition| {
            work::charge(work::CALL + partition.records.map_or(0, <[u8]>::len) / 2);
            let result = if let Some(code) = refused {
                Err((code, refusal(code)))
            } else {
                let batch = partition.records.unwrap_or_default();
                let target = target(topic.name, partition.index);
                let appended = caller.append_encoded(target, batch, knows_zstd, transaction);
                appended.map_err(|refusal| (code_of_produce(&refusal, call.version), refusal))
            };
            Produced {
                index: partition.index,
                flushed: None,
                result,
            }
        });
        partitions.extend(results);
        let is_complete = partitions.len() == topic.partition_data.len();
        topics.push((topic.name.into(), topic.topic_id, partitions));
        if !is_complete {
            return false;
        }
    }
    true
}

pub(super) fn init_producer_id<F: Fs>(
    request: &InitProducerIdRequest<'_>,
    context: &mut Context<'_, F>,
) -> Served {
    let result = match request.transactional_id {
        None if (request.producer_id == -1) != (request.producer_epoch == -1) => {
            Err(ErrorCode::INVALID_REQUEST)
        }
        None => context
            .caller
            .new_producer_id()
            .map_err(|error| code_of(&error)),
        // The id is empty: any other waits for the flush.
        Some(_) => Err(ErrorCode::INVALID_REQUEST),
    };
    context.answer(&InitProducerIdResponse {
        error_code: result.err().unwrap_or(ErrorCode::NONE),
        producer_id: result.unwrap_or(-1),
        producer_epoch: if result.is_ok() { 0 } else { -1 },
        ..InitProducerIdResponse::default()
    })
}

impl Producing {
    /// Saves the results of this turn's flush, which the broker forgets at the end of the turn.
    pub(crate) fn keep_flush_results<F: Fs>(&mut self, gate: &Gate<'_, F>) {
        let partitions = self
            .topics
            .iter_mut()
            .flat_map(|(_, _, partitions)| partitions);
        for partition in partitions
            .rev()
            .take_while(|partition| partition.flushed.is_none())
        {
            partition.flushed = Some(partition.decided(gate, true).error_code);
        }
    }

    /// Answers it, now that the flush is over. Returns false where the connection is to be closed: that is how a client that wants no answers
    /// learns that a batch was refused.
    #[must_use]
    pub(crate) fn answer<F: Fs>(&self, gate: &Gate<'_, F>, out: &mut Outbox) -> bool {
        let mut is_good = true;
        // A start must know every partition in which the transaction has acknowledged records.
        let is_settled = self
            .transactional_id
            .as_ref()
            .is_none_or(|id| gate.is_txn_settled(id));
        let topics = self.topics.iter().map(|(name, topic_id, partitions)| {
            let partitions = partitions.iter().map(|partition| {
                let result = partition.decided(gate, is_settled);
                is_good &= result.error_code == ErrorCode::NONE;
                result
            });
            ProduceTopicResult {
                name,
                topic_id: *topic_id,
                partition_responses: partitions.collect(),
            }
        });
        let response = ProduceResponse {
            responses: topics.collect(),
            throttle_time_ms: self.throttle_time_ms,
        };
        if self.is_silent {
            return is_good;
        }
        kafka::encode(&response, self.call, out.tail_mut());
        true
    }
}

impl Produced {
    fn decided<F: Fs>(&self, gate: &Gate<'_, F>, is_settled: bool) -> ProducePartitionResult<'_> {
        let refused = |error_code| ProducePartitionResult {
            index: self.index,
            error_code,
            base_offset: -1,
            ..ProducePartitionResult::default()
        };
        match &self.result {
            Ok(batch) => {
                let run = &batch.run;
                let verdict = gate.verdict(run);
                let end = run.first_offset + i64::from(run.count);
                if let Some(code) = self.flushed.filter(|code| *code != ErrorCode::NONE) {
                    return refused(code);
                }
                if self.flushed.is_none() && end > verdict.good_below || !is_settled {
                    // A storage error: the client sends the batch again.
                    return refused(
                        verdict
                            .error
                            .as_ref()
                            .map_or(ErrorCode::KAFKA_STORAGE_ERROR, |error| {
                                code_of_word(error.code)
                            }),
                    );
                }
                ProducePartitionResult {
                    index: self.index,
                    base_offset: run.first_offset,
                    log_append_time_ms: batch.append_time.unwrap_or(-1),
                    log_start_offset: batch.log_start,
                    ..ProducePartitionResult::default()
                }
            }
            Err((code, refusal)) => {
                let records = refusal.records.iter();
                ProducePartitionResult {
                    error_message: Some(message_of(refusal)),
                    record_errors: records
                        .map(|place| RecordError {
                            batch_index: place.cast_signed(),
                            // The partition's message holds for each.
                            batch_index_error_message: None,
                        })
                        .collect(),
                    ..refused(*code)
                }
            }
        }
    }
}

fn refusal(code: ErrorCode) -> RequestError {
    RequestError::new(
        Word::InvalidRecord,
        match code {
            ErrorCode::UNKNOWN_TOPIC_ID => "no topic has this id".to_owned(),
            _ => "acks must be -1, 0 or 1".to_owned(),
        },
    )
}

fn code_of_produce(error: &RequestError, version: i16) -> ErrorCode {
    match error.code {
        Code::Txn(TxnError::Fenced) => ErrorCode::INVALID_PRODUCER_EPOCH,
        Code::Txn(TxnError::NotAdded) if version >= 11 => ErrorCode::TRANSACTION_ABORTABLE,
        // As Kafka does: every client retries after this one.
        Code::Txn(TxnError::Unavailable) => ErrorCode::NOT_ENOUGH_REPLICAS,
        _ => code_of(error),
    }
}
