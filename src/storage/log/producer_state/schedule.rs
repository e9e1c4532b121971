//! Takes and writes the producer snapshots of a running log, by the rules in `mod.rs`.
//!
//! The broker requests snapshots from one log at a time (`Log::request_snapshot`). It begins with
//! the logs that the next startup would replay most of, and then turns to those whose file is
//! *stale*: it lists expired producers, or lacks some that startup has replayed.
//!
//! These fields of `Snapshots` keep track:
//!
//! | Field | Meaning | Reset by |
//! |---|---|---|
//! | `bytes` | the size of the batches since the last snapshot | taking a snapshot |
//! | `is_stale` | the file is stale, and the broker has yet to react | the broker's request |
//! | `is_due` | a snapshot is requested | `store_if_due`, once the whole log is durable |
//!
//! `bytes` is also the *dirty flag*, which says that the state has changed since the last snapshot.
//! `is_outdated()` tests `bytes > 0`, and `mark_outdated()` counts one byte for a change that no
//! batch made. Unlike `is_stale`, the dirty flag alone does not make the broker request a snapshot.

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
        // The snapshot is only queued, so that opening many logs does not start as many writes. It
        // waits for the next `store_if_due`, as after a sync or before retention deletes a segment.
        // An idle log has neither, so undo the reset of `bytes`: if they are many, the broker then
        // requests a snapshot, which starts the write.
        self.snapshots.bytes = replayed_bytes;
    }

    /// Takes a snapshot if one is due and the whole log is durable. Then starts to write the newest
    /// queued snapshot whose offset is durable.
    #[inline]
    pub(in crate::storage) fn store_if_due(&mut self) {
        if self.context.are_snapshots_paused.get() {
            // A backup is running, and must not copy a snapshot that is newer than its log.
            return;
        }
        let is_requested = self.snapshots.is_due;
        let needs_snapshot = is_requested || self.snapshots.bytes >= INTERVAL_BYTES;
        if needs_snapshot && self.active.buffer.is_empty() && self.marks.is_durable() {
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
    ///
    /// With a transaction in doubt, it writes nothing and returns `Ok`. Only shutdown meets that
    /// case. Retention calls this after a failed write, but a doubt arises only while the log is
    /// opened, so no write can have been tried while it lasts.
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
    /// Below the offset `snapshots.indexed`, those files are complete on disk already.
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

    /// Whether a transaction is in doubt, so that snapshots are withheld (`mod.rs`). The doubt ends
    /// when the log start offset passes its batches.
    pub(super) fn has_lost_txn_outcome(&self) -> bool {
        self.producers
            .transactions
            .in_doubt_from(self.log_start)
            .is_some()
    }
}
