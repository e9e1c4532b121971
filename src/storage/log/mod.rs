//! One partition's log: appending, rolling, syncing, publishing.
//!
//! An append encodes into the write buffer; [`Log::write`] puts the buffer and the index rows gathered with it into the files;
//! [`Log::sync`] makes that durable; [`Log::publish`] shows it to readers. [`Marks`] holds the end of each.

#![forbid(unsafe_code)]

pub(super) mod aborts;
mod append;
mod batches;
mod encoder;
pub(super) mod health;
pub(super) mod in_use;
mod index_syncs;
mod indexes;
pub(super) mod journaled;
pub(super) mod late;
pub(super) mod marks;
mod producer_state;
pub(super) mod producers;
pub(super) mod renames;
pub(super) mod residency;
mod roll;
pub(super) mod segments;
pub(super) mod sizing;
pub(super) mod snapshots;
pub(super) mod sync;
pub(super) mod torn_end;
mod transactions;
pub(super) mod trust;

use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};

use crate::format::Layout;
use crate::fs::Fs;

use super::context::LogContext;
use super::data_dir::EpochHistory;
use super::data_dir::cleaned::Cleaned;
use super::data_dir::torn::PendingCut;
use super::names::segment_file;
use super::{Error, FsyncPolicy, LogConfig, LogSettings};
use crate::storage::probe::FailedWrite;
pub use batches::Placed;
use health::{Availability, Health};
use late::LateRecords;
use marks::Marks;
use producers::Producers;
use renames::Renames;
use segments::{Removed, Segments};
use snapshots::Snapshots;
use sync::Unsynced;
pub use torn_end::sync_opened;

/// The write buffer is written to the files at this size. With the entry that goes over it, it usually stays below 1 MiB.
pub(super) const WRITE_BUFFER_BYTES: usize = 960 * 1024;
/// The kernel is asked to write out the active segment in pieces of at least this size.
const WRITEBACK_BYTES: u64 = 1024 * 1024;
/// Under `never` the kernel is asked for one such piece in so many milliseconds, by all logs together. A producer that is faster than the disk
/// would otherwise fill the disk's queue, and the next write may have to wait for the file system's metadata behind all of it.
const WRITEBACK_MS: u64 = 10;
/// The kernel writes out whole pages.
const PAGE_BYTES: u64 = 4096;

/// One partition.
#[derive(Debug)]
pub struct Log<F: Fs> {
    pub(super) context: Rc<LogContext<F>>,
    /// Names this log in the broker's cache of open segments.
    pub(super) id: u64,
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) dir: PathBuf,
    pub(super) config: LogSettings,
    /// The log start offset.
    pub(super) earliest: i64,
    pub(super) segments: Segments<F>,
    pub(super) marks: Marks,
    pub(super) trust: trust::Trust,
    /// Where its leader epochs begin.
    pub(crate) epochs: EpochHistory,
    pub(super) unsynced: Unsynced<F>,
    pub(super) renames: Renames<F>,
    /// How far compaction has come.
    pub(super) cleaned: Cleaned,
    /// The idempotent producers, with the batches in the write buffer.
    pub(super) producers: Producers,
    pub(super) snapshots: Snapshots,
    /// A torn end that is still in the active segment: the disk had no room for its copy.
    pub(super) pending_cut: Option<PendingCut>,
    pub(super) late: LateRecords,
    /// When and why the log start last moved. In memory only.
    pub(super) last_deletion: Option<(i64, renames::Reason)>,
    /// Only for a log whose old records have been read.
    pub(super) residency: Option<Box<residency::Residency>>,
    pub(super) health: Health,
}

impl<F: Fs> Log<F> {
    /// Replaces the configs. The next decision uses them, and compaction tries again where damage stopped it.
    pub fn set_config(&mut self, config: LogConfig) {
        self.set_settings(LogSettings {
            released: config,
            ..self.config
        });
    }

    pub(crate) fn set_settings(&mut self, config: LogSettings) {
        let old_limit_ms = self.config.age_limit_ms();
        if config.age_limit_ms() < old_limit_ms {
            self.late
                .note_lowered_limit(old_limit_ms, self.marks.next());
        }
        self.config = config;
        self.update_size_limit();
        self.health.forgive_damage();
    }

    /// Sets `max.message.bytes` and returns the previous value.
    pub(crate) fn replace_message_limit(&mut self, bytes: u32) -> u32 {
        std::mem::replace(&mut self.config.max_message_bytes, bytes)
    }

    pub(crate) fn settings(&self) -> &LogSettings {
        &self.config
    }

