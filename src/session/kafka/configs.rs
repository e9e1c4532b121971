//! Configs: what a topic or the broker acts on, and what may be changed.
//!
//! Most names are Kafka's own. Those that mean nothing on one node are stored and shown, so that programs that set them work.

#![forbid(unsafe_code)]

use crate::api::{ConfigSource, ErrorCode as Word, Request as Ask, RequestError};
use crate::auth::{Operation, Resource};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::configs::{
    AlterConfigsRequest, AlterConfigsResponse, AlterConfigsResult, ConfigChange, ConfigSynonym,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeConfigsResult, DescribedConfig,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use crate::protocol::wire::messages::topics::CreatableTopicConfigs;

use super::errors::code_of;
use super::{Context, NODE_ID, Served, once};

/// What makes a topic store batches as Kafka's clients send them.
pub(super) const BATCHES: (&str, &str) = ("record.version", "3");

/// Kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Where a value comes from, in Kafka's numbers.
const OF_TOPIC: i8 = 1;
const OF_BROKER: i8 = 4;
const BUILT_IN: i8 = 5;

/// What an incremental change does.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The broker's name for the default of a topic's config, where it is not the same.
const BROKER_NAMES: &[(&str, &str)] = &[
    ("cleanup.policy", "log.cleanup.policy"),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms"),
    ("file.delete.delay.ms", "log.segment.delete.delay.ms"),
    ("flush.messages", "log.flush.interval.messages"),
    ("flush.ms", "log.flush.interval.ms"),
    ("index.interval.bytes", "log.index.interval.bytes"),
    ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("max.message.bytes", "message.max.bytes"),
    (
        "message.timestamp.after.max.ms",
        "log.message.timestamp.after.max.ms",
    ),
    (
        "message.timestamp.before.max.ms",
        "log.message.timestamp.before.max.ms",
    ),
    ("message.timestamp.type", "log.message.timestamp.type"),
    (
        "min.cleanable.dirty.ratio",
        "log.cleaner.min.cleanable.ratio",
    ),
    ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"),
    ("preallocate", "log.preallocate"),
    ("retention.bytes", "log.retention.bytes"),
    ("retention.ms", "log.retention.ms"),
    ("segment.bytes", "log.segment.bytes"),
    ("segment.index.bytes", "log.index.size.max.bytes"),
    ("segment.jitter.ms", "log.roll.jitter.ms"),
    ("segment.ms", "log.roll.ms"),
];

/// The kinds of values that are no `long`, in Kafka's numbers.
const KINDS: &[(&str, i8)] = &[
    ("auto.create.topics.enable", 1),
    ("cleanup.policy", 7),
    ("compression.type", 2),
    ("default.replication.factor", 3),
    ("index.interval.bytes", 3),
    ("max.message.bytes", 3),
    ("message.timestamp.type", 2),
    ("min.cleanable.dirty.ratio", 6),
    ("min.insync.replicas", 3),
    ("node.id", 3),
    ("num.partitions", 3),
    ("offsets.retention.minutes", 3),
    ("preallocate", 1),
    ("record.version", 3),
    ("segment.bytes", 3),
    ("segment.index.bytes", 3),
    ("unclean.leader.election.enable", 1),
];
const LONG: i8 = 5;

/// A config as the responses need it.
#[derive(Debug)]
pub(super) struct Described {
    /// Kafka's name for it on this kind of resource.
    name: &'static str,
    value: String,
    /// In Kafka's numbers.
    source: i8,
    kind: i8,
    read_only: bool,
    /// The broker's config that gives topics their default.
    synonym: Option<&'static str>,
    /// What a topic would have without its own value, and where that comes from.
    default: Option<(String, i8)>,
}

impl Described {
    fn new((name, value, source): (&'static str, String, ConfigSource)) -> Self {
        let is_of_topic = |(topic, _): &&(&str, &str)| *topic == name;
        let synonym = BROKER_NAMES.iter().find(is_of_topic);
        Self {
            name,
            value,
            source: number_of(source),
            kind: KINDS
                .iter()
                .find(|(known, _)| *known == name)
                .map_or(LONG, |(_, kind)| *kind),
            // Kafka knows no such config: programs that copy a topic to another cluster leave out what is read-only.
            read_only: name == BATCHES.0,
            synonym: synonym.map(|(_, broker)| *broker),
            default: None,
        }
    }

    /// As the broker's own config: it changes only with a restart.
    fn of_broker(mut self) -> Self {
        self.name = self.synonym.take().unwrap_or(self.name);
        self.read_only = true;
        self
    }

    /// As `CreateTopics` shows it.
    pub(super) fn created(&self) -> CreatableTopicConfigs<'_> {
        CreatableTopicConfigs {
            name: self.name,
            value: Some(&self.value),
            read_only: self.read_only,
            config_source: self.source,
            is_sensitive: false,
        }
    }

    fn described(&self, with_synonyms: bool) -> DescribedConfig<'_> {
        let broker_name = self.synonym.unwrap_or(self.name);
        let is_own = self.source == OF_TOPIC;
        let name = if is_own { self.name } else { broker_name };
        let in_force = (name, self.value.as_str(), self.source);
        let default = self.default.as_ref();
        let default = default.map(|(value, source)| (broker_name, value.as_str(), *source));
        let synonyms = std::iter::once(in_force).chain(default);
        DescribedConfig {
            name: self.name,
            value: Some(&self.value),
            read_only: self.read_only,
            config_source: self.source,
            is_sensitive: false,
            synonyms: synonyms
                .filter(|_| with_synonyms)
                .map(|(name, value, source)| ConfigSynonym {
                    name,
                    value: Some(value),
                    source,
                })
                .collect(),
            config_type: self.kind,
            documentation: None,
        }
    }
}

