//! Reads that return an entry of the record cache instead of a copy, for readers that may use only
//! a few of its records.

use std::ops::Range;
use std::rc::Rc;

use crate::api::CrcMode;
use crate::format::batch;
use crate::record::{Isolation, Records};
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::log::aborts::AbortFilter;
use crate::storage::record_cache::{Decoded, Kind};
use crate::storage::segment::offset_lookup::{Outcome, Purpose};

/// The stored bytes that are read ahead at once.
const READ_AHEAD_BYTES: u64 = 64 * 1024;

/// The bytes of records that [`Log::read_batch_start`] decodes.
const BATCH_START_BYTES: u32 = if cfg!(test) { 256 } else { 16 * 1024 };

/// A reader that takes more at once soon needs the whole batch.
const FEW_RECORDS: u64 = 8;

impl Log {
    /// The records from `offset` on, and possibly earlier ones, for a reader that takes at most
    /// `count` now and will come back for more.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub(crate) fn read_ahead(
        &mut self,
        isolation: Isolation,
        offset: i64,
        count: u64,
    ) -> Result<Rc<Decoded>, Error> {
        self.check_range(offset)?;
        let kind = Kind::from(isolation);
        let has_more = |decoded: &Decoded| decoded.offsets.end.abs_diff(offset) > count;
        if let Some(decoded) = self.context.records.get(self.id, kind, offset) {
            if !has_more(&decoded) {
                let start = decoded.offsets.start;
                self.context.records.remove(self.id, kind, start);
            }
            return Ok(decoded);
        }
        if let Some(decoded) = self.cached_batch(isolation, offset, &mut AbortFilter::default()) {
            return Ok(decoded);
        }
        let has_backlog = self.read_end(isolation) - offset > FEW_RECORDS.cast_signed();
        let start =
            (count <= FEW_RECORDS && has_backlog).then(|| self.read_batch_start(isolation, offset));
        let decoded = Rc::new(if let Some(decoded) = start.flatten() {
            decoded
        } else {
            let (mut records, limits) = (Records::new(), (u64::MAX, READ_AHEAD_BYTES));
            let read =
                self.read_isolated(isolation, offset, limits, CrcMode::Check, &mut records)?;
            Decoded::new(offset..read.next_offset, records)
        });
        if has_more(&decoded) {
            let entry = Rc::clone(&decoded);
            self.context.records.insert(self.id, kind, entry);
        }
        Ok(decoded)
    }

    /// The first records of a large batch that begins at `offset`. A queue visits all partitions in
    /// turn, so its first jobs would otherwise wait for a whole batch of each. `None` leaves
    /// everything else, also damage, to an ordinary read.
    fn read_batch_start(&self, isolation: Isolation, offset: i64) -> Option<Decoded> {
        let lookup = self.lookup(offset, Purpose::Decode(CrcMode::Check)).ok()?;
        let Outcome::Found(found) = lookup.outcome else {
            return None;
        };
        if found.head.first_offset != offset
            || found.head.last_offset == offset
            || found.head.length < 2 * BATCH_START_BYTES
        {
            return None;
        }
        let decode = |entry: &[u8], scratch: &mut Vec<u8>| {
            let (head, _) = batch::frame(entry).ok()?;
            if isolation == Isolation::Committed
                && AbortFilter::default().is_aborted(self, &head).ok()?
            {
                return None;
            }
            let (mut records, mut end) = (Records::new(), offset);
            for stored in batch::first_records(entry, scratch, BATCH_START_BYTES as usize)? {
                records.push(&stored);
                end = stored.offset + 1;
            }
            Some(Decoded::new(offset..end, records))
        };
        let read = self.with_segment(found.base, |segment| {
            let entry = segment.window.entry(found.position, &found.head)?;
            Ok(decode(entry, &mut segment.decoder.0.borrow_mut()))
        });
        read.ok()?
    }

    /// The batch that has all these offsets, and whether this call has cached it. `None` if it is
    /// not worth caching, or if an ordinary read must skip it or report an error.
    pub(crate) fn shared_batch(
        &mut self,
        isolation: Isolation,
        Range { start, end }: Range<i64>,
    ) -> Option<(Rc<Decoded>, bool)> {
        if self.check_range(start).is_err() || end > self.read_end(isolation) {
            return None;
        }
        let mut filter = AbortFilter::default();
        let cached = self.cached_batch(isolation, start, &mut filter);
        let is_new = cached.is_none();
        let decoded = cached.or_else(|| {
            // A read that stops within a batch caches it.
            let first = &mut Records::new();
            self.read_isolated(isolation, start, (1, 1), CrcMode::Check, first)
                .ok()?;
            let decoded = self.cached_batch(isolation, start, &mut filter)?;
            if decoded.offsets == (start..end) {
                // A reader that moves backwards has left the next batch.
                self.context.records.remove(self.id, Kind::Batch, end);
            }
            Some(decoded)
        })?;
        (end <= decoded.offsets.end).then_some((decoded, is_new))
    }

    /// A scan has passed the batch that it had cached from `start` on.
    pub(crate) fn release_batch(&self, start: i64) {
        self.context.records.release(self.id, start);
    }

    /// The cached batch that has this offset, if the reader may see it.
    #[inline]
    pub(super) fn cached_batch(
        &self,
        isolation: Isolation,
        offset: i64,
        filter: &mut AbortFilter,
    ) -> Option<Rc<Decoded>> {
        let decoded = self.context.records.get(self.id, Kind::Batch, offset)?;
        let (_, head) = decoded.batch.as_ref()?;
        let is_visible = offset < self.read_end(isolation)
            && (isolation == Isolation::Uncommitted || !filter.is_aborted(self, head).ok()?);
        is_visible.then_some(decoded)
    }
}
