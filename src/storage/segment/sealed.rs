//! The files of a sealed segment, opened on first use and kept while few others were used since.
//!
//! A broker with 20,000 segments must not need 20,000 descriptors and 40,000 mappings: the [`Handles`] cache, shared by all logs
//! of a broker, holds a bounded number. An entry that falls out while a reader holds it stays open until that reader is done.

#![forbid(unsafe_code)]

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::rc::Rc;

use crate::format::Layout;
use crate::fs::{Fs, OpenMode, is_no_file};

use super::SealedName;
use super::index_rows;
use super::offset_index::{OffsetIndex, OffsetRow};
use super::open_files::Spare;
use super::sparse_index::SparseIndex;
use super::time_index::TimeIndex;
use super::walk::{Bounds, detect_bounds};
use super::window::Window;
use crate::storage::names::segment_file;

/// How many sealed segments are open at once, at the most, when nobody reads them.
pub(in crate::storage) const OPEN_SEALED_MAX: usize = 128;

/// Bytes that checks of a sealed segment read at once.
const CHECK_CHUNK_BYTES: usize = 8 * 1024;

/// A sealed segment, open.
#[derive(Debug)]
pub(in crate::storage) struct SealedFiles<F: Fs> {
    pub(in crate::storage) log: Rc<F::File>,
    pub(in crate::storage) index: OffsetIndex<F>,
    pub(in crate::storage) time: TimeIndex<F>,
    pub(in crate::storage) layout: Layout,
}

/// The three files of a segment as they were opened; each index beside whether its size is odd.
type Opened<F> = (
    <F as Fs>::File,
    (OffsetIndex<F>, bool),
    (TimeIndex<F>, bool),
);

impl<F: Fs> SealedFiles<F> {
    /// Opens the files and checks the indexes: all of their rows, few records, and the checksum of the time index if it is known. An index that does not pass is rebuilt from the log first. Where that fails (on a full disk, say) lookups scan: an index makes answers fast, it is not needed for them.
    pub(in crate::storage) fn open(
        fs: &F,
        name: &SealedName<'_>,
        checksum: Option<u32>,
    ) -> io::Result<Self> {
        if let Some(files) = Self::open_checked(fs, name)?
            && checksum.is_none_or(|checksum| checksum == files.time.checksum())
        {
            return Ok(files);
        }
        Self::rebuild(fs, name).or_else(|error| {
            let path = segment_file(name.dir, name.base, "log");
            log::error!(
                "indexes of {} cannot be rebuilt, lookups scan: {error}",
                path.display()
            );
            Self::without_indexes(fs, name)
        })
    }

    fn without_indexes(fs: &F, name: &SealedName<'_>) -> io::Result<Self> {
        let path = |suffix| segment_file(name.dir, name.base, suffix);
        let log = fs.open(&path("log"), OpenMode::Read)?;
        let index = (SparseIndex::empty(&path("index")), false);
        let layout = Self::layout(&log, name, &index)?.unwrap_or(Layout::V2);
        let time = SparseIndex::empty(&path("timeindex"));
        Ok(Self {
            log: Rc::new(log),
            index: index.0,
            time,
            layout,
        })
    }

    /// Rebuilds both indexes from the log, and opens the files.
    pub(in crate::storage) fn rebuild(fs: &F, name: &SealedName<'_>) -> io::Result<Self> {
        let path = segment_file(name.dir, name.base, "log");
        log::warn!(
            "indexes of {} are missing or wrong: rebuilding them",
            path.display()
        );
        index_rows::sealed_indexes(fs, name)?;
        Self::trusted(name, Self::open_files(fs, name, "")?)
    }

    /// Opens the files of a segment that compaction has just written, and that have no other names yet.
    pub(in crate::storage) fn open_cleaned(fs: &F, name: &SealedName<'_>) -> io::Result<Self> {
        Self::trusted(name, Self::open_files(fs, name, ".cleaned")?)
    }

    /// Files that we have written ourselves.
    fn trusted(name: &SealedName<'_>, (log, index, time): Opened<F>) -> io::Result<Self> {
        let layout = Self::layout(&log, name, &index)?.unwrap_or(Layout::V2);
        Ok(Self {
            log: Rc::new(log),
            index: index.0,
            time: time.0,
            layout,
        })
    }

    fn layout(
        log: &F::File,
        name: &SealedName<'_>,
        index: &(OffsetIndex<F>, bool),
    ) -> io::Result<Option<Layout>> {
        let mut window = Window::new(log, name.size, CHECK_CHUNK_BYTES, Vec::new());
        let bounds = detect_bounds(&mut window, name.base, name.upper, &index.0)?;
        Ok(bounds.map(|bounds| bounds.layout))
    }

    /// Opens files whose names end with `end`.
    fn open_files(fs: &F, name: &SealedName<'_>, end: &str) -> io::Result<Opened<F>> {
        let path = |suffix| segment_file(name.dir, name.base, &format!("{suffix}{end}"));
        let log = fs.open(&path("log"), OpenMode::Read)?;
        let index = SparseIndex::open_sealed(fs, &path("index"))?;
        let time = SparseIndex::open_sealed(fs, &path("timeindex"))?;
        Ok((log, index, time))
    }

