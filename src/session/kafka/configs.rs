//! Describes, lists and alters the settings of topics, of groups and of the broker.

use std::collections::HashSet;

use crate::api::{Code, ErrorCode as Word, Request as Ask, RequestError, quoted};
use crate::auth::{Operation, Resource};
use crate::broker::Caller;
use crate::broker::configs::{DEFAULT, Level, Setting, Source, Type};
use crate::fs::Fs;
use crate::protocol::wire::messages::admin::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use crate::protocol::wire::messages::configs::{
    AlterConfigsRequest, AlterConfigsResponse, AlterConfigsResult, ConfigChange, ConfigSynonym,
    DescribeConfigsRequest, DescribeConfigsResponse, DescribeConfigsResult, DescribedConfig,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use crate::protocol::wire::messages::topics::CreatableTopicConfigs;
use crate::protocol::wire::{ErrorCode, encode_element};
use crate::session::request::Event;
use crate::work;

use super::errors::{code_of, refused};
use super::{Context, NODE_ID, Refused, Step, once, unique};

/// What makes a topic store batches as Kafka's clients send them.
pub(super) const BATCHES: (&str, &str) = ("record.version", "3");

/// Resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// Operations of an incremental change.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Names with their new values; `None` removes an override.
type Changes<'a> = Vec<(&'a str, Option<String>)>;

/// Something that has settings.
#[derive(Debug, Clone, Copy)]
enum Entity<'a> {
    Topic(&'a [u8]),
    Group(&'a str),
    Node(Level),
}

impl<'a> Entity<'a> {
    fn new(kind: i8, name: &'a str) -> Result<Self, RequestError> {
        match kind {
            TOPIC => Ok(Self::Topic(name.as_bytes())),
            GROUP => Ok(Self::Group(name)),
            BROKER if name.is_empty() => Ok(Self::Node(Level::Cluster)),
            BROKER if name.parse() == Ok(NODE_ID) => Ok(Self::Node(Level::Node)),
            BROKER => Err(invalid_request(format!(
                "there is one broker, {NODE_ID}, and no {}",
                quoted(name.as_bytes())
            ))),
            _ => Err(invalid_request(format!(
                "resources of type {kind} have no settings on this broker"
            ))),
        }
    }

    /// What permissions are checked on, and the source of the values that are set on the entity itself.
    fn scope(self) -> (Resource<'a>, Source) {
        match self {
            Self::Topic(name) => (Resource::Topic(name), Source::Topic),
            Self::Group(id) => (Resource::Group(id.as_bytes()), Source::Group),
            Self::Node(Level::Node) => (Resource::Cluster, Source::Node),
            Self::Node(Level::Cluster) => (Resource::Cluster, Source::Cluster),
        }
    }

    fn settings<F: Fs>(self, caller: &Caller<'_, F>) -> Result<Vec<Setting>, RequestError> {
        match self {
            Self::Topic(name) => caller.topic_settings(name),
            Self::Group(id) => caller.group_settings(id),
            Self::Node(level) => broker_settings(level, caller),
        }
    }

    fn alter<F: Fs>(
        self,
        configs: Vec<(&str, &str)>,
        validate_only: bool,
        caller: &mut Caller<'_, F>,
    ) -> Result<(), RequestError> {
        match self {
            Self::Topic(topic) if validate_only => caller.check_alter(topic, &configs),
            Self::Topic(topic) => caller.execute(&Ask::Alter { topic, configs }).map(drop),
            Self::Group(id) => caller.alter_group_configs(id, &configs, validate_only),
            // Kafka answers INVALID_REQUEST for a bad broker setting.
            Self::Node(level) => caller
                .alter_defaults(level, &configs, validate_only)
                .map_err(|error| match error.code {
                    Code::Api(Word::InvalidConfig) => invalid_request(error.message),
                    _ => error,
                }),
        }
    }
}

fn broker_settings<F: Fs>(
    level: Level,
    caller: &Caller<'_, F>,
) -> Result<Vec<Setting>, RequestError> {
    let mut settings = caller.broker_settings()?;
    if level == Level::Cluster {
        for setting in &mut settings {
            setting
                .values
                .retain(|(.., source)| *source != Source::Node);
        }
    }
    let fixed = [
        ("broker.id", Type::Int, NODE_ID.to_string()),
        ("default.replication.factor", Type::Int, "1".to_owned()),
        (
            "log.dirs",
            Type::List,
            caller.settings().data_dir.display().to_string(),
        ),
        ("node.id", Type::Int, NODE_ID.to_string()),
    ];
    settings.extend(fixed.map(|(name, kind, value)| Setting {
        name,
        kind,
        is_read_only: true,
        values: vec![(name, value, Source::BuiltIn)],
    }));
    Ok(settings)
}

/// The value in force and its source.
fn in_force(setting: &Setting) -> (&str, Source) {
    setting
        .values
        .first()
        .map_or(("", Source::BuiltIn), |(_, value, source)| (value, *source))
}

/// A setting as `CreateTopics` shows it.
pub(super) fn created(setting: &Setting) -> CreatableTopicConfigs<'_> {
    let (value, source) = in_force(setting);
    CreatableTopicConfigs {
        name: setting.name,
        value: Some(value),
        read_only: setting.is_read_only,
        config_source: source as i8,
        is_sensitive: false,
    }
}

