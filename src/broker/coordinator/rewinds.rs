//! Committed offsets that startup moved back because their log lost its end.
//!
//! They must be durable before that log grows. Otherwise the next startup would find the old offsets inside the log,
//! and the groups would skip the new records below them.

use super::offsets_topic::OFFSETS;
use crate::api::{ApiError, Now};
use crate::broker::Broker;
use crate::fs::Fs;
use crate::storage::FsyncPolicy;

impl<F: Fs> Broker<F> {
    /// Called once the committed offsets are loaded.
    pub(in crate::broker) fn note_rewinds(&mut self, is_clean: bool) {
        let mut records = self.groups.committed.pending_records();
        records.extend(self.groups.shares.pending_records());
        let may_have_lost = !is_clean && self.settings.fsync != FsyncPolicy::Always;
        if !records.is_empty() || may_have_lost && self.check_commits().is_err() {
            self.durability.rewinds = Some(records);
        }
    }

    /// Writes and syncs them. Until that succeeds, every append fails.
    #[cold]
    pub(in crate::broker) fn store_rewinds(&mut self, now: Now) -> Result<(), ApiError> {
        self.check_commits()?;
        let records = self.durability.rewinds.take();
        let stored = records
            .iter()
            .flatten()
            .try_for_each(|(key, value)| {
                self.append_state(OFFSETS, key, Some(value.as_bytes()), now)
                    .map(drop)
            })
            .and_then(|()| self.sync_state(OFFSETS, self.state_end_offset(OFFSETS), now));
        stored.inspect_err(|_| self.durability.rewinds = records)
    }
}
