//! The settings that a restored broker takes over from its original, so that it deletes nothing that the original would have kept.
//! A start that omits a setting is protected in a similar way.

use super::keys::{self, Key};
use super::table::{NO_CLEANUP, TABLE};
use super::value::Value;
use super::{Config, Overrides, protective_names};
use crate::ordered::SharedSort;
use crate::storage::data_dir::settings::{Omitted, StoredSettings, TOTAL_BYTES, flag};

const POLICY: &str = keys::CLEANUP_POLICY.name();

/// The settings that decide what is deleted.
fn protective() -> Vec<&'static str> {
    let mut names: Vec<_> = protective_names().collect();
    names.order_by_key(|name| *name);
    names.push(TOTAL_BYTES);
    names
}

/// What a broker is started with.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Startup {
    pub(crate) configs: Overrides,
    /// 0 for no limit.
    pub(crate) total_bytes: u64,
}

/// A setting that would delete more than the original's, and is not in force.
#[derive(Debug)]
pub(crate) struct Difference {
    pub(crate) name: &'static str,
    pub(crate) original: String,
    pub(crate) own: String,
    /// Whether the operator gave the own value, which then applies a day after the restore.
    pub(crate) is_explicit: bool,
}

/// A limit that a start has set to a value that deletes more than the one before.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lowered {
    pub(crate) name: &'static str,
    pub(crate) earlier: i64,
    value: i64,
    /// Whether the previous start had the same value.
    pub(crate) is_repeated: bool,
}

impl Lowered {
    /// The earlier value and the new one, as the flag takes them.
    pub(crate) fn values(&self) -> [String; 2] {
        [self.earlier, self.value].map(|value| show(self.name, value))
    }

    /// The earlier value, if this is the total limit; `u64::MAX` for none.
    pub(crate) fn earlier_total(&self) -> Option<u64> {
        (self.name == TOTAL_BYTES).then(|| match self.earlier {
            0 => u64::MAX,
            bytes => bytes.cast_unsigned(),
        })
    }
}

impl Startup {
    /// What the broker that stored these settings had in force. Unknown names are skipped.
    pub(crate) fn from_stored(stored: &StoredSettings) -> Self {
        let mut original = Self::default();
        for (name, value) in &stored.configs {
            if name == TOTAL_BYTES {
                original.total_bytes = value.parse().unwrap_or(0);
            } else if let Ok(known) = Overrides::of_broker([(name.as_str(), value.as_str())]) {
                original.configs.add(known);
            }
        }
        original
    }

    /// Replaces the values that are given, and keeps the others.
    #[cfg(feature = "cli")]
    pub(crate) fn override_with(&mut self, configs: Overrides, total_bytes: Option<u64>) {
        self.configs.add(configs);
        self.total_bytes = total_bytes.unwrap_or(self.total_bytes);
    }

    /// The protective values of the broker that stored these settings.
    pub(crate) fn inheritance(stored: &StoredSettings) -> Vec<(String, i64)> {
        let original = Self::from_stored(stored);
        protective()
            .into_iter()
            .map(|name| (name.to_owned(), original.value(name)))
            .collect()
    }

    /// The settings that kept more at earlier starts, and that this one does not give.
    pub(in crate::broker) fn omitted(&self, stored: &StoredSettings, now_ms: i64) -> Vec<Omitted> {
        let last = Self::from_stored(stored);
        let missing = protective_names().filter(|name| !self.is_explicit(name));
        let omitted = missing.filter_map(|name| {
            let earlier = stored.omitted.iter().find(|it| it.name == name);
            let value = earlier.map_or(last.value(name), |it| it.value);
            deletes_more(name, self.value(name), value).then(|| Omitted {
                name: name.to_owned(),
                value,
                // A clock that was ahead must not stop deletion until that date.
                since_ms: earlier.map_or(now_ms, |it| it.since_ms.min(now_ms)),
            })
        });
        omitted.collect()
    }

    /// The settings of retention that kept more before this start, and that it gives, or that an
    /// earlier start has lowered from the values in `carried`.
    pub(in crate::broker) fn lowered(
        &self,
        stored: &StoredSettings,
        carried: &[(String, i64)],
    ) -> Vec<Lowered> {
        let last = Self::from_stored(stored);
        let names = [POLICY, "retention.bytes", "retention.ms", TOTAL_BYTES].into_iter();
        let lowered = names.filter_map(|name| {
            let carried = carried.iter().find(|it| it.0 == name).map(|it| it.1);
            let omitted = stored.omitted.iter().find(|it| it.name == name);
            let replaced = omitted.map_or(last.value(name), |it| it.value);
            let earlier = carried.or(self.is_explicit(name).then_some(replaced))?;
            let value = self.value(name);
            deletes_more(name, value, earlier).then_some(Lowered {
                name,
                earlier,
                value,
                is_repeated: carried.is_some() && value == last.value(name),
            })
        });
        lowered.collect()
    }