fn number_of(source: ConfigSource) -> i8 {
    match source {
        ConfigSource::Topic => OF_TOPIC,
        ConfigSource::Broker => OF_BROKER,
        ConfigSource::Default => BUILT_IN,
    }
}

/// Every config of a topic.
pub(super) fn of_topic<F: Fs>(
    name: &str,
    caller: &Caller<'_, F>,
) -> Result<Vec<Described>, RequestError> {
    let configs = caller.topic_configs(name.as_bytes())?;
    let defaults = caller.configs();
    let configs = configs.into_iter().map(|config| {
        let mut described = Described::new(config);
        if described.source == OF_TOPIC {
            let default = defaults.iter().find(|(name, ..)| *name == described.name);
            described.default =
                default.map(|(_, value, source)| (value.clone(), number_of(*source)));
        }
        described
    });
    Ok(configs.collect())
}

/// Every config of the broker.
fn of_broker<F: Fs>(name: &str, context: &Context<'_, F>) -> Result<Vec<Described>, RequestError> {
    context
        .caller
        .check(Operation::DescribeConfigs, Resource::Cluster)?;
    if !name.is_empty() && name != NODE_ID.to_string() {
        let words = format!(
            "there is one broker, {NODE_ID}, and no {}",
            crate::api::quoted(name.as_bytes())
        );
        return Err(RequestError::new(Word::BadArgument, words));
    }
    let fixed = [
        ("default.replication.factor", "1".to_owned()),
        (
            "log.dirs",
            context.caller.settings().data_dir.display().to_string(),
        ),
        ("node.id", NODE_ID.to_string()),
    ];
    let fixed = fixed.map(|(name, value)| (name, value, ConfigSource::Default));
    let configs = context.caller.configs().into_iter().chain(fixed);
    Ok(configs
        .map(|config| Described::new(config).of_broker())
        .collect())
}

