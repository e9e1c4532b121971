//! Consumer groups: the members that share a topic, the records that each was sent, the committed offsets. State alone: no log is read or
//! written here.
//!
//! The connections that consume a topic in one group share its partitions; topics of one group have nothing to do with each other, so
//! the unit is the [`Share`], a group's place in a topic. A partition that moves has a gate: its new owner is given nothing before
//! each one that had it was told so, and then only in a later turn, so that the news is on its way first.
//!
//! Kafka's clients share partitions by themselves: their groups are in `classic`, and only the committed offsets are common to both kinds.
//!
//! In reading order: `rebalance` (members come and go), `assignment` (which member gets which partition), `member` (one consumer, with `unacked` records), `underway`
//! (records that a former owner was sent without acknowledgements), `committed` (the
//! offsets of all groups; it knows no members), `forgotten` (offsets to be forgotten on the disk), `offset_record` (an offset as a record),
//! `owners` (what a commit means for the partition's owner).

#![forbid(unsafe_code)]

pub(super) mod classic;
pub(super) mod committed;
mod line;
mod ownership;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::time::Duration;

use slab::Slab;

use crate::api::{ApiError, CommitAnswer, ConnectionId, ErrorCode, GroupInfo, counted, quoted};

use committed::Committed;
use committed::offset_record::Place;
pub(super) use line::member::{Acknowledged, Held, Member, Next};
pub use line::underway::ConsumeId;
use line::underway::Underway;

/// The longest name of a group, bytes.
const NAME_BYTES_MAX: usize = 249;

/// Pairs of a group and a topic that its members consume, at most: each costs memory for as long as the group is remembered.
const SHARES_MAX: usize = 100_000;

/// Interval between group-expiry passes. The first comes so long after a start, when consumers can be back.
const EXPIRY_INTERVAL: Duration = Duration::from_mins(1);

/// What an ACK or COMMIT waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket {
    /// Its place among the commits of the turn; `None` where there is nothing to write.
    pub(super) pending: Option<usize>,
    /// The answer once the commit is written.
    pub answer: CommitAnswer,
}

/// A [`Share`]'s place in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct ShareId(usize);

/// A group that somebody consumed in.
#[derive(Debug, Default)]
struct Group {
    shares: BTreeMap<Rc<str>, ShareId>,
    /// When a member last came or went, by the wall clock.
    used_ms: i64,
}

/// A group's place in a topic.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) group: Rc<[u8]>,
    pub(super) topic: Rc<str>,
    /// In the order in which they came.
    members: Vec<ConnectionId>,
    parts: Vec<Part>,
}

impl Share {
    /// One of its partitions, as committed offsets name it.
    fn place(&self, partition: u32) -> Place<'_> {
        Place {
            group: &self.group,
            topic: &self.topic,
            partition,
        }
    }
}

/// A partition, as the members of a share have it.
#[derive(Debug, Default)]
struct Part {
    owner: Option<ConnectionId>,
    /// Former owners that were not told yet that they lost it.
    untold: Vec<ConnectionId>,
    /// Whether records that a former owner was sent are in `Groups::underway`.
    is_underway: bool,
    /// The owner gets records only in later turns than this.
    after_turn: Option<u64>,
    /// Where the members began to read, if nothing was committed.
    start: Option<i64>,
    /// A former member got records from `start` on, and nothing was committed: the next owner begins there, too.
    is_owed: bool,
}

impl Part {
    fn is_open(&self, turn: u64) -> bool {
        !self.is_underway
            && self.untold.is_empty()
            && self.after_turn.is_none_or(|after| turn > after)
    }
}

/// How a member leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leave {
    /// It sent STOP, or its CONSUME failed. The connection is open, so records sent before may still reach it.
    Stopped,
    /// The connection is closed, or the member acknowledged nothing in time. The next owner gets what was not committed.
    Gone,
}

