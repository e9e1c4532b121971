//! Finds the unread records of idle groups, and warns before their hold ends.

use std::ops::Range;

use super::holders::NEARLY_PERCENT;
use crate::api::{PartitionKey, counted, quoted};
use crate::auth::shell_command;
use crate::groups::queries::GroupQueries;
use crate::groups::state::Groups;
use crate::groups::state::attendance::{Attendance, HOLD_MS};
use crate::groups::state::committed::offset_record::Place;
use crate::storage::Log;
use crate::store::Logs;
use crate::util::timestamp::date;
use crate::util::work;
use crate::util::work::Budget;

/// The idle times in the last fifth of a hold.
pub(in crate::groups) const ENDING_HOLD_MS: Range<i64> = HOLD_MS / 100 * NEARLY_PERCENT..HOLD_MS;

fn is_built_in(log: &Log) -> bool {
    log.config().has_built_in_retention
}

/// The first wanted partition in which a group has unread records, and their first offset.
pub(in crate::groups) fn first_unread(
    groups: &Groups,
    logs: &Logs,
    group: &[u8],
    is_wanted: impl Fn(PartitionKey) -> bool,
) -> Option<(PartitionKey, i64)> {
    let mut topics = groups.committed.topics(group);
    topics.find_map(|topic| first_unread_in(groups, logs, group, topic, &is_wanted))
}

fn first_unread_in(
    groups: &Groups,
    logs: &Logs,
    group: &[u8],
    topic: &str,
    is_wanted: impl Fn(PartitionKey) -> bool,
) -> Option<(PartitionKey, i64)> {
    let is_subscriber = groups.is_kafka_group(group);
    (0..)
        .zip(logs.partition_keys(topic))
        .find_map(|(number, &key)| {
            work::charge(work::ITEM);
            let log = logs.log(key)?;
            let committed = groups.committed.latest(Place::new(group, topic, number));
            let offset = committed.or(is_subscriber.then_some(0))?;
            let offset = offset.max(log.log_start_offset());
            // A consumer commits the offset of the marker that follows its last record.
            let is_marker = committed.is_some() && log.may_be_marker(offset);
            let end = log.last_stable_offset() - i64::from(is_marker);
            (offset < end && is_wanted(key)).then_some((key, offset))
        })
}

impl GroupQueries<'_> {
    /// The first unread record of a running Kafka group that has dropped the topic, in the last
    /// fifth of that hold. Until it first returns, a rare reader looks like one that has moved.
    pub(in crate::groups) fn unread_in_ending_hold(
        self,
        group: &[u8],
        topic: &str,
    ) -> Option<(PartitionKey, i64)> {
        let groups = self.groups;
        let is_ending = self.with_ages(|ages| {
            ages.expiry_ms.is_none()
                && groups.uses.kept_alive_ms(group, topic).is_none()
                && ENDING_HOLD_MS.contains(&groups.idle_ms(group, topic, ages))
                && groups.group_attendance(group, ages) == Attendance::Present
        });
        is_ending.then(|| self.first_held(group, topic))?
    }

    /// A group's first unread record in a topic with the built-in retention.
    pub(in crate::groups) fn first_held(
        self,
        group: &[u8],
        topic: &str,
    ) -> Option<(PartitionKey, i64)> {
        let (groups, logs) = (self.groups, self.store.logs());
        if !groups.committed.has_topic(group, topic) {
            return None;
        }
        let is_held = |key| logs.log(key).is_some_and(is_built_in);
        first_unread_in(groups, logs, group, topic, is_held)
    }

    /// Warns of the holds that [`Self::unread_in_ending_hold`] describes.
    pub(crate) fn ending_hold_warning(
        self,
        is_wanted: &dyn Fn(&[u8], &str) -> bool,
    ) -> Option<String> {
        let holds = self.groups.expiry.ending_holds();
        let mut at_risk = holds
            .filter(|(group, topic)| is_wanted(group, topic))
            .filter_map(|(group, topic)| Some((group, self.unread_in_ending_hold(group, topic)?)));
        let (group, (key, offset)) = at_risk.next()?;
        let others = match at_risk.next() {
            None => "",
            Some(_) => "; other topics or groups are affected too",
        };
        let (topic, number) = self.store.logs().place(key);
        let preview = format!("mini-broker groups delete-offsets --topic={topic} --dry-run");
        Some(format!(
            "the group \"{}\" reads other topics, but has not used {topic} for four weeks. On {}, \
             retention stops keeping its unread records, in {topic}/{number} from offset {offset} \
             on{others}. Let it read the topic before then, or set the topic's retention.ms to -1. \
             If it will never read it again, preview the deletion of its offsets there: `{}`",
            quoted(group),
            date(self.hold_end_ms(group, topic)?),
            shell_command(&preview, group)
        ))
    }

    /// Warns in the last fifth of the time before a group that holds records expires under a set
    /// `offsets.retention.minutes`. `is_wanted` chooses by group and topic.
    pub(crate) fn expiring_group_warning(
        self,
        is_wanted: &dyn Fn(&[u8], &str) -> bool,
    ) -> Option<String> {
        let (groups, logs) = (self.groups, self.store.logs());
        self.with_ages(|ages| {
            let nearly_ms = ages.expiry_ms? / 100 * NEARLY_PERCENT;
            let budget = Budget::new(work::PHASE);
            let is_expiring = |group: &&[u8]| {
                groups
                    .committed
                    .used_ms(group)
                    .is_some_and(|ms| (ages.idle_ms)(ms) >= nearly_ms)
                    && !groups.is_needed(group)
            };
            let mut at_risk = groups
                .committed
                .groups_from(b"")
                .filter(is_expiring)
                .take_while(|_| !budget.is_spent())
                .filter_map(|group| {
                    let is_held = |key| {
                        logs.log(key).is_some_and(is_built_in)
                            && is_wanted(group, logs.place(key).0)
                    };
                    Some((group, first_unread(groups, logs, group, is_held)?))
                });
            let (group, (key, offset)) = at_risk.next()?;
            let others = match at_risk.count() {
                0 => String::new(),
                count => format!(", and likewise for {}", counted(count, "more group")),
            };
            let (topic, number) = logs.place(key);
            Some(format!(
                "the idle group \"{}\" will soon expire, and retention then stops keeping the \
                 records that it has not read in {topic}/{number}, from offset {offset} \
                 on{others}. Start its consumer, or raise offsets.retention.minutes",
                quoted(group)
            ))
        })
    }
}
