//! Stores kept and offered jobs (`groups/state/share/kept.rs`), and notices when their records are gone.

use std::ops::Range;

use crate::api::kept::KeptAction;
use crate::api::{Now, RequestError};
use crate::groups::coordinator::Coordinator;
use crate::groups::coordinator::offsets_topic::OFFSETS;
use crate::groups::state::share::spans::ShareId;
use crate::store::StateLog;

impl Coordinator<'_> {
    /// Appends all outdated pages. It must precede each snapshot or delta of a running queue.
    pub(in crate::groups) fn append_pages(&mut self, now: Now) -> Result<(), RequestError> {
        while let Some((key, value)) = self.groups.shares.next_page_record() {
            match value {
                Some(value) => drop(self.append_record(&key, Some(&value), now)?),
                None => self.append_tombstone(&key, now)?,
            }
        }
        Ok(())
    }

    /// Makes all changes of kept and offered jobs durable, whatever the fsync policy.
    pub(super) fn sync_pages(&mut self, now: Now) -> Result<(), RequestError> {
        self.append_pages(now)?;
        self.store.sync_state(OFFSETS, StateLog::END, now)
    }

    /// Replays or discards the kept jobs within these offsets, durably.
    pub(crate) fn change_kept(
        &mut self,
        jobs: &[(ShareId, Range<i64>)],
        action: KeptAction,
        now: Now,
    ) -> Result<(), RequestError> {
        self.store.logs().check_state_logs()?;
        for (id, offsets) in jobs.iter().cloned() {
            match action {
                KeptAction::Replay => self.groups.shares.offer_kept(id, offsets),
                KeptAction::Discard => self.groups.shares.discard_kept(id, offsets),
            }
        }
        self.sync_pages(now)
    }

    /// Drops and reports a queue's kept and offered jobs whose records were deleted. No worker
    /// passes a kept job, so the expiry of groups calls this.
    pub(in crate::groups) fn drop_deleted_jobs(&mut self, share_group: &str) {
        if !self.groups.shares.has_backlog() {
            return;
        }
        for id in self.groups.shares.ids_of(share_group) {
            self.drop_deleted_jobs_of(id);
        }
    }

    pub(super) fn drop_deleted_jobs_of(&mut self, id: ShareId) {
        if let Some(log) = self
            .store
            .logs()
            .log(id.key)
            .filter(|log| !log.is_offline())
        {
            let log_start = log.log_start_offset();
            if self.groups.shares.drop_deleted_kept(id, log_start)
                && let Some(partition) = self.groups.shares.get(id)
            {
                // Otherwise a start would take the record of this change for a use of the queue.
                let share_group = partition.group.as_bytes();
                self.groups.uses.confirm(share_group, &partition.topic);
            }
        }
    }
}
