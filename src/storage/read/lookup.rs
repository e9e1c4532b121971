//! From an offset to the batch that holds it. Every read begins here.

#![forbid(unsafe_code)]

use std::ops::Range;

use crate::fs::Fs;
use crate::storage::log::Log;
use crate::storage::segment::offset_lookup::{Found, Lookup, Outcome, Purpose, ScanStart, Trace};
use crate::storage::{Damage, Error};

impl<F: Fs> Log<F> {
    /// The lookup: a floor map finds the segment, a binary search over its mapped sparse index
    /// finds a position, and a scan of less than one index interval finds the batch.
    pub(super) fn lookup(&self, offset: i64, purpose: Purpose) -> Result<Lookup, Error> {
        let base = self.segments.floor(offset);
        self.with_segment(base, |segment| {
            let start = segment.search_index(offset)?;
            segment.scan(start, offset, purpose)
        })
    }

    /// [`Log::lookup`], which is repeated with a rebuilt index if the old one proves wrong.
    pub(super) fn lookup_or_rebuild(
        &mut self,
        offset: i64,
        purpose: Purpose,
    ) -> Result<Lookup, Error> {
        let lookup = self.lookup(offset, purpose)?;
        if lookup.trace.is_index_wrong && self.rebuild_indexes(lookup.base) {
            return self.lookup(offset, purpose);
        }
        Ok(lookup)
    }

    /// The first batch at or above an offset. After compaction, it may be in a later segment.
    ///
    /// # Errors
    /// `Corrupt` if damage lies at the offset, or between it and that batch; `Io`.
    pub(super) fn find_batch(
        &mut self,
        wanted: i64,
        purpose: Purpose,
    ) -> Result<Option<Found>, Error> {
        if let Some(found) = self.find_newest(wanted, purpose)? {
            return Ok(Some(found));
        }
        let mut offset = wanted;
        loop {
            let Lookup { base, outcome, .. } = self.lookup_or_rebuild(offset, purpose)?;
            match outcome {
                Outcome::Found(found) => return Ok(Some(found)),
                Outcome::Damaged { position, next, .. } => {
                    return Err(self.damage(base, position, wanted, next));
                }
                Outcome::PastEnd => match self.next_segment(base, offset) {
                    Ok(Some(next_base)) => offset = next_base,
                    Ok(None) => return Ok(None),
                    Err(error) => return Err(reported_at(wanted, error)),
                },
            }
        }
    }

    /// A reader that has waited at the end of the log needs no search: the log remembers the position
    /// of the records that it published last.
    #[inline]
    fn find_newest(&self, offset: i64, purpose: Purpose) -> Result<Option<Found>, Error> {
        let newest = self.marks.newest();
        // Compaction can rewrite any segment but the active one.
        if newest.offset != offset || newest.base != self.segments.active.base {
            return Ok(None);
        }
        let mut start = ScanStart {
            position: newest.position,
            offset,
            trace: Trace::default(),
        };
        self.with_segment(newest.base, |segment| {
            Ok(match segment.scan_headers(&mut start, offset, purpose)? {
                Some(Outcome::Found(found)) if found.head.first_offset == offset => Some(found),
                _ => None,
            })
        })
    }

    /// The next visible segment, for a reader that found nothing from `offset` on in segment `base`.
    ///
    /// # Errors
    /// `Corrupt` if the offsets between the two were lost.
    pub(super) fn next_segment(&mut self, base: i64, offset: i64) -> Result<Option<i64>, Error> {
        let published = self.marks.published();
        let next = self.segments.next_base(base);
        let next = next.filter(|_| base != published.base);
        let gap_end = next.unwrap_or(published.offset);
        if offset < gap_end && self.may_lack_records(base) {
            return Err(self.damage(base, self.segments.file_bytes(base), offset, gap_end));
        }
        Ok(next)
    }

    /// Whether a gap after a segment's last batch would be a loss. It is one if startup has recorded
    /// it so, or if neither compaction nor a repair can have made it.
    pub(in crate::storage) fn may_lack_records(&self, base: i64) -> bool {
        let may_have_gaps = self.config.cleanup.compacts()
            || self.cleaned.is_there()
            || self.cleaned.is_short(base);
        self.cleaned.lost().any(|lost| lost == base)
            || base != self.marks.published().base && !may_have_gaps
    }

    /// The offsets of the batch that holds `offset`, or else that offset alone. It is only a hint:
    /// no checksum is verified, and errors are left to the read.
    pub(crate) fn batch_around(&self, offset: i64) -> Range<i64> {
        let lookup = self
            .check_range(offset)
            .and_then(|()| self.lookup(offset, Purpose::UNCHECKED));
        match lookup.map(|lookup| lookup.outcome) {
            Ok(Outcome::Found(Found { head, .. })) if head.first_offset <= offset => {
                head.first_offset..head.last_offset.saturating_add(1)
            }
            _ => offset..offset.saturating_add(1),
        }
    }

    /// Fails unless a reader may begin at this offset.
    pub(crate) fn check_range(&self, offset: i64) -> Result<(), Error> {
        self.check_online()?;
        if offset < self.earliest || offset > self.high_watermark() {
            return Err(self.out_of_range(offset));
        }
        Ok(())
    }

    pub(in crate::storage) fn out_of_range(&self, offset: i64) -> Error {
        Error::OutOfRange {
            offset,
            earliest: self.earliest,
            latest: self.high_watermark(),
        }
    }

    /// Records damage that a read has met, logs it once, and returns the error for the reader.
    pub(in crate::storage) fn damage(
        &mut self,
        segment: i64,
        position: u64,
        offset: i64,
        next: i64,
    ) -> Error {
        if self.health.note_damage(segment, position, (offset, next)) {
            self.context.has_new_damage.set(true);
            log::error!(
                "{} is damaged: offset={offset} position={position} of {segment:020}.log, reading continues at offset {next}; `mini-broker repair DIR --from BACKUP` previews the repair",
                self.label()
            );
        }
        Error::Corrupt(Damage {
            offset,
            position,
            next,
            segment,
        })
    }
}

/// Reports damage at the offset that the reader has requested.
pub(super) fn reported_at(offset: i64, error: Error) -> Error {
    match error {
        Error::Corrupt(damage) => Error::Corrupt(Damage { offset, ..damage }),
        error => error,
    }
}
