//! From a fetch response to batches that a producer may send.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::Range;

use super::cluster::Partition;
use super::error::{Error, Result};
use super::offset_map::OffsetMap;
use crate::format::DecodeError;
use crate::format::batch::{self, BatchBuilder, BatchHead, UNPACKED_BYTES_MAX};
use crate::format::compression::Codec;
use crate::protocol::wire::messages::produce_fetch::FetchPartitionResult;
use crate::record::{Record, TxnOutcome};

/// Smaller uncompressed batches are merged, because a request carries only one batch for each partition.
const MERGE_BELOW_BYTES: usize = 32 << 10;
/// For a smaller compressed batch, a request costs more than recompression.
const MERGE_COMPRESSED_BELOW_BYTES: usize = 512;
/// The journal lists the batches of a partition's round in one entry.
const BATCHES_MAX: usize = 4096;
/// The size up to which a re-encoded batch is filled.
const BATCH_BYTES: usize = 512 << 10;
/// What a record's deltas and length can add to its size as the only one in a batch.
const DELTA_BYTES_MAX: usize = 16;

/// The committed records of one partition in a fetch response.
pub(super) struct Fetched<'a> {
    partition: &'a Partition,
    batches: Vec<(BatchHead, &'a [u8])>,
    /// The part of the wanted offsets that the response covers.
    pub(super) range: Range<i64>,
}

impl<'a> Fetched<'a> {
    pub(super) fn parse(
        partition: &'a Partition,
        result: &FetchPartitionResult<'a>,
        wanted: Range<i64>,
    ) -> Result<Self> {
        let mut upcoming: Vec<_> = result.aborted_transactions.iter().flatten().collect();
        upcoming.sort_by_key(|txn| std::cmp::Reverse(txn.first_offset));
        let mut aborted = BTreeSet::new();
        let mut fetched = Self {
            partition,
            batches: Vec::new(),
            range: wanted.start..wanted.start,
        };
        let mut rest = result.records.bytes();
        while !rest.is_empty() && fetched.range.end < wanted.end {
            let (head, bytes) = match batch::check(rest) {
                Ok(batch) => batch,
                // Kafka cuts the last batch at the size limit.
                Err(DecodeError::Incomplete(_)) => break,
                Err(DecodeError::Corrupt(error)) => {
                    return Err(fetched.unreadable(fetched.range.end, &error));
                }
            };
            rest = rest.get(bytes.len()..).unwrap_or_default();
            while let Some(txn) = upcoming.pop_if(|txn| txn.first_offset <= head.last_offset()) {
                aborted.insert(txn.producer_id);
            }
            let is_aborted =
                head.attributes.is_transactional() && aborted.contains(&head.producer_id);
            if batch::marker_outcome(&head, bytes) == Some(TxnOutcome::Abort) {
                aborted.remove(&head.producer_id);
            } else if !is_aborted && !head.attributes.is_control() && head.count > 0 {
                fetched.batches.push((head, bytes));
            }
            fetched.range.end = head
                .last_offset()
                .saturating_add(1)
                .clamp(fetched.range.end, wanted.end);
        }
        Ok(fetched)
    }

    fn unreadable(&self, offset: i64, error: &dyn Display) -> Error {
        Error::Fatal(format!(
            "cannot decode the batch at offset {offset} of {}: {error}",
            self.partition
        ))
    }

