//! What is wrong with a log, and what it therefore refuses.
//!
//! | [`Availability`] | Reads | Appends | Changes to files | Entered by |
//! |---|---|---|---|---|
//! | `Writable` | yes | yes | yes | opening the log |
//! | `ReadOnlyDisk` | yes | no | none | opening it on a read-only file system |
//! | `Failed` | yes | no | only cleanup and recovery | a failed sync or rollback |
//! | `Offline` | no | no | none | an error while opening it |
//!
//! No transition leads back to `Writable`: reopening replaces the whole log. Damage is a separate finding, and restricts nothing here.

#![forbid(unsafe_code)]

use std::cell::RefCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::fs::is_disk_full;
use crate::storage::Error;
use crate::storage::probe::FailedWrite;

/// Damaged places that the broker's log names for readers; `verify` lists all.
const NAMED_MAX: usize = 100;

/// Why a log is not compacted, whatever its configs say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::storage) enum Obstacle {
    /// Compaction met damage. It tries again after a restart or [`Log::set_config`](super::Log::set_config).
    Damage,
    /// A `.replace` file makes no sense. The files beside it may be the only copy of records: compaction must not write over them.
    DamagedManifest,
}

/// What ends a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until {
    /// The broker keeps trying to reopen the log.
    DiskHasRoom,
    Restart,
}

impl Until {
    fn after(is_disk_full: bool) -> Self {
        if is_disk_full {
            Self::DiskHasRoom
        } else {
            Self::Restart
        }
    }
}

/// Which operations a log serves.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Availability {
    #[default]
    Writable,
    /// Its file system is read-only. Nothing waits to be written.
    ReadOnlyDisk,
    /// The disk may not hold what was written.
    Failed {
        until: Until,
        /// Whether the log has tried to remove the records that the failure refused.
        has_discarded: bool,
    },
    /// It could not be opened, so its offsets are only lower bounds.
    Offline { until: Until, cause: Box<str> },
}

impl Availability {
    /// What ends the failure of a log that has failed or is offline.
    pub(crate) fn until(&self) -> Option<Until> {
        match self {
            Self::Writable | Self::ReadOnlyDisk => None,
            Self::Failed { until, .. } | Self::Offline { until, .. } => Some(*until),
        }
    }
}

/// What is wrong with a log.
#[derive(Debug, Default)]
pub(in crate::storage) struct Health {
    availability: Availability,
    /// The last failed write, until a test write of its size succeeds.
    pub(in crate::storage) failed_write: FailedWrite,
    /// Damage was met, at the start or by a read.
    pub(in crate::storage) is_damaged: bool,
    /// Segments that may lack an index file. The next retention pass rebuilds it.
    pub(in crate::storage) unindexed: BTreeSet<i64>,
    /// The base offsets of each pair of segments that were found to overlap (`read/overlaps.rs`).
    pub(in crate::storage) overlaps: RefCell<Vec<(i64, i64)>>,
    /// What keeps the log from being compacted.
    pub(in crate::storage) obstacle: Option<Obstacle>,
    /// Damage that the broker's log names already, by segment and position: the first offset lost, and the one behind the last.
    named: BTreeMap<(i64, u64), (i64, i64)>,
}

impl Health {
    /// A log that is about to be opened.
    pub(in crate::storage) fn new(is_disk_read_only: bool) -> Self {
        let availability = if is_disk_read_only {
            Availability::ReadOnlyDisk
        } else {
            Availability::Writable
        };
        Self {
            availability,
            ..Self::default()
        }
    }

    pub(in crate::storage) fn availability(&self) -> &Availability {
        &self.availability
    }

    #[inline]
    pub(in crate::storage) fn takes_appends(&self) -> bool {
        matches!(self.availability, Availability::Writable)
    }

    pub(in crate::storage) fn may_change_files(&self) -> bool {
        matches!(
            self.availability,
            Availability::Writable | Availability::Failed { .. }
        )
    }

    #[inline]
    pub(in crate::storage) fn waits_for_room(&self) -> bool {
        self.availability.until() == Some(Until::DiskHasRoom)
    }

    /// A sync or a rollback failed. The log needs a restart unless every failure was a full disk.
    pub(in crate::storage) fn note_failure(&mut self, error: &io::Error) {
        let until = Until::after(is_disk_full(error));
        if self.takes_appends() {
            self.availability = Availability::Failed {
                until,
                has_discarded: false,
            };
        } else if until == Until::Restart {
            self.require_restart();
        }
    }

    /// Room on the disk no longer ends the failure.
    pub(in crate::storage) fn require_restart(&mut self) {
        if let Availability::Failed { until, .. } | Availability::Offline { until, .. } =
            &mut self.availability
        {
            *until = Until::Restart;
        }
    }

    /// The log could not be opened.
    pub(in crate::storage) fn take_offline(&mut self, cause: &Error) {
        self.availability = Availability::Offline {
            until: Until::after(cause.is_disk_full()),
            cause: cause.to_string().into(),
        };
    }

    /// Returns true once for a failed log, which must then remove its refused records.
    pub(in crate::storage) fn begin_discard(&mut self) -> bool {
        match &mut self.availability {
            Availability::Failed { has_discarded, .. } => !std::mem::replace(has_discarded, true),
            _ => false,
        }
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

    /// The first offset of each damaged stretch that was met.
    pub(in crate::storage) fn damaged_offsets(&self) -> impl Iterator<Item = i64> {
        (self.named.iter()).map(|(&(segment, _), &(from, _))| from.max(segment))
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
    fn a_log_waits_for_room_only_if_every_failure_was_a_full_disk() {
        use io::ErrorKind::{Other, StorageFull};
        for (errors, expected) in [
            ([StorageFull, StorageFull], Until::DiskHasRoom),
            ([StorageFull, Other], Until::Restart),
            ([Other, StorageFull], Until::Restart),
        ] {
            let mut health = Health::default();
            for kind in errors {
                health.note_failure(&kind.into());
            }
            assert_eq!(health.availability().until(), Some(expected));
        }
    }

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
        health.obstacle = Some(Obstacle::DamagedManifest);
        health.forgive_damage();
        assert_eq!(health.obstacle, Some(Obstacle::DamagedManifest));
    }
}
