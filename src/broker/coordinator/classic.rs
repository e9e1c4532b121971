//! The requests of group members that assign partitions among themselves: join, sync, heartbeat, leave.

#![forbid(unsafe_code)]

use std::rc::Rc;

use crate::api::{
    ConnectionId, GroupFault, GroupKind, Join, JoinRefusal, Joined, MemberAnswer, Membership, Now,
};
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::NAME_BYTES_MAX;
use crate::fs::Fs;

impl<F: Fs> Coordinator<'_, F> {
    /// A client joins a group. `None`: the answer comes with `Broker::take_member_answers`.
    pub(in crate::broker) fn join_group(
        &mut self,
        connection: ConnectionId,
        join: &Join<'_>,
        now: Now,
    ) -> Option<Result<Joined, JoinRefusal>> {
        self.store.last_heard = now.mono;
        self.note_member(join.group, now);
        if self
            .groups
            .check_kind(join.group.as_bytes(), GroupKind::Classic)
            .is_err()
        {
            return Some(Err(JoinRefusal {
                fault: GroupFault::InconsistentProtocol,
                member: join.member.into(),
            }));
        }
        let result = self.groups.classic.join(connection, join, now.mono);
        if self.groups.classic.has_members(join.group) {
            self.groups.drop_empty_metadata(join.group.as_bytes());
        }
        result
    }

    /// A member asks for its share; the leader says what everybody gets. `None` as for `Broker::join_group`.
    pub(in crate::broker) fn sync_group(
        &mut self,
        connection: ConnectionId,
        membership: &Membership<'_>,
        said: (Option<&str>, Option<&str>),
        assignments: &[(&str, &[u8])],
        now: Now,
    ) -> Option<Result<Rc<[u8]>, GroupFault>> {
        self.store.last_heard = now.mono;
        self.groups
            .classic
            .sync(connection, membership, said, assignments, now.mono)
    }

    /// Answers to joins and syncs that are known now.
    pub(in crate::broker) fn take_member_answers(&mut self) -> Vec<(ConnectionId, MemberAnswer)> {
        self.groups.classic.take_answers()
    }

    /// A member is alive.
    ///
    /// # Errors
    /// `Rebalancing` where it is to join again; else it is no member, or not of this generation.
    pub(in crate::broker) fn heartbeat(
        &mut self,
        membership: &Membership<'_>,
        now: Now,
    ) -> Result<(), GroupFault> {
        self.note_member(membership.group, now);
        self.groups.classic.heartbeat(membership, now.mono)
    }

    /// Members leave, each named by its id, by its instance, or by both.
    pub(in crate::broker) fn leave_group(
        &mut self,
        group: &str,
        members: &[(&str, Option<&str>)],
        now: Now,
    ) -> Vec<Result<(), GroupFault>> {
        self.note_member(group, now);
        if self.groups.heartbeat.contains(group) {
            return members
                .iter()
                .map(|&member| self.groups.heartbeat.remove_member(group, member, now.mono))
                .collect();
        }
        self.groups.classic.leave(group, members, now.mono)
    }

    /// A group's committed offsets are kept for `offsets.retention.minutes` from here on.
    fn note_member(&mut self, group: &str, now: Now) {
        let committed = &mut self.groups.committed;
        committed.note_use(group.as_bytes(), now.wall_ms);
    }

    /// Whether a client may commit offsets of the group.
    ///
    /// # Errors
    /// Why not.
    pub(in crate::broker) fn check_commit(
        &mut self,
        membership: &Membership<'_>,
        now: Now,
    ) -> Result<(), GroupFault> {
        if self.groups.as_share(membership.group.as_bytes()).is_some() {
            return Err(GroupFault::UnknownGroup);
        }
        if self.groups.live_kind(membership.group.as_bytes()) == Some(GroupKind::Line) {
            return Err(GroupFault::UnknownMember);
        }
        // Earlier releases stored longer names, which stay usable.
        if membership.group.len() > NAME_BYTES_MAX
            && self.groups.is_unknown(membership.group.as_bytes())
        {
            return Err(GroupFault::InvalidGroup);
        }
        let checked = self.groups.heartbeat.check_epoch(membership);
        checked.unwrap_or_else(|| self.groups.classic.check_commit(membership, now.mono))
    }
}
