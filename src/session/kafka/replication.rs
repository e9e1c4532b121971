//! What admin tools ask about replication. On one node nothing is reassigned, no election is needed, and the quorum has one voter.

use crate::auth::{Operation, Resource};
use crate::fs::Fs;
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::admin::{
    DescribeQuorumRequest, DescribeQuorumResponse, ElectLeadersRequest, ElectLeadersResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, PartitionElection,
    Quorum, QuorumListener, QuorumNode, QuorumTopicResult, ReplicaState, TopicElection,
};

use super::errors::code_of;
use super::{Context, NODE_ID, Step};

/// The topic by which clients ask for the controller quorum.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The error for a caller that lacks this permission on the cluster.
fn denied<F: Fs>(operation: Operation, context: &Context<'_, F>) -> Option<ErrorCode> {
    context
        .caller
        .check(operation, Resource::Cluster)
        .err()
        .as_ref()
        .map(code_of)
}

pub(super) fn list_reassignments<F: Fs>(
    _: &ListPartitionReassignmentsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let error_code = denied(Operation::Describe, context).unwrap_or_default();
    context.answer(&ListPartitionReassignmentsResponse {
        error_code,
        ..Default::default()
    })
}

pub(super) fn elect_leaders<F: Fs>(
    request: &ElectLeadersRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let invalid = (!matches!(request.election_type, 0 | 1)).then_some(ErrorCode::INVALID_REQUEST);
    let error = denied(Operation::Alter, context).or(invalid);
    // For all topics, Kafka names each topic, and omits the partitions that need no election.
    let mut all = Vec::new();
    if request.topic_partitions.is_none() && error.is_none() {
        all.extend(
            context
                .caller
                .topic_sizes()
                .map(|(name, _)| name.to_owned()),
        );
    }
    let mut results: Vec<_> = all
        .iter()
        .map(|topic| TopicElection {
            topic,
            partition_result: Vec::new(),
        })
        .collect();
    for topic in request.topic_partitions.iter().flatten() {
        let count = context.caller.partition_count(topic.topic.as_bytes());
        let partitions = topic.partitions.iter().map(|&partition_id| {
            let exists = (0..count.unwrap_or(0).cast_signed()).contains(&partition_id);
            let outcome = if exists {
                ErrorCode::ELECTION_NOT_NEEDED
            } else {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            };
            PartitionElection {
                partition_id,
                error_code: error.unwrap_or(outcome),
                error_message: None,
            }
        });
        results.push(TopicElection {
            topic: topic.topic,
            partition_result: partitions.collect(),
        });
    }
    context.answer(&ElectLeadersResponse {
        error_code: error.unwrap_or_default(),
        replica_election_results: results,
        ..Default::default()
    })
}

pub(super) fn describe_quorum<F: Fs>(
    request: &DescribeQuorumRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if let Some(error_code) = denied(Operation::Describe, context) {
        return context.answer(&DescribeQuorumResponse {
            error_code,
            ..Default::default()
        });
    }
    let is_quorum = matches!(&request.topics[..], [topic] if topic.topic_name == METADATA_TOPIC && topic.partitions.iter().map(|partition| partition.partition_index).eq([0]));
    let address = context.client.address.clone();
    let (mut quorum, mut nodes) = (Quorum::default(), Vec::new());
    if is_quorum {
        // There is no metadata log, so its offsets stay 0.
        let now = context.caller.now().wall_ms;
        quorum.leader_id = NODE_ID;
        quorum.current_voters.push(ReplicaState {
            replica_id: NODE_ID,
            last_fetch_timestamp: now,
            last_caught_up_timestamp: now,
            ..Default::default()
        });
        let listener = QuorumListener {
            name: "BROKER",
            host: &address.host,
            port: address.port,
        };
        nodes.push(QuorumNode {
            node_id: NODE_ID,
            listeners: vec![listener],
        });
    } else {
        quorum.error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    }
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| Quorum {
            partition_index: partition.partition_index,
            ..quorum.clone()
        });
        QuorumTopicResult {
            topic_name: topic.topic_name,
            partitions: partitions.collect(),
        }
    });
    context.answer(&DescribeQuorumResponse {
        topics: topics.collect(),
        nodes,
        ..Default::default()
    })
}
