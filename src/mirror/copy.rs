//! The copy loop. Each round fetches, records in the journal where the records will go, and then produces them.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use super::Session;
use super::batches::{Batch, Fetched};
use super::cluster::Partition;
use super::error::{Error, Result};
use super::offset_map::OffsetMap;
use super::requests::Bound;
use super::topics::{self, foreign_records};
use crate::protocol::wire::Uuid;

/// Rounds start small and double, so that a link that often breaks still completes some.
const ROUND_BYTES_MIN: usize = 128 << 10;
const ROUND_BYTES_MAX: usize = 8 << 20;
const IDLE_WAIT_MS: u16 = 200;
/// How often groups are synchronized and new topics are looked for.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long requests of an earlier session get to arrive before their offsets are given to other records.
const IN_FLIGHT_GRACE: Duration = Duration::from_secs(30);
/// A broker is trusted to remember a producer for this long after its last write.
const PRODUCER_MEMORY: Duration = Duration::from_secs(10);

/// The progress of one source partition.
pub(super) struct Cursor {
    pub(super) target: Partition,
    /// The next source offset to read.
    pub(super) position: i64,
    /// The source offset to stop at.
    pub(super) goal: i64,
    pub(super) target_end: i64,
    pub(super) max_batch_bytes: usize,
    pub(super) written_at: Option<Instant>,
}

/// What one round copies of one partition.
pub(super) struct Chunk {
    pub(super) source: Partition,
    pub(super) map: OffsetMap,
    pub(super) batches: Vec<Batch>,
}

