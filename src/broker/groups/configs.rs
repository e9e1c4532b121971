//! Configs of single groups. They are durable, and independent of the group's existence.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::{ApiError, ErrorCode, quoted};
use crate::broker::configs::{DEFAULT, Setting, Source, Type};

/// The tag of their records.
pub(in crate::broker) const TAG: &str = "config";

/// Groups with configs of their own, at most. Names and values are short, so this bounds their memory.
const GROUPS_MAX: usize = 10_000;

/// A group config.
#[derive(Debug)]
struct GroupConfig {
    name: &'static str,
    default: &'static str,
    range: (u32, u32),
}

const HEARTBEAT_INTERVAL: GroupConfig = GroupConfig {
    name: "consumer.heartbeat.interval.ms",
    default: "500",
    range: (100, 1_800_000),
};
const SESSION_TIMEOUT: GroupConfig = GroupConfig {
    name: "consumer.session.timeout.ms",
    default: "45000",
    range: (1000, 1_800_000),
};
/// Has no effect: assignments are never delayed.
const ASSIGNMENT_INTERVAL: GroupConfig = GroupConfig {
    name: "consumer.assignment.interval.ms",
    default: "1000",
    range: (0, 15_000),
};

/// All group configs.
const GROUP_CONFIGS: &[GroupConfig] = &[ASSIGNMENT_INTERVAL, HEARTBEAT_INTERVAL, SESSION_TIMEOUT];

/// The values that are set for one group, by name.
pub(in crate::broker) type GroupOverrides = BTreeMap<String, String>;

impl GroupConfig {
    /// The value in its canonical form.
    fn parse(&self, value: &str) -> Result<String, ApiError> {
        let (min, max) = self.range;
        match value.trim().parse::<u32>() {
            Ok(number) if (min..=max).contains(&number) => Ok(number.to_string()),
            _ => Err(invalid(format!(
                "{} must be a number from {min} to {max}, not '{}'",
                self.name,
                quoted(value.as_bytes())
            ))),
        }
    }

    fn millis(&self, overrides: &GroupOverrides) -> Duration {
        let value = overrides
            .get(self.name)
            .map_or(self.default, String::as_str);
        Duration::from_millis(value.parse().unwrap_or(self.range.1.into()))
    }
}

/// The timers of a group's members.
#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct Timing {
    pub(super) heartbeat_interval: Duration,
    pub(super) session_timeout: Duration,
}

/// The configs of all groups.
#[derive(Debug, Default)]
pub(in crate::broker) struct GroupConfigs(BTreeMap<String, GroupOverrides>);

impl GroupConfigs {
    fn of(&self, group: &str) -> &GroupOverrides {
        static NONE: GroupOverrides = GroupOverrides::new();
        self.0.get(group).unwrap_or(&NONE)
    }

    /// Every config of a group, as Kafka describes it.
    pub(in crate::broker) fn settings(&self, group: &str) -> Vec<Setting> {
        let settings = GROUP_CONFIGS
            .iter()
            .map(|&GroupConfig { name, default, .. }| {
                let own = self
                    .of(group)
                    .get(name)
                    .map(|value| (name, value.clone(), Source::Group));
                let values = own
                    .into_iter()
                    .chain([(name, default.to_owned(), Source::BuiltIn)]);
                Setting {
                    name,
                    kind: Type::Int,
                    is_read_only: false,
                    values: values.collect(),
                }
            });
        settings.collect()
    }

    /// The groups that have overrides.
    pub(in crate::broker) fn groups(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(in crate::broker) fn set(&mut self, group: &str, overrides: GroupOverrides) {
        if overrides.is_empty() {
            self.0.remove(group);
        } else {
            self.0.insert(group.to_owned(), overrides);
        }
    }

    /// The group's overrides after the changes; a value of `default` removes an override.
    pub(in crate::broker) fn altered(
        &self,
        group: &str,
        changes: &[(&str, &str)],
    ) -> Result<GroupOverrides, ApiError> {
        let mut overrides = self.of(group).clone();
        if overrides.is_empty() && self.0.len() >= GROUPS_MAX {
            return Err(invalid(format!(
                "{GROUPS_MAX} groups have configs already; delete those of unused groups"
            )));
        }
        for &(name, value) in changes {
            let Some(config) = GROUP_CONFIGS.iter().find(|config| config.name == name) else {
                let names: Vec<_> = GROUP_CONFIGS.iter().map(|config| config.name).collect();
                return Err(invalid(format!(
                    "unknown group config '{}'; use one of {}",
                    quoted(name.as_bytes()),
                    names.join(", ")
                )));
            };
            match value {
                DEFAULT => overrides.remove(name),
                value => overrides.insert(name.to_owned(), config.parse(value)?),
            };
        }
        let (interval, timeout) = (
            HEARTBEAT_INTERVAL.millis(&overrides),
            SESSION_TIMEOUT.millis(&overrides),
        );
        if interval >= timeout {
            return Err(invalid(format!(
                "{}={} must be less than {}={}",
                HEARTBEAT_INTERVAL.name,
                interval.as_millis(),
                SESSION_TIMEOUT.name,
                timeout.as_millis()
            )));
        }
        Ok(overrides)
    }

    /// The default interval grows with the broker's `members`, so that together they send about 2,000 heartbeats a second at most.
    pub(super) fn timing(&self, group: &str, members: usize) -> Timing {
        let overrides = self.of(group);
        let session_timeout = SESSION_TIMEOUT.millis(overrides);
        let mut heartbeat_interval = HEARTBEAT_INTERVAL.millis(overrides);
        if !overrides.contains_key(HEARTBEAT_INTERVAL.name) {
            let spread = Duration::from_millis(members as u64 / 2);
            heartbeat_interval = heartbeat_interval.max(spread).min(session_timeout / 3);
        }
        Timing {
            heartbeat_interval,
            session_timeout,
        }
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}
