//! Turns a partition's directory into a [`Log`], whatever a crash or the disk did to its files.
//!
//! The recovery point is the offset below which the log is known to be synced. The rules are
//! (docs/internals/format.md, "Startup and recovery"):
//!
//! - After a clean shutdown, only the end of the active segment is read.
//! - After a crash, every entry from the recovery point on is checked.
//! - What may be a torn write is copied to a `.torn` file and truncated: bad bytes that no intact
//!   entry follows, and everything from an unwritten sector on. If they were below the recovery
//!   point, as when the disk damages the last batch, their offsets are also reported as lost.
//! - Other damage stays in place and is reported. Only `repair` removes it.
//! - The offset of a durable record is never assigned again.
//!
//! `open.rs` first has the journal replayed. Then read `Opening::run`, and its steps:
//!
//! | File | Job |
//! |---|---|
//! | `checkpoints.rs` | checks the recovery point and the log start offset against the log |
//! | `segments.rs` | chooses the segments to scan, and acts on the results |
//! | `scan.rs` | scans one segment, and tells a torn write from other damage |
//! | `indexes.rs` | finds where a scan starts, and rebuilds the indexes from there |
//! | `gaps.rs` | records missing offsets, and truncates sealed segments |
//! | `producers.rs`, `replay.rs` | restore the state of producers and transactions |
//! | `../log/torn_end.rs` | truncates the active segment |
//!
//! `open.rs` has the entry points for startup, and `reopen.rs` that for a log that found the disk
//! full. The other files serve other occasions:
//!
//! | File | Job |
//! |---|---|
//! | `txn_rebuild.rs` | rebuilds a transaction index while the broker runs |
//! | `txn_audit.rs` | finds the outcomes of transactions that damage has hit |
//! | `upgrade.rs` | makes one-time passes over the files of older releases |
//! | `repair/` | removes damage from a partition that no broker has open |
//! | `copy.rs`, `prefix.rs` | check and index the copies of backups and standbys |

mod checkpoints;
#[cfg(feature = "cli")]
pub(crate) mod copy;
mod gaps;
mod indexes;
mod open;
#[cfg(feature = "cli")]
pub(crate) mod prefix;
mod producers;
mod reopen;
pub mod repair;
mod replay;
mod scan;
mod segments;
#[cfg(all(test, feature = "cli"))]
mod tests;
pub(crate) mod txn_audit;
mod txn_rebuild;
mod upgrade;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use crate::format::Layout;
use crate::fs::Fs;

use super::context::LogContext;
use super::data_dir::EpochHistory;
use super::data_dir::listing::Listing;
use super::log::Log;
use super::log::health::{Health, Obstacle};
use super::log::late::LateRecords;
use super::log::marks::{Mark, Marks};
use super::log::producers::Producers;
use super::log::renames::Renames;
use super::log::segments::Segments;
use super::log::snapshots::Snapshots;
use super::log::trust::Trust;
use super::log::unsynced::Unsynced;
use super::{Error, LogSettings};
use checkpoints::Synced;
pub(crate) use checkpoints::is_possible_recovery_point;
use gaps::ShortSegment;
use segments::LastSegment;

/// What startup knows before it reads a partition's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartFrom {
    /// Whether the last shutdown was clean: the file `clean-shutdown` was there.
    pub is_clean: bool,
}

/// What recovery found and did. It has logged the details already.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenReport {
    /// Bytes of `.log` files that were scanned.
    pub scanned_bytes: u64,
    /// Bytes that were moved to `.torn` files.
    pub torn_bytes: u64,
    /// Segments whose indexes were rebuilt.
    pub rebuilt_indexes: u64,
    /// Damaged or missing ranges.
    pub damaged: u64,
}

/// A log that is being opened.
struct Opening<'o, F: Fs> {
    context: &'o Rc<LogContext<F>>,
    topic: &'o str,
    partition: u32,
    dir: PathBuf,
    config: LogSettings,
    now_ms: i64,
    /// Whether the broker syncs the whole file system after it has opened all logs, so that this
    /// one need not sync each file. See [`LogContext::sync_at_once`].
    defers_syncs: bool,

    recovery_point: i64,
    synced: Synced,
    /// The offsets below this were assigned, so the log continues here even if it has lost them.
    min_end_offset: i64,
    /// The modification time of each segment.
    written_ms: BTreeMap<i64, i64>,

    /// The time of the last append to each scanned sealed segment, as its files suggest.
    appended_ms: BTreeMap<i64, i64>,
    short_segments: Vec<ShortSegment>,
    /// Whether a scanned segment holds batches, and so may have producers.
    has_batches: bool,
    /// The first sync that failed.
    failed_sync: Option<Error>,
    report: OpenReport,
    health: Health,
}

