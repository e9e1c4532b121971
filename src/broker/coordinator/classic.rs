//! The requests of group members that assign partitions among themselves: join, sync, heartbeat, leave.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::rc::Rc;

use super::kind::GroupKind;
use crate::api::{
    ConnectionId, GroupDescription, GroupFault, GroupInfo, GroupState, Join, JoinRefusal, Joined,
    MemberAnswer, Membership, Now,
};
use crate::broker::Broker;
use crate::fs::Fs;

impl<F: Fs> Broker<F> {
    /// A client joins a group. `None`: the answer comes with [`Broker::take_member_answers`].
    pub fn join_group(
        &mut self,
        connection: ConnectionId,
        join: &Join<'_>,
        now: Now,
    ) -> Option<Result<Joined, JoinRefusal>> {
        self.last_heard = now.mono;
        self.note_member(join.group, now);
        if self.live_kind(join.group.as_bytes()) == Some(GroupKind::Line) {
            // The broker shares the partitions of a group that CONSUMEs.
            return Some(Err(JoinRefusal {
                fault: GroupFault::InconsistentProtocol,
                member: join.member.into(),
            }));
        }
        self.classic.join(connection, join, now.mono)
    }

    /// A member asks for its share; the leader says what everybody gets. `None` as for [`Broker::join_group`].
    pub fn sync_group(
        &mut self,
        connection: ConnectionId,
        membership: &Membership<'_>,
        said: (Option<&str>, Option<&str>),
        assignments: &[(&str, &[u8])],
        now: Now,
    ) -> Option<Result<Rc<[u8]>, GroupFault>> {
        self.last_heard = now.mono;
        self.classic
            .sync(connection, membership, said, assignments, now.mono)
    }

    /// Answers to joins and syncs that are known now.
    pub fn take_member_answers(&mut self) -> Vec<(ConnectionId, MemberAnswer)> {
        self.classic.take_answers()
    }

    /// A member is alive.
    ///
    /// # Errors
    /// `Rebalancing` where it is to join again; else it is no member, or not of this generation.
    pub fn heartbeat(&mut self, membership: &Membership<'_>, now: Now) -> Result<(), GroupFault> {
        self.note_member(membership.group, now);
        self.classic.heartbeat(membership, now.mono)
    }

    /// Members leave, each named by its id, by its instance, or by both.
    pub fn leave_group(
        &mut self,
        group: &str,
        members: &[(&str, Option<&str>)],
        now: Now,
    ) -> Vec<Result<(), GroupFault>> {
        self.note_member(group, now);
        self.classic.leave(group, members, now.mono)
    }

    /// A group's committed offsets are kept for `offsets.retention.minutes` from here on.
    fn note_member(&mut self, group: &str, now: Now) {
        let committed = &mut self.groups.committed;
        committed.note_use(group.as_bytes(), now.wall_ms);
    }

    /// A group, whether it has members of either kind, offsets alone, or nothing.
    #[must_use]
    pub fn describe_group(&self, group: &str) -> GroupDescription {
        let empty = |state| GroupDescription {
            state,
            kind: "".into(),
            protocol: "".into(),
            members: Vec::new(),
        };
        if let Some(described) = self.classic.describe(group) {
            return described;
        }
        if self.live_kind(group.as_bytes()) == Some(GroupKind::Line) {
            return empty(GroupState::Stable);
        }
        if self.groups.is_unknown(group.as_bytes()) {
            return empty(GroupState::Dead);
        }
        empty(GroupState::Empty)
    }

    /// GROUPS: those of both kinds.
    pub(in crate::broker) fn all_groups(&self) -> Vec<GroupInfo> {
        let mut groups: BTreeMap<Box<[u8]>, GroupInfo> = BTreeMap::new();
        for info in self.groups.list() {
            groups.insert(info.group.clone(), info);
        }
        for (name, ..) in self.classic.list() {
            let name: Box<[u8]> = name.as_bytes().into();
            let info = groups.entry(name.clone()).or_insert(GroupInfo {
                group: name,
                members: 0,
                topics: 0,
            });
            let text = std::str::from_utf8(&info.group).unwrap_or_default();
            let members = self.classic.members_of(text);
            info.members += u64::try_from(members).unwrap_or(u64::MAX);
        }
        groups.into_values().collect()
    }

    /// Every group whose name is text: name, kind, state.
    #[must_use]
    pub fn list_groups(&self) -> Vec<(String, String, GroupState)> {
        let classic = self.classic.list();
        let mut listed: Vec<(String, String, GroupState)> = classic
            .map(|(name, kind, state)| (name.to_string(), kind.to_string(), state))
            .collect();
        for group in self.groups.list() {
            let Ok(name) = std::str::from_utf8(&group.group) else {
                continue;
            };
            if self.classic.describe(name).is_none() {
                let state = match group.members {
                    0 => GroupState::Empty,
                    _ => GroupState::Stable,
                };
                listed.push((name.to_owned(), String::new(), state));
            }
        }
        listed
    }

    /// Whether a group may be changed from outside: it is there, and nobody is in it.
    ///
    /// # Errors
    /// Why not.
    pub fn check_group(&self, group: &str) -> Result<(), GroupFault> {
        match self.describe_group(group).state {
            GroupState::Dead => Err(GroupFault::UnknownGroup),
            GroupState::Empty => Ok(()),
            GroupState::Joining | GroupState::Assigning | GroupState::Stable => {
                Err(GroupFault::NotEmpty)
            }
        }
    }

    /// Whether a client may commit offsets of the group.
    ///
    /// # Errors
    /// Why not.
    pub fn check_commit(
        &mut self,
        membership: &Membership<'_>,
        now: Now,
    ) -> Result<(), GroupFault> {
        if self.live_kind(membership.group.as_bytes()) == Some(GroupKind::Line) {
            return Err(GroupFault::UnknownMember);
        }
        self.classic.check_commit(membership, now.mono)
    }
}
