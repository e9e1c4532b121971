//! What readers ask of a log: records, stored bytes, the way of a lookup, what segments there are.

#![forbid(unsafe_code)]

use std::io;
use std::ops::Range;

use crate::api::{CrcMode, Explanation, RecordState, SegmentInfo};
use crate::format::batch::BatchHead;
use crate::format::{Content, DecodeError, Layout, Reason, StoredRecords};
use crate::fs::Fs;
use crate::record::{Isolation, Records};

use super::limits::{Give, ReadLimits};
use super::locate::asked_at;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::log::aborts::AbortFilter;
use crate::storage::segment::lookup::{Found, Located, Look, Place, View};
use crate::storage::segment::window::Window;

/// What [`Log::read`] gave beside the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadOutcome {
    /// Where to read on: the offset after the last record given, past removed ones.
    pub next_offset: i64,
}

/// Why a read of a segment ended.
enum Ended {
    /// The reader has enough, or damage is next.
    Here,
    /// At the end of what the segment has.
    AtLimit,
    /// Before a whole batch whose records cannot be read.
    Unreadable { position: u64, next: i64 },
    /// Before an intact batch that exceeds the decompression limit.
    TooLarge(Reason),
}

impl<F: Fs> Log<F> {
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

    /// Appends committed records from `offset` on to `out`: at most `max_records`, and none more once `max_bytes` as they are stored were read; at least one where
    /// one is there. `offset == high_watermark` gives none. Within a large aborted transaction it may only advance the next offset.
    ///
    /// # Errors
    /// `OutOfRange`; `Corrupt` where the read begins at damage; `Io`.
    pub fn read(
        &mut self,
        offset: i64,
        max_records: u64,
        max_bytes: u64,
        crc: CrcMode,
        out: &mut Records,
    ) -> Result<ReadOutcome, Error> {
        let limits = (max_records, max_bytes);
        self.read_isolated(Isolation::Committed, offset, limits, crc, out)
    }

    /// [`Log::read`] at an isolation level.
    pub(crate) fn read_isolated(
        &mut self,
        isolation: Isolation,
        offset: i64,
        (max_records, max_bytes): (u64, u64),
        crc: CrcMode,
        out: &mut Records,
    ) -> Result<ReadOutcome, Error> {
        let limits = ReadLimits::new(max_records, max_bytes, false);
        Ok(self.read_part(isolation, offset, limits, crc, out)?.0)
    }

    /// Reads records that are to be converted to another layout, and returns the next offset.
    pub(super) fn read_for_conversion(
        &mut self,
        isolation: Isolation,
        offset: i64,
        limits: (u64, u64),
    ) -> Result<(Records, i64), Error> {
        let mut records = Records::new();
        let read = self.read_isolated(isolation, offset, limits, CrcMode::Check, &mut records)?;
        Ok((records, read.next_offset))
    }

    /// As [`Log::read_isolated`]. If the read pauses, also returns the limits with which it continues.
    pub(crate) fn read_part(
        &mut self,
        isolation: Isolation,
        offset: i64,
        limits: ReadLimits,
        crc: CrcMode,
        out: &mut Records,
    ) -> Result<(ReadOutcome, Option<ReadLimits>), Error> {
        self.read_range(isolation, offset..i64::MAX, limits, crc, out)
    }

    /// As [`Log::read_part`], but it reads no entry that begins after the offsets.
    pub(crate) fn read_range(
        &mut self,
        isolation: Isolation,
        offsets: Range<i64>,
        limits: ReadLimits,
        crc: CrcMode,
        out: &mut Records,
    ) -> Result<(ReadOutcome, Option<ReadLimits>), Error> {
        let offset = offsets.start;
        self.check_range(offset)?;
        let latest = self.read_end(isolation).min(offsets.end);
        let mut give = Give::new(out, (offset, latest), limits, crc);
        let mut filter = AbortFilter::default();
        while give.next_offset < latest {
            let from = give.next_offset;
            let (base, found) = match self.locate(from, Look::Inside(crc)) {
                Ok(Some(found)) => found,
                Ok(None) => {
                    give.next_offset = latest;
                    break;
                }
                // What was found is given; the next read begins with the error.
                Err(_) if give.has_some() => break,
                Err(error) => return Err(asked_at(offset, error)),
            };
            // Without the pause, the read would have entered this batch and counted its records one by one.
            let is_resumed = limits.is_continued
                && from == offset
                && found.head.last_offset > found.head.first_offset;
            if give.has_some() && !is_resumed && u64::from(found.head.length) > give.bytes_left {
                break;
            }
            let ended = self.with_log_view(base, |log, view, window| {
                let is_hidden = |head: &BatchHead| {
                    Ok(isolation == Isolation::Committed && filter.is_aborted(log, head)?)
                };
                read_from(view, window, &found, is_hidden, &mut give)
            });
            give.pause_if_spent();
            match ended {
                Err(_) | Ok(Ended::Unreadable { .. } | Ended::TooLarge(_)) if give.has_some() => {
                    break;
                }
                Err(error) => return Err(error),
                Ok(Ended::TooLarge(reason)) => return Err(Error::Unreadable(reason)),
                Ok(Ended::AtLimit) if !give.is_full() => {}
                Ok(Ended::Here | Ended::AtLimit) => break,
                Ok(Ended::Unreadable { position, next }) => {
                    return Err(self.damage(base, position, offset, next));
                }
            }
        }
        let next_offset = give.next_offset;
        Ok((ReadOutcome { next_offset }, give.rest()))
    }

