//! Opening a log: at a start, and again after a sync found the disk full.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::format::Layout;
use crate::fs::{File, Fs, OpenMode};

use super::{Health, Last, Obstacle, OpenReport, Opening, StartFrom, Unsure};
use crate::storage::context::LogContext;
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::{PROPERTIES, UNKNOWN};
use crate::storage::log::Log;
use crate::storage::log::marks::Mark;
use crate::storage::names::{log_sizes, segment_file};
use crate::storage::segment::active::{Active, Extent};
use crate::storage::segment::open_files::{Content, SegmentFile};
use crate::storage::segment::sparse_index::SparseIndex;
use crate::storage::{Availability, Error, FsyncPolicy, LogConfig, LogSettings, Until};

/// With more that is not synced, a log waits for a restart: the event loop would wait for all of it to be written.
const REWRITE_BYTES_MAX: u64 = 64 << 20;

/// So much is written at once.
const REWRITE_CHUNK_BYTES: usize = 1 << 20;

impl<F: Fs> Log<F> {
    /// Opens the partition whose directory `<data_dir>/<topic>-<partition>` exists, recovering it where the stop was not clean. A
    /// directory without segments becomes a log with one empty segment.
    ///
    /// # Errors
    /// Where the system refuses, also a sync of records above the recovery point; never because of what the files hold.
    pub fn open(
        context: &Rc<LogContext<F>>,
        data_dir: &Path,
        topic: &str,
        partition: u32,
        config: LogConfig,
        start: StartFrom,
        now_ms: i64,
    ) -> Result<(Self, OpenReport), Error> {
        let settings = LogSettings {
            released: config,
            ..LogSettings::default()
        };
        Self::open_with(context, data_dir, topic, partition, settings, start, now_ms)
    }

    /// As [`Log::open`], with all settings.
    pub(crate) fn open_with(
        context: &Rc<LogContext<F>>,
        data_dir: &Path,
        topic: &str,
        partition: u32,
        config: LogSettings,
        start: StartFrom,
        now_ms: i64,
    ) -> Result<(Self, OpenReport), Error> {
        let dir = data_dir.join(format!("{topic}-{partition}"));
        drop(context.replay_journal(data_dir)?);
        let opening = |is_unwritable| Opening {
            is_synced: context.syncs_at_once()
                && context.fs.is_synced_with(&dir, data_dir).unwrap_or(false),
            health: Health::new(is_unwritable),
            ..Opening::new(context, (topic, partition), dir.clone(), config, now_ms)
        };
        let is_known = context.checkpoints.is_read_only();
        match opening(is_known).run(context, start.is_clean, None) {
            Err(error) if error.is_read_only() && !is_known => {
                // A partition can be a link to another disk.
                if !context.checkpoints.find_read_only() {
                    log::warn!(
                        "{topic}/{partition} is read-only until a restart, because the file system of {} is",
                        dir.display()
                    );
                }
                opening(true).run(context, start.is_clean, None)
            }
            opened => opened,
        }
    }

    /// A placeholder for a partition that [`Log::open`] failed on with `cause`. It refuses reads and appends, and changes no file or checkpoint.
    /// If the cause is a full disk, [`Log::reopen`] tries again.
    ///
    /// # Errors
    /// The data directory itself cannot be read.
    pub(crate) fn offline(
        context: &Rc<LogContext<F>>,
        data_dir: &Path,
        (topic, partition): (&str, u32),
        config: LogSettings,
        cause: &Error,
    ) -> Result<Self, Error> {
        let dir = data_dir.join(format!("{topic}-{partition}"));
        let opening = Opening {
            health: Health::new(true),
            ..Opening::new(context, (topic, partition), dir, config, 0)
        };
        let start = context.checkpoints.log_start(topic, partition);
        let end = start.max(opening.believed_recovery_point(None).unwrap_or(0));
        let last = opening.stand_in(end).map_err(Error::io("open", data_dir))?;
        let (mut log, _) = opening.finish(context, Listing::default(), last, end)?;
        log.earliest = start;
        log.health.take_offline(cause);
        Ok(log)
    }

