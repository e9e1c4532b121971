//! Truncates the torn write that recovery found at the end of the active segment.
//!
//! The bytes are first copied to a `.torn` file. No append is accepted until the copy and then the
//! truncation are durable.

#![forbid(unsafe_code)]

use std::io;
use std::path::Path;

use crate::api::counted;
use crate::fs::{File, Fs};

use super::Log;
use crate::storage::Error;
use crate::storage::context::LogContext;
use crate::storage::data_dir::torn::{copy, create_beside};
use crate::storage::names::INTACT_TORN;
use crate::storage::segment::salvage::has_intact_entries;

/// Milliseconds until a copy that found the disk full is tried again.
const RETRY_MS: i64 = 1000;

impl<F: Fs> Log<F> {
    /// Truncates the torn write, if there is one. On a full disk nothing changes, and a later
    /// append tries again.
    ///
    /// # Errors
    /// `Io`.
    pub(in crate::storage) fn cut_pending(&mut self, now_ms: i64) -> Result<(), Error> {
        if self.pending_cut.is_none() {
            return Ok(());
        }
        copy_torn_write(self, now_ms, true)?;
        truncate(self, true)?;
        resume_appends(self, now_ms)
    }
}

/// Makes durable what startup has changed in these logs, and truncates their torn writes. Each log
/// by itself would need several syncs; together they need two. Failures are logged, and an append
/// then tries again or is refused.
pub fn sync_opened<F: Fs>(fs: &F, data_dir: &Path, mut logs: Vec<&mut Log<F>>, now_ms: i64) {
    let sync_all = |logs: &mut [&mut Log<F>]| {
        if let Err(error) = fs.sync_all(data_dir) {
            for log in logs {
                log.sync_failed(&error);
            }
        }
    };
    let succeeds = |result: Result<(), Error>| {
        if let Err(error) = &result {
            log::error!("{error}; appends wait for that");
        }
        result.is_ok()
    };
    let is_copied: Vec<bool> = logs
        .iter_mut()
        .map(|log| log.pending_cut.is_some() && succeeds(copy_torn_write(log, now_ms, false)))
        .collect();
    sync_all(&mut logs);
    let torn = logs.into_iter().zip(is_copied);
    let mut torn: Vec<_> = torn
        .filter_map(|(log, is_copied)| is_copied.then_some(log))
        .collect();
    torn.retain_mut(|log| log.health.takes_appends() && succeeds(truncate(log, false)));
    if !torn.is_empty() {
        sync_all(&mut torn);
    }
    for log in torn {
        if log.health.takes_appends() {
            succeeds(resume_appends(log, now_ms));
        }
    }
}

/// Without `syncs`, the caller makes the copy durable.
fn copy_torn_write<F: Fs>(log: &mut Log<F>, now_ms: i64, syncs: bool) -> Result<(), Error> {
    let label = log.label();
    let Some(cut) = &mut log.pending_cut else {
        return Ok(());
    };
    let is_recent = |tried: i64| (tried..tried + RETRY_MS).contains(&now_ms);
    let copied = if cut.tried_ms.is_some_and(is_recent) {
        // An attempt copies until the disk is full, which is too slow for each append.
        Err(io::ErrorKind::StorageFull.into())
    } else {
        cut.tried_ms = Some(now_ms);
        let (context, segment) = (&*log.context, (&*log.dir, log.segments.active.base));
        let file = log.segments.active.log.get();
        file.and_then(|file| quarantine(context, &label, segment, &file, cut.position, syncs))
    };
    copied.map_err(|error| log.active_error("quarantine the torn write", error))
}

/// Call it once the copy is durable.
fn truncate<F: Fs>(log: &mut Log<F>, syncs: bool) -> Result<(), Error> {
    let Some(cut) = log.pending_cut else {
        return Ok(());
    };
    let file = &log.segments.active.log;
    let result = file.set_len(cut.position);
    let result = result.and_then(|()| if syncs { file.sync_data() } else { Ok(()) });
    if let Err(error) = &result {
        log.turn_read_only("truncate a torn write", error);
    }
    result.map_err(|error| log.active_error("cut", error))
}

/// Call it once the truncation is durable.
fn resume_appends<F: Fs>(log: &mut Log<F>, now_ms: i64) -> Result<(), Error> {
    log.pending_cut = None;
    if log.segments.active.must_roll {
        log.roll(now_ms)?;
    }
    Ok(())
}

/// Copies a segment from `position` on to a new `.torn` file, durably with `syncs`. The broker
/// never reads that file.
///
/// Intact records in it may have been acknowledged, if the disk has damaged a synced sector. The
/// file's name records that it has some.
pub(in crate::storage) fn quarantine<F: Fs>(
    context: &LogContext<F>,
    label: &str,
    (dir, base): (&Path, i64),
    log: &F::File,
    position: u64,
    syncs: bool,
) -> io::Result<()> {
    let (fs, length) = (&context.fs, log.len()?);
    if length <= position {
        return Ok(());
    }
    let has_records = has_intact_entries(log, position..length, base)?;
    let suffix = if has_records { INTACT_TORN } else { "torn" };
    let (path, file) = create_beside(fs, dir, base, suffix)?;
    let copied = copy(log, &file, position..u64::MAX).and_then(|bytes| {
        if syncs {
            file.sync_data()?;
            fs.sync_dir(dir)?;
        }
        Ok(bytes)
    });
    drop(file);
    let bytes = copied.or_else(|error| fs.remove_file(&path).and(Err(error)))?;
    log::warn!(
        "{label}: cut {} at position {position} of {base:020}.log, kept in {}",
        counted(bytes, "byte"),
        path.display()
    );
    if has_records {
        context.note_intact_torn(path);
    }
    Ok(())
}
