//! The records of one partition that were sent and not acknowledged.

#![forbid(unsafe_code)]

use std::collections::VecDeque;

/// Offsets that were sent and not acknowledged, as runs without gaps.
#[derive(Debug, Default)]
pub(in crate::broker::groups) struct Unacked {
    /// First offset and number of each run, ascending.
    runs: VecDeque<(i64, u64)>,
    /// The same of what was acknowledged since [`Unacked::settle`]: it may come back.
    undecided: VecDeque<(i64, u64)>,
}

/// Puts offsets behind others.
fn extend(runs: &mut VecDeque<(i64, u64)>, first: i64, count: u64) {
    match runs.back_mut() {
        Some((before, length)) if before.checked_add_unsigned(*length) == Some(first) => {
            *length += count;
        }
        _ => runs.push_back((first, count)),
    }
}

impl Unacked {
    /// A record was sent; offsets rise.
    pub(in crate::broker::groups) fn push(&mut self, offset: i64) {
        extend(&mut self.runs, offset, 1);
    }

    /// Everything below that offset is acknowledged; returns how many records that were.
    pub(in crate::broker::groups) fn acknowledge(&mut self, below: i64) -> u64 {
        let mut acknowledged = 0;
        while let Some((first, count)) = self.runs.front_mut() {
            let done = u64::try_from(below.saturating_sub(*first)).unwrap_or(0);
            if done == 0 {
                break;
            }
            let done = done.min(*count);
            extend(&mut self.undecided, *first, done);
            acknowledged += done;
            if done < *count {
                *first = below;
                *count -= done;
                break;
            }
            self.runs.pop_front();
        }
        acknowledged
    }

    /// What was acknowledged stays so.
    pub(in crate::broker::groups) fn settle(&mut self) {
        self.undecided.clear();
    }

    /// What was acknowledged since [`Unacked::settle`] is not; returns how many records that are.
    pub(in crate::broker::groups) fn take_back(&mut self) -> u64 {
        let mut taken = 0;
        while let Some(run) = self.undecided.pop_back() {
            taken += run.1;
            self.runs.push_front(run);
        }
        taken
    }

    /// The offset behind the last record that is out.
    pub(in crate::broker::groups) fn end(&self) -> Option<i64> {
        let (first, count) = self.runs.back()?;
        first.checked_add_unsigned(*count)
    }

    /// How many records are out.
    pub(in crate::broker::groups) fn len(&self) -> u64 {
        self.runs.iter().map(|(_, count)| count).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_counted_across_gaps() {
        let mut unacked = Unacked::default();
        for offset in [5, 6, 7, 10, 11, 20] {
            unacked.push(offset);
        }
        assert_eq!((unacked.len(), unacked.runs.len()), (6, 3));
        assert_eq!(unacked.acknowledge(5), 0);
        assert_eq!(unacked.acknowledge(7), 2);
        assert_eq!(unacked.acknowledge(7), 0);
        assert_eq!(unacked.acknowledge(11), 2, "7 and 10");
        assert_eq!(unacked.len(), 2);
        assert_eq!(unacked.acknowledge(i64::MAX), 2);
        assert_eq!(unacked.len(), 0);
        unacked.push(30);
        assert_eq!(unacked.len(), 1);
    }

    #[test]
    fn what_is_not_settled_comes_back() {
        let mut unacked = Unacked::default();
        for offset in [5, 6, 7, 10, 11, 20] {
            unacked.push(offset);
        }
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
