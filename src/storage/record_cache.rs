//! Decoded records that their readers will come back for.
//!
//! A batch is checked and decompressed as a whole, but most readers take a few records at a time,
//! from many partitions in turn. This cache keeps the batches in which readers have stopped, and
//! the records that were read ahead for queues.
//!
//! - It uses only the memory that connections leave free ([`RecordCache::trim`]), but always has
//!   room for one entry.
//! - An entry is dropped when a reader moves past it, or when nobody has used it for a while.
//! - A scan leaves the batches that it has passed only in a part of the cache
//!   ([`RecordCache::release`]).
//! - Entries are never compared with the files. A log must call [`RecordCache::forget_log`] before
//!   it removes or replaces records.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crate::format::StoredRecords;
use crate::format::batch::BatchHead;
use crate::format::compression::Codec;
use crate::record::{Isolation, Records};

/// A smaller batch is decoded again, which costs about as much as its lookup.
const BATCH_BYTES_MIN: usize = if cfg!(test) { 256 } else { 4096 };

/// A batch whose decoded records take more memory is cached in parts of this size.
const ENTRY_BYTES_MAX: usize = if cfg!(test) { 64 << 10 } else { 32 << 20 };

/// The limit for a user of the library, who has no event loop that sets one.
const DEFAULT_BYTES_MAX: usize = 32 << 20;

/// The memory of an entry beside its records, including its part of a tree node.
const ENTRY_OVERHEAD_BYTES: usize = 320;

/// A batch that a scan has passed stays only while the cache is below its limit divided by this.
const PASSED_SHARE: usize = 4;

/// An entry that is not used between two sweeps is dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// All records within `offsets`.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub(crate) offsets: Range<i64>,
    pub(crate) records: Rc<Records>,
    /// If they are of one batch: the base offset of its segment, and its header.
    pub(super) batch: Option<(i64, BatchHead)>,
}

impl Decoded {
    /// The result of a read.
    pub(crate) fn new(offsets: Range<i64>, records: Records) -> Self {
        Self {
            offsets,
            records: Rc::new(records),
            batch: None,
        }
    }

    /// Copies the records of an intact batch whose reader has stopped at `next_offset`. `None` if
    /// the batch is too small to be worth it.
    pub(super) fn of_batch(
        segment: i64,
        head: BatchHead,
        all: StoredRecords<'_>,
        next_offset: i64,
    ) -> Option<Self> {
        if head.attributes.codec() == Ok(Codec::None) && (head.length as usize) < BATCH_BYTES_MIN {
            return None;
        }
        let count = usize::try_from(head.count).ok()?;
        let payload = all.clone().map(|it| it.record.payload_bytes()).sum();
        let mut offsets = head.base_offset..head.last_offset().saturating_add(1);
        let mut records = Records::new();
        match Records::memory_for(count, payload) {
            ..BATCH_BYTES_MIN => return None,
            BATCH_BYTES_MIN..=ENTRY_BYTES_MAX => records.reserve(count, payload),
            _ => offsets.start = offsets.start.max(next_offset),
        }
        let first = offsets.start;
        for stored in all.filter(|stored| stored.offset >= first) {
            if Records::memory_for(records.len(), records.payload_bytes()) > ENTRY_BYTES_MAX {
                offsets.end = stored.offset;
                break;
            }
            records.push(&stored);
        }
        Some(Self {
            offsets,
            records: Rc::new(records),
            batch: Some((segment, head)),
        })
    }

    fn memory_bytes(&self) -> usize {
        ENTRY_OVERHEAD_BYTES + self.records.memory_bytes()
    }
}

/// What an entry holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A batch, which may be aborted.
    Batch,
    /// The result of a read at that isolation level.
    Committed,
    Uncommitted,
}

impl From<Isolation> for Kind {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::Committed => Self::Committed,
            Isolation::Uncommitted => Self::Uncommitted,
        }
    }
}

/// The log's id, the kind, and the first offset.
type Key = (u64, Kind, i64);

#[derive(Debug)]
struct Entry {
    decoded: Rc<Decoded>,
    /// Since the last sweep.
    is_used: Cell<bool>,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct RecordCache {
    entries: RefCell<BTreeMap<Key, Entry>>,
    bytes: Cell<usize>,
    bytes_max: Cell<usize>,
    sweep_at: Cell<Option<Duration>>,
}

impl Default for RecordCache {
    fn default() -> Self {
        Self {
            entries: RefCell::default(),
            bytes: Cell::new(0),
            bytes_max: Cell::new(DEFAULT_BYTES_MAX),
            sweep_at: Cell::new(None),
        }
    }
}

impl RecordCache {
    /// The entry that has this offset.
    #[inline]
    pub(super) fn get(&self, log: u64, kind: Kind, offset: i64) -> Option<Rc<Decoded>> {
        if self.bytes.get() == 0 {
            return None;
        }
        let entries = self.entries.borrow();
        let (key, entry) = entries.range(..=(log, kind, offset)).next_back()?;
        if (key.0, key.1) != (log, kind) || offset >= entry.decoded.offsets.end {
            return None;
        }
        entry.is_used.set(true);
        Some(Rc::clone(&entry.decoded))
    }

