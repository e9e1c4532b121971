//! Members that use the classic protocol in a consumer group, while the group changes its protocol.
//!
//! The broker acts as their leader. A `JoinGroup` is handled as a full heartbeat, and the member's epoch is its generation. `SyncGroup`
//! returns its assignment, and `Heartbeat` makes it rejoin whenever that has to change.

use std::rc::Rc;
use std::time::Duration;

use super::group::{Group, Member, MemberKey};
use super::{Catalog, HeartbeatGroups};
use crate::api::{
    Code, GroupFault, Heartbeat, HeartbeatFault, Join, Joined, Membership, PartitionSet,
};
use crate::groups::state::classic::SyncProtocol;
use crate::groups::state::classic::consumer_protocol::{
    CONSUMER, Partitions, Subscription, encode_assignment,
};
use crate::groups::state::classic::migration::{
    MigratingGroup, MigratingMember, as_millis, classic_profile,
};
use crate::groups::state::configs::GroupConfigs;
use crate::store::Topics;
use crate::util::ordered::CollectTree;

impl HeartbeatGroups {
    /// `JoinGroup`. `id` is the member's id, or a new one if it has none.
    pub(in crate::groups::state) fn classic_join(
        &mut self,
        join: &Join<'_>,
        id: &str,
        catalog: &Catalog<'_>,
        configs: &GroupConfigs,
        mono: Duration,
    ) -> Result<Joined, GroupFault> {
        let group = self.groups.get(join.group);
        let (protocol, mut subscription) =
            group.ok_or(GroupFault::UnknownMember)?.check_join(join)?;
        subscription
            .topics
            .retain(|&topic| !catalog.hidden.contains(topic));
        let request = Heartbeat {
            group: join.group,
            member: id,
            epoch: Heartbeat::JOIN,
            instance: join.instance,
            client: join.client,
            host: join.host,
            rebalance_timeout_ms: Some(as_millis(join.rebalance)),
            topics: Some(&subscription.topics),
            regex: Some(""),
            owned: Some(by_id(&subscription.owned, catalog.topics)),
            classic: Some(classic_profile(
                join.session,
                join.protocols.iter().copied(),
            )),
            ..Heartbeat::default()
        };
        let reply = self.heartbeat(&request, catalog, configs, mono);
        let reply = reply.map_err(|error| match error.code {
            Code::Heartbeat(HeartbeatFault::Full) => GroupFault::Full,
            _ => GroupFault::UnknownMember,
        })?;
        let membership = Membership {
            group: join.group,
            member: id,
            instance: join.instance,
            generation: reply.epoch,
        };
        self.renew_classic(&membership, mono, |_, _, member| {
            Ok((Some(member.rebalance_deadline(mono)), ()))
        })?;
        Ok(Joined {
            generation: reply.epoch,
            kind: CONSUMER.into(),
            protocol: protocol.into(),
            leader: "".into(),
            member: reply.member,
            members: Vec::new(),
            skip_assignment: false,
        })
    }

    /// `SyncGroup`.
    pub(in crate::groups) fn classic_sync(
        &mut self,
        membership: &Membership<'_>,
        protocol: SyncProtocol<'_>,
        mono: Duration,
    ) -> Result<Rc<[u8]>, GroupFault> {
        self.renew_classic(membership, mono, |group, key, member| {
            let supported = member.profile.classic_protocols();
            if protocol.kind.is_some_and(|kind| kind != CONSUMER)
                || protocol.name.is_some_and(|name| !supported.contains(name))
            {
                return Err(GroupFault::InconsistentProtocol);
            }
            // A member that is revoking needs its assignment to know what to give up.
            if member.epoch != group.epoch && member.revoking.is_empty() {
                return Err(GroupFault::Rebalancing);
            }
            let assignment = group.by_name(group.assignment(key));
            Ok((None, encode_assignment(&assignment).into()))
        })
    }

    /// `Heartbeat`.
    pub(in crate::groups) fn classic_heartbeat(
        &mut self,
        membership: &Membership<'_>,
        mono: Duration,
    ) -> Result<(), GroupFault> {
        self.renew_classic(membership, mono, |group, key, member| {
            if !group.must_rejoin(key, member) {
                return Ok((member.rebalance_by, Ok(())));
            }
            let deadline = member
                .rebalance_by
                .unwrap_or(member.rebalance_deadline(mono));
            Ok((Some(deadline), Err(GroupFault::Rebalancing)))
        })?
    }

    /// Checks a request's sender and renews its session. `respond` returns the new [`Member::rebalance_by`] and the response.
    fn renew_classic<T>(
        &mut self,
        membership: &Membership<'_>,
        mono: Duration,
        respond: impl FnOnce(&Group, MemberKey, &Member) -> Result<(Option<Duration>, T), GroupFault>,
    ) -> Result<T, GroupFault> {
        let group = self.groups.get_mut(membership.group);
        let group = group.ok_or(GroupFault::UnknownMember)?;
        let key = group.find(membership.member, membership.instance)?;
        let member = group.member(membership.member).ok_or(GroupFault::Fenced)?;
        let session_timeout = member
            .own_session_timeout()
            .ok_or(GroupFault::UnknownMember)?;
        if member.epoch != membership.generation {
            return Err(GroupFault::IllegalGeneration);
        }
        let (rebalance_by, response) = respond(group, key, member)?;
        if let Some(member) = group.members.get_mut(&key) {
            member.rebalance_by = rebalance_by;
        }
        group.renew(key, mono, session_timeout, &mut self.shared);
        Ok(response)
    }

