//! Which topics are copied, and what the target needs for them.

use std::collections::BTreeMap;

use super::cluster::{Cluster, Partition};
use super::connection::REQUEST_TIMEOUT_MS;
use super::error::{Error, Result, check};
use super::journal::Journal;
use super::requests::Bound;
use super::{Options, STATE_PREFIX};
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::configs::{DescribeConfigsRequest, DescribeConfigsResource};
use crate::protocol::wire::messages::topics::{
    CreatableTopic, CreatableTopicConfig, CreatePartitionsRequest, CreatePartitionsTopic,
    CreateTopicsRequest,
};

const POLICY: &str = "cleanup.policy";
const MAX_BYTES: &str = "max.message.bytes";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const MAX_AGE: &str = "message.timestamp.before.max.ms";
const MAX_AHEAD: &str = "message.timestamp.after.max.ms";
/// Only mini-broker has it. A topic that sets an older format itself refuses Kafka producers.
const RECORD_VERSION: &str = "record.version";
const SETTINGS: [&str; 14] = [
    RECORD_VERSION,
    POLICY,
    MAX_BYTES,
    TIMESTAMP_TYPE,
    MAX_AGE,
    MAX_AHEAD,
    "retention.ms",
    "retention.bytes",
    "segment.bytes",
    "segment.ms",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
];
const KAFKA_SEGMENT_BYTES_MIN: u64 = 1 << 20;
const SET_ON_TOPIC: i8 = 1;
const TOPIC_RESOURCE: i8 = 2;

/// A topic's effective settings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings(pub(crate) BTreeMap<&'static str, String>);

impl Settings {
    fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// A negative or missing value is no limit.
    fn limit(&self, name: &str) -> u64 {
        self.get(name).parse().unwrap_or(i64::MAX.unsigned_abs())
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.get(POLICY).contains("compact")
    }

    pub(super) fn max_batch_bytes(&self) -> usize {
        usize::try_from(self.limit(MAX_BYTES).min(self.limit("segment.bytes")))
            .unwrap_or(usize::MAX)
    }

    /// A copy must keep timestamps, and accept them at any age.
    fn for_copy(mut self) -> Self {
        self.0.remove(RECORD_VERSION);
        self.0.insert(TIMESTAMP_TYPE, "CreateTime".to_owned());
        self.0.insert(MAX_AGE, i64::MAX.to_string());
        if self.limit("segment.bytes") < KAFKA_SEGMENT_BYTES_MIN {
            self.0
                .insert("segment.bytes", KAFKA_SEGMENT_BYTES_MIN.to_string());
        }
        self
    }

    /// The changes that keep this topic from deleting, changing or refusing what one with `wanted` holds.
    fn fixes(&self, wanted: &Self) -> Vec<String> {
        let deletes = self.get(POLICY).contains("delete");
        let is_harmful = |name: &&str| match *name {
            POLICY | TIMESTAMP_TYPE => self
                .get(name)
                .split(',')
                .any(|part| !wanted.get(name).contains(part.trim())),
            "retention.ms" | "retention.bytes" => deletes && self.limit(name) < wanted.limit(name),
            "delete.retention.ms" | "min.compaction.lag.ms" => {
                self.is_compacted() && self.limit(name) < wanted.limit(name)
            }
            MAX_BYTES | MAX_AGE | MAX_AHEAD => self.limit(name) < wanted.limit(name),
            _ => false,
        };
        let format = (self.limit(RECORD_VERSION) < 3)
            .then(|| format!("{RECORD_VERSION}=3 (now {})", self.get(RECORD_VERSION)));
        wanted
            .0
            .keys()
            .copied()
            .filter(is_harmful)
            .map(|name| format!("{name}={} (now {})", wanted.get(name), self.get(name)))
            .chain(format)
            .collect()
    }
}

/// One topic to copy.
#[derive(Debug)]
pub(crate) struct TopicPlan {
    pub(crate) source: String,
    pub(crate) target: String,
    pub(crate) partitions: i32,
    /// How many partitions the target has.
    pub(crate) existing: i32,
    /// What the target topic has, or will be created with.
    pub(crate) settings: Settings,
    pub(super) warnings: Vec<String>,
}

/// The source topics that the options select.
pub(super) fn select(options: &Options, source: &Cluster, target: &Cluster) -> Vec<String> {
    let is_selected = |name: &&String| {
        let is_own_copy = source.id == target.id
            && !options.prefix.is_empty()
            && name.starts_with(&options.prefix);
        let is_user_topic =
            !(name.starts_with("__") || name.starts_with(STATE_PREFIX) || is_own_copy);
        let mut prefixes = options
            .topics
            .iter()
            .filter_map(|pattern| pattern.strip_suffix('*'));
        options.topics.contains(name)
            || is_user_topic
                && (options.topics.is_empty() || prefixes.any(|prefix| name.starts_with(prefix)))
    };
    source.topics.keys().filter(is_selected).cloned().collect()
}