pub(super) fn describe_configs<F: Fs>(
    request: &DescribeConfigsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Served {
    let resources = once(&request.resources, |resource| {
        (resource.resource_type, resource.resource_name)
    });
    let mut found = Vec::new();
    for resource in &resources {
        let name = resource.resource_name;
        found.push(match resource.resource_type {
            TOPIC => of_topic(name, &context.caller),
            BROKER => of_broker(name, context),
            kind => Err(unknown_kind(kind)),
        });
    }
    let results = resources.into_iter().zip(&found).map(|(resource, found)| {
        // To name none is to ask for all, as null is.
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let is_asked = |config: &&Described| keys.is_empty() || keys.contains(&config.name);
        let configs = found.iter().flatten().filter(is_asked);
        let error = found.as_ref().err();
        DescribeConfigsResult {
            error_code: error.map_or(ErrorCode::NONE, code_of),
            error_message: error.map(|error| error.message.as_str()),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs: configs
                .map(|config| config.described(request.include_synonyms))
                .collect(),
        }
    });
    context.answer(&DescribeConfigsResponse {
        results: results.collect(),
        ..DescribeConfigsResponse::default()
    })
}

pub(super) fn alter_configs<F: Fs>(
    request: &AlterConfigsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Served {
    let mut results = Vec::new();
    for resource in &request.resources {
        let configs = resource.configs.iter();
        let wanted: Vec<(&str, String)> = configs
            .filter_map(|config| Some((config.name, config.value?.to_owned())))
            .collect();
        let place = (resource.resource_type, resource.resource_name);
        results.push(change(place, request.validate_only, context, |current| {
            // What is not named goes back to its default.
            let others = current.iter().filter(|config| config.source == OF_TOPIC);
            let others =
                others.filter(|config| !wanted.iter().any(|(name, _)| *name == config.name));
            let others = others.filter(|config| config.name != BATCHES.0);
            let others = others.map(|config| (config.name.to_owned(), None));
            let set = wanted
                .iter()
                .map(|(name, value)| ((*name).to_owned(), Some(value.clone())));
            Ok(set.chain(others).collect())
        }));
    }
    let resources = request.resources.iter();
    let places = resources.map(|resource| (resource.resource_type, resource.resource_name));
    context.answer(&AlterConfigsResponse {
        responses: places.zip(&results).map(altered).collect(),
        ..AlterConfigsResponse::default()
    })
}

pub(super) fn change_configs<F: Fs>(
    request: &IncrementalAlterConfigsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Served {
    let mut results = Vec::new();
    for resource in &request.resources {
        let place = (resource.resource_type, resource.resource_name);
        results.push(change(place, request.validate_only, context, |current| {
            let changes = resource.configs.iter();
            changes.map(|change| changed(change, current)).collect()
        }));
    }
    let resources = request.resources.iter();
    let places = resources.map(|resource| (resource.resource_type, resource.resource_name));
    context.answer(&IncrementalAlterConfigsResponse {
        responses: places.zip(&results).map(altered).collect(),
        ..IncrementalAlterConfigsResponse::default()
    })
}

/// Changes a topic's configs to what `wanted` makes of the current ones; `None` takes a topic's own value away.
fn change<F: Fs>(
    (kind, name): (i8, &str),
    is_trial: bool,
    context: &mut Context<'_, F>,
    wanted: impl FnOnce(&[Described]) -> Result<Vec<(String, Option<String>)>, RequestError>,
) -> Result<(), RequestError> {
    if kind == BROKER {
        context
            .caller
            .check(Operation::AlterConfigs, Resource::Cluster)?;
        let words = "the broker's configs are set when it starts, with --config name=value";
        return Err(RequestError::new(Word::InvalidConfig, words));
    }
    if kind != TOPIC {
        return Err(unknown_kind(kind));
    }
    context
        .caller
        .check(Operation::AlterConfigs, Resource::Topic(name.as_bytes()))?;
    let current = of_topic(name, &context.caller)?;
    let wanted = wanted(&current)?;
    let configs = wanted.iter().map(|(name, value)| {
        let value = value.as_deref().unwrap_or("default");
        (name.as_str(), value)
    });
    let configs: Vec<(&str, &str)> = configs.collect();
    if configs.is_empty() {
        return Ok(());
    }
    if is_trial {
        return context.caller.check_alter(name.as_bytes(), &configs);
    }
    let topic = name.as_bytes();
    context.ask(&Ask::Alter { topic, configs }).map(drop)
}

/// What an incremental change makes of a config.
fn changed(
    change: &ConfigChange<'_>,
    current: &[Described],
) -> Result<(String, Option<String>), RequestError> {
    let refuse = |words: String| Err(RequestError::new(Word::InvalidConfig, words));
    let name = change.name.to_owned();
    let Some(value) = change.value else {
        return match change.config_operation {
            DELETE => Ok((name, None)),
            _ => refuse(format!("{name} is to be set to no value")),
        };
    };
    let before = current.iter().find(|config| config.name == name);
    let is_list = before.is_some_and(|config| config.kind == 7);
    let before = before.map_or("", |config| &config.value);
    let mut words: Vec<&str> = before.split(',').filter(|word| !word.is_empty()).collect();
    match change.config_operation {
        SET => return Ok((name, Some(value.to_owned()))),
        DELETE => return Ok((name, None)),
        APPEND | SUBTRACT if !is_list => {
            return refuse(format!("{name} is no list: it can be set or deleted"));
        }
        APPEND => {
            let more = value
                .split(',')
                .filter(|word| !before.split(',').any(|known| known == *word));
            words.extend(more);
        }
        SUBTRACT => words.retain(|word| !value.split(',').any(|gone| gone == *word)),
        other => return refuse(format!("there is no operation {other} on configs")),
    }
    Ok((name, Some(words.join(","))))
}

fn altered<'a>(
    ((resource_type, resource_name), result): ((i8, &'a str), &'a Result<(), RequestError>),
) -> AlterConfigsResult<'a> {
    let error = result.as_ref().err();
    AlterConfigsResult {
        error_code: error.map_or(ErrorCode::NONE, code_of),
        error_message: error.map(|error| error.message.as_str()),
        resource_type,
        resource_name,
    }
}

fn unknown_kind(kind: i8) -> RequestError {
    let words =
        format!("resources of type {kind} have no configs here; topics (2) and the broker (4) do");
    RequestError::new(Word::BadArgument, words)
}
