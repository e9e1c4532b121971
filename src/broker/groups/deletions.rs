//! The groups and offsets that the current request deletes.

use std::collections::{BTreeMap, BTreeSet};

use super::committed::offset_record::Place;

type Partitions = BTreeSet<(Box<str>, u32)>;

/// Empty between requests.
#[derive(Debug, Default)]
pub(in crate::broker) struct Deletions {
    pub(in crate::broker) groups: BTreeSet<Box<[u8]>>,
    /// By group; includes the committed offsets of `groups`.
    offsets: BTreeMap<Box<[u8]>, Partitions>,
}

impl Deletions {
    pub(in crate::broker) fn add_offset(&mut self, group: &[u8], topic: &str, partition: u32) {
        let partitions = self.offsets.entry(group.into()).or_default();
        partitions.insert((topic.into(), partition));
    }

    pub(in crate::broker) fn offsets(&self) -> impl Iterator<Item = Place<'_>> {
        self.offsets.iter().flat_map(|(group, partitions)| {
            partitions.iter().map(move |(topic, partition)| Place {
                group,
                topic,
                partition: *partition,
            })
        })
    }

    pub(in crate::broker) fn contains(&self, place: Place<'_>) -> bool {
        let partitions = self.offsets.get(place.group);
        self.groups.contains(place.group)
            || partitions.is_some_and(|all| all.contains(&(place.topic.into(), place.partition)))
    }
}
