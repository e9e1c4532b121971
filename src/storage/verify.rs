//! Checks the records and the leader epoch of a stored batch.
//!
//! Every scan for damage uses a [`Walk`](super::segment::walk::Walk), which checks the header, the
//! offsets and the checksum of each batch. A walk does not decode the records, and the checksum
//! does not cover the leader epoch. A scan that needs those checks passes each batch to a
//! [`Verifier`], and chooses the checks with a [`Depth`]. The scans differ on purpose:
//!
//! | Scan | Depth | On damage |
//! |---|---|---|
//! | startup, `recovery/scan/` | the walk alone | truncates it if it may be a torn write |
//! | backup, `check_records` in `recovery/copy.rs` | the walk alone | reports it |
//! | scrubber, `read/scrub.rs` | `Epochs` | reports it |
//! | backup, `is_provably_intact` in `recovery/copy.rs` | `ExactEpochs` | answers false |
//! | `repair`, `recovery/repair/segment.rs` | `Records` | moves it to a `.damaged` file |
//! | standby, `recovery/prefix.rs` | `Records` | accepts only the batches before it |
//! | `dump` and `verify`, `dump/segment.rs` | `Records`, `RecordsAndEpochs` | prints it |
//!
//! Reads and compaction need no verifier: they decode the records that they use, and stop at a
//! batch that they cannot decode.
//!
//! Startup must not use a verifier, because it truncates what it takes for a torn write. A batch
//! with a valid checksum was written completely, even if its records or its epoch are wrong.

#![forbid(unsafe_code)]

use std::io;

use crate::format::batch::{self, BatchHead, BatchRecords, STORED_UNPACKED_BYTES_MAX};
use crate::format::{DecodeError, EntryHead, Layout};

use super::data_dir::EpochHistory;
use super::segment::walk::Stretch;
use super::segment::window::Window;

/// Which further checks a batch gets after a walk has found it intact.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "for offline tools"))]
pub(crate) enum Depth<'a> {
    /// The partition's epoch history must allow the batch's leader epoch.
    Epochs(&'a EpochHistory),
    /// The batch's leader epoch must equal the one that the history has for its offset. This also
    /// rejects epochs that `Epochs` allows because that part of the history is unknown or was
    /// pruned.
    ExactEpochs(&'a EpochHistory),
    /// The batch's records must be decodable. Release 0.2.0 stored batches without decoding them,
    /// so a valid checksum does not prove that.
    Records,
    /// The checks of both `Records` and `Epochs`.
    RecordsAndEpochs(&'a EpochHistory),
}

/// The result of [`Verifier::check`].
#[derive(Debug)]
pub(crate) enum Verdict<'a> {
    /// A single record in record format 1 or 2. Nothing is left to check: the walk has decoded the
    /// record, and these formats store no leader epoch.
    Record,
    /// A Kafka batch (record format 3). Its leader epoch may still be wrong.
    Batch(Batch<'a>),
    /// A batch whose records cannot be decoded. The [`Stretch`] has its positions and offsets.
    Undecodable(Stretch),
}

/// A batch whose records are intact, as far as they were checked.
#[derive(Debug)]
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "for offline tools"))]
pub(crate) struct Batch<'a> {
    pub(crate) head: BatchHead,
    /// `None` unless the depth includes records.
    pub(crate) records: Option<BatchRecords<'a>>,
    /// The leader epoch that the batch should have, if its own is wrong.
    pub(crate) corrected_epoch: Option<i32>,
}

#[cfg(feature = "cli")]
impl Batch<'_> {
    /// The number of decoded records. A transaction marker does not count.
    pub(crate) fn record_count(&self) -> u64 {
        match &self.records {
            Some(records) if !self.head.attributes.is_control() => records.len() as u64,
            _ => 0,
        }
    }
}

/// Checks the batches of one segment to a stated depth.
#[derive(Debug)]
pub(crate) struct Verifier<'a> {
    layout: Layout,
    depth: Depth<'a>,
    /// The records of the last compressed batch. The buffer is reused.
    decompressed: Vec<u8>,
}

impl<'a> Verifier<'a> {
    pub(crate) fn new(layout: Layout, depth: Depth<'a>) -> Self {
        Self {
            layout,
            depth,
            decompressed: Vec::new(),
        }
    }

    /// Checks the batch that a walk has just returned with this position and header.
    pub(crate) fn check<'b>(
        &'b mut self,
        window: &'b mut Window<'_>,
        position: u64,
        head: &EntryHead,
    ) -> io::Result<Verdict<'b>> {
        if self.layout != Layout::V3 {
            return Ok(Verdict::Record);
        }
        let bytes = window.entry(position, head)?;
        let batch = self.depth.check_batch(bytes, &mut self.decompressed);
        Ok(match batch {
            Ok(batch) => Verdict::Batch(batch),
            Err(error) => Verdict::Undecodable(Stretch {
                position,
                offset: head.first_offset,
                next_offset: head.last_offset + 1,
                next_position: position + u64::from(head.length),
                error,
            }),
        })
    }
}

impl Depth<'_> {
    fn check_batch<'b>(
        self,
        bytes: &'b [u8],
        buffer: &'b mut Vec<u8>,
    ) -> Result<Batch<'b>, DecodeError> {
        let head = BatchHead::parse(bytes)?;
        let records = if self.includes_records() {
            Some(batch::records(bytes, buffer, STORED_UNPACKED_BYTES_MAX)?)
        } else {
            None
        };
        Ok(Batch {
            head,
            records,
            corrected_epoch: self.corrected_epoch(&head),
        })
    }

    fn includes_records(self) -> bool {
        matches!(self, Self::Records | Self::RecordsAndEpochs(_))
    }

    fn corrected_epoch(self, head: &BatchHead) -> Option<i32> {
        match self {
            Self::Epochs(history) | Self::RecordsAndEpochs(history) => history.correction(head),
            Self::ExactEpochs(history) => {
                let expected = history.epoch_at(head.base_offset);
                (expected != head.leader_epoch).then_some(expected)
            }
            Self::Records => None,
        }
    }
}
