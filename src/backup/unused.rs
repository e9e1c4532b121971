//! A data directory on which a broker has run, but which holds nothing of any user.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::files::{at, if_found, list};
use super::partial;
use crate::storage::data_dir::TOPICS;
use crate::storage::data_dir::root_files::InRestore;

/// Empties the directory if it is unused, and returns whether it did. Fails if a broker runs there.
///
/// An interruption leaves fewer of the same files, so the next start continues.
pub(super) fn clear(dir: &Path) -> io::Result<bool> {
    if removable_files(dir)?.is_none() {
        return Ok(false);
    }
    // On some file systems, only one of the broker's two locks works.
    let _locks = (
        partial::lock(dir)?,
        if_found(partial::lock(&dir.join("LOCK")))?,
    );
    let Some(files) = removable_files(dir)? else {
        return Ok(false);
    };
    if_found(fs::remove_dir(dir.join(TOPICS))).map_err(at(dir))?;
    for path in files {
        fs::remove_file(&path).map_err(at(&path))?;
    }
    Ok(true)
}

/// `None` if the directory holds anything that an unused broker does not write.
fn removable_files(dir: &Path) -> io::Result<Option<Vec<PathBuf>>> {
    let mut files = Vec::new();
    for name in list(dir)?.keys() {
        let path = dir.join(name);
        let found = path.symlink_metadata().map_err(at(&path))?;
        match InRestore::of(name) {
            InRestore::Ignored => {}
            InRestore::Removable if name != TOPICS && found.is_file() => files.push(path),
            InRestore::Removable if name == TOPICS && found.is_dir() && list(&path)?.is_empty() => {
            }
            _ => return Ok(None),
        }
    }
    Ok((!partial::is_secured(dir)).then_some(files))
}
