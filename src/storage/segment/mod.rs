//! One segment: a `.log` file of batches, and the two sparse indexes over it.
//!
//! Record format 3 is Kafka's record batch (magic 2). Formats 1 and 2 are this broker's own, and
//! store single records. A *batch* is the stored unit in any of them. Released names also call a batch an *entry*, its header a *head*, its record format a *layout*, and an
//! index entry a *row*.
//!
//! Read the files in this order:
//!
//! | Subject | Files |
//! |---|---|
//! | what readers see | `reader.rs` (`Segment`), `offset_lookup.rs`, `range.rs`, `time_lookup.rs` |
//! | appends | `active.rs` |
//! | the indexes | `index_builder.rs`, `index_rows.rs`, `sparse_index.rs`, `offset_index.rs`, `time_index.rs` |
//! | scanning, also past damage | `walk/`, `window.rs` |
//! | which files are open | `sealed.rs`, `open_files.rs` |
//! | what compaction and repair write | `output.rs` |
//! | what only recovery needs | `log_end.rs`, `salvage.rs` |

#![forbid(unsafe_code)]

pub(super) mod active;
pub(super) mod index_builder;
pub(super) mod index_rows;
pub(crate) mod log_end;
pub(super) mod offset_index;
pub(super) mod offset_lookup;
pub(super) mod open_files;
pub(super) mod output;
pub(super) mod range;
pub(super) mod reader;
pub(crate) mod salvage;
pub(super) mod sealed;
pub(super) mod sparse_index;
pub(super) mod time_index;
pub(super) mod time_lookup;
pub mod walk;
pub mod window;

use std::path::Path;

pub(super) use reader::Segment;

/// The name and extent of a sealed segment, for [`SealedFiles::open`](sealed::SealedFiles::open).
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) struct SealedName<'a> {
    pub(in crate::storage) dir: &'a Path,
    pub(in crate::storage) base: i64,
    pub(in crate::storage) upper: i64,
    /// Bytes of its .log.
    pub(in crate::storage) size: u64,
    /// The interval of a rebuilt index.
    pub(in crate::storage) interval: u32,
}
