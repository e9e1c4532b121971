//! What follows from the time since a reader last used a topic. Downtime never counts.
//!
//! | Unused for | The reader is | It holds records | Its offsets stay |
//! |---|---|---|---|
//! | up to a week | present | yes | yes |
//! | up to five weeks | absent | while the disk has room | unless there are too many such groups |
//! | up to 400 days | dormant | the same, if it still uses other topics | the same |
//!
//! A dormant reader may have moved, or may read the topic only rarely, so its records stay. The
//! exception is a Kafka group that has [dropped](Interest::Dropped) the topic.
//!
//! An `offsets.retention.minutes` that is set replaces this table. A reader is then present in all
//! its topics, until it has used none of them for that long.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use super::Groups;
use super::uses::{Interest, Use};
use crate::api::GroupKind;
use crate::api::limits::GROUP_TOPICS;
use crate::configs::keys;
use crate::util::work;

const DAY_MS: i64 = 24 * 3_600_000;

/// A reader is absent after this time.
pub(in crate::groups) const ABSENT_MS: i64 = 7 * DAY_MS;

/// The holds of a reader that has gone end after this time, which covers a monthly job.
pub(in crate::groups) const HOLD_MS: i64 = 35 * DAY_MS;

/// A reader that still uses other topics holds one for as long as its offsets stay there.
const LONG_HOLD_MS: i64 = keys::OFFSETS_RETENTION_MINUTES.default_number() * 60_000;

/// The stored uses of a reader are outdated if it has been active for so much longer. This exceeds
/// the longest lock, because the end of a job is no use.
const OUTDATED_MS: i64 = DAY_MS;

/// Finding the topics of a group visits all its members. Larger groups are left to the pass of
/// expiry, so that a wave of joins takes linear time.
const PROMPT_MEMBERS_MAX: usize = 16;

/// See the table of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Attendance {
    Present,
    Absent,
    Dormant,
}

/// Judges stored times of the wall clock.
#[derive(Clone, Copy)]
#[expect(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(crate) struct Ages<'a> {
    /// The broker's uptime since a time.
    pub(crate) idle_ms: &'a dyn Fn(i64) -> i64,
    /// `offsets.retention.minutes`, if it is set.
    pub(crate) expiry_ms: Option<i64>,
    pub(crate) now_ms: i64,
}

impl Ages<'_> {
    /// Whether the hold for something that happened at this time has ended.
    pub(crate) fn is_past_hold(&self, time_ms: i64) -> bool {
        (self.idle_ms)(time_ms) >= HOLD_MS
    }

    /// When that hold ends, unless the broker is stopped before; now if it has ended.
    pub(in crate::groups) fn hold_end_ms(&self, time_ms: i64) -> i64 {
        self.now_ms
            .saturating_add((HOLD_MS - (self.idle_ms)(time_ms)).max(0))
    }

    /// How long a reader holds records after its last use.
    pub(in crate::groups) fn reader_hold_ms(&self) -> i64 {
        self.expiry_ms.unwrap_or(HOLD_MS)
    }
}

/// The timestamps of each reader's newest records in `__consumer_offsets`.
#[derive(Debug, Default)]
pub(in crate::groups) struct RecordTimes {
    /// Those about a queue's jobs.
    pub(in crate::groups) of_jobs: HashMap<String, i64>,
    pub(in crate::groups) of_uses: HashMap<Vec<u8>, i64>,
}

impl RecordTimes {
    /// Whether the reader has been active under a release that stores no uses, after a downgrade.
    fn are_uses_outdated(&self, group: &[u8], active_ms: i64) -> bool {
        let stored_ms = self.of_uses.get(group);
        stored_ms.is_some_and(|&ms| active_ms.saturating_sub(ms) > OUTDATED_MS)
    }
}

/// A reader's hold in one topic.
#[derive(Debug, Clone, Copy)]
pub(in crate::groups) struct Claim {
    pub(in crate::groups) is_absent: bool,
    /// When it ends, unless the reader comes back.
    pub(in crate::groups) until_ms: i64,
}

impl Groups {
    /// The uptime since the reader last used the topic, or under a set expiry any topic.
    pub(in crate::groups) fn idle_ms(&self, group: &[u8], topic: &str, ages: Ages<'_>) -> i64 {
        let used_ms = if ages.expiry_ms.is_none() {
            let own = self.uses.get(group, topic);
            if let Some(last) = own.filter(|it| it.ended) {
                return HOLD_MS.max((ages.idle_ms)(last.time_ms));
            }
            own.map(|it| it.time_ms)
                .or_else(|| self.committed.used_ms(group))
        } else if self.live_kind(group).is_some() || self.has_workers(group) {
            None
        } else {
            self.uses
                .latest_ms(group)
                .max(self.committed.used_ms(group))
        };
        used_ms.map_or(0, ages.idle_ms)
    }

