//! How the store reacts when a log rolls, syncs, publishes or fails.
//!
//! Any operation that may do one of these runs through [`Store::with_log`] or [`Store::sync_log`], so its caller has no reaction to remember.
//! Appends are the hot path, and come here only with an error: [`Store::fail_turn`].
//!
//! A log that a full disk has failed or kept offline is reopened as soon as there is room. Other failures need a restart.

use std::time::Duration;

use crate::api::{ErrorCode, Now, PartitionKey, RequestError};
use crate::broker::store::Store;
use crate::broker::{errors, is_internal};
use crate::fs::Fs;
use crate::storage::{Error, FsyncPolicy, Log, Until};

/// Interval between tries while the disk is full.
pub(super) const RETRY: Duration = Duration::from_secs(1);

/// The state of a log before an operation.
#[derive(Debug, Clone, Copy)]
struct Before {
    log_start: i64,
    durable: i64,
    recovery_point: i64,
    high_watermark: i64,
    failed_until: Option<Until>,
}

impl Before {
    fn of<F: Fs>(log: &Log<F>) -> Self {
        Self {
            log_start: log.log_start_offset(),
            durable: log.durable_offset(),
            recovery_point: log.recovery_point(),
            high_watermark: log.high_watermark(),
            failed_until: log.availability().until(),
        }
    }
}

impl<F: Fs> Store<F> {
    /// Runs an operation on a log, and reacts to what it changed. Returns `None` if the partition is gone.
    pub(in crate::broker) fn with_log<T>(
        &mut self,
        key: PartitionKey,
        mono: Duration,
        operation: impl FnOnce(&mut Log<F>) -> T,
    ) -> Option<T> {
        self.run_and_react(key, mono, operation, |_| None)
    }

    /// [`Self::with_log`] for a sync that clients rely on: its error counts even if the log stays writable.
    pub(super) fn sync_log(
        &mut self,
        key: PartitionKey,
        mono: Duration,
        sync: impl FnOnce(&mut Log<F>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.run_and_react(key, mono, sync, |result| result.as_ref().err())
            .unwrap_or(Ok(()))
    }

    fn run_and_react<T>(
        &mut self,
        key: PartitionKey,
        mono: Duration,
        operation: impl FnOnce(&mut Log<F>) -> T,
        sync_error: impl FnOnce(&T) -> Option<&Error>,
    ) -> Option<T> {
        let log = &mut self.partitions.get_mut(key)?.log;
        let before = Before::of(log);
        let result = operation(log);
        let needs_checkpoint =
            log.durable_offset() > before.durable || log.recovery_point() > before.recovery_point;
        let concerns_readers = log.high_watermark() > before.high_watermark
            || log.log_start_offset() > before.log_start;
        let has_failed = log.availability().until() != before.failed_until;
        if log.has_background() {
            self.schedule_background(key, mono);
        }
        if needs_checkpoint {
            self.note_moved(key, mono);
        }
        if concerns_readers {
            self.waiters.wake(key);
        }
        if let Some(error) = sync_error(&result) {
            self.fail_sync(key, error);
        } else if has_failed {
            self.fail_sync(key, &Error::ReadOnly);
        }
        Some(result)
    }

    /// A write failed, and the write buffer is lost. The partition refuses the rest of this turn's appends too, so that no offset is
    /// assigned twice. Returns the error for the clients.
    #[cold]
    pub(in crate::broker) fn fail_turn(
        &mut self,
        key: PartitionKey,
        error: &Error,
    ) -> RequestError {
        let response = self.explain_error(key, error);
        self.react_to_failure(key, error, &response);
        let now = self.last_heard;
        let partition = self.partitions.get_mut(key);
        if partition.is_some_and(|partition| partition.warnings.is_due(now)) {
            let (topic, number) = self.place(key);
            log::error!("appends fail on topic={topic} partition={number}: {error}");
        }
        if let Some(partition) = self.partitions.get_mut(key)
            && let Some(unflushed) = &mut partition.unflushed
        {
            return unflushed
                .fail(partition.log.written_offset(), response)
                .clone();
        }
        response
    }

    /// The log cannot be made durable, so this turn's appends after its durable end are refused.
    #[cold]
    pub(in crate::broker) fn fail_sync(&mut self, key: PartitionKey, error: &Error) {
        let full = self.log(key).filter(|log| log.is_full()).map(Log::refusal);
        let error = full.as_ref().unwrap_or(error);
        let (topic, number) = self.place(key);
        let response = errors::of_sync(error, topic, number);
        if full.is_none() {
            if !matches!(error, Error::ReadOnly) {
                log::error!("topic={topic} partition={number} is read-only from now on: {error}");
            }
            self.durability
                .failed
                .get_or_insert_with(|| response.clone());
        }
        self.react_to_failure(key, error, &response);
        if let Some(partition) = self.partitions.get_mut(key)
            && let Some(unflushed) = &mut partition.unflushed
        {
            unflushed.fail_sync(partition.log.durable_offset(), response);
        }
    }

    /// Every failed write or sync passes here: schedules the reopening or records the error for SYNC, and suspends the coordinators
    /// if the log holds their state.
    fn react_to_failure(&mut self, key: PartitionKey, error: &Error, response: &RequestError) {
        self.note_refusal(Some(key), response);
        let Some(log) = self.log(key) else {
            return;
        };
        if log.is_full() {
            self.schedule_reopening(key);
        } else if log.has_failed() {
            let (topic, number) = self.place(key);
            let lost = errors::of_sync(error, topic, number);
            self.durability.failed.get_or_insert(lost);
        }
        if let Some(topic) = self.topic_of(key).filter(|topic| is_internal(&topic.name)) {
            let name = topic.name.clone();
            self.durability.fail_state(&name, response.clone());
        }
    }

    /// If the log has found the disk full, has the next tick after a pause try whether there is room.
    fn schedule_reopening(&mut self, key: PartitionKey) {
        let due = self.last_heard.saturating_add(RETRY);
        let is_later = self.durability.due.get(&key).is_none_or(|sync| sync > due);
        if is_later && self.log(key).is_some_and(Log::is_full) {
            self.durability.due.set(key, due);
        }
    }

    /// Reopens the log of a partition that found the disk full, if there is room.
    pub(super) fn reopen_log(&mut self, key: PartitionKey, now: Now) {
        self.last_heard = self.last_heard.max(now.mono);
        if self.cleaner.is_cleaning(key)
            && let Some(found) = self.partitions.get(key)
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
        let reason = RequestError::new(ErrorCode::Storage, reason);
        let topic = topic.to_owned();
        self.durability.fail_state(&topic, reason);
        self.durability.has_unstored_rewinds |= self.settings.fsync != FsyncPolicy::Always;
    }
}
