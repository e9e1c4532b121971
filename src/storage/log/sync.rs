//! Makes written records durable, and shows them to readers. The broker decides when.
//!
//! A failed sync makes the partition read-only: the kernel may have dropped the data, and a later
//! sync would succeed all the same.

use std::io;

use super::Log;
use crate::fs::Fs;
use crate::storage::{Error, FsyncPolicy};

impl<F: Fs> Log<F> {
    /// Writes the buffer and makes everything durable, usually with one fdatasync.
    ///
    /// # Errors
    /// After a failed fdatasync, the partition is read-only.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.write()?;
        self.sync_written()
    }

    /// Syncs the names of new segments, then the sealed segments, and then the active one.
    pub(in crate::storage) fn sync_written(&mut self) -> Result<(), Error> {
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
        self.advance_checkpoints();
        Ok(())
    }

    pub(super) fn sync_active(&mut self) -> Result<(), Error> {
        let result = self.segments.active.log.sync_data();
        self.finish_active_sync(result)
    }

    /// Takes the result of a sync that covered everything written.
    pub(super) fn finish_active_sync(&mut self, result: io::Result<()>) -> Result<(), Error> {
        let active = &mut self.segments.active;
        active.writeback_from = active.written.bytes;
        self.check_data_sync(result)?;
        self.marks.note_durable();
        Ok(())
    }

    /// Makes the partition read-only if the sync of a `.log` file has failed.
    pub(super) fn check_data_sync(&mut self, result: io::Result<()>) -> Result<(), Error> {
        result.map_err(|source| {
            self.turn_read_only("fdatasync", &source);
            self.active_error("fdatasync", source)
        })
    }

    /// Lets the recovery point and the producer snapshot follow the durable end.
    pub(super) fn advance_checkpoints(&mut self) {
        self.raise_recovery_point();
        self.producer_state().store_if_due();
    }

    pub(super) fn raise_recovery_point(&self) {
        let (topic, offset) = (&self.topic, self.marks.durable().offset);
        let checkpoints = &self.context.checkpoints;
        checkpoints.set_recovery_point(topic, self.partition, offset);
    }

    /// Call this if the whole file system was synced after [`Log::write`]. Everything written is
    /// durable then, unless the kernel reports a failed write on the active segment's descriptor.
    ///
    /// # Errors
    /// As [`Log::sync`].
    pub fn synced_with_all(&mut self) -> Result<(), Error> {
        let active = &self.segments.active;
        let has_more = !active.buffer.is_empty() || self.has_background();
        if !self.health.takes_appends() || has_more || self.marks.synced() == self.marks.written() {
            return self.sync();
        }
        let from = self.marks.synced().position_in(active.base);
        let len = self.marks.written().position.saturating_sub(from);
        let result = active.log.finish_writeback(from, len);
        self.finish_active_sync(result)?;
        self.advance_checkpoints();
        Ok(())
    }

    /// Call this if a sync of the whole file system has failed. The partition is read-only from here
    /// on. Returns the error that its own sync would have given.
    pub fn sync_failed(&mut self, error: &io::Error) -> Error {
        if !self.health.takes_appends() {
            return self.refusal();
        }
        self.turn_read_only("syncfs", error);
        Error::io("syncfs", &self.dir)(io::Error::new(error.kind(), error.to_string()))
    }

    /// Raises the high watermark to the written end, or under `--fsync always` to the durable one.
    /// The broker calls this after the flush of a turn.
    pub fn publish(&mut self) {
        // The turn in which a log fails refuses what is not durable, under every policy.
        let stricter = self.has_failed().then_some(FsyncPolicy::Always);
        let now_ms = self.context.turn_ms.get();
        self.trust.recent.note(self.high_watermark(), now_ms);
        self.marks.publish(stricter.unwrap_or(self.context.fsync));
        let high_watermark = self.high_watermark();
        self.producers.transactions.publish(high_watermark);
    }
}
