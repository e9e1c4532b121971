//! Requests to partition leaders: `ListOffsets`, `Fetch` and `Produce`, within each node's limit for the size of a request.
//!
//! A broker reports no error for a larger request, and reading the setting takes rights on the cluster. But it closes the
//! connection as soon as it has read the size, so a connection that sends nothing else shows whether a size is accepted.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use super::cluster::{Cluster, Partition, RequestLimit};
use super::connection::REQUEST_TIMEOUT_MS;
use super::error::{Error, Failures, Refusal, Result, check};
use super::requests::{EARLIEST, LATEST};
use crate::protocol::wire::messages::produce_fetch::{
    FetchPartition, FetchPartitionResult, FetchRequest, FetchTopic, ProducePartition,
    ProduceRequest, ProduceTopic,
};

/// A fetch size that amortizes a request.
pub(crate) const FETCH_BYTES: usize = 1 << 20;
/// Unread responses to this many batches fit in socket buffers, so writing cannot deadlock.
const BATCHES_IN_FLIGHT_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bound {
    Start,
    /// The last stable offset.
    Stable,
    End,
}

impl Cluster {
    /// One offset for each partition, in their order.
    pub(crate) fn offsets(&mut self, partitions: &[Partition], bound: Bound) -> Result<Vec<i64>> {
        let timestamp = if bound == Bound::Start {
            EARLIEST
        } else {
            LATEST
        };
        let (side, mut offsets) = (self.side, BTreeMap::new());
        let mut failures = Failures::default();
        for (node, topics) in self.route(partitions.iter().map(|p| (p, p.index)))? {
            let topics = topics.into_iter().map(|(name, _, indexes)| (name, indexes));
            let leader = self.node(node)?;
            let response =
                leader.list_offsets(topics.collect(), timestamp, bound == Bound::Stable)?;
            for topic in response.topics {
                for result in topic.partitions {
                    let partition = Partition::new(topic.name, result.partition_index);
                    let action = format_args!("list the offsets of {partition} on {side}");
                    failures.note_in(side, topic.name, check(result.error_code, None, action));
                    offsets.insert(partition, result.offset);
                }
            }
        }
        failures.into_result()?;
        partitions
            .iter()
            .map(|p| offsets.get(p).copied().ok_or_else(|| self.omitted(p)))
            .collect()
    }

    pub(crate) fn offset(&mut self, partition: &Partition, bound: Bound) -> Result<i64> {
        let mut offsets = self.offsets(std::slice::from_ref(partition), bound)?;
        offsets.pop().ok_or_else(|| self.omitted(partition))
    }

    fn omitted(&self, partition: &Partition) -> Error {
        Error::Retriable(format!("a response of {} omits {partition}", self.side))
    }

