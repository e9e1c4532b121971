//! Answers that are made in pieces: a long list holds no turn of the loop, and never stands in memory as a whole.

#![forbid(unsafe_code)]

use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::prometheus::CONTENT_TYPE;
use crate::work::Budget;

use super::groups::{GroupList, GroupPage};
use super::metrics::Scrape;
use super::partition::PartitionPage;
use super::topic::TopicPage;
use super::topics::TopicList;

/// An answer that is written a piece a turn. It keeps its place by name and not by number, because topics come and go meanwhile.
#[derive(Debug)]
pub(super) enum Pieces {
    /// `/api/topics`.
    Topics(TopicList),
    /// `/api/topics/T`.
    Topic(TopicPage),
    /// `/api/topics/T/partitions/P`.
    Partition(PartitionPage),
    /// `/api/groups`.
    Groups(GroupList),
    /// `/api/groups/G`.
    Group(GroupPage),
    /// `/metrics`.
    Metrics(Scrape),
}

impl Pieces {
    /// The type of the whole answer.
    pub(super) fn content_type(&self) -> &'static str {
        match self {
            Self::Topics(_)
            | Self::Topic(_)
            | Self::Partition(_)
            | Self::Groups(_)
            | Self::Group(_) => "application/json",
            Self::Metrics(_) => CONTENT_TYPE,
        }
    }

    /// Writes the next piece into the empty `out`. Returns whether that was the last.
    pub(super) fn write<F: Fs>(
        &mut self,
        caller: &mut Caller<'_, F>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        match self {
            Self::Topics(topics) => topics.write(caller, budget, out),
            Self::Topic(topic) => topic.write(caller, budget, out),
            Self::Partition(partition) => partition.write(caller, budget, out),
            Self::Groups(groups) => groups.write(caller, budget, out),
            Self::Group(group) => group.write(caller, budget, out),
            Self::Metrics(scrape) => scrape.write(caller, out),
        }
    }
}