    /// The configs in force.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Writes the buffer to the files. Cheap where it is empty.
    ///
    /// # Errors
    /// The contents of the buffer are lost, and the log end offset is back at [`Log::written_offset`].
    pub fn write(&mut self) -> Result<(), Error> {
        self.write_then(|_, _| {})
    }

    /// [`Log::write`] that passes the bytes to `written` if it succeeds.
    fn write_then(&mut self, written: impl FnOnce(&Self, &[u8])) -> Result<(), Error> {
        if self.segments.active.buffer.is_empty() {
            return Ok(());
        }
        self.encoder().close_batch();
        let mut buffer = std::mem::take(&mut self.segments.active.buffer);
        self.segments.active.layout.seal(&mut buffer);
        let bytes = buffer.len() as u64;
        let result = self
            .write_entries(&buffer)
            .inspect(|()| written(self, &buffer));
        buffer.clear();
        self.context.give_buffer(buffer);
        match result {
            Ok(()) => {
                let position = self.segments.active.written.bytes;
                self.marks.note_written(self.segments.active.base, position);
                self.producer_state().confirm_write(bytes);
                self.start_writeback();
                Ok(())
            }
            Err(error) => {
                self.marks.drop_unwritten();
                self.producers.revert();
                if let Err(error) = self.segments.active.revert() {
                    self.turn_read_only("truncate a failed write", &error);
                }
                Err(error)
            }
        }
    }

    fn write_entries(&mut self, entries: &[u8]) -> Result<(), Error> {
        self.context.checkpoints.store_leader_epochs()?;
        self.note_rest()?;
        if self.segments.active.layout == Layout::V3 {
            self.context.checkpoints.allow_batches()?;
        }
        let position = self.segments.active.written.bytes;
        if let Err(error) = self.segments.active.write(entries) {
            self.health.failed_write = FailedWrite::new(entries.len(), &error);
            return Err(self.active_error("write", error));
        }
        let tails = &self.context.tails;
        tails.append(self.id, self.segments.active.base, position, entries);
        Ok(())
    }

    /// [`Log::write`] in the middle of a turn, because the buffer is full. Under `always` the disk starts on it at once, so that the
    /// fdatasync at the end of the turn has less to wait for.
    pub(super) fn spill(&mut self) -> Result<(), Error> {
        self.write()?;
        if self.context.fsync == FsyncPolicy::Always {
            self.write_back_pages();
        }
        Ok(())
    }

    /// Has the disk start on the written pages, except the last, which will be written to again.
    pub(crate) fn write_back_pages(&mut self) {
        let to = self.segments.active.written.bytes / PAGE_BYTES * PAGE_BYTES;
        let from = self.segments.active.writeback_from;
        if to > from {
            self.segments.active.log.queue_writeback(from, to - from);
            self.segments.active.writeback_from = to;
        }
    }

    /// Has the disk start on the unsynced bytes, so that the syncs of several logs overlap.
    pub(crate) fn prepare_sync(&self) {
        let from = self.segments.active.writeback_from;
        self.segments
            .active
            .log
            .start_writeback(from, self.segments.active.written.bytes - from);
    }

    fn start_writeback(&mut self) {
        let active = &mut self.segments.active;
        let (from, now_ms) = (active.writeback_from, active.last_append_ms);
        let waiting = active.written.bytes - from;
        let last_ms = &self.context.writeback_ms;
        let len = match self.context.fsync {
            FsyncPolicy::Always => return,
            // An fdatasync will soon wait for all of it.
            FsyncPolicy::EveryMs(_) => waiting,
            FsyncPolicy::Never if now_ms.abs_diff(last_ms.get()) < WRITEBACK_MS => return,
            FsyncPolicy::Never => WRITEBACK_BYTES,
        };
        if waiting >= WRITEBACK_BYTES {
            active.log.queue_writeback(from, len);
            active.writeback_from = from + len;
            last_ms.set(now_ms);
        }
    }

