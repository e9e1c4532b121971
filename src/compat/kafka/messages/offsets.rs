//! How far groups have read.

use crate::protocol::kafka::ErrorCode;
pub use crate::protocol::wire::messages::offsets::{
    OffsetCommitPartition, OffsetCommitPartitionResult, OffsetDeletePartition,
    OffsetDeletePartitionResult, OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteTopic,
    OffsetDeleteTopicResult, OffsetFetchPartitionResult,
};

messages! {
    /// Commits offsets.
    OffsetCommitRequest<'a> {
        group_id: &'a str,
        generation_id_or_member_epoch: i32 = -1,
        member_id: &'a str,
        group_instance_id: Option<&'a str> [7..],
        /// -1 for as long as the broker keeps offsets.
        retention_time_ms: i64 [..=4] = -1,
        topics: Vec<OffsetCommitTopic<'a>>,
    }
    /// A topic of an [`OffsetCommitRequest`].
    OffsetCommitTopic<'a> {
        name: &'a str,
        partitions: Vec<OffsetCommitPartition<'a>>,
    }
    /// Asks for committed offsets. `groups` has what is asked in every version.
    OffsetFetchRequest<'a> {
        group_id: &'a str [..=7],
        /// Moved to `groups`.
        topics: Option<Vec<OffsetFetchTopic<'a>>> [..=7] null [2..],
        groups: Vec<OffsetFetchGroup<'a>> [8..],
        require_stable: bool [7..],
    }
    /// A group of an [`OffsetFetchRequest`].
    OffsetFetchGroup<'a> {
        group_id: &'a str,
        member_id: Option<&'a str> [9..],
        member_epoch: i32 [9..] = -1,
        /// Null for all that have offsets.
        topics: Option<Vec<OffsetFetchTopic<'a>>>,
    }
    /// A topic of an [`OffsetFetchRequest`].
    OffsetFetchTopic<'a> {
        name: &'a str,
        partition_indexes: Vec<i32>,
    }
    /// Answers an [`OffsetCommitRequest`].
    OffsetCommitResponse<'a> {
        throttle_time_ms: i32 [3..],
        topics: Vec<OffsetCommitTopicResult<'a>>,
    }
    /// A topic of an [`OffsetCommitResponse`].
    OffsetCommitTopicResult<'a> {
        name: &'a str,
        partitions: Vec<OffsetCommitPartitionResult>,
    }
    /// Answers an [`OffsetFetchRequest`]: `of` makes it for a version.
    OffsetFetchResponse<'a> {
        throttle_time_ms: i32 [3..],
        topics: Vec<OffsetFetchTopicResult<'a>> [..=7],
        error_code: ErrorCode [2..=7],
        groups: Vec<OffsetFetchGroupResult<'a>> [8..],
    }
    /// A group of an [`OffsetFetchResponse`].
    OffsetFetchGroupResult<'a> {
        group_id: &'a str,
        topics: Vec<OffsetFetchTopicResult<'a>>,
        error_code: ErrorCode,
    }
    /// A topic of an [`OffsetFetchResponse`].
    OffsetFetchTopicResult<'a> {
        name: &'a str,
        partitions: Vec<OffsetFetchPartitionResult<'a>>,
    }
}

impl<'a> OffsetFetchResponse<'a> {
    /// The response in this version: one group up to 7, a list from 8 on.
    #[must_use]
    pub fn of(mut groups: Vec<OffsetFetchGroupResult<'a>>, version: i16) -> Self {
        if version > 7 {
            return Self {
                groups,
                ..Self::default()
            };
        }
        let only = groups.pop().unwrap_or_default();
        Self {
            topics: only.topics,
            error_code: only.error_code,
            ..Self::default()
        }
    }
}

impl<'a> OffsetFetchGroupResult<'a> {
    /// An error for a whole group. Version 1 has it in each partition that was asked for.
    #[must_use]
    pub fn refused(group: &OffsetFetchGroup<'a>, error_code: ErrorCode, version: i16) -> Self {
        let asked = group.topics.iter().flatten().filter(|_| version < 2);
        let topics = asked.map(|topic| {
            let partitions = topic.partition_indexes.iter();
            let partitions = partitions.map(|&partition_index| OffsetFetchPartitionResult {
                partition_index,
                committed_offset: -1,
                metadata: Some(""),
                error_code,
                ..OffsetFetchPartitionResult::default()
            });
            OffsetFetchTopicResult {
                name: topic.name,
                partitions: partitions.collect(),
            }
        });
        Self {
            group_id: group.group_id,
            topics: topics.collect(),
            error_code,
        }
    }
}
