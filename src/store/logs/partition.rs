//! Partitions as the broker holds them: a log, and what this turn of the loop appended to it.
//!
//! A partition's key is its place in a table. Keys go into runs, so one that was freed is given anew only after the turn.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;

use crate::api::{
    ErrorCode, PartitionHealth, PartitionInfo, PartitionKey, RequestError, Traffic, Verdict,
};
use crate::fs::Disk;
use crate::storage::{Availability, Log, Until};
use crate::util::clock::Warnings;

use crate::store::logs::registry::TopicId;

/// One partition's appends since the last flush.
#[derive(Debug)]
pub(crate) struct Unflushed {
    /// Includes those of failed appends.
    offsets: Range<i64>,
    bytes_before: u64,
    /// Whether the first came from a bulk connection.
    pub(in crate::store) is_bulk: bool,
    failure: Option<Failure>,
}

/// The first error of a write or sync. Every later append gets it too, so that no offset is assigned twice before the flush.
#[derive(Debug)]
struct Failure {
    good_below: i64,
    error: RequestError,
}

impl Unflushed {
    /// Refuses the appends from `good_below` on, and returns the error that they get.
    pub(in crate::store) fn fail(&mut self, good_below: i64, error: RequestError) -> &RequestError {
        let failure = self.failure.get_or_insert(Failure { good_below, error });
        failure.good_below = failure.good_below.min(good_below);
        &failure.error
    }

    /// Refuses the appends that a failed sync has left above the durable offset.
    pub(in crate::store) fn fail_sync(&mut self, durable: i64, error: RequestError) {
        // A retried batch may lie below these offsets, and not be durable either.
        if self.failure.is_some() || !self.offsets.is_empty() || durable < self.offsets.start {
            self.fail(durable, error);
        }
    }
}

/// A partition that is open.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) log: Log,
    pub(crate) topic: TopicId,
    /// Its number in the topic.
    pub(crate) number: u32,
    pub(crate) traffic: Traffic,
    /// What was appended since the last flush.
    pub(crate) unflushed: Option<Unflushed>,
    /// Of write failures.
    pub(crate) warnings: Warnings,
    /// Whether its durable end moved since the last checkpoint: it is then on that list.
    pub(in crate::store) is_moved: bool,
    /// Whether a sync of the data directory's file system is one of this partition, once that was asked.
    is_synced_with_all: Option<bool>,
}

impl Partition {
    pub(in crate::store) fn new(log: Log, topic: TopicId, number: u32) -> Self {
        Self {
            log,
            topic,
            number,
            traffic: Traffic::default(),
            unflushed: None,
            warnings: Warnings::default(),
            is_moved: false,
            is_synced_with_all: None,
        }
    }

    /// Whether a sync of the data directory's file system makes it durable. Its directory may be a link to another disk, and not every file
    /// system does what that call promises.
    pub(in crate::store) fn is_synced_with_all(&mut self, fs: &Disk, data_dir: &Path) -> bool {
        *self
            .is_synced_with_all
            .get_or_insert_with(|| fs.is_synced_with(self.log.dir(), data_dir).unwrap_or(false))
    }

    /// Records the state of the log before the first append of a flush.
    pub(in crate::store) fn begin_appends(&mut self, is_bulk: bool) {
        let (start, bytes_before) = (self.log.log_end_offset(), self.log.bytes());
        // For its part of the flush. The first write also allocates blocks for the log and both indexes.
        crate::util::work::charge(if bytes_before == 0 { 4 } else { 1 } * crate::util::work::FILE);
        self.unflushed = Some(Unflushed {
            offsets: start..start,
            bytes_before,
            is_bulk,
            failure: None,
        });
    }

    /// The error that every append gets until the next flush.
    pub(in crate::store) fn append_error(&self) -> Option<&RequestError> {
        Some(&self.unflushed.as_ref()?.failure.as_ref()?.error)
    }

    /// Whether the partitioner may choose it. A full disk is no reason to avoid it, because the other partitions share that disk.
    pub(in crate::store) fn takes_keyless_records(&self) -> bool {
        match self.log.availability() {
            Availability::Writable
            | Availability::Failed {
                until: Until::DiskHasRoom,
                ..
            } => self.append_error().is_none(),
            _ => false,
        }
    }

    /// Extends the unflushed appends to the offset `end`.
    pub(in crate::store) fn note_appended(&mut self, end: i64) {
        if let Some(unflushed) = &mut self.unflushed {
            unflushed.offsets.end = unflushed.offsets.end.max(end);
        }
    }

    /// Ends the unflushed appends. Unless one failed, all offsets below `end` are acknowledged.
    pub(in crate::store) fn take_verdict(&mut self, end: i64) -> Verdict {
        let failure = self.unflushed.take().and_then(|appends| appends.failure);
        Verdict {
            good_below: failure.as_ref().map_or(end, |failure| failure.good_below),
            error: failure.map(|failure| failure.error),
        }
    }

    /// Ends the appends after their flush, and adds them to the broker's totals.
    pub(in crate::store) fn end_flush(&mut self, total: &mut Traffic, errors: &mut u64) -> Verdict {
        if let Some(unflushed) = &self.unflushed {
            let Range { start, end } = unflushed.offsets;
            let failure = unflushed.failure.as_ref();
            let good_end = failure.map_or(end, |failure| failure.good_below.clamp(start, end));
            let bytes = self.log.bytes().saturating_sub(unflushed.bytes_before);
            self.traffic.add_in(good_end.abs_diff(start), bytes);
            total.add_in(good_end.abs_diff(start), bytes);
            *errors += end.abs_diff(good_end);
        }
        self.take_verdict(self.log.log_end_offset())
    }

