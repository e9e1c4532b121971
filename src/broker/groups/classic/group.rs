//! One group: its members, and the phases that they go through together.

#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crate::api::{
    ConnectionId, DescribedMember, GroupDescription, GroupFault, GroupState, JoinRefusal, Joined,
    JoinedMember, MemberAnswer, Membership,
};

use super::record::Stored;
use crate::broker::groups::events;

/// Answers to parked requests.
pub(super) type Answers = Vec<(ConnectionId, MemberAnswer)>;

/// A request of a member that is not answered yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Parked {
    Join(ConnectionId),
    Sync(ConnectionId),
}

/// A member.
#[derive(Debug)]
pub(super) struct Member {
    /// The order in which members came: the first leads.
    pub(super) number: u64,
    pub(super) instance: Option<Rc<str>>,
    pub(super) client: Rc<str>,
    pub(super) host: Rc<str>,
    pub(super) session: Duration,
    pub(super) rebalance: Duration,
    /// Ways to share that it knows, the best first, each with its metadata.
    pub(super) protocols: Vec<(Rc<str>, Rc<[u8]>)>,
    pub(super) assignment: Rc<[u8]>,
    /// It is taken out at that time, unless it is heard of or a request of its is parked.
    pub(super) expires: Duration,
    pub(super) parked: Option<Parked>,
    /// Whether no generation had it yet.
    pub(super) is_new: bool,
}

impl Member {
    pub(super) fn renew(&mut self, mono: Duration) {
        self.expires = mono.saturating_add(self.session);
    }

    fn is_joining(&self) -> bool {
        matches!(self.parked, Some(Parked::Join(_)))
    }

    /// What it said with a protocol.
    fn metadata(&self, protocol: &str) -> Rc<[u8]> {
        let said = self.protocols.iter().find(|(name, _)| **name == *protocol);
        said.map_or_else(|| Rc::from([]), |(_, metadata)| Rc::clone(metadata))
    }
}

/// A group.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) name: Rc<str>,
    pub(super) state: GroupState,
    pub(super) generation: i32,
    pub(super) kind: Rc<str>,
    pub(super) protocol: Rc<str>,
    pub(super) leader: Rc<str>,
    pub(super) members: BTreeMap<Rc<str>, Member>,
    /// The instance id and member id of each static member.
    instances: BTreeSet<(Rc<str>, Rc<str>)>,
    /// Ids that were given out and that nobody joined with yet, each until a time.
    pub(super) pending: BTreeMap<Rc<str>, Duration>,
    /// While members join or the leader assigns: those who do not answer until then are left out.
    pub(super) joining_until: Option<Duration>,
    /// The first rebalance of an empty group waits for more members until then.
    pub(super) delayed_until: Option<Duration>,
    /// What [`super::Classic`] has in its table of deadlines.
    pub(super) scheduled: Option<Duration>,
    /// How many members [`super::Classic`] counted.
    pub(super) counted: usize,
    pub(super) counted_bytes: usize,
    /// When the last member left.
    pub(super) empty_since: Duration,
    /// The member ids of the last assignment, by topic and partition.
    pub(super) owners: BTreeMap<Rc<str>, BTreeMap<u32, Rc<str>>>,
    pub(super) stored: Stored,
}

impl Group {
    pub(super) fn new(name: &str, kind: &str, mono: Duration) -> Self {
        Self {
            state: GroupState::Empty,
            generation: 0,
            kind: kind.into(),
            protocol: "".into(),
            leader: "".into(),
            members: BTreeMap::new(),
            instances: BTreeSet::new(),
            pending: BTreeMap::new(),
            joining_until: None,
            delayed_until: None,
            scheduled: None,
            counted: 0,
            counted_bytes: 0,
            name: name.into(),
            empty_since: mono,
            owners: BTreeMap::new(),
            stored: Stored::default(),
        }
    }

    /// Whether nobody is in it or about to be.
    pub(super) fn is_idle(&self) -> bool {
        self.members.is_empty() && self.pending.is_empty()
    }

    /// The member with that instance name.
    pub(super) fn of_instance(&self, instance: &str) -> Option<Rc<str>> {
        let (found, id) = self
            .instances
            .range((Rc::from(instance), Rc::from(""))..)
            .next()?;
        (**found == *instance).then(|| Rc::clone(id))
    }

    pub(super) fn insert(&mut self, id: Rc<str>, member: Member) {
        self.instances
            .extend(member.instance.clone().zip(Some(Rc::clone(&id))));
        self.members.insert(id, member);
    }

    pub(super) fn take(&mut self, id: &str) -> Option<Member> {
        let (id, member) = self.members.remove_entry(id)?;
        if let Some(instance) = &member.instance {
            self.instances.remove(&(Rc::clone(instance), id));
        }
        Some(member)
    }

