//! The lookup of a time inside one segment.

#![forbid(unsafe_code)]

use std::io;

use crate::fs::Fs;
use crate::record::StoredRecord;

use super::lookup::View;
use super::time_index::TimeRow;
use super::walk::{Step, Stretch, Walk};
use super::window::Window;

/// What a segment has to say of a time.
#[derive(Default)]
pub(in crate::storage) struct Answer {
    /// Offset and timestamp of the record, or the offset of damage that may hide it.
    pub(in crate::storage) found: Option<(i64, i64)>,
    /// The time index named what the log does not have.
    pub(in crate::storage) is_odd: bool,
}

/// The first record of a segment at or after a time, and not below the log start.
///
/// Every record later than time row i lies behind that row's offset, and a row is added with the offset row that comes next; so the
/// first record at or after the time lies between the offset row below the first time row that is late enough, and that row's record.
/// That row and the one before it are checked against the log: garbage among the rows may have led the search astray, and then the
/// whole segment is looked at.
pub(in crate::storage) fn find_time<F: Fs>(
    view: &View<'_, F>,
    window: &mut Window<'_>,
    timestamp: i64,
    log_start: i64,
    is_active: bool,
) -> io::Result<Answer> {
    let (number, _) = view.time.partition_point(|row| row.timestamp < timestamp);
    let row = view.time.get(number);
    // Only an active segment may hold something later than its last time row, and one whose index could not be had.
    if row.is_none() && !is_active && view.time.len() > 0 {
        return Ok(Answer::default());
    }
    let mut is_odd = false;
    let before = number
        .checked_sub(1)
        .and_then(|number| view.time.get(number));
    for row in [before, row].into_iter().flatten() {
        if view.bounds.base + i64::from(row.relative) >= view.bounds.upper {
            // It stands for a record that readers do not see yet.
            continue;
        }
        is_odd |= !is_named(view, window, row)?;
    }
    let below = match row {
        _ if is_odd => 0,
        Some(row) => view.bounds.base + i64::from(row.relative),
        None => i64::MAX,
    };
    let mut walk = Walk::before(view.bounds, window, view.index, below.max(log_start + 1))?;
    let start = walk.position();
    // An indexed record before `row` that is later than `before` proves that time entries are missing.
    if start > 0
        && let Ok(head) = window.head(view.bounds.layout, start)?
        && head.last_offset < below
        && before.is_none_or(|before| head.max_timestamp > before.timestamp)
    {
        is_odd = true;
        walk = Walk::before(view.bounds, window, view.index, log_start + 1)?;
    }
    let is_wanted = |stored: &StoredRecord<'_>| {
        stored.record.timestamp >= timestamp && stored.offset >= log_start
    };
    let mut found = None;
    while found.is_none() {
        let (position, head) = match walk.step(window, view.index)? {
            Step::Entry { position, head } => (position, head),
            Step::Damage(damage) => {
                let first = damage.offset.max(log_start);
                if first < damage.next_offset && may_hide(view, window, &damage, row, timestamp)? {
                    found = Some((first, timestamp));
                }
                continue;
            }
            Step::End => break,
        };
        if head.max_timestamp < timestamp || head.last_offset < log_start {
            continue;
        }
        let content = view.bounds.layout.content(window.entry(position, &head)?);
        let record = content.and_then(|(_, content)| view.first_record(content, is_wanted));
        // A batch that compaction took records from may have had later ones.
        if let Ok(Some(record)) = record {
            found = Some((record.offset, record.timestamp));
        }
    }
    Ok(Answer { found, is_odd })
}

/// Whether the time index, the damaged header or the next one places `timestamp` in the damage.
fn may_hide<F: Fs>(
    view: &View<'_, F>,
    window: &mut Window<'_>,
    damage: &Stretch,
    row: Option<TimeRow>,
    timestamp: i64,
) -> io::Result<bool> {
    for position in [damage.position, damage.next_position] {
        let head = window.head(view.bounds.layout, position)?;
        if head.is_ok_and(|head| head.max_timestamp >= timestamp) {
            return Ok(true);
        }
    }
    let lost = damage.offset..damage.next_offset;
    Ok(row.is_some_and(|row| lost.contains(&(view.bounds.base + i64::from(row.relative)))))
}

/// The offset after the segment's last intact entry that begins before `offset`.
pub(in crate::storage) fn intact_end_before<F: Fs>(
    view: &View<'_, F>,
    window: &mut Window<'_>,
    offset: i64,
) -> io::Result<Option<i64>> {
    let mut walk = Walk::before(view.bounds, window, view.index, offset)?;
    let mut end = None;
    while walk.expected() < offset
        && let Some((_, head)) = walk.next_entry(window, view.index)?
        && head.first_offset < offset
    {
        end = Some(head.last_offset + 1);
    }
    Ok(end)
}

/// Whether the record that a time row names is there with the row's timestamp.
fn is_named<F: Fs>(view: &View<'_, F>, window: &mut Window<'_>, row: TimeRow) -> io::Result<bool> {
    let offset = view.bounds.base + i64::from(row.relative);
    let mut walk = Walk::before(view.bounds, window, view.index, offset)?;
    while let Some((_, head)) = walk.next_head(window)? {
        if head.last_offset >= offset {
            return Ok(head.last_offset == offset && head.max_timestamp == row.timestamp);
        }
    }
    Ok(false)
}
