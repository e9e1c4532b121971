//! The broker: what it serves, where it is, what its disk holds.

#![forbid(unsafe_code)]

use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::topics::OPERATIONS_NOT_ASKED;

messages! {
    /// Asks what the broker serves.
    ApiVersionsRequest<'a> {
        client_software_name: &'a str [3..],
        client_software_version: &'a str [3..],
    }

    /// Asks which broker serves groups or transactions.
    FindCoordinatorRequest<'a> {
        /// Stands in `coordinator_keys`, too.
        key: &'a str [..=3],
        /// 0 for groups, 1 for transactions.
        key_type: i8 [1..],
        coordinator_keys: Vec<&'a str> [4..],
    }

    /// Asks for the brokers.
    DescribeClusterRequest {
        include_cluster_authorized_operations: bool,
        /// 1 for brokers, 2 for controllers.
        endpoint_type: i8 [1..] = 1,
        include_fenced_brokers: bool [2..],
    }

    /// Asks for the size of partitions on the disk.
    DescribeLogDirsRequest<'a> {
        /// Null for all.
        topics: Option<Vec<LogDirTopic<'a>>>,
    }
    /// A topic of a [`DescribeLogDirsRequest`].
    LogDirTopic<'a> {
        topic: &'a str,
        partitions: Vec<i32>,
    }
}

messages! {
    /// Answers an [`ApiVersionsRequest`].
    ApiVersionsResponse<'a> {
        error_code: ErrorCode,
        api_keys: Vec<ApiVersion>,
        throttle_time_ms: i32 [1..],
        supported_features: Vec<SupportedFeature<'a>> [3..] tag 0,
        finalized_features_epoch: i64 [3..] tag 1 = -1,
        finalized_features: Vec<FinalizedFeature<'a>> [3..] tag 2,
    }
    /// An API that the broker serves.
    ApiVersion {
        api_key: i16,
        min_version: i16,
        max_version: i16,
    }
    /// A feature that the broker can have.
    SupportedFeature<'a> {
        name: &'a str,
        min_version: i16,
        max_version: i16,
    }
    /// A feature that is turned on.
    FinalizedFeature<'a> {
        name: &'a str,
        max_version_level: i16,
        min_version_level: i16,
    }

    /// Answers a [`FindCoordinatorRequest`]: `of` makes it for a version.
    FindCoordinatorResponse<'a> {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [..=3],
        error_message: Option<&'a str> [1..=3],
        node_id: i32 [..=3],
        host: &'a str [..=3],
        port: i32 [..=3],
        coordinators: Vec<Coordinator<'a>> [4..],
    }
    /// The broker for one key.
    Coordinator<'a> {
        key: &'a str,
        node_id: i32,
        host: &'a str,
        port: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
    }
    /// Answers a [`DescribeClusterRequest`].
    DescribeClusterResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<&'a str>,
        endpoint_type: i8 [1..] = 1,
        cluster_id: &'a str,
        controller_id: i32 = -1,
        brokers: Vec<DescribeClusterBroker<'a>>,
        cluster_authorized_operations: i32 = OPERATIONS_NOT_ASKED,
    }
    /// A broker of a [`DescribeClusterResponse`].
    DescribeClusterBroker<'a> {
        broker_id: i32,
        host: &'a str,
        port: i32,
        rack: Option<&'a str>,
        is_fenced: bool [2..],
    }

    /// Answers a [`DescribeLogDirsRequest`].
    DescribeLogDirsResponse<'a> {
        throttle_time_ms: i32,
        error_code: ErrorCode [3..],
        results: Vec<LogDirResult<'a>>,
    }
    /// A directory of a [`DescribeLogDirsResponse`].
    LogDirResult<'a> {
        error_code: ErrorCode,
        log_dir: &'a str,
        topics: Vec<LogDirTopicResult<'a>>,
        total_bytes: i64 [4..] = -1,
        usable_bytes: i64 [4..] = -1,
        is_cordoned: bool [5..],
    }
    /// A topic of a `DescribeLogDirsResponse`.
    LogDirTopicResult<'a> {
        name: &'a str,
        partitions: Vec<LogDirPartition>,
    }
    /// A partition of a `DescribeLogDirsResponse`.
    LogDirPartition {
        partition_index: i32,
        partition_size: i64,
        offset_lag: i64,
        is_future_key: bool,
    }
}
