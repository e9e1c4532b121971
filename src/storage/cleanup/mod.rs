//! What `cleanup.policy` asks for: retention deletes old segments, and compaction keeps the last
//! record of each key. The broker calls both in slices.
//!
//! Read the files in this order:
//!
//! | Subject | Files |
//! |---|---|
//! | which segments retention deletes | `rules.rs`, `backlog.rs`, `permanent.rs` |
//! | deleting them | `retention.rs` |
//! | which log needs compaction | `dirtiness.rs` |
//! | a round of compaction | `compaction.rs`, `offset_map.rs`, `copy.rs`, `chunk.rs`, `batches.rs`, `progress.rs` |
//! | previews and warnings | `forecast.rs`, `preview.rs`, `margin.rs`, `late.rs`, `overrun.rs`, `lifetime.rs` |

#![forbid(unsafe_code)]

mod backlog;
pub(super) mod batches;
pub(super) mod chunk;
pub mod compaction;
pub(super) mod copy;
pub(super) mod dirtiness;
pub mod forecast;
mod late;
pub(crate) mod lifetime;
pub(crate) mod margin;
pub(super) mod offset_map;
mod overrun;
pub(crate) mod permanent;
pub(crate) mod preview;
pub(super) mod progress;
pub mod retention;
mod rules;
