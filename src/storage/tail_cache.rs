//! The most recently written bytes of logs that have live readers, so that those readers need no file access.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::segment::window::MemoryRange;

/// The memory of all tails together.
const TOTAL_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The memory of one tail. Larger ranges are cheaper with `sendfile`.
const TAIL_BYTES_MAX: usize = 128 * 1024;

#[derive(Debug, Default)]
struct Tail {
    /// The base offset of the segment.
    base: i64,
    range: Rc<MemoryRange>,
}

/// The cached tails, by log id.
#[derive(Debug, Default)]
pub(super) struct TailCache {
    tails: RefCell<BTreeMap<u64, Tail>>,
    bytes: Cell<usize>,
}

impl TailCache {
    /// Caches the log's future writes.
    pub(super) fn enable(&self, log: u64) {
        self.tails.borrow_mut().entry(log).or_default();
    }

    pub(super) fn remove(&self, log: u64) {
        if let Some(tail) = self.tails.borrow_mut().remove(&log) {
            self.bytes
                .set(self.bytes.get() - tail.range.bytes.capacity());
        }
    }

    /// The cached part of the log's active segment.
    pub(super) fn get(&self, log: u64, base: i64) -> Option<Rc<MemoryRange>> {
        let tails = self.tails.borrow();
        let tail = tails.get(&log).filter(|tail| tail.base == base)?;
        Some(Rc::clone(&tail.range))
    }

    /// Records a successful write at `position` of segment `base`.
    pub(super) fn append(&self, log: u64, base: i64, position: u64, written: &[u8]) {
        let mut tails = self.tails.borrow_mut();
        let share = (TOTAL_BYTES_MAX / tails.len().max(1)).min(TAIL_BYTES_MAX);
        let Some(tail) = tails.get_mut(&log) else {
            return;
        };
        let others = self.bytes.get() - tail.range.bytes.capacity();
        let range = Rc::make_mut(&mut tail.range);
        // After a roll, a truncation or an uncached write, the old bytes do not precede the new ones.
        if tail.base != base || range.position + range.bytes.len() as u64 != position {
            range.bytes.clear();
            (tail.base, range.position) = (base, position);
        }
        if written.len() <= share / 2 {
            if range.bytes.len() + written.len() > share {
                let dropped = range.bytes.len() - share / 2;
                range.bytes.drain(..dropped);
                range.position += dropped as u64;
            }
            let capacity = (range.bytes.len() + written.len()).next_power_of_two();
            range
                .bytes
                .reserve_exact(capacity.min(share) - range.bytes.len());
            range.bytes.extend_from_slice(written);
        }
        self.bytes.set(others + range.bytes.capacity());
        if self.bytes.get() > TOTAL_BYTES_MAX {
            // Some tails grew while shares were larger. Logs that still have readers are enabled again.
            tails.clear();
            self.bytes.set(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::ReadAt;

    #[test]
    fn a_write_that_does_not_continue_the_tail_replaces_it() {
        let cache = TailCache::default();
        let read =
            |base, position, len| Some(cache.get(1, base)?.as_slice(position, len)?.to_vec());
        cache.enable(1);
        cache.append(1, 0, 10, b"ab");
        cache.append(1, 0, 12, b"cd");
        assert_eq!(read(0, 11, 3), Some(b"bcd".to_vec()));
        cache.append(1, 0, 12, b"x");
        assert_eq!(read(0, 12, 1), Some(b"x".to_vec()));
        assert_eq!(read(0, 12, 2), None, "truncated");
        cache.append(1, 7, 13, b"y");
        assert_eq!((read(0, 12, 1), read(7, 12, 1)), (None, None), "rolled");
    }

    #[test]
    fn the_cache_stays_within_its_limit() {
        let cache = TailCache::default();
        for log in 0..400 {
            for write in 0..20 {
                cache.enable(log);
                cache.append(log, 0, write * 8000, &[0; 8000]);
            }
            let tails = cache.tails.borrow();
            let bytes: usize = tails.values().map(|tail| tail.range.bytes.capacity()).sum();
            assert!(bytes <= TOTAL_BYTES_MAX, "{bytes}");
        }
    }
}
