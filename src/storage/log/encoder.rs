//! Encodes records into the write buffer of the active segment, and assigns their offsets.
//!
//! Nothing here can fail or touches a file. `append.rs` and `batches.rs` have checked the records,
//! and have rolled if necessary.
//!
//! A Kafka producer's batch needs only [`Encoder::put_batch`]. The other methods encode single
//! records, from the line protocol and the broker itself: as Kafka's record batches (format 3), or in
//! the broker's own formats 1 and 2.

use super::Log;
use super::marks::Marks;
use crate::format::Layout;
use crate::format::batch::{
    BatchBuilder, BatchHead, set_append_time, set_create_time, set_first_time, set_place,
};
use crate::format::compression::Codec;
use crate::fs::Fs;
use crate::record::{Batch, NO_TIMESTAMP, Record};
use crate::storage::data_dir::EpochHistory;
use crate::storage::segment::active::{Active, OpenBatch};
use crate::storage::{LogConfig, LogContext, TimestampType};

pub(super) struct Encoder<'a, F: Fs> {
    active: &'a mut Active<F>,
    marks: &'a mut Marks,
    config: &'a LogConfig,
    epochs: &'a EpochHistory,
    /// Lends the write buffers.
    context: &'a LogContext<F>,
}

impl<F: Fs> Log<F> {
    #[inline]
    pub(super) fn encoder(&mut self) -> Encoder<'_, F> {
        Encoder {
            active: &mut self.segments.active,
            marks: &mut self.marks,
            config: &self.config,
            epochs: &self.epochs,
            context: &self.context,
        }
    }
}

