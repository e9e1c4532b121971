//! Uploads blocks. Those of a point go first, and background work uses the rest of the link.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::backup::activity;
use crate::backup::continuous::format::blocks::{BLOCK_BYTES, Block, Sha256, ZSTD_LEVEL, to_usize};
use crate::backup::continuous::parallel::{self, REQUESTS, lock};
use crate::backup::objects::ObjectStore;

/// The largest block of a background upload, and all that is in flight on a slow link.
pub(crate) const BACKGROUND_BYTES: u64 = BLOCK_BYTES / 8;

/// Each thread also holds the compressed form of its block.
const IN_FLIGHT_BYTES_MAX: u64 = 3 * BLOCK_BYTES;

/// Background uploads grow while a batch takes less than this, and shrink above twice as much.
const BATCH_TIME: Duration = Duration::from_millis(250);

/// If points leave no pause, background work still sends one batch at this interval.
const YIELD_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Clone, Copy)]
pub(crate) enum Priority<'a> {
    Point,
    /// The flag cancels the work.
    Background(&'a AtomicBool),
}

impl Priority<'_> {
    pub(crate) fn block_bytes(self) -> u64 {
        match self {
            Self::Point => BLOCK_BYTES,
            Self::Background(_) => BACKGROUND_BYTES,
        }
    }
}

/// The uploads for this copy and the previous one. Pruning spares them, because it may have chosen
/// a block before the same content was uploaded again.
#[derive(Default)]
struct Protected {
    /// The number of each block's latest upload, by the prefix of its hash.
    uploads: HashMap<u64, u64>,
    next_number: u64,
    first_of_copy: u64,
}

pub(crate) struct Uploader {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// Blocks that the next point need not upload, such as those of a failed attempt.
    present: Mutex<HashSet<Sha256>>,
    protected: Mutex<Protected>,
    is_storing_point: AtomicBool,
    /// The size of a background batch. The lock is held while one is in flight.
    batch_bytes: Mutex<u64>,
}

impl Uploader {
    pub(crate) fn new(store: Arc<dyn ObjectStore>) -> Self {
        Self {
            store,
            present: Mutex::default(),
            protected: Mutex::default(),
            is_storing_point: AtomicBool::new(false),
            batch_bytes: Mutex::new(BACKGROUND_BYTES),
        }
    }

    pub(crate) fn set_present(&self, blocks: HashSet<Sha256>) {
        *lock(&self.present) = blocks;
    }

    pub(crate) fn set_storing_point(&self, is_storing: bool) {
        self.is_storing_point.store(is_storing, Ordering::Relaxed);
    }

    /// Ends the protection of the uploads for the last copy but one.
    pub(crate) fn begin_copy(&self) {
        let mut protected = lock(&self.protected);
        let first = protected.first_of_copy;
        protected.uploads.retain(|_, number| *number >= first);
        protected.first_of_copy = protected.next_number;
    }

    /// The number that the next upload gets. One that the store does not need counts too.
    pub(crate) fn next_number(&self) -> u64 {
        lock(&self.protected).next_number
    }

    /// Ends the protection of blocks that were unused before the upload with this number, unless
    /// they have been uploaded since.
    pub(crate) fn release(&self, unused: &[Sha256], number: u64) {
        let uploads = &mut lock(&self.protected).uploads;
        for prefix in unused.iter().map(|hash| hash.prefix()) {
            if uploads.get(&prefix).is_some_and(|&latest| latest < number) {
                uploads.remove(&prefix);
            }
        }
    }

    fn protect(&self, hash: Sha256) {
        let mut protected = lock(&self.protected);
        let number = protected.next_number;
        protected.uploads.insert(hash.prefix(), number);
        protected.next_number += 1;
    }

    pub(crate) fn has(&self, block: Block) -> bool {
        lock(&self.present).contains(&block.hash)
    }

    pub(crate) fn put(&self, content: impl AsRef<[u8]>) -> io::Result<Block> {
        activity::note();
        let block = Block::of(content.as_ref());
        self.protect(block.hash);
        if !self.has(block) {
            let object = zstd::bulk::compress(content.as_ref(), ZSTD_LEVEL)?;
            drop(content);
            self.store.put(&block.hash.block_key(), &object)?;
            lock(&self.present).insert(block.hash);
        }
        Ok(block)
    }

    /// Deletes the blocks that are not protected. No upload begins meanwhile.
    pub(crate) fn delete(&self, mut hashes: Vec<Sha256>) -> io::Result<()> {
        let protected = lock(&self.protected);
        hashes.retain(|hash| !protected.uploads.contains_key(&hash.prefix()));
        parallel::map(&hashes, REQUESTS, |hash| {
            // A request that fails may still have its effect.
            lock(&self.present).remove(hash);
            self.store.delete(&hash.block_key())
        })
        .map(drop)
    }

    /// Calls `upload` with each index of `sizes`, as many at once as the priority allows.
    pub(crate) fn schedule(
        &self,
        sizes: &[u64],
        priority: Priority<'_>,
        upload: &(dyn Fn(usize) -> io::Result<()> + Sync),
    ) -> io::Result<()> {
        let Priority::Background(is_cancelled) = priority else {
            let largest = sizes.iter().copied().fold(1, u64::max);
            let threads = to_usize(IN_FLIGHT_BYTES_MAX / largest).min(REQUESTS);
            return parallel::run(sizes.len(), threads, upload);
        };
        let mut first = 0;
        while first < sizes.len() {
            // Gives other background work its turn at the lock.
            thread::sleep(Duration::from_millis(1));
            let mut limit = lock(&self.batch_bytes);
            self.yield_to_point(is_cancelled)?;
            let mut bytes = 0;
            let fitting = sizes.iter().skip(first).take_while(|&size| {
                bytes += size;
                bytes <= *limit
            });
            let (count, started) = (fitting.count().max(1), Instant::now());
            parallel::run(count, REQUESTS, &|index| upload(first + index))?;
            if started.elapsed() > 2 * BATCH_TIME {
                *limit = BACKGROUND_BYTES.max(*limit / 2);
            } else if started.elapsed() < BATCH_TIME && bytes > *limit {
                *limit = BLOCK_BYTES.min(*limit * 2);
            }
            first += count;
        }
        Ok(())
    }

    fn yield_to_point(&self, is_cancelled: &AtomicBool) -> io::Result<()> {
        let deadline = Instant::now() + YIELD_MAX;
        while self.is_storing_point.load(Ordering::Relaxed) && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        if is_cancelled.load(Ordering::Relaxed) {
            return Err(io::Error::other("the upload was cancelled"));
        }
        Ok(())
    }
}
