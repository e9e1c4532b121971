//! The checks that a [`Walk`](super::walk::Walk) omits: the records and leader epoch of a batch.
//!
//! Every scan that judges a segment is a walk, which checks headers, offsets and checksums. Some add a
//! [`Verifier`] with a [`Depth`]. The differences are deliberate:
//!
//! | Scan | Depth | On damage |
//! |---|---|---|
//! | startup, `recovery/scan.rs` | the walk alone | truncates it if it may be a torn write |
//! | backup, `check_records` in `recovery/copy.rs` | the walk alone | reports it |
//! | scrubber, `read/scrub.rs` | `Epochs` | reports it |
//! | backup, `is_provably_intact` in `recovery/copy.rs` | `ExactEpochs` | gives up the proof |
//! | `repair`, `recovery/repair/segment.rs` | `Records` | moves it to a `.damaged` file |
//! | standby, `recovery/prefix.rs` | `Records` | ends the intact prefix |
//! | `dump` and `verify`, `dump/segment.rs` | `Records`, `RecordsAndEpochs` | prints it |
//!
//! Reads and compaction decode the records that they use, and stop at those that they cannot decode.
//!
//! Startup must not look deeper, because it truncates on its verdict. A batch with a valid checksum
//! was written completely, whatever its records and epoch are.

#![forbid(unsafe_code)]

use std::io;

use crate::format::batch::{self, BatchHead, BatchRecords, STORED_UNPACKED_BYTES_MAX};
use crate::format::{EntryHead, Layout};

use super::data_dir::EpochHistory;
use super::segment::walk::Stretch;
use super::segment::window::Window;

/// What is checked of a batch that a walk found intact.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "for offline tools"))]
pub(crate) enum Depth<'a> {
    /// The history allows its leader epoch, which the checksum omits.
    Epochs(&'a EpochHistory),
    /// Its leader epoch is exactly the history's. This also rejects epochs that are allowed only
    /// because they are unknown or were pruned.
    ExactEpochs(&'a EpochHistory),
    /// Its records can be decoded. 0.2.0 stored batches without decoding them, so a valid checksum
    /// does not prove that.
    Records,
    RecordsAndEpochs(&'a EpochHistory),
}

/// What a [`Verifier`] found in an entry.
#[derive(Debug)]
pub(crate) enum Verdict<'a> {
    /// A record of version 1 or 2. The walk has decoded it, and it has no epoch.
    Record,
    Batch(Batch<'a>),
    /// A batch whose records cannot be decoded, as a damaged range.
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

/// Checks the entries of one segment to a stated depth.
#[derive(Debug)]
pub(crate) struct Verifier<'a> {
    layout: Layout,
    depth: Depth<'a>,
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

    /// Checks the entry that a walk has just returned.
    pub(crate) fn check<'b>(
        &'b mut self,
        window: &'b mut Window<'_>,
        position: u64,
        entry: &EntryHead,
    ) -> io::Result<Verdict<'b>> {
        if self.layout != Layout::V3 {
            return Ok(Verdict::Record);
        }
        let bytes = window.entry(position, entry)?;
        let (depth, buffer) = (self.depth, &mut self.decompressed);
        let batch = BatchHead::parse(bytes).and_then(|head| {
            let records = depth
                .includes_records()
                .then(|| batch::records(bytes, buffer, STORED_UNPACKED_BYTES_MAX));
            Ok(Batch {
                head,
                records: records.transpose()?,
                corrected_epoch: depth.corrected_epoch(&head),
            })
        });
        Ok(match batch {
            Ok(batch) => Verdict::Batch(batch),
            Err(error) => Verdict::Undecodable(Stretch {
                position,
                offset: entry.first_offset,
                next_offset: entry.last_offset + 1,
                next_position: position + u64::from(entry.length),
                error,
            }),
        })
    }
}

impl Depth<'_> {
    fn includes_records(self) -> bool {
        matches!(self, Self::Records | Self::RecordsAndEpochs(_))
    }

    fn corrected_epoch(self, head: &BatchHead) -> Option<i32> {
        match self {
            Self::Epochs(history) | Self::RecordsAndEpochs(history) => history.correction(head),
            Self::ExactEpochs(history) => {
                Some(history.epoch_at(head.base_offset)).filter(|it| *it != head.leader_epoch)
            }
            Self::Records => None,
        }
    }
}
