//! The indexes of a segment, held against its log as a walk goes by.
#![forbid(unsafe_code)]

use crate::api::counted;
use crate::format::{EntryHead, Layout};
use crate::storage::{OffsetRow, TimeRow};

use super::rows::{RowFault, Rows};
use super::summary::Summary;

/// Rows of one index that are named at most: an index of noise has a million.
const FAULTS_MAX: usize = 100;

/// Leaves the first faults, and a last one that says how many more there are.
fn shorten(faults: &mut Vec<RowFault>) {
    let more = faults.len().saturating_sub(FAULTS_MAX);
    if let Some(next) = faults.get(FAULTS_MAX).map(|fault| fault.row) {
        faults.truncate(FAULTS_MAX);
        let what = format!("is wrong, and so are {} of the entries after it", more - 1);
        faults.push(RowFault { row: next, what });
    }
}

/// Both indexes of a segment, held against its log as the walk goes by.
pub(super) struct Checks<'r> {
    base: i64,
    offsets: Option<&'r Rows<OffsetRow>>,
    times: Option<&'r Rows<TimeRow>>,
    /// Rows that the walk has gone by.
    offset_row: usize,
    time_row: usize,
    entries: u64,
    /// Kafka writes a row only behind an interval, so that a short segment has none.
    may_lack_rows: bool,
    /// The largest timestamp so far; unknown below it once there was damage.
    max_timestamp: Option<i64>,
    has_damage: bool,
    offset_faults: Vec<RowFault>,
    time_faults: Vec<RowFault>,
}

impl<'r> Checks<'r> {
    pub(super) fn new(
        offsets: Option<&'r Rows<OffsetRow>>,
        times: Option<&'r Rows<TimeRow>>,
        base: Option<i64>,
    ) -> Self {
        Self {
            base: base.unwrap_or(0),
            offsets,
            times,
            offset_row: 0,
            time_row: 0,
            entries: 0,
            may_lack_rows: false,
            max_timestamp: None,
            has_damage: false,
            offset_faults: offsets.map_or_else(Vec::new, |rows| rows.faults.clone()),
            time_faults: times.map_or_else(Vec::new, |rows| rows.faults.clone()),
        }
    }

    /// Checks a segment whose entries have that layout.
    pub(super) fn of_layout(self, layout: Layout) -> Self {
        Self {
            may_lack_rows: layout == Layout::V3,
            ..self
        }
    }

    pub(super) fn entry(&mut self, position: u64, head: &EntryHead) {
        self.entries += 1;
        let mut is_indexed = false;
        while let Some(row) = self
            .offsets
            .and_then(|rows| rows.rows.get(self.offset_row))
            .copied()
        {
            if u64::from(row.position) > position {
                break;
            }
            let names = self.base.saturating_add(i64::from(row.relative));
            if u64::from(row.position) < position {
                self.offset_fault(format!(
                    "points to position {}, where no record starts",
                    row.position
                ));
            } else if names != head.last_offset {
                let found = head.last_offset;
                self.offset_fault(format!(
                    "names offset {names} for the record at position {position}, which has offset {found}"
                ));
            } else {
                is_indexed = true;
            }
            self.offset_row += 1;
        }
        self.max_timestamp = self.max_timestamp.max(Some(head.max_timestamp));
        let relative = head.last_offset.saturating_sub(self.base);
        while let Some(row) = self
            .times
            .and_then(|rows| rows.rows.get(self.time_row))
            .copied()
        {
            if i64::from(row.relative) > relative {
                break;
            }
            self.check_time(row, relative, head.max_timestamp);
            self.time_row += 1;
        }
        if is_indexed && !self.has_damage {
            self.check_gaps(position, head.last_offset);
        }
    }

    /// Finds entries that are missing before a record with an offset entry. A crash only loses entries at the end.
    fn check_gaps(&mut self, position: u64, offset: i64) {
        // Kafka's first offset entry comes after one interval, together with its first time entry.
        if self.offset_row == 1 && position > 0 && (!self.may_lack_rows || self.time_row > 2) {
            let what = format!("points to position {position}: the entries before it are missing");
            self.offset_faults.push(RowFault { row: 1, what });
        }
        let times = self.times.map_or(&[][..], |times| &times.rows);
        let indexed = self.time_row.checked_sub(1).and_then(|row| times.get(row));
        if self.time_faults.is_empty()
            && self.time_row < times.len()
            && indexed.map(|row| row.timestamp) < self.max_timestamp
        {
            self.time_fault(format!(
                "follows a gap: no entry has the largest timestamp up to offset {offset}"
            ));
        }
    }

