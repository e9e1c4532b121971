//! Parts of error messages that more than one layer depends on.

/// Distinguishes an offline partition from other `STORAGE` errors.
pub(crate) const OFFLINE: &str = "the partition is offline until a restart";