fn described(setting: &Setting, with_synonyms: bool) -> DescribedConfig<'_> {
    let (value, source) = in_force(setting);
    let synonyms = setting.values.iter().filter(|_| with_synonyms);
    let synonyms = synonyms.map(|(name, value, source)| ConfigSynonym {
        name,
        value: Some(value),
        source: *source as i8,
    });
    DescribedConfig {
        name: setting.name,
        value: Some(value),
        read_only: setting.is_read_only,
        config_source: source as i8,
        is_sensitive: false,
        synonyms: synonyms.collect(),
        config_type: setting.kind as i8,
        documentation: None,
    }
}

pub(super) fn describe_configs<F: Fs>(
    request: &DescribeConfigsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let resources = once(&request.resources, |resource| {
        (resource.resource_type, resource.resource_name)
    });
    let items = resources.iter().map(|resource| {
        let keys = resource
            .configuration_keys
            .iter()
            .flatten()
            .map(|key| (*key).to_owned());
        (
            resource.resource_type,
            resource.resource_name.to_owned(),
            keys.collect::<HashSet<_>>(),
        )
    });
    let with_synonyms = request.include_synonyms;
    context.list_each(
        DescribeConfigsResponse::default(),
        items,
        move |(kind, name, keys), context, out| {
            work::charge(8 * work::CALL);
            let found = Entity::new(kind, &name)
                .and_then(|entity| requested_settings(entity, &keys, &context.caller));
            let error = found.as_ref().err();
            let result = DescribeConfigsResult {
                error_code: error.map_or(ErrorCode::NONE, code_of),
                error_message: error.map(|error| &*error.message),
                resource_type: kind,
                resource_name: &name,
                configs: found
                    .iter()
                    .flatten()
                    .map(|setting| described(setting, with_synonyms))
                    .collect(),
            };
            encode_element::<DescribeConfigsResponse<'_>>(&result, context.call.version, out);
        },
    )
}

/// No keys ask for all settings.
fn requested_settings<F: Fs>(
    entity: Entity<'_>,
    keys: &HashSet<String>,
    caller: &Caller<'_, F>,
) -> Result<Vec<Setting>, RequestError> {
    let mut settings = entity.settings(caller)?;
    settings.retain(|setting| keys.is_empty() || keys.contains(setting.name));
    if matches!(entity, Entity::Node(Level::Cluster)) {
        // The default entity has only what is set on it.
        settings.retain_mut(|setting| {
            setting.values.truncate(1);
            in_force(setting).1 == Source::Cluster
        });
    }
    Ok(settings)
}

