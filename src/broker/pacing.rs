//! The steps of the store that the event loop paces. `store/turn.rs` describes them.

use std::rc::Weak;
use std::time::Duration;

use super::Broker;
use crate::api::Now;
use crate::fs::File;
use crate::storage::RecordCache;
use crate::util::clock::Absence;

impl Broker {
    #[inline]
    pub(crate) fn note_absence(&mut self, now: Now, absence: Absence) {
        self.store.note_absence(now, absence);
    }

    #[inline]
    pub(crate) fn wants_check_ahead(&self) -> bool {
        self.store.wants_check_ahead()
    }

    #[inline]
    pub(crate) fn check_ahead(&mut self) {
        self.store.check_ahead();
    }

    #[inline]
    pub(crate) fn set_kafka_fetch_bytes_max(&mut self, bytes: u64) {
        self.store.set_kafka_fetch_bytes_max(bytes);
    }

    #[inline]
    pub(crate) fn slow_sync_time(&self) -> Option<Duration> {
        self.store.slow_sync_time()
    }

    #[inline]
    pub(crate) fn begin_bulk_input(&mut self) {
        self.store.begin_bulk_input();
    }

    #[inline]
    pub(crate) fn end_bulk_input(&mut self) {
        self.store.end_bulk_input();
    }

    #[inline]
    pub(crate) fn has_deferred(&self) -> bool {
        self.store.has_deferred()
    }

    #[inline]
    pub(crate) fn is_syncing_deferred(&self) -> bool {
        self.store.is_syncing_deferred()
    }

    #[inline]
    pub(crate) fn wait_for_deferred_sync(&mut self, timeout: Duration) {
        self.store.wait_for_deferred_sync(timeout);
    }

    #[inline]
    pub(crate) fn record_cache(&self) -> &RecordCache {
        self.store.record_cache()
    }

    #[inline]
    pub(crate) fn next_recalled_file(&mut self) -> Option<Weak<File>> {
        self.store.next_recalled_file()
    }
}
