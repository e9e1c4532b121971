//! Backups as objects: a copy is a chain of points, and each point stores what changed since the previous cut.
//!
//! docs/internals/backup-objects.md describes the objects and the rules.

mod format;
mod identity;
mod parallel;
mod progress;
mod restoring;
mod startup;
mod writing;

pub(crate) use format::catalog::Catalog;
pub(crate) use format::point::exact_time;
pub(crate) use format::snapshot::{Selection, Snapshot};
pub(crate) use identity::note_restore;
pub(crate) use restoring::download::{restore, restore_held};
pub(crate) use restoring::followed::{check_location, with_takeover_hint};
pub(crate) use restoring::standby::follow;
pub(crate) use restoring::verify::{Verification, verify};
pub(crate) use startup::{CHECK_TIMEOUT, Prepared, prepare, refuse_outdated};
pub(crate) use writing::fence::is_replaced;
pub(crate) use writing::job::Job;

#[cfg(test)]
mod tests;