    /// Whether this is a placeholder from [`Log::offline`], whose offsets are only lower bounds.
    #[inline]
    pub(crate) fn is_offline(&self) -> bool {
        matches!(self.availability(), Availability::Offline { .. })
    }

    /// Records a loss that startup found outside the partition's files. Returns false if the log was damaged already.
    pub(crate) fn mark_damaged(&mut self) -> bool {
        !std::mem::replace(&mut self.health.is_damaged, true)
    }

    /// Whether a damaged topic file or `.replace` file suspends retention or compaction.
    pub(crate) fn has_damaged_metadata(&self) -> bool {
        self.config.keeps_all || self.health.obstacle == Some(Obstacle::StrangeManifest)
    }

    /// Fails with the cause if the partition is offline.
    pub(crate) fn check_online(&self) -> Result<(), Error> {
        let Availability::Offline { until, cause } = self.availability() else {
            return Ok(());
        };
        let or = match until {
            Until::DiskHasRoom => " or until the disk has room",
            Until::Restart => "",
        };
        let message = format!("{}{or}: {cause}", crate::api::messages::OFFLINE);
        Err(Error::io("opening", &self.dir)(io::Error::other(message)))
    }

    /// Lets a log take appends again in which a sync or a rollback found the disk full ([`Log::is_full`]), if there is room now.
    ///
    /// The system may have dropped what it could not write, and a later sync would not tell. So records that were refused are cut off, and others are written anew.
    /// Then the log is opened as after a crash, from what the disk has. Returns whether acknowledged records are lost. An offline log is only opened, as by a start.
    ///
    /// # Errors
    /// There is still no room; or another error, after which the log is read-only until a restart.
    pub fn reopen(&mut self, now_ms: i64) -> Result<bool, Error> {
        let reopened = self
            .write_anew()
            .and_then(|()| match self.wait_for_names() {
                // The opening completes a segment replacement that has failed.
                Err(Error::ReadOnly) if self.renames.has_coming() => Ok(()),
                waited => waited,
            })
            .and_then(|()| self.open_anew(now_ms));
        if let Err(error) = &reopened
            && !error.is_disk_full()
        {
            self.health.require_restart();
            log::error!("{} is read-only until a restart: {error}", self.label());
        }
        reopened
    }

