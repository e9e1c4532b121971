//! The durability point of a turn: writes the partitions that were appended to, syncs them where the policy asks for it, and shows the records to readers.

use std::time::Duration;

use crate::api::{Now, PartitionKey, RequestError, Run, SmallList, Verdict};
use crate::broker::store::Store;
use crate::clock::{Clock, stopwatch};
use crate::fs::Fs;
use crate::storage::data_dir::TOPICS;
use crate::storage::{Error, FsyncPolicy, Log};

use crate::auth::SCHEMAS_TOPIC;
use crate::broker::errors;
use crate::broker::partition::Partition;
use crate::broker::write::parallel::PARALLEL_SYNCS_MAX;

/// The partitions that have unflushed appends.
#[derive(Debug, Default)]
pub(in crate::broker) struct DirtyPartitions {
    pub(super) keys: Vec<PartitionKey>,
    /// Whether an append has passed `check_appends`, which then holds until the buffers are written.
    is_checked: bool,
    /// The turn of the last flush.
    flushed_in: Option<u64>,
}

impl DirtyPartitions {
    pub(in crate::broker) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(in crate::broker) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

impl<F: Fs> Store<F> {
    /// The first step of every append, before its topic may be created or altered: checks that the directory is ours, writable and has room.
    #[inline]
    pub(in crate::broker) fn begin_append(&mut self, now: Now) -> Result<(), RequestError> {
        if !self.durability.dirty.is_checked || self.ownership.is_refused() {
            self.last_heard = now.mono;
            self.note_time(now);
            self.check_appends(now)
                .inspect_err(|error| self.note_refusal(None, error))?;
        }
        Ok(())
    }

    /// The last step before an append is stored. Later appends of the turn skip the checks of [`Self::begin_append`].
    #[inline]
    pub(in crate::broker) fn add_append(
        &mut self,
        key: PartitionKey,
        now: Now,
    ) -> Result<(), RequestError> {
        self.durability.dirty.is_checked = true;
        self.note_client_append(now);
        self.add_to_flush(key).map(drop)
    }

    /// Adds a partition to this turn's flush; fails if one of its writes has failed in this turn.
    #[inline]
    pub(in crate::broker) fn add_to_flush(
        &mut self,
        key: PartitionKey,
    ) -> Result<&mut Partition<F>, RequestError> {
        let partition = self
            .partitions
            .get_mut(key)
            .ok_or_else(errors::topic_is_gone)?;
        let deferred = &mut self.durability.deferred;
        if let Some(unflushed) = &partition.unflushed {
            deferred.is_shared |= unflushed.is_bulk != deferred.is_bulk_input;
        } else {
            partition.begin_appends(deferred.is_bulk_input);
            if deferred.is_bulk_input {
                deferred.keys.push(key);
            } else {
                self.durability.dirty.keys.push(key);
            }
        }
        match partition.append_error() {
            Some(error) => Err(error.clone()),
            None => Ok(partition),
        }
    }

    /// Writes every partition that was appended to, syncs as the policy says, and publishes.
    pub(in crate::broker) fn flush_logs(&mut self, clock: &dyn Clock) {
        if !self.durability.dirty.is_empty() {
            let mut dirty = std::mem::take(&mut self.durability.dirty.keys);
            for &key in dirty.iter().filter(|&&key| self.waiters.has_readers(key)) {
                if let Some(partition) = self.partitions.get(key) {
                    partition.log.enable_tail_cache();
                }
            }
            self.journal_appends(&dirty, clock);
            self.prepare_syncs(&dirty, clock);
            for key in dirty.drain(..) {
                self.flush_partition(key, clock);
            }
            // Its memory is used again in the next turn.
            self.durability.dirty.keys = dirty;
        }
        self.durability.dirty.is_checked = false;
        self.durability.dirty.flushed_in = Some(self.turn);
    }

