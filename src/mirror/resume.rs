//! The start of a session: finds out from the brokers alone where each partition continues.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use super::Session;
use super::cluster::Partition;
use super::copy::{Chunk, Cursor};
use super::error::{Failures, Result};
use super::offset_map::OffsetMap;
use super::placement::{History, Placement, Producer};
use super::requests::{Bound, FETCH_BYTES};
use super::topics::{TopicPlan, foreign_records};
use crate::format::batch::BatchHead;

impl Session<'_> {
    pub(super) fn resume(&mut self) -> Result<()> {
        let mut plans = self.plan()?;
        self.prepare_target(&mut plans)?;
        self.open_cursors(plans);
        let (sources, targets) = self.partitions();
        let starts = self.source.offsets(&sources, Bound::Start)?;
        let ends = self.target.offsets(&targets, Bound::End)?;
        self.register(&starts, &ends)?;
        let mut failures = Failures::default();
        for (cursor, (&start, end)) in self.cursors.values_mut().zip(starts.iter().zip(ends)) {
            let placement = self.state.journal.placements.get(&cursor.target);
            match placement.and_then(|placement| placement.position(end)) {
                Some(position) => cursor.position = position,
                None => failures.note(Err(foreign_records(&cursor.target)))?,
            }
            (cursor.source_start, cursor.target_end) = (start, end);
            cursor.empty_at = (end == 0).then(Instant::now);
        }
        failures.into_result()?;
        self.check_last_batches(&targets)?;
        self.adopt_alternatives()?;
        let source_ends = self.source.offsets(&sources, Bound::End)?;
        self.check_sources(&source_ends)?;
        for ((source, cursor), end) in self.cursors.iter_mut().zip(source_ends) {
            self.state.advance(&cursor.target, cursor.target_end);
            if !self.options.follow {
                cursor.goal = *self.state.goals.entry(source.clone()).or_insert(end);
            }
        }
        if self.options.follow {
            self.state.warn_once(format!(
                "following the source; its group {:?} shows the lag",
                self.state.journal.partition.topic
            ));
        }
        self.skip_deleted()
    }

    /// All source partitions and all target partitions, in the order of the cursors.
    pub(super) fn partitions(&self) -> (Vec<Partition>, Vec<Partition>) {
        self.cursors
            .iter()
            .map(|(source, cursor)| (source.clone(), cursor.target.clone()))
            .unzip()
    }

    pub(super) fn open_cursors(&mut self, plans: Vec<TopicPlan>) {
        self.cursors.clear();
        self.paused.clear();
        for plan in plans.into_iter().map(Rc::new) {
            let counts = &mut self.state.report.records;
            counts.entry(plan.target.clone()).or_default();
            for index in 0..plan.partitions {
                let cursor = Cursor {
                    target: Partition::new(&plan.target, index),
                    goal: i64::MAX,
                    plan: plan.clone(),
                    accepted_refusals: self.state.refusals_of(&plan.target),
                    ..Cursor::default()
                };
                let source = Partition::new(&plan.source, index);
                let leader = self.source.leader(&source);
                match leader.and(self.target.leader(&cursor.target)) {
                    Ok(_) => drop(self.cursors.insert(source, cursor)),
                    Err(reason) => self.paused.push(reason.to_string()),
                }
            }
        }
    }

    /// Writes the first journal entry of each new partition.
    fn register(&mut self, source_starts: &[i64], target_ends: &[i64]) -> Result<()> {
        let mut entries = Vec::new();
        let mut allocated = None;
        let offsets = source_starts.iter().zip(target_ends);
        for ((source, Cursor { target, .. }), (&start, &end)) in self.cursors.iter().zip(offsets) {
            if self.state.journal.placement(&self.target, target).is_some() {
                continue;
            }
            if end > 0 {
                return Err(foreign_records(target));
            }
            let producer = allocated.map_or_else(|| Producer::allocate(&mut self.target, 0), Ok)?;
            allocated = Some(producer);
            let first = Placement {
                source_id: self.source.topic_id(&source.topic),
                target_id: self.target.topic_id(&target.topic),
                producer,
                map: OffsetMap::at(start, 0),
                ..Placement::default()
            };
            entries.extend(first.entries(target, &first));
        }
        self.state.journal.append(&mut self.target, entries)
    }

    /// Finds foreign records at offsets that were planned for the mirror's: the last batch is then foreign or displaced.
    fn check_last_batches(&mut self, targets: &[Partition]) -> Result<()> {
        let starts = self.target.offsets(targets, Bound::Start)?;
        let mut unchecked = BTreeMap::new();
        for (cursor, start) in self.cursors.values().zip(starts) {
            let end = cursor.target_end;
            if end > start && self.state.checked.get(&cursor.target) != Some(&end) {
                unchecked.insert(cursor.target.clone(), end - 1);
            }
        }
        while !unchecked.is_empty() {
            let positions: Vec<_> = unchecked.clone().into_iter().collect();
            self.target
                .fetch(&positions, 4 * FETCH_BYTES, 0, |partition, result| {
                    let (Ok(head), Some(Placement { producer, .. })) = (
                        BatchHead::parse(result.records.bytes()),
                        self.state.journal.placements.get(partition),
                    ) else {
                        return Ok(());
                    };
                    let sequence = producer.sequence(head.base_offset);
                    let expected = (producer.id, producer.epoch, sequence);
                    if head.count > 0
                        && head.base_offset >= producer.origin
                        && (head.producer_id, head.producer_epoch, head.base_sequence) != expected
                    {
                        return Err(foreign_records(partition));
                    }
                    unchecked.remove(partition);
                    Ok(())
                })?;
            if unchecked.len() == positions.len() {
                // Compaction has removed the last records of the others.
                break;
            }
        }
        Ok(())
    }

    /// Reports and skips what the source deleted before it was copied.
    fn skip_deleted(&mut self) -> Result<()> {
        let mut chunks = Vec::new();
        for (source, cursor) in &self.cursors {
            let start = cursor.source_start;
            if cursor.position < start
                && let Some(placement) = self.state.journal.placements.get(&cursor.target)
            {
                let history = History {
                    skipped_end: start,
                    ..placement.history
                };
                self.state.fail(format!(
                    "the source deleted offsets {} to {} of {source} before they were copied; raise its retention, or mirror more often",
                    cursor.position,
                    start - 1
                ));
                chunks.push(Chunk {
                    source: source.clone(),
                    map: OffsetMap::at(start, cursor.target_end),
                    batches: Vec::new(),
                    history,
                    refused: Vec::new(),
                });
            }
        }
        self.write(chunks)
    }
}