pub(super) fn list_resources<F: Fs>(
    request: &ListConfigResourcesRequest,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let types = match &request.resource_types[..] {
        _ if context.call.version == 0 => &[CLIENT_METRICS][..],
        [] => &[GROUP, BROKER, TOPIC],
        types => types,
    };
    let found = resources(types, &context.caller);
    let resources = found.iter().flatten().map(|(kind, name)| ConfigResource {
        resource_name: name,
        resource_type: *kind,
    });
    context.answer(&ListConfigResourcesResponse {
        error_code: found.as_ref().err().copied().unwrap_or_default(),
        config_resources: resources.collect(),
        ..ListConfigResourcesResponse::default()
    })
}

fn resources<F: Fs>(types: &[i8], caller: &Caller<'_, F>) -> Result<Vec<(i8, String)>, ErrorCode> {
    caller
        .check(Operation::DescribeConfigs, Resource::Cluster)
        .map_err(|error| code_of(&error))?;
    let mut found = Vec::new();
    for &kind in once(types, |kind| *kind) {
        match kind {
            TOPIC => found.extend(
                caller
                    .topic_sizes()
                    .map(|(name, _)| (kind, name.to_owned())),
            ),
            BROKER => found.push((kind, NODE_ID.to_string())),
            GROUP => found.extend(caller.configured_groups().map(|id| (kind, id.to_owned()))),
            BROKER_LOGGER | CLIENT_METRICS => {}
            _ => return Err(ErrorCode::UNSUPPORTED_VERSION),
        }
    }
    Ok(found)
}

/// The type and name of a resource, and the result of altering it.
type Altered = ((i8, String), Result<(), Refused>);

pub(super) fn alter_configs<F: Fs>(
    request: &AlterConfigsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if context.has_busy_topic(request.resources.iter().map(|one| one.resource_name)) {
        return Step::Retry(Event::NextTurn);
    }
    let resources = unique(&request.resources, |one| {
        (one.resource_type, one.resource_name)
    });
    let items = resources.into_iter().map(|(resource, once)| {
        let configs = resource
            .configs
            .iter()
            .filter_map(|config| Some((config.name.to_owned(), config.value?.to_owned())));
        (
            resource.resource_type,
            resource.resource_name.to_owned(),
            configs.collect::<Vec<_>>(),
            once,
        )
    });
    let validate_only = request.validate_only;
    context.each(
        items,
        move |(kind, name, configs, once), context| {
            let wanted = |current: &[Setting], own| {
                let mut changes: Changes<'_> = configs
                    .iter()
                    .map(|(name, value)| (name.as_str(), Some(value.clone())))
                    .collect();
                // Overrides that the request does not name are removed.
                for setting in current {
                    if in_force(setting).1 == own
                        && !setting.is_read_only
                        && changes.iter().all(|(name, _)| *name != setting.name)
                    {
                        changes.push((setting.name, None));
                    }
                }
                Ok(changes)
            };
            alter_resource(
                (kind, &name),
                &once,
                validate_only,
                &mut context.caller,
                wanted,
            )
        },
        |results, context| {
            context.answer(&AlterConfigsResponse {
                responses: results.iter().map(altered).collect(),
                ..AlterConfigsResponse::default()
            })
        },
    )
}

