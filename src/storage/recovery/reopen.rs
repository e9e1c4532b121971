//! Recovers a running log after a sync or a rollback has failed.
//!
//! The kernel may drop the pages that it could not write, and a later sync would not report that.
//! So the log removes the records that it refused, writes the other unsynced ones again, and then
//! opens as after a crash, from what the disk has.

use std::io;

use super::Opening;
use crate::fs::{File, Fs, OpenMode};
use crate::storage::log::Log;
use crate::storage::log::marks::Mark;
use crate::storage::names::{log_sizes, segment_file};
use crate::storage::{Error, FsyncPolicy};

/// A log with more unsynced bytes waits for a restart, because the rewrite blocks the event loop.
const REWRITE_BYTES_MAX: u64 = 64 << 20;

const REWRITE_CHUNK_BYTES: usize = 1 << 20;

impl<F: Fs> Log<F> {
    /// Lets a log that found the disk full ([`Log::is_full`]) take appends again, if there is room
    /// now. An offline log is only opened, as at startup. Returns whether acknowledged records are
    /// lost.
    ///
    /// # Errors
    /// There is still no room; or another error, after which the log is read-only until a restart.
    pub fn reopen(&mut self, now_ms: i64) -> Result<bool, Error> {
        let reopened = rewrite_unsynced(self)
            .and_then(|()| match self.wait_for_names() {
                // Opening completes a segment replacement that has failed.
                Err(Error::ReadOnly) if self.renames.has_coming() => Ok(()),
                waited => waited,
            })
            .and_then(|()| replace_with_recovered(self, now_ms));
        if let Err(error) = &reopened
            && !error.is_disk_full()
        {
            self.health.require_restart();
            log::error!("{} is read-only until a restart: {error}", self.label());
        }
        reopened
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
        // A mark may point to the end of the previous segment, which retention or compaction may
        // have deleted. A segment after the written end does not count: a failed rollback may have
        // removed its files.
        if self.segments.floor(end.offset) == end.offset && end.offset <= written.base {
            (end.base, end.position) = (end.offset, 0);
        }
        end
    }

    /// Removes the records that a failed sync has just refused, so that neither a restart nor a
    /// backup finds them.
    pub(crate) fn discard_refused(&mut self) {
        let end = self.accepted_end();
        if end.offset < self.marks.written().offset
            && self.health.begin_discard()
            && let Err(error) = self.remove_refused(end)
        {
            log::error!("{}: refused records stay on disk: {error}", self.label());
        }
    }

    /// Removes what the files hold after `end`: refused records, and the segments of a roll or a
    /// batch that could not be rolled back.
    fn remove_refused(&mut self, end: Mark) -> io::Result<()> {
        // Readers continue with what is left of a sealed segment.
        if end.base < self.segments.active.base {
            let last_append_ms = self.segments.active.last_append_ms;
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
        // With a pending truncation, nothing was appended, and the torn write needs its copy first.
        if self.pending_cut.is_none() && log.len()? > end.position {
            log.set_len(end.position)?;
        }
        // An earlier removal may not be durable yet.
        fs.sync_dir(&self.dir)
    }
}

/// Removes the refused records, and writes and syncs the other unsynced ones again.
fn rewrite_unsynced<F: Fs>(log: &mut Log<F>) -> Result<(), Error> {
    if log.is_offline() {
        return Ok(());
    }
    let (durable, end) = (log.marks.durable(), log.accepted_end());
    log.remove_refused(end)
        .map_err(Error::io("rollback", &log.dir))?;
    let first = log.segments.floor(durable.offset).min(end.base);
    let sealed = log
        .segments
        .sealed()
        .range(first..end.base)
        .map(|(base, _)| *base);
    let bases: Vec<i64> = sealed.chain([end.base]).collect();
    let mut budget = REWRITE_BYTES_MAX;
    for base in bases {
        let path = segment_file(&log.dir, base, "log");
        let file = log.context.fs.open(&path, OpenMode::Write);
        file.and_then(|file| rewrite(&file, durable.position_in(base), &mut budget))
            .map_err(Error::io("rewrite", &path))?;
    }
    Ok(())
}

/// Writes and syncs a file from a position on, and subtracts those bytes from `budget`.
fn rewrite<T: File>(file: &T, from: u64, budget: &mut u64) -> io::Result<()> {
    let len = file.len()?.saturating_sub(from);
    *budget = budget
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

/// Recovers the log from its files, and carries over what only memory knows. Returns whether
/// acknowledged records are lost.
fn replace_with_recovered<F: Fs>(old: &mut Log<F>, now_ms: i64) -> Result<bool, Error> {
    let high_watermark = (!old.is_offline()).then(|| old.high_watermark());
    // Recovery may truncate the indexes, and reading a truncated mapping would kill the process.
    old.segments.active.unmap_indexes();
    old.unsynced.give_up();
    old.context.handles.forget_log(old.id);
    let name = (old.topic.as_str(), old.partition);
    let opening = Opening::new(&old.context, name, old.dir.clone(), old.config, now_ms);
    let (mut new, report) = opening.run(false, high_watermark)?;
    if !new.health.takes_appends() {
        return Err(new.refusal());
    }
    // No offset that a reader has seen is assigned again, so the epoch continues.
    new.epochs = std::mem::take(&mut old.epochs);
    new.segments.take_over_in_use(&mut old.segments);
    let refused = old.accepted_end().offset;
    new.producers.await_refused(&old.producers, refused);
    if let Some(offset) = new.rollback_offset() {
        new.producers.resume_again(&old.producers, refused, offset);
    }
    // SYNC fails from now on if records are lost, so the partition must not look healthy.
    let has_lost = high_watermark.is_some() && report.damaged > 0;
    new.health.is_damaged |= old.health.is_damaged || has_lost;
    new.expect_markers_of(old);
    *old = new;
    Ok(has_lost)
}