impl<'o, F: Fs> Opening<'o, F> {
    fn new(
        context: &'o Rc<LogContext<F>>,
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
            now_ms,
            defers_syncs: false,
            recovery_point: 0,
            synced: Synced::Unknown,
            min_end_offset: 0,
            written_ms: BTreeMap::new(),
            appended_ms: BTreeMap::new(),
            short_segments: Vec::new(),
            has_batches: false,
            failed_sync: None,
            report: OpenReport::default(),
            health: Health::default(),
        }
    }

    /// Opens the log. If it is open already, `reopened_at` is its high watermark.
    fn run(
        mut self,
        is_clean: bool,
        reopened_at: Option<i64>,
    ) -> Result<(Log<F>, OpenReport), Error> {
        let listing = self.list_files()?;
        self.read_checkpoints(&listing, is_clean);
        self.min_end_offset = self.min_end_offset.max(reopened_at.unwrap_or(0));
        let last = self.recover_segments(&listing, is_clean)?;
        if let Some(error) = self.failed_sync.take() {
            // A power cut could still take records that readers would see.
            if reopened_at.is_some() || self.end_offset(&last) > self.recovery_point {
                return Err(error);
            }
            log::error!("{} refuses appends: {error}", self.label());
        }
        let (mut log, report) = self.finish(listing, last)?;
        log.update_size_limit();
        Ok((log, report))
    }

    /// Lists the directory, which the journal's replay must have brought up to date.
    fn list_files(&mut self) -> Result<Listing, Error> {
        let context = self.context;
        let replayed = context.check_replayed(self.topic, self.partition);
        replayed.map_err(Error::io("recovery", &self.dir))?;
        let mut listing = Listing::take(&context.fs, &self.dir, !self.health.may_change_files())
            .map_err(Error::io("read", &self.dir))?;
        for name in &listing.intact_torn {
            context.note_intact_torn(self.dir.join(name));
        }
        self.written_ms = std::mem::take(&mut listing.written_ms);
        Ok(listing)
    }

    /// The log end offset. A log that cannot take appends ends with its last intact record.
    fn end_offset(&self, last: &LastSegment<F>) -> i64 {
        if self.health.may_change_files() {
            (last.end_offset.max(self.min_end_offset)).max(last.torn_end_offset)
        } else {
            last.end_offset
        }
    }

    /// Builds the log from its segments, restores its producers, and prepares it for appends.
    fn finish(
        mut self,
        mut listing: Listing,
        last: LastSegment<F>,
    ) -> Result<(Log<F>, OpenReport), Error> {
        let mut log = self.build_log(&mut listing, last)?;
        if self.may_have_producers(&log, &listing)? {
            self.recover_producers(&mut log, &listing)?;
        }
        if log.health.takes_appends() {
            self.prepare_for_appends(&mut log)?;
        }
        let high_watermark = log.high_watermark();
        log.producers.transactions.publish(high_watermark);
        Ok((log, self.report))
    }

    fn build_log(&mut self, listing: &mut Listing, last: LastSegment<F>) -> Result<Log<F>, Error> {
        let context = self.context;
        let next_offset = self.end_offset(&last);
        let log_start = self.checked_log_start(next_offset);
        let cleaned = self.record_gaps(&mut listing.logs, &last, next_offset)?;
        let append_times = self.append_times(&listing.logs);
        let active_base = last.active.base;
        let sealed = std::mem::take(&mut listing.logs).into_iter();
        let sealed = sealed.filter(|(base, _)| *base != active_base);
        let sealed = sealed.map(|(base, bytes)| (base, cleaned.good_bytes(base, bytes)));
        let segments = Segments::new(sealed, last.active, append_times);
        let end = Mark {
            offset: next_offset,
            base: active_base,
            position: segments.active.written.bytes,
        };
        // From here on, only the log's own health counts. The one that remains permits no change.
        let mut health = std::mem::replace(&mut self.health, Health::new(true));
        health.unindexed.append(&mut listing.unindexed);
        health.obstacle = (listing.has_strange_manifest).then_some(Obstacle::StrangeManifest);
        let mut log = Log {
            context: Rc::clone(context),
            id: context.new_log_id(),
            topic: self.topic.to_owned(),
            partition: self.partition,
            dir: self.dir.clone(),
            config: self.config,
            earliest: log_start.max(segments.first_base()),
            segments,
            marks: Marks::new(end),
            trust: Trust::default(),
            epochs: EpochHistory::new(context.checkpoints.leader_epoch()),
            unsynced: Unsynced::default(),
            late: LateRecords::default(),
            last_deletion: None,
            residency: None,
            renames: Renames::default(),
            cleaned,
            producers: Producers::default(),
            snapshots: Snapshots::default(),
            pending_cut: last.truncation,
            health,
        };
        // Appends never leave a gap within a segment.
        log.segments.active.must_roll |= next_offset > last.end_offset;
        Ok(log)
    }

    /// Truncates a torn write, or replaces an empty active segment whose base offset is below the
    /// log end. On a full disk, the next append tries again. Then advances the recovery point.
    fn prepare_for_appends(&self, log: &mut Log<F>) -> Result<(), Error> {
        let is_empty_below_end =
            log.marks.next() > log.segments.active.base && log.segments.active.size() == 0;
        let prepared = match log.pending_cut {
            // `sync_opened` truncates all logs together.
            Some(_) if self.defers_syncs => Ok(()),
            Some(_) => log.cut_pending(self.now_ms),
            None if is_empty_below_end && log.segments.active.must_roll => log.roll(self.now_ms),
            None => Ok(()),
        };
        match prepared {
            Err(error) if error.is_disk_full() => {
                log::warn!("{}: {error}; appends wait for free space", self.label());
            }
            other => other?,
        }
        log.marks.publish_written();
        let checkpoints = &self.context.checkpoints;
        // The partition may have been copied into a directory whose format has no batches yet. If
        // raising the format fails, the next write tries again.
        if log.segments.active.layout == Layout::V3
            && log.segments.active.written.bytes > 0
            && let Err(error) = checkpoints.allow_batches()
        {
            log::error!("{}: {error}", self.label());
        }
        checkpoints.set_recovery_point(self.topic, self.partition, log.marks.durable().offset);
        Ok(())
    }

    /// The partition's name in messages.
    fn label(&self) -> String {
        format!("{}/{}", self.topic, self.partition)
    }
}
