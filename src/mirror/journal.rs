//! The mirror's state, in a compacted topic on the target. Memory changes only by applying entries that the topic holds.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::batches::{Fetched, Limits, Packer};
use super::offset_map::OffsetMap;
use super::placement::{History, Placement, Producer};
use crate::kafka_client::{Bound, Cluster, Error, FETCH_BYTES, Partition, Result};
use crate::protocol::wire::Uuid;
use crate::record::Record;

/// Keeps an entry far below the size limit of a batch.
const ENTRY_RUNS_MAX: usize = 2048;

impl Placement {
    /// The entries that replace only the history; none if it is unchanged.
    pub(super) fn history_entries(&self, partition: &Partition, history: History) -> Vec<Entry> {
        if history == self.history {
            return Vec::new();
        }
        let mut change = self.unchanged();
        change.history = history;
        self.entries(partition, &change)
    }

    /// A change for [`Self::entries`] that has no effect.
    pub(super) fn unchanged(&self) -> Self {
        Self {
            map: OffsetMap::at(self.map.source_end, self.map.target_end),
            in_flight: self.in_flight.clone(),
            ..*self
        }
    }

    /// The entries that splice the map of `change` into this one, and replace everything else.
    pub(super) fn entries(&self, partition: &Partition, change: &Self) -> Vec<Entry> {
        // Starting at the previous run gives a partition without gaps a single key, which compaction keeps once.
        let start = change.map.target_start();
        let mut whole = OffsetMap::at(0, start);
        whole.runs.extend(self.map.runs_from(start - 1).first());
        whole.splice(&change.map);
        let entry = |map: OffsetMap| {
            let key = Key::placement(partition, map.target_start());
            let mut placement = change.unchanged();
            placement.map = map;
            (key, Some(Value::Placement(placement)))
        };
        let mut entries = Vec::new();
        let mut rest = whole.runs.as_slice();
        while let Some((runs, later @ [next, ..])) = rest.split_at_checked(ENTRY_RUNS_MAX) {
            entries.push(entry(OffsetMap {
                runs: runs.to_vec(),
                source_end: next.source,
                target_end: next.target,
            }));
            rest = later;
        }
        entries.push(entry(OffsetMap {
            runs: rest.to_vec(),
            ..whole
        }));
        entries
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Key {
    /// The producer id, so that compaction never replaces a valid claim with an ignored one.
    Owner(i64),
    /// Target topic, partition, and the offset from which the entry replaces the map.
    Placement(String, i32, i64),
    /// Group, target topic and partition.
    Commit(String, String, i32),
    /// Target topic.
    Origin(String),
    /// The id of a source topic that descends from one on the target.
    Skipped(Uuid),
}

impl Key {
    fn placement(partition: &Partition, start: i64) -> Self {
        Self::Placement(partition.topic.to_string(), partition.index, start)
    }
}

/// What a target topic is a copy of.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The ids of the source topic and, if that is a copy too, of its ancestors.
    pub(super) ancestors: Vec<Uuid>,
    /// `None` while it is being created.
    pub(super) id: Option<Uuid>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "few exist at a time")]
pub(super) enum Value {
    /// A process's random id, and the producer with which it writes the journal.
    Owner(String, Producer),
    Placement(Placement),
    /// A group's offset before and after the mirror's last commit, which may not have arrived.
    Commit([i64; 2]),
    Origin(Origin),
    /// The id of the journal on the source that says so.
    Skipped(Uuid),
}

pub(super) type Entry = (Key, Option<Value>);

#[derive(Default)]
pub(super) struct Journal {
    pub(super) partition: Partition,
    /// By target partition.
    pub(super) placements: BTreeMap<Partition, Placement>,
    pub(super) commits: HashMap<Key, [i64; 2]>,
    origins: HashMap<String, Origin>,
    pub(super) skipped: HashMap<Uuid, Uuid>,
    /// The offsets in the keys of each partition's entries.
    starts: HashMap<Partition, BTreeSet<i64>>,
    process: String,
    owner: Option<(String, Producer)>,
    has_owned: bool,
    /// The timestamp of the last entry that was read, and when that was.
    clock: Option<(i64, Instant)>,
    topic_id: Uuid,
    end: i64,
}

