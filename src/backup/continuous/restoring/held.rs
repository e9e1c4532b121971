//! The last whole point of a standby, to which it can return without its store.
//!
//! An update may append to the files of that point. Before it changes one in any other way, it
//! moves the file into [`KEPT`], where it stays until the next point is whole and durable.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};

use super::comparison::{Difference, Done, joined_checksum, local_checksum};
use super::replay::create_or_truncate;
use crate::backup::continuous::format::entry::Entry;
use crate::backup::continuous::format::manifest::Manifest;
use crate::backup::continuous::format::point::{EndChanges, Header, Point};
use crate::backup::files::{at, if_found, is_index, tree};
use crate::storage::data_dir::restore::{BACKUP_MARK, FOLLOWED};

pub(crate) const KEPT: &str = "followed.kept";

#[derive(Serialize, Deserialize)]
pub(crate) struct Held {
    /// Names the folder in [`KEPT`], where a kill can leave that of the previous point.
    generation: u64,
    pub(crate) header: Header,
    ends: Option<EndChanges>,
    /// Empty once a takeover has begun to finish the files in place.
    files: BTreeMap<String, HeldFile>,
}

#[derive(Serialize, Deserialize)]
struct HeldFile {
    /// Without its extents.
    entry: Entry,
    checksum: Option<u64>,
}

impl Held {
    /// A point that stands for whatever files the directory has.
    pub(crate) fn new(previous: Option<&Self>, header: &Header, manifest: &Manifest) -> Self {
        Self {
            generation: previous.map_or(0, |held| held.generation + 1),
            header: header.clone(),
            ends: manifest.all_ends(),
            files: BTreeMap::new(),
        }
    }

    pub(crate) fn describe_files(&mut self, manifest: &Manifest, done: &HashMap<String, Done>) {
        for (name, entry) in &manifest.entries {
            let known = done.get(name).map(|done| done.checksum);
            let file = HeldFile {
                entry: entry.with_extents(Vec::new()),
                checksum: known.or_else(|| joined_checksum(&entry.extents)),
            };
            self.files.insert(name.clone(), file);
        }
    }

    /// Describes the files that an interrupted takeover has left, and returns whether there was
    /// one. The next takeover verifies them all.
    pub(crate) fn adopt_files(&mut self, dir: &Path) -> io::Result<bool> {
        if !self.files.is_empty() {
            return Ok(false);
        }
        for (path, found) in tree(dir)? {
            let name = path.to_string_lossy().into_owned();
            let is_own = ["", FOLLOWED, BACKUP_MARK].contains(&name.trim_end_matches(".new"));
            if is_own || path.starts_with(KEPT) || is_index(&path) {
                continue;
            }
            let modified = found
                .modified()?
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            let entry = Entry {
                is_directory: found.is_dir(),
                mode: found.mode(),
                modified_ns: modified.as_nanos().try_into().unwrap_or(0),
                length: found.len(),
                ..Entry::default()
            };
            self.files.insert(
                name,
                HeldFile {
                    entry,
                    checksum: None,
                },
            );
        }
        Ok(true)
    }

    /// Its entries have no extents.
    pub(crate) fn manifest(&self) -> io::Result<Manifest> {
        let mut manifest = Manifest::default();
        manifest.apply(&Point {
            ends: self.ends.clone(),
            ..Point::default()
        })?;
        for (name, file) in &self.files {
            manifest
                .entries
                .insert(name.clone(), Arc::new(file.entry.clone()));
        }
        Ok(manifest)
    }

    pub(crate) fn kept_path(&self, dir: &Path, name: &str) -> PathBuf {
        dir.join(KEPT).join(self.generation.to_string()).join(name)
    }

    /// `None` unless this is a file of the point that has not been moved.
    fn in_place(&self, dir: &Path, name: &str) -> Option<&HeldFile> {
        let file = self.files.get(name)?;
        (!file.entry.is_directory && !self.kept_path(dir, name).exists()).then_some(file)
    }

    /// Whether making a file equal to `entry` would change bytes of the point.
    pub(crate) fn is_overwritten(
        &self,
        dir: &Path,
        name: &str,
        entry: &Entry,
        difference: &Difference,
    ) -> bool {
        let first_change = difference
            .missing
            .first()
            .map_or(entry.length, |(start, _)| *start);
        !difference.is_append
            && self
                .in_place(dir, name)
                .is_some_and(|file| first_change < file.entry.length)
    }

    /// Moves a file into [`KEPT`], if the point needs it.
    pub(crate) fn keep(&self, dir: &Path, name: &str, leaves_copy: bool) -> io::Result<()> {
        let (path, kept) = (dir.join(name), self.kept_path(dir, name));
        if self.in_place(dir, name).is_none() || !path.is_file() {
            return Ok(());
        }
        fs::create_dir_all(kept.parent().unwrap_or(dir)).map_err(at(&kept))?;
        fs::rename(&path, &kept).map_err(at(&path))?;
        if leaves_copy {
            fs::copy(&kept, &path).map_err(at(&path))?;
        }
        Ok(())
    }

    /// Keeps the files that a later point lacks.
    pub(crate) fn keep_removed(&self, dir: &Path, later: &Manifest) -> io::Result<()> {
        for (name, file) in &self.files {
            let is_removed = later
                .entries
                .get(name)
                .is_none_or(|entry| entry.is_directory);
            if is_removed && !file.entry.is_directory {
                self.keep(dir, name, false)?;
            }
        }
        Ok(())
    }

    /// Whether `done` describes the log as it is in the point.
    pub(crate) fn agrees_with(&self, dir: &Path, name: &str, done: &Done) -> bool {
        let is_same = |file: &HeldFile| {
            file.entry.length == done.bytes && file.checksum == Some(done.checksum)
        };
        self.in_place(dir, name).is_some_and(is_same) && done.has_files(&dir.join(name))
    }

    /// Moves the kept files back, and undoes appends. Returns the files that still differ from the
    /// point. Logs that are done are not read.
    pub(crate) fn put_back(
        &self,
        dir: &Path,
        done: &HashMap<String, Done>,
    ) -> io::Result<Vec<String>> {
        let mut damaged = Vec::new();
        for (name, HeldFile { entry, checksum }) in &self.files {
            let (path, kept) = (dir.join(name), self.kept_path(dir, name));
            if kept.is_file() {
                fs::rename(kept, &path).map_err(at(&path))?;
            }
            create_or_truncate(&path, entry)?;
            if entry.is_directory || done.contains_key(name) {
                continue;
            }
            let file = File::open(&path).map_err(at(&path))?;
            let found = local_checksum(Some(&file), 0..entry.length);
            if found.is_none() || checksum.is_some() && found != *checksum {
                damaged.push(name.clone());
            }
        }
        Ok(damaged)
    }
}

pub(crate) fn kept_bytes(dir: &Path) -> io::Result<u64> {
    let files = tree(&dir.join(KEPT))?;
    Ok(files.iter().map(|(_, found)| found.blocks() * 512).sum())
}

pub(crate) fn remove_kept(dir: &Path) -> io::Result<()> {
    let path = dir.join(KEPT);
    if_found(fs::remove_dir_all(&path))
        .map(drop)
        .map_err(at(&path))
}
