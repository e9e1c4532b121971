//! Transactions.

use super::offsets::OffsetCommitPartitionResult;
use crate::protocol::wire::ErrorCode;

messages! {
    /// Adds partitions to a transaction. Later versions are for brokers.
    AddPartitionsToTxnRequest<'a> {
        v3_and_below_transactional_id: &'a str,
        v3_and_below_producer_id: i64,
        v3_and_below_producer_epoch: i16,
        v3_and_below_topics: Vec<AddPartitionsTopic<'a>>,
    }

    /// A topic of an [`AddPartitionsToTxnRequest`].
    AddPartitionsTopic<'a> {
        name: &'a str,
        partitions: Vec<i32>,
    }

    /// The response to an [`AddPartitionsToTxnRequest`].
    AddPartitionsToTxnResponse<'a> {
        throttle_time_ms: i32,
        results_by_topic_v3_and_below: Vec<AddPartitionsTopicResult<'a>>,
    }

    /// A topic of an [`AddPartitionsToTxnResponse`].
    AddPartitionsTopicResult<'a> {
        name: &'a str,
        results_by_partition: Vec<AddPartitionResult>,
    }

    /// A partition of an [`AddPartitionsToTxnResponse`].
    AddPartitionResult {
        partition_index: i32,
        partition_error_code: ErrorCode,
    }

    /// Adds a group to a transaction.
    AddOffsetsToTxnRequest<'a> {
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        group_id: &'a str,
    }

    /// The response to an [`AddOffsetsToTxnRequest`].
    AddOffsetsToTxnResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
    }

    /// Commits or aborts a transaction.
    EndTxnRequest<'a> {
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        committed: bool,
    }

    /// The response to an [`EndTxnRequest`].
    EndTxnResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 [5..] = -1,
        producer_epoch: i16 [5..] = -1,
    }

    /// Stages offsets in a transaction.
    TxnOffsetCommitRequest<'a> {
        transactional_id: &'a str,
        group_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        generation_id: i32 [3..] = -1,
        member_id: &'a str [3..],
        group_instance_id: Option<&'a str> [3..],
        topics: Vec<TxnOffsetTopic<'a>>,
    }

    /// A topic of a [`TxnOffsetCommitRequest`].
    TxnOffsetTopic<'a> {
        name: &'a str,
        partitions: Vec<TxnOffsetPartition<'a>>,
    }

    /// A partition of a [`TxnOffsetCommitRequest`].
    TxnOffsetPartition<'a> {
        partition_index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 [2..] = -1,
        committed_metadata: Option<&'a str>,
    }

    /// The response to a [`TxnOffsetCommitRequest`].
    TxnOffsetCommitResponse<'a> {
        throttle_time_ms: i32,
        topics: Vec<TxnOffsetTopicResult<'a>>,
    }

    /// A topic of a [`TxnOffsetCommitResponse`].
    TxnOffsetTopicResult<'a> {
        name: &'a str,
        partitions: Vec<OffsetCommitPartitionResult>,
    }

    /// Lists the producers of partitions.
    DescribeProducersRequest<'a> {
        topics: Vec<ProducersTopic<'a>>,
    }

    /// A topic of a [`DescribeProducersRequest`].
    ProducersTopic<'a> {
        name: &'a str,
        partition_indexes: Vec<i32>,
    }

    /// The response to a [`DescribeProducersRequest`].
    DescribeProducersResponse<'a> {
        throttle_time_ms: i32,
        topics: Vec<ProducersTopicResult<'a>>,
    }

    /// A topic of a [`DescribeProducersResponse`].
    ProducersTopicResult<'a> {
        name: &'a str,
        partitions: Vec<ProducersPartitionResult<'a>>,
    }

    /// A partition of a [`DescribeProducersResponse`].
    ProducersPartitionResult<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        active_producers: Vec<ProducerState>,
    }

    /// A producer of a [`DescribeProducersResponse`].
    ProducerState {
        producer_id: i64,
        producer_epoch: i32,
        last_sequence: i32 = -1,
        last_timestamp: i64 = -1,
        coordinator_epoch: i32,
        current_txn_start_offset: i64 = -1,
    }

    /// Describes transactional ids.
    DescribeTransactionsRequest<'a> {
        transactional_ids: Vec<&'a str>,
    }

    /// The response to a [`DescribeTransactionsRequest`].
    DescribeTransactionsResponse<'a> {
        throttle_time_ms: i32,
        transaction_states: Vec<DescribedTransaction<'a>>,
    }

    /// An id of a [`DescribeTransactionsResponse`].
    DescribedTransaction<'a> {
        error_code: ErrorCode,
        transactional_id: &'a str,
        transaction_state: &'a str,
        transaction_timeout_ms: i32,
        transaction_start_time_ms: i64,
        producer_id: i64,
        producer_epoch: i16,
        topics: Vec<TransactionTopic<'a>>,
    }

    /// A topic of a [`DescribedTransaction`].
    TransactionTopic<'a> {
        topic: &'a str,
        partitions: Vec<i32>,
    }

    /// Lists transactional ids. An empty filter matches all.
    ListTransactionsRequest<'a> {
        state_filters: Vec<&'a str>,
        producer_id_filters: Vec<i64>,
        duration_filter: i64 [1..] = -1,
    }

    /// The response to a [`ListTransactionsRequest`].
    ListTransactionsResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        unknown_state_filters: Vec<&'a str>,
        transaction_states: Vec<ListedTransaction<'a>>,
    }

    /// An id of a [`ListTransactionsResponse`].
    ListedTransaction<'a> {
        transactional_id: &'a str,
        producer_id: i64,
        transaction_state: &'a str,
    }
}
