//! Opening a log. After an orderly stop that takes the same time for any size; otherwise everything that may not be durable is scanned.
//!
//! docs/internals/format.md, "Start-up and recovery", has the rules. In short: nothing below the recovery point is read; beyond it every entry is checked. A torn end
//! is copied to a `.torn` file and cut off, and so is everything from an unwritten sector on. Damage anywhere else stays and is named in the log. The next offset never
//! goes back over a durable record.

#[cfg(feature = "cli")]
pub(crate) mod copy;
mod open;
#[cfg(feature = "cli")]
pub(crate) mod prefix;
mod producers;
pub mod repair;
mod scan;
#[cfg(all(test, feature = "cli"))]
mod tests;
mod text_files;
pub(crate) mod txn_audit;
mod upgrade;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::format::Layout;
use crate::fs::{File, Fs, is_read_only};

use super::Error;
use super::LogSettings;
use super::context::LogContext;
use super::data_dir::EpochHistory;
use super::data_dir::listing::Listing;
use super::data_dir::torn::PendingCut;
use super::log::Log;
use super::log::health::{Health, Obstacle};
use super::log::late::LateRecords;
use super::log::marks::{Mark, Marks};
use super::log::producers::Producers;
use super::log::renames::Renames;
use super::log::segments::Segments;
use super::log::snapshots::Snapshots;
use super::log::sync::Unsynced;
use super::log::trust::Trust;
use super::names::segment_file;
use super::segment::SealedName;
use super::segment::active::{Active, Extent};
use super::segment::index_rows::SCAN_CHUNK_BYTES;
use super::segment::sealed::SealedFiles;
use super::segment::walk::{Bounds, Step, Walk};
use super::segment::window::Window;
use scan::{Scan, Scanned};
pub(crate) use text_files::is_possible_recovery_point;
use text_files::{Short, Unsure};

/// What a start knows of a partition before it reads the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartFrom {
    /// Whether the last stop was orderly: the file clean-shutdown was there.
    pub is_clean: bool,
}

/// What a start found and did. It has written its log lines already.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenReport {
    /// Bytes of .log files that were scanned.
    pub scanned_bytes: u64,
    /// Bytes cut off into .torn files.
    pub torn_bytes: u64,
    /// Segments whose indexes were rebuilt.
    pub rebuilt_indexes: u64,
    /// Damaged stretches met.
    pub damaged: u64,
}

/// The last segment, opened, and the cut that it needs.
struct Last<F: Fs> {
    active: Active<F>,
    /// One past the last good offset.
    end: i64,
    /// The torn end, which must be cut off.
    cut: Option<PendingCut>,
    /// One past the highest good offset in the torn end; 0 where there is none.
    cut_end: i64,
}

impl<F: Fs> Last<F> {
    /// One that needs no cut.
    fn intact(active: Active<F>, end: i64) -> Self {
        Self {
            active,
            end,
            cut: None,
            cut_end: 0,
        }
    }
}

/// An opening in progress.
struct Opening<'o, F: Fs> {
    context: &'o LogContext<F>,
    topic: &'o str,
    partition: u32,
    dir: PathBuf,
    config: LogSettings,
    recovery_point: i64,
    unsure: Unsure,
    /// See [`LogContext::sync_at_once`].
    is_synced: bool,
    now_ms: i64,
    /// When each segment was last written to.
    written_ms: BTreeMap<i64, i64>,
    /// When sealed segments were last appended to, by what their files tell.
    appended_ms: BTreeMap<i64, i64>,
    /// Sealed segments that were not synced and lack their end.
    short: Vec<Short>,
    /// Whether a scanned segment holds batches, and so may have producers.
    has_batches: bool,
    /// The first sync that failed.
    failed_sync: Option<Error>,
    report: OpenReport,
    health: Health,
}