    /// The names and values to store.
    pub(in crate::broker) fn pairs(&self) -> Vec<(String, String)> {
        let total = (self.total_bytes > 0).then(|| (TOTAL_BYTES, self.total_bytes.to_string()));
        let all = self.configs.iter().chain(total);
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Replaces the values that delete more than the `inherited` ones. After the first day, it drops those from `inherited` that the operator
    /// has set, or that the default covers.
    pub(crate) fn protect(
        &mut self,
        inherited: &mut Vec<(String, i64)>,
        is_first_day: bool,
    ) -> Vec<Difference> {
        let mut differences = Vec::new();
        inherited.retain(|(name, original)| {
            let Some(name) = protective().into_iter().find(|known| known == name) else {
                return true;
            };
            let (own, is_explicit) = (self.value(name), self.is_explicit(name));
            if !deletes_more(name, own, *original) || is_explicit && !is_first_day {
                return is_first_day;
            }
            // Between `delete` and `compact`, each removes records that the other keeps.
            let is_conflict = is_explicit && deletes_more(name, *original, own);
            self.set(name, if is_conflict { NO_CLEANUP } else { *original });
            differences.push(Difference {
                name,
                original: show(name, *original),
                own: show(name, own),
                is_explicit,
            });
            true
        });
        let lag = self.configs.in_force().value(Config::MinCompactionLagMs);
        if lag > self.configs.in_force().value(Config::MaxCompactionLagMs) {
            self.set(keys::MAX_COMPACTION_LAG_MS.name(), lag);
        }
        differences
    }

    /// `name` is one of [`protective`].
    fn value(&self, name: &str) -> i64 {
        match TABLE.iter().find(|entry| entry.name == name) {
            Some(entry) => self.configs.in_force().number(Key(entry)),
            None => self.total_bytes.cast_signed(),
        }
    }

    fn is_explicit(&self, name: &str) -> bool {
        name == TOTAL_BYTES && self.total_bytes > 0 || self.configs.values.contains_key(name)
    }

    fn set(&mut self, name: &'static str, value: i64) {
        if name == TOTAL_BYTES {
            self.total_bytes = value.cast_unsigned();
        } else {
            self.configs.values.insert(name, Value::Number(value));
        }
    }
}

impl Overrides {
    /// These broker settings as they were before a start lowered some of them.
    pub(crate) fn before(mut self, lowered: &[Lowered]) -> Self {
        for it in lowered.iter().filter(|it| it.name != TOTAL_BYTES) {
            self.values.insert(it.name, Value::Number(it.earlier));
        }
        self
    }

    /// These broker settings for the purpose of deletion, while omitted ones still keep their data.
    pub(crate) fn with_omitted(mut self, omitted: &[Omitted]) -> Self {
        for name in protective_names() {
            if let Some(setting) = omitted.iter().find(|it| it.name == name) {
                // `compact` would refuse and remove records that the default policy keeps.
                let value = if name == POLICY {
                    NO_CLEANUP
                } else {
                    setting.value
                };
                self.values.entry(name).or_insert(Value::Number(value));
            }
        }
        self
    }
}

/// The flag that restores an omitted setting.
pub(crate) fn omitted_flag(Omitted { name, value, .. }: &Omitted) -> String {
    flag(name, &show(name, *value))
}

/// Whether the value `one` of a setting deletes something that `other` keeps.
fn deletes_more(name: &str, one: i64, other: i64) -> bool {
    match name {
        POLICY => ["delete", "compact"]
            .iter()
            .any(|rule| show(name, one).contains(rule) && !show(name, other).contains(rule)),
        TOTAL_BYTES => one > 0 && (other == 0 || one < other),
        _ => one >= 0 && (other < 0 || one < other),
    }
}

fn show(name: &str, value: i64) -> String {
    let entry = TABLE.iter().find(|entry| entry.name == name);
    entry.map_or_else(
        || value.to_string(),
        |entry| entry.kind.show(&Value::Number(value)),
    )
}
