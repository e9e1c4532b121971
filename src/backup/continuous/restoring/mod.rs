//! Turns a point into a data directory, once or as a standby, or verifies it.

mod advice;
mod comparison;
pub(super) mod download;
mod fallback;
pub(super) mod followed;
mod held;
pub(super) mod outdated;
pub(super) mod replay;
mod stage;
pub(super) mod standby;
pub(super) mod verify;
