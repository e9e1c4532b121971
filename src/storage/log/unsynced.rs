//! Syncs that rolls leave for later, under `never` and `<n>ms`. When appends are synced is the broker's decision, by [`Log::sync`].
//!
//! [`Log::background`] syncs a sealed segment beside the event loop, because its bytes may not be on the disk yet. [`Log::sync`], which
//! `<n>ms` calls soon, does so at once.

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

/// A sealed segment whose bytes were not synced at the roll. It keeps the files that wrote them: only there a failed writeback is
/// reported.
#[derive(Debug)]
pub(in crate::storage) struct UnsyncedSegment<F: Fs> {
    pub(in crate::storage) files: Active<F>,
    /// The base of the segment behind it.
    pub(in crate::storage) next_base: i64,
}

/// A sync beside the event loop.
#[derive(Debug)]
enum Syncing {
    /// Of so many new names, with the times of last appends.
    Names(usize, Task<Result<(), Error>>),
    /// Of the sealed segment with that base: of its log, and of its indexes.
    Segment(
        i64,
        Task<Vec<io::Result<()>>>,
        Task<Result<FailedIndexes, Error>>,
    ),
}

/// What waits for a sync, and the sync that is under way.
#[derive(Debug)]
pub(in crate::storage) struct Unsynced<F: Fs> {
    /// Oldest first.
    pub(super) segments: VecDeque<UnsyncedSegment<F>>,
    /// How many new segments have names that a power cut may take.
    names: usize,
    syncing: Option<Syncing>,
    /// A background write of `append-times`.
    times: Option<Task<()>>,
}

impl<F: Fs> Default for Unsynced<F> {
    fn default() -> Self {
        Self {
            segments: VecDeque::new(),
            names: 0,
            syncing: None,
            times: None,
        }
    }
}

impl<F: Fs> Unsynced<F> {
    /// Adds a segment that was just sealed; the name of the one behind it is new.
    pub(super) fn push(&mut self, files: Active<F>, next_base: i64) {
        self.names += 1;
        self.segments
            .push_back(UnsyncedSegment { files, next_base });
    }

    /// The segment is taken out or replaced: its bytes need no sync.
    pub(super) fn forget(&mut self, base: i64) {
        self.segments.retain(|segment| segment.files.base != base);
    }

    /// Removes the segments from `base` on, which a failed batch sealed. Gives the log of the oldest: the batch began there, and that handle
    /// may know of a failed writeback.
    pub(super) fn take_from(&mut self, base: i64) -> Option<SegmentFile<F>> {
        let kept = self
            .segments
            .partition_point(|sealed| sealed.next_base <= base);
        let oldest = self.segments.drain(kept..).next();
        oldest.map(|segment| segment.files.log)
    }

    /// Gives all segments up: after a failed sync a later one succeeds, whatever was lost.
    pub(in crate::storage) fn give_up(&mut self) {
        self.syncing = None;
        self.segments.clear();
    }

    pub(super) fn wait_for_times(&mut self) {
        if let Some(write) = self.times.take() {
            write.wait();
        }
    }

    /// Releases the thread that has written `append-times`.
    pub(in crate::storage) fn release_finished(&mut self) {
        self.times.take_if(Task::is_over);
    }

    /// Does not wait for the sync of a segment: the log is being deleted.
    pub(super) fn leave(&mut self) {
        if let Some(Syncing::Segment(_, log, indexes)) = self.syncing.take() {
            log.leave();
            indexes.leave();
        }
    }
}

impl<F: Fs> Log<F> {
    /// A slice of background work: begins the sync of new names or of one sealed segment, or takes the result of the sync before. Returns whether
    /// there is more to do now; without a free descriptor it waits for another time. A failed sync makes the partition read-only.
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

    /// Begins the next sync, if one is needed.
    fn begin_sync(&mut self) -> Option<Syncing> {
        let (fs, dir) = (&self.context.fs, self.dir.clone());
        if self.unsynced.names > 0 {
            self.unsynced.wait_for_times();
            let times = self.segments.append_times().text();
            let work = fs.spawn(move |fs| sync_names(fs, &dir, &times));
            return Some(Syncing::Names(self.unsynced.names, work));
        }
        let files = &self.unsynced.segments.front()?.files;
        let base = files.base;
        let log = fs.spawn_syncs(vec![files.log.background_sync(Vec::new())]);
        let indexes = fs.spawn(move |fs| sync_index_files(fs, &dir, base));
        Some(Syncing::Segment(base, log, indexes))
    }

    /// Whether [`Log::background`] only has to wait for the disk.
    pub fn is_syncing(&mut self) -> bool {
        match &mut self.unsynced.syncing {
            Some(Syncing::Names(_, work)) => !work.is_over(),
            Some(Syncing::Segment(_, log, indexes)) => {
                [log.is_over(), indexes.is_over()].contains(&false)
            }
            None => false,
        }
    }

