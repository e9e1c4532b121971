//! Fetch of the Kafka protocol: stored batches, or else records that are converted to batches.

#![forbid(unsafe_code)]

use super::limits::CONVERTED_BYTES_MAX;
use super::range::{BatchLimits, Protocol, RangeRead};
use crate::api::Piece;
use crate::format::batch::{BatchBuilder, set_append_time, set_place, without_records};
use crate::format::compression::Codec;
use crate::fs::Fs;
use crate::record::{Isolation, Records};
use crate::storage::data_dir::EpochHistory;
use crate::storage::log::Log;
use crate::storage::{Aborted, Error, LogConfig, TimestampType};

/// The batches of one partition in a Fetch response.
#[derive(Debug, Default)]
pub(crate) struct BatchRun {
    /// Whole batches: a range of a file, or converted bytes.
    pub(crate) piece: Option<Piece>,
    /// The number of offsets that they span, which compaction may have left without records.
    pub(crate) records: u64,
    /// Whether more batches follow, which the limits or the end of a segment have left out.
    pub(crate) has_more: bool,
}

impl BatchRun {
    /// A batch without records that spans a gap up to the end of the log. Without it, a client that
    /// reads to the end would wait there for ever.
    fn gap(offset: i64, end: i64, epochs: &EpochHistory) -> Self {
        let mut batch = without_records(offset, end);
        set_place(&mut batch, offset, epochs.epoch_at(end - 1));
        Self {
            piece: Some(Piece::Bytes(batch)),
            ..Self::default()
        }
    }
}

impl<F: Fs> Log<F> {
    /// Whole batches within the limits, from the one that holds `offset`. A committed read also
    /// lists the aborted transactions among them, for the client to drop.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(crate) fn read_batches_isolated(
        &mut self,
        isolation: Isolation,
        offset: i64,
        limits: BatchLimits,
    ) -> Result<(BatchRun, Vec<Aborted>), Error> {
        let end = self.read_end(isolation);
        let mut aborted = Vec::new();
        let batches = match self.read_stored(offset..end, limits, Protocol::Kafka)? {
            RangeRead::Batches { range, offsets } => {
                if isolation == Isolation::Committed && offsets.end > offset {
                    aborted = self.txn_indexes().aborted_in(offset, offsets.end)?;
                }
                BatchRun {
                    piece: Some(Piece::File(range)),
                    records: offsets.end.abs_diff(offsets.start),
                    has_more: offsets.end < end,
                }
            }
            RangeRead::Nothing => BatchRun::default(),
            RangeRead::Gap => BatchRun::gap(offset, end, &self.epochs),
            RangeRead::NeedsConversion => self.converted_batches(isolation, offset, limits)?,
        };
        Ok((batches, aborted))
    }

    /// Records of the older formats as batches.
    fn converted_batches(
        &mut self,
        isolation: Isolation,
        offset: i64,
        limits: BatchLimits,
    ) -> Result<BatchRun, Error> {
        let end = self.read_end(isolation);
        if limits.made_bytes == 0 && !limits.has_to {
            return Ok(BatchRun::default());
        }
        let max_bytes = limits.max_bytes.min(limits.made_bytes);
        let read_bytes = max_bytes.clamp(1, CONVERTED_BYTES_MAX);
        let (records, _) = self.read_for_conversion(isolation, offset, u64::MAX, read_bytes)?;
        let Some(first_offset) = records.iter().next().map(|first| first.offset) else {
            return Ok(BatchRun::gap(offset, end, &self.epochs));
        };
        let (bytes, next_offset) = to_batches(&records, read_bytes, &self.config, &self.epochs);
        if !limits.has_to && bytes.len() as u64 > max_bytes {
            return Ok(BatchRun::default());
        }
        Ok(BatchRun {
            piece: Some(Piece::Bytes(bytes)),
            records: next_offset.abs_diff(first_offset),
            has_more: next_offset < end,
        })
    }
}

/// Encodes records as batches, and returns the offset after the last one encoded. Only the first
/// batch may exceed `max_bytes`. Each leader epoch starts a new batch. Under `LogAppendTime`, so does
/// each timestamp, because such a batch has only one.
pub(super) fn to_batches(
    records: &Records,
    max_bytes: u64,
    config: &LogConfig,
    epochs: &EpochHistory,
) -> (Vec<u8>, i64) {
    let is_append_time = config.timestamp_type == TimestampType::LogAppendTime;
    let (mut bytes, mut next_offset) = (Vec::new(), 0);
    let mut records = records.iter().peekable();
    while let Some(first) = records.peek() {
        let (start, timestamp) = (bytes.len(), first.record.timestamp);
        let epoch = epochs.epoch_at(first.offset);
        let mut batch = BatchBuilder::new(first.offset, timestamp, &mut bytes);
        while let Some(next) = records.peek()
            && (!is_append_time || next.record.timestamp == timestamp)
            && epochs.epoch_at(next.offset) == epoch
            && batch.push(next.offset, &next.record, &mut bytes)
        {
            records.next();
        }
        let head = batch.finish(Codec::None, &mut Vec::new(), &mut bytes);
        if start > 0 && bytes.len() as u64 > max_bytes {
            bytes.truncate(start);
            break;
        }
        let converted = bytes.get_mut(start..).unwrap_or_default();
        set_place(converted, head.first_offset, epoch);
        if is_append_time {
            set_append_time(converted, timestamp);
        }
        next_offset = head.last_offset + 1;
    }
    (bytes, next_offset)
}

/// The result of the released [`Log::read_batches`], which the broker itself does not call.
#[derive(Debug, Default)]
pub struct Batches {
    /// Whole batches, one after another.
    pub pieces: Vec<Piece>,
    /// How many offsets they span.
    pub records: u64,
    /// Whether more batches follow, which the limits or the end of a segment have left out.
    pub has_more: bool,
}

impl Batches {
    /// Bytes of all of them.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(Piece::len).sum()
    }
}
