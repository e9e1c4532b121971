//! What is wrong with a log, and what it therefore refuses.

#![forbid(unsafe_code)]

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::fs::is_disk_full;

/// Damaged places that the broker's log names for readers; `verify` lists all.
const NAMED_MAX: usize = 100;

/// Why a log is not compacted, whatever its configs say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::storage) enum Obstacle {
    /// Compaction met damage. It tries again after a restart or [`Log::set_config`](super::Log::set_config).
    Damage,
    /// A `.replace` file makes no sense. The files beside it may be the only copy of records: compaction must not write over them.
    StrangeManifest,
}

/// What is wrong with a log.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a finding of its own, and several can hold"
)]
pub(in crate::storage) struct Health {
    /// No appends until a restart: the disk may not hold what was written.
    pub(in crate::storage) is_read_only: bool,
    /// It is read-only because a sync or a rollback found the disk full, and may take appends again without a restart.
    pub(in crate::storage) is_full: bool,
    /// It has tried to remove the records that its failure refused.
    pub(in crate::storage) has_discarded: bool,
    /// It is read-only because its file system is: what is there can be read, and nothing of it waits for the disk.
    pub(in crate::storage) is_unwritable: bool,
    /// Damage was met, at the start or by a read.
    pub(in crate::storage) is_damaged: bool,
    /// Why the partition could not be opened.
    pub(in crate::storage) offline_cause: Option<Box<str>>,
    /// Segments that may lack an index file. The next retention pass rebuilds it.
    pub(in crate::storage) unindexed: BTreeSet<i64>,
    /// What keeps the log from being compacted.
    pub(in crate::storage) obstacle: Option<Obstacle>,
    /// Damage that the broker's log names already, by segment and position: the first offset lost, and the one behind the last.
    named: BTreeMap<(i64, u64), (i64, i64)>,
}

impl Health {
    /// A log that is about to be opened.
    pub(in crate::storage) fn new(is_unwritable: bool) -> Self {
        Self {
            is_read_only: is_unwritable,
            is_unwritable,
            ..Self::default()
        }
    }

    /// A sync or a rollback failed: no append is taken.
    pub(in crate::storage) fn note_failure(&mut self, error: &io::Error) {
        self.is_full = is_disk_full(error) && (self.is_full || !self.is_read_only);
        self.is_read_only = true;
    }

    /// Takes note of damage that a reader met. Returns whether the broker's log should name it.
    pub(in crate::storage) fn note_damage(
        &mut self,
        segment: i64,
        position: u64,
        (from, to): (i64, i64),
    ) -> bool {
        self.is_damaged = true;
        let has_room = self.named.len() < NAMED_MAX;
        match self.named.entry((segment, position)) {
            Entry::Occupied(mut known) => {
                // A reader may have begun in the middle of it.
                known.get_mut().0 = from.min(known.get().0);
                false
            }
            Entry::Vacant(place) => {
                if has_room {
                    place.insert((from, to));
                }
                has_room
            }
        }
    }

    /// Damage of a segment that was met: the first offset lost of each stretch, and the one behind the last.
    pub(in crate::storage) fn damaged_in(&self, segment: i64) -> impl Iterator<Item = (i64, i64)> {
        let of_segment = self.named.range((segment, 0)..=(segment, u64::MAX));
        of_segment.map(|(_, stretch)| *stretch)
    }

    /// Takes note of damage that a start met and named, all of it.
    pub(in crate::storage) fn note_named_damage(
        &mut self,
        segment: i64,
        position: u64,
        stretch: (i64, i64),
    ) {
        self.is_damaged = true;
        self.named.insert((segment, position), stretch);
    }

    /// Lets compaction try again where damage stopped it.
    pub(in crate::storage) fn forgive_damage(&mut self) {
        self.obstacle
            .take_if(|obstacle| *obstacle == Obstacle::Damage);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_place_is_named_once_and_only_so_many_are() {
        let mut health = Health::default();
        assert!(health.note_damage(0, 7, (5, 9)));
        assert!(!health.note_damage(0, 7, (3, 9)));
        assert!(health.damaged_in(0).eq([(3, 9)]));
        let named = (0..1000).filter(|position| health.note_damage(1, *position, (0, 1)));
        assert_eq!(named.count(), NAMED_MAX - 1);
        assert!(health.is_damaged);
    }

    #[test]
    fn a_strange_manifest_keeps_compaction_away_whatever_the_configs_become() {
        let mut health = Health {
            obstacle: Some(Obstacle::Damage),
            ..Health::default()
        };
        health.forgive_damage();
        assert_eq!(health.obstacle, None);
        health.obstacle = Some(Obstacle::StrangeManifest);
        health.forgive_damage();
        assert_eq!(health.obstacle, Some(Obstacle::StrangeManifest));
    }
}