impl Journal {
    pub(super) fn new(topic: &str, process: String) -> Self {
        Self {
            partition: Partition::new(topic, 0),
            process,
            ..Self::default()
        }
    }

    /// The placement of a partition, unless its topic was deleted since.
    pub(super) fn placement(&self, target: &Cluster, partition: &Partition) -> Option<&Placement> {
        self.placements
            .get(partition)
            .filter(|placement| placement.target_id == target.topic_id(&partition.topic))
    }

    /// Any placement of a topic, unless it was deleted since.
    pub(super) fn first_placement(&self, target: &Cluster, topic: &str) -> Option<&Placement> {
        self.placements
            .range(Partition::new(topic, 0)..=Partition::new(topic, i32::MAX))
            .find_map(|(partition, _)| self.placement(target, partition))
    }

    /// The origin of a topic, unless it was deleted since.
    pub(super) fn origin(&self, target: &Cluster, topic: &str) -> Option<&Origin> {
        self.origins
            .get(topic)
            .filter(|origin| origin.id.is_none_or(|id| id == target.topic_id(topic)))
    }

    /// Reads new entries. Fails if another process has taken over from this one.
    pub(super) fn catch_up(&mut self, target: &mut Cluster) -> Result<()> {
        let partition = self.partition.clone();
        let topic_id = target.topic_id(&partition.topic);
        let exists = target.partition_count(&partition.topic) > 0;
        let end = if exists {
            target.offset(&partition, Bound::End)?
        } else {
            0
        };
        if topic_id != self.topic_id || end < self.end {
            *self = Self {
                topic_id,
                ..Self::new(&partition.topic, self.process.clone())
            };
        }
        if self.end < end {
            self.end = self.end.max(target.offset(&partition, Bound::Start)?);
        }
        while self.end < end {
            target.fetch(&[(partition.clone(), self.end)], FETCH_BYTES, 500, &mut |_, result| {
                let fetched = Fetched::parse(&partition, result, self.end..end)?;
                fetched.for_each(|_, offset, record, _| {
                    self.clock = Some((record.timestamp, Instant::now()));
                    self.apply(offset, decode(record).map_err(|error| {
                        Error::Fatal(format!("offset {offset} of {partition} is not a mirror's state ({error}); use another --name"))
                    })?);
                    Ok(())
                })?;
                self.end = fetched.range.end;
                Ok(())
            })?;
        }
        if self.has_owned && self.own_producer().is_err() {
            return Err(Error::Fatal(format!(
                "another mirror has taken over {} and continues; if both should run, give each its own --name",
                partition.topic
            )));
        }
        Ok(())
    }

    /// The time on the target, which stamps each entry. A session has just read its own claim.
    pub(super) fn target_time_ms(&self) -> i64 {
        let (timestamp, read_at) = self.clock.unwrap_or((0, Instant::now()));
        timestamp.saturating_add(i64::try_from(read_at.elapsed().as_millis()).unwrap_or(0))
    }

    fn own_producer(&self) -> Result<Producer> {
        match &self.owner {
            Some((process, producer)) if *process == self.process => Ok(*producer),
            _ => Err(self.contended()),
        }
    }

    fn contended(&self) -> Error {
        Error::Retriable(format!("another mirror writes to {}", self.partition.topic))
    }

    /// Fences the journal writes of all earlier sessions, and reads those that arrived.
    pub(super) fn claim(&mut self, target: &mut Cluster) -> Result<()> {
        self.catch_up(target)?;
        let producer = match self.owner {
            Some((_, previous)) => previous.successor(target, self.end)?,
            None => Producer::allocate(target, self.end)?,
        };
        let owner = Value::Owner(self.process.clone(), producer);
        self.write(target, producer, &[(Key::Owner(producer.id), Some(owner))])?;
        // A simultaneous claim has the same sequence number, so the acknowledgement proves nothing.
        self.catch_up(target)?;
        self.own_producer()?;
        self.has_owned = true;
        Ok(())
    }

