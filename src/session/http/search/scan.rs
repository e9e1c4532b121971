//! The scan of one partition. A log is only read forwards, so newest first means windows of offsets that move towards its start.

use std::collections::VecDeque;
use std::ops::{AddAssign, Range};

use crate::api::RequestError;
use crate::broker::{Caller, Prefetch};
use crate::fs::Fs;
use crate::record::{Record, Records};
use crate::session::target;
use crate::work;

use super::cursor::{Order, Span};

/// The size that windows adapt to. They are then widened to whole batches, because a batch is checked and decompressed as a whole.
const WINDOW_BYTES: usize = 24 * 1024;

/// The most that one read returns, unless a single record is larger.
const READ_BYTES_MAX: u64 = 4 << 20;

/// The records that a search has passed.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Covered {
    pub(super) records: usize,
    pub(super) bytes: usize,
    pub(super) undecoded: usize,
    pub(super) unjudged: usize,
}

impl Covered {
    pub(super) fn of(record: &Record<'_>) -> Self {
        Self {
            records: 1,
            bytes: record.payload_bytes(),
            ..Self::default()
        }
    }
}

impl AddAssign for Covered {
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
        self.undecoded += other.undecoded;
        self.unjudged += other.unjudged;
    }
}

/// A record's offset, and its priority in the merge.
#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    pub(super) offset: i64,
    rank: i64,
}

/// A matching record that waits for its turn in the merge.
pub(super) struct Match {
    pub(super) position: Position,
    pub(super) json: Vec<u8>,
    /// This record and those up to the next match. They count once it is sent, because otherwise the next request reads them again.
    pub(super) covered: Covered,
}

/// Records that have been read.
pub(super) struct Window {
    pub(super) records: Records,
    /// Those that are still to be evaluated, the next one last.
    pub(super) pending: Vec<Position>,
    /// Offsets that are damaged or were deleted.
    pub(super) lost: Option<Range<i64>>,
}

pub(super) struct Scan {
    /// What has not been read.
    pub(super) unread: Span,
    pub(super) matches: VecDeque<Match>,
    /// A window is abandoned after so many matches, since the other partitions may fill the response.
    pub(super) matches_max: usize,
    order: Order,
    /// The offsets of the next window.
    width: i64,
    /// Where the next window starts, after one that was too wide for a single read.
    retry_from: Option<i64>,
}

impl Scan {
    /// `share` is the number of records that it is expected to contribute.
    pub(super) fn new(unread: Span, order: Order, share: usize) -> Self {
        Self {
            unread,
            matches: VecDeque::new(),
            matches_max: share,
            order,
            width: 8,
            retry_from: None,
        }
    }

    /// Among equal ranks, a match is sent before anything more is read. `None` at the end.
    pub(super) fn priority(&self) -> Option<(i64, bool)> {
        match self.matches.front() {
            Some(next) => Some((next.position.rank, true)),
            None => (self.unread.width() > 0).then_some((self.unread.rank, false)),
        }
    }

    /// Leaves the records that were not evaluated to a later window, which may keep more matches.
    pub(super) fn end_window(&mut self, window: &Window) {
        if let Some(&position) = window.pending.last() {
            self.rewind(position);
            self.matches_max = self.matches_max.saturating_mul(2);
        }
    }

    /// Makes this record the next to be read.
    fn rewind(&mut self, position: Position) {
        self.unread.rank = position.rank;
        match self.order {
            Order::Newest => self.unread.offsets.end = position.offset + 1,
            Order::Oldest | Order::Follow => self.unread.offsets.start = position.offset,
        }
    }

    /// What the next request must search.
    pub(super) fn into_rest(mut self) -> Span {
        if let Some(unsent) = self.matches.pop_front() {
            self.rewind(unsent.position);
        }
        self.unread
    }

    /// Whether the next window is in memory. If not, the session pauses.
    pub(super) fn prefetch<F: Fs>(&self, topic: &[u8], caller: &mut Caller<'_, F>) -> bool {
        let Range { start, end } = self.unread.offsets;
        let (offset, read) = match self.order {
            Order::Newest => (end - self.width.min(end - start), Prefetch::Backwards),
            Order::Oldest | Order::Follow => (start, Prefetch::Forwards),
        };
        caller.prefetch(
            target(topic, self.unread.partition),
            self.retry_from.unwrap_or(offset),
            read,
        )
    }

    /// Reads the next window. `None` if it was too wide; the next call reads at most half of it.
    pub(super) fn read<F: Fs>(
        &mut self,
        topic: &[u8],
        caller: &mut Caller<'_, F>,
    ) -> Result<Option<Window>, RequestError> {
        let partition = target(topic, self.unread.partition);
        let Range { mut start, mut end } = self.unread.offsets;
        let width = self.width.min(end - start);
        if let Some(from) = self.retry_from.take() {
            start = from;
        } else if self.order == Order::Newest {
            start = start.max(caller.batch_around(partition, end - width)?.start);
        } else {
            end = end.min(caller.batch_around(partition, start + width - 1)?.end);
        }
        let read = caller.read_range(partition, start..end, READ_BYTES_MAX)?;
        if self.order != Order::Newest {
            end = read.next_offset;
            self.unread.offsets.start = end;
        } else if read.is_end {
            self.unread.offsets.end = start;
        } else {
            self.retry_from = Some(read.next_offset.max(start.midpoint(end)));
            return Ok(None);
        }
        let bytes = read.records.payload_bytes() + read.records.len() * work::ITEM;
        work::charge(work::CALL + bytes / 2);
        let percent = i64::try_from(100 * WINDOW_BYTES / bytes.max(1)).unwrap_or(i64::MAX);
        self.width = ((end - start).saturating_mul(percent.min(400)) / 100).max(1);
        Ok(Some(Window {
            pending: self.rank(&read.records, end),
            records: read.records,
            lost: read.lost.map(|(from, to)| from..to),
        }))
    }

    /// Ranks the records below `end`. Each ranks at least as high as those that follow it, so that a stray timestamp does not hold them back.
    fn rank(&mut self, records: &Records, end: i64) -> Vec<Position> {
        let mut positions: Vec<_> = records
            .iter()
            .map(|stored| Position {
                offset: stored.offset,
                rank: self.order.rank(stored.record.timestamp),
            })
            .collect();
        positions.retain(|position| position.offset < end);
        if self.order != Order::Newest {
            positions.reverse();
        }
        let mut highest = i64::MIN;
        for position in &mut positions {
            highest = highest.max(position.rank);
            position.rank = highest;
            self.unread.rank = highest;
        }
        positions
    }
}
