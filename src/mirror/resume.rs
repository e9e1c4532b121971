//! The start of a session: finds out from the brokers alone where each partition continues.

use std::collections::BTreeMap;

use super::Session;
use super::cluster::Partition;
use super::copy::{Chunk, Cursor};
use super::error::{Error, Result};
use super::offset_map::OffsetMap;
use super::placement::{InFlight, Placement, Producer};
use super::requests::{Bound, FETCH_BYTES};
use super::topics::{self, TopicPlan, foreign_records};
use crate::format::batch::BatchHead;

impl Session<'_> {
    pub(super) fn resume(&mut self) -> Result<()> {
        let plans = self.plan()?;
        topics::create_missing(&plans, &mut self.target, &self.state.journal)?;
        self.state.journal.claim(&mut self.target)?;
        self.open_cursors(&plans);
        let (sources, targets) = self.partitions();
        let starts = self.source.offsets(&sources, Bound::Start)?;
        let ends = self.target.offsets(&targets, Bound::End)?;
        self.register(&starts, &ends)?;
        for (cursor, end) in self.cursors.values_mut().zip(ends) {
            let placement = self.state.journal.placements.get(&cursor.target);
            cursor.position = placement
                .and_then(|placement| placement.position(end))
                .ok_or_else(|| foreign_records(&cursor.target))?;
            cursor.target_end = end;
        }
        self.check_last_batches(&targets)?;
        self.adopt_alternatives()?;
        for ((source, cursor), end) in self
            .cursors
            .iter_mut()
            .zip(self.source.offsets(&sources, Bound::End)?)
        {
            if end < cursor.position {
                return Err(Error::Fatal(format!(
                    "{source} ends at offset {end} on the source but was copied up to {}: the source has lost records; delete the copy, or use another --prefix",
                    cursor.position
                )));
            }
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
        self.skip_deleted(&starts)
    }

    /// All source partitions and all target partitions, in the order of the cursors.
    pub(super) fn partitions(&self) -> (Vec<Partition>, Vec<Partition>) {
        self.cursors
            .iter()
            .map(|(source, cursor)| (source.clone(), cursor.target.clone()))
            .unzip()
    }

    fn open_cursors(&mut self, plans: &[TopicPlan]) {
        self.cursors.clear();
        self.paused.clear();
        for plan in plans {
            self.state
                .report
                .records
                .entry(plan.target.clone())
                .or_default();
            for index in 0..plan.partitions {
                let cursor = Cursor {
                    target: Partition::new(&plan.target, index),
                    position: 0,
                    goal: i64::MAX,
                    target_end: 0,
                    max_batch_bytes: plan.settings.max_batch_bytes(),
                    written_at: None,
                    served_at: None,
                    is_blocked: false,
                };
                let source = Partition::new(&plan.source, index);
                if let Err(reason) = self
                    .source
                    .leader(&source)
                    .and(self.target.leader(&cursor.target))
                {
                    self.paused.push(reason.to_string());
                } else {
                    self.cursors.insert(source, cursor);
                }
            }
        }
    }

    /// Writes the first journal entry of each new partition.
    fn register(&mut self, source_starts: &[i64], target_ends: &[i64]) -> Result<()> {
        let mut entries = Vec::new();
        let mut allocated = None;
        for ((source, cursor), (&start, &end)) in self
            .cursors
            .iter()
            .zip(source_starts.iter().zip(target_ends))
        {
            if self
                .state
                .journal
                .placement(&self.target, &cursor.target)
                .is_none()
            {
                if end > 0 {
                    return Err(foreign_records(&cursor.target));
                }
                let producer =
                    allocated.map_or_else(|| Producer::allocate(&mut self.target, 0), Ok)?;
                allocated = Some(producer);
                let placement = Placement {
                    source_id: self.source.topic_id(&source.topic),
                    target_id: self.target.topic_id(&cursor.target.topic),
                    ..Placement::default()
                };
                entries.extend(placement.entries(
                    &cursor.target,
                    producer,
                    &OffsetMap::at(start, 0),
                    &InFlight::default(),
                ));
            }
        }
        self.state.journal.append(&mut self.target, entries)
    }

    /// Finds foreign records at offsets that were planned for the mirror's: the last batch is then foreign or displaced.
    fn check_last_batches(&mut self, targets: &[Partition]) -> Result<()> {
        let starts = self.target.offsets(targets, Bound::Start)?;
        let filled = self
            .cursors
            .values()
            .zip(starts)
            .filter(|(cursor, start)| cursor.target_end > *start);
        let mut unchecked: BTreeMap<_, _> = filled
            .map(|(cursor, _)| (cursor.target.clone(), cursor.target_end - 1))
            .collect();
        unchecked.retain(|partition, last| self.state.checked.get(partition) != Some(&(*last + 1)));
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
                    let expected = (
                        producer.id,
                        producer.epoch,
                        producer.sequence(head.base_offset),
                    );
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
    fn skip_deleted(&mut self, starts: &[i64]) -> Result<()> {
        let mut chunks = Vec::new();
        for ((source, cursor), &start) in self.cursors.iter().zip(starts) {
            if cursor.position < start {
                log::warn!(
                    "the source deleted offsets {} to {} of {source} before they were copied",
                    cursor.position,
                    start - 1
                );
                self.state.report.has_losses = true;
                chunks.push(Chunk {
                    source: source.clone(),
                    map: OffsetMap::at(start, cursor.target_end),
                    batches: Vec::new(),
                });
            }
        }
        self.write(chunks)
    }
}
