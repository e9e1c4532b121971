//! Syncs of active segments on other threads. A disk completes many syncs at once in little more than the time of one.

use std::io;
use std::time::Duration;

use crate::api::PartitionKey;
use crate::fs::task::Task;
use crate::storage::{Log, SyncTarget};
use crate::store::Store;
use crate::util::clock::{Clock, stopwatch};

/// The most partitions that the event loop has synced at once.
pub(super) const PARALLEL_SYNCS_MAX: usize = 32;

/// The syncs of one thread.
#[derive(Debug)]
pub(super) struct Syncs {
    pub(super) started: Duration,
    targets: Vec<(PartitionKey, SyncTarget)>,
    pub(super) task: Task<Vec<io::Result<()>>>,
}

impl Store {
    /// Syncs and publishes the first partition, and as many following ones as can be synced with it. Returns their number.
    pub(in crate::store) fn sync_first(
        &mut self,
        keys: &[PartitionKey],
        clock: &dyn Clock,
    ) -> usize {
        let logs = keys.iter().take(PARALLEL_SYNCS_MAX);
        let logs = logs.map_while(|&key| {
            self.logs
                .log(key)
                .filter(|log| log.needs_only_active_sync())
        });
        let group = keys.get(..logs.count().max(1)).unwrap_or_default();
        if group.len() > 1 {
            // With their blocks allocated first, the syncs can share one commit of the file system.
            let logs = group.iter().filter_map(|&key| self.logs.log(key));
            logs.for_each(Log::prepare_sync);
        }
        self.sync_together(group, clock);
        for &key in group {
            self.publish(key);
        }
        group.len()
    }

    /// Syncs the first partition while a thread syncs each other one, for which [`Log::needs_only_active_sync`] must hold. It waits for
    /// them: if appends continued during a stall of the disk, a power cut could lose any number of records.
    pub(super) fn sync_together(&mut self, keys: &[PartitionKey], clock: &dyn Clock) {
        let Some((&first, others)) = keys.split_first() else {
            return;
        };
        let mut running = Vec::new();
        for &key in others {
            self.logs.durability.due.remove(&key);
            running.push(self.spawn_syncs(&[key], clock.mono()));
        }
        self.sync(first, clock);
        for syncs in running {
            self.finish_syncs(syncs, clock);
        }
    }

    /// Starts a thread that syncs the written records of these partitions.
    pub(super) fn spawn_syncs(&self, keys: &[PartitionKey], started: Duration) -> Syncs {
        let targets = keys.iter().filter_map(|&key| {
            let (sync, target) = self.logs.log(key)?.deferred_sync_target();
            Some((sync, (key, target)))
        });
        let (syncs, targets) = targets.unzip();
        Syncs {
            started,
            targets,
            task: self.logs.fs.spawn_syncs(syncs),
        }
    }

    /// Waits for the thread, and passes its results to the logs.
    pub(super) fn finish_syncs(&mut self, syncs: Syncs, clock: &dyn Clock) {
        let paused = clock.absence().paused;
        let results = syncs.task.wait();
        let took = stopwatch(clock).saturating_sub(syncs.started + paused);
        let now = clock.mono();
        for ((key, target), result) in syncs.targets.into_iter().zip(results) {
            let synced = self
                .logs
                .sync_log(&mut self.readers.waiters, key, now, |log| {
                    log.finish_deferred_sync(target, result)
                });
            if synced.is_ok() {
                self.counters.note_sync(took);
            }
        }
    }
}
