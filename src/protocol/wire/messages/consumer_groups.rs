//! The consumer protocol (KIP-848).

use crate::protocol::wire::messages::topics::OPERATIONS_NOT_ASKED;
use crate::protocol::wire::{ErrorCode, Uuid};

messages! {
    /// Joins, stays in or leaves a group. Null means unchanged.
    ConsumerGroupHeartbeatRequest<'a> {
        group_id: &'a str,
        member_id: &'a str,
        member_epoch: i32,
        instance_id: Option<&'a str>,
        rack_id: Option<&'a str>,
        rebalance_timeout_ms: i32 = -1,
        subscribed_topic_names: Option<Vec<&'a str>>,
        subscribed_topic_regex: Option<&'a str> [1..],
        server_assignor: Option<&'a str>,
        topic_partitions: Option<Vec<TopicPartitions>>,
    }
    /// Partitions of one topic.
    TopicPartitions {
        topic_id: Uuid,
        partitions: Vec<i32>,
    }
    /// The member's epoch and, if it changed, its assignment.
    ConsumerGroupHeartbeatResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        member_id: Option<&'a str>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: Option<Assignment>,
    }
    /// The partitions that a member may read.
    Assignment {
        topic_partitions: Vec<TopicPartitions>,
    }

    /// Asks for groups with their members.
    ConsumerGroupDescribeRequest<'a> {
        group_ids: Vec<&'a str>,
        include_authorized_operations: bool,
    }
    /// One entry for each group.
    ConsumerGroupDescribeResponse<'a> {
        throttle_time_ms: i32,
        groups: Vec<ConsumerGroup<'a>>,
    }
    /// A described group.
    ConsumerGroup<'a> {
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        group_id: &'a str,
        group_state: &'a str,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: &'a str,
        members: Vec<ConsumerGroupMember<'a>>,
        authorized_operations: i32 = OPERATIONS_NOT_ASKED,
    }
    /// A described member.
    ConsumerGroupMember<'a> {
        member_id: &'a str,
        instance_id: Option<&'a str>,
        rack_id: Option<&'a str>,
        member_epoch: i32,
        client_id: &'a str,
        client_host: &'a str,
        subscribed_topic_names: Vec<&'a str>,
        subscribed_topic_regex: Option<&'a str>,
        assignment: NamedAssignment<'a>,
        target_assignment: NamedAssignment<'a>,
        member_type: i8 [1..] = -1,
    }
    /// An [`Assignment`] with topic names.
    NamedAssignment<'a> {
        topic_partitions: Vec<NamedTopicPartitions<'a>>,
    }
    /// Partitions of one topic, with its name.
    NamedTopicPartitions<'a> {
        topic_id: Uuid,
        topic_name: &'a str,
        partitions: Vec<i32>,
    }
}
