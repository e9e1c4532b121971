//! The objects in a store, and how to read them.

pub(super) mod blocks;
pub(super) mod catalog;
pub(super) mod crc;
pub(super) mod damage;
mod encoding;
pub(super) mod entry;
mod envelope;
pub(super) mod extent;
mod format1;
pub(super) mod ledger;
pub(super) mod manifest;
pub(super) mod point;
pub(super) mod snapshot;
