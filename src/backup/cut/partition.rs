//! Cuts one partition as it was at one moment, or up to the end that the broker named.
//!
//! Compaction moves records between files, so a copy made file by file can miss some. All files are therefore opened first, and copied only if
//! no name changed meanwhile. Later renames do not affect open files.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::{CutFile, Pass, Role, Stamp, Topic};
use crate::backup::activity;
use crate::backup::ends::End;
use crate::backup::files::{
    Listing, Source, at, if_found, is_index, kind, list, log_base, version,
};
use crate::storage::names::{APPEND_TIMES, FileKind, PRODUCERS, TXN_INDEX, segment_file};
use crate::storage::recovery::copy::aborts_below;

/// Files that are open at once. The older files of a larger partition are copied in advance, and again if they change.
const OPEN_FILES_MAX: usize = 512;
const ATTEMPTS_MAX: u32 = 3000;
const BACKOFF: Duration = Duration::from_millis(10);

/// Adds the partition whose directory has the name `dir`.
pub(super) fn add(
    pass: &mut Pass<'_>,
    topic: &Topic<'_>,
    dir: &Path,
    end: Option<End>,
) -> io::Result<()> {
    let from = &pass.root.join(dir);
    let found = from.metadata().map_err(at(from))?;
    pass.add_entry(dir, found.clone());
    activity::note();
    let (first_entry, start) = (pass.entries.len(), pass.start);
    // The broker may have rolled since it named the end.
    let is_at_end = |stamp: &Stamp| end.is_none_or(|end| end.base == stamp.last_base);
    let known = pass.target.stamp(dir).filter(is_at_end);
    let mut partition = Partition {
        pass,
        dir,
        from,
        end,
    };
    if let Some(stamp) = known.filter(|stamp| stamp.holds(&found, start))
        && partition.add_growing_files(stamp)?
    {
        pass.unlisted.insert(dir.to_owned());
        pass.stamps.insert(dir.to_owned(), stamp);
        return Ok(());
    }
    for _ in 0..ATTEMPTS_MAX {
        partition.pass.entries.truncate(first_entry);
        if let Some(files) = partition.attempt()? {
            if let Some(stamp) = Stamp::new(&found, &files, start).filter(is_at_end) {
                pass.stamps.insert(dir.to_owned(), stamp);
            }
            return files
                .keys()
                .filter(|name| kind(name) == FileKind::Unknown)
                .try_for_each(|name| pass.add_tree(&dir.join(name)));
        }
        // The log of a new topic with this name may never reach the end of the old one.
        if partition.pass.is_deleted(topic)? {
            return Err(at(from)(io::Error::other("its topic was deleted")));
        }
        thread::sleep(BACKOFF);
    }
    Err(at(from)(io::Error::other(format!(
        "its segments changed during each of {ATTEMPTS_MAX} attempts; raise the topic's segment.bytes, or stop the broker"
    ))))
}

/// The files that must be from the same moment.
#[derive(PartialEq)]
struct Segments {
    files: Listing,
    last_base: i64,
}

impl Segments {
    /// Ignores segments after `last_base`. The indexes of the last segment change with every append, and are rebuilt instead.
    fn of(mut files: Listing, last_base: Option<i64>) -> Self {
        let bases = files.keys().filter_map(log_base);
        let last_base = last_base.or_else(|| bases.max()).unwrap_or(i64::MAX);
        let is_replacing = files
            .keys()
            .any(|name| matches!(kind(name), FileKind::Replace(_)));
        files.retain(|name, _| match kind(name) {
            FileKind::Index(base) | FileKind::TimeIndex(base) => base < last_base,
            FileKind::Leftover => is_replacing && name.as_encoded_bytes().ends_with(b".cleaned"),
            FileKind::Producers | FileKind::AppendTimes | FileKind::Unknown => false,
            _ => {
                let base = name
                    .to_str()
                    .and_then(|name| name.split_once('.')?.0.parse::<i64>().ok());
                base.is_none_or(|base| base <= last_base)
            }
        });
        Self { files, last_base }
    }

