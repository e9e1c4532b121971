//! The broker: what it serves, where it is, what its disk holds.

use crate::protocol::kafka::ErrorCode;
pub use crate::protocol::wire::messages::cluster::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, Coordinator, DescribeClusterBroker,
    DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest, FinalizedFeature,
    FindCoordinatorRequest, FindCoordinatorResponse, LogDirPartition, LogDirTopic,
    LogDirTopicResult, SupportedFeature,
};

messages! {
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
    }
}
