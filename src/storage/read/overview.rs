//! A log for people who look at it: its segments one after another, the rows of an index, the steps of a search in it.

#![forbid(unsafe_code)]

use std::io;

use crate::api::{CrcMode, IndexRow, IndexRows, SegmentInfo, SegmentOverview};
use crate::format::StoredRecords;
use crate::fs::Fs;

use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::segment::Segment;
use crate::storage::segment::offset_lookup::{Outcome, Purpose};
use crate::storage::segment::sparse_index::probed;

impl<F: Fs> Log<F> {
    /// The base of the first segment behind that one, or of the first of all.
    #[must_use]
    pub fn segment_after(&self, base: Option<i64>) -> Option<i64> {
        match base {
            None => Some(self.segments.first_base()),
            Some(base) if base >= self.segments.active.base => None,
            Some(base) => self.segments.next_base(base),
        }
    }

    /// The broker's clock at the last append; `None` if all segments are empty.
    pub(crate) fn last_write_ms(&self) -> Option<i64> {
        if self.segments.active.size() > 0 {
            return Some(self.segments.active.last_append_ms);
        }
        let (base, _) = self.segments.sealed().last_key_value()?;
        self.segments.append_times().get(*base)
    }

    /// A segment. `retention_at` is left out: retention itself knows it.
    ///
    /// # Errors
    /// `Io`.
    pub fn segment_overview(&mut self, base: i64) -> Result<SegmentOverview, Error> {
        let info = self.segment_info(base)?;
        let end = self.segments.next_base(base);
        Ok(SegmentOverview {
            info,
            is_active: end.is_none(),
            is_compacted: end.is_some_and(|end| end <= self.cleaned.dirty()),
            damaged: self.health.damaged_in(base).collect(),
            retention_at: None,
        })
    }

    /// At most `max` rows of a segment's index, evenly over all of it. `None` where there is no such segment.
    ///
    /// # Errors
    /// `Io`.
    pub fn index_rows(&mut self, base: i64, max: u64) -> Result<Option<IndexRows>, Error> {
        if base != self.segments.active.base && !self.segments.sealed().contains_key(&base) {
            return Ok(None);
        }
        self.with_segment(base, |segment| {
            let entries = segment.index.len();
            let max = usize::try_from(max)
                .unwrap_or(usize::MAX)
                .clamp(1, entries.max(1));
            // The last row is always among them, and the first where there is room for two.
            let numbers =
                (0..max).map(|at| (at * entries.saturating_sub(1)).div_ceil((max - 1).max(1)));
            Ok(Some(IndexRows {
                bytes: segment.size(),
                entries: entries as u64,
                rows: rows(segment, numbers),
            }))
        })
    }

    /// The rows at which the search for an offset looks in a segment's index, in their order.
    ///
    /// # Errors
    /// `Io`.
    pub fn index_probes(&mut self, base: i64, offset: i64) -> Result<Vec<IndexRow>, Error> {
        self.with_segment(base, |segment| {
            let (count, _) = segment.index.search_offset(segment.relative(offset));
            Ok(rows(segment, probed(segment.index.len(), count)))
        })
    }

    /// The first row of a segment's time index at or after a time, from 1, and how many rows there are. `None` where no row is that late: the
    /// newest records have none yet.
    ///
    /// # Errors
    /// `Io`.
    pub fn time_row(&mut self, base: i64, timestamp: i64) -> Result<Option<(u64, u64)>, Error> {
        self.with_segment(base, |segment| {
            let (earlier, _) = segment
                .time_index
                .partition_point(|row| row.timestamp < timestamp);
            let rows = segment.time_index.len();
            Ok((earlier < rows).then_some((earlier as u64 + 1, rows as u64)))
        })
    }

    /// What SEGMENTS shows.
    ///
    /// # Errors
    /// `Io`.
    pub fn segments(&mut self) -> Result<Vec<SegmentInfo>, Error> {
        let bases: Vec<i64> = self.segments.bases_from(i64::MIN).collect();
        bases.iter().map(|&base| self.segment_info(base)).collect()
    }

    /// A sealed segment is read once, and then remembered.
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
        let info = match self.segments.known(base).info {
            Some(info) => info,
            None => self.with_segment(base, describe)?,
        };
        // The segment with the high watermark may still grow for readers.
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

fn rows<F: Fs>(segment: &Segment<'_, F>, numbers: impl Iterator<Item = usize>) -> Vec<IndexRow> {
    let rows = numbers.filter_map(|number| {
        let row = segment.index.get(number)?;
        Some(IndexRow {
            entry: number as u64 + 1,
            relative_offset: row.relative,
            position: row.position,
        })
    });
    rows.collect()
}

fn describe<F: Fs>(segment: &mut Segment<'_, F>) -> io::Result<SegmentInfo> {
    let (base, end) = (segment.bounds.base, segment.intact_end_offset()?);
    let first_timestamp = timestamp_at(segment, base, false)?;
    let last_timestamp = if end > base {
        timestamp_at(segment, end - 1, true)?
    } else {
        None
    };
    Ok(SegmentInfo {
        base_offset: base,
        bytes: segment.size(),
        records: u64::try_from(end - base).unwrap_or(0),
        index_entries: segment.index.len() as u64,
        first_timestamp,
        last_timestamp,
    })
}

/// The timestamp of the first or last record of the batch at an offset. If its records are gone or
/// cannot be decoded, it is the largest timestamp in its header.
fn timestamp_at<F: Fs>(
    segment: &mut Segment<'_, F>,
    offset: i64,
    is_last: bool,
) -> io::Result<Option<i64>> {
    let start = segment.search_index(offset)?;
    let lookup = segment.scan(start, offset, Purpose::Decode(CrcMode::Check))?;
    let Outcome::Found(found) = lookup.outcome else {
        return Ok(None);
    };
    let batch = segment.window.entry(found.position, &found.head)?;
    let mut timestamp = None;
    if let Ok((_, content)) = found.layout.content(batch) {
        let read = |records: StoredRecords<'_>| {
            let mut timestamps = records.map(|stored| stored.record.timestamp);
            timestamp = if is_last {
                timestamps.last()
            } else {
                timestamps.next()
            };
            true
        };
        let _ = segment.decoder.with_records(content, read);
    }
    Ok(timestamp.or(Some(found.head.max_timestamp)))
}
