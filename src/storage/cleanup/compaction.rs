//! Compaction: the last record of each key stays, with its offset, its bytes and its place among the others.
//!
//! A round has two passes, both done in slices so that the event loop never waits for one: the first notes the last offset of each
//! key from the first dirty offset on, as far as its memory reaches; the second copies every sealed segment below that point to a
//! `.cleaned` file, leaving out what the map knows a later record for, and replaces the segment (or several small neighbours) by it. The
//! active segment is never cleaned.
//!
//! Kafka's `Cleaner` and `LogCleanerManager` are the source of the rules.

#![forbid(unsafe_code)]

use crate::format::Layout;
use crate::fs::Fs;
use crate::fs::task::Task;

use super::chunk::{Ask, Chunk, Key, Place};
use super::copy::{Merge, RoundKeys, write_marker};
use super::offset_map::OffsetMap;
pub use super::progress::{CleanProgress, CleanStats, Replaced};
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::log::health::Obstacle;
use crate::storage::names::segment_file;
use crate::storage::segment::output::Output;

/// The smallest entry of one record: what the number of dirty records is estimated by.
const ENTRY_BYTES_MIN: u64 = 22;

/// A round in progress.
#[derive(Debug)]
pub struct Cleaning<F: Fs> {
    keys: RoundKeys,
    pass: Pass<F>,
    chunk: Chunk,
    stats: CleanStats,
    /// Whether the round has begun a merge of several segments.
    has_merged: bool,
    /// A merge joins segments only up to this size.
    pub(crate) merge_bytes_max: u64,
}

#[derive(Debug)]
enum Pass<F: Fs> {
    /// The first: up to (not including) the segment with this base.
    Map { at: Place, until: i64 },
    /// The second: the next merge begins with the first segment at or above this base.
    Next { from: i64 },
    /// The second, within a merge.
    Merge(Box<Merge<F>>),
    /// The end of the round is being written to the file `cleaned`.
    Note(Task<Result<(), Error>>),
}

/// `Pass::Next` from here on: the round is over or given up.
const NO_MORE: i64 = i64::MAX;

