//! Logs the settings and parameters that the registry accepts without acting on them.

use std::cell::RefCell;

use serde_json::{Map, Value};

use crate::api::quoted;

use super::global_context::is_setting;
use super::state::{Setting, is_blank};

/// Clients choose the names, so this bounds the memory and the log.
const NAMES_MAX: usize = 100;

/// The query parameters that a handler reads.
pub(super) const PARAMETERS: &[&str] = &[
    "defaultToGlobal",
    "deleted",
    "deletedOnly",
    "fetchMaxId",
    "force",
    "format",
    "key",
    "latestOnly",
    "limit",
    "message",
    "normalize",
    "offset",
    "original",
    "permanent",
    "subject",
    "subjectPrefix",
    "unambiguous",
    "value",
    "verbose",
];

/// Each name is logged once. Clients send false or an empty value for features that they do not
/// use, so those are not logged.
#[derive(Debug, Default)]
pub(super) struct Ignored {
    logged: RefCell<Vec<String>>,
}

impl Ignored {
    fn log(&self, kind: &str, name: &str) {
        let what = format!("{kind} '{}'", quoted(name.as_bytes()));
        let mut logged = self.logged.borrow_mut();
        if logged.len() < NAMES_MAX && !logged.contains(&what) {
            log::warn!("the schema registry's {what} has no effect here");
            logged.push(what);
        }
    }

    pub(super) fn log_member(&self, name: &str, value: &Value) {
        if is_setting(name, value) && !is_blank(value) && value.as_bool() != Some(false) {
            self.log("setting", name);
        }
    }

    /// Another registry may have stored members that this one lacks.
    pub(super) fn log_record(&self, setting: Setting, members: &Map<String, Value>) {
        for (name, value) in members {
            if !setting.members().iter().any(|known| known.1 == name) {
                self.log_member(name, value);
            }
        }
    }

    pub(super) fn log_query(&self, query: &[(String, String)]) {
        for (name, value) in query {
            if value.is_empty() || value.eq_ignore_ascii_case("false") {
                continue;
            }
            if !PARAMETERS.contains(&name.as_str()) {
                self.log("parameter", name);
            } else if name == "format" && !["serialized", "resolved"].contains(&value.as_str()) {
                self.log("format", value);
            }
        }
    }
}
