//! The file `startup-settings`, through which a copy knows what its broker was started with.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::DataDir;
use super::restore::read_json;
use crate::fs::Fs;
use crate::storage::Error;

pub(super) const STARTUP_SETTINGS: &str = "startup-settings";

/// The one stored setting that is a flag of its own.
pub(crate) const TOTAL_BYTES: &str = "--retention-total-bytes";

#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredSettings {
    /// The names and values in force, apart from built-in defaults and the file `defaults`.
    pub(crate) configs: Vec<(String, String)>,
    /// Whether the policy is `--fsync always`.
    pub(crate) syncs_always: bool,
    /// After a restore, the original's values of the settings that delete data, until they are settled.
    pub(crate) inherited: Vec<(String, i64)>,
}

impl StoredSettings {
    /// `None` if no broker has stored its settings yet.
    pub(crate) fn read<F: Fs>(fs: &F, root: &Path) -> Result<Option<Self>, String> {
        let path = root.join(STARTUP_SETTINGS);
        read_json(fs, &path).map_err(|error| {
            format!(
                "{}: {error}; remove the file, and start the broker with the retention settings that it had before",
                path.display()
            )
        })
    }

    /// The settings as arguments of `serve`.
    pub(crate) fn flags(&self) -> Vec<String> {
        self.configs
            .iter()
            .map(|(name, value)| flag(name, value))
            .collect()
    }
}

pub(crate) fn flag(name: &str, value: &str) -> String {
    match name {
        TOTAL_BYTES => format!("{name} {value}"),
        _ => format!("--config {name}={value}"),
    }
}

impl<F: Fs> DataDir<F> {
    pub(crate) fn write_settings(&self, settings: &StoredSettings) -> Result<(), Error> {
        self.write_json(STARTUP_SETTINGS, settings)
    }
}
