//! Reads the facts of a group from the broker, without what the caller may not see.

use std::collections::BTreeSet;
use std::time::Duration;

use super::causes::{Diagnosis, diagnose};
use super::evidence::{Client, Evidence, RECENT, Refusal, is_within};
use super::facts::{Facts, Fetch, Partition, Transaction, distance};
use crate::api::{GroupKind, GroupState, Now, quoted};
use crate::auth::{Named, Operation, Resource};
use crate::broker::groups::committed::offset_record::Place;
use crate::broker::{Broker, TopicLags};
use crate::fs::Fs;
use crate::record::Isolation;
use crate::work;

const METADATA_REFUSED: &str = " Metadata refused that topic to a client with the user, address and client id of the group's consumer.";

/// Whether the caller may know of a resource.
type Sees<'a> = &'a dyn Fn(Resource<'_>) -> bool;

/// A permission that a client needs, with a sentence on how the broker knows.
type Need<'a> = (&'a Client, Operation, Resource<'a>, &'static str);

fn need<'a>(refusal: &'a Refusal, group: &'a [u8], source: &'static str) -> Need<'a> {
    let topic = refusal.topic.as_deref();
    let resource = topic.map_or(Resource::Group(group), Resource::Topic);
    (&refusal.client, refusal.operation, resource, source)
}

impl<F: Fs> Broker<F> {
    pub(in crate::broker) fn diagnose(
        &self,
        group: &[u8],
        sees: Sees<'_>,
        lags: &mut TopicLags,
        now: Now,
    ) -> Diagnosis {
        let (observations, none) = (&self.observations, Evidence::default());
        let evidence = observations.groups.get(group).map_or(&none, |known| known);
        let mut facts = self.facts(group, evidence, sees);
        let topics = self
            .topics_of_group(group)
            .filter(|topic| sees(Resource::Topic(topic.as_bytes())));
        facts.lag = topics.map(|topic| self.total_lag(group, topic, lags)).sum();
        let clients = evidence.clients.iter();
        let throttled = clients.filter_map(|client| observations.throttled.get(client));
        facts.is_throttled = is_within(throttled.max().copied(), RECENT / 2, now.mono);
        facts.refusal = self.missing_permission(&facts, evidence, sees, now.mono);
        facts.transaction = self.blocking_transaction(&facts, sees, now);
        let mut diagnosis = diagnose(&facts, evidence, now.mono);
        let clients = evidence.clients.iter().copied();
        let clients = clients.chain(observations.lookups.unjoined(group, now.mono));
        if facts.refusal.is_none()
            && let Some((lack, _)) = self.explain_lack(self.hidden_topics(clients, now.mono), sees)
        {
            let words = format!("{lack} That matters only if the group subscribes to it.");
            diagnosis.evidence.push(words);
        }
        diagnosis
    }

