//! The durability point of a turn: writes the partitions that were appended to, syncs them where the policy asks for it, and shows the records to readers.

use std::time::Duration;

use crate::api::{Now, PartitionKey, RequestError, Run, SmallList, Verdict};
use crate::auth::SCHEMAS_TOPIC;
use crate::storage::{Error, FsyncPolicy, Log};
use crate::store::logs::partition::Partition;
use crate::store::write::parallel::PARALLEL_SYNCS_MAX;
use crate::store::{Store, errors};
use crate::util::clock::{Clock, stopwatch};

/// The partitions that have unflushed appends.
#[derive(Debug, Default)]
pub(in crate::store) struct DirtyPartitions {
    pub(super) keys: Vec<PartitionKey>,
    /// Whether an append has passed `check_appends`, which then holds until the buffers are written.
    is_checked: bool,
    /// The turn of the last flush.
    flushed_in: Option<u64>,
}

impl DirtyPartitions {
    pub(in crate::store) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(in crate::store) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

impl Store {
    /// The first step of every append, before its topic may be created or altered: checks that the directory is ours, writable and has room.
    #[inline]
    pub(super) fn begin_append(&mut self, now: Now) -> Result<(), RequestError> {
        if !self.logs.durability.dirty.is_checked || self.logs.ownership.is_refused() {
            self.logs.last_heard = now.mono;
            self.note_time(now);
            self.logs
                .check_appends(now)
                .inspect_err(|error| self.logs.note_refusal(None, error))?;
        }
        Ok(())
    }

    /// The last step before an append is stored. Later appends of the turn skip the checks of [`Self::begin_append`].
    #[inline]
    pub(super) fn add_append(&mut self, key: PartitionKey, now: Now) -> Result<(), RequestError> {
        self.logs.durability.dirty.is_checked = true;
        self.rollback.note_client_append(now);
        self.add_to_flush(key).map(drop)
    }

    /// Adds a partition to this turn's flush; fails if one of its writes has failed in this turn.
    #[inline]
    pub(super) fn add_to_flush(
        &mut self,
        key: PartitionKey,
    ) -> Result<&mut Partition, RequestError> {
        let partition = self
            .logs
            .partitions
            .get_mut(key)
            .ok_or_else(errors::topic_is_gone)?;
        let deferred = &mut self.logs.durability.deferred;
        if let Some(unflushed) = &partition.unflushed {
            deferred.is_shared |= unflushed.is_bulk != deferred.is_bulk_input;
        } else {
            partition.begin_appends(deferred.is_bulk_input);
            if deferred.is_bulk_input {
                deferred.keys.push(key);
            } else {
                self.logs.durability.dirty.keys.push(key);
            }
        }
        match partition.append_error() {
            Some(error) => Err(error.clone()),
            None => Ok(partition),
        }
    }

    /// Writes every partition that was appended to, syncs as the policy says, and publishes.
    pub(crate) fn flush_logs(&mut self, clock: &dyn Clock) {
        if !self.logs.durability.dirty.is_empty() {
            let mut dirty = std::mem::take(&mut self.logs.durability.dirty.keys);
            for &key in dirty
                .iter()
                .filter(|&&key| self.readers.waiters.has_readers(key))
            {
                if let Some(partition) = self.logs.partitions.get(key) {
                    partition.log.enable_tail_cache();
                }
            }
            self.journal_appends(&dirty, clock);
            self.prepare_syncs(&dirty, clock);
            for key in dirty.drain(..) {
                self.flush_partition(key, clock);
            }
            // Its memory is used again in the next turn.
            self.logs.durability.dirty.keys = dirty;
        }
        self.logs.durability.dirty.is_checked = false;
        self.logs.durability.dirty.flushed_in = Some(self.turn);
    }

    /// Writes all buffered appends, and has the next append checked again. A write error is kept for the flush.
    pub(in crate::store) fn write_unflushed(&mut self) {
        let (dirty, deferred) = (&self.logs.durability.dirty, &self.logs.durability.deferred);
        let keys: SmallList<_> = dirty.keys.iter().chain(&deferred.keys).copied().collect();
        for &key in &keys {
            drop(self.logs.written(key));
        }
        self.logs.durability.dirty.is_checked = false;
    }

    pub(crate) fn has_flushed_in_turn(&self) -> bool {
        self.logs.durability.dirty.flushed_in == Some(self.turn)
    }

    /// Under `always`, starts the writeback of all these partitions, so that their syncs overlap. On a slow disk, it also runs those syncs
    /// in parallel. A `syncfs` would also wait for other programs' files.
    pub(in crate::store) fn prepare_syncs(&mut self, dirty: &[PartitionKey], clock: &dyn Clock) {
        if self.logs.settings.fsync != FsyncPolicy::Always || dirty.len() < 2 {
            return;
        }
        for &key in dirty {
            if let Some(log) = self
                .logs
                .partitions
                .get_mut(key)
                .map(|found| &mut found.log)
                && log.is_dirty()
                && let Err(error) = log.write().map(|()| log.prepare_sync())
            {
                self.logs.fail_turn(key, &error);
            }
        }
        if self.logs.durability.sync_times.slow().is_some() {
            let mut keys = dirty.to_vec();
            keys.retain(|&key| self.logs.log(key).is_some_and(Log::needs_only_active_sync));
            for group in keys.chunks(PARALLEL_SYNCS_MAX) {
                self.sync_together(group, clock);
            }
        }
    }