    pub(super) fn append(&mut self, target: &mut Cluster, entries: Vec<Entry>) -> Result<()> {
        self.write(target, self.own_producer()?, &entries)?;
        for entry in entries {
            self.apply(self.end, entry);
        }
        Ok(())
    }

    fn write(&self, target: &mut Cluster, producer: Producer, entries: &[Entry]) -> Result<()> {
        let timestamp = super::wall_ms().cast_signed();
        let mut packer = Packer::new(Limits::NONE);
        for (key, value) in entries {
            let value = value.as_ref().map(encode).transpose()?;
            let record = Record {
                timestamp,
                key: Some(&encode(key)?),
                value: value.as_deref(),
                headers: &[],
            };
            packer.push(&record, None)?;
        }
        let mut end = self.end;
        for batch in packer.finish() {
            let count = batch.count;
            let wave = vec![(self.partition.clone(), producer.stamp(batch, end))];
            target.produce(&[wave], &mut |_, offset| {
                if offset? == end {
                    Ok(())
                } else {
                    Err(self.contended())
                }
            })?;
            end += count;
        }
        Ok(())
    }

    fn apply(&mut self, offset: i64, entry: Entry) {
        self.end = offset + 1;
        match entry {
            // A first claim has a producer id of its own, so nothing fences it if it is delayed.
            (_, Some(Value::Owner(_, producer)))
                if producer.epoch == 0 && producer.origin != offset => {}
            (_, Some(Value::Owner(process, mut producer))) => {
                producer.origin = offset;
                self.owner = Some((process, producer));
            }
            (key, Some(Value::Commit(offsets))) => {
                self.commits.insert(key, offsets);
            }
            (Key::Origin(topic), Some(Value::Origin(origin))) => {
                self.origins.insert(topic, origin);
            }
            (Key::Skipped(id), Some(Value::Skipped(journal))) => {
                self.skipped.insert(id, journal);
            }
            (Key::Placement(topic, index, start), Some(Value::Placement(new))) => {
                let partition = Partition::new(&topic, index);
                let starts = self.starts.entry(partition.clone()).or_default();
                starts.split_off(&start);
                starts.insert(start);
                let placement = self.placements.entry(partition).or_default();
                let mut map = std::mem::take(&mut placement.map);
                if placement.target_id != new.target_id {
                    map = OffsetMap::default();
                }
                map.splice(&new.map);
                *placement = Placement { map, ..new };
            }
            (Key::Placement(topic, index, start), None) => {
                self.starts
                    .entry(Partition::new(&topic, index))
                    .or_default()
                    .remove(&start);
            }
            _ => {}
        }
    }

    /// Forgets the runs of records that the target has deleted.
    pub(super) fn prune(&mut self, target: &mut Cluster, partitions: &[Partition]) -> Result<()> {
        let mut tombstones = Vec::new();
        let log_starts = target.offsets(partitions, Bound::Start)?;
        for (partition, log_start) in partitions.iter().zip(log_starts) {
            if let Some(starts) = self.starts.get(partition)
                && let Some(Placement { map, .. }) = self.placements.get_mut(partition)
            {
                let obsolete = starts.range(..log_start).rev().skip(1);
                tombstones.extend(obsolete.map(|&start| (Key::placement(partition, start), None)));
                map.runs
                    .drain(..map.runs.len() - map.runs_from(log_start - 1).len());
            }
        }
        self.append(target, tombstones)
    }
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| Error::Fatal(error.to_string()))
}

fn decode(record: &Record<'_>) -> serde_json::Result<Entry> {
    Ok((
        serde_json::from_slice(record.key.unwrap_or_default())?,
        record.value.map(serde_json::from_slice).transpose()?,
    ))
}