    /// Fetches about `max_bytes` in total with `read_committed`, from all leaders at once. Earlier partitions have priority.
    pub(crate) fn fetch(
        &mut self,
        positions: &[(Partition, i64)],
        max_bytes: usize,
        max_wait_ms: i32,
        visit: &mut dyn FnMut(&Partition, &FetchPartitionResult<'_>) -> Result<()>,
    ) -> Result<()> {
        let partition_bytes = max_bytes / positions.len().min(max_bytes / FETCH_BYTES).max(1);
        self.fetch_each(positions, max_bytes, partition_bytes, max_wait_ms, visit)
    }

    /// As [`Self::fetch`], with about `partition_bytes` of each partition.
    pub(crate) fn fetch_each(
        &mut self,
        positions: &[(Partition, i64)],
        max_bytes: usize,
        partition_bytes: usize,
        max_wait_ms: i32,
        visit: &mut dyn FnMut(&Partition, &FetchPartitionResult<'_>) -> Result<()>,
    ) -> Result<()> {
        let share = |count: usize| i32::try_from(max_bytes / count.max(1)).unwrap_or(i32::MAX);
        let partition_max_bytes = i32::try_from(partition_bytes).unwrap_or(i32::MAX);
        let wanted = positions.iter().map(|(p, offset)| FetchPartition {
            partition: p.index,
            fetch_offset: *offset,
            partition_max_bytes,
            ..Default::default()
        });
        let routes = self.route(positions.iter().map(|(p, _)| p).zip(wanted))?;
        let nodes: Vec<i32> = routes.iter().map(|(node, _)| *node).collect();
        for (node, topics) in routes {
            let topics = topics
                .into_iter()
                .map(|(topic, topic_id, partitions)| FetchTopic {
                    topic,
                    topic_id,
                    partitions: partitions.into(),
                })
                .collect();
            self.node(node)?.send(&FetchRequest {
                max_wait_ms,
                min_bytes: 1,
                max_bytes: share(nodes.len()),
                isolation_level: 1,
                topics,
                ..Default::default()
            })?;
        }
        let mut failures = Failures::default();
        for node in nodes {
            let frame = self.node(node)?.receive()?;
            let response = frame.response_to::<FetchRequest>()?;
            let action = format_args!("read from {}", self.side);
            check(response.error_code, None, action)?;
            for topic in &response.responses {
                for result in &topic.partitions {
                    let partition =
                        self.resolve(topic.topic, topic.topic_id, result.partition_index);
                    let action = format_args!("read {partition} on {}", self.side);
                    let checked = check(result.error_code, None, action);
                    let visited = checked.and_then(|()| visit(&partition, result));
                    failures.note_in(self.side, &partition.topic, visited);
                }
            }
        }
        failures.into_result()
    }

    /// Writes waves of batches without waiting in between; a wave has at most one batch for each partition.
    /// `acknowledge` gets the base offset or the error of each batch, in order within a partition.
    pub(crate) fn produce(
        &mut self,
        waves: &[Vec<(Partition, Vec<u8>)>],
        acknowledge: &mut dyn FnMut(&Partition, Result<i64>) -> Result<()>,
    ) -> Result<()> {
        let mut requests = VecDeque::new();
        let mut in_flight = 0;
        let waves: Vec<_> = waves.iter().flat_map(|wave| self.split(wave)).collect();
        for wave in waves {
            while in_flight + wave.len() > BATCHES_IN_FLIGHT_MAX
                && let Some(node) = requests.pop_front()
            {
                in_flight = in_flight.saturating_sub(self.receive_acks(node, acknowledge)?);
            }
            let batches = wave.iter().map(|(p, batch)| ProducePartition {
                index: p.index,
                records: Some(batch),
            });
            for (node, topics) in self.route(wave.iter().map(|(p, _)| p).zip(batches))? {
                let topic_data = topics
                    .into_iter()
                    .map(|(name, topic_id, partition_data)| ProduceTopic {
                        name,
                        topic_id,
                        partition_data: partition_data.into(),
                    })
                    .collect();
                self.node(node)?.send(&ProduceRequest {
                    transactional_id: None,
                    acks: -1,
                    timeout_ms: REQUEST_TIMEOUT_MS,
                    topic_data,
                })?;
                requests.push_back(node);
            }
            in_flight += wave.len();
        }
        for node in requests {
            in_flight = in_flight.saturating_sub(self.receive_acks(node, acknowledge)?);
        }
        if in_flight > 0 {
            return Err(Error::Retriable(format!(
                "{} did not acknowledge every batch",
                self.side
            )));
        }
        Ok(())
    }

    /// Divides a wave so that no request exceeds a measured limit.
    fn split<'a>(&self, wave: &'a [(Partition, Vec<u8>)]) -> Vec<&'a [(Partition, Vec<u8>)]> {
        let limits = wave.iter().map(|(p, _)| self.request_bytes_max(p));
        let limit = limits.min().unwrap_or(usize::MAX);
        let size = |(p, batch): &(Partition, Vec<u8>)| request_bytes(p, batch.len());
        let mut bytes = wave.first().map_or(0, size);
        let parts = wave.chunk_by(|_, next| {
            let fits = bytes + size(next) <= limit;
            bytes = size(next) + if fits { bytes } else { 0 };
            fits
        });
        parts.collect()
    }

