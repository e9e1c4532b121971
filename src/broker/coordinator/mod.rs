//! The requests of consumer groups, and the topic that keeps their committed offsets.

#![forbid(unsafe_code)]

mod classic;
mod deletion;
mod deliver;
mod expiry;
mod group_metadata;
mod heartbeat;
mod kind;
pub(super) mod lag;
mod offsets;
pub(super) mod offsets_topic;
mod overview;
mod replay;
pub(super) mod requests;
mod share;
pub(super) mod state_log;
pub(super) mod suspension;
mod transactions;
