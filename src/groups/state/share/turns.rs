//! The order in which partitions are served: first the one that has waited longest, so that none
//! starves.
//!
//! A partition that a TAKE finds [drained](Shares::is_drained) is set aside, so that it costs later
//! ones nothing. It returns to its former position when
//!
//! - its high watermark rises, which the store reports ([`Shares::note_growth`]);
//! - a job becomes available or is offered ([`Shares::note_ready`]).
//!
//! A reset or a reload inserts it anew. A partition that only a limit or an open transaction holds
//! back is not drained, so the end of those needs no report.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

use super::spans::ShareId;
use super::{SharePartition, Shares};
use crate::api::PartitionKey;

/// A position in the order. The partitions of one group and topic are adjacent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    group: u64,
    topic: Rc<str>,
    served: u64,
    number: u32,
}

impl Turn {
    fn new(id: ShareId, partition: &SharePartition, served: u64) -> Self {
        Self {
            group: id.group,
            topic: Rc::clone(&partition.topic),
            served,
            number: partition.number,
        }
    }
}

/// One pass over a group's partitions of a topic. It does not return to those served meanwhile.
#[derive(Debug)]
pub(in crate::groups) struct Round {
    start: Bound<Turn>,
    end: Turn,
}

#[derive(Debug, Default)]
pub(in crate::groups) struct Turns {
    /// The partitions that are not set aside.
    order: BTreeMap<Turn, ShareId>,
    /// The others, each with the number of its group.
    aside: BTreeSet<(PartitionKey, u64)>,
    /// When each partition was last served first, as a serial number; 0 if never.
    served: BTreeMap<ShareId, u64>,
    last_served: u64,
}

impl Turns {
    /// Adds a partition that was never served.
    pub(super) fn insert(&mut self, id: ShareId, partition: &SharePartition) {
        self.served.insert(id, 0);
        self.order.insert(Turn::new(id, partition, 0), id);
    }

    pub(super) fn remove(&mut self, id: ShareId, partition: &SharePartition) {
        self.aside.remove(&(id.key, id.group));
        if let Some(served) = self.served.remove(&id) {
            self.order.remove(&Turn::new(id, partition, served));
        }
    }

    /// Orders partitions of any topics.
    pub(in crate::groups) fn sort(&self, ids: &mut [ShareId]) {
        ids.sort_by_cached_key(|id| self.served.get(id).copied());
    }

    /// Continues a round with the next partition that is not set aside.
    pub(in crate::groups) fn next(&self, round: &mut Round) -> Option<ShareId> {
        let rest = (round.start.as_ref(), Bound::Unbounded);
        let next = self.order.range::<Turn, _>(rest).next();
        let (turn, &id) = next.filter(|(turn, _)| **turn < round.end)?;
        round.start = Bound::Excluded(turn.clone());
        Some(id)
    }
}

impl Shares {
    /// Begins a pass over a group's partitions of a topic. `None` if it has none.
    pub(in crate::groups) fn round(&self, group: &str, topic: &str) -> Option<Round> {
        let group = self.groups.get(group)?;
        let (topic, _) = group.topics.get_key_value(topic)?;
        let first_at = |served| Turn {
            group: group.number,
            topic: Rc::clone(topic),
            served,
            number: 0,
        };
        Some(Round {
            start: Bound::Included(first_at(0)),
            end: first_at(self.turns.last_served + 1),
        })
    }

    fn turn(&self, id: ShareId) -> Option<Turn> {
        Some(Turn::new(id, self.get(id)?, *self.turns.served.get(&id)?))
    }

    /// Moves a partition to the back of the order.
    pub(in crate::groups) fn note_served(&mut self, id: ShareId) {
        let Some(mut turn) = self.turn(id) else {
            return;
        };
        let turns = &mut self.turns;
        turns.last_served += 1;
        turns.served.insert(id, turns.last_served);
        if turns.order.remove(&turn).is_some() {
            turn.served = turns.last_served;
            turns.order.insert(turn, id);
        }
    }

    /// Whether a partition has no job to deliver under any config.
    pub(in crate::groups) fn is_drained(&self, id: ShareId, high_watermark: i64) -> bool {
        self.get(id).is_some_and(|it| it.next >= high_watermark)
            && self.spans.counts(id).available == 0
            && self.backlogs.first_offered(id).is_none()
    }

    /// Leaves a drained partition out of all rounds. The caller must watch its log.
    pub(in crate::groups) fn set_aside(&mut self, id: ShareId) {
        if let Some(turn) = self.turn(id) {
            self.turns.order.remove(&turn);
            self.turns.aside.insert((id.key, id.group));
        }
    }

    /// Returns a partition with new records to the order of each group.
    pub(in crate::groups) fn note_growth(&mut self, key: PartitionKey) {
        while let Some(&(_, group)) = self.turns.aside.range((key, 0)..=(key, u64::MAX)).next() {
            self.return_to_order(ShareId { group, key });
        }
    }

    /// Follows a change that may have made a job available without an append.
    pub(super) fn note_ready(&mut self, id: ShareId) {
        self.return_to_order(id);
        self.woken.insert(id);
    }

    fn return_to_order(&mut self, id: ShareId) {
        if self.turns.aside.remove(&(id.key, id.group))
            && let Some(turn) = self.turn(id)
        {
            self.turns.order.insert(turn, id);
        }
    }
}

#[cfg(test)]
impl Shares {
    pub(super) fn ids_aside(&self) -> impl Iterator<Item = ShareId> {
        let aside = self.turns.aside.iter();
        aside.map(|&(key, group)| ShareId { group, key })
    }

    pub(super) fn check_turns(&self) {
        let (turns, count) = (&self.turns, self.partitions.len());
        let placed = turns.order.len() + turns.aside.len();
        assert_eq!(placed, count, "turns are miscounted");
        assert_eq!(turns.served.len(), count, "turns are miscounted");
        for &id in self.partitions.keys() {
            let has_turn = self.turn(id).and_then(|it| turns.order.get(&it)) == Some(&id);
            let is_aside = turns.aside.contains(&(id.key, id.group));
            assert!(has_turn != is_aside, "{id:?} has no turn, or two");
        }
    }
}
