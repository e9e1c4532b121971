//! `JoinGroup` and `SyncGroup`, and the limit on the memory that they make a group keep.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use super::consumer_protocol::for_each_assigned;
use super::group::Group;
use super::members::{Member, Parked, join_bytes};
use super::{Classic, SESSION_MIN};
use super::{ParkedMember, SyncProtocol};
use crate::api::limits::{CLASSIC_GROUP_BYTES, CLASSIC_MEMBERS};
use crate::api::{
    ConnectionId, GroupFault, GroupState, Join, JoinRefusal, Joined, MemberAnswer, Membership,
};
use crate::configs::GROUP_NAME_BYTES_MAX;
use crate::groups::state::events::LeaveReason;

/// Estimated overhead of an assigned partition.
const ENTRY_BYTES: usize = 64;

/// Estimated overhead of an assigned topic.
const STRUCT_BYTES: usize = 384;

/// Estimated overhead of the index of members, unless the group is idle.
const INDEX_BYTES: usize = 700;

/// Estimated overhead of a group, mostly the first nodes of its trees.
const GROUP_BYTES: usize = 3500;

impl Classic {
    /// A client joins a group. `None`: the answer comes through [`Classic::take_answers`].
    pub(in crate::groups) fn join(
        &mut self,
        connection: ConnectionId,
        join: &Join<'_>,
        mono: Duration,
    ) -> Option<Result<Joined, JoinRefusal>> {
        let result = self.admit(connection, join, mono);
        self.schedule(join.group);
        result.transpose()
    }

    /// A client that gets no response for a whole session may abandon its member id and join as a new member, as librdkafka does.
    /// So if a new member joins soon after such an absence of the broker, members with its client id and host have only the shortest
    /// session for their next heartbeat.
    pub(in crate::groups) fn shorten_abandoned_sessions(
        &mut self,
        join: &Join<'_>,
        absence: Duration,
        absence_end: Duration,
        mono: Duration,
    ) {
        let elapsed = mono.saturating_sub(absence_end);
        // The last heartbeat came up to a third of the session before the absence.
        let may_have_ended = |session: Duration| elapsed < session && absence >= session / 3 * 2;
        if join.member.is_empty()
            && join.instance.is_none()
            && may_have_ended(join.session)
            && let Some(group) = self.groups.get_mut(join.group)
        {
            group.members.update_all(|_, member| {
                let is_same_client = *member.client == *join.client && *member.host == *join.host;
                if is_same_client && member.instance.is_none() && may_have_ended(member.session) {
                    member.expires = member.expires.min(mono + SESSION_MIN);
                }
            });
            self.schedule(join.group);
        }
    }

    /// The joined generation, or `None` where the request is parked.
    fn admit(
        &mut self,
        connection: ConnectionId,
        join: &Join<'_>,
        mono: Duration,
    ) -> Result<Option<Joined>, JoinRefusal> {
        let refused = |fault| JoinRefusal {
            fault,
            member: join.member.into(),
        };
        self.check_join(join).map_err(refused)?;
        self.check_join_room(join).map_err(refused)?;
        if !self.groups.contains_key(join.group) {
            if !join.member.is_empty() {
                return Err(refused(GroupFault::UnknownMember));
            }
            let name = join.group.into();
            self.groups.insert(name, Group::new(join.group, "", mono));
        }
        let is_full = self.members >= CLASSIC_MEMBERS.max;
        let new_id = self.new_id(join.instance.unwrap_or(join.client));
        let Some(group) = self.groups.get_mut(join.group) else {
            return Err(refused(GroupFault::UnknownGroup));
        };
        if !group.supports(join.kind, &join.protocols) {
            return Err(refused(GroupFault::InconsistentProtocol));
        }
        let delayed_until = mono.saturating_add(self.initial_delay);
        let (id, current) = if group.members.remove_pending(join.member) {
            let id: Rc<str> = join.member.into();
            group.add(&id, self.ids, join, mono, delayed_until);
            (id, None)
        } else if !join.member.is_empty() {
            let id = group.resolve(join.member, join.instance).map_err(refused)?;
            let current = group.join_again(&id, join, mono);
            (id, current)
        } else if let Some(before) = join.instance.and_then(|id| group.members.of_instance(id)) {
            let current = group.replace(&before, &new_id, join, mono);
            (new_id, current)
        } else if is_full {
            CLASSIC_MEMBERS.note_refusal();
            return Err(refused(GroupFault::Full));
        } else if join.asks_for_id && join.instance.is_none() {
            let until = mono.saturating_add(join.session);
            group.members.add_pending(Rc::clone(&new_id), until);
            return Err(JoinRefusal {
                fault: GroupFault::IdRequired,
                member: new_id,
            });
        } else {
            group.add(&new_id, self.ids, join, mono, delayed_until);
            (new_id, None)
        };
        if current.is_none() {
            group.members.update(&id, |member| {
                // A client that lost its connection may ask again before the first one is seen to be gone.
                member.refuse(&id, GroupFault::UnknownMember, &mut group.answers);
                member.parked = Some(Parked::Join(connection));
            });
            let sender = ParkedMember {
                group: Rc::clone(&group.name),
                id,
            };
            self.parked.insert(connection, sender);
            group.complete_joining(false, mono);
        }
        Ok(current)
    }