    /// The facts that a sample needs.
    pub(super) fn facts<'a>(
        &'a self,
        group: &'a [u8],
        evidence: &Evidence,
        sees: Sees<'_>,
    ) -> Facts<'a> {
        let summary = self.groups.group_summary(group);
        let subscribed = self.subscriptions(group);
        let mut facts = Facts {
            group,
            kind: summary.kind,
            members: summary.members,
            replays: self.groups.configs.replayed_queue(group),
            started: self.started().mono,
            is_rebalancing: matches!(summary.state, GroupState::Joining | GroupState::Assigning),
            unserved: self
                .groups
                .shares
                .has_unloaded(group)
                .then_some("A topic of the queue"),
            jobs: self.groups.shares.job_counts(group),
            ..Facts::default()
        };
        for topic in self.topics_of_group(group) {
            let is_subscribed = subscribed
                .as_ref()
                .is_none_or(|topics| topics.contains(topic));
            // Kafka's members subscribe together, so their other offsets are left over. Each CONSUME has its own topic.
            if !is_subscribed && summary.kind != GroupKind::Line {
                continue;
            }
            if !sees(Resource::Topic(topic.as_bytes())) {
                facts.is_filtered = true;
                continue;
            }
            if self.store.unserved.contains_key(topic) {
                facts.unserved = Some(topic);
            }
            let first = Place::new(group, topic, 0);
            let numbers: Vec<u32> = if subscribed.is_some() || summary.kind == GroupKind::Share {
                (0..).take(self.store.partition_keys(topic).len()).collect()
            } else {
                let places = self.groups.committed.from(first).map(|(place, _)| place);
                let own = places.take_while(|place| (place.group, place.topic) == (group, topic));
                own.map(|place| place.partition).collect()
            };
            for partition in numbers {
                let place = Place { partition, ..first };
                let found = self.partition(place, summary.kind, is_subscribed, evidence);
                facts.partitions.extend(found);
            }
        }
        facts
    }

    /// The topics that the group's members read; `None` without members, or if the broker cannot tell.
    fn subscriptions(&self, group: &[u8]) -> Option<BTreeSet<&str>> {
        let view = self.groups.group_view(group)?;
        let members = view.summary().members;
        work::charge(members * 4 * work::ITEM);
        view.subscribed().filter(|_| members > 0)
    }

    fn partition<'a>(
        &self,
        place: Place<'a>,
        kind: GroupKind,
        is_subscribed: bool,
        evidence: &Evidence,
    ) -> Option<Partition<'a>> {
        work::charge(8 * work::ITEM);
        let (group, topic, number) = (place.group, place.topic, place.partition);
        let key = self.store.partition_key(topic, number)?;
        let log = &self.store.partitions.get(key)?.log;
        let mut committed = self.groups.committed.get(place).map(|commit| commit.offset);
        let progress = self.store.progress_in(key, committed);
        let (mut next, mut end, mut jobs) = (progress.next, progress.latest, None);
        let fetches = self.store.waiters.fetches.of_partition(key);
        let own = fetches
            .filter(|fetch| evidence.has_client(fetch.client) && Some(fetch.offset) >= committed);
        let fetch = own
            .max_by_key(|fetch| fetch.at)
            .filter(|_| kind != GroupKind::Line && kind != GroupKind::Share);
        let mut isolation = fetch
            .as_ref()
            .map_or(Isolation::Committed, |fetch| fetch.isolation);
        if kind == GroupKind::Share {
            let (queue, shares) = (std::str::from_utf8(group).ok()?, &self.groups.shares);
            let progress = self.share_progress(group, topic, number)?;
            committed = shares.start(*shares.in_topic(queue, topic).get(&number)?);
            isolation = self.share_isolation(queue);
            end = log.read_end(isolation);
            (next, jobs) = (end.saturating_sub_unsigned(progress.lag()), Some(progress));
        }
        let oldest = || log.open_transactions().min_by_key(|open| open.first_offset);
        let held = distance(end, log.high_watermark());
        let is_held = held > 0 && isolation == Isolation::Committed && next <= end;
        Some(Partition {
            key,
            topic,
            number,
            committed,
            earliest: log.log_start_offset(),
            next,
            end,
            held,
            held_by: is_held.then(oldest).flatten().map(|open| open.producer.id),
            is_offline: log.is_offline(),
            is_subscribed,
            fetch: fetch.map(|fetch| Fetch {
                at: fetch.at,
                first_offset: fetch.first_offset,
                offset: fetch.offset,
            }),
            jobs,
        })
    }

    fn blocking_transaction(
        &self,
        facts: &Facts<'_>,
        sees: Sees<'_>,
        now: Now,
    ) -> Option<Transaction> {
        let producers: BTreeSet<i64> = facts
            .partitions
            .iter()
            .filter_map(Partition::blocked_by)
            .collect();
        producers.first()?;
        let open = self.transactions.open_ids().filter_map(|id| {
            work::charge(work::ITEM);
            Some((id, self.transactions.get(id)?))
        });
        let blocking = open.filter(|(_, txn)| producers.contains(&txn.producer.id));
        let (id, txn) = blocking.min_by_key(|(_, txn)| txn.started_ms)?;
        let host = txn.address.map(|address| address.to_string());
        Some(Transaction {
            owner: sees(Resource::TransactionalId(id.as_bytes())).then(|| (id.to_string(), host)),
            producer_id: txn.producer.id,
            age: Duration::from_millis(distance(txn.started_ms, now.wall_ms)),
            timeout: Duration::from_millis(distance(0, txn.timeout_ms.into())),
        })
    }

    /// The topics that Metadata has refused to these clients.
    fn hidden_topics(
        &self,
        clients: impl Iterator<Item = u64>,
        now: Duration,
    ) -> impl Iterator<Item = Need<'_>> {
        let lookups = &self.observations.lookups;
        let refusals = clients.flat_map(move |client| lookups.of_client(client, now));
        refusals.map(|refusal| need(refusal, b"", METADATA_REFUSED))
    }

    /// A permission that the group's consumers lack now, so the cause ends as soon as it is granted.
    fn missing_permission(
        &self,
        facts: &Facts<'_>,
        evidence: &Evidence,
        sees: Sees<'_>,
        now: Duration,
    ) -> Option<(String, String)> {
        let is_reading = evidence.is_reading(facts, now);
        // An outsider's attempt says nothing about a group that works.
        let refusal = evidence.refusal.as_ref().filter(|refusal| {
            !is_reading
                || evidence.has_client(refusal.client.key)
                    && is_within(Some(refusal.at), 2 * RECENT, now)
        });
        let refused = refusal.map(|refusal| need(refusal, facts.group, ""));
        // A consumer that uses `assign` may fetch without any request of its group.
        let lookups = &self.observations.lookups;
        let unjoined = lookups.unjoined(facts.group, now).filter(|&client| {
            !is_reading
                && lookups.of_client(client, now).next().is_some()
                && !self.store.waiters.fetches.has_client(client)
        });
        // A refused Fetch names no group, so the topics that are not being fetched are checked instead.
        let mut topics = self.subscriptions(facts.group).unwrap_or_default();
        for partition in &facts.partitions {
            if is_within(partition.fetch.map(|fetch| fetch.at), RECENT, now) {
                topics.remove(partition.topic);
            }
        }
        let client = evidence.client.as_ref().filter(|client| client.is_kafka);
        let unfetched = topics.into_iter().filter_map(|topic| {
            let topic = Resource::Topic(topic.as_bytes());
            Some((client?, Operation::Read, topic, ""))
        });
        let needs = refused.into_iter().chain(unfetched);
        self.explain_lack(needs.chain(self.hidden_topics(unjoined, now)), sees)
    }

    /// The first of these permissions that is missing: who lacks it, and how to grant it.
    fn explain_lack<'n>(
        &self,
        mut needs: impl Iterator<Item = Need<'n>>,
        sees: Sees<'_>,
    ) -> Option<(String, String)> {
        let policy = Some(&self.security.policy).filter(|policy| policy.is_protected())?;
        let (client, operation, resource, source) =
            needs.find(|(client, operation, resource, _)| {
                !policy.allows(&client.principal, client.address, *operation, *resource)
            })?;
        let (peer, operation_name) = (client.principal.peer(client.address), operation.name());
        let host = client
            .address
            .map_or_else(|| "a Unix socket".to_owned(), |address| address.to_string());
        // Users and their ACLs are part of the cluster's description.
        let (who, advice) = if sees(Resource::Cluster) && sees(resource) {
            let advice = policy.advice(peer, operation, resource, true);
            let user = format!("User {}", quoted(peer.user.as_bytes()));
            (user, format!("Change the ACLs{advice}"))
        } else {
            let advice = "The broker's log has the command that allows it.";
            ("A client".to_owned(), advice.to_owned())
        };
        let what = if sees(resource) {
            resource.to_string()
        } else {
            "a topic that you may not describe".to_owned()
        };
        let lack = format!("{who} at {host} needs {operation_name} on {what}.{source}");
        Some((lack, advice))
    }
}
