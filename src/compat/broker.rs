//! The released methods of [`Broker`] that now belong to one of its parts.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::Duration;

use crate::api::{
    ApiError, AppendedBatch, BatchRefusal, Browsed, CommittedOffset, ConfigSource, ConnectionId,
    FetchPart, FetchSize, FetchedPart, GroupFault, IndexRow, IndexRows, Join, JoinRefusal, Joined,
    MemberAnswer, Membership, Now, OffsetSpec, PartitionFigures, PartitionKey, PartitionOverview,
    Payload, RetentionOutlook, Run, SegmentOverview, Stretch, Target, TopicSummary, Verdict,
};
use crate::broker::{Broker, Ticket};
use crate::fs::Fs;
use crate::record::{PlainRecord, StoredRecord};
use crate::storage::data_dir::TopicUuid;

/// Defines methods that call the method of the same name on a part of the broker.
macro_rules! forward {
    ($this:ident: $receiver:ty => $part:expr; $(fn $name:ident$(<$life:lifetime>)?($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)*) => {
        #[allow(clippy::missing_errors_doc, clippy::must_use_candidate, reason = "the parts document them")]
        impl<F: Fs> Broker<F> {$(
            #[doc(hidden)]
            #[inline]
            pub fn $name$(<$life>)?($this: $receiver, $($argument: $kind),*) $(-> $result)? {
                $part.$name($($argument),*)
            }
        )*}
    };
}

forward! {
    self: &mut Self => self.store;
    fn largest_timestamp(target: Target<'_>) -> Result<Option<i64>, ApiError>;
    fn fetch_batches(connection: ConnectionId, parts: Vec<FetchPart>, size: FetchSize, now: Now) -> Option<Vec<Result<FetchedPart, ApiError>>>;
    fn resume_fetch(connection: ConnectionId, now: Now) -> Option<Vec<Result<FetchedPart, ApiError>>>;
    fn resolve(target: Target<'_>, spec: OffsetSpec, now: Now) -> Result<i64, ApiError>;
    fn browse(target: Target<'_>, stretch: Stretch, is_wanted: impl Fn(&StoredRecord<'_>) -> bool) -> Result<Browsed, ApiError>;
    fn await_records(connection: ConnectionId, topic: &[u8], partitions: impl Iterator<Item = u32>, until: Duration) -> Result<(), ApiError>;
    fn index_rows(target: Target<'_>, segment: i64, max: u64) -> Result<IndexRows, ApiError>;
    fn index_probes(target: Target<'_>, segment: i64, offset: i64) -> Result<Vec<IndexRow>, ApiError>;
    fn time_row(target: Target<'_>, segment: i64, timestamp: i64) -> Result<Option<(u64, u64)>, ApiError>;
    fn segment_after(target: Target<'_>, base: Option<i64>) -> Result<Option<SegmentOverview>, ApiError>;
    fn retention_outlook(target: Target<'_>) -> Result<Option<RetentionOutlook>, ApiError>;
    fn timestamp_at(target: Target<'_>, offset: i64) -> Option<i64>;
    fn tail_position(connection: ConnectionId) -> Option<(PartitionKey, u32, i64)>;
    fn skip_tail(connection: ConnectionId, partition: u32, next_offset: i64, payload_bytes: u64);
    fn check_appends(now: Now) -> Result<(), ApiError>;
    fn take_unpacked_bytes() -> usize;
    fn append_encoded(target: Target<'_>, batch: &[u8], knows_zstd: bool, now: Now) -> Result<AppendedBatch, BatchRefusal>;
}

forward! {
    self: &'a Self => self.store;
    fn partitions_from<'a>(topic: &'a str, partition: u32) -> impl Iterator<Item = (&'a str, PartitionFigures)>;
}

forward! {
    self: &Self => self.store;
    fn new_producer_id() -> Result<i64, ApiError>;
    fn check_commits() -> Result<(), ApiError>;
    fn commit_error(ticket: Ticket) -> Option<&ApiError>;
    fn partition_overview(target: Target<'_>) -> Result<PartitionOverview, ApiError>;
    fn cluster_id() -> String;
    fn topic_uuid(topic: &[u8]) -> Option<TopicUuid>;
    fn topics_by_uuid() -> HashMap<TopicUuid, &str>;
    fn topic_sizes() -> impl Iterator<Item = (&str, u32)>;
    fn partition_count(topic: &[u8]) -> Option<u32>;
    fn deletes_old(target: Target<'_>) -> Result<bool, ApiError>;
    fn creates_topics() -> bool;
    fn partitions_of_new_topic() -> u32;
    fn configs() -> Vec<(&'static str, String, ConfigSource)>;
    fn check_create(name: &[u8], partitions: Option<u32>, configs: &[(&str, &str)]) -> Result<(), ApiError>;
    fn check_partitions(name: &[u8], count: u32) -> Result<(), ApiError>;
    fn check_alter(name: &[u8], configs: &[(&str, &str)]) -> Result<(), ApiError>;
    fn is_being_made(topic: &[u8]) -> bool;
    fn topic_after(name: Option<&[u8]>) -> Option<TopicSummary>;
    fn verdict(run: &Run) -> &Verdict;
}

forward! {
    self: &Self => self.groups;
    fn committed_offset(group: &str, topic: &str, partition: u32) -> Option<CommittedOffset>;
    fn committed_offsets(group: &str) -> BTreeMap<String, BTreeMap<u32, CommittedOffset>>;
}

forward! {
    self: &mut Self => self.coordinator();
    fn join_group(connection: ConnectionId, join: &Join<'_>, now: Now) -> Option<Result<Joined, JoinRefusal>>;
    fn sync_group(connection: ConnectionId, membership: &Membership<'_>, said: (Option<&str>, Option<&str>), assignments: &[(&str, &[u8])], now: Now) -> Option<Result<Rc<[u8]>, GroupFault>>;
    fn take_member_answers() -> Vec<(ConnectionId, MemberAnswer)>;
    fn heartbeat(membership: &Membership<'_>, now: Now) -> Result<(), GroupFault>;
    fn leave_group(group: &str, members: &[(&str, Option<&str>)], now: Now) -> Vec<Result<(), GroupFault>>;
    fn check_commit(membership: &Membership<'_>, now: Now) -> Result<(), GroupFault>;
    fn commit_offset(group: &str, target: Target<'_>, committed: &CommittedOffset, now: Now) -> Result<Ticket, ApiError>;
    fn delete_offset(group: &str, target: Target<'_>) -> Result<(), ApiError>;
    fn delete_group(group: &[u8], now: Now) -> Result<(), ApiError>;
    fn write_forgotten(topic: &str, now: Now) -> Result<(), ApiError>;
    fn create_aside(name: &[u8], configs: &[(&str, &str)], now: Now) -> Result<(), ApiError>;
    fn append(target: Target<'_>, payload: &Payload<'_>, now: Now) -> Result<Run, ApiError>;
    fn append_many<'p>(target: Target<'_>, first: &Payload<'p>, more: impl Iterator<Item = PlainRecord<'p>>, now: Now) -> (Option<Run>, Option<ApiError>);
}