    /// A member id that was never used before.
    pub(in crate::groups) fn new_id(&mut self, prefix: &str) -> Rc<str> {
        // The id must fit a Kafka string, however long the client id is.
        let prefix: String = prefix.chars().take(GROUP_NAME_BYTES_MAX).collect();
        self.ids += 1;
        format!("{prefix}-{:016x}-{}", self.seed, self.ids).into()
    }

    /// A member asks for its share; the leader says what everybody gets. `None`: the answer comes through [`Classic::take_answers`].
    pub(in crate::groups) fn sync(
        &mut self,
        connection: ConnectionId,
        membership: &Membership<'_>,
        protocol: SyncProtocol<'_>,
        assignments: &[(&str, &[u8])],
        mono: Duration,
    ) -> Result<Option<Rc<[u8]>>, GroupFault> {
        self.check_sync_room(membership.group, assignments)?;
        let group = self.groups.get_mut(membership.group);
        let group = group.ok_or(GroupFault::UnknownMember)?;
        let id = group.renew(membership, mono)?;
        let is_other = |expected: Option<&str>, known: &str| expected.is_some_and(|it| it != known);
        if is_other(protocol.kind, &group.kind) || is_other(protocol.name, &group.protocol) {
            return Err(GroupFault::InconsistentProtocol);
        }
        match group.state {
            GroupState::Joining => return Err(GroupFault::Rebalancing),
            GroupState::Empty | GroupState::Dead => return Err(GroupFault::UnknownMember),
            GroupState::Stable => {
                let assignment = group.members.update(&id, |member| {
                    member.has_synced = true;
                    Rc::clone(&member.assignment)
                });
                return assignment.map(Some).ok_or(GroupFault::UnknownMember);
            }
            GroupState::Assigning => {}
        }
        group.members.update(&id, |member| {
            member.has_synced = true;
            member.refuse(&id, GroupFault::Rebalancing, &mut group.answers);
            member.parked = Some(Parked::Sync(connection));
        });
        let sender = ParkedMember {
            group: Rc::clone(&group.name),
            id,
        };
        self.parked.insert(connection, sender);
        if *group.leader == *membership.member {
            let shares: HashMap<&str, &[u8]> = assignments.iter().copied().collect();
            group.members.update_all(|id, member| {
                let share = shares.get(id).copied();
                member.assignment = share.unwrap_or_default().into();
                if let Some(Parked::Sync(connection)) = member.parked {
                    member.parked = None;
                    member.renew(mono);
                    let share = Rc::clone(&member.assignment);
                    group
                        .answers
                        .push((connection, MemberAnswer::Synced(Ok(share))));
                }
            });
            group.state = GroupState::Stable;
            group.index_owners();
        }
        self.schedule(membership.group);
        Ok(None)
    }

    /// Whether a group may have that name, and a member that session.
    pub(in crate::groups::state) fn check_join(&self, join: &Join<'_>) -> Result<(), GroupFault> {
        if join.group.is_empty() || join.group.len() > GROUP_NAME_BYTES_MAX {
            return Err(GroupFault::InvalidGroup);
        }
        if !self.session_timeouts.allows(join.session) {
            return Err(GroupFault::InvalidSession);
        }
        Ok(())
    }

    fn check_join_room(&self, join: &Join<'_>) -> Result<(), GroupFault> {
        let group = self.groups.get(join.group);
        let member = group.and_then(|group| {
            group
                .members
                .get(&group.resolve(join.member, join.instance).ok()?)
        });
        let new = join_bytes(join.client, join.instance, join.protocols.iter().copied());
        self.check_room(member.map_or(0, Member::join_bytes), new)
    }

    fn check_sync_room(&self, name: &str, assignments: &[(&str, &[u8])]) -> Result<(), GroupFault> {
        let mut new = 0;
        for (_, assignment) in assignments {
            new += assignment.len();
            let mut last = None;
            for_each_assigned(assignment, |topic, _| {
                new += ENTRY_BYTES + STRUCT_BYTES * usize::from(last.replace(topic) != Some(topic));
            });
        }
        self.check_room(
            self.groups.get(name).map_or(0, Group::assignment_bytes),
            new,
        )
    }

