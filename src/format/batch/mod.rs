//! Layout 3: Kafka's record batch, version 2. Many records in one entry, with one checksum, and compressed or not.
//!
//! ```text
//! at  0 base offset i64 | 8 length i32 | 12 leader epoch i32 | 16 magic 02 | 17 crc u32 | 21 attributes i16
//!    23 last offset delta i32 | 27 base timestamp i64 | 35 max timestamp i64 | 43 producer id i64
//!    51 producer epoch i16 | 53 base sequence i32 | 57 count i32 | 61 records
//! ```
//!
//! The length counts everything behind itself. The CRC-32C covers everything behind it, so the base offset and the leader epoch
//! can be set without a new one. Where a codec is set, all records together are one compressed block.
//!
//! A record, with lengths and deltas as zig-zag varints, -1 for null:
//!
//! ```text
//! length | attributes 00 | timestamp delta | offset delta | key length | key | value length | value
//! | header count | for each header: name length | name | value length | value
//! ```

#![forbid(unsafe_code)]

mod admission;
mod build;
mod head;
mod marker;
#[cfg(feature = "broker")]
pub(crate) mod message_set;
mod records;
#[cfg(feature = "broker")]
mod validation;
mod varint;

#[cfg(test)]
mod tests;

#[cfg(feature = "broker")]
pub(crate) use admission::admit_with;
pub(crate) use admission::{BatchRefusal, admit};
pub use build::{BatchBuilder, set_create_time};
pub(crate) use build::{
    encoded_len, retain, set_append_time, set_first_time, set_place, without_records,
};
pub use head::check;
pub(crate) use head::{Attributes, BatchHead, entry_head, frame};
#[cfg(feature = "cli")]
#[cfg(feature = "broker")]
pub(crate) use marker::set_idempotent;
#[cfg(feature = "broker")]
pub(crate) use marker::{marker, marker_outcome, set_transactional};
#[cfg(feature = "broker")]
pub(crate) use records::first_records;
pub use records::records;
pub(crate) use records::{BatchRecords, Place, records_at, unpack_behind};
#[cfg(feature = "broker")]
pub(crate) use validation::{Summary, validate};

/// Bytes in front of the records.
pub(crate) const HEAD_BYTES: usize = 61;
/// The byte at [`MAGIC_AT`] of every batch of this version.
pub(crate) const MAGIC: u8 = 2;
/// Where the magic stands: a batch is told from the other layouts by it, and by a first byte below 0x80.
pub(crate) const MAGIC_AT: usize = 16;
/// The broker decompresses no batch beyond this many bytes. It is the largest request that Kafka accepts by default, so whatever could reach
/// Kafka uncompressed fits.
pub const UNPACKED_BYTES_MAX: usize = 100 << 20;
/// The same for consumers and offline tools, which hold up no other client: 0.2.0 stored batches of any decompressed size.
pub(crate) const STORED_UNPACKED_BYTES_MAX: usize = BATCH_BYTES_MAX;
/// The longest batch: its position in a segment must fit 31 bits.
pub(crate) const BATCH_BYTES_MAX: usize = i32::MAX as usize;

/// Where the length stands.
const LENGTH_AT: usize = 8;
/// Where the bytes begin that the length counts: the leader epoch.
const LENGTH_FROM: u32 = 12;
/// Where the CRC stands.
const CRC_AT: usize = 17;
/// Where the bytes begin that the CRC covers: the attributes.
const CRC_FROM: usize = 21;
/// Where the timestamp stands that the records' deltas count from.
const BASE_TIMESTAMP_AT: usize = 27;
/// Where the max timestamp stands.
const MAX_TIMESTAMP_AT: usize = 35;
