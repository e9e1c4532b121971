//! Writes the buffer to the active segment, and has the kernel start to write it to the disk.

use super::Log;
use crate::format::Layout;
use crate::fs::Fs;
use crate::storage::probe::FailedWrite;
use crate::storage::segment::active::Active;
use crate::storage::{Error, FsyncPolicy, LogContext};

/// A buffer of this size is written at once. With the batch that exceeds it, it usually stays below 1 MiB.
pub(super) const WRITE_BUFFER_BYTES: usize = 960 * 1024;

/// Writeback is requested in pieces of at least this size.
const WRITEBACK_BYTES: u64 = 1024 * 1024;

/// Under `--fsync never`, all logs together request one such piece in this time. Otherwise a producer
/// that is faster than the disk would fill the disk's queue, and the next write might have to wait
/// for the file system's metadata at the end of that queue.
const WRITEBACK_MS: u64 = 10;

/// The kernel writes whole pages.
const PAGE_BYTES: u64 = 4096;

impl<F: Fs> Log<F> {
    /// Writes the buffer to the files. It is cheap if the buffer is empty.
    ///
    /// # Errors
    /// The contents of the buffer are lost, and the log end offset is back at [`Log::written_offset`].
    pub fn write(&mut self) -> Result<(), Error> {
        self.write_then(|_, _| {})
    }

    /// [`Log::write`] that passes the bytes to `written` if it succeeds.
    pub(super) fn write_then(&mut self, written: impl FnOnce(&Self, &[u8])) -> Result<(), Error> {
        if self.segments.active.buffer.is_empty() {
            return Ok(());
        }
        self.encoder().close_batch();
        let mut buffer = std::mem::take(&mut self.segments.active.buffer);
        // Record format 2 gets all its checksums in one pass.
        self.segments.active.layout.seal(&mut buffer);
        let bytes = buffer.len() as u64;
        let result = self
            .write_batches(&buffer)
            .inspect(|()| written(self, &buffer));
        buffer.clear();
        self.context.give_buffer(buffer);
        if result.is_ok() {
            let active = &self.segments.active;
            self.marks.note_written(active.base, active.written.bytes);
            self.producer_state().confirm_write(bytes);
            pace_writeback(&mut self.segments.active, &self.context);
        } else {
            self.marks.drop_unwritten();
            self.producers.revert();
            if let Err(error) = self.segments.active.revert() {
                self.turn_read_only("truncate a failed write", &error);
            }
        }
        result
    }

    fn write_batches(&mut self, batches: &[u8]) -> Result<(), Error> {
        self.context.checkpoints.store_leader_epochs()?;
        // A file that was closed to save descriptors may have failed its sync meanwhile.
        self.note_rest()?;
        let active = &mut self.segments.active;
        if active.layout == Layout::V3 {
            // Raises the directory's format, so that no older release takes batches for damage.
            self.context.checkpoints.allow_batches()?;
        }
        let (base, position) = (active.base, active.written.bytes);
        if let Err(error) = active.write(batches) {
            self.health.failed_write = FailedWrite::new(batches.len(), &error);
            return Err(self.active_error("write", error));
        }
        self.context.tails.append(self.id, base, position, batches);
        Ok(())
    }

    #[inline]
    pub(super) fn spill_if_full(&mut self) -> Result<(), Error> {
        if self.segments.active.buffer.len() >= WRITE_BUFFER_BYTES {
            self.spill()?;
        }
        Ok(())
    }

    /// [`Log::write`] in the middle of a turn, because the buffer is full. Under `--fsync always`, the
    /// disk starts on it at once, so that the sync at the end of the turn has less to wait for.
    pub(super) fn spill(&mut self) -> Result<(), Error> {
        self.write()?;
        if self.context.fsync == FsyncPolicy::Always {
            self.write_back_pages();
        }
        Ok(())
    }

    /// Has the disk start on the written pages, except the last, which will be written to again.
    pub(crate) fn write_back_pages(&mut self) {
        let active = &mut self.segments.active;
        let (from, to) = (
            active.writeback_from,
            active.written.bytes / PAGE_BYTES * PAGE_BYTES,
        );
        if to > from {
            active.log.queue_writeback(from, to - from);
            active.writeback_from = to;
        }
    }

    /// Has the disk start on the unsynced bytes, so that the syncs of several logs overlap.
    pub(crate) fn prepare_sync(&self) {
        let active = &self.segments.active;
        let from = active.writeback_from;
        active
            .log
            .start_writeback(from, active.written.bytes - from);
    }
}

/// Starts the writeback of a large write, if no sync follows in this turn.
fn pace_writeback<F: Fs>(active: &mut Active<F>, context: &LogContext<F>) {
    let (from, now_ms) = (active.writeback_from, active.last_append_ms);
    let waiting = active.written.bytes - from;
    let len = match context.fsync {
        FsyncPolicy::Always => return,
        // A sync will soon wait for all of it.
        FsyncPolicy::EveryMs(_) => waiting,
        FsyncPolicy::Never if now_ms.abs_diff(context.writeback_ms.get()) < WRITEBACK_MS => return,
        FsyncPolicy::Never => WRITEBACK_BYTES,
    };
    if waiting >= WRITEBACK_BYTES {
        active.log.queue_writeback(from, len);
        active.writeback_from = from + len;
        context.writeback_ms.set(now_ms);
    }
}