    /// As [`Log::read`], of everything that is written, also above the high watermark.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn read_written(
        &mut self,
        offset: i64,
        max_bytes: u64,
        out: &mut Records,
    ) -> Result<ReadOutcome, Error> {
        let seen = self.marks.published();
        self.marks.publish_written();
        let read = self.read(offset, u64::MAX, max_bytes, CrcMode::Check, out);
        self.marks.show_below(seen);
        read
    }

    /// The whole way of a lookup.
    ///
    /// # Errors
    /// `OutOfRange` (also at the high watermark itself); `Io`.
    pub fn explain(&mut self, offset: i64) -> Result<Explanation, Error> {
        self.check_range(offset)?;
        if offset == self.high_watermark() {
            return Err(self.out_of_range(offset));
        }
        // `from` is above the offset asked for, once a batch was passed that has no record from there on.
        let (mut base, mut from) = (self.segments.floor(offset), offset);
        loop {
            let (located, trail) =
                self.locate_in(base, from.max(base), Look::Inside(CrcMode::Check))?;
            let mut explanation = Explanation {
                segment: base,
                segments: self.segment_count() as u64,
                bases: (self.segments.first_base(), self.segments.active.base),
                index: trail.step,
                scanned_bytes: trail.scanned_bytes,
                passed_over: trail.passed_over,
                offset,
                position: 0,
                bytes: 0,
                timestamp: 0,
                in_batch: None,
                state: RecordState::Damaged,
                took: std::time::Duration::ZERO,
            };
            match located {
                Located::Found(found) => {
                    if !self.explain_found(&found, from, &mut explanation)? {
                        from = found.head.last_offset + 1;
                        continue;
                    }
                }
                Located::Damaged {
                    position,
                    offset,
                    next,
                } => {
                    self.damage(base, position, offset, next);
                    explanation.position = position;
                    self.explain_damage(offset..next, &mut explanation)?;
                }
                Located::PastEnd => match self.pass_segment(base, from.max(base)) {
                    Err(Error::Corrupt(damage)) => explanation.position = damage.position,
                    next => {
                        base = next?.ok_or_else(|| self.out_of_range(offset))?;
                        continue;
                    }
                },
            }
            return Ok(explanation);
        }
    }

    /// Returns whether the entry has anything at or above an offset.
    fn explain_found(
        &mut self,
        found: &Found,
        from: i64,
        way: &mut Explanation,
    ) -> Result<bool, Error> {
        let (layout, record) = self.with_view(way.segment, |view, window| {
            Ok((view.bounds.layout, view.record_in(window, found, from)?))
        })?;
        let state = match layout {
            Layout::V1 => RecordState::NoCrc,
            Layout::V2 | Layout::V3 => RecordState::Good,
        };
        match record {
            Ok(Some(record)) => way.fill(found, &record, state),
            Ok(None) => return Ok(false),
            // The records of a batch whose checksum is right.
            Err(_) => way.position = found.position,
        }
        Ok(true)
    }

    /// Adds the fields of the damaged record at `way.position`, if they hold together.
    fn explain_damage(&mut self, lost: Range<i64>, way: &mut Explanation) -> Result<(), Error> {
        self.with_view(way.segment, |view, window| {
            let stretch = way.position..view.limit;
            if let Some(found) = view.lenient(window, stretch, view.bounds.base, lost.start)?
                && !found.crc_ok
                && let Ok(Some(record)) = view.record_in(window, &found, lost.start)?
                && record.offset < lost.end
            {
                way.fill(&found, &record, RecordState::BadCrc);
            }
            Ok(())
        })
    }

    /// What SEGMENTS shows. A sealed segment is looked into once, then remembered.
    ///
    /// # Errors
    /// `Io`.
    pub fn segments(&mut self) -> Result<Vec<SegmentInfo>, Error> {
        let bases: Vec<i64> = self.segments.bases_from(i64::MIN).collect();
        bases.iter().map(|&base| self.segment_info(base)).collect()
    }

    pub(super) fn segment_info(&mut self, base: i64) -> Result<SegmentInfo, Error> {
        // After a failed roll, an empty active segment may have no file.
        if base == self.segments.active.base && base >= self.marks.next() {
            return Ok(SegmentInfo {
                base_offset: base,
                bytes: 0,
                records: 0,
                index_entries: 0,
                first_timestamp: None,
                last_timestamp: None,
            });
        }
        let known = self
            .segments
            .sealed()
            .get(&base)
            .map(|segment| segment.known);
        let info = match known.and_then(|known| known.info) {
            Some(info) => info,
            None => self.with_view(base, segment_info)?,
        };
        // Of the one that readers see a part of, the rest is to come.
        if base != self.marks.published().base
            && let Some(known) = self.segments.known_mut(base)
        {
            known.info = Some(info);
        }
        let counted = self.cleaned.records().get(&base);
        Ok(SegmentInfo {
            records: counted.copied().unwrap_or(info.records),
            ..info
        })
    }

    /// How many records readers can reach; where compaction removed some, as its last round counted them.
    pub fn record_count(&self) -> u64 {
        let offsets = self.marks.published().offset.abs_diff(self.earliest);
        let removed = self.cleaned.records().iter().filter_map(|(&base, &count)| {
            self.segments.sealed().get(&base)?;
            let next = self
                .segments
                .next_base(base)
                .filter(|next| *next > self.earliest)?;
            let span = next.abs_diff(base.max(self.earliest));
            Some(span.saturating_sub(count))
        });
        offsets.saturating_sub(removed.sum())
    }
}

