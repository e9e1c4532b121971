//! What only tests ask of the store: its invariants, and switches that make rare states common.

use std::time::Duration;

use super::{Partitions, Settings, Store};
use crate::api::Now;
use crate::configs::Overrides;
use crate::storage::Log;
use crate::util::clock::Clock;

impl Store {
    pub(crate) fn check_invariants(&self) {
        for key in self
            .logs
            .partitions
            .keys_of(|found| found.log.has_failed() || found.log.is_full())
        {
            let (topic, number) = self.logs.place(key);
            if self.logs.log(key).is_some_and(Log::is_full) {
                assert!(
                    self.logs.durability.due.get(&key).is_some(),
                    "{topic}/{number} waits for room, but no reopening is scheduled"
                );
            } else {
                assert!(
                    self.logs.durability.failed.is_some(),
                    "{topic}/{number} has failed, but SYNC has no error"
                );
            }
        }
        for partition in self.logs.partitions.iter() {
            partition.log.check_invariants();
        }
        self.readers.waiters.fetches.check_invariants();
    }

    pub(crate) fn check_totals(&self) {
        let (topics, partitions) = (&self.logs.topics, &self.logs.partitions);
        assert_eq!(
            partitions.len() as usize,
            partitions.iter().count(),
            "partitions are miscounted"
        );
        let bytes: usize = topics.iter().map(|it| it.overrides.text_bytes()).sum();
        assert_eq!(topics.text_bytes(), bytes, "replica lists are miscounted");
        let producers: usize = partitions.iter().map(|it| it.log.producer_count()).sum();
        let bound = self.logs.context.producers.get();
        assert!(
            producers <= bound,
            "producers={producers} exceeds its upper bound of {bound}"
        );
    }

    /// What is still out of service after a disk fault.
    pub(crate) fn outage(&mut self, now: Now) -> Option<String> {
        let health = self.logs.check_health(now).err();
        let mut logs = self.logs.partitions.iter().map(|partition| &partition.log);
        let error = logs
            .find(|log| log.is_read_only())
            .map(|log| format!("{}", log.refusal()));
        let state = self.logs.state_error().map(|error| format!("{error:?}"));
        let unserved = self.logs.unserved.values().next().cloned();
        let journal = self
            .journal
            .is_kept()
            .then(|| "the journal is kept".to_owned());
        let failed = self.logs.durability.failed.iter();
        let mut failed = failed.filter(|error| error.code == crate::api::ErrorCode::DiskFull);
        let failed = failed.next().map(|error| format!("SYNC fails: {error}"));
        error
            .or(unserved)
            .or(state)
            .or(journal)
            .or(failed)
            .or(health)
    }

    pub(crate) fn set_replay_turn_bytes(&mut self, bytes: usize) {
        self.readers.replay_turn_bytes = bytes;
    }

    /// Whether a fetch continues its checks in the next turn.
    pub(crate) fn has_parked_replay(&self) -> bool {
        self.readers.waiters.has_yielded()
    }

    pub(crate) fn partitions_mut(&mut self) -> &mut Partitions {
        &mut self.logs.partitions
    }

    pub(crate) fn settings_mut(&mut self) -> &mut Settings {
        &mut self.logs.settings
    }

    /// Replaces the broker's defaults without a check.
    pub(super) fn force_defaults(&mut self, defaults: Overrides) {
        self.logs.defaults = defaults;
    }

    pub(crate) fn fsyncs(&self) -> u64 {
        self.counters.fsyncs
    }

    pub(super) fn is_cleaning(&self) -> bool {
        self.upkeep.cleaner.is_running()
    }

    pub(super) fn cleaner_runs(&self) -> u64 {
        self.upkeep.cleaner.metrics.runs
    }

    pub(crate) fn clean_slice(&mut self, clock: &dyn Clock) {
        let (logs, waiters) = (&mut self.logs, &mut self.readers.waiters);
        self.upkeep.cleaner.slice(logs, waiters, clock);
    }

    pub(super) fn is_paused_for_backup(&self) -> bool {
        self.upkeep.backup.paused_until().is_some()
    }

    pub(crate) fn scrub_due(&self) -> Option<Duration> {
        self.upkeep.scrub.due
    }

    pub(super) fn rest_deletions(&mut self, until: Duration) {
        self.logs.removals.files.rest(until);
    }

    pub(super) fn set_deleted_files_max(&mut self, count: usize) {
        self.logs.removals.files.files_max = count;
    }
}
