//! Reads batches as a range of their file, which is sent without decoding: Kafka's `LogSegment.read`.

use std::ops::Range;
use std::rc::Rc;

use crate::api::FileRange;
use crate::format::Layout;
use crate::fs::{Fs, ReadAt};
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::segment::offset_lookup::{Found, Outcome};

/// How much a reader takes as batches.
#[derive(Debug, Clone, Copy)]
pub struct BatchLimits {
    /// Bytes of all batches.
    pub max_bytes: u64,
    /// Bytes that may be converted or copied, which take memory until they are sent.
    pub made_bytes: u64,
    /// Whether the first batch is returned whatever its size: Kafka's `minOneMessage`.
    pub has_to: bool,
}

/// The protocol of the client, which decides what it can take as it is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// Takes only record format 3. It skips markers and aborted batches by itself.
    Kafka,
    /// Takes formats 1 and 2, and format 3 on request. It knows nothing of transactions.
    Line { takes_batches: bool },
}

impl Protocol {
    fn takes(self, layout: Layout) -> bool {
        match self {
            Self::Kafka => layout == Layout::V3,
            Self::Line { takes_batches } => takes_batches || layout != Layout::V3,
        }
    }
}

pub(super) enum RangeRead {
    /// The first batch may begin before the offset that was requested.
    Batches {
        range: FileRange,
        offsets: Range<i64>,
    },
    /// There is no new record, or the first batch exceeds the limit.
    Nothing,
    /// Compaction or a power cut has left no record at these offsets.
    Gap,
    /// The client cannot take the stored bytes, so the records must be converted.
    NeedsConversion,
}

/// Whole batches of one segment, which have not been checked yet.
pub(super) struct Candidate<T> {
    pub(super) file: Rc<T>,
    pub(super) first: Found,
    /// The position after the last batch.
    pub(super) end: u64,
    pub(super) next_offset: i64,
}

impl<F: Fs> Log<F> {
    /// The batches of one segment that hold the first of these offsets, within the limits. The range
    /// ends before any damage, so that the next read begins with the error.
    #[inline]
    pub(super) fn read_stored(
        &mut self,
        offsets: Range<i64>,
        limits: BatchLimits,
        protocol: Protocol,
    ) -> Result<RangeRead, Error> {
        self.check_range(offsets.start)?;
        if offsets.is_empty() {
            return Ok(RangeRead::Nothing);
        }
        let found = self.find_batch(offsets.start, self.send_from(offsets.start))?;
        let Some(first) = found.filter(|first| first.head.first_offset < offsets.end) else {
            return Ok(RangeRead::Gap);
        };
        if !protocol.takes(first.layout) {
            return Ok(RangeRead::NeedsConversion);
        }
        let Some(mut candidate) = self.candidate(first, limits, protocol)? else {
            return Ok(RangeRead::Nothing);
        };
        let transactions = &self.producers.transactions;
        if protocol != Protocol::Kafka
            && transactions.may_overlap(offsets.start, candidate.next_offset)
        {
            return Ok(RangeRead::NeedsConversion);
        }
        if candidate.next_offset > offsets.end {
            self.shorten(&mut candidate, offsets.end)?;
        }
        let (range, next_offset) = if self.needs_check(first.head.first_offset) {
            self.checked_range(candidate, limits.max_bytes)?
        } else {
            let bytes = first.position..candidate.end;
            let range = self.lend_range(first.base, candidate.file, bytes, limits.made_bytes);
            (range, candidate.next_offset)
        };
        let offsets = first.head.first_offset..next_offset;
        Ok(RangeRead::Batches { range, offsets })
    }

    /// The batches from `first` on that fit the limits; `None` if not even the first does.
    #[inline]
    fn candidate(
        &self,
        first: Found,
        limits: BatchLimits,
        protocol: Protocol,
    ) -> Result<Option<Candidate<F::File>>, Error> {
        let ends_with_batch = first.base == self.marks.published().base;
        self.with_segment(first.base, |segment| {
            let (end, next_offset) =
                segment.range_end(&first, limits.max_bytes, ends_with_batch)?;
            if !limits.has_to && u64::from(first.head.length) > limits.max_bytes {
                return Ok(None);
            }
            let next_offset = match next_offset {
                Some(next_offset) => next_offset,
                // A line client continues at the offset that it is given, and must not be led past
                // lost records. A Kafka client continues after the last batch that it received.
                None if protocol != Protocol::Kafka && self.may_lack_records(first.base) => {
                    segment.intact_end_offset()?
                }
                None => segment.bounds.upper,
            };
            segment.read_ahead(first.position..end, limits.max_bytes);
            Ok(Some(Candidate {
                file: Rc::clone(segment.file),
                first,
                end,
                next_offset,
            }))
        })
    }

    /// Ends a range before the batch that begins at `offset`, such as the last stable offset.
    fn shorten(&mut self, candidate: &mut Candidate<F::File>, offset: i64) -> Result<(), Error> {
        match self.lookup_or_rebuild(offset, self.send())?.outcome {
            Outcome::Found(Found { position, .. }) | Outcome::Damaged { position, .. } => {
                candidate.end = candidate.end.min(position);
            }
            Outcome::PastEnd => {}
        }
        candidate.next_offset = offset;
        Ok(())
    }

    /// Bytes of a segment for a response. They come from the tail cache if they are there and at
    /// most `copy_bytes_max` long. Otherwise the file counts as in use until they are sent.
    pub(super) fn lend_range(
        &mut self,
        base: i64,
        file: Rc<F::File>,
        bytes: Range<u64>,
        copy_bytes_max: u64,
    ) -> FileRange {
        let (position, len) = (bytes.start, bytes.end - bytes.start);
        let file: Rc<dyn ReadAt> = match self.cached_tail(base) {
            Some(tail) if len <= copy_bytes_max && tail.as_slice(position, len).is_some() => tail,
            _ => {
                self.segments.in_use.remember(base, &file);
                file
            }
        };
        FileRange {
            file,
            position,
            len,
        }
    }
}
