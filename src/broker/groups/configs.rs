//! Configs of single groups. They are durable, and independent of the group's existence.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::share::{DEAD_LETTER_TOPIC, LOCK_MS};
use crate::api::{ApiError, ConfigSource, ErrorCode, quoted};
use crate::auth::Peer;
use crate::broker::configs::{DEFAULT, Setting, Source, Type};
use crate::broker::registry::check_own_name;
use crate::record::Isolation;

/// The tag of their records.
pub(in crate::broker) const TAG: &str = "config";

/// Groups with configs of their own, at most. Names and values are short, so this bounds their memory.
const GROUPS_MAX: usize = 10_000;

/// Stored beside the configs, but none itself: `<user>@<host>` who set the dead-letter topic of a protected broker. If a client certificate
/// logged the user in, a line feed and its subject follow.
pub(in crate::broker) const DEAD_LETTER_SETTER: &str = "dead-letter-setter";

/// A group config.
#[derive(Debug)]
struct GroupConfig {
    name: &'static str,
    default: &'static str,
    values: Values,
}

/// The valid values of a config.
#[derive(Debug, Clone, Copy)]
enum Values {
    Between(u32, u32),
    Boolean,
    Isolation,
    OffsetReset,
    Topic,
}

const fn config(name: &'static str, default: &'static str, values: Values) -> GroupConfig {
    GroupConfig {
        name,
        default,
        values,
    }
}

const INTERVALS: Values = Values::Between(100, 1_800_000);
const TIMEOUTS: Values = Values::Between(1000, 1_800_000);
const HEARTBEAT_INTERVAL: GroupConfig = config("consumer.heartbeat.interval.ms", "500", INTERVALS);
const SESSION_TIMEOUT: GroupConfig = config("consumer.session.timeout.ms", "45000", TIMEOUTS);
const SHARE_HEARTBEAT_INTERVAL: GroupConfig =
    config("share.heartbeat.interval.ms", "500", INTERVALS);
const SHARE_SESSION_TIMEOUT: GroupConfig = config("share.session.timeout.ms", "45000", TIMEOUTS);
const OFFSET_RESET: GroupConfig = config("share.auto.offset.reset", "latest", Values::OffsetReset);
const DELIVERY_LIMIT: GroupConfig =
    config("share.delivery.count.limit", "5", Values::Between(1, 1000));
const ISOLATION: GroupConfig = config(
    "share.isolation.level",
    "read_uncommitted",
    Values::Isolation,
);
const MAX_LOCKS: GroupConfig = config(
    "share.partition.max.record.locks",
    "2000",
    Values::Between(1, 10_000),
);
const LOCK_DURATION: GroupConfig = config(
    "share.record.lock.duration.ms",
    "30000",
    Values::Between(*LOCK_MS.start(), *LOCK_MS.end()),
);
const RENEW: GroupConfig = config("share.renew.acknowledge.enable", "true", Values::Boolean);

/// All group configs. The assignment intervals have no effect: assignments are never delayed.
const GROUP_CONFIGS: &[GroupConfig] = &[
    config(
        "consumer.assignment.interval.ms",
        "1000",
        Values::Between(0, 15_000),
    ),
    HEARTBEAT_INTERVAL,
    SESSION_TIMEOUT,
    config(DEAD_LETTER_TOPIC, "", Values::Topic),
    config(
        "share.assignment.interval.ms",
        "1000",
        Values::Between(0, 15_000),
    ),
    OFFSET_RESET,
    DELIVERY_LIMIT,
    SHARE_HEARTBEAT_INTERVAL,
    ISOLATION,
    MAX_LOCKS,
    LOCK_DURATION,
    RENEW,
    SHARE_SESSION_TIMEOUT,
];

/// The heartbeat interval and the session timeout of a share group or consumer group.
fn timers(is_share: bool) -> (GroupConfig, GroupConfig) {
    if is_share {
        (SHARE_HEARTBEAT_INTERVAL, SHARE_SESSION_TIMEOUT)
    } else {
        (HEARTBEAT_INTERVAL, SESSION_TIMEOUT)
    }
}

/// The values that are set for one group, by name.
pub(in crate::broker) type GroupOverrides = BTreeMap<String, String>;

