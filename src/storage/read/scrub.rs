//! Checks one segment piece by piece, on any thread.
//!
//! A [`SegmentCheck`] shares nothing with its log, and opens the files by name. Retention or
//! compaction may replace them meanwhile, so the log accepts findings only for an unchanged segment.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use crate::format::Layout;
use crate::fs::{File, Fs, OpenMode, ReadAt, is_out_of_descriptors};
use crate::storage::data_dir::EpochHistory;
use crate::storage::log::Log;
use crate::storage::names::segment_file;
use crate::storage::segment::index_rows::SCAN_CHUNK_BYTES;
use crate::storage::segment::walk::{Bounds, Step, Walk, detect_bounds};
use crate::storage::segment::window::Window;
use crate::storage::verify::{Depth, Verdict, Verifier};
use crate::storage::{OffsetRow, Row};

/// A read error counts as damage once it has happened so often in a row.
const READ_ATTEMPTS: u32 = 3;

/// So much of an index is read. It only shortens the check, and leads past damage.
const INDEX_BYTES_MAX: u64 = 16 << 20;

/// What startup reads at once around a stored finding. It covers the read that failed, if one did.
const RECHECK_BYTES: u64 = 2 * SCAN_CHUNK_BYTES as u64;

/// The log's id, and the serial of the segment if it is sealed. It changes when the segment is
/// sealed, replaced or removed, and when its log is reopened.
type Identity = (u64, Option<u64>);

/// `None` while the segment's name may belong to another file.
fn identity<F: Fs>(log: &Log<F>, base: i64) -> Option<Identity> {
    if base == log.segments.active.base {
        return Some((log.id, None));
    }
    let is_renamed = log.renames.files_of(base).is_some();
    let sealed = log.segments.sealed().get(&base).filter(|_| !is_renamed)?;
    Some((log.id, Some(sealed.serial)))
}

/// The check of one segment, from some offset to the end that it had when the check began.
#[derive(Debug)]
pub(crate) struct SegmentCheck {
    identity: Option<Identity>,
    dir: PathBuf,
    offsets: Range<i64>,
    size: u64,
    /// Whether offsets that are missing at the end of the segment are a loss.
    must_be_complete: bool,
    epochs: EpochHistory,
    from_offset: i64,
    rows: Vec<OffsetRow>,
    /// `None` until the segment has been opened.
    walk: Option<Walk>,
    is_done: bool,
    failures: u32,
    last_error: Option<io::Error>,
    /// The position and the lost offsets of each damaged stretch. A wrong epoch loses none.
    findings: Vec<(u64, Range<i64>)>,
}

impl SegmentCheck {
    /// A check of the segment with `offset`; `None` if readers see nothing from there on.
    pub(crate) fn begin<F: Fs>(log: &Log<F>, offset: i64) -> Option<Self> {
        let (offset, published) = (offset.max(log.segments.first_base()), log.marks.published());
        if offset >= published.offset || log.is_offline() {
            return None;
        }
        let base = log.segments.floor(offset);
        let (upper, size) = match log.segments.sealed().get(&base) {
            Some(sealed) if log.segments.sealed_end(base) <= published.offset => {
                (log.segments.sealed_end(base), sealed.bytes)
            }
            _ => (published.offset, published.position),
        };
        Some(Self {
            identity: identity(log, base),
            dir: log.dir.clone(),
            offsets: base..upper,
            size,
            must_be_complete: log.may_lack_records(base),
            epochs: log.epochs.clone(),
            from_offset: offset,
            rows: Vec::new(),
            walk: None,
            is_done: false,
            failures: 0,
            last_error: None,
            findings: Vec::new(),
        })
    }

    /// Checks about `bytes` more, and returns how many it has read.
    pub(crate) fn run(&mut self, fs: &impl Fs, bytes: u64) -> u64 {
        let path = segment_file(&self.dir, self.offsets.start, "log");
        let checked = fs.open_direct(&path).and_then(|file| {
            let mut window = Window::new(&*file, self.size, SCAN_CHUNK_BYTES, Vec::new());
            if self.walk.is_none() {
                self.rows = self.read_index(fs).unwrap_or_default();
                self.walk = Some(self.first_step(&mut window)?);
            }
            self.advance(&mut window, bytes)
        });
        // A good copy in memory would hide the damage from `verify` and `repair`.
        if !self.findings.is_empty()
            && let Ok(file) = fs.open(&path, OpenMode::Read)
        {
            file.drop_cache();
        }
        match checked {
            Ok(bytes) => {
                self.failures = 0;
                bytes
            }
            Err(error) => {
                self.failures += u32::from(!is_out_of_descriptors(&error));
                self.last_error = Some(error);
                bytes
            }
        }
    }

