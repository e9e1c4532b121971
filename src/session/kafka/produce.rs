//! Batches on their way in.

#![forbid(unsafe_code)]

use crate::api::{AppendedBatch, Code, ErrorCode as Word, RequestError, TxnError};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::session::request::{Event, Pending};

use crate::protocol::wire::messages::produce_fetch::{
    ProducePartitionResult, ProduceRequest, ProduceResponse, ProduceTopicResult, RecordError,
};
use crate::protocol::wire::{self, Call, ErrorCode, Request, Uuid};
use crate::work::{self, Budget};

use super::errors::{code_of, code_of_word, message_of};
use super::offsets::target;
use super::{Client, Context, Step, throttle_time_ms, topic_ids};

/// From this version on clients know zstd.
const ZSTD_FROM: i16 = 7;
/// From this version on a batch adds its partition to its transaction.
const TRANSACTIONS_V2_FROM: i16 = 12;

/// A Produce whose answer waits for the flush.
#[derive(Debug)]
struct Producing {
    stage: Stage,
    /// Whether the client wants no answer.
    is_silent: bool,
    throttle_time_ms: i32,
    transactional_id: Option<Box<str>>,
    /// Whether a batch of an earlier turn exceeded the decompression limit.
    is_over_limit: bool,
    topics: Vec<(Box<str>, Uuid, Vec<Produced>)>,
}

/// A Produce that exceeds the work budget alternates between the first two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Appending,
    FlushingPart,
    FlushingLast,
}

/// A partition of it.
#[derive(Debug)]
struct Produced {
    index: i32,
    /// The result of the flush, if that was in an earlier turn.
    flushed: Option<ErrorCode>,
    result: Result<AppendedBatch, (ErrorCode, RequestError)>,
}

pub(super) fn produce<F: Fs>(
    request: &ProduceRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let produce = Box::new(Producing {
        stage: Stage::Appending,
        is_silent: request.acks == 0,
        throttle_time_ms: 0,
        transactional_id: request
            .transactional_id
            .filter(|id| !id.is_empty())
            .map(Into::into),
        is_over_limit: false,
        topics: Vec::with_capacity(request.topic_data.len()),
    });
    produce.append(request, context)
}

impl<F: Fs> Pending<F, Client> for Producing {
    fn poll(mut self: Box<Self>, context: &mut Context<'_, F>) -> Step<F> {
        match self.stage {
            Stage::Appending => {
                let mut names = Vec::new();
                let Ok((_, mut request)) = wire::decode(context.frame()) else {
                    return Step::Close;
                };
                topic_ids::resolve(&mut request, &context.caller, &mut names);
                match &request {
                    Request::Produce(request) => self.append(request, context),
                    _ => Step::Close,
                }
            }
            Stage::FlushingPart => {
                self.keep_flush_results(&context.caller);
                self.stage = Stage::Appending;
                Step::Continue(self, Event::NextTurn)
            }
            Stage::FlushingLast => self.respond(context),
        }
    }

    fn keeps_input(&self) -> bool {
        self.stage != Stage::FlushingLast
    }
}

/// Appends the batches that have no result yet, until the budget is spent. Returns whether all have one.
fn append_batches<F: Fs>(
    topics: &mut Vec<(Box<str>, Uuid, Vec<Produced>)>,
    call: Call,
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

impl Producing {
    /// Appends the remaining batches, as far as the work budget allows.
    fn append<F: Fs>(
        mut self: Box<Self>,
        request: &ProduceRequest<'_>,
        context: &mut Context<'_, F>,
    ) -> Step<F> {
        let (caller, budget) = (&mut context.caller, context.work.renewed());
        self.stage = Stage::FlushingPart;
        // Kafka answers CONCURRENT_TRANSACTIONS here.
        if self
            .transactional_id
            .as_ref()
            .is_some_and(|id| caller.is_txn_completing(id))
        {
            return Step::Continue(self, Event::Flush);
        }
        caller.replace_over_limit(self.is_over_limit);
        let is_complete = append_batches(&mut self.topics, context.call, request, caller, budget);
        self.is_over_limit = caller.replace_over_limit(false);
        if !is_complete {
            return Step::Continue(self, Event::Flush);
        }
        self.stage = Stage::FlushingLast;
        self.throttle_time_ms = throttle_time_ms(context.charge(context.frame().len() as u64));
        Step::Continue(self, Event::SharedFlush)
    }

    /// Saves the results of this turn's flush, which the broker forgets at the end of the turn.
    fn keep_flush_results<F: Fs>(&mut self, caller: &Caller<'_, F>) {
        let partitions = self
            .topics
            .iter_mut()
            .flat_map(|(_, _, partitions)| partitions);
        for partition in partitions
            .rev()
            .take_while(|partition| partition.flushed.is_none())
        {
            partition.flushed = Some(partition.decided(caller, true).error_code);
        }
    }

    /// A client that wants no responses learns from a closed connection that a batch was refused.
    fn respond<F: Fs>(&self, context: &mut Context<'_, F>) -> Step<F> {
        let caller = &context.caller;
        let mut is_good = true;
        // A start must know every partition in which the transaction has acknowledged records.
        let is_settled = self
            .transactional_id
            .as_ref()
            .is_none_or(|id| caller.is_txn_settled(id));
        let topics = self.topics.iter().map(|(name, topic_id, partitions)| {
            let partitions = partitions.iter().map(|partition| {
                let result = partition.decided(caller, is_settled);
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
        match (self.is_silent, is_good) {
            (false, _) => context.answer(&response),
            (true, true) => Step::Done,
            (true, false) => Step::Close,
        }
    }
}

impl Produced {
    fn decided<F: Fs>(
        &self,
        caller: &Caller<'_, F>,
        is_settled: bool,
    ) -> ProducePartitionResult<'_> {
        let refused = |error_code| ProducePartitionResult {
            index: self.index,
            error_code,
            base_offset: -1,
            ..ProducePartitionResult::default()
        };
        match &self.result {
            Ok(batch) => {
                let run = &batch.run;
                let verdict = caller.verdict(run);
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
