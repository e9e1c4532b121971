//! EXPLAIN: the steps of a lookup, and the record that it finds.

use std::io;
use std::ops::Range;
use std::time::Duration;

use crate::api::{CrcMode, Explanation, RecordState};
use crate::format::{DecodeError, Layout};
use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::segment::Segment;
use crate::storage::segment::offset_lookup::{Found, Lookup, Outcome, Purpose};
use crate::storage::segment::reader::RecordPlace;

impl<F: Fs> Log<F> {
    /// Looks an offset up as a read would, and describes each step. Damage is a result here.
    ///
    /// # Errors
    /// `OutOfRange` (also at the high watermark itself); `Io`.
    pub fn explain(&mut self, offset: i64) -> Result<Explanation, Error> {
        self.check_range(offset)?;
        // It moves on if compaction has removed the record.
        let mut from = offset;
        while from < self.high_watermark() {
            let lookup = self.lookup_or_rebuild(from, Purpose::Decode(CrcMode::Check))?;
            let (base, mut explanation) = (lookup.base, Explanation::new(self, &lookup, offset));
            match lookup.outcome {
                Outcome::Found(found) => {
                    if !self.with_segment(base, |it| explanation.add_found(it, &found, from))? {
                        from = found.head.last_offset + 1;
                        continue;
                    }
                }
                Outcome::Damaged {
                    position,
                    offset,
                    next,
                } => {
                    self.damage(base, position, offset, next);
                    explanation.position = position;
                    self.with_segment(base, |it| explanation.add_damaged(it, offset..next))?;
                }
                Outcome::PastEnd => match self.next_segment(base, from) {
                    Err(Error::Corrupt(damage)) => explanation.position = damage.position,
                    next_base => {
                        from = next_base?.unwrap_or(i64::MAX);
                        continue;
                    }
                },
            }
            return Ok(explanation);
        }
        Err(self.out_of_range(offset))
    }
}

impl Explanation {
    /// The steps of a lookup. It stands for a damaged record until a record is added.
    fn new<F: Fs>(log: &Log<F>, lookup: &Lookup, offset: i64) -> Self {
        Self {
            segment: lookup.base,
            segments: log.segment_count() as u64,
            bases: (log.segments.first_base(), log.segments.active.base),
            index: lookup.trace.index_step,
            scanned_bytes: lookup.trace.scanned_bytes,
            passed_over: lookup.trace.skipped_batches,
            offset,
            position: 0,
            bytes: 0,
            timestamp: 0,
            in_batch: None,
            state: RecordState::Damaged,
            took: Duration::ZERO,
        }
    }

    /// Adds the first record at or above `from` in a batch. Returns false if it has none.
    fn add_found<F: Fs>(
        &mut self,
        segment: &mut Segment<'_, F>,
        found: &Found,
        from: i64,
    ) -> io::Result<bool> {
        let state = match found.layout {
            Layout::V1 => RecordState::NoCrc,
            Layout::V2 | Layout::V3 => RecordState::Good,
        };
        match first_record(segment, found, from)? {
            Ok(Some(record)) => self.add_record(found, &record, state),
            Ok(None) => return Ok(false),
            // The checksum is right, but the records cannot be decoded.
            Err(_) => self.position = found.position,
        }
        Ok(true)
    }

    /// Adds the damaged record at `self.position`, if it is well-formed apart from its checksum.
    fn add_damaged<F: Fs>(
        &mut self,
        segment: &mut Segment<'_, F>,
        lost: Range<i64>,
    ) -> io::Result<()> {
        let bytes = self.position..segment.size();
        if let Some(found) = segment.find_in_damage(bytes, self.segment, lost.start)?
            && !found.crc_ok
            && let Ok(Some(record)) = first_record(segment, &found, lost.start)?
            && record.offset < lost.end
        {
            self.add_record(&found, &record, RecordState::BadCrc);
        }
        Ok(())
    }

    fn add_record(&mut self, found: &Found, record: &RecordPlace, state: RecordState) {
        self.offset = record.offset;
        self.position = found.position;
        self.bytes = u64::from(found.head.length);
        self.timestamp = record.timestamp;
        self.in_batch = record.in_batch;
        self.state = state;
    }
}

/// The first record at or above `offset` in a batch; `None` if compaction has removed them.
fn first_record<F: Fs>(
    segment: &mut Segment<'_, F>,
    found: &Found,
    offset: i64,
) -> io::Result<Result<Option<RecordPlace>, DecodeError>> {
    let (decoder, batch) = (
        segment.decoder,
        segment.window.entry(found.position, &found.head)?,
    );
    let content = found.layout.content_lenient(batch);
    Ok(content.and_then(|(_, content)| decoder.first_record(content, |it| it.offset >= offset)))
}
