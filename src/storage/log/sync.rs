//! Syncs that rolls leave for later, under `never` and `<n>ms`. When appends are synced is the broker's decision, by [`Log::sync`].
//!
//! [`Log::background`] syncs a sealed segment beside the event loop, because its bytes may not be on the disk yet. [`Log::sync`], which
//! `<n>ms` calls soon, does so at once.

#![forbid(unsafe_code)]

use std::io;
use std::path::Path;

use crate::fs::Fs;

use super::Log;
use super::unsynced::{FailedIndexes, Syncing, UnsyncedSegment};
use crate::storage::Error;
use crate::storage::names::segment_file;
use crate::storage::segment::active::Active;
use crate::storage::segment::open_files::SegmentFile;

impl<F: Fs> Log<F> {
    /// A slice of background work: begins the sync of new names or of one sealed segment, or takes the result of the sync before. Returns whether
    /// there is more to do now; without a free descriptor it waits for another time. A failed sync makes the partition read-only.
    pub fn background(&mut self) -> bool {
        if self.health.is_read_only {
            self.unsynced.give_up();
            return false;
        }
        let (fs, times) = (&self.context.fs, self.segments.append_times());
        self.unsynced.begin_sync(fs, &self.dir, || times.text());
        if self.is_syncing() {
            return true;
        }
        if let Err(error) = self.finish_sync() {
            log::error!("{}: {error}", self.label());
            if error.is_out_of_descriptors() {
                return false;
            }
        }
        self.has_background()
    }

    /// Whether [`Log::background`] only has to wait for the disk.
    pub fn is_syncing(&mut self) -> bool {
        self.unsynced.is_syncing()
    }

    /// Whether [`Log::background`] has something to do.
    pub fn has_background(&self) -> bool {
        let has_names = self.unsynced.names > 0 && !self.health.is_read_only;
        has_names || !self.unsynced.segments.is_empty()
    }

    /// Takes note of what the syncs met that closed files at rest.
    ///
    /// # Errors
    /// One failed: the partition is read-only, as after any failed sync.
    pub fn note_rest(&mut self) -> Result<(), Error> {
        let mut sealed = self
            .unsynced
            .segments
            .iter()
            .map(|segment| &segment.files.log);
        let closed = self.active.log.tell_failure();
        let closed = closed.and_then(|()| sealed.try_for_each(SegmentFile::tell_failure));
        self.synced(closed)
    }

    /// Waits for the sync that is under way, if there is one.
    fn finish_sync(&mut self) -> Result<(), Error> {
        match self.unsynced.take_sync() {
            None => Ok(()),
            Some(Syncing::Names(names, work)) => match work.wait() {
                // The loop has a descriptor set aside.
                Err(error) if error.is_out_of_descriptors() => self.sync_names(),
                result => {
                    self.check_sync(result)?;
                    self.unsynced.names = self.unsynced.names.saturating_sub(names);
                    Ok(())
                }
            },
            Some(Syncing::Segment(base, work)) => match work.wait() {
                // The open handles need neither a descriptor nor the name, which retention may be changing.
                Err(error) if error.is_out_of_descriptors() || error.is_not_found() => {
                    let front = self.unsynced.segments.front();
                    let is_there = front.is_some_and(|segment| segment.files.base == base);
                    if is_there { self.sync_oldest() } else { Ok(()) }
                }
                result => {
                    let failed_indexes = self.check_sync(result)?;
                    self.note_segment_synced(base, failed_indexes)
                }
            },
        }
    }

    /// A segment was synced beside the loop. Retention or compaction may have taken it out since.
    fn note_segment_synced(&mut self, base: i64, failed: FailedIndexes) -> Result<(), Error> {
        let is_it = |segment: &mut UnsyncedSegment<F>| segment.files.base == base;
        let Some(segment) = self.unsynced.segments.pop_front_if(is_it) else {
            return Ok(());
        };
        // The sync went through another handle; failed writes are reported on this one.
        let bytes = self.segments.get(&base).map_or(0, |sealed| sealed.bytes);
        self.synced(segment.files.log.finish_writeback(0, bytes))?;
        for (suffix, error) in failed {
            self.health.unindexed.insert(base);
            self.drop_index(&segment_file(&self.dir, base, suffix), &error);
        }
        self.note_durable_below(segment.next_base);
        Ok(())
    }

