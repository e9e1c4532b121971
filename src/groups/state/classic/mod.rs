//! Groups whose members assign partitions among themselves: those of Kafka's clients.
//!
//! The broker brings the members together (`join`), has one of them assign (`sync`), and watches that each is alive. What the members
//! tell each other is parsed only to describe the group. State alone: it reads no log and no clock.
//!
//! A group goes from Empty or Stable to Joining (everybody is to join again), to Assigning (the leader assigns), to Stable. Each time
//! all have joined, the generation rises by one.
//!
//! A join or sync that cannot be answered yet is parked. Its answer comes through [`Classic::take_answers`].

pub(in crate::groups) mod consumer_protocol;
mod group;
#[cfg(test)]
mod invariants;
mod join;
mod members;
pub(super) mod migration;
mod session_timeouts;
pub(in crate::groups) mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::Duration;

use super::events::{Events, LeaveReason};
use super::metadata::Changes;
use super::names_from;
use crate::api::limits::{CLASSIC_GROUP_BYTES, CLASSIC_MEMBERS, LimitUsage};
use crate::api::{
    ConnectionId, GroupDescription, GroupFault, GroupState, MemberAnswer, Membership,
};
use crate::util::deadlines::Deadlines;
use group::Group;

pub(in crate::groups) use session_timeouts::SessionTimeouts;

/// By default, shorter session timeouts are refused: a member could not keep up its heartbeats.
const SESSION_MIN: Duration = Duration::from_secs(6);
/// Longer ones are refused.
const SESSION_MAX: Duration = Duration::from_mins(30);

/// The protocol type and name that a `SyncGroup` expects. Older versions have neither.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SyncProtocol<'a> {
    pub(crate) kind: Option<&'a str>,
    pub(crate) name: Option<&'a str>,
}

/// The sender of a parked request.
#[derive(Debug)]
struct ParkedMember {
    group: Rc<str>,
    id: Rc<str>,
}

/// All groups of this kind. An empty one keeps its protocol type and generation.
#[derive(Debug, Default)]
pub(crate) struct Classic {
    groups: BTreeMap<Rc<str>, Group>,
    /// When each group is to be looked at next.
    deadlines: Deadlines<Rc<str>>,
    /// Answers to parked requests.
    answers: group::Answers,
    parked: HashMap<ConnectionId, ParkedMember>,
    /// Makes ids of members differ from those before a restart.
    seed: i64,
    /// How many ids were given out.
    ids: u64,
    /// Members of all groups.
    members: usize,
    /// Memory of all groups.
    bytes: usize,
    pub(in crate::groups) changes: Changes,
    pub(super) events: Events,
    /// `group.initial.rebalance.delay.ms`.
    pub(in crate::groups) initial_delay: Duration,
    pub(in crate::groups) session_timeouts: SessionTimeouts,
}

impl Classic {
    pub(super) fn limit_usage(&self) -> [LimitUsage; 2] {
        [
            (CLASSIC_MEMBERS, self.members),
            (CLASSIC_GROUP_BYTES, self.bytes),
        ]
    }

    /// No groups yet.
    pub(in crate::groups) fn new(seed: i64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// Whether the group has members, or clients that were given an id and are about to join.
    pub(in crate::groups) fn has_members(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|group| !group.is_idle())
    }

    /// Whether answers wait for [`Classic::take_answers`].
    pub(crate) fn has_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Answers to parked requests that are known now.
    pub(in crate::groups) fn take_answers(&mut self) -> Vec<(ConnectionId, MemberAnswer)> {
        let answers = std::mem::take(&mut self.answers);
        for (connection, _) in &answers {
            self.parked.remove(connection);
        }
        answers
    }

    /// A member is alive. It is told to join again by [`GroupFault::Rebalancing`].
    pub(in crate::groups) fn heartbeat(
        &mut self,
        membership: &Membership<'_>,
        mono: Duration,
    ) -> Result<(), GroupFault> {
        let group = self
            .groups
            .get_mut(membership.group)
            .ok_or(GroupFault::UnknownMember)?;
        group.renew(membership, mono)?;
        match group.state {
            GroupState::Joining => Err(GroupFault::Rebalancing),
            GroupState::Assigning | GroupState::Stable => Ok(()),
            GroupState::Empty | GroupState::Dead => Err(GroupFault::UnknownMember),
        }
    }

    /// Whether this client may commit offsets of the group. One that is no member may while the group has none.
    pub(in crate::groups) fn check_commit(
        &mut self,
        membership: &Membership<'_>,
        mono: Duration,
    ) -> Result<(), GroupFault> {
        let Some(group) = self.groups.get_mut(membership.group) else {
            return if membership.generation < 0 {
                Ok(())
            } else {
                Err(GroupFault::IllegalGeneration)
            };
        };
        if membership.generation < 0 && group.members.is_empty() {
            return Ok(());
        }
        group.renew(membership, mono)?;
        match group.state {
            GroupState::Assigning => Err(GroupFault::Rebalancing),
            _ => Ok(()),
        }
    }

