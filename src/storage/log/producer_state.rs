//! Keeps track of a log's idempotent producers across restarts: Kafka's `ProducerStateManager`.
//!
//! To recognize a retried batch, a log remembers each producer's last sequence numbers
//! (`producers.rs`). Startup could recover them by replaying the whole log. To shorten that, the
//! log stores a *snapshot* of its producers and transactions as of some offset, and startup replays
//! only the batches after it. This file decides when producers expire and when a snapshot is made;
//! `snapshots.rs` does the I/O.
//!
//! A snapshot goes through two steps:
//!
//! 1. It is *taken*: the state is serialized and queued in memory. That happens after a roll, every
//!    64 MiB of batches, after startup has replayed a sealed segment, and on the broker's request.
//! 2. It is *written* to the file `producers` in the background, but only once the log is durable
//!    up to the snapshot's offset. So a crash never leaves a snapshot that is ahead of the log.
//!
//! A clean shutdown drops the queued snapshots, and writes one for the log end offset: see
//! [`ProducerState::stage`] and [`ProducerState::close`].
//!
//! Three fields of [`Snapshots`] lead to the next snapshot:
//!
//! | Field | Meaning | Reset when |
//! |---|---|---|
//! | `bytes` | the size of the batches since the last snapshot | a snapshot is taken |
//! | `is_stale` | the log asks the broker for a snapshot, whatever `bytes` is | it is requested |
//! | `is_due` | a snapshot is requested, and waits until the log is durable | it is taken |
//!
//! `bytes` is also the dirty flag: `is_outdated()` means `bytes > 0`, and `mark_outdated()` raises
//! it to 1 for a change that no batch made. The broker calls [`Log::request_snapshot`] for one log
//! at a time: first for those with the most `bytes`, to shorten the next startup, then for stale
//! ones.

use std::path::Path;

use super::Log;
use super::health::Health;
use super::marks::Marks;
use super::producers::{IDLE_MS, Producers};
use super::snapshots::{
    INTERVAL_BYTES, PRODUCER_BYTES, Snapshot, Snapshots, temporary_path, write_durably,
    write_temporary,
};
use crate::format::Layout;
use crate::fs::Fs;
use crate::storage::names::PRODUCERS;
use crate::storage::segment::active::Active;
use crate::storage::{Error, LogContext};

/// At startup a log may keep this many producers, even if the other logs have used up the limit.
const RECOVERED_MIN: usize = 64;

/// A view of a [`Log`] that can change its producers and their snapshots, and only reads the rest.
pub(crate) struct ProducerState<'a, F: Fs> {
    producers: &'a mut Producers,
    /// The queue of snapshots, and the three fields described above.
    snapshots: &'a mut Snapshots,
    context: &'a LogContext<F>,
    dir: &'a Path,
    active: &'a Active<F>,
    /// The log end offset (`marks.next()`), and how far the log is durable.
    marks: &'a Marks,
    health: &'a Health,
    log_start: i64,
}

impl<F: Fs> Log<F> {
    #[inline]
    pub(crate) fn producer_state(&mut self) -> ProducerState<'_, F> {
        ProducerState {
            producers: &mut self.producers,
            snapshots: &mut self.snapshots,
            context: &self.context,
            dir: &self.dir,
            active: &self.segments.active,
            marks: &self.marks,
            health: &self.health,
            log_start: self.earliest,
        }
    }

    pub(crate) fn producer_count(&self) -> usize {
        self.producers.len()
    }
}