    /// Whether the names of all segments are durable. Begins the sync where they are not, and does not wait for it.
    pub(in crate::storage) fn has_durable_names(&mut self) -> bool {
        while self.unsynced.names > 0 {
            let has_more = self.background();
            if self.is_syncing() || !has_more && self.unsynced.names > 0 {
                return false;
            }
        }
        true
    }

    /// Waits for work beside the loop that makes or renames files: whoever removes the directory next must find them all.
    ///
    /// # Errors
    /// What that work met; the partition may be read-only then.
    pub fn wait_for_names(&mut self) -> Result<(), Error> {
        if self.unsynced.is_syncing_names() {
            self.finish_sync()?;
        }
        self.renames.wait_for_leaving();
        self.snapshots.wait();
        self.end_replacement()
    }

    /// Turns the partition read-only after a failed sync. Without a descriptor nothing was tried, so nothing is lost.
    fn check_sync<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &result
            && !error.is_out_of_descriptors()
            && !self.health.is_read_only
        {
            self.turn_read_only("a sync", &error.to_io());
        }
        result
    }

    /// Syncs the names of new segments: a segment's name is durable before its records are.
    pub(in crate::storage) fn sync_names(&mut self) -> Result<(), Error> {
        if self.unsynced.is_syncing_names() {
            self.finish_sync()?;
        }
        if self.unsynced.names == 0 || self.health.is_read_only {
            return Ok(());
        }
        let synced = self.context.fs.sync_dir(&self.dir);
        self.check_sync(synced.map_err(Error::io("fsync", &self.dir)))?;
        self.unsynced.names = 0;
        self.write_append_times_if_due();
        Ok(())
    }

    /// Writes `append-times` after a roll, unless that would cost much more than the roll.
    pub(super) fn write_append_times_if_due(&self) {
        let times = self.segments.append_times();
        if times.count_roll(self.last_sealed_bytes()) {
            self.write_append_times();
        }
    }

    pub(super) fn last_sealed_bytes(&self) -> u64 {
        let last = self.segments.range(i64::MIN..).next_back();
        last.map_or(0, |(_, segment)| segment.bytes)
    }

    /// Writes `append-times`. A failure is no harm: the file may lag behind.
    pub(in crate::storage) fn write_append_times(&self) {
        let times = self.segments.append_times();
        if let Err(error) = times.write(&self.context.checkpoints, &self.dir) {
            log::warn!("{}: {error}", self.label());
        }
    }

    /// Syncs the oldest sealed segment that waits for it, at once.
    pub(in crate::storage) fn sync_oldest(&mut self) -> Result<(), Error> {
        self.sync_names()?;
        let Some(segment) = self.unsynced.segments.pop_front() else {
            return Ok(());
        };
        if self.health.is_read_only {
            return Ok(());
        }
        self.synced(segment.files.log.sync_data())?;
        self.sync_sealed_indexes(&segment.files);
        self.note_durable_below(segment.next_base);
        Ok(())
    }

    fn note_durable_below(&mut self, base: i64) {
        if self.marks.note_durable_below(base) {
            self.note_durable();
        }
    }

    pub(super) fn sync_sealed_indexes(&mut self, segment: &Active<F>) {
        if !self.sync_indexes(segment) {
            self.health.unindexed.insert(segment.base);
        }
    }

    /// Syncs the indexes of a segment; one that fails is removed, so that it is rebuilt from the log. Returns whether both succeeded.
    pub(super) fn sync_indexes(&self, Active { index, time, .. }: &Active<F>) -> bool {
        let mut is_synced = true;
        for (path, result) in [(index.path(), index.sync()), (time.path(), time.sync())] {
            if let Err(error) = result {
                self.drop_index(path, &error);
                is_synced = false;
            }
        }
        is_synced
    }

    fn drop_index(&self, path: &Path, error: &io::Error) {
        log::error!(
            "fdatasync of {} failed: {error}; it will be rebuilt",
            path.display()
        );
        let fs = &self.context.fs;
        if let Err(error) = fs.remove_file(path).and_then(|()| fs.sync_dir(&self.dir)) {
            log::error!("{} cannot be removed: {error}", path.display());
        }
    }
}
