//! Decides when a running log makes a snapshot of its producers.
//!
//! A snapshot goes through two steps:
//!
//! 1. It is *taken*: the state is serialized and queued in memory. That happens after a roll, every
//!    64 MiB of batches, after startup has replayed a sealed segment, and on the broker's request.
//! 2. It is *written* to the file `producers` in the background, but only once the log is durable
//!    up to the snapshot's offset. So a crash never leaves a snapshot that is ahead of the log.
//!
//! Three fields of `Snapshots` lead to the next snapshot:
//!
//! | Field | Meaning | Reset when |
//! |---|---|---|
//! | `bytes` | the size of the batches since the last snapshot | a snapshot is taken |
//! | `is_stale` | the log asks the broker for a snapshot, whatever `bytes` is | it is requested |
//! | `is_due` | a snapshot is requested, and waits until the log is durable | it is taken |
//!
//! `bytes` is also the dirty flag: `is_outdated()` means `bytes > 0`, and `mark_outdated()` raises
//! it to 1 for a change that no batch made. The broker calls `Log::request_snapshot` for one log
//! at a time: first for those with the most `bytes`, to shorten the next startup, then for stale
//! ones.

use super::ProducerState;
use crate::format::Layout;
use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::log::snapshots::{INTERVAL_BYTES, Snapshot, write_durably};

impl<F: Fs> ProducerState<'_, F> {
    /// Takes a snapshot as of the base offset of the new active segment.
    ///
    /// That segment is not always empty: an append of several single records can span a roll, and
    /// calls this only when all of them are written (`append.rs`). Such records have no producer,
    /// so the current state is still the state at the base offset.
    pub(in crate::storage::log) fn snapshot_after_roll(&mut self) {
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
    pub(in crate::storage::log) fn write_snapshot_now(&mut self) -> Result<(), Error> {
        if self.has_lost_txn_outcome() {
            return Ok(());
        }
        self.snapshots.discard_queued();
        let end = self.marks.next();
        let written = write_durably(&self.context.fs, self.dir, &self.snapshot(end));
        self.snapshots.note_written(end, &written);
        written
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
    pub(super) fn snapshot(&self, end: i64) -> Snapshot {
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
    pub(super) fn has_lost_txn_outcome(&self) -> bool {
        self.producers
            .transactions
            .in_doubt_from(self.log_start)
            .is_some()
    }
}