    /// `None` if the reader holds nothing in the topic any more.
    pub(in crate::groups) fn claim(
        &self,
        group: &[u8],
        topic: &str,
        ages: Ages<'_>,
    ) -> Option<Claim> {
        let idle_ms = self.idle_ms(group, topic, ages);
        let left_ms = match self.uses.kept_alive_ms(group, topic) {
            Some(latest_ms) if ages.expiry_ms.is_none() => {
                (HOLD_MS - (ages.idle_ms)(latest_ms)).min(LONG_HOLD_MS - idle_ms)
            }
            _ => ages.reader_hold_ms() - idle_ms,
        };
        // Under a set expiry, a group holds until it is deleted, which a transaction can delay.
        let is_awaiting_expiry = ages.expiry_ms.is_some() && self.as_share(group).is_none();
        (left_ms > 0 || is_awaiting_expiry).then(|| Claim {
            is_absent: ages.expiry_ms.is_none() && idle_ms > ABSENT_MS,
            until_ms: ages.now_ms.saturating_add(left_ms.max(0)),
        })
    }

    /// A queue and the position of its replays are never dormant: their jobs still wait.
    pub(in crate::groups) fn attendance(
        &self,
        group: &[u8],
        topic: &str,
        ages: Ages<'_>,
    ) -> Attendance {
        let is_share =
            || self.as_share(group).is_some() || self.configs.replayed_share_group(group).is_some();
        match self.claim(group, topic, ages) {
            Some(claim) if !claim.is_absent => Attendance::Present,
            Some(_) if self.idle_ms(group, topic, ages) < HOLD_MS => Attendance::Absent,
            _ if is_share() => Attendance::Absent,
            _ => Attendance::Dormant,
        }
    }

    /// The best attendance in any topic. A group with members is present.
    pub(in crate::groups) fn group_attendance(&self, group: &[u8], ages: Ages<'_>) -> Attendance {
        let latest = self.uses.of_group(group).max_by_key(|(_, it)| it.time_ms);
        match latest.filter(|_| self.live_kind(group).is_none()) {
            Some((topic, _)) => self.attendance(group, topic, ages),
            None => Attendance::Present,
        }
    }

    fn has_workers(&self, share_group: &[u8]) -> bool {
        let view = self.share_view(share_group);
        view.is_some_and(|view| view.summary().members > 0)
    }

    /// The topics that a group's members subscribe to or have partitions of.
    fn member_topics(&self, group: &[u8]) -> BTreeSet<Rc<str>> {
        let mut topics = BTreeSet::new();
        let Some(view) = self.group_view(group).filter(|it| it.summary().members > 0) else {
            return topics;
        };
        work::charge(view.summary().members * 4 * work::ITEM);
        if let Some(share_group) = self.as_share(group) {
            let kafka = self
                .heartbeat
                .view(share_group)
                .and_then(|it| it.subscribed());
            topics.extend(kafka.into_iter().flatten().map(Rc::from));
            let partitions = view.members().into_iter().flat_map(|it| it.partitions);
            topics.extend(partitions.map(|(topic, _)| topic));
        } else if let Some(subscribed) = view.subscribed() {
            topics.extend(subscribed.into_iter().chain(view.topics()).map(Rc::from));
        } else {
            // Its protocol is unknown, so it may read any of them.
            topics.extend(self.committed.topics(group).map(Rc::from));
        }
        topics
    }

    /// Notes that the group's members use their topics now. A Kafka group that has never committed
    /// leaves no trace.
    pub(in crate::groups) fn note_member_topics(
        &mut self,
        group: &[u8],
        exists: &dyn Fn(&str) -> bool,
        wall_ms: i64,
    ) {
        let share_group = self.as_share(group);
        if share_group.is_none() && self.is_unknown(group) {
            return;
        }
        let mut new = Use {
            subscribed: share_group.is_none(),
            ..Use::at(wall_ms)
        };
        let topics = self.member_topics(group);
        // Only Kafka's consumers name all their topics. One that is still joining has named none.
        if let Some(GroupKind::Classic | GroupKind::Consumer) = self.live_kind(group)
            && !topics.is_empty()
        {
            new.interest = Interest::Stated;
            self.uses.note_subscription(group, &topics);
        }
        for topic in topics {
            work::charge(work::ITEM);
            // Topics without state count against no other limit.
            let has_room =
                self.uses.count() < 2 * GROUP_TOPICS.max || self.uses.get(group, &topic).is_some();
            if self.has_state_in(group, &topic) || new.subscribed && has_room && exists(&topic) {
                self.uses.note(group, &topic, new);
            }
        }
    }

