//! Replaces an interrupted write that cannot be repeated, and finds out whether the target has stored that write or its replacement.

use super::batches::{Batch, Fetched, Limits};
use super::offset_map::OffsetMap;
use super::placement::{InFlight, Placement, Role};
use super::reader::Reader;
use super::{Session, TARGET};
use crate::kafka_client::{Error, Result};

/// The records that one round writes to a partition.
pub(super) struct Write {
    pub(super) map: OffsetMap,
    pub(super) batches: Vec<Batch>,
    pub(super) role: Role,
}

impl Write {
    pub(super) fn new(map: OffsetMap, batches: Vec<Batch>, placement: &Placement) -> Self {
        let role = placement.role(&map, ends(&map, &batches));
        Self { map, batches, role }
    }

    /// The target offsets at which the batches end.
    pub(super) fn ends(&self) -> impl Iterator<Item = i64> {
        ends(&self.map, &self.batches)
    }

    /// If the write competes with a batch in flight, shortens it to one batch that nothing in flight can follow.
    pub(super) fn avoid_followers(
        self,
        fetched: &Fetched<'_>,
        placement: &Placement,
        limits: Limits,
    ) -> Result<Self> {
        if !matches!(self.role, Role::Alternative) || self.batches.is_empty() {
            return Ok(self);
        }
        if let Some(map) = placement.find_alternative(&self.map)
            && let Some(batch) = fetched.to_batch(&map, limits)?
        {
            let batches = vec![batch];
            return Ok(Self {
                map,
                batches,
                ..self
            });
        }
        let start = self.map.target_start();
        let offset = self.map.to_source(start);
        let mut map = OffsetMap::at(0, start);
        map.push(offset, 1);
        let batch = match self.batches.into_iter().next() {
            Some(batch) if batch.count == 1 => Some(batch),
            _ => fetched.to_batch(&map, limits)?,
        };
        let (Some(batch), Some(record)) = (batch, fetched.find(offset)?) else {
            return Err(Error::Fatal(format!(
                "offset {offset} of {} must be written alone after an interrupted write, but then exceeds the size limit of {}; raise max.message.bytes on the {TARGET}",
                fetched.partition, limits.batch_bytes
            )));
        };
        Ok(Self {
            map,
            batches: vec![batch],
            role: Role::Lookalike(record),
        })
    }
}

fn ends(map: &OffsetMap, batches: &[Batch]) -> impl Iterator<Item = i64> {
    batches.iter().scan(map.target_start(), |end, batch| {
        *end += batch.count;
        Some(*end)
    })
}

impl Session<'_> {
    /// Makes each alternative that has arrived part of its map. No batch in flight can follow it, so a new epoch is safe.
    pub(super) fn adopt_alternatives(&mut self) -> Result<()> {
        let (mut entries, mut doubts) = (Vec::new(), Vec::new());
        for cursor in self.cursors.values_mut() {
            let end = cursor.target_end;
            let Some(placement) = self.state.journal.placements.get(&cursor.target) else {
                continue;
            };
            let latest = placement.lookalikes(end - 1).last();
            let mut lookalike = None;
            if let Some((map, record)) = latest {
                let stored = Reader::open(&mut self.target, &cursor.target)?.seek(end - 1)?;
                lookalike = if let Some(stored) = stored.filter(|stored| stored.offset == end - 1) {
                    placement.find_lookalike(&stored)
                } else {
                    doubts.push(format!(
                        "source offset {} may be missing from {}: its write was interrupted, and the target has since deleted what arrived",
                        record.offset, cursor.target
                    ));
                    Some(map)
                };
            }
            let change = match lookalike.or(placement.winner(end)) {
                Some(winner) => {
                    cursor.position = winner.source_end;
                    cursor.written_at = None;
                    Placement {
                        producer: placement.producer.successor(&mut self.target, end)?,
                        map: winner.clone(),
                        in_flight: InFlight::default(),
                        ..*placement
                    }
                }
                // The interrupted write arrived first.
                None if latest.is_some() => {
                    cursor.position = placement.map.to_source(end);
                    Placement {
                        in_flight: placement.in_flight_at(end),
                        ..placement.unchanged()
                    }
                }
                None => continue,
            };
            entries.extend(placement.entries(&cursor.target, &change));
        }
        for message in doubts {
            self.state.fail(message);
        }
        self.state.journal.append(&mut self.target, entries)
    }
}