    /// Moves the findings to the log. Returns false if the segment has changed since the check
    /// began.
    pub(crate) fn report_to<F: Fs>(&mut self, log: &mut Log<F>) -> bool {
        let base = self.offsets.start;
        if self.identity.is_none() || self.identity != identity(log, base) {
            return false;
        }
        // After a failed sync, the disk is known to lack records that recovery writes again.
        if log.has_failed() {
            let durable = log.marks.synced().offset;
            self.findings.retain(|(_, lost)| lost.start < durable);
        }
        if self.failures >= READ_ATTEMPTS
            && let Some(error) = &self.last_error
        {
            log::error!("{}: {base:020}.log cannot be read: {error}", log.label());
            let position = self.walk.as_ref().map_or(0, Walk::position);
            let unread = self.next_offset()..self.offsets.end;
            self.findings.push((position, unread));
            self.is_done = true;
        }
        for (position, lost) in self.findings.drain(..) {
            if lost.start >= log.earliest || lost.end > log.earliest {
                log.damage(base, position, lost.start, lost.end);
            }
        }
        true
    }

    /// Checks at once whether an offset is still damaged.
    pub(crate) fn recheck<F: Fs>(log: &mut Log<F>, offset: i64) {
        let Some(mut check) = Self::begin(log, offset) else {
            return;
        };
        // The bound matters only while there is no descriptor.
        for _ in 0..check.size / RECHECK_BYTES + u64::from(READ_ATTEMPTS) {
            check.run(&log.context.fs, RECHECK_BYTES);
            let is_past = check.failures == 0 && check.next_offset() > offset;
            if !check.report_to(log) || check.is_done || is_past {
                return;
            }
        }
    }

    /// The offset below which everything has been checked.
    pub(crate) fn next_offset(&self) -> i64 {
        match &self.walk {
            _ if self.is_done => self.offsets.end,
            Some(walk) => walk.expected().max(self.from_offset),
            None => self.from_offset,
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.is_done
    }

    /// It does not map the file, which the event loop may truncate.
    fn read_index(&self, fs: &impl Fs) -> io::Result<Vec<OffsetRow>> {
        let file = fs.open(
            &segment_file(&self.dir, self.offsets.start, "index"),
            OpenMode::Read,
        )?;
        let len = file.data_end()?.min(self.size).min(INDEX_BYTES_MAX);
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
        file.read_at(&mut bytes, 0)?;
        let rows = (0..bytes.len() / OffsetRow::BYTES)
            .filter_map(|number| OffsetRow::read(&bytes, number));
        let used = rows
            .enumerate()
            .filter(|(number, row)| *number == 0 || row.position > 0);
        Ok(used.map(|(_, row)| row).collect())
    }

    /// Starts at the last intact indexed entry below `from_offset`.
    fn first_step(&self, window: &mut Window<'_>) -> io::Result<Walk> {
        let (base, upper) = (self.offsets.start, self.offsets.end);
        let detected = detect_bounds(window, base, upper, &self.rows)?;
        let bounds = detected.unwrap_or(Bounds {
            base,
            upper,
            layout: Layout::V2,
        });
        Walk::before(bounds, window, &self.rows, self.from_offset)
    }

    fn advance(&mut self, window: &mut Window<'_>, bytes: u64) -> io::Result<u64> {
        let Some(walk) = &mut self.walk else {
            return Ok(0);
        };
        let mut verifier = Verifier::new(walk.layout(), Depth::Epochs(&self.epochs));
        let start = walk.position();
        while !self.is_done && (walk.position() - start < bytes || walk.position() == self.size) {
            match walk.step(window, &self.rows)? {
                Step::Entry { position, head } => {
                    if let Verdict::Batch(batch) = verifier.check(window, position, &head)?
                        && batch.corrected_epoch.is_some()
                    {
                        let offset = batch.head.base_offset;
                        self.findings.push((position, offset..offset));
                    }
                }
                Step::Damage(bad) if bad.offset < bad.next_offset => {
                    self.findings
                        .push((bad.position, bad.offset..bad.next_offset));
                }
                Step::Damage(_) => {}
                Step::End => {
                    let missing = walk.expected()..self.offsets.end;
                    if self.must_be_complete && !missing.is_empty() {
                        self.findings.push((self.size, missing));
                    }
                    self.is_done = true;
                }
            }
        }
        Ok(walk.position() - start)
    }
}

impl<F: Fs> Log<F> {
    /// The first offset of each damaged stretch that startup, a reader or a check has met.
    pub(crate) fn damaged_offsets(&self) -> impl Iterator<Item = i64> {
        let first_base = self.segments.first_base();
        self.health
            .damaged_offsets()
            .filter(move |offset| *offset >= first_base)
    }
}
