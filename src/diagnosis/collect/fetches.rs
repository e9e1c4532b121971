//! Ties fetches to their groups.
//!
//! A Fetch names no group. But a consumer gets its assignment or its committed offsets just before it adds a partition to its fetches, so
//! the next connection of that client to add the partition is the group's. Groups that share a client id are told apart by their
//! known connections and committed offsets. All other fetches do no work for the diagnosis.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::requests::Observer;
use crate::api::{ConnectionId, FetchPart, PartitionKey};
use crate::diagnosis::facts::group::{Facts, Fetch, Partition};
use crate::diagnosis::facts::positions::{POSITIONS_MAX, Position, Skip, Start};
use crate::diagnosis::history::evidence::Evidence;
use crate::diagnosis::thresholds::{RECENT, is_within};
use crate::diagnosis::views::{Collector, Examiner};
use crate::groups::Place;
use crate::record::Isolation;
use crate::storage::data_dir::TopicUuid;
use crate::store::FetchOptions;
use crate::util::ordered::{CollectTree, SharedSort};
use crate::util::work;

/// Groups of one client that can start at the same time.
const STARTING_GROUPS_MAX: usize = 64;

/// A group whose consumer is about to fetch: its name, since when, and its topics.
type Starting = (Rc<[u8]>, Duration, BTreeSet<TopicUuid>);

/// How well a first fetch fits a group, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    KnownConnection,
    CommittedOffset,
    NoOffset,
    OtherOffset,
}

/// A starting group that reads the partition of a first fetch.
#[derive(Debug)]
struct Candidate<'a> {
    group: &'a Rc<[u8]>,
    since: Duration,
    /// When another connection was taken for its new consumer.
    matched_at: Option<Duration>,
    committed: Option<i64>,
    fit: Fit,
}