    /// Writes all buffered appends, and has the next append checked again. A write error is kept for the flush.
    pub(in crate::broker) fn write_unflushed(&mut self) {
        let (dirty, deferred) = (&self.durability.dirty, &self.durability.deferred);
        let keys: SmallList<_> = dirty.keys.iter().chain(&deferred.keys).copied().collect();
        for &key in &keys {
            drop(self.written(key));
        }
        self.durability.dirty.is_checked = false;
    }

    pub(in crate::broker) fn has_flushed_in_turn(&self) -> bool {
        self.durability.dirty.flushed_in == Some(self.turn)
    }

    /// Under `always`, starts the writeback of all these partitions, so that their syncs overlap. On a slow disk, it also runs those syncs
    /// in parallel. A `syncfs` would also wait for other programs' files.
    pub(in crate::broker) fn prepare_syncs(&mut self, dirty: &[PartitionKey], clock: &dyn Clock) {
        if self.settings.fsync != FsyncPolicy::Always || dirty.len() < 2 {
            return;
        }
        for &key in dirty {
            if let Some(log) = self.partitions.get_mut(key).map(|found| &mut found.log)
                && log.is_dirty()
                && let Err(error) = log.write().map(|()| log.prepare_sync())
            {
                self.fail_turn(key, &error);
            }
        }
        if self.durability.sync_times.slow().is_some() {
            let mut keys = dirty.to_vec();
            keys.retain(|&key| self.log(key).is_some_and(Log::needs_only_active_sync));
            for group in keys.chunks(PARALLEL_SYNCS_MAX) {
                self.sync_together(group, clock);
            }
        }
    }

    fn flush_partition(&mut self, key: PartitionKey, clock: &dyn Clock) {
        let Some(partition) = self.partitions.get_mut(key) else {
            return;
        };
        if let Some(error) = partition.log.write().err() {
            self.fail_turn(key, &error);
        }
        if self.must_sync(key) {
            self.sync(key, clock);
        } else {
            self.schedule_sync(key, clock);
        }
        self.publish(key);
        let Some(partition) = self.partitions.get_mut(key) else {
            return;
        };
        if partition.log.has_failed() {
            partition.log.discard_refused();
        }
        let verdict = partition.end_flush(&mut self.stats.traffic, &mut self.stats.errors);
        if partition.log.has_background() {
            self.schedule_background(key, clock.mono());
        }
        self.partitions.decide(key, verdict);
    }

    /// Whether this flush acknowledges only durable records of the partition.
    fn must_sync(&self, key: PartitionKey) -> bool {
        let Some(partition) = self.partitions.get(key) else {
            return false;
        };
        let Some(topic) = self.topics.get(partition.topic) else {
            return false;
        };
        let log = &partition.log;
        let is_always = self.settings.fsync == FsyncPolicy::Always;
        if is_always || log.has_failed() || self.has_unsynced_transaction(key) {
            return true;
        }
        // A schema's id that a power cut took back would be given to another schema, while records still carry it.
        if &*topic.name == SCHEMAS_TOPIC {
            return true;
        }
        let unsynced = log.written_offset().saturating_sub(log.durable_offset());
        unsynced >= topic.flush.messages || topic.flush.after.is_some_and(|after| after.is_zero())
    }

    /// Schedules the sync of a partition that has unsynced records, unless one is scheduled.
    fn schedule_sync(&mut self, key: PartitionKey, clock: &dyn Clock) {
        let Some(partition) = self.partitions.get(key) else {
            return;
        };
        if !partition.log.is_dirty() || self.durability.due.get(&key).is_some() {
            return;
        }
        let every = match self.settings.fsync {
            FsyncPolicy::EveryMs(ms) => Some(Duration::from_millis(u64::from(ms))),
            FsyncPolicy::Always | FsyncPolicy::Never => None,
        };
        let topic = self.topics.get(partition.topic);
        let own = topic.and_then(|topic| topic.flush.after);
        if let Some(after) = every.into_iter().chain(own).min() {
            self.durability
                .due
                .set(key, clock.mono().saturating_add(after));
        }
    }

