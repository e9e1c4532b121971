//! The dead letters that nobody has replayed, as far as the coordinator has counted them.

use std::cmp::Reverse;

use crate::api::PartitionKey;
use crate::api::share::{DeadLetterCount, LetterPlace, REPLAY_GROUP_SUFFIX};
use crate::groups::queries::GroupQueries;
use crate::groups::state::committed::offset_record::Place;
use crate::groups::state::unreplayed::{LISTED_MAX, Letters, PartitionId};
use crate::storage::Log;
use crate::util::ordered::SharedSort;
use crate::util::work;

/// A partition of a queue's dead-letter topic.
pub(in crate::groups) struct Source<'a> {
    pub(in crate::groups) id: PartitionId,
    pub(in crate::groups) key: PartitionKey,
    pub(in crate::groups) log: &'a Log,
    /// The offset of the replay's group, or 0.
    pub(in crate::groups) position: i64,
    pub(in crate::groups) letters: Option<&'a Letters>,
}

impl Source<'_> {
    /// The offset from which letters are unreplayed.
    pub(in crate::groups) fn start(&self) -> i64 {
        self.position.max(self.log.log_start_offset())
    }

    /// Whether a record that a replay would read has not been counted.
    pub(in crate::groups) fn is_behind(&self) -> bool {
        let (start, end) = (self.start(), self.log.last_stable_offset());
        let is_read = |it: &Letters| it.covers(start) && it.next_offset() >= end;
        start < end && !self.letters.is_some_and(is_read)
    }
}

impl<'a> GroupQueries<'a> {
    pub(in crate::groups) fn dead_letter_sources(
        self,
        share_group: &'a str,
    ) -> impl Iterator<Item = Source<'a>> {
        let logs = self.store.logs();
        let name = self.groups.configs.dead_letter_topic(share_group);
        let topic = name.and_then(|name| self.store.topics().named(name.as_bytes()));
        topic.into_iter().flat_map(move |topic| {
            let group = format!("{share_group}{REPLAY_GROUP_SUFFIX}");
            let partitions = (0..).zip(&topic.partitions);
            partitions.filter_map(move |(number, &key)| {
                work::charge(4 * work::ITEM);
                let place = Place::new(group.as_bytes(), &topic.name, number);
                let commit = self.groups.committed.get(place);
                let share_groups = self
                    .groups
                    .dead_letters
                    .partitions
                    .get(&(topic.uuid, number));
                Some(Source {
                    id: (topic.uuid, number),
                    key,
                    log: logs.log(key)?,
                    position: commit.map_or(0, |commit| commit.offset),
                    letters: share_groups.and_then(|share_groups| share_groups.get(share_group)),
                })
            })
        })
    }

    /// The unreplayed letters in the queue's current dead-letter topic. It reads nothing.
    pub(crate) fn dead_letter_count(self, share_group: &str) -> DeadLetterCount {
        let mut total = DeadLetterCount::default();
        for source in self.dead_letter_sources(share_group) {
            total.is_incomplete |= source.is_behind() || source.log.is_offline();
            if let Some(letters) = source.letters {
                let newest = letters.newest_from(source.start()).last();
                total.letters += letters.count_from(source.start());
                total.newest_ms = total.newest_ms.max(newest.map(|it| it.timestamp));
            }
        }
        total
    }

    /// The newest of those letters, the newest first.
    pub(crate) fn newest_dead_letters(self, share_group: &str) -> Vec<LetterPlace> {
        let mut places = Vec::new();
        for source in self.dead_letter_sources(share_group) {
            let letters = source.letters.into_iter();
            let newest = letters.flat_map(|it| it.newest_from(source.start()));
            places.extend(newest.map(|letter| LetterPlace {
                timestamp: letter.timestamp,
                offset: letter.offset,
                partition: source.id.1,
            }));
        }
        places.order_by_key(|place| Reverse(*place));
        places.truncate(LISTED_MAX);
        places
    }
}
