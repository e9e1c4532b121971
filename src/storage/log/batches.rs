//! Batches of layout 3 in the write buffer: single records gathered into one, and whole ones of producers.

#![forbid(unsafe_code)]

use crate::format::EncodeError;
use crate::format::Layout;
use crate::format::batch::{
    BatchBuilder, BatchHead, set_append_time, set_create_time, set_first_time, set_place,
};
use crate::format::compression::Codec;
use crate::fs::Fs;
use crate::record::{NO_TIMESTAMP, Record};

use super::producers::transactions::TxnEvent;
use super::producers::{Admission, Sequence};
use super::{Log, WRITE_BUFFER_BYTES};
use crate::storage::{Error, LogConfig, LogContext, TimestampType};

/// Where a producer's batch is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placed {
    /// Offset of its first record.
    pub first_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// Its largest timestamp, as it is stored.
    pub timestamp: i64,
}

/// A batch that still grows at the end of the write buffer. [`Log::write`] closes it.
#[derive(Debug)]
pub(in crate::storage) struct OpenBatch {
    builder: BatchBuilder,
    /// Where it begins in the segment.
    position: u64,
    /// The one timestamp of all its records, where the broker sets it.
    append_time: Option<i64>,
}

impl<F: Fs> Log<F> {
    /// Puts a record into the batch at the end of the write buffer, or into a new one where that has enough: a lookup then scans less than an index
    /// interval, as in the other layouts. [`Log::admit`] has checked the record, whose batch has `bytes` at the most.
    pub(super) fn gather(&mut self, record: &Record<'_>, bytes: u32) {
        let append_time = match self.config.timestamp_type {
            TimestampType::LogAppendTime => Some(record.timestamp),
            TimestampType::CreateTime => None,
        };
        let interval = u64::from(self.config.index_interval_bytes);
        let has_room = self.open_batch.as_ref().is_some_and(|open| {
            let len = open.builder.len(&self.buffer) as u64;
            open.append_time == append_time && len + u64::from(bytes) <= interval
        });
        if !has_room {
            self.close_batch();
        }
        let (offset, before) = (self.marks.next(), self.buffer.len());
        let position = self.segments.active.now.bytes;
        let buffer = &mut self.buffer;
        let open = self.open_batch.get_or_insert_with(|| OpenBatch {
            builder: BatchBuilder::new(offset, record.timestamp, buffer),
            position,
            append_time,
        });
        let is_taken = open.builder.push(offset, record, buffer);
        debug_assert!(is_taken, "its length was checked");
        self.segments.active.now.bytes += (self.buffer.len() - before) as u64;
    }

    /// Completes the batch at the end of the write buffer, if there is one.
    pub(super) fn close_batch(&mut self) {
        let Some(open) = self.open_batch.take() else {
            return;
        };
        let start = self.buffer.len() - open.builder.len(&self.buffer);
        let head = open
            .builder
            .finish(Codec::None, &mut Vec::new(), &mut self.buffer);
        let stored = self.buffer.get_mut(start..).unwrap_or_default();
        set_place(stored, head.first_offset, self.epochs.latest());
        if let Some(timestamp) = open.append_time {
            set_append_time(stored, timestamp);
        }
        let interval = self.config.index_interval_bytes;
        self.segments.active.now.bytes = open.position;
        self.segments
            .active
            .note(head.last_offset, head.max_timestamp, head.length, interval);
    }

    /// Validates a producer's batch and appends it as it is, but for the offsets and timestamps in its header. `head` is what [`admit`](crate::format::batch::admit) returned for these
    /// bytes. A batch that its producer sent before is not stored again: it is where it was.
    ///
    /// # Errors
    /// As [`Log::append`]. `max.message.bytes` bounds the whole batch.
    pub fn append_encoded(
        &mut self,
        batch: &[u8],
        head: &BatchHead,
        now_ms: i64,
    ) -> Result<Placed, Error> {
        self.resume_producer(head);
        self.check_writable(now_ms)?;
        let create_time = self.context.check_batch(&self.config, batch, now_ms)?;
        let sequence = Sequence::of(head).filter(|_| head.base_sequence >= 0);
        if let Some(sequence) = &sequence
            && let Some(before) = self.find_duplicate(sequence, head)?
        {
            return Ok(before);
        }
        self.place_batch(batch, head, create_time, now_ms)
    }

    /// Where the log ended after the latest restore or loss of unsynced writes, if it existed then.
    #[inline]
    pub(crate) fn rollback_offset(&self) -> Option<i64> {
        self.epochs.start_of(self.context.rollback_epoch.get()?)
    }

    /// Lets a producer skip its lost batches. In a transaction, a gap would be a partial commit.
    #[inline]
    fn resume_producer(&mut self, head: &BatchHead) {
        if let Some(rollback_offset) = self.rollback_offset()
            && !head.attributes.is_transactional()
            && let Some(sequence) = Sequence::of(head)
            && self.producers.resume(&sequence, rollback_offset)
        {
            self.context.sequence_gaps.update(|count| count + 1);
        }
    }

    /// Fails if the log takes no appends.
    #[inline]
    pub(super) fn check_writable(&mut self, now_ms: i64) -> Result<(), Error> {
        if !self.health.takes_appends() {
            return Err(self.refusal());
        }
        if self.pending_cut.is_some() {
            self.cut_pending(now_ms)?;
        }
        Ok(())
    }

