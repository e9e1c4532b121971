//! Closes a log at an orderly stop. It has two steps, so that one sync of the file system between
//! them can serve all logs.

use super::Log;
use super::index_syncs::sync_indexes;
use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::names::segment_file;

impl<F: Fs> Log<F> {
    /// Writes the buffer, and trims the indexes.
    ///
    /// # Errors
    /// What failed first; the stop is then not clean.
    pub fn begin_close(&mut self) -> Result<(), Error> {
        if !self.health.may_change_files() {
            return Ok(());
        }
        self.write()?;
        if !self.health.takes_appends() {
            return Err(Error::ReadOnly);
        }
        self.wait_for_names()?;
        let active = &mut self.segments.active;
        let path = segment_file(&self.dir, active.base, "index");
        active.trim().map_err(Error::io("trim", &path))
    }

    /// Syncs the log, and sets its recovery point to the log end. `is_synced` says that the whole file
    /// system was synced since [`Log::begin_close`].
    ///
    /// # Errors
    /// As [`Log::begin_close`].
    pub fn end_close(&mut self, is_synced: bool) -> Result<(), Error> {
        if !self.health.may_change_files() {
            return Ok(());
        }
        if is_synced {
            self.synced_with_all()?;
        } else {
            self.sync()?;
            let active = &self.segments.active;
            self.drop_failed_indexes(active.base, sync_indexes(active));
        }
        self.sync_journaled()?;
        self.unsynced.wait_for_times();
        if self.segments.append_times().has_deferred() {
            self.write_append_times();
        }
        self.producer_state().close(is_synced);
        self.context.handles.forget_log(self.id);
        let checkpoints = &self.context.checkpoints;
        checkpoints.set_recovery_point(&self.topic, self.partition, self.marks.next());
        Ok(())
    }
}
