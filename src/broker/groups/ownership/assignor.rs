//! The server-side assignors. Applied to its own result, each changes nothing, so targets need not be stored.

use std::collections::{BTreeMap, BTreeSet};

use super::{Stake, assignment};

/// Balancing passes over unequal subscriptions, at most. A few suffice unless the subscriptions form a long chain.
const PASSES_MAX: usize = 64;

/// How partitions are divided among members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::broker::groups) enum Assignor {
    /// Sticky, and balanced over all topics.
    #[default]
    Uniform,
    /// Consecutive partitions of each topic, so that topics of equal size can be joined.
    Range,
}

/// A topic during an assignment. Members are indexes.
#[derive(Debug, Default)]
struct Topic {
    subscribers: Vec<usize>,
    owners: Vec<Option<usize>>,
}

impl Assignor {
    pub(in crate::broker::groups) fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    pub(in crate::broker::groups) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// A target for each partition of each subscribed topic.
    pub(super) fn assign<M: Copy + Ord, T: Copy + Ord>(
        self,
        members: &BTreeMap<M, Stake<T>>,
        previous: &BTreeMap<(T, u32), M>,
    ) -> BTreeMap<(T, u32), M> {
        let ids: Vec<M> = members.keys().copied().collect();
        let mut topics: BTreeMap<T, Topic> = BTreeMap::new();
        for (index, stake) in members.values().enumerate() {
            for (&id, &count) in &stake.topics {
                let topic = topics.entry(id).or_default();
                topic.subscribers.push(index);
                topic
                    .owners
                    .resize(topic.owners.len().max(count as usize), None);
            }
        }
        for ((id, number), member) in previous {
            if let Some(topic) = topics.get_mut(id)
                && let Some(owner) = topic.owners.get_mut(*number as usize)
            {
                let index = ids.binary_search(member).ok();
                *owner = index.filter(|index| topic.subscribers.binary_search(index).is_ok());
            }
        }
        let is_equal = topics
            .values()
            .all(|topic| topic.subscribers.len() == ids.len());
        match self {
            Self::Range => topics.values_mut().for_each(assign_ranges),
            Self::Uniform if is_equal => balance_equal(topics.values_mut(), ids.len()),
            Self::Uniform => balance_unequal(topics.values_mut().collect()),
        }
        let mut targets = BTreeMap::new();
        for (id, topic) in topics {
            let owners = (0..).zip(topic.owners);
            targets.extend(
                owners.filter_map(|(number, owner)| Some(((id, number), *ids.get(owner?)?))),
            );
        }
        targets
    }
}

fn assign_ranges(topic: &mut Topic) {
    let (partitions, members) = (topic.owners.len(), topic.subscribers.len());
    let ranges = topic
        .subscribers
        .iter()
        .enumerate()
        .flat_map(|(rank, &member)| {
            let count = partitions / members + usize::from(rank < partitions % members);
            std::iter::repeat_n(Some(member), count)
        });
    topic.owners = ranges.collect();
}

fn balance_equal<'a>(topics: impl Iterator<Item = &'a mut Topic>, members: usize) {
    let mut slots: Vec<_> = topics
        .flat_map(|topic| topic.owners.iter_mut().enumerate())
        .collect();
    // Interleaving the topics spreads each of them over the members.
    slots.sort_by_key(|(number, _)| *number);
    let owners: Vec<_> = slots.iter().map(|(_, owner)| **owner).collect();
    for ((_, slot), owner) in slots.into_iter().zip(assignment::assign(&owners, members)) {
        *slot = owner;
    }
}

/// Gives free partitions to the least loaded subscriber, then moves partitions while that narrows a difference.
fn balance_unequal(mut topics: Vec<&mut Topic>) {
    topics.sort_by_key(|topic| topic.subscribers.len());
    let mut loads: BTreeMap<usize, usize> = BTreeMap::new();
    for &owner in topics.iter().flat_map(|topic| &topic.owners).flatten() {
        *loads.entry(owner).or_default() += 1;
    }
    for pass in 0..PASSES_MAX {
        let mut is_changed = pass == 0;
        for topic in &mut topics {
            is_changed |= balance_topic(topic, &mut loads, pass > 0);
        }
        if !is_changed {
            break;
        }
    }
}

fn balance_topic(topic: &mut Topic, loads: &mut BTreeMap<usize, usize>, may_move: bool) -> bool {
    let with_load = |&member: &usize| (loads.get(&member).copied().unwrap_or(0), member);
    let mut by_load: BTreeSet<_> = topic.subscribers.iter().map(with_load).collect();
    let mut is_changed = false;
    for owner in topic.owners.iter_mut().rev() {
        let Some(&(least, to)) = by_load.first() else {
            break;
        };
        if let Some(from) = *owner {
            let load = loads.entry(from).or_default();
            if !may_move || *load <= least + 1 {
                continue;
            }
            by_load.remove(&(*load, from));
            *load -= 1;
            by_load.insert((*load, from));
        }
        by_load.remove(&(least, to));
        by_load.insert((least + 1, to));
        loads.insert(to, least + 1);
        *owner = Some(to);
        is_changed = true;
    }
    is_changed
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::Ownership;
    use super::*;

    proptest! {
        #[test]
        fn uniform_is_complete_balanced_and_stable(
            sizes in prop::collection::vec(1..12_u32, 4),
            steps in prop::collection::vec((0..5_u8, 0..16_u8), 1..12),
        ) {
            let mut ownership = Ownership::default();
            for (member, mask) in steps {
                let topics = (0..4_u8).zip(sizes.clone()).filter(|(topic, _)| mask >> topic & 1 == 1);
                ownership.subscribe(member, topics.collect());
                ownership.assign(Assignor::Uniform);
                for stake in ownership.members.values() {
                    for partition in stake.topics.iter().flat_map(|(&topic, &count)| (0..count).map(move |n| (topic, n))) {
                        let owner = ownership.target(partition).and_then(|owner| ownership.stake(owner));
                        let owner = owner.expect("every partition has a target");
                        prop_assert!(owner.topics.contains_key(&partition.0));
                        prop_assert!(owner.target.len() <= stake.target.len() + 1);
                    }
                }
                prop_assert!(ownership.assign(Assignor::Uniform).is_empty());
            }
        }
    }

    #[test]
    fn range_gives_a_member_the_same_numbers_of_equal_topics() {
        let mut ownership = Ownership::default();
        for member in 0..3 {
            ownership.subscribe(member, [('a', 5), ('b', 5)].into());
            ownership.assign(Assignor::Range);
        }
        for topic in ['a', 'b'] {
            let targets = (0..5).filter_map(|number| ownership.target((topic, number)));
            assert!(targets.eq([0, 0, 1, 1, 2]));
        }
    }
}