    /// Appends a batch that has passed all checks. `create_time` is its largest, unless the broker sets the timestamps.
    pub(super) fn place_batch(
        &mut self,
        batch: &[u8],
        head: &BatchHead,
        create_time: Option<i64>,
        now_ms: i64,
    ) -> Result<Placed, Error> {
        let timestamp = create_time.unwrap_or(now_ms);
        let first = self.marks.next();
        let last = first
            .checked_add(i64::from(head.last_offset_delta))
            .filter(|last| *last < i64::MAX)
            .ok_or(Error::Exhausted)?;
        self.close_batch();
        if self.buffer.len() + batch.len() > WRITE_BUFFER_BYTES {
            self.spill()?;
        }
        if self
            .segments
            .active
            .must_roll_for(last, timestamp, head.length, &self.config)
        {
            self.write()?;
            self.roll(now_ms, true)?;
        }
        self.put_encoded(batch, head, first, create_time, now_ms);
        let interval = self.config.index_interval_bytes;
        self.segments
            .active
            .note(last, timestamp, head.length, interval);
        self.segments.active.last_append_ms = now_ms;
        self.marks.advance(last - first + 1);
        let event = TxnEvent::of(head, batch, self.segments.active.base, first);
        self.producers.transactions.pending.extend(event);
        if let Some(sequence) = &Sequence::of(head)
            && self.producers.tracks(sequence)
        {
            self.count_new_producers(|producers| {
                producers.note(sequence, first, timestamp, now_ms);
            });
        }
        self.spill_if_full()?;
        Ok(Placed {
            first_offset: first,
            last_offset: last,
            timestamp,
        })
    }

    /// A batch was not stored for a reason that passes, such as a full disk. Its producer sends it again, and may have sent later ones meanwhile: they are out of
    /// order until this one is there.
    pub fn await_batch(&mut self, head: &BatchHead, now_ms: i64) {
        self.resume_producer(head);
        if let Some(sequence) = Sequence::of(head) {
            self.count_new_producers(|producers| producers.await_again(&sequence, now_ms));
        }
    }

    /// Puts a producer's batch into the write buffer, with what the broker sets of it. `create_time` is from [`LogContext::check_batch`].
    fn put_encoded(
        &mut self,
        batch: &[u8],
        head: &BatchHead,
        first: i64,
        create_time: Option<i64>,
        now_ms: i64,
    ) {
        self.begin_encoding();
        let start = self.buffer.len();
        self.buffer.extend_from_slice(batch);
        let stored = self.buffer.get_mut(start..).unwrap_or_default();
        set_place(stored, first, self.epochs.latest());
        // As in Kafka, the topic decides who sets the timestamps, and the records decide the largest.
        match (self.config.timestamp_type, create_time) {
            (TimestampType::LogAppendTime, _) => set_append_time(stored, now_ms),
            (TimestampType::CreateTime, Some(max)) => {
                if max != head.max_timestamp || head.attributes.is_append_time() {
                    set_create_time(stored, max);
                }
            }
            (TimestampType::CreateTime, None) => {
                // All records have this delta, normally 0.
                let delta = NO_TIMESTAMP.wrapping_sub(head.base_timestamp);
                set_first_time(stored, now_ms.wrapping_sub(delta));
                if delta != 0 {
                    set_create_time(stored, now_ms);
                }
            }
        }
    }

    /// Where the batch is already, if its producer sent it before.
    fn find_duplicate(
        &self,
        sequence: &Sequence,
        head: &BatchHead,
    ) -> Result<Option<Placed>, Error> {
        match self.producers.admit(sequence) {
            Admission::New => Ok(None),
            Admission::Duplicate {
                first_offset,
                timestamp,
            } => Ok(Some(Placed {
                first_offset,
                last_offset: first_offset + i64::from(head.last_offset_delta),
                timestamp,
            })),
            Admission::OutOfOrder => Err(Error::OutOfOrder {
                producer: head.producer_id,
                sequence: head.base_sequence,
            }),
            Admission::Fenced => Err(Error::Fenced {
                producer: head.producer_id,
                epoch: head.producer_epoch,
            }),
        }
    }
}

impl<F: Fs> LogContext<F> {
    /// Checks a batch and all its records against a topic's configs. Returns its largest create time, or `None` if the broker sets the timestamps.
    ///
    /// # Errors
    /// Why such a topic refuses the batch.
    pub(crate) fn check_batch(
        &self,
        config: &LogConfig,
        batch: &[u8],
        now_ms: i64,
    ) -> Result<Option<i64>, Error> {
        if config.record_version != Layout::V3 {
            return Err(Error::Unstorable(EncodeError::NoBatches));
        }
        let (bytes, max) = (batch.len(), config.max_message_bytes as usize);
        if bytes > max {
            return Err(Error::TooLarge { bytes, max });
        }
        let max = config.segment_bytes as usize;
        if bytes > max {
            return Err(Error::LargerThanSegment { bytes, max });
        }
        let summary = self.validate(batch)?;
        if config.cleanup.compacts() && !summary.has_keys {
            return Err(Error::NoKey);
        }
        if config.timestamp_type == TimestampType::LogAppendTime || summary.min_timestamp.is_none()
        {
            return Ok(None);
        }
        config.check_timestamp(summary.max_timestamp, now_ms)?;
        Ok(Some(summary.max_timestamp))
    }
}
