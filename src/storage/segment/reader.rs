//! A segment as readers see it, whether it is sealed or active: Kafka's `LogSegment`.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use super::offset_index::OffsetIndex;
use super::time_index::TimeIndex;
use super::walk::{Bounds, Step, Walk};
use super::window::Window;
use crate::format::batch::{BatchHead, HEAD_BYTES, Unpacked};
use crate::format::{Content, DecodeError, EntryHead, Layout, StoredRecords};
use crate::fs::Fs;
use crate::record::StoredRecord;

/// A larger buffer of decompressed records is freed once its reader has passed them.
pub(in crate::storage) const UNPACKED_KEPT_MAX: usize = 4 << 20;

/// The open files of a segment, up to the end of what readers may see.
///
/// `Log::with_segment` lends it for one read. The other files of this folder add its lookups.
pub(in crate::storage) struct Segment<'a, F: Fs> {
    /// Its offsets and its record format.
    pub(in crate::storage) bounds: Bounds,
    /// The `.log` file.
    pub(in crate::storage) file: &'a Rc<F::File>,
    /// Reads that file through a buffer.
    pub(in crate::storage) window: Window<'a>,
    pub(in crate::storage) index: &'a OffsetIndex<F>,
    pub(in crate::storage) time_index: &'a TimeIndex<F>,
    pub(in crate::storage) index_interval_bytes: u32,
    pub(in crate::storage) decoder: Decoder<'a>,
}

impl<F: Fs> Segment<'_, F> {
    /// The number of bytes that readers may see.
    #[inline]
    pub(in crate::storage) fn size(&self) -> u64 {
        self.window.limit()
    }

    /// The offset that an index entry stands for.
    pub(in crate::storage) fn absolute(&self, relative_offset: u32) -> i64 {
        self.bounds.base.saturating_add(relative_offset.into())
    }

    /// The header at a position, without any check of its batch.
    pub(in crate::storage) fn header(&mut self, position: u64) -> io::Result<Option<EntryHead>> {
        Ok(self.window.head(self.bounds.layout, position)?.ok())
    }

    /// The same with all of Kafka's fields; `None` in the older record formats.
    pub(in crate::storage) fn batch_header(
        &mut self,
        position: u64,
    ) -> io::Result<Option<BatchHead>> {
        if self.bounds.layout != Layout::V3 {
            return Ok(None);
        }
        Ok(BatchHead::parse(self.window.slice(position, HEAD_BYTES as u64)?).ok())
    }

    /// A walk from the last intact indexed batch that ends below `offset`, or else from the start.
    pub(in crate::storage) fn walk_before(&mut self, offset: i64) -> io::Result<Walk> {
        Walk::before(self.bounds, &mut self.window, self.index, offset)
    }

    /// Advances a walk by one batch or one damaged range.
    pub(in crate::storage) fn step(&mut self, walk: &mut Walk) -> io::Result<Step> {
        walk.step(&mut self.window, self.index)
    }

    /// The position and header of a walk's next intact batch, past any damage.
    pub(in crate::storage) fn next_batch(
        &mut self,
        walk: &mut Walk,
    ) -> io::Result<Option<(u64, EntryHead)>> {
        walk.next_entry(&mut self.window, self.index)
    }
}

/// A record, and its place in its batch.
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) struct RecordPlace {
    pub(in crate::storage) offset: i64,
    pub(in crate::storage) timestamp: i64,
    /// Its number from 1, and the number of records; `None` in the older record formats.
    pub(in crate::storage) in_batch: Option<(u32, u32)>,
}

/// Decodes batches. It keeps the last one decompressed, for a reader that stops in its middle.
#[derive(Clone, Copy)]
pub(in crate::storage) struct Decoder<'a>(pub(in crate::storage) &'a RefCell<Unpacked>);

impl Decoder<'_> {
    /// Passes the records of a batch to `read`, which returns whether it has finished with them.
    /// Until then, even a large batch keeps its memory.
    #[inline]
    pub(in crate::storage) fn with_records(
        self,
        content: Content<'_>,
        read: impl FnOnce(StoredRecords<'_>) -> bool,
    ) -> Result<bool, DecodeError> {
        let mut unpacked = self.0.borrow_mut();
        let is_finished = content.records_again(&mut unpacked).map(read);
        if !matches!(is_finished, Ok(false)) {
            unpacked.forget(UNPACKED_KEPT_MAX);
        }
        is_finished
    }

    /// The first record of a batch for which `is_wanted` is true.
    pub(in crate::storage) fn first_record(
        self,
        content: Content<'_>,
        is_wanted: impl Fn(&StoredRecord<'_>) -> bool,
    ) -> Result<Option<RecordPlace>, DecodeError> {
        let count = match content {
            Content::Record(_) => None,
            Content::Batch { head, .. } => Some(head.count.cast_unsigned()),
        };
        let mut found = None;
        self.with_records(content, |records| {
            let mut numbered = (1..).zip(records);
            let wanted = numbered.find(|(_, stored)| is_wanted(stored));
            found = wanted.map(|(number, stored)| RecordPlace {
                offset: stored.offset,
                timestamp: stored.record.timestamp,
                in_batch: count.map(|count| (number, count)),
            });
            true
        })?;
        Ok(found)
    }
}
