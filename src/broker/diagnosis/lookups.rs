//! Connects a topic that Metadata refused with the group of the refused client.
//!
//! librdkafka omits such a topic from its `JoinGroup`, and does not join if no other is left. Metadata names no group, so the requests are matched
//! by [`Client::key`]. A refusal alone proves nothing, because a healthy consumer may ask about any topic.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use super::causes::LATE;
use super::evidence::{Refusal, is_within};
use super::{RETENTION, insert_bounded};

/// librdkafka requests the metadata of its whole subscription at most this long before it joins.
const JOIN_DELAY_MAX: Duration = Duration::from_secs(5);
/// It requests that metadata again every 5 minutes.
const REFRESH_INTERVAL_MAX: Duration = Duration::from_mins(6);

#[derive(Debug, Default)]
pub(in crate::broker) struct Lookups {
    /// The last refusal of each client, with a topic of the same request that was allowed.
    refusals: BTreeMap<u64, (Refusal, Option<Box<str>>)>,
    /// By the hash of a group and a client that has not used it since: the first and the last `FindCoordinator`.
    unused: BTreeMap<(u64, u64), (Duration, Duration)>,
}

fn hash(group: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(group)
}

impl Lookups {
    pub(in crate::broker) fn note_refusal(&mut self, refusal: Refusal, allowed: Option<Box<str>>) {
        // A client that requests a topic alone has another use for it, and later adds it to its periodic requests.
        let was_alone = self
            .refusals
            .get(&refusal.client.key)
            .is_some_and(|(old, allowed)| {
                allowed.is_none()
                    && old.topic == refusal.topic
                    && refusal.at < old.at + REFRESH_INTERVAL_MAX
            });
        if allowed.is_none() || !was_alone {
            insert_bounded(&mut self.refusals, refusal.client.key, (refusal, allowed));
        }
    }

    pub(in crate::broker) fn note_coordinator(&mut self, group: &[u8], client: u64, now: Duration) {
        let key = (hash(group), client);
        let first = self.unused.get(&key).map_or(now, |times| times.0);
        insert_bounded(&mut self.unused, key, (first, now));
    }

    pub(in crate::broker) fn note_use(&mut self, group: &[u8], client: u64) {
        self.unused.remove(&(hash(group), client));
    }

    /// Whether the client still requests a refused topic together with others.
    pub(super) fn is_still_refused(&self, client: u64, now: Duration) -> bool {
        let last = self
            .refusals
            .get(&client)
            .filter(|(_, allowed)| allowed.is_some());
        is_within(
            last.map(|(refusal, _)| refusal.at),
            REFRESH_INTERVAL_MAX,
            now,
        )
    }

    /// The refusals of clients that have found the group's coordinator, but never used it.
    pub(super) fn instead_of_join(
        &self,
        group: &[u8],
        now: Duration,
    ) -> impl Iterator<Item = &Refusal> {
        let unused = self
            .unused
            .range((hash(group), 0)..=(hash(group), u64::MAX));
        unused.filter_map(move |((_, client), &(first, last))| {
            let (refusal, _) = self.refusals.get(client)?;
            let is_current = is_within(Some(last.min(refusal.at)), RETENTION, now);
            (is_current && first + LATE <= now).then_some(refusal)
        })
    }

    /// The refusal of a topic that the client has just requested together with one that it now subscribes to.
    pub(super) fn before_join(
        &self,
        client: u64,
        topics: &[&str],
        now: Duration,
    ) -> Option<Refusal> {
        let (refusal, allowed) = self.refusals.get(&client)?;
        let is_recent = is_within(Some(refusal.at), JOIN_DELAY_MAX, now);
        (is_recent && topics.contains(&allowed.as_deref()?)).then(|| refusal.clone())
    }
}
