//! Syncs of active segments on other threads. A disk completes many syncs at once in little more than the time of one.

use std::io;
use std::time::Duration;

use crate::api::PartitionKey;
use crate::broker::store::Store;
use crate::clock::Clock;
use crate::fs::Fs;
use crate::fs::task::Task;
use crate::storage::SyncTarget;

/// The syncs of one thread.
#[derive(Debug)]
pub(super) struct Syncs {
    pub(super) started: Duration,
    targets: Vec<(PartitionKey, SyncTarget)>,
    pub(super) task: Task<Vec<io::Result<()>>>,
}

impl<F: Fs> Store<F> {
    /// Starts a thread that syncs the written records of these partitions.
    pub(super) fn spawn_syncs(&self, keys: &[PartitionKey], started: Duration) -> Syncs {
        let targets = keys.iter().filter_map(|&key| {
            let (sync, target) = self.log(key)?.deferred_sync_target();
            Some((sync, (key, target)))
        });
        let (syncs, targets) = targets.unzip();
        Syncs {
            started,
            targets,
            task: self.fs.spawn_syncs(syncs),
        }
    }

    /// Waits for the thread, and passes its results to the logs.
    pub(super) fn finish_syncs(&mut self, syncs: Syncs, clock: &dyn Clock) {
        let results = syncs.task.wait();
        let now = clock.mono();
        for ((key, target), result) in syncs.targets.into_iter().zip(results) {
            let synced = self.sync_log(key, now, |log| log.finish_deferred_sync(target, result));
            if synced.is_ok() {
                self.stats.note_sync(now.saturating_sub(syncs.started));
            }
        }
    }
}