    /// Its line of DESCRIBE.
    pub(in crate::store) fn info(&self) -> PartitionInfo {
        PartitionInfo {
            partition: self.number,
            earliest: self.log.log_start_offset(),
            latest: self.log.last_stable_offset(),
            bytes: self.log.bytes(),
            segments: u64::try_from(self.log.segment_count()).unwrap_or(u64::MAX),
            health: self.health(),
        }
    }

    /// How it is.
    pub(crate) fn health(&self) -> PartitionHealth {
        match self.log.availability() {
            Availability::ReadOnlyDisk | Availability::Failed { .. } => PartitionHealth::ReadOnly,
            _ if self.log.is_damaged() || self.log.has_damaged_metadata() => {
                PartitionHealth::Damaged
            }
            _ => PartitionHealth::Ok,
        }
    }
}

/// All partitions, by key, and the verdicts of this turn.
#[derive(Debug)]
pub(crate) struct Partitions {
    slots: Vec<Option<Partition>>,
    verdicts: Vec<Verdict>,
    /// Keys to be given anew.
    free: Vec<PartitionKey>,
    /// Keys that are free from the end of the turn on.
    freed: Vec<PartitionKey>,
    /// The verdict of a key that never was.
    pending: Verdict,
    len: u32,
}

impl Partitions {
    pub(in crate::store) fn new() -> Self {
        Self {
            slots: Vec::new(),
            verdicts: Vec::new(),
            free: Vec::new(),
            freed: Vec::new(),
            pending: pending(),
            len: 0,
        }
    }

    /// How many there are.
    pub(crate) fn len(&self) -> u32 {
        self.len
    }

    /// For a key that was kept, as in a queue or a waiting request. Its topic may have been deleted
    /// since, so `None` is no error.
    pub(crate) fn get(&self, key: PartitionKey) -> Option<&Partition> {
        self.slots.get(index(key))?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, key: PartitionKey) -> Option<&mut Partition> {
        self.slots.get_mut(index(key))?.as_mut()
    }

    /// For a key that was just looked up, so that its partition must exist. Test builds assert
    /// that. Release builds return `None`, because a panic would stop all clients.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub(in crate::store) fn existing(&self, key: PartitionKey) -> Option<&Partition> {
        debug_assert!(self.get(key).is_some(), "{key:?} has no partition");
        self.get(key)
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub(in crate::store) fn existing_mut(&mut self, key: PartitionKey) -> Option<&mut Partition> {
        debug_assert!(self.get(key).is_some(), "{key:?} has no partition");
        self.get_mut(key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.slots.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.slots.iter_mut().flatten()
    }

    /// The keys of all that are there.
    pub(crate) fn keys(&self) -> Vec<PartitionKey> {
        self.keys_of(|_| true).into()
    }

    /// The keys of those that are wanted.
    pub(in crate::store) fn keys_of(
        &self,
        is_wanted: impl Fn(&Partition) -> bool,
    ) -> VecDeque<PartitionKey> {
        (0..)
            .zip(&self.slots)
            .filter(|(_, slot)| slot.as_ref().is_some_and(&is_wanted))
            .map(|(i, _)| PartitionKey(i))
            .collect()
    }

    pub(in crate::store) fn insert(&mut self, partition: Partition) -> PartitionKey {
        self.len += 1;
        let key = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.verdicts.push(pending());
            PartitionKey(u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX))
        });
        if let Some(slot) = self.slots.get_mut(index(key)) {
            *slot = Some(partition);
        }
        key
    }

    /// Takes a partition out; its key stays taken until [`Partitions::end_turn`].
    pub(in crate::store) fn remove(&mut self, key: PartitionKey) -> Option<Partition> {
        let partition = self.slots.get_mut(index(key))?.take()?;
        self.len -= 1;
        self.freed.push(key);
        Some(partition)
    }

    pub(in crate::store) fn decide(&mut self, key: PartitionKey, verdict: Verdict) {
        if let Some(slot) = self.verdicts.get_mut(index(key)) {
            *slot = verdict;
        }
    }

    pub(crate) fn verdict(&self, key: PartitionKey) -> &Verdict {
        self.verdicts.get(index(key)).unwrap_or(&self.pending)
    }

    /// Frees the keys of partitions that are gone. Verdicts stay until the next flush of their partition replaces them.
    pub(in crate::store) fn end_turn(&mut self) {
        for key in self.freed.drain(..) {
            if let Some(verdict) = self.verdicts.get_mut(index(key)) {
                *verdict = pending();
            }
            self.free.push(key);
        }
    }
}

fn index(key: PartitionKey) -> usize {
    // A key is a place in a table of at most 2^32 slots; usize has 64 bits wherever this runs.
    usize::try_from(key.0).unwrap_or(usize::MAX)
}

/// The verdict on a run that no flush has seen: nobody can promise anything about it.
fn pending() -> Verdict {
    let error = RequestError::new(ErrorCode::Storage, "the append was not flushed");
    Verdict {
        good_below: i64::MIN,
        error: Some(error),
    }
}