    /// Takes members out; each is named by its id, or by its instance alone.
    pub(in crate::groups) fn leave(
        &mut self,
        group: &str,
        members: &[(&str, Option<&str>)],
        mono: Duration,
    ) -> Vec<Result<(), GroupFault>> {
        let mut has_left = false;
        let results = members.iter().map(|&(id, instance)| {
            let group = self
                .groups
                .get_mut(group)
                .ok_or(GroupFault::UnknownMember)?;
            if !group.members.remove_pending(id) {
                let id = group.resolve(id, instance)?;
                group.remove(&id, LeaveReason::LeaveGroup);
                has_left = true;
            }
            Ok(())
        });
        let results = results.collect();
        self.advance(group, has_left, false, mono);
        results
    }

    pub(crate) fn is_member(&self, name: &str, id: &str) -> bool {
        let group = self.groups.get(name);
        group.is_some_and(|group| group.resolve(id, None).is_ok())
    }

    /// Removes a member, if it exists.
    pub(in crate::groups) fn evict_member(
        &mut self,
        name: &str,
        id: &str,
        reason: &str,
        mono: Duration,
    ) {
        if let Some(group) = self.groups.get_mut(name)
            && let Ok(id) = group.resolve(id, None)
        {
            group.remove(&id, LeaveReason::Evicted(reason.into()));
            self.advance(name, true, false, mono);
        }
    }

    /// The connection is closed: a request of its that is parked has nobody to answer to.
    pub(in crate::groups) fn forget(&mut self, connection: ConnectionId, mono: Duration) {
        let Some(ParkedMember { group: name, id }) = self.parked.remove(&connection) else {
            return;
        };
        let Some(group) = self.groups.get_mut(&name) else {
            return;
        };
        let has_left = group.unpark(&id, connection, mono);
        self.advance(&name, has_left, false, mono);
    }

    /// Members left, or a time is over: those who are there go on. Only [`Self::expire`] applies the rebalance timeout, because it runs after
    /// the turn's input: after a pause of the broker, that input may have joins that came in time.
    fn advance(&mut self, name: &str, has_left: bool, may_time_out: bool, mono: Duration) {
        if let Some(group) = self.groups.get_mut(name) {
            if has_left && matches!(group.state, GroupState::Assigning | GroupState::Stable) {
                group.begin_joining("a member left", mono);
            }
            let is_over = may_time_out && group.joining_until.is_some_and(|until| until <= mono);
            group.complete_joining(is_over, mono);
        }
        self.schedule(name);
    }

    /// When [`Classic::expire`] wants to be called.
    pub(in crate::groups) fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.next_deadline()
    }

    /// Takes out members that were not heard of, and goes on without those that did not join in time. Looks at one group a call; returns
    /// whether another is due.
    pub(in crate::groups) fn expire(&mut self, mono: Duration) -> bool {
        if let Some(name) = self.deadlines.pop_due(mono)
            && let Some(group) = self.groups.get_mut(&name)
        {
            let has_left = group.expire(mono);
            self.advance(&name, has_left, true, mono);
        }
        self.deadlines.first_due(mono).is_some()
    }

    /// The group in which [`Self::expire`] has work next.
    pub(in crate::groups) fn due_group(&self, mono: Duration) -> Option<&str> {
        self.deadlines.first_due(mono).map(|name| &**name)
    }

    /// Notes when the group is to be looked at next, stores its changes, and drops one that nobody ever joined.
    fn schedule(&mut self, name: &str) {
        let Some(group) = self.groups.get_mut(name) else {
            return;
        };
        match group.next_deadline() {
            Some(due) => self.deadlines.set(Rc::clone(&group.name), due),
            None => self.deadlines.remove(&group.name),
        }
        self.events.append(&mut group.events);
        self.answers.extend(std::mem::take(&mut group.answers));
        // An id that was given out costs as much as a member.
        let count = group.members.len() + group.members.pending_count();
        self.members += count;
        self.members -= std::mem::replace(&mut group.counted, count);
        let bytes = group.bytes();
        self.bytes += bytes;
        self.bytes -= std::mem::replace(&mut group.counted_bytes, bytes);
        group.store(&mut self.changes);
        if group.generation == 0 {
            self.delete_empty(name);
        }
    }

    /// The group, described; `None` if it is not a classic group.
    pub(in crate::groups) fn describe(&self, group: &str) -> Option<GroupDescription> {
        self.groups.get(group).map(Group::describe)
    }

    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The ids of the groups from `first` on.
    pub(in crate::groups) fn ids_from(&self, first: &str) -> impl Iterator<Item = &str> + use<'_> {
        names_from(&self.groups, first)
    }
}
