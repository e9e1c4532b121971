//! READ. A long one is served in parts over several turns: the first comes as `Outcome::Streaming` or as an event, further ones as events, and the
//! last as the response. The session joins them.

use super::reader::Reader;
use super::requests::ReadError;
use super::tail::Position;
use super::waiters::Parked;
use crate::api::{CrcMode, Response};
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::record::Records;
use crate::storage::ReadLimits;

impl Parked {
    /// Whether the records just returned are not the last of their response.
    pub(super) fn has_more_parts(&self) -> bool {
        matches!(self, Self::Read { limits, .. } if limits.is_continued)
    }
}

impl<F: Fs> Store<F> {
    /// The next records of a READ; `None` while it waits for records, for memory or for another long read.
    pub(super) fn try_read(
        &mut self,
        reader: Reader<'_>,
        at: &mut Position,
        limits: &mut ReadLimits,
        crc: CrcMode,
        is_over: bool,
    ) -> Result<Option<Response>, ReadError> {
        let place = self
            .waiters
            .long_reads
            .iter()
            .position(|queued| *queued == reader.connection);
        if place > Some(0)
            || !limits.is_continued
                && !self.has_memory_to_read(reader, at.key, at.offset, limits.records)
        {
            return Ok(None);
        }
        let isolation = reader.isolation;
        let mut records = Records::new();
        let log = &mut self.written(at.key)?.log;
        let high_watermark = log.read_end(isolation);
        let allowed = limits.within(reader.within_quota(u64::MAX));
        let (next_offset, rest) =
            match log.read_part(isolation, at.offset, allowed, crc, &mut records) {
                Ok((outcome, rest)) => (outcome.next_offset, rest),
                // The earlier parts are returned, and the next READ gets the error.
                Err(_) if limits.is_continued => (at.offset, None),
                Err(error) => return Err(self.read_error(at.key, &error)),
            };
        if rest.is_some() && place.is_none() {
            self.waiters.long_reads.push_back(reader.connection);
            if self.waiters.long_reads.len() > 1 {
                return Ok(None);
            }
        }
        let has_skipped = (at.offset.saturating_add(1)..high_watermark).contains(&next_offset);
        at.offset = next_offset;
        if records.is_empty() && !limits.is_continued && (!is_over || has_skipped) {
            // At most removed offsets were there: the request waits for records after them.
            self.waiters.end_long_read(reader.connection);
            return Ok(None);
        }
        match rest {
            Some(rest) => *limits = rest,
            None => limits.is_continued = false,
        }
        self.count_records(at.key, &records);
        Ok(Some(Response::Records {
            partition: at.number,
            records,
            next_offset,
            high_watermark,
        }))
    }
}