    /// Cuts off the torn end of a log that was just opened, unless that `is_put_off`, or rolls where nothing may be appended to its last segment. A full disk
    /// puts both off.
    pub(super) fn cut_or_roll(&mut self, now_ms: i64, is_put_off: bool) -> Result<(), Error> {
        if !self.health.takes_appends() {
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

    /// The end of the log, without the records that a failure has refused.
    pub(crate) fn accepted_end(&self) -> Mark {
        let (durable, written) = (self.marks.durable(), self.marks.written());
        let is_always = self.context.fsync == FsyncPolicy::Always;
        if !self.has_failed() || is_always && durable.base != written.base {
            return written;
        }
        let mut end = self.marks.published();
        if is_always || durable.offset >= end.offset {
            end = durable;
        }
        // A mark may name the end of the segment before, which retention or compaction may have taken.
        // A segment after the written end does not count: a failed rollback may have removed its files.
        if self.floor_base(end.offset) == end.offset && end.offset <= written.base {
            (end.base, end.position) = (end.offset, 0);
        }
        end
    }

    /// Removes the records that a failed sync has just refused, so that neither a restart nor a backup finds them.
    pub(crate) fn discard_refused(&mut self) {
        let end = self.accepted_end();
        if end.offset < self.marks.written().offset
            && self.health.begin_discard()
            && let Err(error) = self.remove_refused(end)
        {
            log::error!("{}: refused records stay on disk: {error}", self.label());
        }
    }

    fn write_anew(&mut self) -> Result<(), Error> {
        if self.is_offline() {
            return Ok(());
        }
        let (durable, end) = (self.marks.durable(), self.accepted_end());
        self.remove_refused(end)
            .map_err(Error::io("rollback", &self.dir))?;
        let first = self.floor_base(durable.offset).min(end.base);
        let sealed = self.segments.range(first..end.base).map(|(base, _)| *base);
        let bases: Vec<i64> = sealed.chain([end.base]).collect();
        let mut left = REWRITE_BYTES_MAX;
        for base in bases {
            let path = segment_file(&self.dir, base, "log");
            let file = self.context.fs.open(&path, OpenMode::Write);
            file.and_then(|file| rewrite(&file, durable.position_in(base), &mut left))
                .map_err(Error::io("rewrite", &path))?;
        }
        Ok(())
    }

    /// Removes what the files hold after `end`: refused records, and the segments of a roll or a batch that could not be rolled back.
    fn remove_refused(&mut self, end: Mark) -> io::Result<()> {
        // Readers continue with what is left of a sealed segment.
        if end.base < self.active.base {
            let last_append_ms = self.active.last_append_ms;
            self.context.handles.forget(self.id, end.base);
            self.segments.insert(end.base, end.position, last_append_ms);
        }
        let fs = &self.context.fs;
        let bases = log_sizes(&fs.read_dir(&self.dir)?).into_keys();
        // Later segments go first, so that an error or a crash leaves no gap.
        for base in bases.rev().take_while(|base| *base > end.base) {
            self.remove_segment(base)?;
            fs.sync_dir(&self.dir)?;
        }
        let log = fs.open(&segment_file(&self.dir, end.base, "log"), OpenMode::Write)?;
        // Before a torn end is cut off nothing is appended, and none may go without a copy.
        if self.pending_cut.is_none() && log.len()? > end.position {
            log.set_len(end.position)?;
        }
        // An earlier removal may not be durable yet.
        fs.sync_dir(&self.dir)
    }

    fn open_anew(&mut self, now_ms: i64) -> Result<bool, Error> {
        let end = (!self.is_offline()).then(|| self.marks.published().offset);
        // Index files may be cut, and nothing may be mapped over what goes.
        self.active.unmap_indexes();
        self.unsynced.give_up();
        self.context.handles.forget_log(self.id);
        let name = (self.topic.as_str(), self.partition);
        let opening = Opening::new(&self.context, name, self.dir.clone(), self.config, now_ms);
        let (mut log, report) = opening.run(&self.context, false, end)?;
        if !log.health.takes_appends() {
            return Err(log.refusal());
        }
        // No offset that a reader has seen is assigned again, so the epoch continues.
        log.epochs = std::mem::take(&mut self.epochs);
        log.segments.take_over_in_use(&mut self.segments);
        let refused = self.accepted_end().offset;
        log.producers.await_refused(&self.producers, refused);
        if let Some(offset) = log.rollback_offset() {
            log.producers.resume_again(&self.producers, refused, offset);
        }
        // SYNC fails from now on if records are lost, so the partition must not look healthy.
        let has_lost = end.is_some() && report.damaged > 0;
        log.health.is_damaged |= self.health.is_damaged || has_lost;
        log.expect_markers_of(self);
        *self = log;
        Ok(has_lost)
    }
}

impl<'o, F: Fs> Opening<'o, F> {
    fn new(
        context: &'o LogContext<F>,
        (topic, partition): (&'o str, u32),
        dir: PathBuf,
        config: LogSettings,
        now_ms: i64,
    ) -> Self {
        Self {
            context,
            topic,
            partition,
            dir,
            config,
            recovery_point: 0,
            unsure: Unsure::Everything,
            is_synced: false,
            now_ms,
            written_ms: BTreeMap::new(),
            appended_ms: BTreeMap::new(),
            short: Vec::new(),
            has_batches: false,
            failed_sync: None,
            report: OpenReport::default(),
            health: Health::default(),
        }
    }

    /// How the `.log` of a segment is opened. On a read-only file system, what is whole is served, and what startup would fix stays as it is.
    pub(super) fn log_mode(&self) -> OpenMode {
        if self.health.may_change_files() {
            OpenMode::Write
        } else {
            OpenMode::Read
        }
    }

    /// The end of the log. Where nothing can be appended, readers see no more than what is there.
    pub(super) fn next_offset(&self, last: &Last<F>, floor: i64) -> i64 {
        if self.health.may_change_files() {
            last.end.max(floor).max(last.cut_end)
        } else {
            last.end
        }
    }

    /// The first segment of a log that has none, where none can be made. No byte of an empty segment is ever read, so its file is any that is there.
    pub(super) fn stand_in(&self, floor: i64) -> io::Result<Last<F>> {
        let files = &self.context.files;
        let path = Rc::from(self.dir.with_file_name(PROPERTIES));
        let file = SegmentFile::open(files, &path, OpenMode::Read, Content::Log)?;
        let active = Active {
            base: floor,
            log: file,
            index: SparseIndex::empty(&path),
            time: SparseIndex::empty(&path),
            layout: self.config.record_version,
            now: Extent::default(),
            written: Extent::default(),
            last_append_ms: self.now_ms,
            created_ms: self.now_ms,
            must_roll: false,
            size_limit: self.config.segment_bytes.into(),
            writeback_from: 0,
        };
        Ok(Last::intact(active, floor))
    }

    /// `reopened_at` is the high watermark of a log that is open already. No offset below it is assigned again.
    fn run(
        mut self,
        context: &Rc<LogContext<F>>,
        is_clean: bool,
        reopened_at: Option<i64>,
    ) -> Result<(Log<F>, OpenReport), Error> {
        let replayed = context.check_replayed(self.topic, self.partition);
        replayed.map_err(Error::io("recovery", &self.dir))?;
        let mut listing = Listing::take(&context.fs, &self.dir, !self.health.may_change_files())
            .map_err(Error::io("read", &self.dir))?;
        for name in &listing.intact_torn {
            context.note_intact_torn(self.dir.join(name));
        }
        self.written_ms = std::mem::take(&mut listing.written_ms);
        let last_base = listing.logs.last_key_value().map(|(base, _)| *base);
        self.recovery_point = self.believed_recovery_point(last_base).unwrap_or(0);
        let line = context
            .checkpoints
            .recovery_line(self.topic, self.partition);
        if is_clean && line.is_none_or(|point| point == UNKNOWN) {
            // Only the checkpoint is lost. A clean stop synced everything, so missing records are damage, not the work of a power cut.
            self.unsure = Unsure::Nothing;
        } else if line != Some(UNKNOWN) {
            self.unsure = Unsure::AfterRecoveryPoint;
        }
        let log_start = context.checkpoints.log_start(self.topic, self.partition);
        self.check_first_segment(&listing, log_start);
        let floor = match last_base {
            Some(_) => self.recovery_point,
            None => self.recovery_point.max(log_start),
        };
        let floor = floor.max(reopened_at.unwrap_or(0));
        let last = self.open_segments(&listing, floor, is_clean)?;
        if let Some(error) = self.failed_sync.take() {
            // A power cut could still take records that readers would see.
            if reopened_at.is_some() || self.next_offset(&last, floor) > self.recovery_point {
                return Err(error);
            }
            log::error!("{} refuses appends: {error}", self.label());
        }
        let (mut log, report) = self.finish(context, listing, last, floor)?;
        log.update_size_limit();
        Ok((log, report))
    }
}

/// Writes what a file holds from a position on once more, and syncs it.
fn rewrite<T: File>(file: &T, from: u64, left: &mut u64) -> io::Result<()> {
    let len = file.len()?.saturating_sub(from);
    *left = left
        .checked_sub(len)
        .ok_or_else(|| io::Error::other("too much of it is unsynced"))?;
    let mut chunk = vec![0; REWRITE_CHUNK_BYTES];
    let mut position = from;
    loop {
        let count = file.read_at(&mut chunk, position)?;
        let bytes = chunk.get(..count).unwrap_or_default();
        if bytes.is_empty() {
            return file.sync_data();
        }
        file.write_all_at(bytes, position)?;
        position += count as u64;
    }
}
