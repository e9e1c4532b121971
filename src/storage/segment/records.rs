//! The records inside an entry: an entry of layout 3 holds many.

#![forbid(unsafe_code)]

use std::io;

use crate::format::{Content, DecodeError, StoredRecords};
use crate::fs::Fs;
use crate::record::StoredRecord;

use super::lookup::{Found, View};
use super::window::Window;

/// Memory for unpacked records that is kept once their reader is past them, bytes.
pub(in crate::storage) const UNPACKED_KEPT_MAX: usize = 4 << 20;

/// A record, and its place among those of its entry.
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) struct Place {
    pub(in crate::storage) offset: i64,
    pub(in crate::storage) timestamp: i64,
    /// Its number in a batch, from 1, and how many records there are; `None` where an entry is one record.
    pub(in crate::storage) in_batch: Option<(u32, u32)>,
}

impl<F: Fs> View<'_, F> {
    /// Shows the records of an entry to `look`, which returns whether it will not ask for them again. A large batch keeps its memory until then.
    #[inline]
    pub(in crate::storage) fn with_records(
        &self,
        content: Content<'_>,
        look: impl FnOnce(StoredRecords<'_>) -> bool,
    ) -> Result<bool, DecodeError> {
        let mut unpacked = self.unpacked.borrow_mut();
        let is_over = content.records_again(&mut unpacked).map(look);
        if !matches!(is_over, Ok(false)) {
            unpacked.forget(UNPACKED_KEPT_MAX);
        }
        is_over
    }

    /// The first record of an entry for which `is_wanted` is true.
    pub(in crate::storage) fn first_record(
        &self,
        content: Content<'_>,
        is_wanted: impl Fn(&StoredRecord<'_>) -> bool,
    ) -> Result<Option<Place>, DecodeError> {
        let count = match content {
            Content::Record(_) => None,
            Content::Batch { head, .. } => Some(head.count.cast_unsigned()),
        };
        let mut found = None;
        self.with_records(content, |records| {
            let mut numbered = (1..).zip(records);
            let wanted = numbered.find(|(_, stored)| is_wanted(stored));
            found = wanted.map(|(number, stored)| Place {
                offset: stored.offset,
                timestamp: stored.record.timestamp,
                in_batch: count.map(|count| (number, count)),
            });
            true
        })?;
        Ok(found)
    }

    /// The first record at or above `offset` in the entry that a lookup found; `None` where compaction took it.
    pub(in crate::storage) fn record_in(
        &self,
        window: &mut Window<'_>,
        found: &Found,
        offset: i64,
    ) -> io::Result<Result<Option<Place>, DecodeError>> {
        let bytes = window.entry(found.position, &found.head)?;
        let content = self.bounds.layout.content_lenient(bytes);
        Ok(content
            .and_then(|(_, content)| self.first_record(content, |stored| stored.offset >= offset)))
    }
}