    /// Whether `old` bytes may be replaced with `new` bytes. What does not grow is always accepted.
    fn check_room(&self, old: usize, new: usize) -> Result<(), GroupFault> {
        if new > old && self.bytes + (new - old) > CLASSIC_GROUP_BYTES.max {
            CLASSIC_GROUP_BYTES.note_refusal();
            return Err(GroupFault::Full);
        }
        Ok(())
    }
}

impl Group {
    /// Adds a member; the others must rejoin. A group that was empty waits for more members until `delayed_until`.
    fn add(
        &mut self,
        id: &Rc<str>,
        number: u64,
        join: &Join<'_>,
        mono: Duration,
        delayed_until: Duration,
    ) {
        if self.state == GroupState::Empty || self.delayed_until.is_some() {
            self.delayed_until = Some(delayed_until);
        }
        if self.members.is_empty() {
            self.kind = join.kind.into();
        }
        let mut member = Member {
            number,
            instance: join.instance.map(Rc::from),
            is_new: true,
            ..Member::default()
        };
        member.update(join, mono);
        self.members.insert(Rc::clone(id), member);
        self.events.joined(self.name.as_bytes(), id, join.host);
        if self.state != GroupState::Joining {
            self.begin_joining("a member joined", mono);
        }
    }

    /// A member joins again. Where the generation stands and nothing is new, it is told that generation.
    fn join_again(&mut self, id: &Rc<str>, join: &Join<'_>, mono: Duration) -> Option<Joined> {
        let is_leader = *id == self.leader;
        let mut member = self.members.take(id)?;
        let is_same = member.has_same_protocols(join);
        member.update(join, mono);
        self.members.insert(Rc::clone(id), member);
        match self.state {
            GroupState::Stable if is_same && !is_leader => return Some(self.joined(id)),
            GroupState::Assigning if is_same => return Some(self.joined(id)),
            GroupState::Joining => {}
            _ if is_same => self.begin_joining("the leader rejoined", mono),
            _ => self.begin_joining("a member changed its metadata", mono),
        }
        None
    }

    /// A client with the instance name of a member takes that member's place, under a new id. Where the group is stable and shares as before,
    /// nobody else is disturbed, and the client is told the generation.
    fn replace(
        &mut self,
        before: &Rc<str>,
        id: &Rc<str>,
        join: &Join<'_>,
        mono: Duration,
    ) -> Option<Joined> {
        let mut member = self.members.take(before)?;
        member.refuse(before, GroupFault::Fenced, &mut self.answers);
        let names = member.protocols.iter().map(|(name, _)| &**name);
        let votes_as_before = names.eq(join.protocols.iter().map(|(name, _)| *name));
        self.rename_owner(&member.assignment, before, id);
        let host = Rc::clone(&member.host);
        member.update(join, mono);
        self.members.insert(Rc::clone(id), member);
        self.events
            .left(self.name.as_bytes(), before, &host, LeaveReason::Replaced);
        self.events.joined(self.name.as_bytes(), id, join.host);
        let was_leader = self.leader == *before;
        if was_leader {
            self.leader = Rc::clone(id);
        }
        if self.state == GroupState::Stable
            && (votes_as_before || self.choose_protocol() == self.protocol)
        {
            let mut joined = self.joined(id);
            if was_leader {
                joined.skip_assignment = join.knows_skip;
                if !join.knows_skip {
                    // An older client would assign anew if it were told that it leads.
                    joined.leader = Rc::clone(before);
                    joined.members.clear();
                }
            }
            return Some(joined);
        }
        if self.state != GroupState::Joining {
            self.begin_joining("a static member rejoined", mono);
        }
        None
    }

    pub(super) fn bytes(&self) -> usize {
        let index = if self.is_idle() { 0 } else { INDEX_BYTES };
        let members = index + self.members.join_bytes() + self.assignment_bytes();
        GROUP_BYTES + self.name.len() + 2 * self.kind.len() + members
    }

    fn assignment_bytes(&self) -> usize {
        self.members.assignment_bytes() + self.owners_bytes
    }

    pub(super) fn count_owners(&mut self) {
        let topics = self.owners.values();
        let topics = topics.map(|owners| STRUCT_BYTES + owners.len() * ENTRY_BYTES);
        self.owners_bytes = topics.sum();
    }
}

impl Member {
    /// Whether it says what it said before.
    fn has_same_protocols(&self, join: &Join<'_>) -> bool {
        let known = self
            .protocols
            .iter()
            .map(|(name, metadata)| (&**name, &**metadata));
        known.eq(join.protocols.iter().copied())
    }

    fn update(&mut self, join: &Join<'_>, mono: Duration) {
        let protocols = join.protocols.iter();
        self.protocols = protocols
            .map(|&(name, metadata)| (name.into(), metadata.into()))
            .collect();
        self.client = join.client.into();
        self.host = join.host.into();
        self.session = join.session;
        self.rebalance = join.rebalance;
        self.renew(mono);
    }
}