impl<F: Fs> ProducerState<'_, F> {
    /// Call this after the write buffer, of `bytes` bytes, was written to the segment. Until then,
    /// the changes that its batches made to producers and transactions could be reverted.
    #[inline]
    pub(super) fn confirm_write(&mut self, bytes: u64) {
        self.producers.confirm();
        self.producers
            .transactions
            .write_indexes(self.context, self.dir);
        if self.active.layout == Layout::V3 {
            // Only Kafka's record batches (format 3) have producers, so only they are replayed.
            self.snapshots.bytes += bytes;
        }
    }

    /// Shifts the time at which each producer was last seen, after the wall clock has jumped by
    /// `by_ms`. Otherwise an active producer could expire, and its retries would be stored twice.
    pub(crate) fn follow_clock(&mut self, by_ms: i64) {
        self.producers.follow_clock(by_ms);
    }

    /// Expires idle producers. Taking a snapshot does that too, but a quiet partition rarely takes
    /// one.
    pub(in crate::storage) fn expire(&mut self) {
        let count = self.producers.len();
        // With batches in the write buffer, the `confirm` below would be premature, so a later call
        // does the work.
        if count == 0 || !self.active.buffer.is_empty() {
            return;
        }
        self.forget_idle();
        if self.producers.len() < count {
            // Make the removal final, or the next failed write would revert it.
            self.producers.confirm();
            // The file still lists the expired producers, so ask for a snapshot. Set the dirty flag
            // too, or `take_snapshot` would skip a log that has no producer left.
            self.snapshots.is_stale = true;
            self.snapshots.mark_outdated();
        }
    }

    /// Removes the producers that have been idle for [`IDLE_MS`] of the broker's uptime.
    fn forget_idle(&mut self) {
        if let Some(cutoff_ms) = self.context.producer_cutoff_ms(IDLE_MS) {
            self.producers.forget_idle(cutoff_ms);
        }
    }

    /// Evicts all but the `count` most recently active producers.
    pub(crate) fn keep_newest(&mut self, count: usize) {
        self.producers.keep_newest(count);
    }

    /// Applies `change` to the producers, and counts any new ones toward the broker's limit on the
    /// producers of all logs together.
    #[inline]
    pub(super) fn counting_new(&mut self, change: impl FnOnce(&mut Producers)) {
        let before = self.producers.len();
        change(self.producers);
        if self.producers.len() > before {
            self.add_to_total(self.producers.len() - before);
        }
    }

    /// Counts the producers that startup has recovered toward the broker's limit.
    ///
    /// Replaying the log also brings back producers that had been evicted, so there may be too
    /// many. All logs together keep up to twice the limit here, so that the broker can choose which
    /// to evict once every log is open.
    pub(in crate::storage) fn count_recovered(&mut self) {
        let total = self.context.producers.get();
        let room = (2 * self.context.producers_max.get()).saturating_sub(total);
        self.producers.keep_newest(room.max(RECOVERED_MIN));
        self.add_to_total(self.producers.len());
    }

    /// Adds to the broker's count of producers, and reserves disk space for this log's snapshot.
    ///
    /// Retention deletes a segment only after a snapshot covers it. So that it can do so on a full
    /// disk, the data directory has a placeholder file, `spare`, which is deleted to make room.
    fn add_to_total(&self, added: usize) {
        self.context.producers.update(|total| total + added);
        let snapshot_bytes = PRODUCER_BYTES * self.producers.len() as u64;
        self.context.checkpoints.grow_spare(snapshot_bytes);
    }
}

