//! The requests of readers, and how they wait for records.

pub(super) mod batch_fetch;
pub(super) mod batches;
pub(super) mod browse;
pub(super) mod jumps;

pub(super) mod reader;
mod replay;
pub(super) mod requests;
pub(super) mod state;
pub(super) mod tail;
mod tail_requests;
pub(super) mod waiters;