    /// The same when a member has joined or is about to leave, because a short run can fall between
    /// two passes of expiry.
    pub(in crate::groups) fn note_membership(
        &mut self,
        group: &str,
        exists: &dyn Fn(&str) -> bool,
        wall_ms: i64,
    ) {
        let view = self
            .heartbeat
            .view(group)
            .or_else(|| self.classic.view(group));
        if view.is_some_and(|it| it.summary().members <= PROMPT_MEMBERS_MAX) {
            self.note_member_topics(group.as_bytes(), exists, wall_ms);
        }
    }

    /// Call it before a member joins.
    pub(in crate::groups) fn note_joining(&mut self, group: &[u8], kind: GroupKind) {
        if kind != GroupKind::Share && self.live_kind(group).is_none() {
            self.uses.note_return(group);
        }
    }

    /// Notes the resets and replays of queues, which have no clock at hand.
    pub(in crate::groups) fn note_changed_shares(&mut self, wall_ms: i64) {
        for id in std::mem::take(&mut self.shares.used) {
            if let Some(partition) = self.shares.get(id) {
                let (share_group, topic) = (partition.group.as_bytes(), &partition.topic);
                self.uses.note(share_group, topic, Use::at(wall_ms));
            }
        }
    }

    /// Whether a group has offsets in the topic, or a queue has partitions of it.
    pub(in crate::groups) fn has_state_in(&self, group: &[u8], topic: &str) -> bool {
        self.committed.has_topic(group, topic)
            || str::from_utf8(group).is_ok_and(|it| !self.shares.in_topic(it, topic).is_empty())
    }

    /// After a load: completes the stored uses from the times of commits and of the queues' newest
    /// records. Releases up to 0.13.0 stored only those, and only for whole groups.
    pub(in crate::groups) fn complete_uses(&mut self, times: &RecordTimes) {
        self.shares.used.clear();
        for (share_group, &time_ms) in &times.of_jobs {
            let is_outdated = times.are_uses_outdated(share_group.as_bytes(), time_ms);
            for topic in self.shares.topics(share_group) {
                if is_outdated || self.uses.get(share_group.as_bytes(), topic).is_none() {
                    self.uses
                        .note(share_group.as_bytes(), topic, Use::at(time_ms));
                }
            }
        }
        for group in self.committed.groups_from(b"") {
            let topics = self.committed.topics(group);
            let progress = topics.filter_map(|topic| self.committed.progress_ms(group, topic));
            let is_outdated = progress
                .max()
                .is_some_and(|ms| times.are_uses_outdated(group, ms));
            for topic in self.committed.topics(group) {
                let time_ms = match self.uses.get(group, topic).filter(|_| !is_outdated) {
                    Some(last) => {
                        let progress_ms = self.committed.progress_ms(group, topic);
                        progress_ms.filter(|ms| *ms > last.time_ms)
                    }
                    None => self.committed.used_ms(group),
                };
                if let Some(time_ms) = time_ms {
                    self.uses.note(group, topic, Use::at(time_ms));
                }
            }
        }
        for group in self.uses.groups().cloned().collect::<Vec<_>>() {
            self.restore_reader(&group);
        }
    }

    /// A group of CONSUME exists, and holds records, even before its first commit.
    fn restore_reader(&mut self, group: &[u8]) {
        let time_ms = self.uses.latest_ms(group).unwrap_or(i64::MIN);
        self.committed.note_use(group, time_ms);
        if !self.is_unknown(group) || self.as_share(group).is_some() {
            return;
        }
        let subscribed = self.uses.of_group(group).filter(|(_, it)| it.subscribed);
        let topics: Vec<_> = subscribed.map(|(topic, _)| Rc::clone(topic)).collect();
        if !self.is_kafka_group(group) {
            for topic in topics {
                drop(self.subscription(group, &topic));
            }
        }
        match self.by_name.get_mut(group) {
            Some(found) => found.used_ms = time_ms,
            None => self.uses.remove_group(group),
        }
    }
}
