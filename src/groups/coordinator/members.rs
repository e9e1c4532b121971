//! The requests of the members of Kafka groups, and their timeouts.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::Coordinator;
use crate::api::{
    ConnectionId, GroupFault, GroupKind, Heartbeat, HeartbeatFault, HeartbeatReply, Join,
    JoinRefusal, Joined, MemberAnswer, Membership, Now, RequestError,
};
use crate::configs::GROUP_NAME_BYTES_MAX;
use crate::groups::state::classic::SyncProtocol;
use crate::groups::state::heartbeat::{Catalog, validate};
use crate::store::LongAbsence;

impl Coordinator<'_> {
    /// A client joins a group, and must not be assigned a `hidden` topic. `None`: the answer comes
    /// with `take_member_answers`.
    pub(crate) fn join_group(
        &mut self,
        connection: ConnectionId,
        join: &Join<'_>,
        hidden: &BTreeSet<String>,
        viewer: Option<u64>,
        last_absence: Option<LongAbsence>,
        now: Now,
    ) -> Option<Result<Joined, JoinRefusal>> {
        self.store.note_request(now.mono);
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
        self.groups
            .note_joining(join.group.as_bytes(), GroupKind::Classic);
        self.groups.downgrade(join.group, now.mono);
        if self.groups.heartbeat.has_members(join.group) {
            let catalog = Catalog {
                topics: self.store.topics(),
                hidden,
                viewer,
            };
            let result = self.groups.join_consumer_group(join, &catalog, now.mono);
            self.note_membership(join.group, now.wall_ms);
            return Some(result);
        }
        if let Some(LongAbsence { length, end }) = last_absence {
            self.groups
                .classic
                .shorten_abandoned_sessions(join, length, end, now.mono);
        }
        let result = self.groups.classic.join(connection, join, now.mono);
        if self.groups.classic.has_members(join.group) {
            self.groups.drop_empty_metadata(join.group.as_bytes());
        }
        self.note_membership(join.group, now.wall_ms);
        result
    }

    /// A member asks for its share; the leader says what everybody gets. `None` as for [`Self::join_group`].
    pub(crate) fn sync_group(
        &mut self,
        connection: ConnectionId,
        membership: &Membership<'_>,
        protocol: SyncProtocol<'_>,
        assignments: &[(&str, &[u8])],
        now: Now,
    ) -> Option<Result<Rc<[u8]>, GroupFault>> {
        self.store.note_request(now.mono);
        if self.groups.heartbeat.contains(membership.group) {
            return Some(
                self.groups
                    .heartbeat
                    .classic_sync(membership, protocol, now.mono),
            );
        }
        self.groups
            .classic
            .sync(connection, membership, protocol, assignments, now.mono)
            .transpose()
    }

    /// Answers to joins and syncs that are known now.
    pub(crate) fn take_member_answers(&mut self) -> Vec<(ConnectionId, MemberAnswer)> {
        self.groups.classic.take_answers()
    }

    /// A member is alive.
    ///
    /// # Errors
    /// `Rebalancing` where it is to join again; else it is no member, or not of this generation.
    pub(crate) fn heartbeat(
        &mut self,
        membership: &Membership<'_>,
        now: Now,
    ) -> Result<(), GroupFault> {
        self.note_member(membership.group, now);
        self.groups.downgrade(membership.group, now.mono);
        if self.groups.heartbeat.contains(membership.group) {
            return self
                .groups
                .heartbeat
                .classic_heartbeat(membership, now.mono);
        }
        self.groups.classic.heartbeat(membership, now.mono)
    }

    /// Members leave, each named by its id, by its instance, or by both.
    pub(crate) fn leave_group(
        &mut self,
        group: &str,
        members: &[(&str, Option<&str>)],
        now: Now,
    ) -> Vec<Result<(), GroupFault>> {
        self.note_member(group, now);
        self.note_membership(group, now.wall_ms);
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

    /// A Kafka member has joined, has changed its subscription, or is about to leave.
    pub(super) fn note_membership(&mut self, group: &str, wall_ms: i64) {
        let topics = self.store.topics();
        let exists = |name: &str| topics.find(name.as_bytes()).is_some();
        self.groups.note_membership(group, &exists, wall_ms);
    }

    /// Whether a client may commit offsets of the group.
    ///
    /// # Errors
    /// Why not.
    pub(crate) fn check_commit(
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
        if membership.group.len() > GROUP_NAME_BYTES_MAX
            && self.groups.is_unknown(membership.group.as_bytes())
        {
            return Err(GroupFault::InvalidGroup);
        }
        let checked = self.groups.heartbeat.check_epoch(membership);
        checked.unwrap_or_else(|| self.groups.classic.check_commit(membership, now.mono))
    }

    /// `ConsumerGroupHeartbeat` or `ShareGroupHeartbeat`. No regex matches a `hidden` topic.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        request: Heartbeat<'_>,
        hidden: &BTreeSet<String>,
        viewer: Option<u64>,
        now: Now,
    ) -> Result<HeartbeatReply, RequestError> {
        validate(&request)?;
        self.queries().check_members()?;
        let (group, is_join) = (request.group.as_bytes(), request.epoch == Heartbeat::JOIN);
        self.groups
            .check_kind(group, GroupKind::of_heartbeat(request.is_share))
            .map_err(|message| RequestError::new(HeartbeatFault::OtherKind, message))?;
        if is_join {
            self.groups
                .note_joining(group, GroupKind::of_heartbeat(request.is_share));
        } else if request.epoch < Heartbeat::JOIN {
            self.note_membership(request.group, now.wall_ms);
        }
        let new_id = request
            .member
            .is_empty()
            .then(|| self.groups.classic.new_id(request.client));
        let request = Heartbeat {
            member: new_id.as_deref().unwrap_or(request.member),
            ..request
        };
        let catalog = Catalog {
            topics: self.store.topics(),
            hidden,
            viewer,
        };
        let groups = &mut *self.groups;
        if is_join {
            groups.upgrade(&request, catalog.topics, now.mono)?;
        }
        let reply = groups
            .heartbeat
            .heartbeat(&request, &catalog, &groups.configs, now.mono)?;
        groups.committed.note_use(group, now.wall_ms);
        if request.epoch == Heartbeat::LEAVE {
            groups.downgrade(request.group, now.mono);
        }
        if request.topics.is_some() || request.regex.is_some() {
            self.note_membership(request.group, now.wall_ms);
        }
        if is_join {
            self.groups.drop_empty_metadata(group);
            if request.is_share {
                self.cancel_share_fetch(request.group, request.member);
            }
        }
        Ok(reply)
    }

    /// Whether a member of a consumer group may commit with an older epoch: it has held these partitions since then.
    pub(crate) fn has_held_all<'p>(
        &self,
        membership: &Membership<'_>,
        mut partitions: impl Iterator<Item = (&'p str, u32)>,
    ) -> bool {
        let groups = &self.groups.heartbeat;
        groups.contains(membership.group)
            && partitions.all(|(topic, number)| {
                // A deleted topic gets its own error.
                let topic = self.store.logs().find_topic(topic.as_bytes()).ok();
                topic.is_none_or(|(_, topic)| groups.has_held(membership, (topic.uuid, number)))
            })
    }
}
