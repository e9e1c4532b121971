//! A hash of all changes and syncs that this thread has made to files in memory, in their order.
//!
//! The simulation compares it between commits (`sim/hashes.rs`). Only unit tests compute it.

#![forbid(unsafe_code)]

use std::cell::Cell;
use std::hash::{DefaultHasher, Hash, Hasher};

thread_local! {
    static HASH: Cell<u64> = const { Cell::new(0) };
}

/// Adds an operation with its arguments.
pub(crate) fn record(change: impl Hash) {
    if cfg!(test) {
        let mut hasher = DefaultHasher::new();
        (HASH.get(), change).hash(&mut hasher);
        HASH.set(hasher.finish());
    }
}

/// Returns the hash, and begins a new one.
#[cfg(test)]
pub(crate) fn take() -> u64 {
    HASH.take()
}