    /// `visit` gets each offset, its record, and its headers in the raw form, which alone can hold all that Kafka accepts.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(i64, &Record<'_>, &[u8]) -> Result<()>,
    ) -> Result<()> {
        self.batches
            .iter()
            .try_for_each(|(head, bytes)| self.decode(head, bytes, &mut visit))
    }

    fn decode(
        &self,
        head: &BatchHead,
        bytes: &[u8],
        mut visit: impl FnMut(i64, &Record<'_>, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut scratch = Vec::new();
        let mut records = batch::records(bytes, &mut scratch, UNPACKED_BYTES_MAX).map_err(
            |error| match error {
                DecodeError::Corrupt(reason) => self.unreadable(head.base_offset, &reason),
                DecodeError::Incomplete(_) => self.unreadable(head.base_offset, &"it is truncated"),
            },
        )?;
        std::iter::from_fn(|| records.next_with_raw_headers())
            .filter(|(stored, _)| self.range.contains(&stored.offset))
            .try_for_each(|(stored, headers)| visit(stored.offset, &stored.record, headers))
    }

    /// The records before offset `end` as one batch, if they fit.
    pub(super) fn into_batch(mut self, end: i64, max_bytes: usize) -> Result<Option<Batch>> {
        self.range.end = end;
        self.batches.retain(|(head, _)| head.base_offset < end);
        let mut packer = Packer {
            max_bytes,
            ..Packer::new(max_bytes)
        };
        let mut codecs = self
            .batches
            .iter()
            .map(|(head, _)| head.attributes.codec().unwrap_or(Codec::None));
        packer.codec = codecs
            .find(|codec| *codec != Codec::None)
            .unwrap_or(Codec::None);
        self.for_each(|_, record, headers| packer.push(record, Some(headers)))?;
        let mut batches = packer.finish();
        Ok(batches.pop().filter(|_| batches.is_empty()))
    }

    /// Batches without gaps for a target that ends at `target_end`, and where their records will be.
    pub(super) fn repack(
        &self,
        target_end: i64,
        max_bytes: usize,
    ) -> Result<(OffsetMap, Vec<Batch>)> {
        let mut map = OffsetMap::at(self.range.start, target_end);
        let mut packer = Packer::new(max_bytes);
        for (head, bytes) in &self.batches {
            if packer.batches.len() >= BATCHES_MAX {
                return Ok((map, packer.finish()));
            }
            let codec = head.attributes.codec().unwrap_or(Codec::None);
            let is_whole = head.count - 1 == head.last_offset_delta
                && self.range.contains(&head.base_offset)
                && self.range.contains(&head.last_offset());
            let is_broker_stamped =
                head.attributes.is_append_time() || head.attributes.has_delete_horizon();
            let is_small = bytes.len()
                < if codec == Codec::None {
                    MERGE_BELOW_BYTES
                } else {
                    MERGE_COMPRESSED_BELOW_BYTES
                };
            if is_whole && !is_broker_stamped && !is_small && bytes.len() <= max_bytes {
                packer.flush();
                packer.batches.push(Batch {
                    bytes: bytes.to_vec(),
                    count: head.count.into(),
                });
                map.push(head.base_offset, head.count.into());
                continue;
            }
            if codec != Codec::None {
                packer.codec = codec;
            }
            self.decode(head, bytes, |offset, record, headers| {
                map.push(offset, 1);
                packer.push(record, Some(headers))
            })?;
        }
        map.source_end = self.range.end;
        Ok((map, packer.finish()))
    }
}

pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    pub(super) count: i64,
}

/// Encodes records as batches of a bounded size.
pub(super) struct Packer {
    batches: Vec<Batch>,
    builder: Option<BatchBuilder>,
    buffer: Vec<u8>,
    codec: Codec,
    max_bytes: usize,
}

impl Packer {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            batches: Vec::new(),
            builder: None,
            buffer: Vec::new(),
            codec: Codec::None,
            max_bytes: max_bytes.min(BATCH_BYTES),
        }
    }

    /// Adds the timestamp, key and value of a record, with these headers.
    pub(super) fn push(&mut self, record: &Record<'_>, raw_headers: Option<&[u8]>) -> Result<()> {
        let record = &Record {
            headers: &[],
            ..*record
        };
        let len = batch::encoded_len(record).map_err(|error| Error::Fatal(error.to_string()))?;
        let len = len as usize + raw_headers.map_or(0, <[u8]>::len);
        if self.buffer.len() + len + DELTA_BYTES_MAX > self.max_bytes {
            self.flush();
        }
        let builder = self
            .builder
            .get_or_insert_with(|| BatchBuilder::new(0, record.timestamp, &mut self.buffer));
        if builder.push_with(
            builder.count().into(),
            record,
            raw_headers,
            &mut self.buffer,
        ) {
            return Ok(());
        }
        Err(Error::Fatal(format!(
            "a record of size {len} does not fit in a batch"
        )))
    }

    fn flush(&mut self) {
        if let Some(builder) = self.builder.take() {
            let count = builder.count().into();
            builder.finish(self.codec, &mut Vec::new(), &mut self.buffer);
            self.batches.push(Batch {
                bytes: self.buffer.clone(),
                count,
            });
            self.buffer.clear();
        }
    }

    pub(super) fn finish(mut self) -> Vec<Batch> {
        self.flush();
        self.batches
    }
}