    fn are_unchanged_in(&self, later: Listing) -> bool {
        *self == Self::of(later, Some(self.last_base))
    }
}

struct Partition<'a, 'p> {
    pass: &'a mut Pass<'p>,
    /// The name of its directory, and the whole path.
    dir: &'a Path,
    from: &'a Path,
    end: Option<End>,
}

impl Partition<'_, '_> {
    /// Returns false if the partition must be listed after all.
    fn add_growing_files(&mut self, stamp: Stamp) -> io::Result<bool> {
        for name in stamp.growing_files() {
            let Some((name, source)) = if_found(self.open(name.as_os_str()))? else {
                return Ok(false);
            };
            if !self.store(name, &source, stamp.last_base)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the directory's listing if all files were stored.
    fn attempt(&mut self) -> io::Result<Option<Listing>> {
        let last_base = self.end.map(|end| end.base);
        let before = Segments::of(self.list()?, last_base);
        // Every roll replaces these two. They may be older than the last segment, but not newer.
        let mut sources = Vec::new();
        for name in [PRODUCERS, APPEND_TIMES].map(OsStr::new) {
            sources.extend(if_found(self.open(name))?);
        }
        let listing = self.list()?;
        let segments = Segments::of(listing.clone(), last_base);
        let mut pending: Vec<_> = segments.files.keys().collect();
        pending.retain(|name| !self.add_if_stored(name, segments.last_base));
        if pending.len() > OPEN_FILES_MAX {
            for name in pending.iter().take(pending.len() - OPEN_FILES_MAX / 2) {
                if let Some((name, source)) = if_found(self.open(name))? {
                    self.store(name, &source, segments.last_base)?;
                }
            }
            return Ok(None);
        }
        let opened: io::Result<Vec<_>> = pending.iter().map(|name| self.open(name)).collect();
        if !segments.are_unchanged_in(self.list()?) || !before.are_unchanged_in(listing.clone()) {
            return Ok(None);
        }
        sources.extend(opened?);
        for (name, source) in sources {
            if !self.store(name, &source, segments.last_base)? {
                return Ok(None);
            }
        }
        Ok(Some(listing))
    }

    fn list(&self) -> io::Result<Listing> {
        let mut files = list(self.from)?;
        files.retain(|name, _| self.pass.target.needs_indexes() || !is_index(name));
        Ok(files)
    }

    fn open<'n>(&self, name: &'n OsStr) -> io::Result<(&'n OsStr, Source)> {
        Ok((name, Source::open(&self.from.join(name))?))
    }

    /// Adds a file without opening it, if it no longer grows and the target has it.
    fn add_if_stored(&mut self, name: &OsStr, last_base: i64) -> bool {
        let is_growing = ["log", TXN_INDEX]
            .iter()
            .any(|suffix| is_segment_file(name, last_base, suffix));
        let path = self.dir.join(name);
        match self.from.join(name).metadata() {
            Ok(found) if !is_growing && self.pass.target.has(&path, version(&found)) => {
                self.pass.add_entry(&path, found);
                true
            }
            _ => false,
        }
    }

    /// Returns false if the file has shrunk.
    fn store(&mut self, name: &OsStr, source: &Source, last_base: i64) -> io::Result<bool> {
        let role = match kind(name) {
            FileKind::Log(base) if base == last_base => Role::ActiveLog,
            FileKind::Log(_) => Role::SealedLog,
            _ => Role::Other,
        };
        let length = match self.end {
            Some(end) if role == Role::ActiveLog => end.bytes,
            Some(end) if is_segment_file(name, end.base, TXN_INDEX) => {
                let mut index = Vec::new();
                (&source.file)
                    .read_to_end(&mut index)
                    .map_err(at(self.from))?;
                aborts_below(&index, end.offset).len() as u64
            }
            _ => source.metadata.len(),
        };
        let path = &self.dir.join(name);
        self.pass.store(&CutFile {
            path,
            source,
            length,
            role,
        })
    }
}

fn is_segment_file(name: &OsStr, base: i64, suffix: &str) -> bool {
    segment_file(Path::new(""), base, suffix) == name
}
