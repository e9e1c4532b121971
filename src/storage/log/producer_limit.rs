//! A log's part in the limit on the idempotent producers of all logs.

use super::Log;
use super::producers::Producers;
use super::snapshots::PRODUCER_BYTES;
use crate::fs::Fs;

/// Producers that a log keeps when it is opened, however many the others have.
const RECOVERED_MIN: usize = 64;

impl<F: Fs> Log<F> {
    pub(crate) fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// Evicts all but the `count` most recently active producers.
    pub(crate) fn keep_newest_producers(&mut self, count: usize) {
        self.producers.keep_newest(count);
    }

    #[inline]
    pub(super) fn count_new_producers(&mut self, change: impl FnOnce(&mut Producers)) {
        let before = self.producers.len();
        change(&mut self.producers);
        if self.producers.len() > before {
            self.count_producers(self.producers.len() - before);
        }
    }

    /// Also reserves the space that retention needs for the log's snapshot on a full disk.
    fn count_producers(&self, added: usize) {
        self.context.producers.update(|total| total + added);
        let bytes = PRODUCER_BYTES * self.producers.len() as u64;
        self.context.checkpoints.grow_spare(bytes);
    }

    /// Recovery brings evicted producers back. Up to twice the limit are loaded, so that the broker can choose among them once all logs are open.
    pub(in crate::storage) fn count_recovered_producers(&mut self) {
        let total = self.context.producers.get();
        let room = (2 * self.context.producers_max.get()).saturating_sub(total);
        self.producers.keep_newest(room.max(RECOVERED_MIN));
        self.count_producers(self.producers.len());
    }
}
