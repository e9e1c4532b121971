//! An index of the dead letters that nobody has replayed.
//!
//! Nothing of it is stored: `coordinator/unreplayed.rs` derives it from the dead-letter topics. So
//! it is also right for letters that a mirror, a restore or an earlier release has written.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use crate::storage::data_dir::TopicUuid;

/// The runs of consecutive letters that are remembered for a queue in one partition, which take up
/// to 1 MiB. Later letters are only counted, and read again once the earlier ones are gone.
const RUNS_MAX: usize = 65_536;

/// The newest letters of a queue that can be listed.
pub(in crate::groups) const LISTED_MAX: usize = 20;

/// The letters from the first one on for which there was no room among the runs.
#[derive(Debug, Clone, Copy)]
struct Overflow {
    start: i64,
    count: u64,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::groups) struct Letter {
    pub(in crate::groups) offset: i64,
    pub(in crate::groups) timestamp: i64,
}

/// Where an offset lies among the located letters.
struct Rank {
    /// The number of those that were added below it.
    preceding: u64,
    /// The index of the first run that has a later one.
    run: usize,
}

/// Consecutive letters of one queue.
#[derive(Debug, Clone, Copy)]
struct Run {
    start: i64,
    /// The number of letters that were added before it.
    preceding: u64,
}

/// The letters of one queue in one partition of its dead-letter topic.
#[derive(Debug)]
pub(in crate::groups) struct Letters {
    /// The offsets that have been read.
    read: Range<i64>,
    runs: VecDeque<Run>,
    /// The number of letters that were added to `runs`.
    located: u64,
    overflow: Option<Overflow>,
    newest: VecDeque<Letter>,
    /// Whether the current pass has found that the queue still names the topic.
    pub(in crate::groups) is_used: bool,
}

impl Letters {
    pub(in crate::groups) fn new(start: i64) -> Self {
        Self {
            read: start..start,
            runs: VecDeque::new(),
            located: 0,
            overflow: None,
            newest: VecDeque::new(),
            is_used: true,
        }
    }

    /// The first offset that has not been read.
    pub(in crate::groups) fn next_offset(&self) -> i64 {
        self.read.end
    }

    /// Whether it knows the letters from this offset to [`Self::next_offset`].
    pub(in crate::groups) fn covers(&self, offset: i64) -> bool {
        (self.read.start..=self.read.end).contains(&offset)
            && self.overflow.is_none_or(|it| offset <= it.start)
    }

    /// Takes a letter of a read that began at `read_start`. A letter that is already known is
    /// ignored, and so is a read that would leave a gap.
    pub(in crate::groups) fn add(&mut self, read_start: i64, offset: i64, timestamp: i64) {
        if !(read_start..=offset).contains(&self.read.end) {
            return;
        }
        self.read.end = offset + 1;
        let continues_run = self
            .newest
            .back()
            .is_some_and(|last| last.offset + 1 == offset);
        if let Some(overflow) = &mut self.overflow {
            overflow.count += 1;
        } else if continues_run && !self.runs.is_empty() {
            self.located += 1;
        } else if self.runs.len() < RUNS_MAX {
            self.runs.push_back(Run {
                start: offset,
                preceding: self.located,
            });
            self.located += 1;
        } else {
            self.overflow = Some(Overflow {
                start: offset,
                count: 1,
            });
        }
        if self.newest.len() == LISTED_MAX {
            self.newest.pop_front();
        }
        self.newest.push_back(Letter { offset, timestamp });
    }

    /// Ends a read, whose letters have all been added.
    pub(in crate::groups) fn end_read(&mut self, offsets: &Range<i64>) {
        if offsets.contains(&self.read.end) {
            self.read.end = offsets.end;
        }
    }

    /// The number of letters that were added before the run with this index.
    fn preceding(&self, index: usize) -> u64 {
        self.runs.get(index).map_or(self.located, |it| it.preceding)
    }

    fn rank(&self, offset: i64) -> Rank {
        let after = self.runs.partition_point(|run| run.start <= offset);
        let end = self.preceding(after);
        let within = after.checked_sub(1).and_then(|index| {
            let run = self.runs.get(index)?;
            Some((run.preceding + offset.abs_diff(run.start), index))
        });
        let (preceding, run) = within.filter(|it| it.0 < end).unwrap_or((end, after));
        Rank { preceding, run }
    }

    /// The number of letters from this offset on. It is exact if [`Self::covers`] the offset, and
    /// otherwise never too high.
    pub(in crate::groups) fn count_from(&self, offset: i64) -> u64 {
        let overflow = self.overflow.filter(|it| offset <= it.start);
        self.located - self.rank(offset).preceding + overflow.map_or(0, |it| it.count)
    }