    /// Whether the group has a member with this id that uses the consumer protocol.
    pub(crate) fn uses_consumer_protocol(&self, name: &str, id: &str) -> bool {
        let group = self.groups.get(name).filter(|group| !group.is_share);
        let member = group.and_then(|group| group.member(id));
        member.is_some_and(|member| member.profile.classic.is_none())
    }

    /// Adds a group of classic members, which keep their ids, their generation and their partitions.
    pub(in crate::groups::state) fn adopt_group(
        &mut self,
        name: &str,
        migrating: MigratingGroup,
        topics: &Topics,
        mono: Duration,
    ) {
        let mut group = Group::new(name, mono);
        group.epoch = group.epoch.max(migrating.generation);
        group.assignment_epoch = group.epoch;
        // What a member claims to own can be outdated, so the assignments come first.
        let members = (0..).zip(&migrating.members);
        let assigned = members.clone().map(|(key, it)| (key, &it.assigned, true));
        let owned = members.map(|(key, it)| (key, &it.owned, false));
        for (key, partitions, is_assigned) in assigned.chain(owned) {
            for partition in by_id(partitions, topics) {
                if group.ownership.is_free_for(key, partition) {
                    group.ownership.hold(key, partition, group.epoch);
                    if is_assigned {
                        group.ownership.set_target(partition, Some(key));
                    }
                }
            }
        }
        for (key, member) in (0..).zip(migrating.members) {
            let member = Member {
                id: member.id,
                epoch: group.epoch,
                previous_epoch: group.epoch,
                profile: member.profile,
                ..Member::default()
            };
            let session_timeout = member.own_session_timeout().unwrap_or_default();
            group.insert(key, member);
            group.name_held_topics(key, topics);
            group.renew(key, mono, session_timeout, &mut self.shared);
            group.store(key, &mut self.shared);
        }
        self.groups.insert(Rc::clone(&group.name), group);
    }

    /// Removes a group and returns its members, once only classic members are left and they have the same epoch.
    ///
    /// A classic group has one generation, so it would refuse the commits of a member with an older epoch.
    pub(in crate::groups::state) fn take_group(&mut self, name: &str) -> Option<MigratingGroup> {
        let group = self.groups.get_mut(name)?;
        let generation = group.members.values().next()?.epoch;
        if group.tally.classic_members.unsigned_abs() < group.members.len()
            || group.members.values().any(|it| it.epoch != generation)
        {
            return None;
        }
        let mut members = Vec::new();
        while let Some(&key) = group.members.keys().next()
            && let Some(member) = group.take(key, &mut self.shared)
        {
            let held = group.ownership.held(key).map(|(partition, _)| partition);
            members.push(MigratingMember {
                id: member.id,
                profile: member.profile,
                assigned: group.by_name(held.collect_tree()),
                owned: Partitions::new(),
            });
        }
        self.delete_empty(name);
        Some(MigratingGroup {
            generation,
            members,
        })
    }
}

impl Group {
    /// Returns the client's preferred protocol and its subscription, if it may join.
    fn check_join<'a>(&self, join: &Join<'a>) -> Result<(&'a str, Subscription<'a>), GroupFault> {
        // The classic members need a common protocol, in case the group returns to them.
        let is_common = |name: &str| {
            let supporters = self.tally.classic_protocols.get(name);
            supporters.copied().unwrap_or(0) == self.tally.classic_members
        };
        let is_consistent =
            join.kind == CONSUMER && join.protocols.iter().any(|(name, _)| is_common(name));
        let preferred = join.protocols.first().filter(|_| is_consistent);
        let (protocol, mut subscription) = preferred
            .and_then(|&(name, metadata)| Some((name, Subscription::decode(metadata)?)))
            .ok_or(GroupFault::InconsistentProtocol)?;
        if join.member.is_empty() {
            if join.asks_for_id && join.instance.is_none() {
                return Err(GroupFault::IdRequired);
            }
            subscription.owned.clear();
        } else if join.instance.is_some() || !subscription.owned.is_empty() {
            // Any other unknown id counts as one that was just given out. A removed member must learn that it lost its partitions.
            self.find(join.member, join.instance)?;
        }
        Ok((protocol, subscription))
    }

    /// Whether a join would change what a classic member holds, or its epoch.
    fn must_rejoin(&self, key: MemberKey, member: &Member) -> bool {
        if member.epoch != self.epoch || !member.revoking.is_empty() {
            return true;
        }
        // An eager member stops reading at each join, so it waits until all of its new partitions are free.
        let is_free = |partition| self.ownership.is_free_for(key, partition);
        !self.is_reconciled(key) && self.target(key).into_iter().all(is_free)
    }

    fn by_name(&self, partitions: PartitionSet) -> Partitions {
        let mut named = Partitions::new();
        for (id, number) in partitions {
            if let Some(topic) = self.topics.get(&id) {
                named.entry(Rc::clone(topic)).or_default().push(number);
            }
        }
        named
    }
}

/// Omits the partitions that do not exist.
fn by_id(partitions: &Partitions, topics: &Topics) -> PartitionSet {
    let mut found = PartitionSet::new();
    for (name, numbers) in partitions {
        if let Some(topic) = topics.named(name.as_bytes()) {
            let existing = numbers.iter().filter(|&&it| it < topic.partition_count());
            found.extend(existing.map(|&number| (topic.uuid, number)));
        }
    }
    found
}
