//! The values of one group's configs. They are stored as text.

use std::collections::BTreeMap;

use super::defaults::{Setting, Source};
use super::table::GROUP_TABLE;
use super::value::Value;
use super::{DEFAULT, Overrides, not_allowed, refuse};
use crate::api::{ApiError, quoted};

/// The values that are set for one group, by name.
pub(in crate::broker) type GroupOverrides = BTreeMap<String, String>;

/// The broker's settings that replace built-in defaults, by the name of the group config.
#[derive(Debug, Default)]
pub(in crate::broker) struct GroupDefaults(BTreeMap<&'static str, Value>);

impl GroupDefaults {
    pub(in crate::broker) fn of(broker: &Overrides) -> Self {
        let set = GROUP_TABLE.iter().filter_map(|entry| {
            let value = broker
                .values
                .get(format!("group.{}", entry.name).as_str())?;
            (*value != Value::Number(entry.default)).then(|| (entry.name, value.clone()))
        });
        Self(set.collect())
    }

    /// The value of a number or a boolean for a group with these overrides.
    pub(in crate::broker) fn number(&self, own: &GroupOverrides, name: &str) -> u64 {
        let entry = GROUP_TABLE.iter().find(|entry| entry.name == name);
        debug_assert!(entry.is_some(), "the table lacks {name}");
        let own = own.get(name).and_then(|text| entry?.kind.parse(text));
        match own.as_ref().or(self.0.get(name)) {
            Some(Value::Number(number)) => number.unsigned_abs(),
            _ => entry.map_or(0, |entry| entry.default.unsigned_abs()),
        }
    }

    /// Every config of such a group, as Kafka describes it.
    pub(in crate::broker) fn describe(&self, own: &GroupOverrides) -> Vec<Setting> {
        let settings = GROUP_TABLE.iter().map(|entry| {
            let own = own.get(entry.name).and_then(|text| entry.kind.parse(text));
            let values = [
                (own.as_ref(), Source::Group),
                (self.0.get(entry.name), Source::Startup),
            ];
            Setting::new(entry, false, values)
        });
        settings.collect()
    }
}

/// Sets a config; a value of `default` removes it.
pub(in crate::broker) fn set_group_config(
    own: &mut GroupOverrides,
    name: &str,
    text: &str,
) -> Result<(), ApiError> {
    let Some(entry) = GROUP_TABLE.iter().find(|entry| entry.name == name) else {
        let names: Vec<_> = GROUP_TABLE.iter().map(|entry| entry.name).collect();
        let (name, names) = (quoted(name.as_bytes()), names.join(", "));
        return Err(refuse(format!(
            "unknown group config '{name}'; use one of {names}"
        )));
    };
    if text == DEFAULT
        || text.is_empty() && entry.kind.show(&Value::Number(entry.default)).is_empty()
    {
        own.remove(name);
    } else {
        let value = entry
            .parse(text)
            .ok_or_else(|| not_allowed(entry, name, text))?;
        own.insert(name.to_owned(), entry.kind.show(&value));
    }
    Ok(())
}
