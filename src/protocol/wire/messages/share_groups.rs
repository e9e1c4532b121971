//! Share groups (KIP-932).

use crate::protocol::wire::messages::consumer_groups::{
    Assignment, NamedAssignment, TopicPartitions,
};
use crate::protocol::wire::messages::topics::OPERATIONS_NOT_ASKED;
use crate::protocol::wire::{ErrorCode, Records, Uuid};

messages! {
    /// Joins, stays in or leaves a group. Null means unchanged.
    ShareGroupHeartbeatRequest<'a> {
        group_id: &'a str,
        member_id: &'a str,
        member_epoch: i32,
        rack_id: Option<&'a str>,
        subscribed_topic_names: Option<Vec<&'a str>>,
    }
    /// The member's epoch and, if it changed, its assignment.
    ShareGroupHeartbeatResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        member_id: Option<&'a str>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: Option<Assignment>,
    }

    /// Asks for groups with their members.
    ShareGroupDescribeRequest<'a> {
        group_ids: Vec<&'a str>,
        include_authorized_operations: bool,
    }
    /// One entry for each group.
    ShareGroupDescribeResponse<'a> {
        throttle_time_ms: i32,
        groups: Vec<ShareGroup<'a>>,
    }
    /// A described group.
    ShareGroup<'a> {
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        group_id: &'a str,
        group_state: &'a str,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: &'a str,
        members: Vec<ShareGroupMember<'a>>,
        authorized_operations: i32 = OPERATIONS_NOT_ASKED,
    }
    /// A described member.
    ShareGroupMember<'a> {
        member_id: &'a str,
        rack_id: Option<&'a str>,
        member_epoch: i32,
        client_id: &'a str,
        client_host: &'a str,
        subscribed_topic_names: Vec<&'a str>,
        assignment: NamedAssignment<'a>,
    }

    /// Acknowledges records, then acquires more.
    ShareFetchRequest<'a> {
        group_id: Option<&'a str>,
        member_id: Option<&'a str>,
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        share_acquire_mode: i8 [2..],
        is_renew_ack: bool [2..],
        topics: Vec<ShareTopic>,
        forgotten_topics_data: Vec<TopicPartitions>,
    }
    /// A topic of a request in a share session.
    ShareTopic {
        topic_id: Uuid,
        partitions: Vec<SharePartition>,
    }
    /// A partition with its acknowledgements.
    SharePartition {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }
    /// A range with one type, or one for each offset.
    AcknowledgementBatch {
        first_offset: i64,
        last_offset: i64,
        acknowledge_types: Vec<i8>,
    }
    /// The acquired records, and the results of acknowledgements.
    ShareFetchResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<ShareFetchTopic<'a>>,
        node_endpoints: Vec<NodeEndpoint<'a>>,
    }
    /// A topic of a [`ShareFetchResponse`].
    ShareFetchTopic<'a> {
        topic_id: Uuid,
        partitions: Vec<ShareFetchPartition<'a>>,
    }
    /// A partition of a [`ShareFetchResponse`].
    ShareFetchPartition<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        acknowledge_error_code: ErrorCode,
        acknowledge_error_message: Option<&'a str>,
        current_leader: Leader,
        records: Records<'a>,
        acquired_records: Vec<AcquiredRecords>,
    }
    /// Offsets that the member now holds.
    AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }
    /// The leader of a partition.
    Leader {
        leader_id: i32,
        leader_epoch: i32,
    }
    /// The address of a new leader.
    NodeEndpoint<'a> {
        node_id: i32,
        host: &'a str,
        port: i32,
        rack: Option<&'a str>,
    }

    /// Acknowledges records.
    ShareAcknowledgeRequest<'a> {
        group_id: Option<&'a str>,
        member_id: Option<&'a str>,
        share_session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: Vec<ShareTopic>,
    }
    /// One result for each partition.
    ShareAcknowledgeResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        acquisition_lock_timeout_ms: i32 [2..],
        responses: Vec<AcknowledgedTopic<'a>>,
        node_endpoints: Vec<NodeEndpoint<'a>>,
    }
    /// A topic of a [`ShareAcknowledgeResponse`].
    AcknowledgedTopic<'a> {
        topic_id: Uuid,
        partitions: Vec<AcknowledgedPartition<'a>>,
    }
    /// A partition of a [`ShareAcknowledgeResponse`].
    AcknowledgedPartition<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        current_leader: Leader,
    }

    /// Asks for start offsets and lags.
    DescribeShareGroupOffsetsRequest<'a> {
        groups: Vec<OffsetsQuery<'a>>,
    }
    /// Null topics stand for all of the group's.
    OffsetsQuery<'a> {
        group_id: &'a str,
        topics: Option<Vec<OffsetsQueryTopic<'a>>>,
    }
    /// A topic of an [`OffsetsQuery`].
    OffsetsQueryTopic<'a> {
        topic_name: &'a str,
        partitions: Vec<i32>,
    }
    /// One entry for each group.
    DescribeShareGroupOffsetsResponse<'a> {
        throttle_time_ms: i32,
        groups: Vec<GroupOffsets<'a>>,
    }
    /// The offsets of a group.
    GroupOffsets<'a> {
        group_id: &'a str,
        topics: Vec<TopicOffsets<'a>>,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
    }
    /// A topic of [`GroupOffsets`].
    TopicOffsets<'a> {
        topic_name: &'a str,
        topic_id: Uuid,
        partitions: Vec<PartitionOffset<'a>>,
    }
    /// A partition of [`GroupOffsets`].
    PartitionOffset<'a> {
        partition_index: i32,
        start_offset: i64,
        leader_epoch: i32,
        lag: i64 [1..] = -1,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
    }

    /// Sets start offsets.
    AlterShareGroupOffsetsRequest<'a> {
        group_id: &'a str,
        topics: Vec<TopicStarts<'a>>,
    }
    /// The new start offsets in a topic.
    TopicStarts<'a> {
        topic_name: &'a str,
        partitions: Vec<PartitionStart>,
    }
    /// A new start offset.
    PartitionStart {
        partition_index: i32,
        start_offset: i64,
    }
    /// One result for each partition.
    AlterShareGroupOffsetsResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        responses: Vec<AlteredTopic<'a>>,
    }
    /// The results in a topic.
    AlteredTopic<'a> {
        topic_name: &'a str,
        topic_id: Uuid,
        partitions: Vec<AlteredPartition<'a>>,
    }
    /// The result in a partition.
    AlteredPartition<'a> {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
    }

    /// Deletes a group's state in topics.
    DeleteShareGroupOffsetsRequest<'a> {
        group_id: &'a str,
        topics: Vec<TopicName<'a>>,
    }
    /// A topic whose state is to be deleted.
    TopicName<'a> {
        topic_name: &'a str,
    }
    /// One result for each topic.
    DeleteShareGroupOffsetsResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        responses: Vec<ClearedTopic<'a>>,
    }
    /// The result in a topic.
    ClearedTopic<'a> {
        topic_name: &'a str,
        topic_id: Uuid,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
    }
}
