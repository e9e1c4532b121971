//! The log engine: a partition is a [`Log`], a sequence of append-only segments.
//!
//! An offset is found by a floor map from base offset to segment, a binary search over the mapped
//! sparse index, and a short scan (`read/lookup.rs`). The engine is given bytes and the time, and
//! never sees a socket or a clock.
//!
//! Read the folders in this order. The `mod.rs` of each names its files.
//!
//! | Folder | Job | In Kafka |
//! |---|---|---|
//! | `log` | appends, rolls and syncs | `UnifiedLog`, `LogSegments` |
//! | `read` | lookups and reads | `LocalLog.read` |
//! | `segment` | one segment and its indexes | `LogSegment`, `OffsetIndex`, `TimeIndex` |
//! | `recovery` | opening a log, also after a crash | `LogLoader` |
//! | `cleanup` | retention and compaction | `LogCleaner` |
//! | `journal` | copies of small appends, so that one sync covers many partitions | |
//! | `data_dir` | checkpoints, topics and all other files | `LogManager` |
//!
//! Its rules, each with a test:
//!
//! 1. Base offsets rise strictly and equal the file names.
//! 2. Every segment but the last is sealed and trimmed; under `fsync=always` synced before the next exists.
//! 3. Index rows rise strictly and each is an entry's start.
//! 4. A lookup passes over less than `index.interval.bytes` plus one entry.
//! 5. `read(o)`, for every o from log start to log end, gives the first existing record at or above o.
//! 6. Timestamps in the time index never fall.
//! 7. The active segment is never deleted; log start and log end never go back.
//! 8. No record that was acknowledged as durable is lost by a crash after any operation.
//! 9. Append is all or nothing; on an error the log is cut back; if that fails too, or an fsync fails, the partition is
//!    read-only.
//! 10. A fresh rebuild of all indexes gives the same answers.

#![forbid(unsafe_code)]

mod ages;
pub mod cleanup;
mod config;
mod context;
pub mod data_dir;
mod error;
pub(crate) mod journal;
mod log;
pub mod names;
mod probe;
mod read;
pub mod recovery;
pub mod segment;
mod tail_cache;
pub(crate) mod verify;

pub use cleanup::dirtiness::Dirtiness;
pub(crate) use config::LogSettings;
pub use config::{CleanupPolicy, FsyncPolicy, LogConfig, TimestampType};
pub use context::LogContext;
pub use error::{Damage, Error};

pub(crate) use log::producers::txn_index::{Aborted, ENTRY_BYTES as TXN_ENTRY_BYTES};
#[cfg(test)]
pub(crate) use log::sizing::SMALLEST_SEGMENT;
pub use log::snapshots::producers_fault;
pub use log::{Log, Placed, sync_opened};
pub(crate) use probe::PROBE_BYTES;
pub use read::batches::Batches;
pub(crate) use read::committed::BatchOrigin;
pub use read::fetch::Fetched;
pub(crate) use read::limits::ReadLimits;
pub(crate) use read::prefetch::Prefetch;
pub use read::range::BatchLimits;
pub use read::records::ReadOutcome;
pub(crate) use read::scrub::SegmentCheck;
pub(crate) use read::select::{Selection, Wanted};
pub use recovery::{OpenReport, StartFrom};
pub use segment::offset_index::{OffsetRow, OffsetRows};
pub use segment::sparse_index::Row;
pub use segment::time_index::TimeRow;

/// Earlier paths of these modules, for programs that use them.
pub use cleanup::{compaction as cleaner, forecast, retention};
pub(crate) use log::health::{Availability, Until};
pub(crate) use log::journaled::SyncTarget;
pub use recovery::repair;
pub use segment::{walk, window};