    /// Writes the buffer and makes everything appended durable: one fdatasync for the log where something is unsynced.
    ///
    /// # Errors
    /// From a failed fdatasync on, the partition is read-only.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.write()?;
        self.sync_written()
    }

    /// Makes durable what is in the files.
    pub(super) fn sync_written(&mut self) -> Result<(), Error> {
        if !self.health.takes_appends() {
            return Err(self.refusal());
        }
        self.sync_names()?;
        while !self.unsynced.segments.is_empty() {
            self.sync_oldest()?;
        }
        if self.marks.is_durable() {
            return Ok(());
        }
        self.sync_active()?;
        self.note_durable();
        Ok(())
    }

    /// Tells the log that the whole file system was synced after [`Log::write`]. Everything written is durable then, unless the kernel
    /// reports a failed write on the handle of the active segment.
    ///
    /// # Errors
    /// As [`Log::sync`].
    pub fn synced_with_all(&mut self) -> Result<(), Error> {
        let has_more = !self.segments.active.buffer.is_empty() || self.has_background();
        if !self.health.takes_appends() || has_more || self.marks.synced() == self.marks.written() {
            return self.sync();
        }
        let from = self.marks.synced().position_in(self.segments.active.base);
        let len = self.marks.written().position.saturating_sub(from);
        let result = self.segments.active.log.finish_writeback(from, len);
        self.conclude_sync(result)?;
        self.note_durable();
        Ok(())
    }

    /// Tells the log that a sync of the whole file system failed: recent writes may be lost, and a later sync would not report it. The
    /// partition is read-only from here on. Returns the error that its own sync would have given.
    pub fn sync_failed(&mut self, error: &std::io::Error) -> Error {
        if !self.health.takes_appends() {
            return self.refusal();
        }
        self.turn_read_only("syncfs", error);
        let source = std::io::Error::new(error.kind(), error.to_string());
        Error::io("syncfs", &self.dir)(source)
    }

    /// Records that the durable end has moved.
    fn note_durable(&mut self) {
        self.raise_recovery_point();
        self.producer_state().store_if_due();
    }

    fn raise_recovery_point(&self) {
        let (topic, offset) = (&self.topic, self.marks.durable().offset);
        let checkpoints = &self.context.checkpoints;
        checkpoints.set_recovery_point(topic, self.partition, offset);
    }

    pub(super) fn sync_active(&mut self) -> Result<(), Error> {
        let result = self.segments.active.log.sync_data();
        self.conclude_sync(result)
    }

    fn conclude_sync(&mut self, result: std::io::Result<()>) -> Result<(), Error> {
        self.segments.active.writeback_from = self.segments.active.written.bytes;
        self.synced(result)?;
        self.marks.note_durable();
        Ok(())
    }

    pub(super) fn synced(&mut self, result: std::io::Result<()>) -> Result<(), Error> {
        result.map_err(|source| {
            self.turn_read_only("fdatasync", &source);
            self.active_error("fdatasync", source)
        })
    }

    /// The files may differ from what the log knows of them. It takes no appends until it is reopened.
    pub(super) fn turn_read_only(&mut self, operation: &str, error: &std::io::Error) {
        self.health.note_failure(error);
        let until = if self.health.waits_for_room() {
            "the disk has room"
        } else {
            "a restart"
        };
        log::error!(
            "{} refuses appends until {until}: {operation} failed: {error}",
            self.label()
        );
    }

    /// Why a read-only log takes no appends.
    pub fn refusal(&self) -> Error {
        if let Err(error) = self.check_online() {
            return error;
        }
        if *self.availability() == Availability::ReadOnlyDisk {
            let kind = std::io::ErrorKind::ReadOnlyFilesystem;
            return self.active_error("write", std::io::Error::new(kind, "read-only file system"));
        }
        if !self.health.waits_for_room() {
            return Error::ReadOnly;
        }
        self.active_error("fdatasync", std::io::ErrorKind::StorageFull.into())
    }

    /// Lets readers see what is written (and, under `always`, durable). The loop calls it after the flush of a turn.
    pub fn publish(&mut self) {
        // The turn in which a log fails refuses what is not durable, under every policy.
        let stricter = self.has_failed().then_some(FsyncPolicy::Always);
        self.trust
            .recent
            .note(self.high_watermark(), self.context.turn_ms.get());
        self.marks.publish(stricter.unwrap_or(self.context.fsync));
        self.producers
            .transactions
            .publish(self.marks.published().offset);
    }

    /// Writes, syncs, trims the indexes. Afterwards the recovery point in the checkpoints equals the log end.
    ///
    /// # Errors
    /// What failed first; the stop is then not clean.
    pub fn close(&mut self) -> Result<(), Error> {
        self.begin_close()?;
        self.end_close(false)
    }

    /// What of [`Log::close`] needs no sync of the log.
    ///
    /// # Errors
    /// As [`Log::close`].
    pub fn begin_close(&mut self) -> Result<(), Error> {
        if !self.health.may_change_files() {
            return Ok(());
        }
        self.write()?;
        if !self.health.takes_appends() {
            return Err(Error::ReadOnly);
        }
        self.wait_for_names()?;
        let path = segment_file(&self.dir, self.segments.active.base, "index");
        self.segments
            .active
            .trim()
            .map_err(Error::io("trim", &path))
    }

    /// The rest of [`Log::close`]. `is_synced` says that the whole file system was synced since [`Log::begin_close`].
    ///
    /// # Errors
    /// As [`Log::close`].
    pub fn end_close(&mut self, is_synced: bool) -> Result<(), Error> {
        if !self.health.may_change_files() {
            return Ok(());
        }
        if is_synced {
            self.synced_with_all()?;
        } else {
            self.sync()?;
            let failed = index_syncs::sync_indexes(&self.segments.active);
            self.drop_failed_indexes(self.segments.active.base, failed);
        }
        self.sync_journaled()?;
        self.unsynced.wait_for_times();
        if self.segments.append_times().has_deferred() {
            self.write_append_times();
        }
        self.producer_state().close(is_synced);
        self.context.handles.forget_log(self.id);
        self.context
            .checkpoints
            .set_recovery_point(&self.topic, self.partition, self.marks.next());
        Ok(())
    }

    /// Files that readers were given pieces of. After the log is dropped, files still open are being sent to readers.
    pub fn take_lent(&mut self) -> Vec<Weak<F::File>> {
        self.segments.in_use.take_all()
    }

    /// Takes a segment out of everything that the log knows: the one way in which a segment leaves it. Its files stay, for the caller to remove
    /// or replace.
    pub(super) fn forget_segment(&mut self, base: i64) -> Removed<F::File> {
        self.unsynced.forget(base);
        self.trust.ahead.clear();
        self.context.handles.forget(self.id, base);
        self.cleaned.forget(base);
        self.segments.remove(base)
    }

    /// An error of an operation on the active segment's `.log`.
    fn active_error(&self, operation: &'static str, source: std::io::Error) -> Error {
        Error::io(
            operation,
            &segment_file(&self.dir, self.segments.active.base, "log"),
        )(source)
    }

    /// The partition as the broker's log names it.
    pub(in crate::storage) fn label(&self) -> String {
        format!("{}/{}", self.topic, self.partition)
    }

    /// The directory of its files.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether there are appended records that [`Log::sync`] would have to make durable.
    pub fn is_dirty(&self) -> bool {
        !self.segments.active.buffer.is_empty() || !self.marks.is_durable()
    }

    /// Which operations the log serves.
    pub(crate) fn availability(&self) -> &Availability {
        self.health.availability()
    }

    /// Whether the partition takes no appends.
    pub fn is_read_only(&self) -> bool {
        !self.health.takes_appends()
    }

    /// Whether it takes no appends because the disk may not hold what was written.
    pub fn has_failed(&self) -> bool {
        matches!(self.availability(), Availability::Failed { .. })
    }

    /// Whether it takes no appends because a sync found the disk full: [`Log::reopen`] tries again.
    pub fn is_full(&self) -> bool {
        self.health.waits_for_room()
    }

    /// Whether damage was met in it, at the start or by a read.
    pub fn is_damaged(&self) -> bool {
        self.health.is_damaged || self.is_offline()
    }

    /// The first offset that readers may ask for.
    pub fn log_start_offset(&self) -> i64 {
        self.earliest
    }

    /// The next offset to be given, buffered records included.
    pub fn log_end_offset(&self) -> i64 {
        self.marks.next()
    }

    /// The end of what is written to the files.
    pub fn written_offset(&self) -> i64 {
        self.marks.written().offset
    }

    /// The end of what is durable.
    pub fn durable_offset(&self) -> i64 {
        self.marks.durable().offset
    }

    /// The next offset that a reader may reach.
    pub fn high_watermark(&self) -> i64 {
        self.marks.published().offset
    }

    /// Bytes of all .log files, without records that a failed sync refused.
    pub fn bytes(&self) -> u64 {
        if let Availability::Failed {
            has_discarded: true,
            ..
        } = self.availability()
        {
            let end = self.accepted_end();
            let later = self.segments.sealed_bytes_in(end.base..);
            return self.segments.sealed_bytes() - later + end.position;
        }
        self.segments.sealed_bytes() + self.segments.active.written.bytes
    }

    /// Number of segments.
    pub fn segment_count(&self) -> usize {
        self.segments.count()
    }
}

impl<F: Fs> Drop for Log<F> {
    fn drop(&mut self) {
        // Three files and two mappings.
        crate::work::charge(2 * crate::work::FILE);
        // Deleting a topic does not wait for the sync of its records.
        self.unsynced.leave();
        self.context.tails.remove(self.id);
        self.context.handles.forget_log(self.id);
    }
}