    /// Adds an entry, and drops the one just before it, which its reader has probably left.
    pub(super) fn insert(&self, log: u64, kind: Kind, decoded: Rc<Decoded>) {
        let start = decoded.offsets.start;
        if let Some(previous) = self.get(log, kind, start - 1) {
            self.remove(log, kind, previous.offsets.start);
        }
        self.remove(log, kind, start);
        let (key, bytes) = ((log, kind, start), decoded.memory_bytes());
        while self.bytes.get() + bytes > self.bytes_max.get() && self.evict_before(key) {}
        self.bytes.update(|total| total + bytes);
        let is_used = Cell::new(true);
        let mut entries = self.entries.borrow_mut();
        entries.insert(key, Entry { decoded, is_used });
    }

    /// Drops the entry that begins at `start`, if there is one.
    pub(super) fn remove(&self, log: u64, kind: Kind, start: i64) {
        if let Some(entry) = self.entries.borrow_mut().remove(&(log, kind, start)) {
            let bytes = entry.decoded.memory_bytes();
            self.bytes.update(|total| total - bytes);
        }
    }

    /// Drops a batch that a scan has passed, unless the cache is nearly empty. Only a repetition of
    /// the scan would use it.
    pub(super) fn release(&self, log: u64, start: i64) {
        if self.bytes.get() > self.bytes_max.get() / PASSED_SHARE {
            self.remove(log, Kind::Batch, start);
        }
    }

    /// Drops the entry that precedes `key`, or else the last one. Returns false if there is none.
    ///
    /// Readers visit partitions in turn, so the least recently used entry is the one that they need
    /// next, and evicting it would turn every read into a miss.
    fn evict_before(&self, key: Key) -> bool {
        let entries = self.entries.borrow();
        let victim = entries.range(..key).next_back();
        let victim = victim.or_else(|| entries.last_key_value()).map(|it| *it.0);
        drop(entries);
        victim
            .map(|(log, kind, start)| self.remove(log, kind, start))
            .is_some()
    }

    /// Drops all entries of a log.
    pub(super) fn forget_log(&self, log: u64) {
        let keys = (log, Kind::Batch, i64::MIN)..=(log, Kind::Uncommitted, i64::MAX);
        let keys: Vec<Key> = self.entries.borrow().range(keys).map(|it| *it.0).collect();
        for (log, kind, start) in keys {
            self.remove(log, kind, start);
        }
    }

    /// Sets the limit, and drops the entries that exceed it or are no longer used.
    #[inline]
    pub(crate) fn trim(&self, bytes_max: usize, mono: Duration) {
        self.bytes_max.set(bytes_max);
        let is_due = self.sweep_at.get().is_none_or(|due| due <= mono);
        if self.bytes.get() == 0 {
            self.sweep_at.set(None);
        } else if is_due || self.bytes.get() > bytes_max {
            self.shrink(is_due, mono);
        }
    }

    #[cold]
    fn shrink(&self, is_sweep_due: bool, mono: Duration) {
        let mut entries = self.entries.borrow_mut();
        let release = |entry: &Entry| {
            self.bytes
                .update(|total| total - entry.decoded.memory_bytes());
        };
        if is_sweep_due {
            let idle = entries.extract_if(.., |_, entry| !entry.is_used.take());
            idle.for_each(|(_, entry)| release(&entry));
            let next = (!entries.is_empty()).then_some(mono + SWEEP_INTERVAL);
            self.sweep_at.set(next);
        }
        while self.bytes.get() > self.bytes_max.get()
            && entries.len() > 1
            && let Some((_, entry)) = entries.pop_last()
        {
            release(&entry);
        }
    }

    /// The memory of all entries.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// When [`Self::trim`] must be called at the latest.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.sweep_at.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads offset 0 of a log, and caches it after a miss. Returns whether it was a hit.
    fn read(cache: &RecordCache, log: u64) -> bool {
        let is_hit = cache.get(log, Kind::Batch, 0).is_some();
        if !is_hit {
            let decoded = Decoded::new(0..10, Records::new());
            cache.insert(log, Kind::Batch, Rc::new(decoded));
        }
        is_hit
    }

    #[test]
    fn most_reads_hit_if_the_partitions_just_exceed_the_limit() {
        let (cache, limit) = (RecordCache::default(), 10 * ENTRY_OVERHEAD_BYTES);
        cache.trim(limit, Duration::ZERO);
        let hits = (0..110).filter(|turn| read(&cache, turn % 11)).count();
        assert!(hits > 80, "{hits}");
        assert_eq!(cache.bytes.get(), limit);
        cache.trim(0, Duration::ZERO);
        assert_eq!(cache.bytes.get(), ENTRY_OVERHEAD_BYTES, "one entry stays");
    }

    #[test]
    fn an_unused_entry_is_dropped_by_the_next_sweep() {
        let cache = RecordCache::default();
        assert!(!read(&cache, 1) && !read(&cache, 2));
        cache.trim(usize::MAX, Duration::ZERO);
        assert_eq!(cache.deadline(), Some(SWEEP_INTERVAL));
        assert!(read(&cache, 2));
        cache.trim(usize::MAX, SWEEP_INTERVAL);
        assert_eq!(cache.bytes.get(), ENTRY_OVERHEAD_BYTES);
        cache.trim(usize::MAX, 2 * SWEEP_INTERVAL);
        assert_eq!((cache.bytes.get(), cache.deadline()), (0, None));
    }
}
