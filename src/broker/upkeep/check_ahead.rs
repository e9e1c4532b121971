//! Schedules the checks that logs run ahead of replaying readers.

use crate::api::PartitionKey;
use crate::broker::store::Store;
use crate::fs::Fs;

/// Readers of further partitions check their records when they fetch them.
const QUEUED_MAX: usize = 256;

impl<F: Fs> Store<F> {
    pub(in crate::broker) fn queue_check_ahead(&mut self, key: PartitionKey) {
        if self.reads.checks_ahead.len() < QUEUED_MAX && !self.reads.checks_ahead.contains(&key) {
            self.reads.checks_ahead.push_back(key);
        }
    }

    pub(in crate::broker) fn check_ahead(&mut self) {
        if let Some(key) = self.reads.checks_ahead.pop_front()
            && let Some(partition) = self.partitions.get_mut(key)
        {
            partition.log.check_ahead();
            if partition.log.wants_check_ahead() {
                self.reads.checks_ahead.push_front(key);
            }
        }
    }
}