impl<F: Fs> Cleaning<F> {
    /// Begins a round with a key map of at most `map_bytes`; `None` where there is nothing to clean.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn begin(
        log: &mut Log<F>,
        map_bytes: u64,
        now_ms: i64,
    ) -> Result<Option<Self>, Error> {
        if log.renames.is_replacing() || log.renames.is_leaving() {
            // Files are changing names.
            return Ok(None);
        }
        let Some(dirtiness) = log.dirtiness(now_ms)? else {
            return Ok(None);
        };
        let dirty = log.first_dirty();
        let until = log.uncleanable(dirty, now_ms)?;
        let base = log.segments.floor(dirty);
        log::info!(
            "{} cleaning: from={dirty} to={until} dirty_bytes={}",
            log.label(),
            dirtiness.bytes
        );
        let tombstones_end = log
            .cleaned
            .tombstones_end(log.config.delete_retention_ms, |time, kept_ms| {
                log.context.age_ms(time, now_ms, kept_ms)
            });
        // No more keys than records, and no more records than offsets.
        let offsets = until.saturating_sub(dirty).unsigned_abs();
        let records = if has_batches(log, base, until)? {
            offsets
        } else {
            offsets.min(dirtiness.bytes / ENTRY_BYTES_MIN)
        };
        let map = OffsetMap::new(map_bytes, records, offsets)
            .map_err(Error::io("allocation for", &log.dir))?;
        Ok(Some(Self {
            keys: RoundKeys {
                map,
                dirty,
                end: dirty,
                tombstones_end,
                now_ms,
            },
            pass: Pass::Map {
                at: Place::start(base),
                until,
            },
            chunk: Chunk::default(),
            stats: CleanStats::default(),
            has_merged: false,
            merge_bytes_max: u64::MAX,
        }))
    }

    /// Continues a round for about `budget_bytes` of reading. After an error the round is over: its files are removed, and damage keeps the log
    /// from being cleaned until a restart or a change of its settings.
    ///
    /// # Errors
    /// `Io`; `Corrupt` where a source is damaged.
    pub(crate) fn advance(
        &mut self,
        log: &mut Log<F>,
        budget_bytes: u64,
        now_ms: i64,
    ) -> Result<CleanProgress<F::File>, Error> {
        if !log.config.compacts_now() && !log.renames.has_coming() {
            self.abandon(log);
            return Ok(CleanProgress::Aborted);
        }
        let result = match &mut self.pass {
            Pass::Map { .. } => self.map_slice(log, budget_bytes),
            &mut Pass::Next { from } => self.next_merge(log, from, now_ms),
            Pass::Merge(_) => self.merge_slice(log, budget_bytes, now_ms),
            Pass::Note(work) => {
                if work.is_over() {
                    self.end_round(log)
                } else {
                    Ok(CleanProgress::Waiting)
                }
            }
        };
        if let Err(error) = &result {
            if matches!(error, Error::Corrupt(_)) {
                log.health.obstacle = Some(Obstacle::Damage);
            }
            log::debug!("{} is not cleaned: {error}", log.label());
            self.abandon(log);
        }
        result
    }

    /// Removes the files of a round that is given up. A replacement that has begun is finished first, and its old files are returned.
    pub(crate) fn abandon(&mut self, log: &mut Log<F>) -> Option<Replaced<F::File>> {
        match std::mem::replace(&mut self.pass, Pass::Next { from: NO_MORE }) {
            Pass::Merge(mut merge) => merge.abandon(log),
            Pass::Map { .. } | Pass::Next { .. } | Pass::Note(_) => None,
        }
    }

    /// One slice of a merge; takes its result when it is over.
    fn merge_slice(
        &mut self,
        log: &mut Log<F>,
        budget_bytes: u64,
        now_ms: i64,
    ) -> Result<CleanProgress<F::File>, Error> {
        let Pass::Merge(merge) = &mut self.pass else {
            return Ok(CleanProgress::More);
        };
        let (keys, chunk) = (&self.keys, &mut self.chunk);
        let progress = merge.advance(log, keys, chunk, budget_bytes, now_ms)?;
        if let Some(counted) = merge.result() {
            self.stats.add(counted);
            let from = merge.last() + 1;
            self.pass = Pass::Next { from };
        } else if matches!(progress, CleanProgress::Aborted) {
            self.abandon(log);
        }
        Ok(progress)
    }

    fn map_slice(
        &mut self,
        log: &mut Log<F>,
        budget_bytes: u64,
    ) -> Result<CleanProgress<F::File>, Error> {
        let Pass::Map { mut at, until } = self.pass else {
            return Ok(CleanProgress::More);
        };
        if !log.segments.sealed().contains_key(&at.base) {
            self.pass = Pass::Next { from: NO_MORE };
            return Ok(CleanProgress::Aborted);
        }
        let next = log.segments.next_base(at.base).unwrap_or(until);
        let Self { keys, chunk, .. } = self;
        let map = &mut keys.map;
        let ask = Ask {
            map,
            offsets: keys.dirty..i64::MAX,
            checked: 0..0,
            now_ms: keys.now_ms,
        };
        chunk.fill(log, at, budget_bytes, &ask)?;
        let mut is_full = false;
        for seen in &chunk.seen {
            if let Key::Hashed(key) = seen.key
                && !map.note(key, seen.head.last_offset)
            {
                is_full = true;
                break;
            }
            at.pass(&seen.head);
        }
        if !is_full {
            chunk.pass_batches(&mut at);
        }
        let is_over = chunk.is_end && !is_full;
        keys.end = if is_over { next } else { at.expected };
        let at = if is_over { Place::start(next) } else { at };
        self.pass = if is_full || is_over && next >= until {
            Pass::Next { from: i64::MIN }
        } else {
            Pass::Map { at, until }
        };
        Ok(CleanProgress::More)
    }

    /// Begins the next merge, or ends the round.
    fn next_merge(
        &mut self,
        log: &mut Log<F>,
        from: i64,
        now_ms: i64,
    ) -> Result<CleanProgress<F::File>, Error> {
        if from == NO_MORE {
            return Ok(CleanProgress::Aborted);
        }
        let Some((&first, _)) = log.segments.sealed().range(from..self.keys.end).next() else {
            let retention_ms = log.config.delete_retention_ms;
            log.cleaned.note(self.keys.end, now_ms, retention_ms);
            let (dir, text) = (log.dir.clone(), log.cleaned.text());
            let fs = &log.context.fs;
            self.pass = Pass::Note(fs.spawn(move |fs| write_marker(fs, &dir, 0, &text)));
            return Ok(CleanProgress::More);
        };
        let sources = sources_from(log, first, self.keys.end, self.merge_bytes_max)?;
        let path = segment_file(&log.dir, first, "log.cleaned");
        let output =
            Output::create(&log.context.fs, &path, first).map_err(Error::io("create", &path))?;
        let is_merge = sources.len() > 1;
        let mut merge = Merge::new(sources, output);
        // Without the append time of a later source, a crash would give the merged segment the age of an earlier one.
        // One rewrite covers the round, whose segments are all sealed.
        merge.stores_append_times = is_merge && !std::mem::replace(&mut self.has_merged, true);
        self.pass = Pass::Merge(Box::new(merge));
        Ok(CleanProgress::More)
    }

    /// The round was written down, or could not be.
    fn end_round(&mut self, log: &mut Log<F>) -> Result<CleanProgress<F::File>, Error> {
        let next = Pass::Next { from: NO_MORE };
        if let Pass::Note(work) = std::mem::replace(&mut self.pass, next) {
            match work.wait() {
                // There is room set aside, which this way takes.
                Err(error) if error.is_disk_full() => {
                    log.cleaned.write(&log.context.checkpoints, &log.dir)?;
                }
                result => result?,
            }
        }
        log.cleaned.was_written();
        log.drop_obsolete_aborts();
        let stats = self.stats;
        log::info!(
            "{} cleaned: to={} records={}->{} bytes={}->{} keys={} without_key={}",
            log.label(),
            self.keys.end,
            stats.records_before,
            stats.records_after,
            stats.bytes_before,
            stats.bytes_after,
            self.keys.map.len(),
            stats.without_key
        );
        if let Ok(none) = OffsetMap::new(0, 0, 0) {
            // The system needs milliseconds to free so much memory.
            let map = std::mem::replace(&mut self.keys.map, none);
            log.context.fs.spawn(move |_| drop(map)).leave();
        }
        Ok(CleanProgress::Done(stats))
    }

    /// The size of the copy that is being written, if it is unlikely to fit in `free`; else 0.
    pub(crate) fn futile_bytes(&self, free: u64) -> u64 {
        match &self.pass {
            Pass::Merge(merge) if merge.expected_bytes() > free => merge.unfinished_bytes(),
            _ => 0,
        }
    }
}