/// All groups.
#[derive(Debug)]
pub(super) struct Groups {
    by_name: BTreeMap<Rc<[u8]>, Group>,
    shares: Slab<Share>,
    members: HashMap<ConnectionId, Member>,
    /// How many members there were so far.
    joined: u64,
    /// What former owners were sent without acknowledgements, by connection, CONSUME and partition.
    underway: BTreeMap<(ConnectionId, ConsumeId, u32), Underway>,
    /// The names of connections that consume or may begin to.
    names: HashMap<ConnectionId, Box<str>>,
    /// The committed offsets of all groups, with members or without.
    pub(super) committed: Committed,
    /// Members that can go on from the next turn on.
    opening: Vec<ConnectionId>,
    /// When the next pass over unused groups begins, by the monotonic clock.
    next_expiry: Duration,
    /// The wall clock, as last told.
    wall_ms: i64,
}

impl Groups {
    pub(super) fn new(started: Duration) -> Self {
        Self {
            by_name: BTreeMap::new(),
            shares: Slab::new(),
            members: HashMap::new(),
            joined: 0,
            underway: BTreeMap::new(),
            names: HashMap::new(),
            committed: Committed::default(),
            opening: Vec::new(),
            next_expiry: started.saturating_add(EXPIRY_INTERVAL),
            wall_ms: i64::MIN,
        }
    }

    /// How many groups there are.
    pub(super) fn len(&self) -> usize {
        let is_without_offsets = |group: &&Rc<[u8]>| !self.committed.has_group(group);
        self.committed.len() + self.by_name.keys().filter(is_without_offsets).count()
    }

