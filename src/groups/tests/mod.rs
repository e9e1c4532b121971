//! Tests of groups and queues, through the requests of a broker without a network.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test may panic"
)]

mod attendance;
pub(crate) mod built_in_retention;
pub(crate) mod consume;
mod consumer_groups;
pub(crate) mod members;
mod old_data;
mod share;

use crate::broker::tests::rig::*;

/// A Kafka client's commit in a turn of its own.
fn kafka_commit(rig: &mut Rig, group: &str, target: &str, offset: i64) {
    let committed = crate::api::CommittedOffset {
        offset,
        epoch: -1,
        metadata: "".into(),
    };
    let mut coordinator = rig.broker.as_coordinator();
    let ticket = coordinator.commit_offset(group, target_of(target), &committed, rig.clock.now());
    ticket.unwrap();
    rig.turn();
}

/// Deletes a group as a Kafka client does.
fn delete_group(rig: &mut Rig, group: &str) -> Result<(), RequestError> {
    let mut coordinator = rig.broker.as_coordinator();
    coordinator.delete_group(group.as_bytes(), rig.clock.now())
}
