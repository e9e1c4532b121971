//! The members of one group, with the indexes and totals that let a request of one member leave the others unvisited.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crate::api::ConnectionId;
use crate::util::ordered::CollectTree;
use crate::util::work;

/// Estimated overhead of a member.
const MEMBER_BYTES: usize = 384;
/// Estimated overhead of a protocol of a member.
const PROTOCOL_BYTES: usize = 128;

/// A request of a member that is not answered yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Parked {
    Join(ConnectionId),
    Sync(ConnectionId),
}

/// A member.
#[derive(Debug, Default)]
pub(crate) struct Member {
    /// The order of joining; the first member is the leader.
    pub(super) number: u64,
    pub(super) instance: Option<Rc<str>>,
    pub(super) client: Rc<str>,
    pub(super) host: Rc<str>,
    pub(super) session: Duration,
    pub(super) rebalance: Duration,
    /// Its protocols in order of preference, each with its metadata.
    pub(super) protocols: Vec<(Rc<str>, Rc<[u8]>)>,
    pub(super) assignment: Rc<[u8]>,
    /// When it is removed, unless it sends a heartbeat or has a parked request.
    pub(super) expires: Duration,
    pub(super) parked: Option<Parked>,
    /// Whether it has not been part of a generation yet.
    pub(super) is_new: bool,
    /// Whether it has sent `SyncGroup` in this generation.
    pub(super) has_synced: bool,
}

impl Member {
    pub(super) fn renew(&mut self, mono: Duration) {
        self.expires = mono.saturating_add(self.session);
    }

    pub(super) fn is_joining(&self) -> bool {
        matches!(self.parked, Some(Parked::Join(_)))
    }

    /// Its metadata for a protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Rc<[u8]> {
        let known = self.protocols.iter().find(|(name, _)| **name == *protocol);
        known.map_or_else(|| Rc::from([]), |(_, metadata)| Rc::clone(metadata))
    }

    /// The distinct names of its protocols.
    fn protocol_names(&self) -> BTreeSet<Rc<str>> {
        self.protocols
            .iter()
            .map(|(name, _)| Rc::clone(name))
            .collect_tree()
    }

    /// When its session ends. It does not end while a request is parked.
    fn deadline(&self) -> Option<Duration> {
        self.parked.is_none().then_some(self.expires)
    }
}

/// The memory for what a member sends with its join.
pub(super) fn join_bytes<'a>(
    client: &str,
    instance: Option<&str>,
    protocols: impl Iterator<Item = (&'a str, &'a [u8])>,
) -> usize {
    let protocols = protocols.map(|(name, metadata)| PROTOCOL_BYTES + name.len() + metadata.len());
    MEMBER_BYTES + client.len() + instance.map_or(0, str::len) + protocols.sum::<usize>()
}

impl Member {
    pub(super) fn join_bytes(&self) -> usize {
        let protocols = self.protocols.iter();
        let protocols = protocols.map(|(name, metadata)| (&**name, &**metadata));
        join_bytes(&self.client, self.instance.as_deref(), protocols)
    }
}

/// The members of a group, and the pending ids: those that were given out and that nobody has joined with yet.
#[derive(Debug, Default)]
pub(super) struct Members {
    by_id: BTreeMap<Rc<str>, Member>,
    /// When each pending id expires.
    pending: BTreeMap<Rc<str>, Duration>,
    index: Index,
    /// Ids that a generation has gained or lost since [`Members::take_changed`].
    changed: BTreeSet<Rc<str>>,
}

/// What follows from the members and pending ids.
#[derive(Debug, Default, PartialEq, Eq)]
struct Index {
    /// The instance id and member id of each static member.
    instances: BTreeSet<(Rc<str>, Rc<str>)>,
    /// How many members support each protocol.
    protocols: BTreeMap<Rc<str>, usize>,
    /// The deadlines of members and of pending ids.
    deadlines: BTreeSet<(Duration, Rc<str>)>,
    /// How many members have a parked join.
    joining: usize,
    /// The memory of ids and joins.
    join_bytes: usize,
    assignment_bytes: usize,
}

impl Index {
    fn add(&mut self, id: &Rc<str>, member: &Member) {
        self.instances
            .extend(member.instance.clone().zip(Some(Rc::clone(id))));
        for name in member.protocol_names() {
            *self.protocols.entry(name).or_default() += 1;
        }
        self.join_bytes += id.len() + member.join_bytes();
        self.add_state(id, member);
    }

    fn remove(&mut self, id: &Rc<str>, member: &Member) {
        if let Some(instance) = &member.instance {
            self.instances.remove(&(Rc::clone(instance), Rc::clone(id)));
        }
        for name in member.protocol_names() {
            match self.protocols.get_mut(&name) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(self.protocols.remove(&name)),
            }
        }
        self.join_bytes -= id.len() + member.join_bytes();
        self.remove_state(id, member);
    }

    /// Adds the fields that [`Members::update`] may change.
    fn add_state(&mut self, id: &Rc<str>, member: &Member) {
        self.deadlines
            .extend(member.deadline().zip(Some(Rc::clone(id))));
        self.joining += usize::from(member.is_joining());
        self.assignment_bytes += member.assignment.len();
    }

    fn remove_state(&mut self, id: &Rc<str>, member: &Member) {
        if let Some(deadline) = member.deadline() {
            self.deadlines.remove(&(deadline, Rc::clone(id)));
        }
        self.joining -= usize::from(member.is_joining());
        self.assignment_bytes -= member.assignment.len();
    }

    fn add_pending(&mut self, id: &Rc<str>, until: Duration) {
        self.deadlines.insert((until, Rc::clone(id)));
        self.join_bytes += id.len();
    }
}