    fn receive_acks(
        &mut self,
        node: i32,
        acknowledge: &mut dyn FnMut(&Partition, Result<i64>) -> Result<()>,
    ) -> Result<usize> {
        let frame = self.node(node)?.receive()?;
        let (mut count, mut failures) = (0, Failures::default());
        for topic in frame.response_to::<ProduceRequest>()?.responses {
            for result in topic.partition_responses {
                let partition = self.resolve(topic.name, topic.topic_id, result.index);
                let (side, topic, code) = (self.side, &partition.topic, result.error_code);
                let action = format_args!("write to {partition} on {side}");
                let offset = match (check(code, result.error_message, action), Refusal::of(code)) {
                    (Ok(()), _) => Ok(result.base_offset),
                    (Err(error), Some(refusal)) => {
                        Err(refusal.error(side, topic, error.to_string()))
                    }
                    (Err(error), None) => Err(error.in_topic(side, topic)),
                };
                failures.note(acknowledge(&partition, offset))?;
                count += 1;
            }
        }
        failures.into_result().map(|()| count)
    }

    /// The size of the largest request that a partition's leader accepts, if it has been measured.
    pub(crate) fn request_bytes_max(&self, partition: &Partition) -> usize {
        let leader = self.leader(partition);
        match leader.map(|node| self.request_limits.get(&node)) {
            Ok(Some(RequestLimit::Exactly(bytes))) => *bytes,
            _ => usize::MAX,
        }
    }

    /// Checks that a node accepts a request of `bytes`, unless that is at most `assumed`. Returns whether this found its limit.
    pub(crate) fn find_request_limit(
        &mut self,
        node: i32,
        bytes: usize,
        assumed: usize,
    ) -> Result<bool> {
        let mut accepted = match self.request_limits.get(&node) {
            Some(RequestLimit::Exactly(_)) => return Ok(false),
            Some(RequestLimit::AtLeast(known)) => *known,
            None => 0,
        };
        if bytes <= accepted.max(assumed) {
            return Ok(false);
        }
        let mut refused = bytes.next_power_of_two();
        if !self.refuses_size(node, refused)? {
            self.request_limits
                .insert(node, RequestLimit::AtLeast(refused));
            return Ok(false);
        }
        while refused - accepted > 1 {
            let middle = accepted.midpoint(refused);
            if self.refuses_size(node, middle)? {
                refused = middle;
            } else {
                accepted = middle;
            }
        }
        let mut is_confirmed = !self.refuses_size(node, accepted)? && accepted > 0;
        for _ in 0..CONFIRMATIONS {
            is_confirmed &= self.refuses_size(node, refused)?;
        }
        if !is_confirmed {
            return Err(Error::Retriable(format!(
                "node {node} of {} closes connections",
                self.side
            )));
        }
        self.request_limits
            .insert(node, RequestLimit::Exactly(accepted));
        Ok(true)
    }

    fn refuses_size(&mut self, node: i32, bytes: usize) -> Result<bool> {
        self.node(node)?;
        let start = Instant::now();
        let connection = self.connect_to(node)?;
        let is_closed = connection.closes_for_size(bytes, CLOSE_WAIT + start.elapsed())?;
        // An outage would have ended the older connection too.
        self.node(node)?.cluster_id()?;
        Ok(is_closed)
    }
}

/// What a Produce request adds to a batch at most, apart from the topic's name.
const OVERHEAD_BYTES: usize = 72;
/// How long a node gets to close the connection, beyond the time that it needed to open it. A late close only delays the copy.
const CLOSE_WAIT: Duration = Duration::from_millis(200);
/// How often a limit is confirmed, so that a failing link is not taken for one.
const CONFIRMATIONS: usize = 3;

/// The size of a request for one batch.
pub(crate) fn request_bytes(partition: &Partition, batch_bytes: usize) -> usize {
    OVERHEAD_BYTES + partition.topic.len() + batch_bytes
}
