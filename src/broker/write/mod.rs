//! From an append to its durability point.

#![forbid(unsafe_code)]

mod age;
pub(super) mod append;
pub(super) mod batches;
pub(super) mod durability;
mod flush;
mod full_disk;
pub(super) mod journal;
pub(super) mod ownership;
pub(super) mod route;
pub(super) mod space;
pub(super) mod state_log;
pub(super) mod sync_rounds;
