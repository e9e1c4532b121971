//! Membership in a group, by the consumer protocol (KIP-848). Unlike `CONSUME`, it can share a group with Kafka clients.

use std::collections::{BTreeMap, BTreeSet};

use crate::cli::kafka_scripts::requests::{self, Offsets, Partition};
use crate::kafka_client::{Connection, Error, check};
use crate::protocol::wire::messages::consumer_groups::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use crate::protocol::wire::{ErrorCode, Uuid};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// Kafka's `max.poll.interval.ms`.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

/// The errors of a member that the group has removed or moved on from.
const FENCED: [ErrorCode; 4] = [
    ErrorCode::FENCED_MEMBER_EPOCH,
    ErrorCode::GROUP_ID_NOT_FOUND,
    ErrorCode::STALE_MEMBER_EPOCH,
    ErrorCode::UNKNOWN_MEMBER_ID,
];

pub(super) struct Member<'a> {
    pub(super) group: &'a str,
    id: String,
    epoch: i32,
    owned: Vec<TopicPartitions>,
    committed: Offsets,
}

impl<'a> Member<'a> {
    pub(super) fn new(group: &'a str, id: String) -> Self {
        Self {
            group,
            id,
            epoch: JOIN_EPOCH,
            owned: Vec::new(),
            committed: Offsets::new(),
        }
    }

    /// Subscribes to the topics, and returns the assignment. The next call confirms that all other partitions are released.
    pub(super) fn heartbeat(
        &mut self,
        broker: &mut Connection,
        topics: &BTreeMap<Uuid, String>,
    ) -> Result<BTreeSet<Partition>, Error> {
        let response = broker.call(&ConsumerGroupHeartbeatRequest {
            group_id: self.group,
            member_id: &self.id,
            member_epoch: self.epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(topics.values().map(String::as_str).collect()),
            topic_partitions: Some(self.owned.clone()),
            ..Default::default()
        })?;
        if self.epoch != JOIN_EPOCH && FENCED.contains(&response.error_code) {
            *self = Self::new(self.group, self.id.clone());
            return Ok(BTreeSet::new());
        }
        check(
            response.error_code,
            response.error_message,
            format_args!("join group '{}'", self.group),
        )?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.owned = assignment.topic_partitions;
        }
        let mut assigned = BTreeSet::new();
        for owned in &self.owned {
            if let Some(name) = topics.get(&owned.topic_id) {
                assigned.extend(owned.partitions.iter().map(|index| (name.clone(), *index)));
            }
        }
        Ok(assigned)
    }

    pub(super) fn commit(
        &mut self,
        broker: &mut Connection,
        positions: Offsets,
    ) -> Result<(), Error> {
        if positions.is_empty() || positions == self.committed {
            self.committed = positions;
            return Ok(());
        }
        let group = self.group;
        match requests::commit(broker, group, Some((&self.id, self.epoch)), &positions)? {
            ErrorCode::NONE => self.committed = positions,
            // The next heartbeat takes a deleted topic out of the assignment.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
            code if FENCED.contains(&code) => log::warn!(
                "group '{group}' refused a commit ({code}), so records may be read again"
            ),
            code => check(code, None, format_args!("commit to group '{group}'"))?,
        }
        Ok(())
    }

    pub(super) fn leave(&self, broker: &mut Connection) {
        // If this fails, the session expires.
        let _ = broker.call(&ConsumerGroupHeartbeatRequest {
            group_id: self.group,
            member_id: &self.id,
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        });
    }
}
