//! The messages that the broker serves, by subject. `fields.rs` explains how they are declared.
//!
//! Left out is what only brokers send each other, and what tells of other nodes: this broker has none.

#![forbid(unsafe_code)]

pub(crate) mod admin;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod consumer_groups;
pub(crate) mod groups;
pub(crate) mod offsets;
pub(crate) mod produce_fetch;
pub(crate) mod security;
pub(crate) mod share_groups;
pub(crate) mod topics;
pub(crate) mod transactions;