    /// The number of letters within these offsets, as far as they are known.
    pub(in crate::groups) fn count_in(&self, offsets: Range<i64>) -> u64 {
        if offsets.is_empty() {
            0
        } else if offsets.end >= self.read.end {
            self.count_from(offsets.start)
        } else {
            self.rank(offsets.end).preceding - self.rank(offsets.start).preceding
        }
    }

    /// The lowest offset from this one on that has a letter, or that is not known.
    pub(in crate::groups) fn first_from(&self, offset: i64) -> i64 {
        if !self.covers(offset) {
            return offset;
        }
        match self.runs.get(self.rank(offset).run) {
            Some(run) => run.start.max(offset),
            None => self.overflow.map_or(self.read.end, |it| it.start),
        }
    }

    /// The last [`LISTED_MAX`] letters from this offset on.
    pub(in crate::groups) fn newest_from(&self, offset: i64) -> impl Iterator<Item = Letter> {
        self.newest
            .iter()
            .copied()
            .filter(move |it| it.offset >= offset)
    }

    /// Forgets the letters before this offset, or starts again there if it is not covered.
    pub(in crate::groups) fn start_at(&mut self, offset: i64) {
        if !self.covers(offset) {
            *self = Self::new(offset);
            return;
        }
        let Rank { preceding, run } = self.rank(offset);
        self.runs.drain(..run);
        if let Some(first) = self.runs.front_mut() {
            (first.start, first.preceding) = (first.start.max(offset), preceding);
        }
        self.runs.shrink_to(2 * self.runs.len());
        self.read.start = offset;
    }
}

/// A partition of a dead-letter topic. Its key would be reused after the topic's deletion.
pub(in crate::groups) type PartitionId = (TopicUuid, u32);

/// What a pass over all queues does next.
#[derive(Debug, Default)]
pub(in crate::groups) enum Pass {
    #[default]
    Idle,
    /// Compares the index with the replay position of this queue, and of those after it.
    Align(String),
    /// Reads the new records of this partition, and of those after it.
    Read(PartitionId),
}

#[derive(Debug, Default)]
pub(in crate::groups) struct DeadLetterIndex {
    /// The letters of each queue that names the topic. These queues share their reads.
    pub(in crate::groups) partitions: BTreeMap<PartitionId, BTreeMap<Box<str>, Letters>>,
    pub(in crate::groups) pass: Pass,
    /// Whether this pass has left records unread, so that the next follows soon.
    pub(in crate::groups) is_behind: bool,
    /// When the next slice is due, by the monotonic clock.
    pub(in crate::groups) due: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letters(offsets: impl IntoIterator<Item = i64>, end: i64) -> Letters {
        let mut letters = Letters::new(0);
        for offset in offsets {
            letters.add(0, offset, 0);
        }
        letters.end_read(&(0..end));
        letters
    }

    #[test]
    fn counts_and_first_offsets_match_every_set_of_letters() {
        const END: i64 = 7;
        for mask in 0..1 << END {
            for start in 0..=END {
                let offsets = (0..END).filter(|offset| mask >> offset & 1 == 1);
                let mut index = letters(offsets.clone(), END);
                index.start_at(start);
                index.add(END, END, 0);
                let offsets = offsets.chain([END]);
                for from in start..=END + 1 {
                    let mut later = offsets.clone().filter(|offset| *offset >= from);
                    for to in from..=END + 1 {
                        let within = later.clone().filter(|offset| *offset < to);
                        assert_eq!(index.count_in(from..to), within.count() as u64);
                    }
                    assert_eq!(index.count_from(from), later.clone().count() as u64);
                    assert_eq!(index.first_from(from), later.next().unwrap_or(END + 1));
                }
            }
        }
    }

    #[test]
    fn a_read_for_another_queue_neither_repeats_letters_nor_leaves_a_gap() {
        let mut index = letters([1], 3);
        index.add(0, 1, 0);
        index.add(4, 5, 0);
        index.end_read(&(4..9));
        assert_eq!((index.count_from(0), index.next_offset()), (1, 3));
    }

    #[test]
    fn beyond_the_limit_of_runs_letters_are_counted_and_later_read_again() {
        let max = i64::try_from(RUNS_MAX).unwrap_or_default();
        let scattered = |count: i64| letters((0..count).map(|number| 2 * number), 2 * count);
        assert!(scattered(max).covers(2 * max));

        let mut index = scattered(max + 2);
        assert_eq!(index.runs.len(), RUNS_MAX);
        assert_eq!(index.count_from(2), RUNS_MAX as u64 + 1);
        index.start_at(2 * max - 1);
        assert_eq!(index.count_from(2 * max - 1), 2);
        assert_eq!(index.first_from(2 * max - 1), 2 * max);
        index.start_at(2 * max + 1);
        assert_eq!(index.next_offset(), 2 * max + 1);
    }
}
