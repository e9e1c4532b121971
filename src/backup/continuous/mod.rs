//! Backups as objects: a copy is a chain of points, and each point stores what changed since the previous cut.
//!
//! docs/internals/backup-objects.md describes the objects and the rules.

mod advice;
mod blocks;
mod capture;
mod catalog;
mod changes;
mod checkpoint;
mod compaction;
mod comparison;
mod crc;
mod damage;
mod download;
mod encoding;
mod entry;
mod envelope;
mod extent;
mod fallback;
mod fence;
mod followed;
mod format1;
mod gaps;
mod garbage;
mod held;
mod identity;
mod job;
mod ledger;
mod manifest;
mod merge;
mod outdated;
mod packing;
mod parallel;
mod point;
mod progress;
mod reclaim;
mod replay;
mod scan;
mod snapshot;
mod stage;
mod standby;
mod startup;
mod upgrade;
mod upkeep;
mod uploader;
mod verify;
mod waste;
mod writer;

pub(crate) use catalog::Catalog;
pub(crate) use download::{restore, restore_held};
pub(crate) use fence::is_replaced;
pub(crate) use followed::{check_location, with_takeover_hint};
pub(crate) use identity::note_restore;
pub(crate) use job::Job;
pub(crate) use point::exact_time;
pub(crate) use snapshot::{Selection, Snapshot};
pub(crate) use standby::follow;
pub(crate) use startup::{CHECK_TIMEOUT, Prepared, prepare, refuse_outdated};
pub(crate) use verify::{Verification, verify};

#[cfg(test)]
mod tests;
