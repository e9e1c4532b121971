//! `DescribeProducers`, `DescribeTransactions` and `ListTransactions`.

use std::collections::HashSet;
use std::ops::ControlFlow::{Break, Continue};

use super::errors::code_of;
use super::offsets::target;
use super::{Context, Step, once};
use crate::api::{ProducerDescription, TxnDescription};
use crate::fs::Fs;
use crate::protocol::wire::messages::transactions::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, DescribedTransaction, ListTransactionsRequest,
    ListTransactionsResponse, ListedTransaction, ProducerState, ProducersPartitionResult,
    ProducersTopicResult, TransactionTopic,
};
use crate::protocol::wire::{ErrorCode, encode_element};
use crate::session::listing::Listing;

/// The states that a filter may name.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
];

pub(super) fn producers<F: Fs>(
    request: &DescribeProducersRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let mut seen = HashSet::new();
    let topics = request.topics.iter().map(|topic| {
        let indexes = topic
            .partition_indexes
            .iter()
            .filter(|index| seen.insert((topic.name, **index)));
        let partitions = indexes.map(|&partition_index| {
            let found = context
                .caller
                .describe_producers(target(topic.name, partition_index));
            ProducersPartitionResult {
                partition_index,
                error_code: found.as_ref().err().map_or(ErrorCode::NONE, code_of),
                error_message: None,
                active_producers: found.iter().flatten().map(producer_state).collect(),
            }
        });
        ProducersTopicResult {
            name: topic.name,
            partitions: partitions.collect(),
        }
    });
    let topics = topics.collect();
    context.answer(&DescribeProducersResponse {
        throttle_time_ms: 0,
        topics,
    })
}

fn producer_state(found: &ProducerDescription) -> ProducerState {
    ProducerState {
        producer_id: found.producer.id,
        producer_epoch: found.producer.epoch.into(),
        last_sequence: found.last_sequence,
        last_timestamp: found.last_timestamp,
        coordinator_epoch: -1,
        current_txn_start_offset: found.first_open_offset.unwrap_or(-1),
    }
}

pub(super) fn describe<F: Fs>(
    request: &DescribeTransactionsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let ids = once(&request.transactional_ids, |id| *id).into_iter();
    context.list_each(
        DescribeTransactionsResponse::default(),
        ids.map(|&id| id.to_owned()),
        |id, context, out| {
            let refused = |error_code| DescribedTransaction {
                error_code,
                transactional_id: &id,
                ..DescribedTransaction::default()
            };
            let found = context.caller.describe_transaction(&id);
            let state = match &found {
                Ok(Some(txn)) => described(txn),
                Ok(None) => refused(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND),
                Err(error) => refused(code_of(error)),
            };
            encode_element::<DescribeTransactionsResponse<'_>>(&state, context.call.version, out);
        },
    )
}

fn described(txn: &TxnDescription) -> DescribedTransaction<'_> {
    let topics = txn
        .partitions
        .chunk_by(|a, b| a.0 == b.0)
        .filter_map(|partitions| {
            Some(TransactionTopic {
                topic: &partitions.first()?.0,
                partitions: partitions
                    .iter()
                    .map(|(_, number)| number.cast_signed())
                    .collect(),
            })
        });
    DescribedTransaction {
        error_code: ErrorCode::NONE,
        transactional_id: &txn.id,
        transaction_state: txn.state,
        transaction_timeout_ms: txn.timeout_ms,
        transaction_start_time_ms: txn.started_ms,
        producer_id: txn.producer.id,
        producer_epoch: txn.producer.epoch,
        topics: topics.collect(),
    }
}

pub(super) fn list<F: Fs>(
    request: &ListTransactionsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let states: HashSet<String> = request
        .state_filters
        .iter()
        .map(|&state| state.to_owned())
        .collect();
    let producers: HashSet<i64> = request.producer_id_filters.iter().copied().collect();
    let (now_ms, duration) = (context.caller.now().wall_ms, request.duration_filter);
    let is_wanted = move |txn: &TxnDescription| {
        (states.is_empty() || states.contains(txn.state))
            && (producers.is_empty() || producers.contains(&txn.producer.id))
            && (duration < 0 || now_ms.saturating_sub(txn.started_ms) > duration)
    };
    let unknown = request
        .state_filters
        .iter()
        .filter(|state| !STATES.contains(state));
    let unknown: Vec<String> = unknown.map(|&state| state.to_owned()).collect();
    let mut listing = Listing::default();
    context.in_slices(move |context| {
        let (caller, version) = (&context.caller, context.call.version);
        let first = String::from_utf8_lossy(&listing.next).into_owned();
        let is_done = listing.scan(
            caller.transactions_from(&first),
            || caller.transaction_count(),
            context.work,
            |_, txn, out| {
                if let Some(txn) = txn.filter(&is_wanted) {
                    let listed = ListedTransaction {
                        transactional_id: &txn.id,
                        producer_id: txn.producer.id,
                        transaction_state: txn.state,
                    };
                    encode_element::<ListTransactionsResponse<'_>>(&listed, version, out);
                }
            },
        );
        if !is_done {
            return Continue(listing.bytes());
        }
        let response = ListTransactionsResponse {
            unknown_state_filters: unknown.iter().map(String::as_str).collect(),
            ..ListTransactionsResponse::default()
        };
        Break(context.answer_list(&response, &listing))
    })
}
