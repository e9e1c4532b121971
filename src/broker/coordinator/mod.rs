//! The requests of consumer groups, and the topic that keeps their committed offsets.

#![forbid(unsafe_code)]

mod classic;
mod commits;
mod deliver;
mod kind;
mod offsets;
pub(super) mod offsets_topic;
mod overview;
pub(super) mod requests;
pub(super) mod state_log;
mod transactions;