    /// Whether there is no group.
    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty() && self.committed.len() == 0
    }

    /// Tells the wall clock.
    pub(super) fn set_time(&mut self, wall_ms: i64) {
        self.wall_ms = wall_ms;
    }

    /// Remembers what a connection is called.
    pub(super) fn introduce(&mut self, connection: ConnectionId, name: &str) {
        self.names.insert(connection, name.into());
    }

    /// The connection is closed.
    pub(super) fn forget_name(&mut self, connection: ConnectionId) {
        if !self.names.is_empty() {
            self.names.remove(&connection);
        }
    }

    /// Whether nobody ever used a group of that name.
    pub(super) fn is_unknown(&self, group: &[u8]) -> bool {
        !self.by_name.contains_key(group) && !self.committed.has_group(group)
    }

    pub(super) fn get(&self, share: ShareId) -> Option<&Share> {
        self.shares.get(share.0)
    }

    pub(super) fn find(&self, group: &[u8], topic: &str) -> Option<ShareId> {
        self.by_name.get(group)?.shares.get(topic).copied()
    }

    /// A group's place in a topic, made where it is missing.
    ///
    /// # Errors
    /// `BAD_ARGUMENT` where there are too many.
    pub(super) fn share(&mut self, group: &[u8], topic: &str) -> Result<ShareId, ApiError> {
        if let Some(id) = self.find(group, topic) {
            return Ok(id);
        }
        if self.shares.len() >= SHARES_MAX {
            self.drop_unused();
        }
        if self.shares.len() >= SHARES_MAX {
            return Err(ApiError::new(
                ErrorCode::BadArgument,
                format!(
                    "group {} in topic {topic} would be one too many: the broker remembers {SHARES_MAX} pairs of a group and a topic",
                    quoted(group)
                ),
            ));
        }
        let name: Rc<[u8]> = match self.by_name.get_key_value(group) {
            Some((name, _)) => Rc::clone(name),
            None => group.into(),
        };
        let topic: Rc<str> = topic.into();
        let id = ShareId(self.shares.insert(Share {
            group: Rc::clone(&name),
            topic: Rc::clone(&topic),
            members: Vec::new(),
            parts: Vec::new(),
        }));
        let group = self.by_name.entry(name).or_default();
        group.shares.insert(topic, id);
        group.used_ms = group.used_ms.max(self.wall_ms);
        Ok(id)
    }

    /// Whether a member is to be told of its partitions.
    pub(super) fn is_untold(&self, connection: ConnectionId) -> bool {
        let member = self.members.get(&connection);
        member.is_some_and(|member| member.is_untold)
    }

    /// Members that can go on in the turn that begins.
    pub(super) fn take_opening(&mut self) -> Vec<ConnectionId> {
        std::mem::take(&mut self.opening)
    }

    /// Whether a turn should come at once.
    pub(super) fn is_urgent(&self) -> bool {
        !self.opening.is_empty() || self.committed.has_pending()
    }

    pub(super) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// Whether connections CONSUME in the group.
    pub(super) fn has_consumers(&self, group: &[u8]) -> bool {
        let group = self.by_name.get(group);
        let mut shares = group.iter().flat_map(|group| group.shares.values());
        shares.any(|id| self.get(*id).is_some_and(|share| !share.members.is_empty()))
    }

    pub(super) fn member(&self, connection: ConnectionId) -> Option<&Member> {
        self.members.get(&connection)
    }

    pub(super) fn member_mut(&mut self, connection: ConnectionId) -> Option<&mut Member> {
        self.members.get_mut(&connection)
    }

    /// The next partition, from the one whose turn it is on, that is open and of which `has_more` is true.
    pub(super) fn next(
        &self,
        connection: ConnectionId,
        turn: u64,
        has_more: impl Fn(&Held) -> bool,
    ) -> Option<Next> {
        let member = self.members.get(&connection)?;
        let share = self.shares.get(member.share.0)?;
        let is_open = |number: u32| {
            let place = usize::try_from(number).unwrap_or(usize::MAX);
            share
                .parts
                .get(place)
                .is_some_and(|part| part.is_open(turn))
        };
        member.next(|held| is_open(held.number) && has_more(held))
    }

    /// Where the members of a share began in a partition without a commit; the first of them decides.
    pub(super) fn start_of(&mut self, id: ShareId, partition: u32, first: i64) -> i64 {
        let place = usize::try_from(partition).unwrap_or(usize::MAX);
        let share = self.shares.get_mut(id.0);
        let part = share.and_then(|share| share.parts.get_mut(place));
        part.map_or(first, |part| *part.start.get_or_insert(first))
    }

    /// The shares of all groups in a topic.
    pub(super) fn of_topic(&self, topic: &str) -> Vec<ShareId> {
        let of_topic = self
            .shares
            .iter()
            .filter(|(_, share)| *share.topic == *topic);
        of_topic.map(|(id, _)| ShareId(id)).collect()
    }

    /// Forgets a share and returns its members. Its committed offsets stay.
    pub(super) fn drop_share(&mut self, id: ShareId) -> Vec<ConnectionId> {
        let Some(share) = self.shares.try_remove(id.0) else {
            return Vec::new();
        };
        for connection in &share.members {
            self.members.remove(connection);
        }
        self.underway.retain(|_, underway| underway.share != id);
        if let Some(group) = self.by_name.get_mut(&share.group) {
            group.shares.remove(&share.topic);
            if group.shares.is_empty() {
                self.by_name.remove(&share.group);
            }
        }
        share.members
    }

    /// How many connections consume in a group.
    pub(super) fn members_of(&self, group: &[u8]) -> usize {
        let group = self.by_name.get(group);
        let shares = group.into_iter().flat_map(|group| group.shares.values());
        let shares = shares.filter_map(|id| self.shares.get(id.0));
        shares.map(|share| share.members.len()).sum()
    }

    /// Forgets a group without members and all that it committed. Returns the topics of which there is something to be forgotten on the disk.
    pub(super) fn forget(&mut self, group: &[u8]) -> Vec<String> {
        let topics = self.committed.topics(group).map(str::to_owned).collect();
        self.committed.forget_group(group);
        let shares = self.by_name.get(group);
        let shares = shares.map(|group| group.shares.values().copied().collect());
        let shares: Vec<ShareId> = shares.unwrap_or_default();
        for share in shares {
            self.drop_share(share);
        }
        topics
    }

    /// When [`Groups::expire`] wants to be called.
    pub(super) fn expiry_due(&self) -> Option<Duration> {
        (!self.is_empty()).then_some(self.next_expiry)
    }

    /// Takes note of when each group with committed offsets had members last ([`Committed::note_members`]). `has_others` tells of members that are not known
    /// here.
    pub(super) fn note_members(&mut self, slack_ms: i64, has_others: impl Fn(&[u8]) -> bool) {
        let (by_name, shares, wall_ms) = (&self.by_name, &self.shares, self.wall_ms);
        self.committed.note_members(slack_ms, |name| {
            let group = by_name.get(name);
            let mut ids = group.into_iter().flat_map(|group| group.shares.values());
            let has_members = |id: &ShareId| {
                let share = shares.get(id.0);
                share.is_some_and(|share| !share.members.is_empty())
            };
            if ids.any(has_members) || has_others(name) {
                wall_ms
            } else {
                group.map_or(i64::MIN, |group| group.used_ms)
            }
        });
    }

    /// Forgets the groups without members in which nobody came, went or committed for `retention_ms`. `age_ms` gives the age of a time. Returns their names.
    pub(super) fn expire(
        &mut self,
        retention_ms: i64,
        mono: Duration,
        age_ms: impl Fn(i64) -> i64,
    ) -> BTreeSet<Rc<[u8]>> {
        self.next_expiry = mono.saturating_add(EXPIRY_INTERVAL);
        let mut expired = BTreeSet::new();
        let mut unused = Vec::new();
        for (name, group) in &self.by_name {
            let shares = || group.shares.values().filter_map(|id| self.shares.get(id.0));
            if shares().all(|share| share.members.is_empty()) {
                unused.extend(group.shares.values().copied());
                let committed_ms = self.committed.used_ms(name).unwrap_or(i64::MIN);
                let used_ms = group.used_ms.max(committed_ms);
                if age_ms(used_ms) >= retention_ms {
                    expired.insert(Rc::clone(name));
                }
            }
        }
        for id in unused {
            if let Some(share) = self.shares.get_mut(id.0) {
                let mut parts = share.parts.iter().zip(0_u32..);
                let is_needed = parts.any(|(part, number)| {
                    let is_committed = || self.committed.get(share.place(number)).is_some();
                    part.is_underway || part.is_owed && !is_committed()
                });
                if !is_needed {
                    share.parts = Vec::new();
                }
            }
        }
        for name in &expired {
            let group = self.by_name.get(name);
            let ids = group.map(|group| group.shares.values().copied().collect());
            let ids: Vec<ShareId> = ids.unwrap_or_default();
            for id in ids {
                self.drop_share(id);
            }
        }
        let is_in_use = |group: &[u8]| self.by_name.contains_key(group);
        let committed = &mut self.committed;
        expired.extend(committed.expire(retention_ms, age_ms, is_in_use));
        expired
    }

    /// Drops the shares without members and offsets.
    fn drop_unused(&mut self) {
        let is_unused = |share: &Share| {
            share.members.is_empty() && !self.committed.has_topic(&share.group, &share.topic)
        };
        let unused: Vec<ShareId> = self
            .shares
            .iter()
            .filter(|(_, share)| is_unused(share))
            .map(|(id, _)| ShareId(id))
            .collect();
        for id in unused {
            self.drop_share(id);
        }
    }

    /// GROUPS.
    pub(super) fn list(&self) -> Vec<GroupInfo> {
        let small = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
        let names = self.by_name.keys().chain(self.committed.groups());
        let names: BTreeSet<&Rc<[u8]>> = names.collect();
        let info = |name: &Rc<[u8]>| {
            let shares = self.by_name.get(name).map(|group| group.shares.values());
            let shares = shares.into_iter().flatten();
            let shares: Vec<&Share> = shares.filter_map(|id| self.shares.get(id.0)).collect();
            let consumed = shares.iter().map(|share| &*share.topic);
            let topics: BTreeSet<&str> = consumed.chain(self.committed.topics(name)).collect();
            GroupInfo {
                group: name[..].into(),
                members: shares.iter().map(|share| small(share.members.len())).sum(),
                topics: small(topics.len()),
            }
        };
        names.into_iter().map(info).collect()
    }
}

/// Checks the name of a group.
///
/// # Errors
/// `BAD_ARGUMENT` with the name and what is allowed.
pub(super) fn check_name(group: &[u8]) -> Result<(), ApiError> {
    let is_allowed = |byte: u8| byte > b' ' && byte != 0x7f && byte != b'=';
    let words = match group.len() {
        0 => "is empty".to_owned(),
        bytes if bytes > NAME_BYTES_MAX => format!("has {}", counted(bytes, "byte")),
        _ if group.iter().copied().all(is_allowed) => return Ok(()),
        _ => "has other characters".to_owned(),
    };
    Err(ApiError::new(
        ErrorCode::BadArgument,
        format!(
            "group name '{}' {words}; allowed are 1 to {NAME_BYTES_MAX} bytes without space, control characters and =",
            quoted(group)
        ),
    ))
}