    fn check_time(&mut self, row: TimeRow, relative: i64, timestamp: i64) {
        let largest = self.max_timestamp.unwrap_or(i64::MIN);
        if i64::from(row.relative) < relative {
            if !self.has_damage {
                let offset = self.base.saturating_add(i64::from(row.relative));
                self.time_fault(format!("names offset {offset}, which does not exist"));
            }
        } else if row.timestamp != timestamp {
            self.time_fault(format!(
                "has timestamp {}, its record has {timestamp}",
                row.timestamp
            ));
        } else if largest > row.timestamp {
            self.time_fault(format!(
                "has timestamp {}, an earlier record has {largest}",
                row.timestamp
            ));
        }
    }

    /// Rows that point into damage say nothing that could be checked.
    pub(super) fn damage(&mut self, position: u64, next_position: u64) {
        self.has_damage = true;
        while let Some(row) = self.offsets.and_then(|rows| rows.rows.get(self.offset_row)) {
            if u64::from(row.position) >= next_position {
                break;
            }
            if u64::from(row.position) < position {
                self.offset_fault(format!(
                    "points to position {}, where no record starts",
                    row.position
                ));
            }
            self.offset_row += 1;
        }
    }

    pub(super) fn finish(mut self, limit: u64, is_last: bool, summary: &mut Summary) {
        if self.entries > 0 {
            self.check_ends(limit, is_last);
        } else if !self.has_damage && limit == 0 {
            let rows = self.offsets.map_or(&[][..], |rows| &rows.rows);
            if rows
                .iter()
                .any(|row| row.relative != 0 || row.position != 0)
            {
                self.offset_fault("points into an empty log".to_owned());
            }
        }
        for faults in [&mut self.offset_faults, &mut self.time_faults] {
            faults.sort_by_key(|fault| fault.row);
            // One word on a row is enough.
            faults.dedup_by_key(|fault| fault.row);
            shorten(faults);
        }
        summary.offset_faults = self.offset_faults;
        summary.time_faults = self.time_faults;
    }

    fn check_ends(&mut self, limit: u64, is_last: bool) {
        let whole = |what: &str| RowFault {
            row: 0,
            what: what.to_owned(),
        };
        match self.offsets {
            None => self.offset_faults.push(whole("is missing")),
            Some(rows) if rows.rows.is_empty() && !self.may_lack_rows => {
                self.offset_faults.push(whole("has no entries"));
            }
            Some(_) => {}
        }
        match self.times {
            None => self.time_faults.push(whole("is missing")),
            Some(rows) if rows.rows.is_empty() && !self.may_lack_rows => {
                self.time_faults.push(whole("has no entries"));
            }
            Some(_) => {}
        }
        while let Some(row) = self.offsets.and_then(|rows| rows.rows.get(self.offset_row)) {
            self.offset_fault(format!(
                "points to position {}, the log has {}",
                row.position,
                counted(limit, "byte")
            ));
            self.offset_row += 1;
        }
        while let Some(row) = self.times.and_then(|rows| rows.rows.get(self.time_row)) {
            if !self.has_damage {
                let offset = self.base.saturating_add(i64::from(row.relative));
                self.time_fault(format!("names offset {offset}, which does not exist"));
            }
            self.time_row += 1;
        }
        let last_timestamp = self
            .times
            .and_then(|rows| rows.rows.last())
            .map(|row| row.timestamp);
        let largest = self.max_timestamp;
        // The last row of an active segment's time index is only written when it is sealed.
        if let (Some(last), Some(largest)) = (last_timestamp, largest)
            && !is_last
            && largest > last
            && self.time_faults.is_empty()
        {
            let what = format!("its last entry has timestamp {last}, the log goes up to {largest}");
            self.time_faults.push(RowFault { row: 0, what });
        }
    }

    fn offset_fault(&mut self, what: String) {
        self.offset_faults.push(RowFault {
            row: self.offset_row + 1,
            what,
        });
    }

    fn time_fault(&mut self, what: String) {
        self.time_faults.push(RowFault {
            row: self.time_row + 1,
            what,
        });
    }
}
