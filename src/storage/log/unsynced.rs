//! Syncs what a roll has left unsynced, under `--fsync never` and `--fsync <n>ms`.
//!
//! Under these policies a roll does not wait for the disk, since that would block the event loop.
//! It leaves two jobs in [`Unsynced`], which are done in this order:
//!
//! 1. Sync the partition's directory. Until then, a power cut can take the new segment's files,
//!    even if their contents were synced.
//! 2. Sync the sealed segment's `.log` file and indexes. The log's durable end, and with it the
//!    recovery point, then moves to the end of that segment.
//!
//! There are two ways to do the jobs:
//!
//! | Way | Job 1 | Job 2 |
//! |---|---|---|
//! | on other threads, one at a time | [`Log::background`] | [`Log::background`] |
//! | blocking, as for [`Log::sync`] | [`Log::sync_directory`] | [`Log::sync_oldest`] |
//!
//! A roll also changes the file `append-times`, which says when each sealed segment was last
//! appended to, for retention. That file may lag behind the log, and is written along with job 1.
//! Under `--fsync always`, the roll itself calls [`Log::write_append_times_if_due`].

#![forbid(unsafe_code)]

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use crate::fs::Fs;
use crate::fs::task::Task;

use super::Log;
use super::index_syncs::{FailedIndexes, sync_index_files, sync_indexes};
use crate::storage::Error;
use crate::storage::data_dir::replace_whole;
use crate::storage::names::{APPEND_TIMES, segment_file};
use crate::storage::segment::active::Active;
use crate::storage::segment::open_files::SegmentFile;

/// A sealed segment that has not been synced yet.
#[derive(Debug)]
pub(in crate::storage) struct UnsyncedSegment<F: Fs> {
    /// The segment as it was while active. It keeps the descriptors that wrote it, because the
    /// kernel reliably reports a failed write only on those.
    pub(in crate::storage) files: Active<F>,
    /// The base offset of the next segment, which is this segment's end offset.
    pub(in crate::storage) next_base: i64,
}

/// A sync that is running on other threads.
#[derive(Debug)]
enum Syncing {
    /// Job 1: the directory, followed by a write of `append-times`.
    Directory {
        /// How many new segments the sync covers. More may be created while it runs.
        new_segments: usize,
        task: Task<Result<(), Error>>,
    },
    /// Job 2: the `.log` file and the indexes of the sealed segment at `base`.
    Segment {
        base: i64,
        log: Task<Vec<io::Result<()>>>,
        indexes: Task<Result<FailedIndexes, Error>>,
    },
}

/// The syncs that a log's rolls have left to do.
#[derive(Debug)]
pub(in crate::storage) struct Unsynced<F: Fs> {
    /// The sealed segments that need a sync, oldest first.
    pub(super) segments: VecDeque<UnsyncedSegment<F>>,
    /// How many segments were created since the directory was last synced. Job 1 is needed unless
    /// this is 0.
    new_segments: usize,
    syncing: Option<Syncing>,
    /// A background write of `append-times` that is not part of a directory sync.
    append_times_write: Option<Task<()>>,
}

impl<F: Fs> Default for Unsynced<F> {
    fn default() -> Self {
        Self {
            segments: VecDeque::new(),
            new_segments: 0,
            syncing: None,
            append_times_write: None,
        }
    }
}

impl<F: Fs> Unsynced<F> {
    /// Records both jobs of a roll: `files` was sealed, and a segment was created at `next_base`.
    pub(super) fn push(&mut self, files: Active<F>, next_base: i64) {
        self.new_segments += 1;
        self.segments
            .push_back(UnsyncedSegment { files, next_base });
    }

    /// Drops a segment that needs no sync any more, because it was removed from the log.
    pub(super) fn forget(&mut self, base: i64) {
        self.segments.retain(|segment| segment.files.base != base);
    }

