//! What a Kafka client sees of a broker, for commands that print it as Kafka's scripts do.

use super::connection::Bootstrap;
use super::error::Result;
use crate::client::Endpoint;
use crate::protocol::wire::Uuid;
use crate::protocol::wire::messages::cluster::ApiVersion;
use crate::protocol::wire::messages::topics::MetadataRequest;

#[derive(Debug)]
pub(crate) struct Overview {
    /// The id and advertised address of each node.
    pub(crate) nodes: Vec<(i32, String)>,
    pub(crate) versions: Vec<ApiVersion>,
    /// In the order of their names.
    pub(crate) topics: Vec<TopicOverview>,
}

#[derive(Debug)]
pub(crate) struct TopicOverview {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) is_internal: bool,
    /// The leader of each partition, or -1.
    pub(crate) leaders: Vec<i32>,
}

/// Asks the first server that responds, and returns its address too.
pub(crate) fn inspect(bootstrap: &Bootstrap) -> Result<(Endpoint, Overview)> {
    let (endpoint, mut connection) = bootstrap.connect("the broker")?;
    let frame = connection.call(&MetadataRequest {
        topics: None,
        ..Default::default()
    })?;
    let response = frame.response_to::<MetadataRequest>()?;
    let nodes = response.brokers.iter();
    let topics = response.topics.iter().map(|topic| TopicOverview {
        name: topic.name.unwrap_or_default().to_owned(),
        id: topic.topic_id,
        is_internal: topic.is_internal,
        leaders: topic.partitions.iter().map(|p| p.leader_id).collect(),
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let overview = Overview {
        nodes: nodes
            .map(|node| (node.node_id, format!("{}:{}", node.host, node.port)))
            .collect(),
        versions: connection.versions,
        topics,
    };
    Ok((endpoint.clone(), overview))
}
