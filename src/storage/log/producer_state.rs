//! The idempotent producers of one log, with their snapshots: Kafka's `ProducerStateManager`.
//!
//! `producers.rs` has the rules for sequence numbers, and `snapshots.rs` writes the file.

use std::path::Path;

use super::Log;
use super::health::Health;
use super::marks::Marks;
use super::producers::{IDLE_MS, Producers};
use super::snapshots::{
    INTERVAL_BYTES, PRODUCER_BYTES, Snapshot, Snapshots, stage, temporary, write,
};
use crate::format::Layout;
use crate::fs::Fs;
use crate::storage::names::PRODUCERS;
use crate::storage::segment::active::Active;
use crate::storage::{Error, LogContext};

/// Producers that a log keeps when it is opened, however many the others have.
const RECOVERED_MIN: usize = 64;

/// Changes the producers and their snapshots, and only reads the rest of the log.
pub(crate) struct ProducerState<'a, F: Fs> {
    producers: &'a mut Producers,
    snapshots: &'a mut Snapshots,
    context: &'a LogContext<F>,
    dir: &'a Path,
    active: &'a Active<F>,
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
    /// The write buffer, of so many bytes, is in the files.
    #[inline]
    pub(super) fn confirm_write(&mut self, bytes: u64) {
        self.producers.confirm();
        self.producers
            .transactions
            .write_indexes(self.context, self.dir);
        if self.active.layout == Layout::V3 {
            self.snapshots.bytes += bytes;
        }
    }

    /// Call this after a step of the wall clock: a producer that seemed idle would have its retries
    /// stored twice.
    pub(crate) fn follow_clock(&mut self, by_ms: i64) {
        self.producers.follow_clock(by_ms);
    }

    /// Expires producers between snapshots, which a quiet partition rarely takes.
    pub(in crate::storage) fn expire(&mut self) {
        let count = self.producers.len();
        if count == 0 || !self.active.buffer.is_empty() {
            return;
        }
        self.forget_idle();
        if self.producers.len() < count {
            self.producers.confirm();
            self.snapshots.is_stale = true;
            self.snapshots.bytes = self.snapshots.bytes.max(1);
        }
    }

    fn forget_idle(&mut self) {
        if let Some(cutoff_ms) = self.context.producer_cutoff_ms(IDLE_MS) {
            self.producers
                .forget_idle(cutoff_ms.saturating_add(IDLE_MS));
        }
    }

    /// Evicts all but the `count` most recently active producers.
    pub(crate) fn keep_newest(&mut self, count: usize) {
        self.producers.keep_newest(count);
    }

    /// Makes a change, and counts the producers that it adds toward the limit for all logs.
    #[inline]
    pub(super) fn counting_new(&mut self, change: impl FnOnce(&mut Producers)) {
        let before = self.producers.len();
        change(self.producers);
        if self.producers.len() > before {
            self.count(self.producers.len() - before);
        }
    }

    /// Recovery brings evicted producers back. Up to twice the limit are loaded, so that the broker
    /// can choose among them once all logs are open.
    pub(in crate::storage) fn count_recovered(&mut self) {
        let total = self.context.producers.get();
        let room = (2 * self.context.producers_max.get()).saturating_sub(total);
        self.producers.keep_newest(room.max(RECOVERED_MIN));
        self.count(self.producers.len());
    }

    /// Also reserves the space that retention needs for the log's snapshot on a full disk.
    fn count(&self, added: usize) {
        self.context.producers.update(|total| total + added);
        let bytes = PRODUCER_BYTES * self.producers.len() as u64;
        self.context.checkpoints.grow_spare(bytes);
    }
}

/// When snapshots are taken and stored.
impl<F: Fs> ProducerState<'_, F> {
    /// Takes a snapshot at the base of the new segment. That may already hold a batch, but only one
    /// of single records, which has no producer.
    pub(super) fn snapshot_after_roll(&mut self) {
        self.take_snapshot(self.active.base);
        if self.active.layout == Layout::V3 {
            self.snapshots.bytes = self.active.written.bytes;
        }
    }

    /// Takes a snapshot of the producers that startup has replayed. The write buffer is empty.
    pub(in crate::storage) fn snapshot_after_recovery(&mut self) {
        let replayed = self.snapshots.bytes;
        self.take_snapshot(self.marks.next());
        // These bytes count until the broker has the snapshot written.
        self.snapshots.bytes = replayed;
    }

    /// Takes a snapshot if one is due and the whole log is durable. Starts to write the newest one
    /// up to whose offset the log is durable.
    #[inline]
    pub(in crate::storage) fn store_if_due(&mut self) {
        if self.context.are_snapshots_paused.get() {
            return;
        }
        let is_due = self.snapshots.is_due || self.snapshots.bytes >= INTERVAL_BYTES;
        if is_due && self.active.buffer.is_empty() && self.marks.is_durable() {
            self.snapshots.is_due = false;
            self.take_snapshot(self.marks.next());
        }
        let durable = self.marks.durable().offset;
        self.snapshots.begin(&self.context.fs, self.dir, durable);
    }

    /// Whether a snapshot is being written. If not, it takes the result of the last write.
    pub(crate) fn is_storing(&mut self) -> bool {
        self.snapshots.is_writing()
    }

    /// Writes a snapshot at once. The whole log is durable.
    pub(super) fn store_now(&mut self) -> Result<(), Error> {
        if self.is_in_doubt() {
            return Ok(());
        }
        self.snapshots.supersede();
        let end = self.marks.next();
        let written = write(&self.context.fs, self.dir, &self.snapshot(end));
        self.snapshots.note_written(end, &written);
        written
    }

    /// After [`Log::begin_close`]: writes the last snapshot to its temporary file, without a sync.
    /// The caller syncs the file system before [`Log::end_close`] renames it, and again afterwards.
    /// Returns whether it wrote one.
    pub(crate) fn stage(&mut self) -> bool {
        if !self.health.takes_appends() || self.is_in_doubt() || !self.snapshots.supersede() {
            return false;
        }
        let staged = stage(
            &self.context.fs,
            self.dir,
            &self.snapshot(self.marks.next()),
        );
        self.snapshots.is_staged = staged.is_ok();
        // `close` repeats it, and reports the failure.
        self.snapshots.bytes = u64::from(staged.is_err());
        staged.is_ok()
    }

    /// Writes the last snapshot; everything else is durable. `is_synced` says that a staged one is too.
    pub(super) fn close(&mut self, is_synced: bool) {
        let is_staged = std::mem::take(&mut self.snapshots.is_staged);
        let (fs, dir) = (&self.context.fs, self.dir);
        if is_staged && is_synced && fs.rename(&temporary(dir), &dir.join(PRODUCERS)).is_ok() {
            return;
        }
        if self.snapshots.supersede() || is_staged {
            // The failure is logged, and only makes the next startup read more.
            drop(self.store_now());
        }
    }

    fn take_snapshot(&mut self, end: i64) {
        if (self.snapshots.bytes > 0 || !self.producers.is_empty()) && !self.is_in_doubt() {
            self.forget_idle();
            self.snapshots.take(end, self.snapshot(end));
        }
    }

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

    fn is_in_doubt(&self) -> bool {
        self.producers
            .transactions
            .in_doubt_from(self.log_start)
            .is_some()
    }
}
