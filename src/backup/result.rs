//! Leaves the result of a backup in the data directory, where the broker finds it for its warnings and metrics.

use std::io;
use std::path::Path;

use super::files::replace_file;
use crate::fs::disk::DiskFs;
use crate::storage::data_dir::last_backup::{Kind, LastBackup};
use crate::storage::data_dir::lineage::DIRECTORY_ID;
use crate::storage::data_dir::restore::BACKUP_MARK;

/// Without `good_ms`, the recorded time stays. A copy is left unchanged, and so is the directory of a broker too old to show results.
pub(crate) fn record(root: &Path, kind: Kind, mut result: LastBackup) -> io::Result<()> {
    let is_copy = root.join(BACKUP_MARK).exists() && !root.join("LOCK").exists();
    if is_copy || !root.join(DIRECTORY_ID).exists() {
        return Ok(());
    }
    result.good_ms = result
        .good_ms
        .or_else(|| LastBackup::read(&DiskFs, root, kind).good_ms);
    let text = serde_json::to_string(&result)? + "\n";
    // A continuous backup soon records another result.
    replace_file(root, kind.file_name(), &text, kind == Kind::Single)
}
