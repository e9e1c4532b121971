//! Members of groups, and groups as a whole.

pub use crate::protocol::wire::messages::groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, DescribedGroup, DescribedMember, HeartbeatRequest, HeartbeatResponse,
    JoinGroupMember, JoinGroupProtocol, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, LeavingMember, LeftMember, ListGroupsRequest, ListGroupsResponse,
    ListedGroup, SyncGroupAssignment, SyncGroupRequest, SyncGroupResponse,
};
