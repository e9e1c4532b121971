//! Making the data directory, with those above it.

#![forbid(unsafe_code)]

use std::io;
use std::path::Path;

use crate::fs::Fs;
use crate::storage::Error;

/// Makes a directory where it is missing, and those above it, whose names are then durable.
pub(crate) fn create_with_parents<F: Fs>(fs: &F, dir: &Path) -> Result<(), Error> {
    match fs.create_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            let parent = parent.ok_or_else(|| Error::io("creation", dir)(e))?;
            create_with_parents(fs, parent)?;
            sync_parent_of(fs, parent)?;
            fs.create_dir(dir).map_err(Error::io("creation", dir))
        }
        Err(e) if e.kind() == io::ErrorKind::NotADirectory => {
            // What is in the way stands above it.
            let mut above = dir.ancestors().skip(1);
            let file = above.find(|path| fs.exists(path).is_ok_and(|exists| exists));
            let error = io::Error::new(e.kind(), "it is not a directory");
            Err(Error::io("opening", file.unwrap_or(dir))(error))
        }
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(Error::io("creation", dir)(e)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Makes the name of a new directory durable.
pub(super) fn sync_parent_of<F: Fs>(fs: &F, dir: &Path) -> Result<(), Error> {
    let parent = match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Ok(()),
    };
    match fs.sync_dir(parent) {
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
            log::warn!(
                "{} cannot be synced ({e}), so a power cut now may lose the new {}",
                parent.display(),
                dir.display()
            );
            Ok(())
        }
        result => result.map_err(Error::io("fsync", parent)),
    }
}
