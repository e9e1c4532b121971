//! Members of consumer groups, and the groups themselves.

use std::collections::HashSet;
use std::iter::zip;

use crate::api::{
    GroupDescription, GroupFault, GroupKind, GroupState, GroupSummary, Join, JoinRefusal, Joined,
    MemberAnswer, RequestError, outcome,
};
use crate::auth::{Operation, Resource};
use crate::broker::{Caller, SyncProtocol};
use crate::protocol::wire::messages::groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, DescribedGroup, DescribedMember, HeartbeatRequest, HeartbeatResponse,
    JoinGroupMember, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    LeftMember, ListGroupsRequest, ListGroupsResponse, ListedGroup, SyncGroupRequest,
    SyncGroupResponse,
};
use crate::protocol::wire::{ErrorCode, encode_element};
use crate::session::listing::Listing;
use crate::session::request::{Event, Pending};

use super::errors::{ErrorFields, code_of, code_of_fault};
use super::offsets::sync_deletions;
use super::{Client, Context, Step, millis, owned_ids};

/// From this version on a new member is told its id first and joins with it.
const JOIN_WITH_ID: i16 = 4;
/// From this version on a leader understands that an assignment stands already.
const JOIN_WITH_SKIP: i16 = 9;
/// From this version on a sync must name the protocol and its type.
const SYNC_WITH_PROTOCOL: i16 = 5;

/// A `JoinGroup` or `SyncGroup`, which may wait for the other members.
#[derive(Debug)]
struct MemberRequest {
    group: Box<str>,
    /// For a sync, the protocol type and name that its response repeats; `None` for a join.
    sync: Option<[Option<String>; 2]>,
}

pub(super) fn join_group(request: &JoinGroupRequest<'_>, context: &mut Context<'_>) -> Step {
    let session = millis(request.session_timeout_ms);
    let protocols = request.protocols.iter();
    let join = Join {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id,
        client: context.client_id(),
        host: &context.client.host,
        session,
        rebalance: millis(request.rebalance_timeout_ms),
        kind: request.protocol_type,
        protocols: protocols
            .map(|protocol| (protocol.name, protocol.metadata))
            .collect(),
        asks_for_id: context.call.version >= JOIN_WITH_ID,
        knows_skip: context.call.version >= JOIN_WITH_SKIP,
    };
    let result = context.caller.join_group(&join);
    MemberRequest::new(request.group_id, None).respond(&result, context)
}

pub(super) fn sync_group(request: &SyncGroupRequest<'_>, context: &mut Context<'_>) -> Step {
    let membership = membership!(request, request.generation_id);
    let assignments = request.assignments.iter();
    let assignments: Vec<(&str, &[u8])> = assignments
        .map(|share| (share.member_id, share.assignment))
        .collect();
    let (kind, name) = (request.protocol_type, request.protocol_name);
    let protocol = SyncProtocol { kind, name };
    let result = if context.call.version >= SYNC_WITH_PROTOCOL && kind.and(name).is_none() {
        Err(GroupFault::InconsistentProtocol.into())
    } else {
        context
            .caller
            .sync_group(&membership, protocol, &assignments)
    };
    let named = [kind, name].map(|name| name.map(str::to_owned));
    MemberRequest::new(request.group_id, Some(named)).respond(&result, context)
}

pub(super) fn heartbeat(request: &HeartbeatRequest<'_>, context: &mut Context<'_>) -> Step {
    let membership = membership!(request, request.generation_id);
    let result = context.caller.heartbeat(&membership);
    context.answer(&HeartbeatResponse {
        throttle_time_ms: 0,
        error_code: result.code(),
    })
}

pub(super) fn leave_group(request: &LeaveGroupRequest<'_>, context: &mut Context<'_>) -> Step {
    let members = request.members.iter();
    let members: Vec<(&str, Option<&str>)> = members
        .map(|member| (member.member_id, member.group_instance_id))
        .collect();
    if let [member] = request.members.as_slice() {
        context
            .caller
            .observe_member(request.group_id, member.member_id, member.reason);
    }
    let results = context.caller.leave_group(request.group_id, &members);
    let left = members.iter().zip(results.iter().flatten());
    let left = left.map(|(&(member_id, group_instance_id), result)| LeftMember {
        member_id,
        group_instance_id,
        error_code: result.map_err(code_of_fault).code(),
    });
    let mut response = LeaveGroupResponse::of(left.collect(), context.call.version);
    if let Err(error) = &results {
        response.error_code = code_of(error);
    }
    context.answer(&response)
}

