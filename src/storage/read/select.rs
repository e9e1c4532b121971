//! Batches for share groups: limited by a number of records, and with the offsets that hold records.

use std::ops::Range;
use std::rc::Rc;

use super::batches::BatchLimits;
use super::limits::CONVERTED_BYTES_MAX;
use crate::api::Piece;
use crate::format::Layout;
use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::fs::Fs;
use crate::record::Isolation;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::log::aborts::AbortFilter;
use crate::storage::segment::walk::Walk;
use crate::work;

/// The batch headers that one call looks at.
const BATCHES_MAX: usize = 1024;

/// The records that a reader wants.
#[derive(Debug)]
pub(crate) struct Wanted {
    /// Must be readable at this isolation level.
    pub(crate) offsets: Range<i64>,
    pub(crate) isolation: Isolation,
    /// The selection ends with the batch that reaches this number of records.
    pub(crate) enough: u64,
    /// It ends within a batch rather than exceed this number.
    pub(crate) max_records: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// Whole batches, and the offset after the last of them.
    pub(crate) batches: Option<(Piece, i64)>,
    /// Without markers, aborted batches and the gaps between batches.
    pub(crate) offsets: Vec<Range<i64>>,
    pub(crate) records: u64,
    /// The offset after all that was selected or skipped.
    pub(crate) next: i64,
}

impl Selection {
    /// Selects nothing below `next`.
    pub(crate) fn skipping(next: i64) -> Self {
        Self {
            next,
            ..Self::default()
        }
    }

    /// Adds what is wanted of these offsets.
    pub(crate) fn add(&mut self, offsets: Range<i64>, wanted: &Wanted) {
        let start = offsets.start.max(self.next);
        let limit = start.saturating_add_unsigned(wanted.max_records - self.records);
        self.next = offsets.end.min(wanted.offsets.end).min(limit);
        self.records += self.next.abs_diff(start);
        match self.offsets.last_mut() {
            Some(last) if last.end == start => last.end = self.next,
            _ => self.offsets.push(start..self.next),
        }
    }
}

impl<F: Fs> Log<F> {
    /// Selects the first wanted records, from one segment. Stored batches are not decoded.
    pub(crate) fn select(
        &mut self,
        wanted: &Wanted,
        limits: BatchLimits,
    ) -> Result<Selection, Error> {
        let Range { start, end } = wanted.offsets;
        self.check_range(start)?;
        let located = self.locate(start, self.as_stored())?;
        let Some((base, found)) = located.filter(|(_, found)| found.head.first_offset < end) else {
            return Ok(Selection::skipping(end));
        };
        let mut selection = Selection::skipping(start);
        let stored = self.with_log_view(base, |log, view, window| {
            if view.bounds.layout != Layout::V3 {
                return Ok(None);
            }
            let mut walk = Walk::new(view.bounds, found.position, found.head.first_offset);
            let (mut bytes, mut batches_end) = (found.position..found.position, start);
            let mut filter = AbortFilter::default();
            for _ in 0..BATCHES_MAX {
                work::charge(work::ITEM);
                // The next lookup reports a damaged batch.
                let Some((position, _)) = walk.next_head(window)? else {
                    break;
                };
                let head = BatchHead::parse(window.slice(position, HEAD_BYTES as u64)?).ok();
                let Some(head) = head.filter(|head| head.base_offset < end) else {
                    break;
                };
                let (position, expected) = (position + u64::from(head.length), walk.expected());
                let is_aborted =
                    wanted.isolation == Isolation::Committed && filter.is_aborted(log, &head)?;
                if is_aborted || head.attributes.is_control() || head.count == 0 {
                    selection.next = expected.min(end);
                    if bytes.is_empty() {
                        bytes = position..position;
                    } else if is_aborted {
                        break;
                    }
                    continue;
                }
                if position - bytes.start > limits.max_bytes && !(limits.has_to && bytes.is_empty())
                {
                    break;
                }
                (bytes.end, batches_end) = (position, expected);
                selection.add(head.base_offset..expected, wanted);
                if selection.records >= wanted.enough || selection.next >= end {
                    break;
                }
            }
            Ok(Some((Rc::clone(view.log), bytes, batches_end)))
        })?;
        let Some((file, bytes, batches_end)) = stored else {
            return self.select_converted(wanted, limits);
        };
        if !bytes.is_empty() {
            let range = self.range_for_reader((base, file), bytes, limits.made_bytes);
            selection.batches = Some((Piece::File(range), batches_end));
        }
        Ok(selection)
    }

    fn select_converted(
        &mut self,
        wanted: &Wanted,
        limits: BatchLimits,
    ) -> Result<Selection, Error> {
        let Range { start, end } = wanted.offsets;
        let max_bytes = limits.max_bytes.min(limits.made_bytes);
        let max_bytes = max_bytes.clamp(1, CONVERTED_BYTES_MAX);
        let (records, _) =
            self.read_for_conversion(wanted.isolation, start, (wanted.enough, max_bytes))?;
        let (bytes, batches_end) = self.convert(&records, max_bytes);
        let mut selection = Selection::skipping(start);
        if limits.has_to || bytes.len() as u64 <= max_bytes {
            for stored in records
                .iter()
                .take_while(|stored| stored.offset < end.min(batches_end))
            {
                selection.add(stored.offset..stored.offset + 1, wanted);
            }
            selection.batches = Some((Piece::Bytes(bytes), batches_end));
        }
        Ok(selection)
    }
}
