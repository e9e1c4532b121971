//! Warns before retention overtakes a group that is running, or has just stopped.

use std::time::Duration;

use super::evidence::{Backlog, Evidence, FIRST_PATIENCE, Mark, RetentionRisk};
use super::facts::{Facts, Partition, Role, distance};
use super::is_within;
use crate::api::{GroupKind, counted, quoted};
use crate::broker::Broker;
use crate::broker::groups::committed::offset_record::Place;
use crate::fs::Fs;
use crate::storage::data_dir::settings::TOTAL_BYTES;

/// A partition without a member is watched for this long after its last commit.
const STOPPED_MS_MAX: i64 = 15 * 60_000;

/// A backlog is judged after this time, when its rates and transaction markers are known.
const OBSERVATION: Duration = Duration::from_secs(15);

impl<F: Fs> Broker<F> {
    pub(super) fn sample_retention(
        &self,
        facts: &Facts<'_>,
        evidence: &Evidence,
        now: Duration,
    ) -> RetentionRisk {
        let (mut risk, mut backlogs) = (RetentionRisk::default(), Vec::new());
        // Clients work off one partition at a time, so the sums of the rates decide.
        let (mut consumed, mut produced) = (0_u64, 0_u64);
        for partition in facts.watched() {
            let (key, end, unread) = (partition.key, partition.end, evidence.unread(partition));
            let is_watched = unread > 0 && self.is_in_use(facts, partition);
            let Some(committed) = partition.committed.filter(|_| is_watched) else {
                continue;
            };
            let current = Mark {
                at: now,
                committed,
                end,
            };
            // A group that has caught up or gone back starts over.
            let known = evidence.retention.marks.get(&key).copied();
            let [from, next] = match known
                .filter(|[from, next]| (next.committed..from.end).contains(&committed))
            {
                Some([_, next]) if next.at + FIRST_PATIENCE <= now => [next, current],
                marks => marks.unwrap_or([current; 2]),
            };
            risk.marks.insert(key, [from, next]);
            let elapsed = now.saturating_sub(from.at);
            if elapsed >= OBSERVATION {
                let rate = |records: u64| records.saturating_mul(3600) / elapsed.as_secs();
                let own_rate = rate(distance(from.committed, committed));
                consumed = consumed.saturating_add(own_rate);
                produced = produced.saturating_add(rate(distance(from.end, end)));
                backlogs.push(Backlog {
                    key,
                    offset: end.saturating_sub_unsigned(unread),
                    consumed: own_rate,
                });
            }
        }
        let is_running =
            evidence.is_reading(facts, now) || is_within(evidence.last_commit, OBSERVATION, now);
        let is_gaining = is_running && consumed > produced;
        risk.near_limit = backlogs.iter().find_map(|&backlog| {
            let log = self.store.logs.log(backlog.key)?;
            let limit = log
                .retention()
                .nearly_reached_limit(backlog.offset, self.turn_ms())?;
            let is_safe = is_gaining && !self.expires_unread(backlog, consumed, now);
            (!is_safe).then_some((backlog, limit))
        });
        if !is_gaining && self.store.logs.settings.retention_total_bytes > 0 {
            let arrivals = backlogs
                .iter()
                .filter_map(|&it| Some((it, self.arrival_ms(it)?)));
            risk.oldest = arrivals.min_by_key(|(_, arrival_ms)| *arrival_ms);
        }
        risk
    }

    fn turn_ms(&self) -> i64 {
        self.store.logs.context.turn_ms.get().cast_signed()
    }

    /// Queues have a warning of their own, and their replays none.
    fn is_in_use(&self, facts: &Facts<'_>, partition: &Partition<'_>) -> bool {
        if facts.kind == GroupKind::Share || facts.replays.is_some() || facts.role == Role::Replaced
        {
            return false;
        }
        let place = Place::new(facts.group, partition.topic, partition.number);
        let is_recent = |ms| self.turn_ms().saturating_sub(ms) <= STOPPED_MS_MAX;
        facts.members > 0 && partition.is_subscribed
            || self
                .groups
                .committed
                .committed_ms(place)
                .is_some_and(is_recent)
    }

    /// Whether `retention.ms` deletes the segment before the group has read it. A partition that
    /// waits for its turn is assumed to get the rate of the whole group.
    fn expires_unread(&self, backlog: Backlog, group_rate: u64, now: Duration) -> bool {
        let log = self.store.logs.log(backlog.key);
        let Some((end, expiry_ms)) =
            log.and_then(|it| it.retention().segment_expiry(backlog.offset))
        else {
            return false;
        };
        let left = Duration::from_millis(distance(self.turn_ms(), expiry_ms))
            .max(self.store.upkeep.retention.next_pass().saturating_sub(now));
        let rate = match backlog.consumed {
            0 => group_rate,
            own => own,
        };
        rate.saturating_mul(left.as_secs()) / 3600 < distance(backlog.offset, end)
    }

    /// `None` if the total limit does not delete from the topic.
    fn arrival_ms(&self, Backlog { key, offset, .. }: Backlog) -> Option<i64> {
        let (log, topic) = (self.store.logs.log(key)?, self.store.logs.topic_of(key)?);
        (!self
            .store
            .upkeep
            .retention
            .is_exempt(&self.store.logs, topic))
        .then(|| log.retention().arrival_ms_of(offset))
    }

    pub(in crate::broker) fn group_retention_warning(&self) -> Option<String> {
        let groups = || self.observations.groups.iter();
        let mut at_risk =
            groups().filter_map(|(group, it)| Some((group, it.retention.near_limit?)));
        let (group, (backlog, limit)) = at_risk.next().or_else(|| {
            let oldest = groups().filter_map(|(group, it)| Some((group, it.retention.oldest?)));
            let (group, (backlog, arrival_ms)) = oldest.min_by_key(|(_, (_, ms))| *ms)?;
            self.store
                .upkeep
                .retention
                .is_near_total_limit(&self.store.logs, arrival_ms)
                .then_some((group, (backlog, TOTAL_BYTES)))
        })?;
        let others = match at_risk.count() {
            0 => String::new(),
            count => format!(", and unread records of {}", counted(count, "more group")),
        };
        let (topic, number) = self.store.logs.place(backlog.key);
        Some(format!(
            "retention will soon delete records that the group \"{}\" has not read in \
             {topic}/{number}, from offset {} on{others}. Let it catch up, or raise {limit}",
            quoted(group),
            backlog.offset
        ))
    }

    /// For `groups explain`, whether or not the group is in use.
    pub(super) fn retention_note(&self, facts: &Facts<'_>, evidence: &Evidence) -> Option<String> {
        // A single offset is often a transaction marker.
        let mut lagging = facts
            .watched()
            .filter(|it| it.jobs.is_none() && it.committed.is_some() && evidence.unread(it) > 1);
        lagging.find_map(|partition| {
            let (log, offset) = (self.store.logs.log(partition.key)?, partition.next);
            let limit = log
                .retention()
                .nearly_reached_limit(offset, self.turn_ms())?;
            Some(format!(
                "The unread records of {partition} from offset {offset} on are close to {limit}. \
                 Retention deletes them whether or not the group has read them."
            ))
        })
    }
}