    fn flush_partition(&mut self, key: PartitionKey, clock: &dyn Clock) {
        // The topic may have been deleted after this turn's appends to it.
        let Some(partition) = self.logs.partitions.get_mut(key) else {
            return;
        };
        if let Some(error) = partition.log.write().err() {
            self.logs.fail_turn(key, &error);
        }
        if self.must_sync(key) {
            self.sync(key, clock);
        } else {
            self.schedule_sync(key, clock);
        }
        self.publish(key);
        let Some(partition) = self.logs.partitions.existing_mut(key) else {
            return;
        };
        if partition.log.has_failed() {
            partition.log.discard_refused();
        }
        let verdict = partition.end_flush(&mut self.logs.traffic, &mut self.counters.errors);
        if partition.log.has_background() {
            self.logs.schedule_background(key, clock.mono());
        }
        self.logs.partitions.decide(key, verdict);
    }

    /// Whether this flush acknowledges only durable records of the partition.
    fn must_sync(&self, key: PartitionKey) -> bool {
        let Some(partition) = self.logs.partitions.existing(key) else {
            return false;
        };
        let Some(topic) = self.logs.topics.get(partition.topic) else {
            return false;
        };
        let log = &partition.log;
        let is_always = self.logs.settings.fsync == FsyncPolicy::Always;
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
        let Some(partition) = self.logs.partitions.existing(key) else {
            return;
        };
        if !partition.log.is_dirty() || self.logs.durability.due.get(&key).is_some() {
            return;
        }
        let every = match self.logs.settings.fsync {
            FsyncPolicy::EveryMs(ms) => Some(Duration::from_millis(u64::from(ms))),
            FsyncPolicy::Always | FsyncPolicy::Never => None,
        };
        let topic = self.logs.topics.get(partition.topic);
        let own = topic.and_then(|topic| topic.flush.after);
        if let Some(after) = every.into_iter().chain(own).min() {
            self.logs
                .durability
                .due
                .set(key, clock.mono().saturating_add(after));
        }
    }

    /// Makes everything that the partition holds durable. A failure is final: the partition is read-only from then on, and
    /// what this turn appended past the durable end is lost to its clients.
    pub(in crate::store) fn sync(&mut self, key: PartitionKey, clock: &dyn Clock) {
        let Some(partition) = self.logs.partitions.get_mut(key) else {
            return;
        };
        let is_full = partition.log.is_full();
        if is_full && partition.unflushed.is_some() {
            // It is opened anew when its time has come, and not for each append.
            return self.logs.fail_sync(key, &Error::ReadOnly);
        }
        self.logs.durability.due.remove(&key);
        if is_full {
            return self.reopen_log(key, clock.now());
        }
        if !partition.log.is_dirty() && !partition.log.has_failed() {
            // A batch that rolls syncs itself.
            if partition.log.recovery_point() > partition.log.high_watermark() {
                self.logs.note_moved(key, clock.mono());
            }
            return;
        }
        let started = clock.mono();
        let paused = clock.absence().paused;
        if self
            .logs
            .sync_log(&mut self.readers.waiters, key, started, Log::sync)
            .is_ok()
        {
            let took = stopwatch(clock).saturating_sub(started + paused);
            self.counters.note_sync(took);
            self.logs.durability.sync_times.note(took);
        }
    }

    /// Shows readers the records that the policy allows, and wakes the readers that wait for them.
    #[inline]
    pub(in crate::store) fn publish(&mut self, key: PartitionKey) {
        let Some(partition) = self.logs.partitions.get_mut(key) else {
            return;
        };
        let before = partition.log.high_watermark();
        partition.log.publish();
        if partition.log.high_watermark() > before {
            self.readers.waiters.wake(key);
        }
    }

    /// What the flush decided for the run; asked between the flush and `Broker::end_turn`.
    pub(crate) fn verdict(&self, run: &Run) -> &Verdict {
        self.logs.partitions.verdict(run.key)
    }

    /// Whether the partition must be synced before its appends are acknowledged: otherwise a power cut could tear a transaction that commits later.
    pub(super) fn has_unsynced_transaction(&self, key: PartitionKey) -> bool {
        // Under `never` too, a failed log may lose a marker when it reopens.
        let is_never = self.logs.settings.fsync == FsyncPolicy::Never;
        self.logs
            .log(key)
            .is_some_and(|log| (!is_never || log.has_failed()) && log.has_unsynced_transaction())
    }
}