    /// The files, or `None` where an index is missing or does not pass.
    pub(in crate::storage) fn open_checked(
        fs: &F,
        name: &SealedName<'_>,
    ) -> io::Result<Option<Self>> {
        let (log, index, time) = match Self::open_files(fs, name, "") {
            Ok(files) => files,
            Err(error) if is_no_file(&error) => return Ok(None),
            Err(error) => return Err(error),
        };
        let layout = Self::layout(&log, name, &index)?;
        let has_rows = index.0.len() + time.0.len() > 0;
        let files = |layout| Self {
            log: Rc::new(log),
            index: index.0,
            time: time.0,
            layout,
        };
        if index.1 || time.1 {
            return Ok(None);
        }
        let Some(layout) = layout else {
            // No entry at all: there can be no row. Or none that is good: the rows have nothing to say.
            return Ok((name.size > 0 || !has_rows).then(|| files(Layout::V2)));
        };
        let files = files(layout);
        Ok(files.passes(name)?.then_some(files))
    }

    fn passes(&self, name: &SealedName<'_>) -> io::Result<bool> {
        let bounds = Bounds {
            base: name.base,
            upper: name.upper,
            layout: self.layout,
        };
        let mut window = Window::new(&*self.log, name.size, CHECK_CHUNK_BYTES, Vec::new());
        let Some(last) = self.index.last() else {
            return Ok(false);
        };
        // All of them: a lookup reads around a row that is out of its place, and nobody would mend it.
        let rises = self.index.rising_rows() == self.index.len();
        if !rises || !bounds.is_met(&mut window, last, name.base)? {
            return Ok(false);
        }
        self.time_passes(&bounds, last, &mut window)
    }

    /// Checks the time index against the log: its last row is the record it names, and nothing from the last offset row on is later than it.
    fn time_passes(
        &self,
        bounds: &Bounds,
        last_row: OffsetRow,
        window: &mut Window<'_>,
    ) -> io::Result<bool> {
        let (Some(first), Some(last)) = (self.time.get(0), self.time.last()) else {
            return Ok(false);
        };
        // All of them: a row out of its place would lead a lookup astray, and nothing that it meets would show it.
        if self.time.rising_rows() < self.time.len() || !last.may_follow(&first) && last != first {
            return Ok(false);
        }
        let (below, _) = self
            .index
            .partition_point(|row| row.relative < last.relative);
        let from = below
            .checked_sub(1)
            .and_then(|number| self.index.get(number));
        let mut is_named = false;
        for (start, is_tail) in [
            (from.map_or(0, |row| row.position), false),
            (last_row.position, true),
        ] {
            let mut position = u64::from(start);
            let mut at_least = bounds.base;
            // Damage ends the look: what lies behind it cannot speak against the row.
            while let Ok(head) = bounds.good_head(window, position, at_least)? {
                let relative = head.last_offset - bounds.base;
                if head.max_timestamp > last.timestamp {
                    return Ok(false);
                }
                is_named |=
                    relative == i64::from(last.relative) && head.max_timestamp == last.timestamp;
                position += u64::from(head.length);
                at_least = head.last_offset + 1;
                if position >= window.limit() || (!is_tail && relative >= i64::from(last.relative))
                {
                    break;
                }
            }
        }
        Ok(is_named)
    }
}

#[derive(Debug)]
struct Held<F: Fs> {
    files: Rc<SealedFiles<F>>,
    used: u64,
}

/// The sealed segments that are open, of all logs of a broker, least recently used out first.
#[derive(Debug)]
pub(in crate::storage) struct Handles<F: Fs> {
    held: RefCell<HashMap<(u64, i64), Held<F>>>,
    uses: RefCell<u64>,
}

impl<F: Fs> Handles<F> {
    pub(in crate::storage) fn new() -> Self {
        Self {
            held: RefCell::new(HashMap::new()),
            uses: RefCell::new(0),
        }
    }

    /// The files of segment `base` of log `log`; `open` is called where they are not held.
    pub(in crate::storage) fn get(
        &self,
        log: u64,
        base: i64,
        open: impl FnOnce() -> io::Result<SealedFiles<F>>,
    ) -> io::Result<Rc<SealedFiles<F>>> {
        let use_number = self.uses.replace_with(|uses| *uses + 1);
        if let Some(held) = self.held.borrow_mut().get_mut(&(log, base)) {
            held.used = use_number;
            return Ok(Rc::clone(&held.files));
        }
        let files = Rc::new(open()?);
        let mut held = self.held.borrow_mut();
        if held.len() >= OPEN_SEALED_MAX {
            let oldest = held
                .iter()
                .min_by_key(|(_, held)| held.used)
                .map(|(key, _)| *key);
            oldest.and_then(|key| held.remove(&key));
        }
        held.insert(
            (log, base),
            Held {
                files: Rc::clone(&files),
                used: use_number,
            },
        );
        Ok(files)
    }

    /// Forgets one segment of a log.
    pub(in crate::storage) fn forget(&self, log: u64, base: i64) {
        self.held.borrow_mut().remove(&(log, base));
    }

    /// Forgets every segment of a log.
    pub(in crate::storage) fn forget_log(&self, log: u64) {
        self.held.borrow_mut().retain(|(of, _), _| *of != log);
    }
}

impl<F: Fs> Spare for Handles<F> {
    fn let_go(&self) -> bool {
        !std::mem::take(&mut *self.held.borrow_mut()).is_empty()
    }
}
