//! Tells a service that is missing from a group that nobody expects back.

use std::rc::Rc;
use std::time::Duration;

use super::evidence::Evidence;
use super::facts::{Facts, Role};
use super::hash;
use super::members::Exit;
use crate::api::GroupKind;
use crate::auth::Resource;
use crate::broker::Broker;
use crate::fs::Fs;
use crate::work;

/// Groups that are searched for a successor.
const SIBLINGS_MAX: usize = 64;
/// A shorter number may name a site or shard.
const GENERATED_BYTES_MIN: usize = 4;
const ONE_OFF_MAX: Duration = Duration::from_mins(1);
/// For how long a deployment may run two instances of a service, or none.
pub(super) const DEPLOYMENT: Duration = Duration::from_mins(5);
/// Groups that begin within this time are peers.
const PEERS: Duration = Duration::from_secs(15);
/// After this much uptime, an alert on the group has fired, even across a restart.
const ABANDONED_MS: i64 = 20 * 60_000;

impl<F: Fs> Broker<F> {
    /// At startup. An old commit alone proves nothing: a service may have had nothing to read.
    pub(in crate::broker) fn find_abandoned_groups(&mut self, now: Duration) {
        // The time of a group's last member is stored only this exactly.
        let slack_ms = self.coordinator().retention_ms() / 100;
        for group in self.groups.group_ids(b"") {
            let used_ms = self.groups.committed.used_ms(group);
            let idle_ms = used_ms.map_or(0, |ms| self.store.context.idle_ms(ms));
            let is_service = self.groups.committed.is_steady(group);
            if idle_ms < ABANDONED_MS || is_service || self.groups.live_kind(group).is_some() {
                continue;
            }
            let facts = self.facts(group, &Evidence::default(), &|_| true, now);
            // A single offset is often a transaction marker.
            let has_lag = facts.partitions.iter().any(|it| it.next < it.end - 1);
            if has_lag || facts.kind != GroupKind::Simple && idle_ms > ABANDONED_MS + slack_ms {
                let roles = &mut self.observations.expired;
                roles.insert(hash(group), (Role::Abandoned, now));
            }
        }
    }

    pub(super) fn add_role(
        &self,
        facts: &mut Facts<'_>,
        evidence: &Evidence,
        sees: &dyn Fn(Resource<'_>) -> bool,
        now: Duration,
    ) {
        let (departures, committed) = (&evidence.members.departures, &self.groups.committed);
        if evidence.last_activity.is_none() && departures.is_empty() {
            let is_unused = evidence.last_commit.is_none();
            match self.observations.expired.get(&hash(facts.group)) {
                Some(&known) if known.0 != Role::Abandoned || is_unused => {
                    (facts.role, facts.started) = known;
                }
                _ if is_unused && committed.is_steady(facts.group) => facts.role = Role::Missing,
                _ => facts.role = Role::Unknown,
            }
        }
        if evidence.is_reading(facts, now) {
            return;
        }
        if self.has_successor(facts, evidence, sees) {
            facts.role = Role::Replaced;
        } else if has_one_brief_run(evidence) {
            facts.role = Role::OneOff;
        }
    }

    fn has_successor(
        &self,
        facts: &Facts<'_>,
        own: &Evidence,
        sees: &dyn Fn(Resource<'_>) -> bool,
    ) -> bool {
        let group = facts.group;
        let fixed = words(group).take_while(|it| !is_variable(it));
        let length: usize = fixed.map(|it| it.len() + 1).sum();
        let prefix = group.split_at(length.saturating_sub(1)).0;
        let is_release = words(group).any(names_release);
        let follows = |name: &[u8], other: &Evidence| match (facts.role, other.created) {
            (Role::Unknown | Role::Missing | Role::Abandoned, _) => {
                is_release && !self.were_peers(group, name)
            }
            (_, Some(at)) => {
                (is_release || !own.members.has_failed())
                    && Some(at) > own.created.map(|it| it + PEERS)
                    && at.abs_diff(own.last_active) <= DEPLOYMENT
            }
            _ => false,
        };
        let near = self.observations.groups.range(Rc::<[u8]>::from(prefix)..);
        let similar = near.take_while(|(name, _)| name.starts_with(prefix));
        similar.take(SIBLINGS_MAX).any(|(name, other)| {
            work::charge(work::ITEM);
            other.last_active > own.last_active
                && other.last_activity.is_some()
                && follows(name, other)
                && !(has_one_brief_run(other) && self.groups.live_kind(name).is_none())
                && application(name).eq(application(group))
                && sees(Resource::Group(name))
                && self.topics_read_by(name) == self.topics_read_by(group)
        })
    }

    /// Whether the stored commits show that both began together, or long ran side by side.
    fn were_peers(&self, group: &[u8], other: &[u8]) -> bool {
        let times = |name| self.groups.committed.commit_times(name);
        times(group).zip(times(other)).is_some_and(|(own, other)| {
            other.start <= own.start + PEERS || other.start + DEPLOYMENT < own.end
        })
    }
}

/// Whether the only consumer that has left the group closed within [`ONE_OFF_MAX`].
fn has_one_brief_run(evidence: &Evidence) -> bool {
    let departures = &evidence.members.departures;
    let has_joined_once = evidence.created.is_some() && departures.len() == 1;
    let only = departures
        .front()
        .filter(|it| has_joined_once && it.exit() == Exit::Closed);
    only.is_some_and(|it| it.lifetime().is_some_and(|time| time < ONE_OFF_MAX))
}

fn words(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    name.split(u8::is_ascii_punctuation)
}

/// Whether the word is a deployment's colour, a version or a generated id.
fn names_release(word: &[u8]) -> bool {
    matches!(word, b"blue" | b"green" | [b'v', b'0'..=b'9', ..])
        || word.len() >= GENERATED_BYTES_MIN && word.iter().all(u8::is_ascii_hexdigit)
}

fn is_variable(word: &[u8]) -> bool {
    names_release(word) || word.iter().all(u8::is_ascii_digit)
}

/// The words of a group's name that outlast a deployment.
fn application(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    words(name).filter(|it| !is_variable(it))
}
