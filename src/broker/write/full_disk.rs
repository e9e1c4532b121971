//! Partitions whose sync found the disk full, as network disks tell of it: they take appends again once there is room. Those that a full
//! disk kept offline at startup come online in the same way.

#![forbid(unsafe_code)]

use std::time::Duration;

use crate::api::{ErrorCode, Now, PartitionKey, RequestError};
use crate::broker::errors;
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::storage::{Error, FsyncPolicy, Log};

/// Interval between tries.
pub(super) const RETRY: Duration = Duration::from_secs(1);

impl<F: Fs> Store<F> {
    /// If the log has found the disk full, has the next tick after a pause try whether there is room.
    pub(in crate::broker) fn schedule_reopening(&mut self, key: PartitionKey) {
        let due = self.last_heard.saturating_add(RETRY);
        let is_later = self.durability.due.get(&key).is_none_or(|sync| sync > due);
        if is_later && self.log(key).is_some_and(Log::is_full) {
            self.durability.due.set(key, due);
        }
    }

    /// Opens the log of such a partition anew, if there is room.
    pub(super) fn reopen_log(&mut self, key: PartitionKey, now: Now) {
        self.last_heard = self.last_heard.max(now.mono);
        if let Some(found) = self
            .partitions
            .get(key)
            .filter(|_| self.cleaner.is_cleaning(key))
        {
            self.abort_cleaning(found.topic, now.mono);
        }
        // Reopening truncates refused records, which a journal entry could bring back over newer ones.
        let mut must_wait = !self.try_close_journal(now.mono);
        let Some(partition) = self.partitions.get_mut(key) else {
            return;
        };
        let offline = partition.log.check_online().err();
        // A backup relies on an offline partition not to change.
        must_wait |= offline.is_some() && self.backup.paused_until().is_some();
        if must_wait {
            return self.schedule_reopening(key);
        }
        match partition.log.reopen(now.wall_ms) {
            Ok(has_lost) => {
                let (topic, number) = self.place(key);
                log::info!("topic={topic} partition={number} accepts appends again");
                if has_lost {
                    let lost = RequestError::new(
                        ErrorCode::Storage,
                        format!(
                            "records of {topic}/{number} that were not synced are lost: the disk was full"
                        ),
                    );
                    log::error!("{lost}");
                    self.durability.failed.get_or_insert(lost);
                }
                if let Some(error) = offline {
                    self.bring_online(key, &errors::of_system(&error));
                }
                self.cleaner.release(key);
                self.note_moved(key, now.mono);
                self.waiters.wake(key);
            }
            Err(error) if error.is_disk_full() => self.schedule_reopening(key),
            Err(_) => self.fail_sync(key, &Error::ReadOnly),
        }
    }

    /// Does for a log that was offline with `error` what startup has done for the others.
    fn bring_online(&mut self, key: PartitionKey, error: &RequestError) {
        self.join_leader_epoch(key);
        // They have no position in it.
        self.waiters.end_tails(key, error);
        // The reload of the coordinators compares offsets, queues and transactions with the log, which may have lost its end.
        let (topic, number) = self.place(key);
        let reason = format!("{topic}/{number} is coming online; try again");
        let (topic, reason) = (
            topic.to_owned(),
            RequestError::new(ErrorCode::Storage, reason),
        );
        self.durability.fail_state(&topic, reason);
        self.durability.has_unstored_rewinds |= self.settings.fsync != FsyncPolicy::Always;
    }
}
