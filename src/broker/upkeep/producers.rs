//! Keeps the idempotent producers of all partitions within their limit, bounds what startup must replay for them, and rebuilds damaged transaction indexes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::api::PartitionKey;
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::ordered::SharedSort;
use crate::work::{self, Budget};

/// Bytes of batches after the producer snapshots, in all partitions together, above which new snapshots are written.
const REPLAY_BYTES_MAX: u64 = if cfg!(test) { 8 << 10 } else { 16 << 20 };

/// The shortest time between two of these snapshots, whose syncs compete with those of appends.
const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(5);

/// The partitions that get a new producer snapshot, one at a time.
#[derive(Debug, Default)]
pub(in crate::broker) struct SnapshotQueue {
    /// With their bytes to replay, in ascending order.
    waiting: Vec<(u64, PartitionKey)>,
    /// Those whose snapshot a retention pass found stale. They come after the others.
    pub(super) stale: BTreeSet<PartitionKey>,
    in_flight: Option<PartitionKey>,
    not_before: Duration,
}

impl SnapshotQueue {
    pub(in crate::broker) fn next_deadline(&self) -> Option<Duration> {
        (self.in_flight.is_some() || !self.waiting.is_empty() || !self.stale.is_empty())
            .then_some(self.not_before)
    }
}

impl<F: Fs> Store<F> {
    /// Queues the partitions with the most to replay, until the others are within the limit.
    pub(in crate::broker) fn plan_snapshots(&mut self) {
        let keys = self.partitions.keys_of(|it| it.log.replay_bytes() > 0);
        let sizes = keys
            .into_iter()
            .filter_map(|key| Some((self.log(key)?.replay_bytes(), key)));
        let mut waiting: Vec<_> = sizes.collect();
        waiting.order_by(Ord::cmp);
        let mut total = 0;
        waiting.retain(|(bytes, _)| {
            total += bytes;
            total > REPLAY_BYTES_MAX
        });
        self.snapshots.waiting = waiting;
    }

    /// Starts the next snapshot once the previous one is written.
    pub(super) fn snapshot_slice(&mut self, now: Duration) {
        let queue = &mut self.snapshots;
        if queue.next_deadline().is_none_or(|due| due > now) {
            return;
        }
        queue.not_before = now + SNAPSHOT_INTERVAL;
        let previous = queue.in_flight.and_then(|key| self.partitions.get_mut(key));
        if previous.is_some_and(|found| found.log.producer_state().is_storing()) {
            return;
        }
        let largest = queue.waiting.pop().map(|(_, key)| key);
        queue.in_flight = largest.or_else(|| queue.stale.pop_first());
        if let Some(found) = queue.in_flight.and_then(|key| self.partitions.get_mut(key)) {
            found.log.request_snapshot();
        }
    }

    pub(in crate::broker) fn has_too_many_producers(&self) -> bool {
        self.context.producers.get() > self.context.producers_max.get()
    }

    /// Continues the rebuild of one transaction index.
    pub(super) fn rebuild_slice(&mut self) {
        if !self.context.has_damaged_txn_index.get() {
            return;
        }
        let mut logs = self.partitions.iter_mut().map(|found| &mut found.log);
        match logs.find(|log| log.is_rebuilding_txn_index()) {
            Some(log) => log.rebuild_txn_index(Budget::new(work::PHASE / 4)),
            None => self.context.has_damaged_txn_index.set(false),
        }
    }

    /// Evicts from the partitions with the most producers, so that a client that leaks producer ids does not cost others their deduplication.
    pub(super) fn evict_producers(&mut self) {
        if !self.has_too_many_producers() {
            return;
        }
        let max = self.context.producers_max.get();
        // Below the limit, so that the next producers need no recount.
        let goal = max - max / 64;
        let mut logs: Vec<_> = self
            .partitions
            .iter_mut()
            .map(|partition| &mut partition.log)
            .collect();
        logs.order_by_key(|log| Reverse(log.producer_count()));
        let before: usize = logs.iter().map(|log| log.producer_count()).sum();
        let mut total = before;
        let keep = logs.first().map_or(0, |log| log.producer_count() * 3 / 4);
        for log in logs {
            if total <= goal || log.producer_count() <= keep {
                break;
            }
            total -= log.producer_count() - keep;
            log.producer_state().keep_newest(keep);
        }
        self.context.producers.set(total);
        if total < before {
            log::warn!(
                "evicted producers={} of the limit of {max}; a retry by one of them can be stored twice, so reuse producers instead of creating new ones",
                before - total
            );
        }
    }
}
