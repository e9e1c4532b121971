//! The content of the file that marks a copy.

use std::fs;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::files::replace_file;
use crate::storage::data_dir::restore::BACKUP_MARK;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Mark {
    /// When the backup began, in UTC. It is unknown for a restored copy that had no mark.
    pub(super) time: Option<String>,
    pub(super) series: Option<Member>,
    /// Whether the backup found damage.
    #[serde(default)]
    pub(super) is_damaged: bool,
    /// `None` in a restored directory, and in the copies of 0.5.0.
    pub(super) files: Option<Vec<Listed>>,
    /// The names that a restore moves into the data directory after this file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) moved: Vec<String>,
}

/// A file of a copy, by its relative path.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Listed {
    pub(super) path: String,
    pub(super) bytes: u64,
    pub(super) crc32c: u32,
}

/// The place of a copy among those of `--keep`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Member {
    /// The cluster id and the path of the data directory.
    pub(super) source: String,
    pub(super) directory_id: Option<String>,
    /// Orders the copies, whatever the clock showed.
    pub(super) number: u64,
    /// The name that the copy was given. Under another name, it no longer belongs to the series.
    pub(super) name: String,
}

impl Mark {
    /// `None` if the file is missing or invalid.
    pub(super) fn read(copy: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(copy.join(BACKUP_MARK)).ok()?).ok()
    }

    pub(super) fn text(&self) -> io::Result<String> {
        Ok(serde_json::to_string(self)? + "\n")
    }

    /// Replaces the mark of a complete copy.
    pub(super) fn write(&self, copy: &Path) -> io::Result<()> {
        replace_file(copy, BACKUP_MARK, &self.text()?)
    }
}