    /// Drops the segments from `base` on, because their rolls are being undone (`undo.rs`). Returns
    /// the `.log` file of segment `base`, which becomes the active segment again, and whose
    /// descriptor may still have a failed write to report. `None` if a later roll has synced it.
    pub(super) fn take_from(&mut self, base: i64) -> Option<SegmentFile<F>> {
        // Keep the segments that end at or before `base`.
        let kept = self
            .segments
            .partition_point(|sealed| sealed.next_base <= base);
        let oldest = self.segments.drain(kept..).next();
        let wanted = oldest.filter(|segment| segment.files.base == base);
        wanted.map(|segment| segment.files.log)
    }

    /// Drops all pending segment syncs. After one sync has failed, another would prove nothing: it
    /// can succeed although the data is lost.
    pub(in crate::storage) fn give_up(&mut self) {
        self.syncing = None;
        self.segments.clear();
    }

    /// Blocks until the background write of `append-times` has finished, if there is one.
    pub(super) fn wait_for_append_times(&mut self) {
        if let Some(write) = self.append_times_write.take() {
            write.wait();
        }
    }

    /// Releases the thread that wrote `append-times`, if it has finished.
    pub(in crate::storage) fn release_finished(&mut self) {
        self.append_times_write.take_if(Task::is_over);
    }

    /// Abandons a running segment sync, so that dropping the log does not wait for it.
    pub(super) fn detach_sync(&mut self) {
        if let Some(Syncing::Segment { log, indexes, .. }) = self.syncing.take() {
            log.leave();
            indexes.leave();
        }
    }
}