pub(super) fn describe_groups(
    request: &DescribeGroupsRequest<'_>,
    context: &mut Context<'_>,
) -> Step {
    let (version, with_operations) = (context.call.version, request.include_authorized_operations);
    let ids = owned_ids(&request.groups);
    context.caller.observe_use(&request.groups);
    context.list_each::<DescribeGroupsResponse<'_>, _>(ids, move |id, context, row| {
        let found = context.caller.describe_group(&id);
        let members = found.iter().flat_map(|group| &group.members);
        let hosts: Vec<_> = members.map(|member| client_host(&member.host)).collect();
        row.write(&match &found {
            Ok(group) => DescribedGroup {
                authorized_operations: context.operations(
                    with_operations && (version < 6 || group.state != GroupState::Dead),
                    Resource::Group(id.as_bytes()),
                ),
                ..described(&id, group, &hosts, version)
            },
            Err(error) => DescribedGroup {
                group_id: &id,
                error_code: code_of(error),
                ..DescribedGroup::default()
            },
        });
    })
}

pub(super) fn list_groups(request: &ListGroupsRequest<'_>, context: &mut Context<'_>) -> Step {
    let [has_state, has_type] = [&request.states_filter, &request.types_filter].map(|filter| {
        let wanted = filter.iter().map(|word| word.to_ascii_lowercase());
        let wanted: HashSet<_> = wanted.collect();
        move |word: &str| wanted.is_empty() || wanted.contains(&word.to_ascii_lowercase())
    });
    let mut listing = Listing::default();
    context.in_slices(move |context| {
        let (caller, first) = (&context.caller, listing.next.clone());
        let scanned = listing.scan(
            caller.kafka_groups_from(&first),
            || caller.group_count(),
            context.work,
            |id, group, out| {
                if let Some(group) = listed(id, &group)
                    && has_state(group.group_state)
                    && has_type(group.group_type)
                {
                    encode_element::<ListGroupsResponse<'_>>(&group, context.call.version, out);
                }
            },
        );
        scanned.map_break(|()| context.answer_list(&ListGroupsResponse::default(), &listing))
    })
}

fn listed<'a>(id: &'a [u8], group: &GroupSummary<'a>) -> Option<ListedGroup<'a>> {
    let kind = match group.kind {
        GroupKind::Simple | GroupKind::Line => GroupKind::Classic,
        kind => kind,
    };
    Some(ListedGroup {
        group_id: std::str::from_utf8(id).ok()?,
        protocol_type: group.protocol_type,
        group_state: state_name(kind, group.state),
        group_type: kind.name(),
    })
}

pub(super) fn delete_groups(request: &DeleteGroupsRequest<'_>, context: &mut Context<'_>) -> Step {
    context.each_then(
        owned_ids(&request.groups_names).into_iter(),
        |id, context| (context.caller.delete_group(&id).code(), id),
        |results, context| sync_deletions(results.iter_mut().map(|(code, _)| code), context),
        |results, context| {
            let results = results.iter().map(|(code, id)| DeletableGroupResult {
                group_id: id,
                error_code: *code,
            });
            context.answer(&DeleteGroupsResponse {
                results: results.collect(),
                ..DeleteGroupsResponse::default()
            })
        },
    )
}

/// A member's host in Kafka's form, which is Java's: with a leading `/`.
pub(super) fn client_host(host: &str) -> String {
    format!("/{}", host.trim_matches(['[', ']']))
}

impl MemberRequest {
    #[expect(clippy::unnecessary_box_returns, reason = "a pending request is boxed")]
    fn new(group: &str, sync: Option<[Option<String>; 2]>) -> Box<Self> {
        let group = group.into();
        Box::new(Self { group, sync })
    }

