//! From an append to its durability point.

pub(super) mod append;
pub(super) mod batches;
pub(super) mod deferred;
pub(super) mod durability;
mod flush;
pub(super) mod journal;
mod message_sets;
mod parallel;
pub(super) mod record_check;
mod reopen;
pub(super) mod route;
pub(super) mod state_log;
pub(super) mod sync_rounds;
mod sync_times;