impl GroupConfig {
    /// The value in its canonical form.
    fn parse(&self, value: &str) -> Result<String, ApiError> {
        let text = value.trim();
        let as_is = |is_valid: bool| is_valid.then(|| text.to_owned());
        let (canonical, expected) = match self.values {
            Values::Between(min, max) => {
                let number = text
                    .parse::<u32>()
                    .ok()
                    .filter(|number| (min..=max).contains(number));
                (
                    number.map(|number| number.to_string()),
                    format!("a number from {min} to {max}"),
                )
            }
            Values::Boolean => (
                Some(text.to_ascii_lowercase()).filter(|word| word.parse::<bool>().is_ok()),
                "true or false".into(),
            ),
            Values::Isolation => (
                as_is(parse_isolation(text).is_some()),
                "read_committed or read_uncommitted".into(),
            ),
            Values::OffsetReset => (
                as_is(OffsetReset::parse(text).is_some()),
                "earliest, latest or like by_duration:PT1H".into(),
            ),
            Values::Topic => (
                as_is(check_own_name(text.as_bytes()).is_ok()),
                "the name of a topic that is not internal".into(),
            ),
        };
        canonical.ok_or_else(|| {
            invalid(format!(
                "{} must be {expected}, not '{}'",
                self.name,
                quoted(value.as_bytes())
            ))
        })
    }

    /// The value in the first of these that has one: the group's, then the broker's.
    fn get<T: std::str::FromStr + Default>(&self, layers: [&GroupOverrides; 2]) -> T {
        let set = layers.iter().find_map(|layer| layer.get(self.name));
        set.and_then(|value| value.parse().ok())
            .or_else(|| self.default.parse().ok())
            .unwrap_or_default()
    }

    fn millis(&self, layers: [&GroupOverrides; 2]) -> Duration {
        Duration::from_millis(self.get(layers))
    }
}

fn parse_isolation(text: &str) -> Option<Isolation> {
    match text {
        "read_committed" => Some(Isolation::Committed),
        "read_uncommitted" => Some(Isolation::Uncommitted),
        _ => None,
    }
}

/// Where a share group starts in a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::broker) enum OffsetReset {
    Earliest,
    Latest,
    Ago(Duration),
}

impl OffsetReset {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => parse_iso_duration(text.strip_prefix("by_duration:")?).map(Self::Ago),
        }
    }
}

/// Parses ISO 8601's `PnDTnHnMn.nS`, of at most 64 bytes.
fn parse_iso_duration(text: &str) -> Option<Duration> {
    let text = (text.len() <= 64).then(|| text.to_ascii_uppercase())?;
    let mut rest = text
        .strip_prefix('P')
        .filter(|_| !text.ends_with(['P', 'T']))?;
    let mut seconds = 0.0;
    for (unit, factor) in [('D', 86_400.0), ('H', 3600.0), ('M', 60.0), ('S', 1.0)] {
        if unit == 'H' && !rest.is_empty() {
            rest = rest.strip_prefix('T')?;
        }
        if let Some((number, after)) = rest.split_once(unit) {
            let is_plain = number
                .chars()
                .all(|c| c.is_ascii_digit() || c == '.' && unit == 'S');
            seconds += number.parse::<f64>().ok().filter(|_| is_plain)? * factor;
            rest = after;
        }
    }
    Duration::try_from_secs_f64(seconds)
        .ok()
        .filter(|_| rest.is_empty())
}

/// The configs that govern a share group's deliveries. `None` if a config is not set and its default depends on the protocol.
#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct ShareConfig {
    pub(in crate::broker) lock: Duration,
    pub(in crate::broker) may_renew: bool,
    pub(in crate::broker) offset_reset: Option<OffsetReset>,
    pub(in crate::broker) isolation: Option<Isolation>,
    pub(super) delivery_limit: u16,
    pub(super) max_locks: u64,
}

/// The timers of a group's members.
#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct Timing {
    pub(super) heartbeat_interval: Duration,
    pub(super) session_timeout: Duration,
}

/// The configs of all groups.
#[derive(Debug, Default)]
pub(in crate::broker) struct GroupConfigs {
    overrides: BTreeMap<String, GroupOverrides>,
    /// The broker's settings that replace built-in defaults, by the name of the group config.
    defaults: GroupOverrides,
}

impl GroupConfigs {
    /// Takes the broker's setting `group.X` as the default of the group config `X`.
    pub(in crate::broker) fn set_defaults(&mut self, settings: Vec<(&str, String, ConfigSource)>) {
        for (name, value, _) in settings {
            let is_it = |config: &&GroupConfig| name.strip_prefix("group.") == Some(config.name);
            if let Some(config) = GROUP_CONFIGS.iter().find(is_it)
                && value != config.default
            {
                self.defaults.insert(config.name.into(), value);
            }
        }
    }

    fn of(&self, group: &str) -> &GroupOverrides {
        static NONE: GroupOverrides = GroupOverrides::new();
        self.overrides.get(group).unwrap_or(&NONE)
    }