    /// The id of a member that is named by its id, by its instance, or by both.
    pub(super) fn resolve(&self, id: &str, instance: Option<&str>) -> Result<Rc<str>, GroupFault> {
        let Some(instance) = instance else {
            let found = self.members.get_key_value(id);
            return found
                .map(|(id, _)| Rc::clone(id))
                .ok_or(GroupFault::UnknownMember);
        };
        let found = self
            .of_instance(instance)
            .ok_or(GroupFault::UnknownMember)?;
        if id.is_empty() || *found == *id {
            Ok(found)
        } else {
            Err(GroupFault::Fenced)
        }
    }

    /// The member that says so of itself, if it belongs to this generation.
    pub(super) fn check(&mut self, membership: &Membership<'_>) -> Result<&mut Member, GroupFault> {
        let id = self.resolve(membership.member, membership.instance)?;
        if membership.member.is_empty() {
            // The instance id belongs to a member, and the sender does not have its id.
            return Err(GroupFault::Fenced);
        }
        if membership.generation != self.generation {
            return Err(GroupFault::IllegalGeneration);
        }
        self.members.get_mut(&id).ok_or(GroupFault::UnknownMember)
    }

    /// Whether a client of that kind with these protocols can be a member.
    pub(super) fn supports(&self, kind: &str, protocols: &[(&str, &[u8])]) -> bool {
        if protocols.is_empty() || kind.is_empty() {
            return false;
        }
        if self.members.is_empty() {
            return true;
        }
        let common = self.common_protocols();
        *self.kind == *kind && protocols.iter().any(|(name, _)| common.contains(name))
    }

    /// The protocols that all members know.
    fn common_protocols(&self) -> BTreeSet<&str> {
        // How many members know it, up to the first that does not.
        let mut known: BTreeMap<&str, usize> = BTreeMap::new();
        for (before, member) in self.members.values().enumerate() {
            for (name, _) in &member.protocols {
                let count = known.entry(name).or_default();
                if *count == before {
                    *count += 1;
                }
            }
        }
        let all = self.members.len();
        let common = known.into_iter().filter(|(_, count)| *count == all);
        common.map(|(name, _)| name).collect()
    }

    /// Takes a member out; a request of its that is parked is answered.
    pub(super) fn remove(&mut self, id: &str, reason: &str, answers: &mut Answers) {
        let Some(member) = self.take(id) else {
            return;
        };
        events::left(self.name.as_bytes(), id, reason);
        refuse(id, member.parked, GroupFault::UnknownMember, answers);
    }

    /// Nobody waits for the answer to a parked request any more. A member that was
    /// joining is taken out, or the others would wait for it until its session ends: true.
    pub(super) fn unpark(&mut self, connection: ConnectionId, mono: Duration) -> bool {
        let is_its =
            |parked| matches!(parked, Parked::Join(at) | Parked::Sync(at) if at == connection);
        let mut members = self.members.iter_mut();
        let Some((id, member)) = members.find(|(_, member)| member.parked.is_some_and(is_its))
        else {
            return false;
        };
        let is_joining = matches!(member.parked, Some(Parked::Join(_)));
        if member.is_new || is_joining && member.instance.is_none() {
            let id = Rc::clone(id);
            self.take(&id);
            events::left(
                self.name.as_bytes(),
                &id,
                "its connection closed while it was joining",
            );
            return true;
        }
        member.parked = None;
        member.renew(mono);
        false
    }

    /// Everybody is to join again.
    pub(super) fn begin_joining(&mut self, reason: &str, mono: Duration, answers: &mut Answers) {
        events::rebalancing(self.name.as_bytes(), self.members.len(), reason);
        for (id, member) in &mut self.members {
            if self.state == GroupState::Assigning {
                // This generation ends without assignments.
                member.assignment = Rc::from([]);
            }
            if let Some(Parked::Sync(_)) = member.parked {
                refuse(id, member.parked.take(), GroupFault::Rebalancing, answers);
                member.renew(mono);
            }
        }
        self.state = GroupState::Joining;
        self.joining_until = Some(mono.saturating_add(self.longest_rebalance()));
    }

    fn longest_rebalance(&self) -> Duration {
        let times = self.members.values().map(|member| member.rebalance);
        times.max().unwrap_or_default()
    }

