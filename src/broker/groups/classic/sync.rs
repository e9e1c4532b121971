//! How the leader's assignment reaches the members.

#![forbid(unsafe_code)]

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use crate::api::{ConnectionId, GroupFault, GroupState, MemberAnswer, Membership};

use super::Classic;
use super::group::refuse;
use super::members::Parked;

impl Classic {
    /// A member asks for its share; the leader says what everybody gets. `None`: the answer comes through [`Classic::take_answers`].
    /// `kind` and `protocol` are what the member believes, where it says so.
    pub(in crate::broker) fn sync(
        &mut self,
        connection: ConnectionId,
        membership: &Membership<'_>,
        (kind, protocol): (Option<&str>, Option<&str>),
        assignments: &[(&str, &[u8])],
        mono: Duration,
    ) -> Option<Result<Rc<[u8]>, GroupFault>> {
        if let Err(fault) = self.check_sync_room(membership.group, assignments) {
            return Some(Err(fault));
        }
        let Some(group) = self.groups.get_mut(membership.group) else {
            return Some(Err(GroupFault::UnknownMember));
        };
        let id = match group.renew(membership, mono) {
            Ok(id) => id,
            Err(fault) => return Some(Err(fault)),
        };
        let is_other = |said: Option<&str>, known: &str| said.is_some_and(|said| said != known);
        if is_other(kind, &group.kind) || is_other(protocol, &group.protocol) {
            return Some(Err(GroupFault::InconsistentProtocol));
        }
        match group.state {
            GroupState::Joining => return Some(Err(GroupFault::Rebalancing)),
            GroupState::Empty | GroupState::Dead => return Some(Err(GroupFault::UnknownMember)),
            GroupState::Stable => {
                let assignment = group.members.update(&id, |member| {
                    member.has_synced = true;
                    Rc::clone(&member.assignment)
                });
                return Some(assignment.ok_or(GroupFault::UnknownMember));
            }
            GroupState::Assigning => {}
        }
        group.members.update(&id, |member| {
            member.has_synced = true;
            let earlier = member.parked.replace(Parked::Sync(connection));
            refuse(&id, earlier, GroupFault::Rebalancing, &mut self.answers);
        });
        self.parked.insert(connection, (Rc::clone(&group.name), id));
        if *group.leader == *membership.member {
            let shares: HashMap<&str, &[u8]> = assignments.iter().copied().collect();
            group.members.update_all(|id, member| {
                let share = shares.get(id).copied();
                member.assignment = share.unwrap_or_default().into();
                if let Some(Parked::Sync(connection)) = member.parked {
                    member.parked = None;
                    member.renew(mono);
                    let share = Rc::clone(&member.assignment);
                    self.answers
                        .push((connection, MemberAnswer::Synced(Ok(share))));
                }
            });
            group.state = GroupState::Stable;
            group.index_owners();
        }
        self.schedule(membership.group);
        None
    }
}