    /// Whether [`Log::background`] has something to do.
    pub fn has_background(&self) -> bool {
        let has_names = self.unsynced.names > 0 && self.health.takes_appends();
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
        let closed = self.segments.active.log.tell_failure();
        let closed = closed.and_then(|()| sealed.try_for_each(SegmentFile::tell_failure));
        self.check_data_sync(closed)
    }

    /// Waits for a sync of names that was begun, if there is one.
    fn finish_names_sync(&mut self) -> Result<(), Error> {
        match self.unsynced.syncing {
            Some(Syncing::Names(..)) => self.finish_sync(),
            _ => Ok(()),
        }
    }

    /// Waits for the sync that is under way, if there is one.
    fn finish_sync(&mut self) -> Result<(), Error> {
        match self.unsynced.syncing.take() {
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
            Some(Syncing::Segment(base, log, indexes)) => {
                let path = segment_file(&self.dir, base, "log");
                for result in log.wait() {
                    result
                        .inspect_err(|error| self.turn_read_only("a sync", error))
                        .map_err(Error::io("fdatasync", &path))?;
                }
                if let Ok(failed_indexes) = indexes.wait() {
                    return self.note_segment_synced(base, failed_indexes);
                }
                // The open files need no new descriptor.
                let front = self.unsynced.segments.front();
                let is_there = front.is_some_and(|segment| segment.files.base == base);
                if is_there { self.sync_oldest() } else { Ok(()) }
            }
        }
    }

    /// A segment was synced beside the loop. Retention or compaction may have taken it out since.
    fn note_segment_synced(&mut self, base: i64, failed: FailedIndexes) -> Result<(), Error> {
        let is_it = |segment: &mut UnsyncedSegment<F>| segment.files.base == base;
        let Some(segment) = self.unsynced.segments.pop_front_if(is_it) else {
            return Ok(());
        };
        self.check_data_sync(segment.files.log.confirm_sync())?;
        self.drop_failed_indexes(base, failed);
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
        self.unsynced.wait_for_times();
        self.finish_names_sync()?;
        self.renames.wait_for_leaving();
        self.snapshots.wait();
        self.end_replacement()
    }

    /// Turns the partition read-only after a failed sync. Without a descriptor nothing was tried, so nothing is lost.
    fn check_sync<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &result
            && !error.is_out_of_descriptors()
            && self.health.takes_appends()
        {
            self.turn_read_only("a sync", &error.to_io());
        }
        result
    }

    /// Syncs the names of new segments: a segment's name is durable before its records are.
    pub(in crate::storage) fn sync_names(&mut self) -> Result<(), Error> {
        self.finish_names_sync()?;
        if self.unsynced.names == 0 || !self.health.takes_appends() {
            return Ok(());
        }
        let synced = self.context.fs.sync_dir(&self.dir);
        self.check_sync(synced.map_err(Error::io("fsync", &self.dir)))?;
        self.unsynced.names = 0;
        self.write_append_times_if_due();
        Ok(())
    }

    /// Writes `append-times` after a roll, unless that would cost much more than the roll.
    pub(super) fn write_append_times_if_due(&mut self) {
        let times = self.segments.append_times();
        if !times.count_roll(self.segments.last_sealed_bytes()) {
            return;
        }
        // An earlier write must not overtake this one.
        self.unsynced.wait_for_times();
        if self.config.has_automatic_segments {
            let (dir, text) = (self.dir.clone(), times.take_text());
            let write = move |fs: &F| write_times(fs, &dir, &text);
            self.unsynced.times = Some(self.context.fs.spawn(write));
        } else {
            self.write_append_times();
        }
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
        if !self.health.takes_appends() {
            return Ok(());
        }
        self.check_data_sync(segment.files.log.sync_data())?;
        self.drop_failed_indexes(segment.files.base, sync_indexes(&segment.files));
        // A batch of this turn may continue in the next segment. If that sync fails, all of it is refused.
        if segment.next_base <= self.high_watermark() {
            self.note_durable_below(segment.next_base);
        }
        Ok(())
    }

    fn note_durable_below(&mut self, base: i64) {
        if self.marks.note_durable_below(base) {
            self.advance_checkpoints();
        }
    }
}

/// Syncs new names, and writes the times of last appends.
fn sync_names<F: Fs>(fs: &F, dir: &Path, times: &str) -> Result<(), Error> {
    fs.sync_dir(dir).map_err(Error::io("fsync", dir))?;
    write_times(fs, dir, times);
    Ok(())
}

/// Writes `append-times` from another thread.
fn write_times<F: Fs>(fs: &F, dir: &Path, times: &str) {
    // The loop may be using `tmp`.
    let tmp = segment_file(dir, 0, "times.cleaned");
    // A failure is no harm: the file may lag behind.
    if let Err(error) = replace_whole(fs, &tmp, &dir.join(APPEND_TIMES), times) {
        log::warn!("{error}");
    }
}
