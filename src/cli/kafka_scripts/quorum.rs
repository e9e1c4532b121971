//! `kafka-metadata-quorum describe --status`, a common health check.

use std::fmt::Write as _;

use clap::Parser;
use serde_json::Value;

use crate::cli::failure::{Failure, failed};
use crate::cli::online::print_out;
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::admin::{
    DescribeQuorumRequest, Quorum, QuorumNode, QuorumPartition, QuorumTopic,
};

use super::target::{BROKER_WAIT, Target};

/// Print the quorum, whose only voter is the broker; `mini-broker status` shows its health
#[derive(Debug, Parser)]
#[command(name = "kafka-metadata-quorum", version, infer_long_args = true)]
pub(super) struct Args {
    /// What to do
    #[arg(value_name = "COMMAND", value_parser = ["describe"])]
    _command: String,
    /// Print a summary
    #[arg(long = "status", required = true)]
    _status: bool,
    #[command(flatten)]
    target: Target,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let mut cluster = self.target.wait(BROKER_WAIT)?;
        let cluster_id = cluster.any.cluster_id().map_err(failed)?.to_owned();
        let request = DescribeQuorumRequest {
            topics: vec![QuorumTopic {
                topic_name: "__cluster_metadata",
                partitions: vec![QuorumPartition::default()],
            }],
        };
        let response = cluster.any.call(&request).map_err(failed)?;
        let topic = response.topics.first();
        let quorum = topic.and_then(|topic| topic.partitions.first());
        let code = quorum.map_or(response.error_code, |quorum| quorum.error_code);
        let Some(quorum) = quorum.filter(|_| code == ErrorCode::NONE) else {
            return Err(failed(format!("cannot describe the quorum: {code:?}")));
        };
        if quorum.current_voters.len() != 1 || !quorum.observers.is_empty() {
            return Err(failed(
                "this cluster has several nodes; use Kafka's own kafka-metadata-quorum",
            ));
        }
        print_out(status(&cluster_id, quorum, &response.nodes).as_bytes())
    }
}

/// A quorum of one node has no followers that could lag.
fn status(cluster_id: &str, quorum: &Quorum<'_>, nodes: &[QuorumNode<'_>]) -> String {
    let listeners = nodes.iter().flat_map(|node| &node.listeners);
    let endpoints: Value = listeners
        .map(|listener| format!("{}://{}:{}", listener.name, listener.host, listener.port))
        .collect();
    let leader = quorum.leader_id;
    let voters = format!(r#"[{{"id": {leader}, "endpoints": {endpoints}}}]"#);
    let mut out = String::new();
    for (label, value) in [
        ("ClusterId:", cluster_id.escape_debug().to_string()),
        ("LeaderId:", leader.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", "0".to_owned()),
        ("MaxFollowerLagTimeMs:", "0".to_owned()),
        ("CurrentVoters:", voters),
        ("CurrentObservers:", "[]".to_owned()),
    ] {
        let _ = writeln!(out, "{label:<24}{value}");
    }
    out
}