pub(super) fn change_configs<F: Fs>(
    request: &IncrementalAlterConfigsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if context.has_busy_topic(request.resources.iter().map(|one| one.resource_name)) {
        return Step::Retry(Event::NextTurn);
    }
    let resources = unique(&request.resources, |one| {
        (one.resource_type, one.resource_name)
    });
    let items = resources.into_iter().map(|(resource, once)| {
        let configs = resource.configs.iter().map(|change| {
            (
                change.name.to_owned(),
                change.config_operation,
                change.value.map(str::to_owned),
            )
        });
        (
            resource.resource_type,
            resource.resource_name.to_owned(),
            configs.collect::<Vec<_>>(),
            once,
        )
    });
    let validate_only = request.validate_only;
    context.each(
        items,
        move |(kind, name, configs, once), context| {
            let configs: Vec<_> = configs
                .iter()
                .map(|(name, operation, value)| ConfigChange {
                    name,
                    config_operation: *operation,
                    value: value.as_deref(),
                })
                .collect();
            let wanted = |current: &[Setting], _| {
                let changes = unique(&configs, |change| change.name).into_iter();
                let changes = changes.map(|(change, once)| match once {
                    Ok(()) => Ok((change.name, new_value(change, current)?)),
                    Err(_) => Err(invalid_request(format!(
                        "{} is given twice; give it once",
                        quoted(change.name.as_bytes())
                    ))),
                });
                changes.collect()
            };
            alter_resource(
                (kind, &name),
                &once,
                validate_only,
                &mut context.caller,
                wanted,
            )
        },
        |results, context| {
            context.answer(&IncrementalAlterConfigsResponse {
                responses: results.iter().map(altered).collect(),
                ..IncrementalAlterConfigsResponse::default()
            })
        },
    )
}

/// Applies the changes that `wanted` derives from the current settings and the entity's own source, unless `once` refuses a repeated resource.
fn alter_resource<'a, F: Fs>(
    (kind, name): (i8, &str),
    once: &Result<(), Refused>,
    validate_only: bool,
    caller: &mut Caller<'_, F>,
    wanted: impl FnOnce(&[Setting], Source) -> Result<Changes<'a>, RequestError>,
) -> Altered {
    let apply = || {
        let entity = Entity::new(kind, name)?;
        let (resource, own) = entity.scope();
        caller.check(Operation::AlterConfigs, resource)?;
        let changes = wanted(&entity.settings(caller)?, own)?;
        if changes.is_empty() {
            return Ok(());
        }
        let configs = changes
            .iter()
            .map(|(name, value)| (*name, value.as_deref().unwrap_or(DEFAULT)));
        entity.alter(configs.collect(), validate_only, caller)
    };
    let result = once
        .clone()
        .and_then(|()| apply().map_err(|error| refused(&error)));
    ((kind, name.to_owned()), result)
}

/// The value of a setting after an incremental change.
fn new_value(
    change: &ConfigChange<'_>,
    current: &[Setting],
) -> Result<Option<String>, RequestError> {
    let name = quoted(change.name.as_bytes());
    let value = match (change.config_operation, change.value) {
        (DELETE, _) => return Ok(None),
        (SET, Some(value)) => return Ok(Some(value.to_owned())),
        (APPEND | SUBTRACT, Some(value)) => value,
        (_, None) => return Err(invalid_request(format!("{name} needs a value"))),
        (other, _) => {
            return Err(invalid_request(format!(
                "unknown operation {other} on {name}"
            )));
        }
    };
    let list = current
        .iter()
        .find(|setting| setting.name == change.name && setting.kind == Type::List);
    let list = list.ok_or_else(|| {
        RequestError::new(
            Word::InvalidConfig,
            format!("{name} is not a list; set or delete it"),
        )
    })?;
    let mut items: Vec<&str> = in_force(list).0.split_terminator(',').collect();
    let given = value.split_terminator(',').map(str::trim);
    if change.config_operation == APPEND {
        items.extend(given);
    } else {
        let given: HashSet<&str> = given.collect();
        items.retain(|item| !given.contains(item));
    }
    Ok(Some(items.join(",")))
}

fn altered((place, result): &Altered) -> AlterConfigsResult<'_> {
    let error = result.as_ref().err();
    AlterConfigsResult {
        error_code: error.map_or(ErrorCode::NONE, |(code, _)| *code),
        error_message: error.map(|(_, message)| message.as_str()),
        resource_type: place.0,
        resource_name: &place.1,
    }
}

fn invalid_request(message: String) -> RequestError {
    RequestError::new(Word::BadArgument, message)
}
