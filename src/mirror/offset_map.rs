//! Which source record each target offset holds.

use serde::{Deserialize, Serialize};

/// Records whose offsets are consecutive on both sides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) source: i64,
    pub(super) target: i64,
    pub(super) count: i64,
}

/// Runs in ascending order, without gaps on the target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OffsetMap {
    pub(super) runs: Vec<Run>,
    /// The source was read up to here, which may be past the last run: markers and aborted records are not copied.
    pub(super) source_end: i64,
    pub(super) target_end: i64,
}

impl OffsetMap {
    pub(super) fn at(source_end: i64, target_end: i64) -> Self {
        Self {
            runs: Vec::new(),
            source_end,
            target_end,
        }
    }

    pub(super) fn target_start(&self) -> i64 {
        self.runs.first().map_or(self.target_end, |run| run.target)
    }

    pub(super) fn push(&mut self, source: i64, count: i64) {
        match self.runs.last_mut() {
            Some(last)
                if (last.source + last.count, last.target + last.count)
                    == (source, self.target_end) =>
            {
                last.count += count;
            }
            _ => self.runs.push(Run {
                source,
                target: self.target_end,
                count,
            }),
        }
        self.source_end = source + count;
        self.target_end += count;
    }

    /// Replaces everything from the start of `tail` on. The replay of a compacted journal can leave a gap before it, which a later entry fills.
    pub(super) fn splice(&mut self, tail: &Self) {
        let start = tail.target_start();
        let kept = self.runs.partition_point(|run| run.target < start);
        self.runs.truncate(kept);
        if let Some(last) = self.runs.last_mut() {
            last.count = last.count.min(start - last.target);
        }
        self.target_end = start;
        for run in &tail.runs {
            self.push(run.source, run.count);
        }
        self.source_end = tail.source_end;
    }

    /// What a `tail` that agrees with this map adds to it.
    pub(super) fn extension(&self, tail: &Self) -> Self {
        let mut added = Self::at(0, self.target_end);
        for range in tail.clip(self.target_end, tail.source_end) {
            added.push(range.start, range.end - range.start);
        }
        added.source_end = self.source_end.max(tail.source_end);
        added
    }

    /// The run that holds a target offset, and all later ones.
    pub(super) fn runs_from(&self, target: i64) -> &[Run] {
        let first = self
            .runs
            .partition_point(|run| run.target + run.count <= target);
        self.runs.get(first..).unwrap_or_default()
    }

    /// Where to continue on the source if the target ends at `target`.
    pub(super) fn to_source(&self, target: i64) -> i64 {
        self.runs_from(target)
            .first()
            .map_or(self.source_end, |run| {
                run.source + (target - run.target).max(0)
            })
    }

    /// The source offset before which a target that begins at `start` has deleted all that was copied. The map is pruned there.
    pub(super) fn first_kept(&self, start: i64) -> i64 {
        if start > 0 { self.to_source(start) } else { 0 }
    }

    /// The target offset of the first record at or after `source`.
    pub(super) fn to_target(&self, source: i64) -> i64 {
        let index = self
            .runs
            .partition_point(|run| run.source + run.count <= source);
        self.runs.get(index).map_or(self.target_end, |run| {
            run.target + (source - run.source).max(0)
        })
    }

    /// The target offset of the record at `source`, if it is copied.
    pub(super) fn find(&self, source: i64) -> Option<i64> {
        let target = self.to_target(source);
        (target < self.target_end && self.to_source(target) == source).then_some(target)
    }

    /// Whether `tail` places the same records at the same offsets, as far as both have read the source.
    pub(super) fn agrees_with(&self, tail: &Self) -> bool {
        let (start, end) = (tail.target_start(), self.source_end.min(tail.source_end));
        self.clip(start, end).eq(tail.clip(start, end))
    }

    fn clip(
        &self,
        target_start: i64,
        source_end: i64,
    ) -> impl Iterator<Item = std::ops::Range<i64>> {
        self.runs_from(target_start)
            .iter()
            .map(move |run| {
                run.source + (target_start - run.target).max(0)
                    ..source_end.min(run.source + run.count)
            })
            .take_while(|range| !range.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(target: i64, sources: &[i64]) -> OffsetMap {
        let mut map = OffsetMap::at(0, target);
        for &source in sources {
            map.push(source, 1);
        }
        map
    }

    #[test]
    fn an_entry_whose_predecessor_was_compacted_away_keeps_earlier_runs() {
        let mut replayed = map(0, &[3, 5]);
        replayed.splice(&map(4, &[20]));
        replayed.splice(&map(1, &[5, 9]));
        assert_eq!(replayed, map(0, &[3, 5, 9]));
    }

    #[test]
    fn an_offset_in_a_gap_translates_to_the_next_record() {
        let map = map(0, &[3, 4, 8]);
        assert_eq!(
            [0, 3, 4, 5, 8, 9, 50].map(|source| map.to_target(source)),
            [0, 0, 1, 2, 2, 3, 3]
        );
        assert_eq!(
            [0, 1, 2, 3].map(|target| map.to_source(target)),
            [3, 4, 8, 9]
        );
    }

    #[test]
    fn only_the_removal_of_a_planned_record_is_a_conflict() {
        let mut planned = map(0, &[3, 4, 5, 8]);
        assert!(planned.agrees_with(&map(1, &[4])));
        assert!(planned.agrees_with(&map(1, &[4, 5, 8, 9, 20])));
        assert!(!planned.agrees_with(&map(1, &[4, 8])));
        assert!(!planned.agrees_with(&OffsetMap::at(5, 1)));
        planned.splice(&map(1, &[4, 8]));
        assert_eq!(planned, map(0, &[3, 4, 8]));
    }
}
