//! What reads of committed records need beyond the filter in `records.rs`.

use crate::api::CrcMode;
use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::fs::Fs;
use crate::record::{Isolation, Records};
use crate::storage::log::Log;
use crate::storage::segment::lookup::Located;
use crate::storage::{Aborted, Error};

/// Bytes that a lookup by time reads at once, after the index led it to an aborted record.
const SEARCH_BYTES: u64 = 64 * 1024;

impl<F: Fs> Log<F> {
    /// The aborted transactions that overlap the offsets `from..to`.
    pub(super) fn aborted_in(&self, from: i64, to: i64) -> impl Iterator<Item = Aborted> {
        self.producers.transactions.aborted_in(from, to).copied()
    }

    /// Whether a record is `aborted` or in an `open` transaction, and the offset up to which the same holds.
    pub(crate) fn record_state(
        &mut self,
        offset: i64,
    ) -> Result<(Option<&'static str>, i64), Error> {
        let Some((base, found)) = self.locate(offset, self.as_stored())? else {
            return Ok((None, offset));
        };
        let head = self.with_view(base, |_, window| {
            Ok(BatchHead::parse(window.slice(found.position, HEAD_BYTES as u64)?).ok())
        })?;
        let state = head.and_then(|head| {
            let open = self
                .open_transaction(head.producer_id)
                .filter(|open| open.first_offset <= offset);
            self.producers
                .transactions
                .is_aborted(&head)
                .then_some("aborted")
                .or(open.map(|_| "open"))
        });
        Ok((state, found.head.last_offset))
    }

    /// Moves the end of a file range (position and offset) back to the batch that begins at `stop`.
    pub(super) fn cut_range(
        &mut self,
        base: i64,
        (position, offset): (u64, i64),
        stop: i64,
    ) -> Result<(u64, i64), Error> {
        if offset <= stop {
            return Ok((position, offset));
        }
        let cut = match self.locate_in(base, stop, self.as_stored())?.0 {
            Located::Found(found) => found.position,
            Located::Damaged { position, .. } => position,
            Located::PastEnd => position,
        };
        Ok((cut.min(position), stop))
    }

    /// [`Log::offset_at_time`] among the records of an isolation level.
    pub(crate) fn offset_at_time_isolated(
        &mut self,
        isolation: Isolation,
        timestamp: i64,
    ) -> Result<Option<(i64, i64)>, Error> {
        let end = self.read_end(isolation);
        let found = self
            .offset_at_time(timestamp)?
            .filter(|(offset, _)| *offset < end);
        let Some((mut offset, _)) = found else {
            return Ok(None);
        };
        if isolation == Isolation::Uncommitted
            || self.aborted_in(offset, offset + 1).next().is_none()
        {
            return Ok(found);
        }
        while offset < end {
            let mut records = Records::new();
            let next = match self.read(offset, u64::MAX, SEARCH_BYTES, CrcMode::Check, &mut records)
            {
                Err(Error::Corrupt(damage)) => damage.next,
                read => read?.next_offset,
            };
            if let Some(stored) = records
                .iter()
                .find(|stored| stored.record.timestamp >= timestamp)
            {
                return Ok(Some((stored.offset, stored.record.timestamp)));
            }
            offset = next.max(offset + 1);
        }
        Ok(None)
    }
}