/// Reads both sides' settings; writes nothing.
pub(super) fn plan(
    options: &Options,
    source: &mut Cluster,
    target: &mut Cluster,
    journal: &Journal,
) -> Result<Vec<TopicPlan>> {
    let names = select(options, source, target);
    let copies = names.iter().map(|name| options.target_name(name));
    let copies: Vec<_> = copies
        .filter(|name| target.partition_count(name) > 0)
        .collect();
    let mut actual = describe(target, &copies)?;
    let mut plans = Vec::new();
    for (name, settings) in describe(source, &names)? {
        let copy = options.target_name(&name);
        if source.id == target.id && copy == name && source.nodes == target.nodes {
            return Err(Error::Fatal(
                "--from and --to are the same cluster; use --prefix to copy within it".to_owned(),
            ));
        }
        let wanted = settings.for_copy();
        let settings = actual.remove(&copy).unwrap_or_else(|| wanted.clone());
        let (partitions, existing) = (source.partition_count(&name), target.partition_count(&copy));
        let placement = (0..existing)
            .find_map(|index| journal.placement(target, &Partition::new(&copy, index)));
        if placement.is_some_and(|placement| placement.source_id != source.topic_id(&name)) {
            return Err(Error::Fatal(format!(
                "{name} was re-created on the source, or {copy} on the target is the copy of another topic; delete the copy, or use another --prefix"
            )));
        }
        let mut warnings = Vec::new();
        if existing > partitions {
            warnings.push(format!("{copy} has more partitions on the target ({existing}) than on the source ({partitions}), so producers will assign keys differently there"));
        }
        let fixes = settings.fixes(&wanted).join(", ");
        if !fixes.is_empty() {
            let message = format!(
                "{copy} on the target would delete, change or refuse records that the source keeps; set {fixes}"
            );
            // After the first copy, a difference is somebody's decision.
            if placement.is_none() {
                return Err(Error::Fatal(message));
            }
            warnings.push(message);
        }
        plans.push(TopicPlan {
            partitions,
            existing,
            source: name,
            target: copy,
            settings,
            warnings,
        });
    }
    Ok(plans)
}

/// Refuses existing target partitions that have records but no entry in the journal.
pub(super) fn check_unused(
    plans: &[TopicPlan],
    target: &mut Cluster,
    journal: &Journal,
) -> Result<()> {
    let existing = plans.iter().flat_map(|plan| {
        (0..plan.existing.min(plan.partitions)).map(|index| Partition::new(&plan.target, index))
    });
    let unknown: Vec<_> = existing
        .filter(|partition| {
            journal.placement(target, partition).is_none() && target.leader(partition).is_ok()
        })
        .collect();
    let used = unknown
        .iter()
        .zip(target.offsets(&unknown, Bound::End)?)
        .find(|(_, end)| *end > 0);
    used.map_or(Ok(()), |(partition, _)| Err(foreign_records(partition)))
}

pub(super) fn foreign_records(partition: &Partition) -> Error {
    Error::Fatal(format!(
        "{partition} on the target has records that this mirror did not write; check --name, copy to another --prefix, or delete the topic there"
    ))
}

fn describe(cluster: &mut Cluster, names: &[String]) -> Result<BTreeMap<String, Settings>> {
    let mut described = BTreeMap::new();
    for names in names.chunks(200) {
        let resources = names.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name,
            configuration_keys: Some(SETTINGS.to_vec()),
        });
        let frame = cluster.any.call(&DescribeConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        })?;
        for result in frame.response_to::<DescribeConfigsRequest>()?.results {
            let topic = result.resource_name;
            check(
                result.error_code,
                result.error_message,
                format_args!("read the settings of {topic} on {}", cluster.side),
            )?;
            let relevant = result.configs.iter().filter(|config| {
                config.name != RECORD_VERSION || config.config_source == SET_ON_TOPIC
            });
            let values = relevant.filter_map(|config| {
                Some((
                    SETTINGS.into_iter().find(|name| *name == config.name)?,
                    config.value?.to_owned(),
                ))
            });
            described.insert(topic.to_owned(), Settings(values.collect()));
        }
    }
    Ok(described)
}

/// Creates the journal's topic and whatever the plans miss.
pub(super) fn create_missing(
    plans: &[TopicPlan],
    target: &mut Cluster,
    journal: &Journal,
) -> Result<()> {
    // The journal's timestamps must not depend on the clock of the mirror's machine.
    let settings = [
        (POLICY, "compact"),
        ("segment.bytes", "8388608"),
        (MAX_BYTES, "1048588"),
        (TIMESTAMP_TYPE, "LogAppendTime"),
    ];
    let settings = Settings(
        settings
            .map(|(name, value)| (name, value.to_owned()))
            .into(),
    );
    ensure(target, &journal.partition.topic, 1, &settings)?;
    for plan in plans {
        ensure(target, &plan.target, plan.partitions, &plan.settings)?;
    }
    target.refresh()
}

fn ensure(target: &mut Cluster, name: &str, count: i32, settings: &Settings) -> Result<()> {
    let existing = target.partition_count(name);
    if existing == 0 {
        let configs = settings
            .0
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name,
                value: Some(value),
            })
            .collect();
        let topics = vec![CreatableTopic {
            name,
            num_partitions: count,
            replication_factor: -1,
            assignments: Vec::new(),
            configs,
        }];
        let frame = target.node(target.controller)?.call(&CreateTopicsRequest {
            topics,
            timeout_ms: REQUEST_TIMEOUT_MS,
            validate_only: false,
        })?;
        for result in frame.response_to::<CreateTopicsRequest>()?.topics {
            check(
                result.error_code,
                result.error_message,
                format_args!("create {name} on the target"),
            )?;
        }
    } else if existing < count {
        let topics = vec![CreatePartitionsTopic {
            name,
            count,
            assignments: None,
        }];
        let frame = target
            .node(target.controller)?
            .call(&CreatePartitionsRequest {
                topics,
                timeout_ms: REQUEST_TIMEOUT_MS,
                validate_only: false,
            })?;
        for result in frame.response_to::<CreatePartitionsRequest>()?.results {
            // Stale metadata: the partitions exist already.
            if result.error_code != ErrorCode::INVALID_PARTITIONS
                || !result
                    .error_message
                    .is_some_and(|text| text.contains("already"))
            {
                check(
                    result.error_code,
                    result.error_message,
                    format_args!("add partitions to {name} on the target"),
                )?;
            }
        }
    }
    Ok(())
}
