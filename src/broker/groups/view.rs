//! What every kind of group shows of itself. All protocols, the page and the metrics describe groups through this.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::api::{GroupMember, GroupSummary};
use crate::storage::data_dir::TopicUuid;

/// The membership of one group.
pub(in crate::broker) trait GroupView<'a> {
    fn summary(&self) -> GroupSummary<'a>;

    /// The members, each with its partitions.
    fn members(&self) -> Vec<GroupMember>;

    /// The topics in which members have partitions.
    fn topics(&self) -> Vec<&'a str>;

    /// The topics that the members subscribe to; `None` if that is not known.
    fn subscribed(&self) -> Option<BTreeSet<&'a str>>;

    /// Who reads a partition, for people.
    fn owner(&self, topic: (&str, TopicUuid), partition: u32) -> Option<String>;

    /// Since when the group has no members; `None` while it has some, or some are about to join.
    fn empty_since(&self) -> Option<Duration>;
}

/// How a Kafka client appears as the owner of a partition.
pub(super) fn owner_name(client: &str, host: &str) -> String {
    format!("{}@{host}", crate::api::quoted(client.as_bytes()))
}
