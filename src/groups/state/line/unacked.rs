//! The records of one partition that were sent and not acknowledged.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use crate::util::clock::Warnings;

/// The runs of all consumers: 64 MiB at 32 bytes each, which includes a queue's spare capacity.
const RUNS_MAX: usize = if cfg!(test) { 1000 } else { (64 << 20) / 32 };
/// The runs that a consumer may have even at that limit.
const OWN_RUNS: usize = 64;

/// The number of runs of all consumers.
#[derive(Debug, Default)]
pub(in crate::groups::state) struct RunCount {
    count: Cell<usize>,
    warnings: RefCell<Warnings>,
}

impl RunCount {
    pub(super) fn warn(&self, member: &str, mono: Duration) {
        if self.warnings.borrow_mut().is_due(mono) {
            log::warn!(
                "member={member} waits: all consumers together are limited to {RUNS_MAX} ranges of unacknowledged offsets; ACK sooner, or lower max_inflight"
            );
        }
    }

    /// How many records a consumer with these partitions may be sent, given that each can begin a run.
    pub(super) fn room<'a>(&self, own: impl Iterator<Item = &'a Unacked>) -> u64 {
        let free = RUNS_MAX.saturating_sub(self.count.get());
        if free >= OWN_RUNS {
            return free as u64;
        }
        OWN_RUNS.saturating_sub(own.map(|unacked| unacked.runs.len()).sum()) as u64
    }
}

/// Consecutive offsets.
#[derive(Debug, Clone, Copy)]
struct Run {
    first: i64,
    count: u64,
}

/// Offsets that were sent and not acknowledged, as runs without gaps.
#[derive(Debug, Default)]
pub(in crate::groups::state) struct Unacked {
    /// Ascending.
    runs: VecDeque<Run>,
    /// What was acknowledged since [`Unacked::settle`]: it may come back.
    pending: VecDeque<Run>,
    total: Rc<RunCount>,
}

impl Drop for Unacked {
    fn drop(&mut self) {
        self.total.count.update(|total| total - self.runs.len());
    }
}

/// Puts offsets after others.
fn extend(runs: &mut VecDeque<Run>, first: i64, count: u64) {
    match runs.back_mut() {
        Some(last) if last.first.checked_add_unsigned(last.count) == Some(first) => {
            last.count += count;
        }
        _ => runs.push_back(Run { first, count }),
    }
}

impl Unacked {
    pub(super) fn new(total: &Rc<RunCount>) -> Self {
        Self {
            runs: VecDeque::new(),
            pending: VecDeque::new(),
            total: Rc::clone(total),
        }
    }

    /// Records were sent; offsets rise. If the connection keeps a receipt for them they begin a run, so that receipts are limited too.
    pub(super) fn push(&mut self, offsets: impl IntoIterator<Item = i64>, has_receipt: bool) {
        let (before, mut offsets) = (self.runs.len(), offsets.into_iter());
        if has_receipt {
            self.runs
                .extend(offsets.next().map(|first| Run { first, count: 1 }));
        }
        for offset in offsets {
            extend(&mut self.runs, offset, 1);
        }
        self.total
            .count
            .update(|total| total + self.runs.len() - before);
    }

    /// Everything below that offset is acknowledged; returns how many records that were.
    pub(in crate::groups::state) fn acknowledge(&mut self, below: i64) -> u64 {
        let mut acknowledged = 0;
        while let Some(Run { first, count }) = self.runs.front_mut() {
            let done = u64::try_from(below.saturating_sub(*first)).unwrap_or(0);
            if done == 0 {
                break;
            }
            let done = done.min(*count);
            extend(&mut self.pending, *first, done);
            acknowledged += done;
            if done < *count {
                *first = below;
                *count -= done;
                break;
            }
            self.runs.pop_front();
            self.total.count.update(|total| total - 1);
        }
        if self.runs.capacity() > 4 + 3 * self.runs.len() {
            self.runs.shrink_to(2 * self.runs.len());
        }
        acknowledged
    }

    /// What was acknowledged stays so.
    pub(in crate::groups::state) fn settle(&mut self) {
        self.pending = VecDeque::new();
    }

    /// What was acknowledged since [`Unacked::settle`] is not; returns how many records that are.
    pub(in crate::groups::state) fn take_back(&mut self) -> u64 {
        let mut taken = 0;
        self.total.count.update(|total| total + self.pending.len());
        for run in std::mem::take(&mut self.pending).into_iter().rev() {
            taken += run.count;
            self.runs.push_front(run);
        }
        taken
    }

    /// The offset after the last record that is out.
    pub(in crate::groups::state) fn end(&self) -> Option<i64> {
        let Run { first, count } = self.runs.back()?;
        first.checked_add_unsigned(*count)
    }

    /// How many records are out.
    pub(in crate::groups::state) fn len(&self) -> u64 {
        self.runs.iter().map(|run| run.count).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_counted_across_gaps() {
        let mut unacked = Unacked::default();
        unacked.push([5, 6, 7, 10, 11, 20], false);
        assert_eq!((unacked.len(), unacked.runs.len()), (6, 3));
        assert_eq!(unacked.acknowledge(5), 0);
        assert_eq!(unacked.acknowledge(7), 2);
        assert_eq!(unacked.acknowledge(7), 0);
        assert_eq!(unacked.acknowledge(11), 2, "7 and 10");
        assert_eq!(unacked.len(), 2);
        assert_eq!(unacked.acknowledge(i64::MAX), 2);
        assert_eq!(unacked.len(), 0);
        unacked.push([30], false);
        assert_eq!(unacked.len(), 1);
    }

    #[test]
    fn what_is_not_settled_comes_back() {
        let mut unacked = Unacked::default();
        unacked.push([5, 6, 7, 10, 11, 20], false);
        assert_eq!(unacked.acknowledge(7), 2);
        unacked.settle();
        assert_eq!(unacked.take_back(), 0);
        assert_eq!(unacked.acknowledge(8), 1);
        assert_eq!(unacked.acknowledge(11), 1);
        assert_eq!(unacked.take_back(), 2);
        assert_eq!(unacked.len(), 4);
        assert_eq!(unacked.acknowledge(10), 1, "7, once more");
        assert_eq!(unacked.acknowledge(21), 3, "10, 11 and 20");
    }
}
