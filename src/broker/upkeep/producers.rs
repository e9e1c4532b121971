//! Keeps the idempotent producers of all partitions within their limit, and rebuilds damaged transaction indexes.

use std::cmp::Reverse;

use crate::broker::Broker;
use crate::fs::Fs;
use crate::work::{self, Budget};

impl<F: Fs> Broker<F> {
    pub(in crate::broker) fn has_too_many_producers(&self) -> bool {
        self.context.producers.get() > self.context.producers_max.get()
    }

    /// Continues the rebuild of one transaction index.
    pub(super) fn rebuild_slice(&mut self) {
        if !self.context.has_damaged_txn_index.get() {
            return;
        }
        match self
            .partitions
            .iter_mut()
            .find(|found| found.log.is_rebuilding_txn_index())
        {
            Some(found) => found.log.rebuild_txn_index(Budget::new(work::PHASE / 4)),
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
        logs.sort_by_key(|log| Reverse(log.producer_count()));
        let before: usize = logs.iter().map(|log| log.producer_count()).sum();
        let mut total = before;
        let keep = logs.first().map_or(0, |log| log.producer_count() * 3 / 4);
        for log in logs {
            if total <= goal || log.producer_count() <= keep {
                break;
            }
            total -= log.producer_count() - keep;
            log.keep_newest_producers(keep);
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
