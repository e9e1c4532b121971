//! The state of the backup that decides how long a shutdown waits for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

static LATEST: Mutex<Option<Instant>> = Mutex::new(None);
static IS_FIRST_COPY: AtomicBool = AtomicBool::new(false);

/// Records progress, such as bytes that were sent, received or read from the disk.
pub(crate) fn note() {
    *LATEST.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
}

/// The time since any thread of this process has called [`note`].
pub(crate) fn idle_time() -> Duration {
    let latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner);
    latest.map(|time| time.elapsed()).unwrap_or_default()
}

pub(super) fn set_first_copy(is_first: bool) {
    IS_FIRST_COPY.store(is_first, Ordering::Relaxed);
}

/// Whether the store is known to hold no readable point of this data directory.
pub(crate) fn is_first_copy() -> bool {
    IS_FIRST_COPY.load(Ordering::Relaxed)
}