impl<F: Fs> Opening<'_, F> {
    /// The partition as the broker's log names it.
    fn label(&self) -> String {
        format!("{}/{}", self.topic, self.partition)
    }

    fn name(&self, base: i64, upper: i64, size: u64) -> SealedName<'_> {
        SealedName {
            dir: &self.dir,
            base,
            upper,
            size,
            interval: self.config.index_interval_bytes,
        }
    }

    fn open_segments(
        &mut self,
        listing: &Listing,
        floor: i64,
        is_clean: bool,
    ) -> Result<Last<F>, Error> {
        let Some((&base, &size)) = listing.logs.last_key_value() else {
            return self.create_first(floor);
        };
        self.unshare(base)
            .map_err(Error::io("copy", &segment_file(&self.dir, base, "log")))?;
        if is_clean
            && let Some(last) = self
                .open_clean(base, size)
                .map_err(Error::io("open", &segment_file(&self.dir, base, "log")))?
        {
            return Ok(last);
        }
        let uppers = listing.logs.keys().copied().skip(1);
        for ((&base, &size), upper) in listing.logs.iter().zip(uppers) {
            // A segment that ends at the recovery point may have been sealed afterwards, and its trimmed indexes not synced.
            if upper >= self.recovery_point {
                let path = segment_file(&self.dir, base, "log");
                self.recover_sealed(base, upper, size)
                    .map_err(Error::io("recover", &path))?;
            }
        }
        let path = segment_file(&self.dir, base, "log");
        let last = self
            .recover_last(base, size, floor)
            .map_err(Error::io("recover", &path))?;
        self.sync_names()?;
        Ok(last)
    }

    /// Precedes any write to a segment that a backup may share with other copies.
    fn unshare(&self, base: i64) -> io::Result<()> {
        if self.context.restored.borrow().is_none() || self.log_mode() == crate::fs::OpenMode::Read
        {
            return Ok(());
        }
        super::data_dir::restore::unshare(&self.context.fs, &segment_file(&self.dir, base, "log"))
    }

    /// Makes the names of the segments durable: a process that was killed may have created one and not synced its directory.
    fn sync_names(&mut self) -> Result<(), Error> {
        if self.is_synced || !self.health.may_change_files() {
            return Ok(());
        }
        if let Err(error) = self.context.fs.sync_dir(&self.dir) {
            if is_read_only(&error) {
                return Err(Error::io("fsync", &self.dir)(error));
            }
            self.fail_sync("fsync", &self.dir.clone(), error);
        }
        Ok(())
    }

    fn fail_sync(&mut self, operation: &'static str, path: &Path, error: io::Error) {
        if self.failed_sync.is_none() {
            self.health.note_failure(&error);
            self.failed_sync = Some(Error::io(operation, path)(error));
        }
    }

    fn create_first(&mut self, floor: i64) -> Result<Last<F>, Error> {
        if floor > 0 {
            self.report.damaged += 1;
            self.health.is_damaged = true;
            log::error!(
                "{} has no segment, but it held records up to offset {floor}; it continues there",
                self.label()
            );
        }
        let path = segment_file(&self.dir, floor, "log");
        if !self.health.may_change_files() {
            return self.stand_in(floor).map_err(Error::io("open", &path));
        }
        let files = &self.context.files;
        let active = Active::create(files, &self.dir, floor, &self.config, self.now_ms)
            .map_err(Error::io("create", &path))?;
        self.context.sync_new_dir(&self.dir)?;
        Ok(Last::intact(active, floor))
    }

    /// Opens the last segment after an orderly stop; `None` where it differs from what such a stop leaves.
    fn open_clean(&mut self, base: i64, size: u64) -> io::Result<Option<Last<F>>> {
        let name = self.name(base, i64::MAX, size);
        let Some(files) = SealedFiles::open_checked(&self.context.fs, &name)? else {
            return Ok(None);
        };
        let layout = if size == 0 {
            self.config.record_version
        } else {
            files.layout
        };
        let bounds = Bounds {
            base,
            upper: i64::MAX,
            layout,
        };
        let mut window = Window::new(&*files.log, size, SCAN_CHUNK_BYTES.min(8192), Vec::new());
        let start = files.index.last().map_or(0, |row| u64::from(row.position));
        let mut walk = Walk::new(bounds, start, base);
        loop {
            match walk.step(&mut window, &files.index)? {
                Step::Entry { .. } => {}
                Step::Damage(_) => return Ok(None),
                Step::End => break,
            }
        }
        if walk.expected() != self.recovery_point {
            return Ok(None);
        }
        let first = window.head(layout, 0)?.ok().map(|head| head.max_timestamp);
        let extent = Extent {
            bytes: size,
            first_timestamp: first,
            max_timestamp: files.time.last(),
            offset_rows: files.index.len(),
            time_rows: files.time.len(),
        };
        self.report.scanned_bytes += window.read_bytes();
        drop(window);
        drop(files);
        let active = self.activate(base, extent, layout)?;
        Ok(Some(Last::intact(active, self.recovery_point)))
    }

    fn activate(&self, base: i64, extent: Extent, layout: Layout) -> io::Result<Active<F>> {
        let files = &self.context.files;
        let log = Active::open_log(files, &self.dir, base, self.log_mode())?;
        // A roll stores this time, so it must not come from an index that nothing has checked.
        let written_ms = self.written_ms.get(&base);
        let last_append_ms = self
            .last_append(base, extent.max_timestamp)
            .filter(|time| written_ms.is_none_or(|written| written == time))
            .unwrap_or(self.now_ms);
        Active::open(
            files,
            &self.dir,
            base,
            log,
            &self.config,
            extent,
            layout,
            last_append_ms.min(self.now_ms),
        )
    }

    /// Syncs a log and drops it from the page cache, so that the scan reads from the disk: after a failed fsync, memory may hold bytes that
    /// the disk does not.
    fn sync_before_scan(&mut self, file: &F::File, path: &Path) -> io::Result<()> {
        let synced = if !self.health.may_change_files() {
            Ok(())
        } else if self.is_synced {
            file.len().and_then(|len| file.finish_writeback(0, len))
        } else {
            file.sync_data()
        };
        match synced {
            Ok(()) => file.drop_cache(),
            Err(error) if is_read_only(&error) => return Err(error),
            Err(error) => self.fail_sync("fdatasync", path, error),
        }
        Ok(())
    }

    fn scan(&mut self, base: i64, upper: i64, size: u64) -> io::Result<Scanned> {
        let path = segment_file(&self.dir, base, "log");
        let file = self.context.fs.open(&path, self.log_mode())?;
        self.sync_before_scan(&file, &path)?;
        let scan = Scan {
            fs: &self.context.fs,
            name: self.name(base, upper, size),
            recovery_point: self.recovery_point,
            is_last: upper == i64::MAX,
            may_be_short: self.unsure != Unsure::Nothing,
            unsynced_from: self.unsynced_from(upper == i64::MAX),
            new_layout: self.config.record_version,
        };
        let scanned = scan.run(&file)?;
        self.has_batches |= scanned.layout == Layout::V3;
        self.report.scanned_bytes += scanned.read_bytes;
        if let Some(offsets) = &scanned.discarded {
            log::error!(
                "{}: {base:020}.log ends at offset {}, before a sector of zeros; the valid records from {} to {} after it are not known to be synced, and are cut off",
                self.label(),
                scanned.end,
                offsets.start,
                offsets.end - 1
            );
        }
        for damage in &scanned.damaged {
            self.report.damaged += 1;
            let stretch = (damage.offset, damage.next_offset);
            self.health
                .note_named_damage(base, damage.position, stretch);
            log::error!(
                "{} is damaged: offset={} position={} of {base:020}.log ({:?}), reading continues at offset {}",
                self.label(),
                damage.offset,
                damage.position,
                damage.error,
                damage.next_offset
            );
        }
        Ok(scanned)
    }

    /// Brings a segment's index files up to date with its scan.
    fn write_indexes(&mut self, scanned: &Scanned, base: i64, upper: i64) -> io::Result<()> {
        if scanned.write_rows(&self.context.fs, &self.dir, base..upper, !self.is_synced)? {
            self.report.rebuilt_indexes += 1;
            log::info!(
                "{}: updated the indexes of {base:020}.log from its records",
                self.label()
            );
        }
        Ok(())
    }

    fn recover_sealed(&mut self, base: i64, upper: i64, size: u64) -> io::Result<()> {
        let scanned = self.scan(base, upper, size)?;
        self.note_if_short(base..upper, size, &scanned);
        let last_append_ms = self.last_append(base, scanned.builder.max_timestamp);
        self.appended_ms
            .extend(last_append_ms.map(|last_append_ms| (base, last_append_ms)));
        if self.health.may_change_files()
            && let Err(error) = self.write_indexes(&scanned, base, upper)
        {
            let fs = &self.context.fs;
            log::warn!(
                "{}: indexes of {base:020}.log: {error}; they are rebuilt on demand",
                self.label()
            );
            self.health.unindexed.insert(base);
            for suffix in ["index", "timeindex"] {
                match fs.remove_file(&segment_file(&self.dir, base, suffix)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn recover_last(&mut self, base: i64, size: u64, floor: i64) -> io::Result<Last<F>> {
        let scanned = self.scan(base, i64::MAX, size)?;
        let is_lost = scanned.end < floor;
        // If a good entry follows the damage, nothing is cut, and nothing may be appended behind it.
        let keeps_all = scanned.has_damage_to_keep && !is_lost;
        let cut_at = scanned.torn_from.filter(|_| !keeps_all);
        let bytes = cut_at.unwrap_or(size);
        if is_lost && scanned.end >= self.recovery_point {
            self.note_unsynced_end(base, bytes, scanned.end..floor);
        } else if is_lost {
            self.note_missing_end(base, bytes, scanned.end..floor.max(scanned.cut_end));
        }
        let cut = (cut_at.is_some() || is_lost).then_some(PendingCut::at(bytes));
        self.report.torn_bytes += size - bytes;
        let all_rows = scanned.row_counts();
        let mut is_indexed = self.health.may_change_files();
        if is_indexed && let Err(error) = self.write_indexes(&scanned, base, i64::MAX) {
            log::warn!("{}: {error}; lookups scan for now", self.label());
            is_indexed = false;
        }
        let rows = if is_indexed {
            all_rows
        } else {
            scanned.rows_there(&self.context.fs, &self.dir, base)?
        };
        let extent = Extent {
            bytes,
            first_timestamp: scanned.first_timestamp,
            max_timestamp: scanned.builder.max_timestamp,
            offset_rows: rows.0,
            time_rows: rows.1,
        };
        let mut active = self.activate(base, extent, scanned.layout)?;
        active.must_roll = is_lost || scanned.has_damage_to_keep || rows != all_rows;
        Ok(Last {
            active,
            end: scanned.end,
            cut,
            cut_end: scanned.cut_end,
        })
    }

    fn finish(
        mut self,
        context: &Rc<LogContext<F>>,
        mut listing: Listing,
        last: Last<F>,
        floor: i64,
    ) -> Result<(Log<F>, OpenReport), Error> {
        let next_offset = self.next_offset(&last, floor);
        let log_start = self.believed_log_start(next_offset);
        let active_base = last.active.base;
        let is_short = self.short.last().map(|short| short.base) == Some(active_base);
        let gap = (next_offset > last.end && !is_short).then_some(last.active.written.bytes);
        let cleaned = self.record_gaps(&mut listing.logs, (active_base, gap), next_offset)?;
        let append_times = self.append_times(&listing.logs);
        let sealed = listing.logs.into_iter();
        let sealed = sealed.filter(|(base, _)| *base != active_base);
        let sealed = sealed.map(|(base, bytes)| (base, cleaned.good_bytes(base, bytes)));
        let segments = Segments::new(sealed, append_times);
        let first_base = segments.keys().next().copied().unwrap_or(active_base);
        let end = Mark {
            offset: next_offset,
            base: active_base,
            position: last.active.written.bytes,
        };
        let mut health = self.health;
        health.unindexed.append(&mut listing.unindexed);
        health.obstacle = (listing.has_strange_manifest).then_some(Obstacle::StrangeManifest);
        let mut log = Log {
            context: Rc::clone(context),
            id: context.new_log_id(),
            topic: self.topic.to_owned(),
            partition: self.partition,
            dir: self.dir,
            config: self.config,
            earliest: log_start.max(first_base),
            segments,
            active: last.active,
            marks: Marks::new(end),
            trust: Trust::default(),
            epochs: EpochHistory::new(context.checkpoints.leader_epoch()),
            buffer: Vec::new(),
            open_batch: None,
            unsynced: Unsynced::default(),
            late: LateRecords::default(),
            last_deletion: None,
            residency: None,
            renames: Renames::default(),
            cleaned,
            producers: Producers::default(),
            snapshots: Snapshots::default(),
            pending_cut: last.cut,
            health,
        };
        log.active.must_roll |= next_offset > last.end;
        let has_batches = self.has_batches || log.active.layout == Layout::V3;
        if has_batches
            || listing.has_producers
            || listing.has_txn_index
            || log.has_recent_batches(&self.written_ms, self.now_ms)?
        {
            log.recover_producers(listing.has_producers, listing.has_txn_index, self.now_ms)?;
        }
        if log.health.may_change_files() {
            log.cut_or_roll(self.now_ms, self.is_synced)?;
        }
        log.producers
            .transactions
            .publish(log.marks.published().offset);
        Ok((log, self.report))
    }
}