impl<F: Fs> Encoder<'_, F> {
    #[inline]
    fn begin(&mut self, now_ms: i64) {
        if self.active.buffer.capacity() == 0 {
            self.active.buffer = self.context.take_buffer();
        }
        if self.active.size() == 0 {
            self.active.layout = self.config.record_version;
        }
        self.active.last_append_ms = now_ms;
    }

    #[inline]
    fn index_batch(&mut self, position: u64, last_offset: i64, max_timestamp: i64) {
        let interval = self.config.index_interval_bytes;
        self.active
            .index_batch(position, last_offset, max_timestamp, interval);
    }

    /// Adds a single record, which takes at most `bytes`.
    #[inline]
    pub(super) fn put_record(&mut self, record: &Record<'_>, bytes: u32, now_ms: i64) {
        self.begin(now_ms);
        let (offset, position, layout) =
            (self.marks.next(), self.active.size(), self.active.layout);
        if layout == Layout::V3 {
            self.put_in_open_batch(record, bytes);
        } else {
            layout.put(offset, record, bytes, &mut self.active.buffer);
            self.index_batch(position, offset, record.timestamp);
        }
        self.marks.advance(1);
    }

    /// In record format 3, single records are collected in batches of up to one index interval, so
    /// that a lookup scans no more than in the other formats.
    fn put_in_open_batch(&mut self, record: &Record<'_>, bytes: u32) {
        let append_time = match self.config.timestamp_type {
            TimestampType::LogAppendTime => Some(record.timestamp),
            TimestampType::CreateTime => None,
        };
        let interval = u64::from(self.config.index_interval_bytes);
        let has_room = self.active.open_batch.as_ref().is_some_and(|open| {
            let len = open.builder.len(&self.active.buffer) as u64;
            open.append_time == append_time && len + u64::from(bytes) <= interval
        });
        if !has_room {
            self.close_batch();
        }
        let (offset, buffer) = (self.marks.next(), &mut self.active.buffer);
        let open = self.active.open_batch.get_or_insert_with(|| OpenBatch {
            builder: BatchBuilder::new(offset, record.timestamp, buffer),
            append_time,
        });
        let is_added = open.builder.push(offset, record, buffer);
        debug_assert!(is_added, "its length was checked");
    }

    /// Completes the open batch, if there is one.
    #[inline]
    pub(super) fn close_batch(&mut self) {
        if let Some(open) = self.active.open_batch.take() {
            self.finish_batch(open);
        }
    }

    fn finish_batch(&mut self, open: OpenBatch) {
        let buffer = &mut self.active.buffer;
        let start = buffer.len() - open.builder.len(buffer);
        let head = open.builder.finish(Codec::None, &mut Vec::new(), buffer);
        let stored = buffer.get_mut(start..).unwrap_or_default();
        set_place(stored, head.first_offset, self.epochs.latest());
        if let Some(timestamp) = open.append_time {
            set_append_time(stored, timestamp);
        }
        let position = self.active.written.bytes + start as u64;
        self.index_batch(position, head.last_offset, head.max_timestamp);
    }

    /// Adds a producer's batch, and sets its offset, leader epoch and timestamps. `create_time` is
    /// its largest timestamp, unless the broker sets them. No batch may be open.
    #[inline]
    pub(super) fn put_batch(
        &mut self,
        batch: &[u8],
        head: &BatchHead,
        create_time: Option<i64>,
        now_ms: i64,
    ) {
        self.begin(now_ms);
        let (first, position) = (self.marks.next(), self.active.size());
        let start = self.active.buffer.len();
        self.active.buffer.extend_from_slice(batch);
        let stored = self.active.buffer.get_mut(start..).unwrap_or_default();
        // Sets the base offset and the leader epoch, which the checksum does not cover.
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
                // The producer has set no timestamps. The base timestamp is chosen so that all
                // records, which have this delta from it, get `now_ms`.
                let delta = NO_TIMESTAMP.wrapping_sub(head.base_timestamp);
                set_first_time(stored, now_ms.wrapping_sub(delta));
                if delta != 0 {
                    set_create_time(stored, now_ms);
                }
            }
        }
        let last_delta = i64::from(head.last_offset_delta);
        self.index_batch(position, first + last_delta, create_time.unwrap_or(now_ms));
        self.marks.advance(last_delta + 1);
    }

    /// A fast path for record formats 1 and 2. Adds records as long as they need no decision: they
    /// have the `timestamp` of the previous one, get no index entry, cause no roll, and take at most
    /// `room` bytes. Returns their number, and the first other record.
    #[inline]
    pub(super) fn put_similar<'r>(
        &mut self,
        records: &mut impl Iterator<Item = Record<'r>>,
        timestamp: i64,
        room: u64,
        now_ms: i64,
    ) -> (u32, Option<Record<'r>>) {
        let (active, config) = (&mut *self.active, self.config);
        let next_indexed = active.next_indexed_position(config.index_interval_bytes);
        let is_possible = active.layout != Layout::V3 && !active.is_full(config);
        let Some(next_indexed) = next_indexed.filter(|_| is_possible) else {
            return (0, records.next());
        };
        let offset_max = active
            .base
            .saturating_add(i32::MAX.into())
            .min(i64::MAX - 1);
        let (layout, mut position, mut count) = (active.layout, active.size(), 0);
        let end = active.size_limit.min(position.saturating_add(room));
        for mut record in records {
            record.timestamp = config.stamp(&record, now_ms);
            let is_similar = record.timestamp == timestamp
                && position < next_indexed
                && self.marks.next() <= offset_max;
            match config.stored_bytes(&record) {
                Ok(bytes) if is_similar && position + u64::from(bytes) <= end => {
                    layout.put(self.marks.next(), &record, bytes, &mut active.buffer);
                    position += u64::from(bytes);
                    self.marks.advance(1);
                    count += 1;
                }
                Ok(_) | Err(_) => return (count, Some(record)),
            }
        }
        (count, None)
    }

    /// A fast path for the line protocol's `Batch` of packed records, which format 2 copies as they are.
    /// They are added in runs, of which only the first record may get an index entry.
    pub(super) fn put_packed(&mut self, batch: &Batch<'_>, now_ms: i64) {
        self.begin(now_ms);
        let (layout, interval) = (self.active.layout, self.config.index_interval_bytes);
        let mut records = batch.entries();
        loop {
            let (offset, position) = (self.marks.next(), self.active.size());
            // If this run's first record gets an entry, the next one is due an interval later.
            let whole = u64::from(interval).max(1);
            let room = match self.active.next_indexed_position(interval) {
                Some(next_indexed) if next_indexed > position => whole.min(next_indexed - position),
                _ => whole,
            };
            let count =
                layout.put_packed(offset, now_ms, &mut records, room, &mut self.active.buffer);
            if count == 0 {
                return;
            }
            self.index_batch(position, offset, now_ms);
            self.marks.advance(i64::from(count));
        }
    }
}
