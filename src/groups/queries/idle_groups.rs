//! Finds the unread records of idle groups, and warns before a set expiry ends their hold.

use super::holders::NEARLY_PERCENT;
use crate::api::{PartitionKey, counted, quoted};
use crate::groups::queries::GroupQueries;
use crate::groups::state::Groups;
use crate::groups::state::committed::offset_record::Place;
use crate::storage::Log;
use crate::store::Logs;
use crate::util::work;
use crate::util::work::Budget;

/// The first wanted partition in which a group has unread records, and their first offset.
pub(in crate::groups) fn first_unread(
    groups: &Groups,
    logs: &Logs,
    group: &[u8],
    is_wanted: impl Fn(PartitionKey) -> bool,
) -> Option<(PartitionKey, i64)> {
    let is_subscriber = groups.is_kafka_group(group);
    groups.committed.topics(group).find_map(|name| {
        (0..)
            .zip(logs.partition_keys(name))
            .find_map(|(number, &key)| {
                work::charge(work::ITEM);
                let log = logs.log(key)?;
                let committed = groups.committed.latest(Place::new(group, name, number));
                let offset = committed.or(is_subscriber.then_some(0))?;
                let offset = offset.max(log.log_start_offset());
                // A single offset after a commit is often a transaction marker.
                let end = log.last_stable_offset() - i64::from(committed.is_some());
                (offset < end && is_wanted(key)).then_some((key, offset))
            })
    })
}

impl GroupQueries<'_> {
    /// Warns in the last fifth of the time before a group that holds records expires under a set
    /// `offsets.retention.minutes`. `is_wanted` chooses by group and topic.
    pub(crate) fn expiring_group_warning(
        self,
        is_wanted: &dyn Fn(&[u8], &str) -> bool,
    ) -> Option<String> {
        let (groups, logs) = (self.groups, self.store.logs());
        let is_built_in = |log: &Log| log.config().has_built_in_retention;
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