impl Observer<'_> {
    /// Notes a fetch with partitions that are new to its session. Returns the group that it belongs to, if one expected it.
    pub(crate) fn note_new_partitions<'p>(
        &mut self,
        connection: ConnectionId,
        options: &FetchOptions,
        parts: impl Iterator<Item = &'p FetchPart>,
        now: Duration,
    ) -> Option<Rc<[u8]>> {
        if self.observations.starting.is_empty() {
            return None;
        }
        let mut found = None;
        let groups = self.starting_groups(options.client, now);
        for part in parts.take_while(|_| !groups.is_empty()).take(POSITIONS_MAX) {
            work::charge(groups.len() * work::ITEM);
            let fetch = Fetch::new(connection, options, part, now);
            found = self.note_first_fetch(&groups, part, fetch).or(found);
        }
        found
    }

    /// The latest comes first.
    fn starting_groups(&self, client: u64, now: Duration) -> Vec<Starting> {
        let entries = self.observations.starting.range((client, Rc::default())..);
        let mut groups: Vec<Starting> = entries
            .take_while(|((key, _), _)| *key == client)
            .take(STARTING_GROUPS_MAX)
            .filter(|(_, since)| is_within(Some(**since), RECENT, now))
            .map(|((_, group), since)| {
                let ids = self
                    .groups
                    .used_topics(group, self.store.topics())
                    .into_iter()
                    .filter_map(|name| self.store.topic_uuid(name.as_bytes()));
                (Rc::clone(group), *since, ids.collect_tree())
            })
            .collect();
        groups.order_by_key(|(_, since, _)| Reverse(*since));
        groups
    }

    /// Empty if the connection already reads the partition for a live group that is not starting.
    fn candidates<'a>(
        &self,
        groups: &'a [Starting],
        id: TopicUuid,
        part: &FetchPart,
        connection: ConnectionId,
    ) -> Vec<Candidate<'a>> {
        let position_of = |group: &[u8]| {
            let evidence = self.observations.groups.get(group)?;
            Some(evidence.positions.get(id, part.partition))
        };
        let owner = self.observations.readers.get(&connection);
        let owner = owner.filter(|owner| self.groups.live_kind(owner).is_some());
        let is_taken = owner
            .and_then(|owner| position_of(owner))
            .is_some_and(|position| position.is_read_by(connection));
        let mut found = Vec::new();
        for (group, since, topics) in groups {
            let may_read = topics.contains(&id) && (!is_taken || owner == Some(group));
            let Some(position) = may_read.then(|| position_of(group)).flatten() else {
                continue;
            };
            let place = Place::new(group, &part.topic, part.partition);
            let committed = self
                .groups
                .committed()
                .get(place)
                .map(|commit| commit.offset);
            let fit = match committed {
                _ if owner == Some(group) || position.is_read_by(connection) => {
                    Fit::KnownConnection
                }
                Some(offset) if offset == part.offset => Fit::CommittedOffset,
                Some(_) => Fit::OtherOffset,
                None => Fit::NoOffset,
            };
            let other = position
                .reader
                .filter(|(reader, at)| *reader != connection && at >= since);
            found.push(Candidate {
                group,
                since: *since,
                matched_at: other.map(|(_, at)| at),
                committed,
                fit,
            });
        }
        found
    }

    fn note_first_fetch(
        &mut self,
        groups: &[Starting],
        part: &FetchPart,
        fetch: Fetch,
    ) -> Option<Rc<[u8]>> {
        let (id, number) = (
            self.store.topic_uuid(part.topic.as_bytes())?,
            part.partition,
        );
        let key = self.store.logs().partition_key(&part.topic, number)?;
        let log = self.store.logs().log(key)?;
        // After a fetch out of range, the consumer chooses another offset.
        log.check_range(part.offset).ok()?;
        let candidates = self.candidates(groups, id, part, fetch.connection);
        let unmatched = candidates.iter().filter(|it| it.matched_at.is_none());
        let best = unmatched.min_by_key(|it| it.fit)?;
        let group = best.group;
        let start = Start {
            at: fetch.at,
            offset: part.offset,
            committed: best.committed,
            earliest: log.log_start_offset(),
            end: log.log_end_offset(),
            is_ambiguous: candidates.iter().any(|other| {
                let overlaps = other.matched_at.is_none_or(|at| at >= best.since);
                other.group != group && other.fit <= best.fit && overlaps
            }),
        };
        let all = &mut *self.observations;
        all.readers.insert(fetch.connection, Rc::clone(group));
        let evidence = all.groups.get_mut(group)?;
        evidence.positions.note_topic(&part.topic, id);
        let position = evidence.positions.entry(id, number)?;
        // The predecessor may have fetched more since the last sample.
        let mut fetches = self.store.waiters().fetches().of_partition(key);
        let latest = fetches.find(|it| position.is_read_by(it.connection));
        position.fetch = latest.or(position.fetch);
        if position.note_start(start, fetch) {
            evidence.restart_wait(key, start.offset);
        }
        Some(Rc::clone(group))
    }
}

impl Examiner<'_> {
    /// The group's latest fetch of a partition. `may_guess` accepts any connection of its clients once the known one has closed.
    pub(in crate::diagnosis) fn last_fetch(
        &self,
        key: PartitionKey,
        position: &Position,
        may_guess: impl Fn(&Fetch) -> bool,
    ) -> Option<Fetch> {
        let fetches = &self.store.waiters().fetches();
        let reader = position
            .reader
            .filter(|(reader, _)| fetches.has_connection(*reader));
        let own = fetches.of_partition(key).filter(|fetch| {
            reader.map_or_else(
                || may_guess(fetch),
                |(reader, _)| reader == fetch.connection,
            )
        });
        let mut fetch = own.max_by_key(|fetch| fetch.at).or(position.fetch)?;
        if let Some(start) = position.last_start {
            fetch.first_offset = start.offset;
        }
        Some(fetch)
    }

    /// The isolation level of the group's latest known fetch.
    pub(crate) fn observed_isolation(&self, group: &[u8]) -> Option<Isolation> {
        let positions = &self.observations.groups.get(group)?.positions;
        let fetches = positions.partitions.values().filter_map(|it| it.fetch);
        Some(fetches.max_by_key(|fetch| fetch.at)?.isolation)
    }

    /// Keeps the positions of these facts, because a fetch session ends with its connection.
    pub(super) fn remember_positions(
        &self,
        facts: &Facts<'_>,
        evidence: &mut Evidence,
        now: Duration,
    ) {
        let positions = &mut evidence.positions;
        let exists = |id: TopicUuid| self.store.topics().find_uuid(id).is_some();
        let deleted = positions.topics.extract_if(.., |_, id| !exists(*id));
        if deleted.count() > 0 {
            positions.partitions.retain(|(id, _), _| exists(*id));
        }
        if facts.members > 0 {
            positions.topics.clear();
        }
        let has_commits = facts.watched().any(|it| it.committed.is_some());
        for partitions in facts.partitions.chunk_by(|a, b| a.topic == b.topic) {
            let name = partitions.first().map_or("", |first| first.topic);
            let Some(id) = self.store.topic_uuid(name.as_bytes()) else {
                continue;
            };
            if facts.members > 0 {
                positions.note_topic(name, id);
            }
            let is_known = |it: &&Partition<'_>| it.fetch.is_some() || it.position.skip.is_some();
            for partition in partitions.iter().filter(is_known) {
                let Some(position) = positions.entry(id, partition.number) else {
                    continue;
                };
                if let Some((from, to)) = position.committed.zip(partition.committed)
                    && to < from
                {
                    position.rewind = Some((now, from, to));
                }
                position.uncommitted = partition.uncommitted();
                if has_commits && let Some(uncommitted) = &mut position.uncommitted {
                    uncommitted.confirmed.get_or_insert(now);
                }
                position.jump = partition.jump();
                position.skip = partition.skip();
                (position.fetch, position.committed) = (partition.fetch, partition.committed);
            }
        }
    }
}

