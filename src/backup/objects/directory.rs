//! Objects as files, for example on a NAS.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, openat};
use rustix::process::geteuid;

use super::store::{OBJECT_BYTES_MAX, Object, ObjectStore};
use crate::auth::shell_word;
use crate::backup::files::{at, if_found};
use crate::backup::space::Reserve;
use crate::backup::{activity, now_ms};
use crate::entropy;
use crate::fs::Fs;
use crate::fs::disk::DiskFs;

pub(super) struct Directory {
    /// An absolute path.
    pub(super) root: PathBuf,
    pub(super) reserve: Reserve,
}

impl Directory {
    /// Creates folders up to the root. A missing parent of the root may be a disk that is not mounted.
    fn create_parent(&self, path: &Path) -> io::Result<()> {
        let is_needed = |dir: &&Path| dir.starts_with(&self.root) && !dir.is_dir();
        let Some(dir) = path.parent().filter(is_needed) else {
            return Ok(());
        };
        self.create_parent(dir)?;
        match DirBuilder::new().mode(0o700).create(dir) {
            // The share may have no owners, or refuse to change them.
            Ok(()) => drop(self.give_to_owner(dir)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        DiskFs.sync_dir(&dir.join(".."))
    }

    /// As root, gives a new file or folder to the owner of the store, who could not read it
    /// otherwise. That user can plant links in the store, so this follows none.
    fn give_to_owner(&self, path: &Path) -> io::Result<()> {
        if !geteuid().is_root() {
            return Ok(());
        }
        let mut file = File::open(&self.root)?;
        let store = file.metadata()?;
        if store.uid() == 0 {
            return Ok(());
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        for name in path.strip_prefix(&self.root).map_err(io::Error::other)? {
            file = openat(&file, name, flags, Mode::empty())?.into();
        }
        let found = file.metadata()?;
        if found.is_dir() || found.nlink() == 1 {
            fchown(&file, Some(store.uid()), Some(store.gid()))?;
        }
        file.sync_all()
    }

    /// Adds the path to an error, and the part of the store whose owner may have caused it.
    fn explain(&self, path: &Path, error: io::Error) -> io::Error {
        let (error, user) = (at(path)(error), geteuid().as_raw());
        if error.kind() != ErrorKind::PermissionDenied {
            return error;
        }
        let foreign = path
            .ancestors()
            .take_while(|part| part.starts_with(&self.root))
            .filter_map(|part| Some((part, part.metadata().ok()?.uid())))
            .find(|&(_, owner)| owner != user);
        let Some((part, owner)) = foreign else {
            return error;
        };
        let text = format!(
            "{error}; {} belongs to user {owner}, but this is user {user}. The whole store must \
             belong to the user who runs the backup, so check who that is, and correct other \
             owners with `chown -R`",
            part.display()
        );
        io::Error::new(error.kind(), text)
    }

    fn write(&self, temporary: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
        self.create_parent(temporary)?;
        self.create_parent(path)?;
        self.reserve.check_fit(content.len() as u64, &self.root)?;
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(temporary)?;
        file.write_all(content)?;
        activity::note();
        file.sync_all()?;
        activity::note();
        fs::rename(temporary, path)?;
        let _ = self.give_to_owner(path);
        DiskFs.sync_dir(path.parent().unwrap_or(&self.root))
    }
}

impl ObjectStore for Directory {
    fn arguments(&self) -> String {
        shell_word(self.root.as_os_str().as_encoded_bytes()).into_owned()
    }

    fn time(&self) -> i64 {
        now_ms() / 1000
    }

    fn put(&self, key: &str, content: &[u8]) -> io::Result<()> {
        let mut random = [0; 16];
        entropy::fill(&mut random)?;
        // It is named like a block, so that pruning removes what a killed process leaves.
        let temporary = format!("blocks/{:064x}", u128::from_be_bytes(random));
        let (temporary, path) = (self.root.join(temporary), self.root.join(key));
        let result = self.write(&temporary, &path, content);
        if result.is_err() {
            let _ = fs::remove_file(&temporary);
        }
        result.map_err(|error| self.explain(&path, error))
    }

    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.root.join(key);
        let explain = |error| self.explain(&path, error);
        let mut content = Vec::new();
        let read = |file: File| file.take(OBJECT_BYTES_MAX).read_to_end(&mut content);
        let found = if_found(File::open(&path).and_then(read)).map_err(explain)?;
        activity::note();
        Ok(found.map(|_| content))
    }

    fn delete(&self, key: &str) -> io::Result<()> {
        let path = self.root.join(key);
        let explain = |error| self.explain(&path, error);
        if_found(fs::remove_file(&path)).map_err(explain)?;
        if let Some(folder) = path.parent() {
            // Removes it only if it is empty.
            let _ = fs::remove_dir(folder);
        }
        Ok(())
    }

    fn walk(
        &self,
        folder: &str,
        after: Option<&str>,
        visit: &mut dyn FnMut(Object),
    ) -> io::Result<Vec<String>> {
        let parent = self.root.parent().unwrap_or(&self.root);
        parent.metadata().map_err(at(parent))?;
        let path = self.root.join(folder);
        let explain = |error| self.explain(&path, error);
        let entries = if_found(fs::read_dir(&path)).map_err(explain)?;
        let mut folders = Vec::new();
        for entry in entries.into_iter().flatten() {
            let entry = entry.map_err(explain)?;
            activity::note();
            let name = entry.file_name().to_string_lossy().into_owned();
            if Some(name.as_str()) <= after {
                continue;
            }
            match if_found(entry.path().metadata()).map_err(explain)? {
                Some(found) if found.is_dir() => folders.push(name),
                Some(found) => visit(Object {
                    name,
                    is_empty: found.len() == 0,
                    is_archived: false,
                    stored_at: found.mtime(),
                }),
                None => {}
            }
        }
        Ok(folders)
    }
}
