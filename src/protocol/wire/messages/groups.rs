//! Members of groups, and groups as a whole.

#![forbid(unsafe_code)]

use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::topics::OPERATIONS_NOT_ASKED;

messages! {
    /// Joins a group, or begins its next generation.
    JoinGroupRequest<'a> {
        group_id: &'a str,
        session_timeout_ms: i32,
        /// In version 0, the session timeout.
        rebalance_timeout_ms: i32 [1..] = -1,
        /// Empty for a new member.
        member_id: &'a str,
        group_instance_id: Option<&'a str> [5..],
        protocol_type: &'a str,
        /// The ways to assign partitions that the member knows, the preferred one first.
        protocols: Vec<JoinGroupProtocol<'a>>,
        reason: Option<&'a str> [8..],
    }
    /// A way to assign partitions.
    JoinGroupProtocol<'a> {
        name: &'a str,
        metadata: &'a [u8],
    }

    /// Asks for a member's partitions; the leader says what all members get.
    SyncGroupRequest<'a> {
        group_id: &'a str,
        generation_id: i32,
        member_id: &'a str,
        group_instance_id: Option<&'a str> [3..],
        protocol_type: Option<&'a str> [5..],
        protocol_name: Option<&'a str> [5..],
        assignments: Vec<SyncGroupAssignment<'a>>,
    }
    /// What a member gets.
    SyncGroupAssignment<'a> {
        member_id: &'a str,
        assignment: &'a [u8],
    }

    /// Says that a member is alive.
    HeartbeatRequest<'a> {
        group_id: &'a str,
        generation_id: i32,
        member_id: &'a str,
        group_instance_id: Option<&'a str> [3..],
    }

    /// Takes members out of a group.
    LeaveGroupRequest<'a> {
        group_id: &'a str,
        /// Stands in `members`, too.
        member_id: &'a str [..=2],
        members: Vec<LeavingMember<'a>> [3..],
    }
    /// A member of a [`LeaveGroupRequest`].
    LeavingMember<'a> {
        /// Empty where `group_instance_id` names the member.
        member_id: &'a str,
        group_instance_id: Option<&'a str>,
        reason: Option<&'a str> [5..],
    }

    /// Asks for groups with their members.
    DescribeGroupsRequest<'a> {
        groups: Vec<&'a str>,
        include_authorized_operations: bool [3..],
    }

    /// Asks which groups there are.
    ListGroupsRequest<'a> {
        /// Empty for all states.
        states_filter: Vec<&'a str> [4..],
        /// Empty for all types.
        types_filter: Vec<&'a str> [5..],
    }

    /// Deletes groups without members.
    DeleteGroupsRequest<'a> {
        groups_names: Vec<&'a str>,
    }
}

messages! {
    /// Answers a [`JoinGroupRequest`].
    JoinGroupResponse<'a> {
        throttle_time_ms: i32 [2..],
        error_code: ErrorCode,
        generation_id: i32 = -1,
        protocol_type: Option<&'a str> [7..],
        protocol_name: Option<&'a str> [0..] null [7..],
        leader: &'a str,
        skip_assignment: bool [9..],
        member_id: &'a str,
        /// For the leader alone.
        members: Vec<JoinGroupMember<'a>>,
    }
    /// A member, for the leader to assign partitions to.
    JoinGroupMember<'a> {
        member_id: &'a str,
        group_instance_id: Option<&'a str> [5..],
        metadata: &'a [u8],
    }

    /// Answers a [`SyncGroupRequest`].
    SyncGroupResponse<'a> {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        protocol_type: Option<&'a str> [5..],
        protocol_name: Option<&'a str> [5..],
        assignment: &'a [u8],
    }

    /// Answers a [`HeartbeatRequest`].
    HeartbeatResponse {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
    }

    /// Answers a [`LeaveGroupRequest`]: `of` makes it for a version.
    LeaveGroupResponse<'a> {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        members: Vec<LeftMember<'a>> [3..],
    }
    /// A member of a [`LeaveGroupResponse`].
    LeftMember<'a> {
        member_id: &'a str,
        group_instance_id: Option<&'a str>,
        error_code: ErrorCode,
    }

    /// Answers a [`DescribeGroupsRequest`].
    DescribeGroupsResponse<'a> {
        throttle_time_ms: i32 [1..],
        groups: Vec<DescribedGroup<'a>>,
    }
    /// A group of a [`DescribeGroupsResponse`].
    DescribedGroup<'a> {
        error_code: ErrorCode,
        error_message: Option<&'a str> [6..],
        group_id: &'a str,
        group_state: &'a str,
        protocol_type: &'a str,
        /// The name of the group's way to assign partitions.
        protocol_data: &'a str,
        members: Vec<DescribedMember<'a>>,
        authorized_operations: i32 [3..] = OPERATIONS_NOT_ASKED,
    }
    /// A member of a [`DescribedGroup`].
    DescribedMember<'a> {
        member_id: &'a str,
        group_instance_id: Option<&'a str> [4..],
        client_id: &'a str,
        client_host: &'a str,
        member_metadata: &'a [u8],
        member_assignment: &'a [u8],
    }

    /// Answers a [`ListGroupsRequest`].
    ListGroupsResponse<'a> {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        groups: Vec<ListedGroup<'a>>,
    }
    /// A group of a [`ListGroupsResponse`].
    ListedGroup<'a> {
        group_id: &'a str,
        protocol_type: &'a str,
        group_state: &'a str [4..],
        group_type: &'a str [5..],
    }

    /// Answers a [`DeleteGroupsRequest`].
    DeleteGroupsResponse<'a> {
        throttle_time_ms: i32,
        results: Vec<DeletableGroupResult<'a>>,
    }
    /// A group of a [`DeleteGroupsResponse`].
    DeletableGroupResult<'a> {
        group_id: &'a str,
        error_code: ErrorCode,
    }
}
