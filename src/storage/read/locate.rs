//! From an offset to its segment, by the floor of the base offsets, and to the entry that holds it.

#![forbid(unsafe_code)]

use std::ops::Range;

use crate::fs::Fs;

use crate::storage::log::Log;
use crate::storage::segment::lookup::{Found, Located, Look, Trail};
use crate::storage::{Damage, Error};

impl<F: Fs> Log<F> {
    /// Looks a segment up; where its index misled the lookup, the index is rebuilt and the lookup done again.
    pub(in crate::storage) fn locate_in(
        &mut self,
        base: i64,
        offset: i64,
        look: Look,
    ) -> Result<(Located, Trail), Error> {
        let (located, trail) =
            self.with_view(base, |view, window| view.locate(window, offset, look))?;
        if trail.index_is_odd && self.mend_index(base) {
            return self.with_view(base, |view, window| view.locate(window, offset, look));
        }
        Ok((located, trail))
    }

    /// Finds the first entry at or above `offset`, in its segment or a later one, and gives the segment's base.
    ///
    /// # Errors
    /// `Corrupt` where the offset lies in damage; `Io`.
    pub(in crate::storage) fn locate(
        &mut self,
        asked: i64,
        look: Look,
    ) -> Result<Option<(i64, Found)>, Error> {
        // Compaction can rewrite any other segment.
        let newest = self.marks.newest();
        let (base, start) = (newest.base, (newest.position, asked));
        if newest.offset == asked
            && base == self.segments.active.base
            && let Some(Located::Found(found)) = self.with_view(base, |view, window| {
                view.scan(window, start, asked, look, &mut Trail::default())
            })?
            && found.head.first_offset == asked
        {
            return Ok(Some((base, found)));
        }
        let mut offset = asked;
        let mut base = self.segments.floor(offset);
        loop {
            let (located, _) = self.locate_in(base, offset, look)?;
            match located {
                Located::Found(found) => return Ok(Some((base, found))),
                Located::Damaged { position, next, .. } => {
                    return Err(self.damage(base, position, asked, next));
                }
                Located::PastEnd => {}
            }
            let next = self.pass_segment(base, offset);
            let Some(next) = next.map_err(|error| asked_at(asked, error))? else {
                return Ok(None);
            };
            base = next;
            offset = offset.max(next);
        }
    }

    /// The offsets of the batch that holds `offset`, or else that offset alone. It is only a hint: no checksum is verified, and errors are left to the read.
    pub(crate) fn batch_around(&mut self, offset: i64) -> Range<i64> {
        let located = self.check_range(offset).and_then(|()| {
            let base = self.segments.floor(offset);
            self.with_view(base, |view, window| {
                view.locate(window, offset.max(base), Look::Whole { trusted_from: 0 })
            })
        });
        match located {
            Ok((Located::Found(Found { head, .. }), _)) if head.first_offset <= offset => {
                head.first_offset..head.last_offset.saturating_add(1)
            }
            _ => offset..offset.saturating_add(1),
        }
    }

    /// For entries that are given as they are stored.
    pub(in crate::storage) fn as_stored(&self) -> Look {
        Look::Whole {
            trusted_from: self.trusted_from(),
        }
    }

    /// Whether offsets between a segment's end and what follows it, if there are any, were lost.
    pub(in crate::storage) fn may_lack_records(&self, base: i64) -> bool {
        let may_have_gaps = self.config.cleanup.compacts()
            || self.cleaned.is_there()
            || self.cleaned.is_short(base);
        self.cleaned.lost().any(|lost| lost == base)
            || base != self.marks.published().base && !may_have_gaps
    }

    /// The next visible segment, for a reader that found nothing from `offset` on in segment `base`.
    ///
    /// # Errors
    /// `Corrupt` if offsets between the two were lost. A gap is a loss if startup recorded it as one, or if neither compaction nor repair can
    /// have made it.
    pub(super) fn pass_segment(&mut self, base: i64, offset: i64) -> Result<Option<i64>, Error> {
        let published = self.marks.published();
        let next = self
            .segments
            .next_base(base)
            .filter(|_| base != published.base);
        let gap_end = next.unwrap_or(published.offset);
        if offset < gap_end && self.may_lack_records(base) {
            let bytes = self
                .segments
                .sealed()
                .get(&base)
                .map(|segment| segment.bytes);
            let position = bytes.unwrap_or(self.segments.active.written.bytes);
            return Err(self.damage(base, position, offset, gap_end));
        }
        Ok(next)
    }
}

/// Reports damage at the offset that the reader asked for.
pub(super) fn asked_at(offset: i64, error: Error) -> Error {
    match error {
        Error::Corrupt(damage) => Error::Corrupt(Damage { offset, ..damage }),
        error => error,
    }
}
