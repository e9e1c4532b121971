//! Stores points, and deletes what no copy needs.

mod capture;
mod changes;
mod checkpoint;
mod compaction;
pub(super) mod fence;
pub(super) mod gaps;
pub(super) mod garbage;
pub(super) mod job;
mod merge;
mod packing;
mod reclaim;
mod scan;
mod upgrade;
pub(super) mod upkeep;
pub(super) mod uploader;
mod waste;
pub(super) mod writer;