impl<F: Fs> Log<F> {
    /// Advances the syncs that rolls have left to do, without waiting for the disk: starts the next
    /// one, or handles the result of one that has finished. A failed sync makes the partition
    /// read-only.
    ///
    /// Returns whether the caller should call again soon. It returns false if no file descriptor is
    /// free, and the sync is then left for a later call.
    pub fn background(&mut self) -> bool {
        if !self.health.takes_appends() {
            self.unsynced.give_up();
            return false;
        }
        if self.unsynced.syncing.is_none() {
            self.unsynced.syncing = self.begin_sync();
        }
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

    /// Starts the next job on other threads; `None` if there is none.
    fn begin_sync(&mut self) -> Option<Syncing> {
        let (fs, dir) = (&self.context.fs, self.dir.clone());
        let new_segments = self.unsynced.new_segments;
        if new_segments > 0 {
            self.unsynced.wait_for_append_times();
            let append_times = self.segments.append_times().text();
            let task = fs.spawn(move |fs| {
                fs.sync_dir(&dir).map_err(Error::io("fsync", &dir))?;
                write_append_times_file(fs, &dir, &append_times);
                Ok(())
            });
            return Some(Syncing::Directory { new_segments, task });
        }
        let oldest = &self.unsynced.segments.front()?.files;
        let base = oldest.base;
        let log = fs.spawn_syncs(vec![oldest.log.background_sync(Vec::new())]);
        let indexes = fs.spawn(move |fs| sync_index_files(fs, &dir, base));
        Some(Syncing::Segment { base, log, indexes })
    }

    /// Polls the sync that [`Log::background`] has started, and returns whether it is still
    /// running.
    pub fn is_syncing(&mut self) -> bool {
        match &mut self.unsynced.syncing {
            Some(Syncing::Directory { task, .. }) => !task.is_over(),
            Some(Syncing::Segment { log, indexes, .. }) => {
                let (is_log_done, are_indexes_done) = (log.is_over(), indexes.is_over());
                !(is_log_done && are_indexes_done)
            }
            None => false,
        }
    }

    /// Whether [`Log::background`] has something to do.
    pub fn has_background(&self) -> bool {
        let needs_directory_sync = self.unsynced.new_segments > 0 && self.health.takes_appends();
        needs_directory_sync || !self.unsynced.segments.is_empty()
    }

    /// Checks whether a sync has failed while one of the log's files was being closed.
    ///
    /// To save descriptors, the broker syncs and closes `.log` files that are idle ("at rest"). The
    /// error of such a sync is kept with the file until this call collects it.
    ///
    /// # Errors
    /// Such a sync has failed. The partition is read-only, as after any failed sync.
    pub fn note_rest(&mut self) -> Result<(), Error> {
        let mut sealed = self
            .unsynced
            .segments
            .iter()
            .map(|segment| &segment.files.log);
        let result = self
            .segments
            .active
            .log
            .take_sync_error()
            .and_then(|()| sealed.try_for_each(SegmentFile::take_sync_error));
        self.check_data_sync(result)
    }

    /// As [`Log::finish_sync`], but only if the running sync is that of the directory.
    fn finish_directory_sync(&mut self) -> Result<(), Error> {
        match self.unsynced.syncing {
            Some(Syncing::Directory { .. }) => self.finish_sync(),
            _ => Ok(()),
        }
    }

    /// Blocks until the running sync has finished, if there is one, and handles its result.
    fn finish_sync(&mut self) -> Result<(), Error> {
        match self.unsynced.syncing.take() {
            None => Ok(()),
            Some(Syncing::Directory { new_segments, task }) => match task.wait() {
                // The other thread could not open the directory. Try again on the event loop, which
                // has a descriptor in reserve.
                Err(error) if error.is_out_of_descriptors() => self.sync_directory(),
                result => {
                    self.check_directory_sync(result)?;
                    // Segments that were created while the sync ran need another one.
                    let remaining = self.unsynced.new_segments.saturating_sub(new_segments);
                    self.unsynced.new_segments = remaining;
                    Ok(())
                }
            },
            Some(Syncing::Segment { base, log, indexes }) => {
                let path = segment_file(&self.dir, base, "log");
                for result in log.wait() {
                    if let Err(error) = result {
                        self.turn_read_only("a sync", &error);
                        return Err(Error::io("fdatasync", &path)(error));
                    }
                }
                // `Ok` includes failed index syncs, which only cause a rebuild.
                if let Ok(failed_indexes) = indexes.wait() {
                    return self.note_segment_synced(base, failed_indexes);
                }
                // The other thread found no free descriptor for the indexes. Sync the segment here,
                // through the files that it still has open, unless it was removed meanwhile.
                let oldest = self.unsynced.segments.front();
                let is_still_waiting = oldest.is_some_and(|segment| segment.files.base == base);
                if is_still_waiting {
                    self.sync_oldest()
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Completes job 2 after the background sync of the segment at `base`. There is nothing to do
    /// if that segment has left the queue meanwhile: it was removed, or [`Log::sync_oldest`] synced
    /// it.
    fn note_segment_synced(&mut self, base: i64, failed: FailedIndexes) -> Result<(), Error> {
        let has_base = |segment: &mut UnsyncedSegment<F>| segment.files.base == base;
        let Some(segment) = self.unsynced.segments.pop_front_if(has_base) else {
            return Ok(());
        };
        // An idle file is synced and closed to save descriptors (see `note_rest`). If that happened
        // meanwhile, that sync must have succeeded too.
        self.check_data_sync(segment.files.log.confirm_sync())?;
        self.drop_failed_indexes(base, failed);
        self.note_durable_below(segment.next_base);
        Ok(())
    }

    /// Returns whether the directory entries of all segments are durable. If they are not, this
    /// starts the directory sync, but does not wait for it.
    pub(in crate::storage) fn poll_directory_sync(&mut self) -> bool {
        while self.unsynced.new_segments > 0 {
            let has_more = self.background();
            // `background` gives up if the log has become read-only, or no descriptor is free.
            let is_stuck = !has_more && self.unsynced.new_segments > 0;
            if self.is_syncing() || is_stuck {
                return false;
            }
        }
        true
    }

    /// Blocks until no background task is creating or renaming files in the log's directory. Call
    /// this before removing the directory, so that no file appears during the removal.
    ///
    /// # Errors
    /// One of those tasks has failed. The partition may be read-only then.
    pub fn wait_for_names(&mut self) -> Result<(), Error> {
        self.unsynced.wait_for_append_times();
        self.finish_directory_sync()?;
        // Retention renames the files of a segment before it deletes them.
        self.renames.wait_for_deletion_renames();
        self.snapshots.wait();
        // Compaction renames its output over the segments that it replaces.
        self.end_replacement()
    }

    /// Makes the partition read-only if a sync of its directory has failed. A lack of descriptors
    /// is exempt: the sync was never tried then, so nothing is lost.
    fn check_directory_sync<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &result
            && !error.is_out_of_descriptors()
            && self.health.takes_appends()
        {
            self.turn_read_only("a sync", &error.to_io());
        }
        result
    }

    /// Does job 1 on the calling thread, if it is needed. A segment's directory entry must be
    /// durable before its records count as durable.
    pub(in crate::storage) fn sync_directory(&mut self) -> Result<(), Error> {
        self.finish_directory_sync()?;
        if self.unsynced.new_segments == 0 || !self.health.takes_appends() {
            return Ok(());
        }
        let synced = self.context.fs.sync_dir(&self.dir);
        self.check_directory_sync(synced.map_err(Error::io("fsync", &self.dir)))?;
        self.unsynced.new_segments = 0;
        self.write_append_times_if_due();
        Ok(())
    }

    /// Writes `append-times` after a roll. The file has a line for each segment, so it is skipped
    /// for some rolls if rewriting it would cost much compared with the size of the sealed segment.
    pub(super) fn write_append_times_if_due(&mut self) {
        let times = self.segments.append_times();
        let is_due = times.count_roll(self.segments.last_sealed_bytes());
        if !is_due {
            return;
        }
        // An earlier write that finished after this one would bring back older contents.
        self.unsynced.wait_for_append_times();
        if self.config.has_automatic_segments {
            // Automatically sized segments (`sizing.rs`) roll too often to wait for the write.
            let (dir, text) = (self.dir.clone(), times.take_text());
            let write = move |fs: &F| write_append_times_file(fs, &dir, &text);
            self.unsynced.append_times_write = Some(self.context.fs.spawn(write));
        } else {
            self.write_append_times();
        }
    }

    /// Writes `append-times` on the calling thread. A failure is only logged, as the file may lag.
    pub(in crate::storage) fn write_append_times(&self) {
        let times = self.segments.append_times();
        if let Err(error) = times.write(&self.context.checkpoints, &self.dir) {
            log::warn!("{}: {error}", self.label());
        }
    }

    /// Does job 2 for the oldest unsynced segment on the calling thread, after job 1.
    pub(in crate::storage) fn sync_oldest(&mut self) -> Result<(), Error> {
        self.sync_directory()?;
        let Some(segment) = self.unsynced.segments.pop_front() else {
            return Ok(());
        };
        if !self.health.takes_appends() {
            return Ok(());
        }
        self.check_data_sync(segment.files.log.sync_data())?;
        self.drop_failed_indexes(segment.files.base, sync_indexes(&segment.files));
        // Records above the high watermark may belong to an all-or-nothing append that continues in
        // the next segment (`undo.rs`). If the sync of that segment fails, the whole append is
        // refused, so its first part must not count as durable yet. For example, with an append of
        // offsets 90 to 119 that rolled at 100, the durable end must not stop at 100.
        if segment.next_base <= self.high_watermark() {
            self.note_durable_below(segment.next_base);
        }
        Ok(())
    }

    /// Moves the durable end up to the offset `base`, and lets the recovery point follow.
    fn note_durable_below(&mut self, base: i64) {
        let has_moved = self.marks.note_durable_below(base);
        if has_moved {
            self.advance_checkpoints();
        }
    }
}

/// Writes `append-times` from another thread. A failure is only logged, as the file may lag.
fn write_append_times_file<F: Fs>(fs: &F, dir: &Path, times: &str) {
    // The event loop may be using the usual temporary file, so this write has its own.
    let tmp = segment_file(dir, 0, "times.cleaned");
    if let Err(error) = replace_whole(fs, &tmp, &dir.join(APPEND_TIMES), times) {
        log::warn!("{error}");
    }
}