    /// Begins the next generation where everybody has joined, or where those who have not are waited for no longer.
    pub(super) fn complete_joining(
        &mut self,
        is_over: bool,
        mono: Duration,
        answers: &mut Answers,
    ) {
        if self.state != GroupState::Joining {
            return;
        }
        let have_all = self.pending.is_empty() && self.members.values().all(Member::is_joining);
        self.delayed_until
            .take_if(|until| *until <= mono || is_over || self.members.is_empty());
        if self.delayed_until.is_some() || !have_all && !is_over {
            return;
        }
        // One with an instance name keeps its place until its session is over.
        self.members.retain(|id, member| {
            let stays = member.is_joining() || member.instance.is_some();
            if !stays {
                events::left(
                    self.name.as_bytes(),
                    id,
                    "it did not rejoin within the rebalance timeout",
                );
            }
            stays
        });
        if self.members.is_empty() {
            self.state = GroupState::Empty;
            self.generation = self.generation.checked_add(1).unwrap_or(1);
            (self.protocol, self.leader) = ("".into(), "".into());
            self.empty_since = mono;
            self.owners.clear();
            self.joining_until = None;
            return;
        }
        self.joining_until = Some(mono.saturating_add(self.longest_rebalance()));
        let joined = self
            .members
            .iter()
            .filter(|(_, member)| member.is_joining());
        let Some((first, _)) = joined.min_by_key(|(_, member)| member.number) else {
            return;
        };
        if !self
            .members
            .get(&self.leader)
            .is_some_and(Member::is_joining)
        {
            self.leader = Rc::clone(first);
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        self.state = GroupState::Assigning;
        let ids: Vec<Rc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let joined = self.joined(&id);
            if let Some(member) = self.members.get_mut(&id)
                && let Some(Parked::Join(connection)) = member.parked
            {
                member.parked = None;
                member.is_new = false;
                member.renew(mono);
                answers.push((connection, MemberAnswer::Joined(Ok(joined))));
            }
        }
    }

    /// The protocol that most members like best among those that all know.
    pub(super) fn choose_protocol(&self) -> Rc<str> {
        let common = self.common_protocols();
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|(name, _)| &**name);
            if let Some(name) = names.find(|name| common.contains(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.into_iter().max_by_key(|(_, votes)| *votes);
        most.map_or("", |(name, _)| name).into()
    }

    /// The generation, as a member is told of it.
    pub(super) fn joined(&self, id: &Rc<str>) -> Joined {
        let mut members = Vec::new();
        if *id == self.leader {
            members = self
                .members
                .iter()
                .map(|(id, member)| JoinedMember {
                    id: Rc::clone(id),
                    instance: member.instance.clone(),
                    metadata: member.metadata(&self.protocol),
                })
                .collect();
        }
        Joined {
            generation: self.generation,
            kind: Rc::clone(&self.kind),
            protocol: Rc::clone(&self.protocol),
            leader: Rc::clone(&self.leader),
            member: Rc::clone(id),
            members,
            skip_assignment: false,
        }
    }

    /// Takes out who was not heard of; returns whether somebody was. While the leader assigns, that includes those who have not asked for
    /// their share in time.
    pub(super) fn expire(&mut self, mono: Duration, answers: &mut Answers) -> bool {
        self.pending.retain(|_, until| *until > mono);
        let is_late = self.state == GroupState::Assigning
            && self.joining_until.is_some_and(|until| until <= mono);
        let is_lost =
            |member: &Member| member.parked.is_none() && (is_late || member.expires <= mono);
        let lost = self.members.iter().filter(|(_, member)| is_lost(member));
        let lost: Vec<Rc<str>> = lost.map(|(id, _)| Rc::clone(id)).collect();
        let reason = if is_late {
            "it did not sync within the rebalance timeout"
        } else {
            "its session timed out"
        };
        for id in &lost {
            self.remove(id, reason, answers);
        }
        !lost.is_empty()
    }

    /// When [`Group::expire`] or [`Group::complete_joining`] has something to do at the latest.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        let members = self.members.values();
        let sessions = members
            .filter(|member| member.parked.is_none())
            .map(|member| member.expires);
        let phase = match self.state {
            GroupState::Joining | GroupState::Assigning => self.joining_until,
            GroupState::Empty | GroupState::Stable | GroupState::Dead => None,
        };
        sessions
            .chain(self.pending.values().copied())
            .chain(phase)
            .chain(self.delayed_until)
            .min()
    }

    pub(super) fn describe(&self) -> GroupDescription {
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            id: Rc::clone(id),
            instance: member.instance.clone(),
            client: Rc::clone(&member.client),
            host: Rc::clone(&member.host),
            metadata: member.metadata(&self.protocol),
            assignment: Rc::clone(&member.assignment),
        });
        GroupDescription {
            state: self.state,
            kind: Rc::clone(&self.kind),
            protocol: Rc::clone(&self.protocol),
            members: members.collect(),
        }
    }
}

/// Answers a parked request with a refusal.
pub(super) fn refuse(id: &str, parked: Option<Parked>, fault: GroupFault, answers: &mut Answers) {
    match parked {
        Some(Parked::Join(connection)) => {
            let refusal = JoinRefusal {
                fault,
                member: id.into(),
            };
            answers.push((connection, MemberAnswer::Joined(Err(refusal))));
        }
        Some(Parked::Sync(connection)) => {
            answers.push((connection, MemberAnswer::Synced(Err(fault))));
        }
        None => {}
    }
}
