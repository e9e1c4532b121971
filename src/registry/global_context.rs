//! The settings of the context `:.__GLOBAL:`, which are the last fallback of every subject.
//!
//! Releases up to 0.6.0 stored them without applying them. An upgrade must not freeze a registry or
//! relax its checks, so a member applies only if its record lists it under [`APPLIED`].

use serde_json::{Map, Value, json};

use super::state::{Setting, State};

pub(super) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";

const APPLIED: &str = "appliedGlobally";

/// Whether a member of a record is a setting, and not bookkeeping.
pub(super) fn is_setting(name: &str, value: &Value) -> bool {
    !value.is_null() && !["subject", "offset", "ts", APPLIED].contains(&name)
}

fn is_applied(members: &Map<String, Value>, name: &str) -> bool {
    let names = members.get(APPLIED).and_then(Value::as_array);
    names.is_some_and(|names| names.iter().any(|applied| applied == name))
}

pub(super) fn mark_applied(members: &mut Map<String, Value>, name: &str) {
    let names: Vec<_> = members
        .keys()
        .filter(|other| *other == name || is_applied(members, other))
        .collect();
    let names = json!(names);
    members.insert(APPLIED.to_owned(), names);
}

impl State {
    fn global_record(&self, setting: Setting) -> Option<&Map<String, Value>> {
        self.settings.get(&(setting, GLOBAL_CONTEXT.to_owned()))
    }

    pub(super) fn global_fallback(&self, setting: Setting, name: &str) -> Option<&Value> {
        let members = self.global_record(setting)?;
        members.get(name).filter(|_| is_applied(members, name))
    }

    /// Names the settings that are stored, but not applied.
    pub(super) fn global_context_warning(&self) -> Option<String> {
        let mut requests = Vec::new();
        for (setting, route) in [(Setting::Config, "config"), (Setting::Mode, "mode")] {
            let Some(members) = self.global_record(setting) else {
                continue;
            };
            for (name, stored_name, _) in setting.members() {
                let is_set = members.get(*stored_name).is_some_and(|it| !it.is_null());
                if is_set && !is_applied(members, stored_name) {
                    requests.push(format!("{name} in /{route}/{GLOBAL_CONTEXT}"));
                }
            }
        }
        (!requests.is_empty()).then(|| {
            format!(
                "schema registry settings from an earlier release or another registry have no \
                 effect: {}. PUT them again to apply them, or DELETE them",
                requests.join(", ")
            )
        })
    }
}