/// Taking and writing snapshots.
impl<F: Fs> ProducerState<'_, F> {
    /// Takes a snapshot as of the base offset of the new active segment.
    ///
    /// That segment is not always empty: an append of several single records can span a roll, and
    /// calls this only when all of them are written (`append.rs`). Such records have no producer,
    /// so the current state is still the state at the base offset.
    pub(super) fn snapshot_after_roll(&mut self) {
        self.take_snapshot(self.active.base);
        if self.active.layout == Layout::V3 {
            // What the segment already holds comes after the snapshot.
            self.snapshots.bytes = self.active.written.bytes;
        }
    }

    /// Takes a snapshot as of the log end offset, after startup has replayed batches. The write
    /// buffer must be empty.
    pub(in crate::storage) fn snapshot_after_recovery(&mut self) {
        let replayed_bytes = self.snapshots.bytes;
        self.take_snapshot(self.marks.next());
        // Taking the snapshot has reset `bytes`, but only `store_if_due` starts its write, and an
        // idle log may not get there. With `bytes` restored, the broker still sees that a startup
        // would replay much, and requests a snapshot, which calls `store_if_due`.
        self.snapshots.bytes = replayed_bytes;
    }

    /// Advances both steps. Takes a snapshot if one is due and the whole log is durable, and starts
    /// to write the newest queued snapshot whose offset is durable.
    #[inline]
    pub(in crate::storage) fn store_if_due(&mut self) {
        if self.context.are_snapshots_paused.get() {
            // A backup is running, and must not copy a snapshot that is newer than its log.
            return;
        }
        let is_requested = self.snapshots.is_due;
        let is_due = is_requested || self.snapshots.bytes >= INTERVAL_BYTES;
        if is_due && self.active.buffer.is_empty() && self.marks.is_durable() {
            self.snapshots.is_due = false;
            self.take_snapshot(self.marks.next());
        }
        let durable_offset = self.marks.durable().offset;
        self.snapshots
            .start_write(&self.context.fs, self.dir, durable_offset);
    }

    /// Polls the background write of a snapshot, and returns whether it is still running. If it has
    /// finished, this records its result.
    pub(crate) fn is_storing(&mut self) -> bool {
        self.snapshots.is_writing()
    }

    /// Writes a snapshot as of the log end offset on the calling thread, in place of any queued
    /// ones. The whole log must be durable.
    pub(super) fn write_snapshot_now(&mut self) -> Result<(), Error> {
        if self.has_lost_txn_outcome() {
            return Ok(());
        }
        self.snapshots.discard_queued();
        let end = self.marks.next();
        let written = write_durably(&self.context.fs, self.dir, &self.snapshot(end));
        self.snapshots.note_written(end, &written);
        written
    }

    /// *Stages* the last snapshot of a clean shutdown: writes it to a temporary file, without a
    /// sync, so that all logs can share their syncs. Returns whether it staged one.
    ///
    /// The broker calls this after [`Log::begin_close`]. It then syncs the file system, calls
    /// [`Log::end_close`], which renames the file, and syncs the file system again.
    pub(crate) fn stage(&mut self) -> bool {
        if !self.health.takes_appends() || self.has_lost_txn_outcome() {
            return false;
        }
        // `discard_queued` waits for a running write, empties the queue, and resets `bytes` and
        // `is_due`. It returns whether any of the three showed that the file is behind the log.
        let needs_snapshot = self.snapshots.discard_queued();
        if !needs_snapshot {
            return false;
        }
        let staged = write_temporary(
            &self.context.fs,
            self.dir,
            &self.snapshot(self.marks.next()),
        );
        self.snapshots.is_staged = staged.is_ok();
        if staged.is_err() {
            // Set the dirty flag again, so that `close` retries, and logs a failure.
            self.snapshots.mark_outdated();
        }
        staged.is_ok()
    }

    /// Stores the last snapshot of a clean shutdown. The whole log must be durable.
    ///
    /// A staged snapshot only needs its final name, if the file system was synced since. In every
    /// other case the snapshot is written here, unless the file is up to date.
    pub(super) fn close(&mut self, is_file_system_synced: bool) {
        let is_staged = std::mem::take(&mut self.snapshots.is_staged);
        if is_staged && is_file_system_synced {
            let (fs, dir) = (&self.context.fs, self.dir);
            let renamed = fs.rename(&temporary_path(dir), &dir.join(PRODUCERS));
            if renamed.is_ok() {
                return;
            }
        }
        // After `stage`, `discard_queued` returns false, although the file is still the old one.
        let needs_snapshot = self.snapshots.discard_queued();
        if needs_snapshot || is_staged {
            // A failure is already logged, and only makes the next startup replay more.
            drop(self.write_snapshot_now());
        }
    }

    /// Queues a snapshot of the current state, which covers the batches below the offset `end`.
    /// Skips a log that is unchanged and knows no producer or transaction, and one that has a
    /// transaction in doubt.
    fn take_snapshot(&mut self, end: i64) {
        let has_something_to_store = self.snapshots.is_outdated() || !self.producers.is_empty();
        if has_something_to_store && !self.has_lost_txn_outcome() {
            self.forget_idle();
            self.snapshots.enqueue(end, self.snapshot(end));
        }
    }

    /// Serializes the producers, and lists the `.txnindex` files that are to be written with them.
    fn snapshot(&self, end: i64) -> Snapshot {
        Snapshot {
            text: self.producers.text(end),
            active: self.active.base,
            indexes: self
                .producers
                .transactions
                .index_files(self.snapshots.indexed),
        }
    }

    /// Whether damage in the log has destroyed the outcome (commit or abort) of a transaction whose
    /// batches are still there. Such batches are *in doubt*.
    ///
    /// No snapshot is made then. A snapshot does not record the doubt, so the next startup must
    /// replay the damaged part of the log to find it again.
    fn has_lost_txn_outcome(&self) -> bool {
        self.producers
            .transactions
            .in_doubt_from(self.log_start)
            .is_some()
    }
}