impl Members {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn get(&self, id: &str) -> Option<&Member> {
        self.by_id.get(id)
    }

    /// The shared copy of a member's id.
    pub(super) fn id(&self, id: &str) -> Option<Rc<str>> {
        self.by_id.get_key_value(id).map(|(id, _)| Rc::clone(id))
    }

    /// The id of the static member with this instance id.
    pub(super) fn of_instance(&self, instance: &str) -> Option<Rc<str>> {
        let first = (Rc::from(instance), Rc::from(""));
        let (found, id) = self.index.instances.range(first..).next()?;
        (**found == *instance).then(|| Rc::clone(id))
    }

    /// All members in the order of their ids. Each visit counts as work.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Rc<str>, &Member)> {
        self.by_id.iter().inspect(|_| work::charge(work::ITEM))
    }

    /// The ids of the members that `is_wanted` selects.
    pub(super) fn ids(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<Rc<str>> {
        let wanted = self.iter().filter(|(_, member)| is_wanted(member));
        wanted.map(|(id, _)| Rc::clone(id)).collect()
    }

    /// Adds a member. Its id must not be in use.
    pub(super) fn insert(&mut self, id: Rc<str>, member: Member) {
        work::charge(work::ITEM);
        self.index.add(&id, &member);
        if !member.is_new {
            self.changed.insert(Rc::clone(&id));
        }
        self.by_id.insert(id, member);
    }

    pub(super) fn take(&mut self, id: &str) -> Option<Member> {
        work::charge(work::ITEM);
        let (id, member) = self.by_id.remove_entry(id)?;
        self.index.remove(&id, &member);
        if !member.is_new {
            self.changed.insert(id);
        }
        self.shrink();
        Some(member)
    }

    /// Changes a member's deadline, parked request, assignment or flags. To change what it sent with its join, take it and insert it again.
    pub(super) fn update<T>(
        &mut self,
        id: &Rc<str>,
        change: impl FnOnce(&mut Member) -> T,
    ) -> Option<T> {
        work::charge(work::ITEM);
        let member = self.by_id.get_mut(id)?;
        let was_new = member.is_new;
        self.index.remove_state(id, member);
        let result = change(member);
        self.index.add_state(id, member);
        if member.is_new != was_new {
            self.changed.insert(Rc::clone(id));
        }
        Some(result)
    }

    /// [`Self::update`] for every member.
    pub(super) fn update_all(&mut self, mut change: impl FnMut(&str, &mut Member)) {
        for id in self.ids(|_| true) {
            self.update(&id, |member| change(&id, member));
        }
    }

    pub(super) fn add_pending(&mut self, id: Rc<str>, until: Duration) {
        self.index.add_pending(&id, until);
        self.pending.insert(id, until);
    }

    /// Returns whether the id was pending.
    pub(super) fn remove_pending(&mut self, id: &str) -> bool {
        let Some((id, until)) = self.pending.remove_entry(id) else {
            return false;
        };
        self.index.join_bytes -= id.len();
        self.index.deadlines.remove(&(until, id));
        self.shrink();
        true
    }

    /// Frees the nodes that emptied trees keep: an empty group may stay for days.
    fn shrink(&mut self) {
        if self.by_id.is_empty() && self.pending.is_empty() {
            *self = Self {
                changed: self.take_changed(),
                ..Self::default()
            };
        }
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<Rc<str>> {
        std::mem::take(&mut self.changed)
    }

    /// Whether every member supports the protocol.
    pub(super) fn all_support(&self, protocol: &str) -> bool {
        self.index.protocols.get(protocol).copied().unwrap_or(0) == self.len()
    }

    /// Whether every member has a parked join, and no id is pending.
    pub(super) fn have_all_joined(&self) -> bool {
        self.pending.is_empty() && self.index.joining == self.len()
    }

    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.index.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// The members and pending ids whose deadline has passed.
    pub(super) fn expired(&self, mono: Duration) -> Vec<Rc<str>> {
        let deadlines = self.index.deadlines.iter();
        let expired = deadlines.take_while(|(deadline, _)| *deadline <= mono);
        expired.map(|(_, id)| Rc::clone(id)).collect()
    }

    /// The memory of ids and joins.
    pub(super) fn join_bytes(&self) -> usize {
        self.index.join_bytes
    }

    pub(super) fn assignment_bytes(&self) -> usize {
        self.index.assignment_bytes
    }

    /// Unlike [`Self::iter`], this counts as no work.
    #[cfg(test)]
    pub(super) fn has_parked(&self) -> bool {
        self.by_id.values().any(|member| member.parked.is_some())
    }

    /// Panics unless the index equals one that is built from scratch.
    #[cfg(test)]
    pub(super) fn assert_indexed(&self) {
        let mut index = Index::default();
        for (id, member) in &self.by_id {
            index.add(id, member);
        }
        for (id, until) in &self.pending {
            index.add_pending(id, *until);
        }
        assert_eq!(self.index, index);
    }
}
