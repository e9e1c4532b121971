//! All committed offsets in their order, from any place on: so that a long list can be read in pieces while offsets come and go.

#![forbid(unsafe_code)]

use std::ops::Bound::{Included, Unbounded};

use super::Committed;
use crate::broker::groups::committed::offset_record::Place;

impl Committed {
    /// The offsets in force from that place on, in the order of groups, topics and partitions.
    pub(in crate::broker) fn from<'a>(
        &'a self,
        from: Place<'a>,
    ) -> impl Iterator<Item = (Place<'a>, i64)> {
        let groups = self
            .groups
            .range::<[u8], _>((Included(from.group), Unbounded));
        groups.flat_map(move |(group, offsets)| {
            let is_first = **group == *from.group;
            let first_topic = if is_first { from.topic } else { "" };
            let topics = offsets
                .topics
                .range::<str, _>((Included(first_topic), Unbounded));
            topics.flat_map(move |(topic, partitions)| {
                let is_first = is_first && **topic == *from.topic;
                let first_partition = if is_first { from.partition } else { 0 };
                let entries = partitions.range(first_partition..);
                entries.filter_map(move |(&partition, entry)| {
                    let place = Place {
                        group,
                        topic,
                        partition,
                    };
                    Some((place, entry.commit.as_ref()?.offset))
                })
            })
        })
    }

    /// The names of the groups with offsets from that one on.
    pub(in crate::broker) fn groups_from<'a>(
        &'a self,
        group: &[u8],
    ) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let groups = self.groups.range::<[u8], _>((Included(group), Unbounded));
        groups.map(|(group, _)| &**group)
    }

    /// How many offsets there are, of all groups.
    pub(in crate::broker) fn count(&self) -> usize {
        self.entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::groups::committed::offset_record::Commit;

    #[test]
    fn a_list_goes_on_from_any_place() {
        let mut committed = Committed::default();
        let mut all = Vec::new();
        for group in [&b"a"[..], b"a\xff", b"b"] {
            for topic in ["s", "t"] {
                for partition in [0, 2] {
                    let place = Place {
                        group,
                        topic,
                        partition,
                    };
                    let offset = i64::try_from(all.len()).expect("a few");
                    committed.set(place, Commit::at(offset), 0);
                    all.push((place, offset));
                }
            }
        }
        assert_eq!(committed.count(), all.len());
        for (at, (place, _)) in all.iter().enumerate() {
            let rest = committed.from(*place);
            assert!(rest.eq(all.iter().skip(at).copied()), "from {place:?}");
            let behind = Place {
                partition: place.partition + 1,
                ..*place
            };
            let rest = committed.from(behind);
            assert!(
                rest.eq(all.iter().skip(at + 1).copied()),
                "behind {place:?}"
            );
        }
        assert!(committed.groups_from(b"a\0").eq([&b"a\xff"[..], b"b"]));
    }
}
