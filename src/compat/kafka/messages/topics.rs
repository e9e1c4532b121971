//! Topics and partitions: what there is, create, grow, delete.

pub use crate::protocol::wire::messages::topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreatableTopicConfigs,
    CreatableTopicResult, CreatePartitionsAssignment, CreatePartitionsRequest,
    CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
    CreateTopicsRequest, CreateTopicsResponse, DeletableTopicResult, DeleteTopicState,
    DeleteTopicsRequest, DeleteTopicsResponse, MetadataBroker, MetadataPartition, MetadataRequest,
    MetadataTopic, MetadataTopicResult, OPERATIONS_NOT_ASKED,
};

messages! {
    /// Answers a [`MetadataRequest`].
    MetadataResponse<'a> {
        throttle_time_ms: i32 [3..],
        brokers: Vec<MetadataBroker<'a>>,
        cluster_id: Option<&'a str> [2..],
        controller_id: i32 [1..] = -1,
        topics: Vec<MetadataTopicResult<'a>>,
        cluster_authorized_operations: i32 [8..=10] = OPERATIONS_NOT_ASKED,
    }
}
