//! A log for people who look at it: its segments one after another, the rows of an index, the steps of a search in it.

#![forbid(unsafe_code)]

use crate::api::{IndexRow, IndexRows, SegmentOverview};
use crate::fs::Fs;

use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::segment::lookup::View;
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
        if self.segments.active.now.bytes > 0 {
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
        self.with_view(base, |view, _| {
            let entries = view.index.len();
            let max = usize::try_from(max)
                .unwrap_or(usize::MAX)
                .clamp(1, entries.max(1));
            // The last row is always among them, and the first where there is room for two.
            let numbers =
                (0..max).map(|at| (at * entries.saturating_sub(1)).div_ceil((max - 1).max(1)));
            Ok(Some(IndexRows {
                bytes: view.limit,
                entries: entries as u64,
                rows: rows(view, numbers),
            }))
        })
    }

    /// The rows at which the search for an offset looks in a segment's index, in their order.
    ///
    /// # Errors
    /// `Io`.
    pub fn index_probes(&mut self, base: i64, offset: i64) -> Result<Vec<IndexRow>, Error> {
        let relative = u32::try_from(offset.saturating_sub(base)).unwrap_or(u32::MAX);
        self.with_view(base, |view, _| {
            let (above, _) = view.index.partition_point(|row| row.relative <= relative);
            Ok(rows(view, probed(view.index.len(), above)))
        })
    }

    /// The first row of a segment's time index at or after a time, from 1, and how many rows there are. `None` where no row is that late: the
    /// newest records have none yet.
    ///
    /// # Errors
    /// `Io`.
    pub fn time_row(&mut self, base: i64, timestamp: i64) -> Result<Option<(u64, u64)>, Error> {
        self.with_view(base, |view, _| {
            let (earlier, _) = view.time.partition_point(|row| row.timestamp < timestamp);
            let rows = view.time.len();
            Ok((earlier < rows).then_some((earlier as u64 + 1, rows as u64)))
        })
    }
}

fn rows<F: Fs>(view: &View<'_, F>, numbers: impl Iterator<Item = usize>) -> Vec<IndexRow> {
    let rows = numbers.filter_map(|number| {
        let row = view.index.get(number)?;
        Some(IndexRow {
            entry: number as u64 + 1,
            relative_offset: row.relative,
            position: row.position,
        })
    });
    rows.collect()
}