/// The segments from `first` on that may become one: together within `segment.bytes` and 31 bits of offsets, of one layout.
fn sources_from<F: Fs>(
    log: &Log<F>,
    first: i64,
    end: i64,
    bytes_max: u64,
) -> Result<Vec<(i64, u64)>, Error> {
    let layout = layout_of(log, first)?;
    let mut sources: Vec<(i64, u64)> = Vec::new();
    let mut bytes = 0;
    let rows_max = u64::from(log.config.segment_index_bytes) / 12;
    // Until the round is noted, what the file `cleaned` says of a short segment's length could fit a merged one.
    let is_torn = log.cleaned.has_torn_end(first);
    for base in log.segments.sealed_bases(first..end) {
        let size = log.segments.sealed_bytes_in(base..=base);
        bytes += size;
        let upper = log.segments.sealed_end(base);
        let rows = bytes / u64::from(log.config.index_interval_bytes.max(1)) + 2;
        let fits = !is_torn
            && bytes <= u64::from(log.config.segment_bytes).min(bytes_max)
            && i32::try_from(upper - 1 - first).is_ok()
            && rows < rows_max
            && !log.cleaned.has_torn_end(base)
            && (size == 0 || layout_of(log, base)? == layout);
        if !sources.is_empty() && !fits {
            break;
        }
        sources.push((base, size));
    }
    Ok(sources)
}

/// Whether the first or the last of these segments holds batches, whose bytes tell nothing of the number of records. Where only others do, the map may be
/// full early, and the next round goes on.
fn has_batches<F: Fs>(log: &Log<F>, first: i64, until: i64) -> Result<bool, Error> {
    let mut bases = log
        .segments
        .sealed()
        .range(first..until)
        .map(|(base, _)| *base);
    let ends = [bases.next(), bases.next_back()];
    for base in ends.into_iter().flatten() {
        if layout_of(log, base)? == Layout::V3 {
            return Ok(true);
        }
    }
    Ok(false)
}

fn layout_of<F: Fs>(log: &Log<F>, base: i64) -> Result<Layout, Error> {
    log.with_segment(base, |segment| Ok(segment.bounds.layout))
}
