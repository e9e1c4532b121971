//! Reading a log: from an offset or a time to records, or to the bytes that hold them.
//!
//! Read the files in this order:
//!
//! | Subject | Files |
//! |---|---|
//! | from an offset to its batch | `lookup.rs`, `open.rs` |
//! | sending batches as they are stored | `range.rs`, `check.rs`, `check_ahead.rs` |
//! | what each protocol makes of that | `batches.rs` (Kafka), `fetch.rs` (the line protocol), `select.rs` (share groups) |
//! | decoding records | `records.rs`, `limits.rs`, `committed.rs` |
//! | from a time to an offset | `times.rs` |
//! | in the background | `prefetch.rs`, `scrub.rs` |
//! | for people who inspect a log | `explain.rs`, `overview.rs` |

#![forbid(unsafe_code)]

pub(super) mod batches;
mod check;
mod check_ahead;
pub(super) mod committed;
mod explain;
pub(super) mod fetch;
pub(super) mod limits;
mod lookup;
mod open;
mod overview;
pub(super) mod prefetch;
pub(super) mod range;
pub(super) mod records;
pub(super) mod scrub;
pub(super) mod select;
pub(super) mod times;