    /// Makes everything that the partition holds durable. A failure is final: the partition is read-only from then on, and
    /// what this turn appended past the durable end is lost to its clients.
    pub(in crate::broker) fn sync(&mut self, key: PartitionKey, clock: &dyn Clock) {
        let Some(partition) = self.partitions.get_mut(key) else {
            return;
        };
        let is_full = partition.log.is_full();
        if is_full && partition.unflushed.is_some() {
            // It is opened anew when its time has come, and not for each append.
            return self.fail_sync(key, &Error::ReadOnly);
        }
        self.durability.due.remove(&key);
        if is_full {
            return self.reopen_log(key, clock.now());
        }
        if !partition.log.is_dirty() && !partition.log.has_failed() {
            // A batch that rolls syncs itself.
            if partition.log.recovery_point() > partition.log.high_watermark() {
                self.note_moved(key, clock.mono());
            }
            return;
        }
        let started = clock.mono();
        let paused = clock.absence().paused;
        if self.sync_log(key, started, Log::sync).is_ok() {
            let took = stopwatch(clock).saturating_sub(started + paused);
            self.stats.note_sync(took);
            self.durability.sync_times.note(took);
        }
    }

    /// Shows readers the records that the policy allows, and wakes the readers that wait for them.
    #[inline]
    pub(in crate::broker) fn publish(&mut self, key: PartitionKey) {
        let Some(partition) = self.partitions.get_mut(key) else {
            return;
        };
        let before = partition.log.high_watermark();
        partition.log.publish();
        if partition.log.high_watermark() > before {
            self.waiters.wake(key);
        }
    }

    /// What SYNC answers.
    pub(in crate::broker) fn sync_result(&self) -> Result<(), RequestError> {
        if let Some(error) = &self.durability.failed {
            return Err(error.clone());
        }
        // A log that could not be opened may hold acknowledged records that were never synced.
        if self.settings.fsync != FsyncPolicy::Always {
            self.check_all_online()?;
        }
        let mut partitions = self.partitions.iter();
        match partitions.find(|partition| partition.log.is_full()) {
            Some(full) => Err(errors::of_append(&full.log.refusal())),
            None => Ok(()),
        }
    }

    /// Fails if a topic or partition could not be opened.
    pub(in crate::broker) fn check_all_online(&self) -> Result<(), RequestError> {
        // Without a file and a recovery point, it is more likely a stray copy of a partition.
        let is_stray = |name: &str| {
            let file = self.settings.data_dir.join(TOPICS).join(name);
            self.context.checkpoints.recovery_point(name, 0).is_none()
                && matches!(self.context.fs.exists(&file), Ok(false))
        };
        if let Some((name, reason)) = self.unserved.iter().find(|(name, _)| !is_stray(name)) {
            return Err(errors::unserved_topic(name, reason));
        }
        let mut partitions = self.partitions.iter();
        match partitions.find(|partition| partition.log.is_offline()) {
            Some(offline) => Err(errors::of_append(&offline.log.refusal())),
            None => Ok(()),
        }
    }

    /// What the flush decided for the run; asked between the flush and `Broker::end_turn`.
    pub(in crate::broker) fn verdict(&self, run: &Run) -> &Verdict {
        self.partitions.verdict(run.key)
    }

    /// Whether the partition must be synced before its appends are acknowledged: otherwise a power cut could tear a transaction that commits later.
    pub(in crate::broker) fn has_unsynced_transaction(&self, key: PartitionKey) -> bool {
        // Under `never` too, a failed log may lose a marker when it reopens.
        let is_never = self.settings.fsync == FsyncPolicy::Never;
        self.log(key)
            .is_some_and(|log| (!is_never || log.has_failed()) && log.has_unsynced_transaction())
    }
}
