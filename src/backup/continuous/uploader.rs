//! Uploads blocks. Those of a point go first, and background work uses the rest of the link.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::blocks::{BLOCK_BYTES, Block, Sha256, ZSTD_LEVEL, to_usize};
use super::parallel::{self, REQUESTS, lock};
use crate::backup::activity;
use crate::backup::objects::ObjectStore;

/// The largest block of a background upload, and all that is in flight on a slow link.
pub(super) const BACKGROUND_BYTES: u64 = BLOCK_BYTES / 8;

/// Each thread also holds the compressed form of its block.
const IN_FLIGHT_BYTES_MAX: u64 = 3 * BLOCK_BYTES;

/// Background uploads grow while a batch takes less than this, and shrink above twice as much.
const BATCH_TIME: Duration = Duration::from_millis(250);

/// If points leave no pause, background work still sends one batch at this interval.
const YIELD_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Clone, Copy)]
pub(super) enum Priority<'a> {
    Point,
    /// The flag cancels the work.
    Background(&'a AtomicBool),
}

impl Priority<'_> {
    pub(super) fn block_bytes(self) -> u64 {
        match self {
            Self::Point => BLOCK_BYTES,
            Self::Background(_) => BACKGROUND_BYTES,
        }
    }
}

pub(super) struct Uploader {
    pub(super) store: Arc<dyn ObjectStore>,
    /// Blocks that the next point need not upload, such as those of a failed attempt.
    present: Mutex<HashSet<Sha256>>,
    /// The hash prefixes of the uploads for this copy and the previous one. Pruning spares them,
    /// because it may have chosen a block before the same content was uploaded again.
    protected: Mutex<(HashSet<u64>, HashSet<u64>)>,
    is_storing_point: AtomicBool,
    /// The size of a background batch. The lock is held while one is in flight.
    batch_bytes: Mutex<u64>,
}

impl Uploader {
    pub(super) fn new(store: Arc<dyn ObjectStore>) -> Self {
        Self {
            store,
            present: Mutex::default(),
            protected: Mutex::default(),
            is_storing_point: AtomicBool::new(false),
            batch_bytes: Mutex::new(BACKGROUND_BYTES),
        }
    }

    pub(super) fn set_present(&self, blocks: HashSet<Sha256>) {
        *lock(&self.present) = blocks;
    }

    pub(super) fn set_storing_point(&self, is_storing: bool) {
        self.is_storing_point.store(is_storing, Ordering::Relaxed);
    }

    /// Ends the protection of the uploads for the last copy but one.
    pub(super) fn begin_copy(&self) {
        let (current, previous) = &mut *lock(&self.protected);
        *previous = std::mem::take(current);
    }

    pub(super) fn has(&self, block: Block) -> bool {
        lock(&self.present).contains(&block.hash)
    }

    pub(super) fn put(&self, content: impl AsRef<[u8]>) -> io::Result<Block> {
        activity::note();
        let block = Block::of(content.as_ref());
        lock(&self.protected).0.insert(block.hash.prefix());
        if !self.has(block) {
            let object = zstd::bulk::compress(content.as_ref(), ZSTD_LEVEL)?;
            drop(content);
            self.store.put(&block.hash.block_key(), &object)?;
            lock(&self.present).insert(block.hash);
        }
        Ok(block)
    }

    /// Deletes the blocks that are not protected. No upload begins meanwhile.
    pub(super) fn delete(&self, mut hashes: Vec<Sha256>) -> io::Result<()> {
        let protected = lock(&self.protected);
        let (current, previous) = &*protected;
        hashes
            .retain(|hash| !current.contains(&hash.prefix()) && !previous.contains(&hash.prefix()));
        parallel::map(&hashes, REQUESTS, |hash| {
            // A request that fails may still have its effect.
            lock(&self.present).remove(hash);
            self.store.delete(&hash.block_key())
        })
        .map(drop)
    }

    /// Calls `upload` with each index of `sizes`, as many at once as the priority allows.
    pub(super) fn schedule(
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
