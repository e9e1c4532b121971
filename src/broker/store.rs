//! The logs and everything that needs no group or transaction. Its methods are in `topics/`, `read/`, `write/` and `upkeep/`.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use super::Settings;
use crate::api::{PartitionKey, RequestError, Response};
use crate::broker::configs::{Defaults, Overrides};
use crate::broker::partition::Partitions;
use crate::broker::read::waiters::Waiters;
use crate::broker::registry::{Topic, Topics};
use crate::broker::stats::Stats;
use crate::broker::topics::making::Making;
use crate::broker::upkeep::compaction::Cleaner;
use crate::broker::upkeep::deletions::Removals;
use crate::broker::upkeep::retention::Retention;
use crate::broker::write::admission::{Ownership, Space};
use crate::broker::write::durability::Durability;
use crate::broker::write::route::LastTarget;
use crate::fs::Fs;
use crate::storage::data_dir::DataDir;
use crate::storage::{Log, LogContext};

/// Topics, partitions, their durability, and the connections that wait for them. It never calls the coordinator.
#[derive(Debug)]
pub(super) struct Store<F: Fs> {
    pub(super) fs: F,
    pub(super) settings: Settings,
    pub(super) context: Rc<LogContext<F>>,
    /// The values of `--config`.
    pub(super) defaults: Overrides,
    /// What `defaults` was merged from.
    pub(super) defaults_by_source: Defaults,
    pub(super) topics: Topics,
    /// Whether the built-in registry takes changes, so that a new `_schemas` belongs to it.
    pub(super) reserves_schemas: bool,
    /// Topics that are there and could not be opened, with the reason.
    pub(super) unserved: BTreeMap<String, String>,
    /// The target of the append before; cleared when a topic changes or is deleted.
    pub(super) last: Option<LastTarget>,
    pub(super) partitions: Partitions<F>,
    /// The number of this turn of the loop.
    pub(super) turn: u64,
    /// Time of a client's last request, by the monotonic clock.
    pub(super) last_heard: Duration,
    pub(super) time: super::time::Timekeeping,
    /// Which partitions are to be written and synced, and when.
    pub(super) durability: Durability,
    pub(super) journal: super::write::journal::Journaling<F>,
    pub(super) waiters: Waiters,
    pub(super) retention: Retention,
    pub(super) scrub: super::upkeep::scrub::Scrub,
    pub(super) reads: super::read::state::ReadState,
    pub(super) cleaner: Cleaner<F>,
    pub(super) backup: super::upkeep::backup::Backup,
    /// Whether this is the first start on a backup, and it is not complete.
    pub(super) is_restoring: bool,
    pub(super) rollback: super::rollback::RollbackState,
    pub(super) stored_settings: super::stored_settings::SettingsState,
    pub(super) snapshots: super::upkeep::producers::SnapshotQueue,
    pub(super) space: Space,
    pub(super) write_failures: super::health::WriteFailures,
    pub(super) ownership: Ownership,
    /// Files on their way out.
    pub(super) removals: Removals<F>,
    /// Topics whose partitions are being made, and how many there were so far.
    pub(super) making: VecDeque<Making<F>>,
    pub(super) makings: u64,
    /// Partitions that were made at once in this turn.
    pub(super) made_in_turn: u32,
    /// Topics that got more partitions, with their numbers, until the coordinator has rebalanced their consumers.
    pub(super) grown: Vec<(String, Range<u32>)>,
    pub(super) stats: Stats,
    /// The last field, so that the lock is released when no task works in the directory any more.
    pub(super) data_dir: DataDir<F>,
}

impl<F: Fs> Store<F> {
    /// An error as a response, counted.
    pub(super) fn refusal(&mut self, error: RequestError) -> Response {
        self.stats.errors += 1;
        Response::Error(error.into())
    }

    /// A result whose error is counted.
    pub(super) fn counted<T, E>(&mut self, result: Result<T, E>) -> Result<T, E> {
        self.stats.errors += u64::from(result.is_err());
        result
    }

    pub(super) fn log(&self, key: PartitionKey) -> Option<&Log<F>> {
        Some(&self.partitions.get(key)?.log)
    }

    pub(super) fn topic_of(&self, key: PartitionKey) -> Option<&Topic> {
        self.topics.get(self.partitions.get(key)?.topic)
    }

    /// Topic and number of a partition, for messages.
    pub(super) fn place(&self, key: PartitionKey) -> (&str, u32) {
        let partition = self.partitions.get(key);
        let name = self
            .topic_of(key)
            .map_or("a deleted topic", |topic| &topic.name);
        (name, partition.map_or(0, |partition| partition.number))
    }

    /// Counts records of a partition that readers are given.
    pub(super) fn count_out(&mut self, key: PartitionKey, records: u64, bytes: u64) {
        self.stats.traffic.add_out(records, bytes);
        if let Some(partition) = self.partitions.get_mut(key) {
            partition.traffic.add_out(records, bytes);
        }
    }
}