    /// Responds if the group has decided; otherwise the request waits.
    fn respond(
        self: Box<Self>,
        result: &Result<Option<MemberAnswer>, RequestError>,
        context: &mut Context<'_>,
    ) -> Step {
        let (error_code, member_id) = match result {
            Ok(None) => return Step::Continue(self, Event::Wakeup),
            Ok(Some(MemberAnswer::Joined(Ok(joined)))) => {
                return context.answer(&joined_response(joined));
            }
            Ok(Some(MemberAnswer::Synced(result))) => {
                if result.is_err() {
                    note_group(&self.group);
                }
                let [kind, protocol] = self.sync.unwrap_or_default();
                return context.answer(&SyncGroupResponse {
                    error_code: result
                        .as_ref()
                        .map_err(|fault| code_of_fault(*fault))
                        .code(),
                    protocol_type: kind.as_deref(),
                    protocol_name: protocol.as_deref(),
                    assignment: result.as_deref().unwrap_or_default(),
                    ..SyncGroupResponse::default()
                });
            }
            Ok(Some(MemberAnswer::Joined(Err(JoinRefusal { fault, member })))) => {
                (code_of_fault(*fault), &**member)
            }
            Err(error) => (code_of(error), ""),
        };
        note_group(&self.group);
        if self.sync.is_some() {
            return context.answer(&SyncGroupResponse {
                error_code,
                ..SyncGroupResponse::default()
            });
        }
        context.answer(&JoinGroupResponse {
            error_code,
            member_id,
            protocol_name: Some(""),
            ..JoinGroupResponse::default()
        })
    }
}

/// Names the group of an error: after a wait the request is gone, and the response has no such field.
fn note_group(group: &str) {
    outcome::note(|notes| notes.response.group = Some(outcome::name(group)));
}

impl Pending<Client> for MemberRequest {
    fn poll(self: Box<Self>, context: &mut Context<'_>) -> Step {
        self.respond(&Ok(context.caller.own_connection().poll_member()), context)
    }

    fn reauthorize(&self, caller: &mut Caller<'_>) -> Result<(), RequestError> {
        caller.check(Operation::Read, Resource::Group(self.group.as_bytes()))
    }

    fn fail(self: Box<Self>, error: RequestError, context: &mut Context<'_>) -> Step {
        self.respond(&Err(error), context)
    }
}

fn joined_response(joined: &Joined) -> JoinGroupResponse<'_> {
    let members = joined.members.iter().map(|member| JoinGroupMember {
        member_id: &member.id,
        group_instance_id: member.instance.as_deref(),
        metadata: &member.metadata,
    });
    JoinGroupResponse {
        generation_id: joined.generation,
        protocol_type: Some(&joined.kind),
        protocol_name: Some(&joined.protocol),
        leader: &joined.leader,
        skip_assignment: joined.skip_assignment,
        member_id: &joined.member,
        members: members.collect(),
        ..JoinGroupResponse::default()
    }
}

fn described<'a>(
    group_id: &'a str,
    group: &'a GroupDescription,
    hosts: &'a [String],
    version: i16,
) -> DescribedGroup<'a> {
    // During a rebalance the protocol is undecided, and the assignments are those of the previous generation.
    let is_stable = group.state == GroupState::Stable;
    let is_missing = group.state == GroupState::Dead && version >= 6;
    let members = zip(&group.members, hosts).map(|(member, client_host)| DescribedMember {
        member_id: &member.id,
        group_instance_id: member.instance.as_deref(),
        client_id: &member.client,
        client_host,
        member_metadata: if is_stable { &member.metadata } else { &[] },
        member_assignment: &member.assignment,
    });
    DescribedGroup {
        error_code: if is_missing {
            ErrorCode::GROUP_ID_NOT_FOUND
        } else {
            ErrorCode::NONE
        },
        error_message: is_missing.then_some("there is no classic group with this id"),
        group_id,
        group_state: state_name(GroupKind::Classic, group.state),
        protocol_type: &group.kind,
        protocol_data: if is_stable { &group.protocol } else { "" },
        members: members.collect(),
        ..DescribedGroup::default()
    }
}

/// Kafka's word for a group's state.
pub(super) fn state_name(kind: GroupKind, state: GroupState) -> &'static str {
    match state {
        GroupState::Empty => "Empty",
        GroupState::Joining if kind == GroupKind::Consumer => "Assigning",
        GroupState::Assigning if kind == GroupKind::Consumer => "Reconciling",
        GroupState::Joining => "PreparingRebalance",
        GroupState::Assigning => "CompletingRebalance",
        GroupState::Stable => "Stable",
        GroupState::Dead => "Dead",
    }
}
