//! Checks a replaying reader's next range in short slices, while the client works on the last one.
//!
//! That keeps the check out of the reader's round trip, and lets other clients run in between. A
//! result serves one read and expires within seconds, so it does not go stale.

use std::io;

use crate::format::Layout;
use crate::fs::{Fs, ReadAt};
use crate::storage::data_dir::EpochHistory;
use crate::storage::log::Log;
use crate::storage::log::trust::{CheckAhead, SLICE_BYTES};
use crate::storage::segment::Segment;
use crate::storage::segment::offset_lookup::{Outcome, Purpose};
use crate::storage::segment::range::CHECK_BYTES_MAX;
use crate::storage::segment::walk::Walk;
use crate::work::Budget;

impl CheckAhead {
    /// Checks the next slice. At anything that is damaged or not in memory, the check ends early.
    fn advance<F: Fs>(&mut self, log: &Log<F>) {
        let stop = self.stop.min(self.bytes.end + SLICE_BYTES);
        // An error is left to the read.
        let _ = log.with_segment(self.base, |segment| self.pass(segment, stop, &log.epochs));
        if self.bytes.end < stop {
            self.stop = self.bytes.end;
        }
    }

    fn pass<F: Fs>(
        &mut self,
        segment: &mut Segment<'_, F>,
        stop: u64,
        epochs: &EpochHistory,
    ) -> io::Result<()> {
        // The bytes will be sent from the file, so the file is what must be checked.
        segment.window.cached = None;
        let (position, size) = (self.bytes.end, segment.size());
        if !segment.file.is_cached(position..stop) {
            return Ok(());
        }
        // One large batch can reach far beyond the slice.
        let head = segment.header(position)?;
        let first_end = position + head.map_or(0, |head| u64::from(head.length));
        let is_wanted = self.bytes.is_empty() || first_end <= self.stop;
        if is_wanted && segment.file.is_cached(stop..first_end.min(size)) {
            let walk = Walk::new(segment.bounds, position, self.offsets.end);
            (self.bytes.end, self.offsets.end) = segment.check_batches(walk, stop, size, epochs);
        }
        Ok(())
    }
}

impl<F: Fs> Log<F> {
    /// Whether [`Log::check_ahead`] has work.
    #[inline]
    pub(crate) fn wants_check_ahead(&self) -> bool {
        self.trust.ahead.0.iter().any(CheckAhead::is_pending)
    }

    /// Checks one slice.
    pub(crate) fn check_ahead(&mut self) {
        let mut checks = std::mem::take(&mut self.trust.ahead);
        if let Some(check) = checks.0.iter_mut().find(|check| check.is_pending()) {
            check.advance(self);
        }
        self.trust.ahead = checks;
    }

    /// Whether [`Log::check_before_read`] can save a read of batches any work.
    pub(crate) fn can_check_before_read(&self) -> bool {
        self.segments.active.layout == Layout::V3 && !self.health.is_damaged
    }

    /// Checks the range of a read of batches, at least one slice of it. Returns the intact bytes,
    /// or `None` if the budget ended first. Errors are left to the read.
    pub(crate) fn check_before_read(
        &mut self,
        offset: i64,
        max_bytes: u64,
        budget: Budget,
    ) -> Option<u64> {
        // The check itself compares the first batch's checksum.
        let lookup = self
            .check_range(offset)
            .and_then(|()| self.lookup(offset, Purpose::UNCHECKED));
        let first = match lookup.map(|lookup| lookup.outcome) {
            Ok(Outcome::Found(first)) if first.layout == Layout::V3 => first,
            _ => return Some(0),
        };
        let (_, size) = self.visible_end(first.base);
        let stop = size.min(first.position + max_bytes.min(CHECK_BYTES_MAX));
        let now_ms = self.context.turn_ms.get();
        let index = self.trust.ahead.add_or_extend(&first, stop, now_ms);
        let mut check = self.trust.ahead.0.remove(index);
        while check.is_pending() {
            check.advance(self);
            if budget.is_spent() {
                break;
            }
        }
        let intact_bytes = (!check.is_pending()).then(|| check.bytes.end - check.bytes.start);
        self.trust.ahead.0.insert(index, check);
        intact_bytes
    }
}
