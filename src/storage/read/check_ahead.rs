//! Verifies the checksums of the batches that a lagging consumer will fetch next.
//!
//! Old batches are verified before they are sent (`check.rs`). For a consumer that reads a backlog,
//! that would add to each round trip, and delay other clients. So it is done early, in short slices,
//! while the consumer works on its last response.
//!
//! A [`CheckAhead`] is the progress for one consumer: the verified `bytes` and `offsets`, and the
//! position `stop` at which it ends. It serves one read, and expires within seconds.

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
    /// Verifies the next slice.
    fn advance<F: Fs>(&mut self, log: &Log<F>) {
        let slice_end = self.stop.min(self.bytes.end + SLICE_BYTES);
        let _ = log.with_segment(self.base, |it| {
            self.verify_up_to(slice_end, it, &log.epochs)
        });
        if self.bytes.end < slice_end {
            // The next batch is damaged, unreadable or not in memory. Give up, and leave it to the read.
            self.stop = self.bytes.end;
        }
    }

    /// Adds the intact batches that begin before `slice_end`, unless that would wait for the disk.
    fn verify_up_to<F: Fs>(
        &mut self,
        slice_end: u64,
        segment: &mut Segment<'_, F>,
        epochs: &EpochHistory,
    ) -> io::Result<()> {
        // The bytes will be sent from the file, so the file is what must be checked.
        segment.window.cached = None;
        let (position, size) = (self.bytes.end, segment.size());
        if !segment.file.is_cached(position..slice_end) {
            return Ok(());
        }
        // One large batch can reach far beyond the slice.
        let head = segment.header(position)?;
        let first_end = position + head.map_or(0, |head| u64::from(head.length));
        // A read takes its first batch whatever its size, and later ones only if they fit.
        let will_be_read = self.bytes.is_empty() || first_end <= self.stop;
        if will_be_read && segment.file.is_cached(slice_end..first_end.min(size)) {
            let walk = Walk::new(segment.bounds, position, self.offsets.end);
            (self.bytes.end, self.offsets.end) =
                segment.check_batches(walk, slice_end, size, epochs);
        }
        Ok(())
    }
}

impl<F: Fs> Log<F> {
    /// Whether [`Log::check_ahead`] has work. A read of old batches leaves some for the next one.
    #[inline]
    pub(crate) fn wants_check_ahead(&self) -> bool {
        self.trust.ahead.checks.iter().any(CheckAhead::is_pending)
    }

    /// Verifies one slice. The broker calls this in the background.
    pub(crate) fn check_ahead(&mut self) {
        let mut ahead = std::mem::take(&mut self.trust.ahead);
        if let Some(check) = ahead.checks.iter_mut().find(|check| check.is_pending()) {
            check.advance(self);
        }
        self.trust.ahead = ahead;
    }

    /// Whether [`Log::check_before_read`] can save a read of batches any work.
    pub(crate) fn can_check_before_read(&self) -> bool {
        self.segments.active.layout == Layout::V3 && !self.health.is_damaged
    }

    /// Verifies what a Fetch is about to read, so that its work is spread over several turns. Returns
    /// `None` if the budget ends first, after at least one slice; the caller then calls it again.
    ///
    /// Otherwise it returns the number of verified bytes. If that is 0, because of an error or an older
    /// record format, the read does its own checks and reports any error.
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
        let mut check = self.trust.ahead.checks.remove(index);
        while check.is_pending() {
            check.advance(self);
            if budget.is_spent() {
                break;
            }
        }
        let intact_bytes = (!check.is_pending()).then(|| check.bytes.end - check.bytes.start);
        self.trust.ahead.checks.insert(index, check);
        intact_bytes
    }
}
