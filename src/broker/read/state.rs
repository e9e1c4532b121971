//! The limits and the queued checks that all readers share.

use std::collections::VecDeque;

use crate::api::PartitionKey;
use crate::broker::Settings;

/// About half a millisecond of checks.
const REPLAY_TURN_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(in crate::broker) struct ReadState {
    /// The most bytes of records in a response to Kafka's Fetch.
    pub(in crate::broker) kafka_fetch_bytes_max: u64,
    /// What a fetch of old records checks in one turn. A smaller fetch does not wait.
    pub(in crate::broker) replay_turn_bytes: usize,
    /// Partitions with records to check ahead of a reader.
    pub(in crate::broker) checks_ahead: VecDeque<PartitionKey>,
}

impl ReadState {
    pub(in crate::broker) fn new(settings: &Settings) -> Self {
        Self {
            kafka_fetch_bytes_max: settings.max_fetch_bytes,
            replay_turn_bytes: REPLAY_TURN_BYTES,
            checks_ahead: VecDeque::new(),
        }
    }
}
