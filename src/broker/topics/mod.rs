//! The requests about topics: create, list, describe, change, delete.

#![forbid(unsafe_code)]

mod alter;
mod facts;
pub(super) mod lifecycle;
pub(super) mod making;

use crate::api::{
    ConfigSource, ErrorCode, Now, PartitionHealth, Payload, RequestError, Response, Target,
    TopicInfo, TopicSummary, Traffic, counted,
};
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::storage::data_dir::FORMAT_3;

use super::configs::Overrides;
use super::errors;
use super::partition::Partition;
use super::registry::{Topic, check_own_name};
use super::write::append::ensure_spare;
use making::Making;

/// The lists of throttled replicas of all topics together, in bytes. Those of a reassignment of 20,000 partitions take about 2 MiB.
pub(super) const TEXT_BYTES_MAX: usize = 16 * 1024 * 1024;

impl<F: Fs> Store<F> {
    /// A refused append must create no topic.
    pub(super) fn check_automatic_creation(
        &mut self,
        target: Target<'_>,
        payload: &Payload<'_>,
        now: Now,
    ) -> Result<(), RequestError> {
        self.check_served(target.topic)?;
        self.check_first_append(
            check_own_name(target.topic)?,
            target.partition,
            payload,
            now,
        )?;
        if let Some(max_ms) = self.in_force(None).max_age_ms() {
            self.check_max_age(max_ms, payload, now)?;
        }
        self.look_at_owner(now)?;
        ensure_spare(&self.data_dir)
    }

    /// Whether a topic's overrides may change from `old` to `new`. Lists that do not grow are accepted even above their limit.
    fn check_overrides(&self, old: &Overrides, new: &Overrides) -> Result<(), RequestError> {
        self.in_force(Some(new)).check()?;
        let more = new.text_bytes().saturating_sub(old.text_bytes());
        if more == 0 {
            return Ok(());
        }
        let pending: usize = self.making.iter().map(Making::text_bytes).sum();
        let left = TEXT_BYTES_MAX.saturating_sub(self.topics.text_bytes() + pending);
        if more <= left {
            return Ok(());
        }
        Err(RequestError::new(
            ErrorCode::InvalidConfig,
            format!(
                "the lists of throttled replicas would grow by {}, but all topics share {} MiB for them, with {} left; \
                 omit them, since they have no effect, or delete leader.replication.throttled.replicas and follower.replication.throttled.replicas from other topics",
                counted(more, "byte"),
                TEXT_BYTES_MAX >> 20,
                counted(left, "byte")
            ),
        ))
    }

    /// Raises the directory's format if a topic file with these overrides needs it.
    fn allow_settings(&self, overrides: &Overrides) -> Result<(), RequestError> {
        if !overrides.needs_format_3() {
            return Ok(());
        }
        let raised = self
            .data_dir
            .checkpoints()
            .raise_format(FORMAT_3, "topic settings of Kafka 4");
        raised.map_err(|error| errors::of_system(&error))
    }

    /// TOPICS.
    pub(super) fn list_topics(&self) -> Response {
        let topics = self.topics.iter().map(|topic| self.topic_info(topic));
        Response::Topics(topics.collect())
    }

    fn topic_info(&self, topic: &Topic) -> TopicInfo {
        let mut info = TopicInfo {
            name: topic.name.to_string(),
            partitions: topic.partition_count(),
            records: 0,
            bytes: 0,
        };
        for partition in self.partitions_of(topic) {
            let log = &partition.log;
            info.records += log.record_count();
            info.bytes += log.bytes();
        }
        info
    }

    fn partitions_of<'a>(&'a self, topic: &'a Topic) -> impl Iterator<Item = &'a Partition<F>> {
        let keys = topic.partitions.iter();
        keys.filter_map(|&key| self.partitions.get(key))
    }

    /// The first topic whose name comes after that one, or the first of all: a long list is made with it in pieces.
    pub(super) fn topic_after(&self, name: Option<&[u8]>) -> Option<TopicSummary> {
        let topic = self.topics.after(name)?;
        let in_force = self.in_force(Some(&topic.overrides));
        let mut traffic = Traffic::default();
        for partition in self.partitions_of(topic) {
            traffic.add(&partition.traffic);
        }
        let health = self.partitions_of(topic).map(Partition::health).max();
        Some(TopicSummary {
            info: self.topic_info(topic),
            traffic,
            cleanup_policy: in_force.log_config().cleanup.word(),
            health: health.unwrap_or(PartitionHealth::Ok),
        })
    }

    /// DESCRIBE.
    pub(super) fn describe_topic(&self, name: &[u8]) -> Result<Response, RequestError> {
        let (_, topic) = self.find_topic(name)?;
        let configs: Vec<(_, _, ConfigSource)> = self.in_force(Some(&topic.overrides)).describe();
        let partitions = self.partitions_of(topic);
        Ok(Response::Described {
            configs,
            partitions: partitions.map(Partition::info).collect(),
        })
    }
}
