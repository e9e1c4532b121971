//! The end of a log that was just opened: where appends go on.

#![forbid(unsafe_code)]

use crate::format::Layout;
use crate::fs::Fs;

use crate::storage::Error;
use crate::storage::log::Log;

impl<F: Fs> Log<F> {
    /// Cuts off the torn end of a log that was just opened, unless that `is_put_off`, or rolls where nothing may be appended to its last segment. A full disk
    /// puts both off.
    pub(super) fn cut_or_roll(&mut self, now_ms: i64, is_put_off: bool) -> Result<(), Error> {
        if self.health.is_read_only {
            return Ok(());
        }
        let is_behind = self.marks.next() > self.active.base && self.active.now.bytes == 0;
        let done = match self.pending_cut {
            Some(_) if is_put_off => Ok(()),
            Some(_) => self.cut_pending(now_ms),
            None if is_behind && self.active.must_roll => self.roll(now_ms, true),
            None => Ok(()),
        };
        match done {
            Err(error) if error.is_disk_full() => {
                log::warn!("{}: {error}; appends wait for free space", self.label());
            }
            other => other?,
        }
        self.marks.publish_written();
        let checkpoints = &self.context.checkpoints;
        // Somebody may have copied the partition here. A later write tries again.
        if self.active.layout == Layout::V3
            && self.active.written.bytes > 0
            && let Err(error) = checkpoints.allow_batches()
        {
            log::error!("{}: {error}", self.label());
        }
        checkpoints.set_recovery_point(&self.topic, self.partition, self.marks.durable().offset);
        Ok(())
    }
}
