//! Committed offsets with their lag, for programs that watch the broker. Each list can be read in pieces.

#![forbid(unsafe_code)]

use crate::api::CommitFigures;
use crate::broker::Broker;
use crate::broker::groups::committed::offset_record::Place;
use crate::fs::Fs;

impl<F: Fs> Broker<F> {
    /// The committed offsets from that place on, in the order of groups, topics and partitions.
    pub fn commits_from<'a>(
        &'a self,
        group: &'a [u8],
        topic: &'a str,
        partition: u32,
    ) -> impl Iterator<Item = CommitFigures<'a>> {
        let from = Place {
            group,
            topic,
            partition,
        };
        let commits = self.groups.committed.from(from);
        commits.map(|(place, offset)| CommitFigures {
            group: place.group,
            topic: place.topic,
            partition: place.partition,
            offset,
            lag: self.lag_of(place, offset),
        })
    }

    /// How many groups have committed offsets, and how many offsets those are.
    #[must_use]
    pub fn commit_counts(&self) -> (usize, usize) {
        let committed = &self.groups.committed;
        (committed.len(), committed.count())
    }

    /// How many offsets there are from this one to the end of its partition.
    fn lag_of(&self, place: Place<'_>, offset: i64) -> u64 {
        let at = usize::try_from(place.partition).unwrap_or(usize::MAX);
        let topic = self.topics.find(place.topic.as_bytes());
        let topic = topic.and_then(|id| self.topics.get(id));
        let key = topic.and_then(|topic| topic.partitions.get(at));
        let partition = key.and_then(|&key| self.partitions.get(key));
        partition.map_or(0, |partition| {
            let latest = partition.log.high_watermark();
            u64::try_from(latest.saturating_sub(offset)).unwrap_or(0)
        })
    }

    /// The groups with committed offsets, from that name on, each with the number of its members.
    pub fn members_from<'a>(&'a self, group: &[u8]) -> impl Iterator<Item = (&'a [u8], usize)> {
        let groups = self.groups.committed.groups_from(group);
        groups.map(|group| {
            let text = std::str::from_utf8(group).unwrap_or_default();
            let members = self.groups.members_of(group) + self.classic.members_of(text);
            (group, members)
        })
    }
}
