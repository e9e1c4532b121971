//! The requests of readers, and how they wait for records.

#![forbid(unsafe_code)]

pub(super) mod batch_fetch;
pub(super) mod batches;
pub(super) mod browse;

pub(super) mod reader;
mod records;
pub(super) mod requests;
pub(super) mod tail;
pub(super) mod tail_requests;
pub(super) mod waiters;
