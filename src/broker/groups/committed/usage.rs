//! Which groups are in use, where they begin in new partitions, and what is forgotten of the others.

#![forbid(unsafe_code)]

use std::collections::btree_map::Entry::Occupied;
use std::ops::Range;
use std::rc::Rc;

use super::Committed;
use crate::broker::groups::committed::offset_record::{Commit, Place};

impl Committed {
    /// The group's offsets that were committed at a time for which `is_old` holds.
    pub(in crate::broker) fn older(
        &self,
        group: &[u8],
        is_old: impl Fn(i64) -> bool,
    ) -> Vec<(Rc<str>, u32)> {
        let mut found = Vec::new();
        for (topic, entries) in self
            .groups
            .get(group)
            .into_iter()
            .flat_map(|offsets| &offsets.topics)
        {
            let old = entries
                .iter()
                .filter(|(_, entry)| entry.pending.is_none() && is_old(entry.committed_ms));
            found.extend(old.map(|(&partition, _)| (Rc::clone(topic), partition)));
        }
        found
    }

    /// A topic has new partitions. The groups that have offsets in it begin at their first records, whatever their members ask for: those may be away while
    /// the records come.
    pub(in crate::broker) fn begin_partitions(&mut self, topic: &str, partitions: Range<u32>) {
        for group in self.by_topic.groups_in(topic) {
            for partition in partitions.clone() {
                let place = Place {
                    group: &group,
                    topic,
                    partition,
                };
                if self.latest(place).is_some() {
                    continue;
                }
                if let Err(error) = self.commit(place, Commit::at(0)) {
                    log::warn!(
                        "topic={topic} has new partitions, and not every group has a committed offset for them: {error}"
                    );
                    return;
                }
            }
        }
    }

    /// Deletes the offsets of all groups in a deleted topic. Later flushes write their tombstones.
    pub(in crate::broker) fn forget_topic(&mut self, topic: &str) {
        let mut deleted = Vec::new();
        for group in self.by_topic.take(topic) {
            let Occupied(mut offsets) = self.groups.entry(Rc::clone(&group)) else {
                continue;
            };
            let entries = offsets.get_mut().topics.remove(topic).unwrap_or_default();
            self.pairs -= 1;
            self.entries -= entries.len();
            if self.metadata_bytes > 0 {
                let metadata = entries
                    .values()
                    .filter_map(|entry| entry.commit.as_ref()?.metadata.as_deref());
                self.metadata_bytes -= metadata.map(str::len).sum::<usize>();
            }
            deleted.push((group, entries));
            if offsets.get().topics.is_empty() {
                offsets.remove();
            }
        }
        for pending in &mut self.pending {
            pending.place.take_if(|(_, name, _)| **name == *topic);
        }
        self.forgotten.insert_topic(topic, deleted);
    }

    /// A member of the group was heard of.
    pub(in crate::broker) fn note_use(&mut self, group: &[u8], wall_ms: i64) {
        if let Some(offsets) = self.groups.get_mut(group) {
            offsets.used_ms = offsets.used_ms.max(wall_ms);
        }
    }

    /// Records when each group last had members. Returns those whose newest stored commit is more than `slack_ms` older.
    pub(in crate::broker) fn note_members(
        &mut self,
        slack_ms: i64,
        last_ms: impl Fn(&[u8]) -> i64,
    ) -> Vec<Rc<[u8]>> {
        let mut stale = Vec::new();
        for (group, offsets) in &mut self.groups {
            offsets.used_ms = offsets.used_ms.max(last_ms(group));
            if offsets.used_ms.saturating_sub(offsets.noted_ms) > slack_ms {
                stale.push(Rc::clone(group));
            }
        }
        stale
    }

    /// The group's newest stored commit in the accepted topics, except in partitions with a pending one.
    pub(in crate::broker) fn newest(
        &self,
        group: &[u8],
        accepts: impl Fn(&str) -> bool,
    ) -> Option<(Rc<str>, u32, Commit)> {
        let (topic, partition, entry) = self
            .groups
            .get(group)?
            .topics
            .iter()
            .filter(|(topic, _)| accepts(topic))
            .flat_map(|(topic, entries)| {
                entries
                    .iter()
                    .map(move |(&number, entry)| (topic, number, entry))
            })
            .filter(|(.., entry)| entry.pending.is_none())
            .min_by_key(|(.., entry)| std::cmp::Reverse(entry.committed_ms))?;
        Some((Rc::clone(topic), partition, entry.commit.clone()?))
    }

    /// Forgets the groups that nobody used for `retention_ms`, but for those that are known otherwise. `age_ms` gives the age of a time. Returns their names.
    pub(in crate::broker) fn expire(
        &mut self,
        retention_ms: i64,
        age_ms: impl Fn(i64) -> i64,
        is_known: impl Fn(&[u8]) -> bool,
    ) -> Vec<Rc<[u8]>> {
        let groups = self.groups.iter();
        let expired = groups
            .filter(|(group, offsets)| age_ms(offsets.used_ms) >= retention_ms && !is_known(group));
        let expired: Vec<Rc<[u8]>> = expired.map(|(group, _)| Rc::clone(group)).collect();
        for group in &expired {
            self.forget_group(group);
        }
        expired
    }
}