impl Collector<'_> {
    /// Ends a connection's fetch session, and keeps how far it got since the last sample.
    pub(crate) fn end_fetch_session(&mut self, connection: ConnectionId) {
        let (all, store) = (&mut self.observations, &self.store);
        for (client, part, offset) in store.waiters().fetches().progress(connection) {
            let Some(id) = store.topic_uuid(part.topic.as_bytes()) else {
                continue;
            };
            all.readings.note_end((client, id, part.partition), offset);
            if let Some(group) = all.readers.get(&connection)
                && let Some(evidence) = all.groups.get_mut(group)
                && let Some(position) = evidence.positions.entry(id, part.partition)
                && position.is_read_by(connection)
            {
                position.reached = position.reached.max(Some(offset));
            }
        }
        self.store.waiters_mut().fetches_mut().close(connection);
    }

    /// Notes a commit without membership before it is stored. It ties a skip of its client to
    /// the group, which a fetch cannot.
    pub(crate) fn note_own_commit(
        &mut self,
        client: u64,
        place: Place<'_>,
        offset: i64,
    ) -> Option<()> {
        let key = self
            .store
            .logs()
            .partition_key(place.topic, place.partition)?;
        let (id, number) = (self.store.logs().topic_of(key)?.uuid, place.partition);
        let reading = self.observations.readings.get_mut((client, id, number))?;
        let start = reading.start;
        let passes_gap = start.offset <= offset && std::mem::take(&mut reading.is_after_gap);
        let positions = &mut self.observations.groups.get_mut(place.group)?.positions;
        // The commit may be that of another reader with the same client id.
        let is_alone = || {
            let mut fetches = self.store.waiters().fetches().of_partition(key);
            fetches.all(|it| it.client != client || it.connection == start.connection)
        };
        if let Some(position) = positions.partitions.get_mut(&(id, number)) {
            let has_gone_back = |it: &mut Skip| it.at < start.at && start.offset < it.to;
            position.skip.take_if(|it| has_gone_back(it) && is_alone());
        }
        // What the previous connection fetched beyond its commit, it may never have processed.
        let from = self.groups.committed().get(place)?.offset;
        if passes_gap && from < start.offset && is_alone() {
            let (at, to) = (start.at, start.offset);
            positions
                .entry(id, number)?
                .note_skip(Skip { at, from, to });
        }
        Some(())
    }

    /// Adds the jumps of the group's consumers to its evidence.
    pub(super) fn collect_jumps(&mut self, evidence: &mut Evidence) {
        if !self.store.has_jumps() {
            return;
        }
        for (&(id, number), position) in &mut evidence.positions.partitions {
            if let Some((reader, _)) = position.reader
                && let Some(topic) = self.store.topics().find_uuid(id)
                && let Some(&key) = topic.partitions.get(number as usize)
            {
                position.jump = self.store.take_jump(reader, key).or(position.jump);
            }
        }
    }
}