impl Session<'_> {
    /// `progress` gets the number of source offsets that are left.
    pub(super) fn copy(&mut self, progress: &mut dyn FnMut(u64)) -> Result<()> {
        self.resume()?;
        let mut round_bytes = ROUND_BYTES_MIN;
        let mut refreshed_at = Instant::now();
        let mut is_idle = false;
        loop {
            if !self.options.follow {
                let left = self
                    .cursors
                    .values()
                    .map(|cursor| (cursor.goal - cursor.position).max(0).unsigned_abs())
                    .sum();
                progress(left);
                if left == 0 {
                    return self.checkpoint();
                }
            }
            let chunks = self.read(round_bytes, if is_idle { IDLE_WAIT_MS } else { 0 })?;
            is_idle = chunks.is_empty();
            self.write(chunks)?;
            self.state.end_outage();
            round_bytes = ROUND_BYTES_MAX.min(round_bytes * 2);
            if refreshed_at.elapsed() >= REFRESH_INTERVAL {
                self.refresh()?;
                refreshed_at = Instant::now();
            }
        }
    }

    fn refresh(&mut self) -> Result<()> {
        let before = self.layout();
        self.source.refresh()?;
        self.target.refresh()?;
        self.state.journal.catch_up(&mut self.target)?;
        if self.layout() != before {
            self.resume()?;
        }
        self.checkpoint()
    }

    /// Changes when a selected topic is created, deleted or extended, or its copy is deleted.
    fn layout(&self) -> Vec<(Uuid, Uuid, i32)> {
        let names = topics::select(self.options, &self.source, &self.target);
        names
            .iter()
            .map(|name| {
                (
                    self.source.topic_id(name),
                    self.target.topic_id(&self.options.target_name(name)),
                    self.source.partition_count(name),
                )
            })
            .collect()
    }

    fn checkpoint(&mut self) -> Result<()> {
        let (_, targets) = self.partitions();
        self.state.journal.prune(&mut self.target, &targets)?;
        if self.options.groups {
            self.copy_groups()?;
        }
        self.publish_lag()
    }

    fn read(&mut self, max_bytes: usize, wait_ms: u16) -> Result<Vec<Chunk>> {
        let mut open: Vec<_> = self
            .cursors
            .iter()
            .filter(|(_, cursor)| cursor.position < cursor.goal)
            .collect();
        if open.is_empty() {
            std::thread::sleep(Duration::from_millis(wait_ms.into()));
        }
        // The partitions that have waited longest come first, so none starves.
        open.sort_by_key(|(_, cursor)| cursor.written_at);
        let positions: Vec<_> = open
            .into_iter()
            .map(|(source, cursor)| (source.clone(), cursor.position))
            .collect();
        let mut chunks = Vec::new();
        self.source
            .fetch(&positions, max_bytes, wait_ms.into(), |source, result| {
                if let Some(cursor) = self.cursors.get(source) {
                    let fetched = Fetched::parse(source, result, cursor.position..cursor.goal)?;
                    if !fetched.range.is_empty() {
                        let (map, batches) =
                            fetched.repack(cursor.target_end, cursor.max_batch_bytes)?;
                        chunks.push(Chunk {
                            source: source.clone(),
                            map,
                            batches,
                        });
                    }
                }
                Ok(())
            })?;
        Ok(chunks)
    }

    /// Makes the journal cover the chunks.
    fn write_ahead(&mut self, chunks: &[Chunk]) -> Result<()> {
        let mut entries = Vec::new();
        for chunk in chunks {
            let Some(cursor) = self.cursors.get_mut(&chunk.source) else {
                continue;
            };
            let (partition, end) = (&cursor.target, cursor.target_end);
            let placement = self
                .state
                .journal
                .placements
                .get(partition)
                .ok_or_else(|| foreign_records(partition))?;
            let mut producer = placement.producer;
            if !placement.map.agrees_with(&chunk.map) || end < producer.origin {
                if let Some(wait) = IN_FLIGHT_GRACE.checked_sub(self.started_at.elapsed()) {
                    log::warn!(
                        "{} changed on the source after an interrupted write; waiting {} s for requests in flight",
                        chunk.source,
                        wait.as_secs() + 1
                    );
                    std::thread::sleep(wait);
                }
                if self.target.offset(partition, Bound::End)? != end {
                    return Err(Error::Retriable(format!(
                        "a delayed write reached {partition}"
                    )));
                }
                producer = producer.successor(&mut self.target, end)?;
                cursor.written_at = None;
            } else if chunk.map.source_end <= placement.map.source_end {
                continue;
            }
            entries.extend(placement.entries(partition, producer, &chunk.map));
        }
        self.state.journal.append(&mut self.target, entries)
    }

    /// Cursors advance before the acknowledgements; any error ends the session and discards them.
    pub(super) fn write(&mut self, chunks: Vec<Chunk>) -> Result<()> {
        self.write_ahead(&chunks)?;
        let mut waves: Vec<Vec<_>> = Vec::new();
        let mut expected: BTreeMap<Partition, VecDeque<(i64, i64)>> = BTreeMap::new();
        let mut is_known = true;
        for chunk in chunks {
            let Some(cursor) = self.cursors.get_mut(&chunk.source) else {
                continue;
            };
            let placement = self
                .state
                .journal
                .placements
                .get(&cursor.target)
                .ok_or_else(|| foreign_records(&cursor.target))?;
            if !chunk.batches.is_empty() {
                is_known &= cursor
                    .written_at
                    .replace(Instant::now())
                    .is_some_and(|at| at.elapsed() < PRODUCER_MEMORY);
            }
            waves.resize_with(waves.len().max(chunk.batches.len()), Vec::new);
            for (wave, batch) in waves.iter_mut().zip(chunk.batches) {
                let offset = cursor.target_end;
                cursor.target_end += batch.count;
                expected
                    .entry(cursor.target.clone())
                    .or_default()
                    .push_back((offset, batch.count));
                wave.push((
                    cursor.target.clone(),
                    placement.producer.stamp(batch, offset),
                ));
            }
            cursor.position = chunk.map.source_end;
        }
        // A broker accepts any sequence number from a producer that it does not know, so a second batch could overtake a refused first one.
        let (first, rest) = waves.split_at(usize::from(!is_known));
        for waves in [first, rest] {
            self.target.produce(waves, |partition, offset| {
                let next = expected.get_mut(partition).and_then(VecDeque::pop_front);
                let (_, count) = next
                    .filter(|(planned, _)| *planned == offset)
                    .ok_or_else(|| foreign_records(partition))?;
                self.state.checked.insert(partition.clone(), offset + count);
                if let Some(records) = self.state.report.records.get_mut(&*partition.topic) {
                    *records += count;
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