    /// Every config of a group, as Kafka describes it.
    pub(in crate::broker) fn settings(&self, group: &str) -> Vec<Setting> {
        let settings = GROUP_CONFIGS.iter().map(
            |&GroupConfig {
                 name,
                 default,
                 values,
             }| {
                let kind = match values {
                    Values::Between(..) => Type::Int,
                    Values::Boolean => Type::Boolean,
                    _ => Type::String,
                };
                let own = self
                    .of(group)
                    .get(name)
                    .map(|value| (name, value.clone(), Source::Group));
                let of_broker = self.defaults.get(name);
                let values = own
                    .into_iter()
                    .chain(of_broker.map(|value| (name, value.clone(), Source::Startup)))
                    .chain([(name, default.to_owned(), Source::BuiltIn)]);
                Setting {
                    name,
                    kind,
                    is_read_only: false,
                    values: values.collect(),
                }
            },
        );
        settings.collect()
    }

    pub(in crate::broker) fn share(&self, group: &str) -> ShareConfig {
        let overrides = self.of(group);
        let layers = [overrides, &self.defaults];
        ShareConfig {
            lock: LOCK_DURATION.millis(layers),
            may_renew: RENEW.get(layers),
            offset_reset: overrides
                .get(OFFSET_RESET.name)
                .and_then(|value| OffsetReset::parse(value)),
            isolation: overrides
                .get(ISOLATION.name)
                .and_then(|value| parse_isolation(value)),
            delivery_limit: DELIVERY_LIMIT.get(layers),
            max_locks: MAX_LOCKS.get(layers),
        }
    }

    pub(in crate::broker) fn dead_letter_topic(&self, group: &str) -> Option<&str> {
        self.of(group).get(DEAD_LETTER_TOPIC).map(String::as_str)
    }

    pub(in crate::broker) fn dead_letter_setter(&self, group: &str) -> Option<Peer<'_>> {
        let mut lines = self.of(group).get(DEAD_LETTER_SETTER)?.splitn(2, '\n');
        let (user, host) = lines.next()?.rsplit_once('@')?;
        Some(Peer {
            user,
            subject: lines.next(),
            address: host.parse().ok(),
        })
    }

    /// The groups that have overrides.
    pub(in crate::broker) fn groups(&self) -> impl Iterator<Item = &str> {
        self.overrides.keys().map(String::as_str)
    }

    pub(in crate::broker) fn set(&mut self, group: &str, overrides: GroupOverrides) {
        if overrides.is_empty() {
            self.overrides.remove(group);
        } else {
            self.overrides.insert(group.to_owned(), overrides);
        }
    }

    pub(in crate::broker) fn replace_all(&mut self, overrides: BTreeMap<String, GroupOverrides>) {
        self.overrides = overrides;
    }

    /// The group's overrides after the changes; a value of `default` removes an override.
    pub(in crate::broker) fn altered(
        &self,
        group: &str,
        changes: &[(&str, &str)],
    ) -> Result<GroupOverrides, ApiError> {
        let mut overrides = self.of(group).clone();
        if overrides.is_empty() && self.overrides.len() >= GROUPS_MAX {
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
                "" if config.default.is_empty() => overrides.remove(name),
                value => overrides.insert(name.to_owned(), config.parse(value)?),
            };
        }
        for (interval, timeout) in [false, true].map(timers) {
            let layers = [&overrides, &self.defaults];
            let (interval_ms, timeout_ms): (u32, u32) = (interval.get(layers), timeout.get(layers));
            // A default interval is shortened to fit.
            if overrides.contains_key(interval.name) && interval_ms >= timeout_ms {
                return Err(invalid(format!(
                    "{}={interval_ms} must be less than {}={timeout_ms}",
                    interval.name, timeout.name
                )));
            }
        }
        Ok(overrides)
    }

    /// The default interval grows with the broker's `members`, so that together they send about 2,000 heartbeats a second at most.
    pub(super) fn timing(&self, group: &str, is_share: bool, members: usize) -> Timing {
        let (interval, timeout) = timers(is_share);
        let overrides = self.of(group);
        let layers = [overrides, &self.defaults];
        let session_timeout = timeout.millis(layers);
        let heartbeat_interval = match interval.millis(layers) {
            own if overrides.contains_key(interval.name) && own < session_timeout => own,
            interval => {
                let spread = Duration::from_millis(members as u64 / 2);
                interval.max(spread).min(session_timeout / 3)
            }
        };
        Timing {
            heartbeat_interval,
            session_timeout,
        }
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}
