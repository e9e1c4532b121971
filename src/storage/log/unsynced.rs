//! Names of new segments and bytes of sealed ones that rolls left unsynced, under `never` and `<n>ms`.

#![forbid(unsafe_code)]

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use crate::fs::task::Task;
use crate::fs::{File, Fs, OpenMode, is_out_of_descriptors};

use crate::storage::Error;
use crate::storage::data_dir::replace_whole;
use crate::storage::names::{APPEND_TIMES, SEGMENT_SUFFIXES, segment_file};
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
pub(in crate::storage) enum Syncing {
    /// Of so many new names, with the times of last appends.
    Names(usize, Task<Result<(), Error>>),
    /// Of the sealed segment with that base.
    Segment(i64, Task<Result<FailedIndexes, Error>>),
}

/// Suffixes of indexes whose sync failed, and why.
pub(in crate::storage) type FailedIndexes = Vec<(&'static str, io::Error)>;

/// What waits for a sync, and the sync that is under way.
#[derive(Debug)]
pub(in crate::storage) struct Unsynced<F: Fs> {
    /// Oldest first.
    pub(super) segments: VecDeque<UnsyncedSegment<F>>,
    /// How many new segments have names that a power cut may take.
    pub(super) names: usize,
    syncing: Option<Syncing>,
}

impl<F: Fs> Default for Unsynced<F> {
    fn default() -> Self {
        Self {
            segments: VecDeque::new(),
            names: 0,
            syncing: None,
        }
    }
}

impl<F: Fs> Unsynced<F> {
    /// Adds a segment that was just sealed; the name of the one behind it is new.
    pub(super) fn push(&mut self, segment: UnsyncedSegment<F>) {
        self.names += 1;
        self.segments.push_back(segment);
    }

    /// The segment is taken out or replaced: its bytes need no sync.
    pub(super) fn forget(&mut self, base: i64) {
        self.segments.retain(|segment| segment.files.base != base);
    }

    /// Removes the segments from `base` on, which a failed batch sealed. Gives the log of the oldest: the batch began there, and that handle
    /// may know of a failed writeback.
    pub(super) fn take_from(&mut self, base: i64) -> Option<SegmentFile<F>> {
        let mut log = None;
        while let Some(segment) = self
            .segments
            .pop_back_if(|segment| segment.next_base > base)
        {
            log = Some(segment.files.log);
        }
        log
    }

    /// Begins the next sync, unless one is under way. `times` gives the text of `append-times`.
    pub(super) fn begin_sync(&mut self, fs: &F, dir: &Path, times: impl FnOnce() -> String) {
        if self.syncing.is_some() {
            return;
        }
        let dir = dir.to_owned();
        if self.names > 0 {
            let text = times();
            let work = fs.spawn(move |fs| sync_names(fs, &dir, &text));
            self.syncing = Some(Syncing::Names(self.names, work));
        } else if let Some(segment) = self.segments.front() {
            let base = segment.files.base;
            let work = fs.spawn(move |fs| sync_segment(fs, &dir, base));
            self.syncing = Some(Syncing::Segment(base, work));
        }
    }

    /// Whether the disk is busy with a sync.
    pub(super) fn is_syncing(&mut self) -> bool {
        match &mut self.syncing {
            Some(Syncing::Names(_, work)) => !work.is_over(),
            Some(Syncing::Segment(_, work)) => !work.is_over(),
            None => false,
        }
    }

    /// Whether a sync of names was begun, and its result not taken.
    pub(super) fn is_syncing_names(&self) -> bool {
        matches!(self.syncing, Some(Syncing::Names(..)))
    }

    /// The sync that was begun, for its result.
    pub(super) fn take_sync(&mut self) -> Option<Syncing> {
        self.syncing.take()
    }

    /// Gives all segments up: after a failed sync a later one succeeds, whatever was lost.
    pub(in crate::storage) fn give_up(&mut self) {
        self.syncing = None;
        self.segments.clear();
    }

    /// Does not wait for the sync of a segment: the log is being deleted.
    pub(super) fn leave(&mut self) {
        if let Some(Syncing::Segment(_, work)) = self.syncing.take() {
            work.leave();
        }
    }
}

/// Syncs new names, and writes the times of last appends.
fn sync_names<F: Fs>(fs: &F, dir: &Path, times: &str) -> Result<(), Error> {
    fs.sync_dir(dir).map_err(Error::io("fsync", dir))?;
    // The loop may be using `tmp`.
    let tmp = segment_file(dir, 0, "times.cleaned");
    // A failure is no harm: the file may lag behind.
    if let Err(error) = replace_whole(fs, &tmp, &dir.join(APPEND_TIMES), times) {
        log::warn!("{error}");
    }
    Ok(())
}

/// Syncs the files of a sealed segment. An index that is not there needs none.
fn sync_segment<F: Fs>(fs: &F, dir: &Path, base: i64) -> Result<FailedIndexes, Error> {
    let mut failed = Vec::new();
    for suffix in SEGMENT_SUFFIXES {
        let path = segment_file(dir, base, suffix);
        let synced = fs
            .open(&path, OpenMode::Read)
            .and_then(|file| file.sync_data());
        match synced {
            Err(error) if suffix == "log" || is_out_of_descriptors(&error) => {
                return Err(Error::io("fdatasync", &path)(error));
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => failed.push((suffix, error)),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(failed)
}
