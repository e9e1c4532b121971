//! Compares each committed source record with its copy, and the final state of compacted topics.

use std::collections::HashMap;

use super::Session;
use super::cluster::{Partition, TARGET};
use super::divergence::Comparison;
use super::error::{Error, Result};
use super::reader::Reader;
use super::requests::Bound;
use super::topics::foreign_records;

/// The records of a source partition that the mirror has reported as skipped.
#[derive(Default)]
struct Skipped {
    first: Option<i64>,
    last: i64,
    count: u64,
}

impl Session<'_> {
    /// Reports skipped records, and the first other difference of each topic.
    pub(super) fn verify(&mut self) -> Result<()> {
        let plans = self.plan()?;
        self.state.report.records.clear();
        let (copied, missing): (Vec<_>, Vec<_>) = plans
            .into_iter()
            .partition(|plan| plan.existing >= plan.partitions);
        for plan in missing {
            let partition = Partition::new(&plan.source, plan.existing);
            self.state.fail(format!("{partition} has not been copied"));
        }
        self.open_cursors(copied);
        for partition in self.partitions().0 {
            let topic = self.options.target_name(&partition.topic);
            if self.state.stopped.contains_key(&topic) {
                continue;
            }
            let mut skipped = Skipped::default();
            let result = self.verify_partition(&partition, &mut skipped);
            if let Some(first) = skipped.first {
                self.state.fail(format!(
                    "offset {first} of {partition} is missing on the target because the mirror skipped it ({} in all, up to offset {}); the comparison continues without them",
                    skipped.count, skipped.last
                ));
            }
            match result {
                Ok(count) => *self.state.report.records.entry(topic).or_default() += count,
                Err(Error::Topics(errors)) => {
                    self.state.isolate(self.options, errors)?;
                    self.state.report.records.remove(&topic);
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(reason) = self.paused.pop() {
            return Err(Error::Retriable(reason));
        }
        if self.options.groups {
            self.cursors
                .retain(|_, cursor| !self.state.stopped.contains_key(&cursor.plan.target));
            self.verify_groups()?;
        }
        Ok(())
    }

    /// Returns the number of equal records.
    fn verify_partition(&mut self, partition: &Partition, skipped: &mut Skipped) -> Result<i64> {
        let Some(cursor) = self.cursors.get_mut(partition) else {
            return Ok(0);
        };
        let topic = cursor.target.topic.clone();
        let differs = |message| Error::Fatal(message).in_topic(TARGET, &topic);
        let not_copied = || differs(format!("{partition} has not been copied"));
        // A running mirror extends the journal before the copy, and the copy after the source.
        let source_end = self.source.offset(partition, Bound::End)?;
        let stable_end = self.source.offset(partition, Bound::Stable)?;
        cursor.target_end = self.target.offset(&cursor.target, Bound::End)?;
        self.state.journal.catch_up(&mut self.target)?;
        let placement = self.state.journal.placement(&self.target, &cursor.target);
        let placement = placement.ok_or_else(not_copied)?;
        let position = placement.position(cursor.target_end);
        cursor.position = position.unwrap_or(placement.map.source_end);
        let mut comparison = self.comparison(partition).ok_or_else(not_copied)?;
        let mut history = comparison.placement.history;
        let may_lack_tombstones = history.may_lack_tombstones;
        let equal = comparison
            .compare_records(stable_end, skipped)?
            .map_err(differs)?;
        if position.is_none() {
            return Err(foreign_records(&comparison.cursor.target));
        }
        comparison.check_continuity(&mut history)?;
        if (comparison.cursor.plan.is_compacted() || may_lack_tombstones)
            && let Some(message) = comparison.find_deleted_keys()?
        {
            return Err(differs(message));
        }
        if stable_end < source_end {
            return Err(differs(format!(
                "an open transaction hides {partition} from offset {stable_end} on; run the mirror again, which waits for it"
            )));
        }
        Ok(equal)
    }
}

impl Comparison<'_> {
    /// The number of equal records before the source offset `end`, or the first difference.
    fn compare_records(&mut self, end: i64, skipped: &mut Skipped) -> Result<Result<i64, String>> {
        let (source, cursor) = (self.partition, self.cursor);
        let target = &cursor.target;
        let missing = |offset| format!("offset {offset} of {source} is missing on the target");
        let map = self.placement.map_at(cursor.target_end);
        let mut originals = Reader::open(self.source, source)?;
        let mut copies = Reader::open(self.target, target)?;
        // The two sides compact at different times, so the copy may lack a record if the source has a later one with its key.
        let mut compacted = HashMap::new();
        let (mut next, mut equal) = (0, 0);
        while let Some(original) = originals.seek(next)?.filter(|record| record.offset < end) {
            let offset = original.offset;
            next = offset + 1;
            let stored = copies.stored.start..cursor.target_end;
            // The map is pruned below the start of the copy.
            let is_mapped = stored.start == 0 || map.to_target(offset) > stored.start;
            if is_mapped
                && offset < self.placement.history.skipped_end
                && map.find(offset).is_none()
            {
                skipped.first.get_or_insert(offset);
                (skipped.last, skipped.count) = (offset, skipped.count + 1);
                continue;
            }
            let Some(at) = map.find(offset).filter(|at| stored.contains(at)) else {
                return Ok(Err(missing(offset)));
            };
            if let Some(key) = original.key() {
                compacted.remove(&key);
            }
            if let Some(copy) = copies.seek(at)?.filter(|copy| copy.offset == at) {
                if let Some(field) = original.difference(&copy) {
                    return Ok(Err(format!(
                        "offset {offset} of {source} differs in its {field} from offset {at} of {target} on the target"
                    )));
                }
                equal += 1;
            } else if !cursor.plan.is_compacted() {
                return Ok(Err(missing(offset)));
            } else if let Some(key) = original.key() {
                if !original.is_tombstone {
                    compacted.insert(key, offset);
                }
            } else if !cursor.plan.source_settings.is_compacted() {
                return Ok(Err(missing(offset)));
            }
        }
        if !compacted.is_empty() {
            // A running mirror may have copied later records meanwhile.
            Reader::open(originals.cluster, source)?.scan(end..i64::MAX, |record| {
                record.key().and_then(|key| compacted.remove(&key));
            })?;
        }
        let first = compacted.into_values().min();
        Ok(first.map(missing).map_or(Ok(equal), Err))
    }
}