impl Explanation {
    fn fill(&mut self, found: &Found, record: &Place, state: RecordState) {
        self.offset = record.offset;
        self.position = found.position;
        self.bytes = u64::from(found.head.length);
        self.timestamp = record.timestamp;
        self.in_batch = record.in_batch;
        self.state = state;
    }
}

/// Gives records of one segment, from an entry that was found on.
fn read_from<F: Fs>(
    view: &View<'_, F>,
    window: &mut Window<'_>,
    found: &Found,
    mut is_hidden: impl FnMut(&BatchHead) -> io::Result<bool>,
    give: &mut Give<'_>,
) -> io::Result<Ended> {
    let bytes = window.entry(found.position, &found.head)?;
    let Ok((mut head, mut content)) = view.bounds.layout.content_lenient(bytes) else {
        return Ok(Ended::Here);
    };
    let mut position = found.position;
    loop {
        if head.first_offset >= give.end {
            give.next_offset = give.end;
            return Ok(Ended::Here);
        }
        match content {
            Content::Batch { head, .. } if is_hidden(&head)? => {
                give.next_offset = head.last_offset() + 1;
                give.skipped_bytes += u64::from(head.length);
            }
            Content::Record(record) => {
                give.push(&record, u64::from(head.length), head.last_offset + 1);
            }
            Content::Batch { .. } => match view.with_records(content, |all| give.push_all(all)) {
                Ok(true) => give.next_offset = head.last_offset + 1,
                Ok(false) => return Ok(Ended::Here),
                Err(_) if give.crc == CrcMode::Skip => give.next_offset = head.last_offset + 1,
                Err(DecodeError::Corrupt(reason @ Reason::TooLarge(_))) => {
                    return Ok(Ended::TooLarge(reason));
                }
                Err(_) => {
                    let next = head.last_offset + 1;
                    return Ok(Ended::Unreadable { position, next });
                }
            },
        }
        position += u64::from(head.length);
        if position >= view.limit {
            return Ok(Ended::AtLimit);
        }
        if give.is_full() {
            return Ok(Ended::Here);
        }
        let (rows, expected) = (view.index, head.last_offset + 1);
        let next = (view.bounds).good_entry_by(window, rows, position, expected)?;
        (head, content) = match next {
            Ok((next, Content::Record(_))) if u64::from(next.length) > give.bytes_left => {
                return Ok(Ended::Here);
            }
            Ok(next) => next,
            Err(_) if give.crc == CrcMode::Check && give.has_some() => return Ok(Ended::Here),
            // The next lookup finds what can be delivered, or names the damage.
            Err(_) => return Ok(Ended::AtLimit),
        };
    }
}

fn segment_info<F: Fs>(view: &View<'_, F>, window: &mut Window<'_>) -> io::Result<SegmentInfo> {
    let base = view.bounds.base;
    let end = view.end_offset(window)?;
    let first_timestamp = timestamp_at(view, window, base, false)?;
    let last_timestamp = if end > base {
        timestamp_at(view, window, end - 1, true)?
    } else {
        None
    };
    Ok(SegmentInfo {
        base_offset: base,
        bytes: view.limit,
        records: u64::try_from(end - base).unwrap_or(0),
        index_entries: view.index.len() as u64,
        first_timestamp,
        last_timestamp,
    })
}

/// The timestamp of the first or last record of the entry at an offset; of an entry whose records are gone, the largest they had.
fn timestamp_at<F: Fs>(
    view: &View<'_, F>,
    window: &mut Window<'_>,
    offset: i64,
    is_last: bool,
) -> io::Result<Option<i64>> {
    let (Located::Found(found), _) = view.locate(window, offset, Look::Inside(CrcMode::Check))?
    else {
        return Ok(None);
    };
    let bytes = window.entry(found.position, &found.head)?;
    let mut timestamp = None;
    if let Ok((_, content)) = view.bounds.layout.content(bytes) {
        let look = |records: StoredRecords<'_>| {
            let mut timestamps = records.map(|stored| stored.record.timestamp);
            timestamp = if is_last {
                timestamps.last()
            } else {
                timestamps.next()
            };
            true
        };
        // One that cannot be read has only its head.
        let _ = view.with_records(content, look);
    }
    Ok(timestamp.or(Some(found.head.max_timestamp)))
}
