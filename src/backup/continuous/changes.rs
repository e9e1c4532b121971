//! Turns a cut into a point: finds what the copy lacks, and uploads the blocks for it.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use indicatif::ProgressBar;

use super::blocks::{BLOCK_BYTES, Block, Uploader, to_usize, total_bytes};
use super::capture::{self, Captured, Files, kind};
use super::identity::leader_epoch;
use super::point::{Change, EndChanges, LogEnd, Point};
use super::scan::Scan;
use super::{parallel, progress};
use crate::backup::cut::{Cut, Entry};
use crate::backup::ends::Ends;
use crate::backup::files::{Version, at, version_at};
use crate::storage::data_dir::{JOURNAL, partition_dir_name};
use crate::storage::names::FileKind;

/// Each holds a block and its compressed form.
const UPLOAD_THREADS: usize = 3;

/// More loose bytes go into blocks, which a restore skips once later points have replaced them.
const INLINE_BYTES_MAX: u64 = BLOCK_BYTES / 8;

/// What a copy holds as of its latest point.
#[derive(Default)]
pub(super) struct Contents {
    entries: HashMap<PathBuf, Stored>,
    ends: HashMap<String, LogEnd>,
}

#[derive(Default, Clone, Copy, PartialEq)]
struct Stored {
    /// That of the file's [`Scan`]; `None` for a directory.
    generation: Option<u64>,
    length: u64,
    whole_blocks: usize,
    mode: u32,
}

impl Contents {
    /// What the copy holds of this content of a file.
    fn prefix(&self, path: &Path, scan: &Scan) -> Option<&Stored> {
        let stored = self.entries.get(path);
        stored.filter(|stored| stored.generation == Some(scan.generation))
    }

    fn update_ends(&mut self, ends: &Ends) -> EndChanges {
        let mut earlier = std::mem::take(&mut self.ends);
        let mut changed = Vec::new();
        for (topic, named) in &ends.topics {
            for (&number, end) in &named.partitions {
                let name = partition_dir_name(topic, number);
                let end = (end.log_start, end.offset, end.base, end.bytes);
                if earlier.remove(&name) != Some(end) {
                    changed.push((name.clone(), end));
                }
                self.ends.insert(name, end);
            }
        }
        let mut removed: Vec<_> = earlier.into_keys().collect();
        removed.sort();
        let whole = ends.whole.iter().cloned().collect();
        EndChanges {
            removed,
            changed,
            whole,
        }
    }
}

/// Ranges of files that are stored one after another.
type Parts<'a> = Vec<(&'a Captured, Range<u64>)>;

fn size(parts: &Parts<'_>) -> u64 {
    parts.iter().map(|(_, range)| range.end - range.start).sum()
}

/// `None` if a file no longer has its part.
fn read(parts: &Parts<'_>) -> io::Result<Option<Vec<u8>>> {
    let mut content = Vec::with_capacity(to_usize(size(parts)));
    for (file, range) in parts {
        if !file.read(range.start, range.end - range.start, &mut content)? {
            return Ok(None);
        }
    }
    Ok(Some(content))
}

fn split_into_blocks(parts: Parts<'_>) -> Vec<Parts<'_>> {
    let (mut blocks, mut block, mut room) = (Vec::new(), Vec::new(), BLOCK_BYTES);
    for (file, mut range) in parts {
        while !range.is_empty() {
            let bytes = room.min(range.end - range.start);
            block.push((file, range.start..range.start + bytes));
            range.start += bytes;
            room -= bytes;
            if room == 0 {
                blocks.push(std::mem::take(&mut block));
                room = BLOCK_BYTES;
            }
        }
    }
    if !block.is_empty() {
        blocks.push(block);
    }
    blocks
}

/// One attempt to store a cut.
struct Round<'a> {
    cut: Cut,
    files: Files,
    leader_epoch: i32,
    contents: &'a Contents,
    uploader: &'a Uploader,
}

impl Round<'_> {
    /// Only point 0 shows its progress.
    fn progress(&self, action: &str, total: u64) -> ProgressBar {
        if self.contents.entries.is_empty() {
            progress::bytes(action, total)
        } else {
            ProgressBar::hidden()
        }
    }

    fn upload(&self, blocks: &[Parts<'_>]) -> io::Result<Vec<Option<Block>>> {
        let bar = self.progress("uploading", blocks.iter().map(size).sum());
        parallel::map(blocks, UPLOAD_THREADS, |parts| {
            let block = read(parts)?.map(|content| self.uploader.put(content));
            bar.inc(size(parts));
            block.transpose()
        })
    }
}

/// Follows the files of a data directory across points and copies.
pub(super) struct Tracker {
    root: PathBuf,
    scans: HashMap<PathBuf, Scan>,
    generation: u64,
    /// The journal when this process began. If it has changed, a broker has replayed it, and the segments have all its records.
    first_journal: [Option<Version>; 2],
    /// A topic or partition that the broker named as offline, and the leader epoch of that time.
    offline: Option<(String, i32)>,
    /// Logs that have vanished from the middle of a partition.
    lost: Vec<String>,
}

fn journal_versions(root: &Path) -> [Option<Version>; 2] {
    JOURNAL.map(|name| version_at(&root.join(name)))
}

impl Tracker {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            scans: HashMap::new(),
            generation: 0,
            first_journal: journal_versions(root),
            offline: None,
            lost: Vec::new(),
        }
    }

    /// Has the files read again whose blocks are no longer in the store.
    pub(super) fn forget_missing(&mut self, uploader: &Uploader) {
        self.scans
            .retain(|_, scan| scan.blocks.iter().all(|block| uploader.has(block)));
    }

    /// Names a damaged or offline part of the latest cut.
    pub(super) fn damage(&self) -> Option<String> {
        let damaged = self
            .scans
            .iter()
            .filter(|(_, scan)| scan.checked.is_damaged);
        match (damaged.map(|(path, _)| path).min(), &self.offline) {
            (Some(path), _) => Some(format!("{} is damaged", path.display())),
            (None, Some((name, _))) => {
                Some(format!("{} is offline", name.trim_start_matches("./")))
            }
            (None, None) => self.lost.first().map(|path| format!("{path} is missing")),
        }
    }

    /// Returns the point that follows `contents`, and the contents after it. Of the header, it sets the time and size.
    ///
    /// `None` if a file was deleted or replaced before it was read. The next call keeps the work for all other files.
    pub(super) fn next_point(
        &mut self,
        contents: &Contents,
        uploader: &Uploader,
        epoch: i32,
    ) -> io::Result<Option<(Point, Contents)>> {
        let is_stored = |path: &Path, version, length| {
            self.scans.get(path).is_some_and(|scan| {
                let in_copy = contents.prefix(path, scan).map(|stored| stored.length);
                (scan.version, scan.length) == (version, length)
                    && in_copy.unwrap_or_else(|| total_bytes(&scan.blocks)) == length
            })
        };
        let needs_journal = self.first_journal == journal_versions(&self.root);
        let (cut, files) = capture::take(&self.root, needs_journal, &is_stored)?;
        self.offline = match &cut.ends {
            Some(ends) => ends.whole.iter().next().map(|name| (name.clone(), epoch)),
            None => self.offline.take().filter(|&(_, then)| then == epoch),
        };
        let round = Round {
            cut,
            files,
            leader_epoch: epoch,
            contents,
            uploader,
        };
        if leader_epoch(&self.root) != epoch || !self.scan(&round)? {
            return Ok(None);
        }
        let (mut point, next, loose) = self.compare(&round)?;
        self.scans.retain(|path, _| next.entries.contains_key(path));
        let mut lost = [self.lost.as_slice(), point.removed.as_slice()].concat();
        lost.retain(|path| self.leaves_gap(Path::new(path), &round.cut));
        self.lost = lost;
        let is_complete = self.add_loose(&round, &loose, &mut point)?;
        Ok(is_complete.then_some((point, next)))
    }

    /// Whether the cut lacks this log between two others, in a partition that was neither compacted nor repaired.
    fn leaves_gap(&self, log: &Path, cut: &Cut) -> bool {
        let (FileKind::Log(base), Some(dir)) = (kind(log), log.parent()) else {
            return false;
        };
        let first = cut
            .entries
            .partition_point(|entry| entry.path.as_path() < dir);
        let paths = cut
            .entries
            .iter()
            .skip(first)
            .map(|entry| entry.path.as_path());
        let (mut has_previous, mut has_later) = (false, false);
        for path in paths.take_while(|path| path.starts_with(dir)) {
            match kind(path) {
                FileKind::Log(other) if other < base => {
                    has_previous = self
                        .scans
                        .get(path)
                        .is_some_and(|scan| scan.checked.next_offset == base);
                }
                FileKind::Log(other) if other > base && has_previous => has_later = true,
                FileKind::Log(_) | FileKind::Cleaned | FileKind::Replace(_) => return false,
                _ => {}
            }
        }
        has_later
    }

    /// Uploads the own blocks of the changed files, and checks their records. Returns whether all were intact.
    fn scan(&mut self, round: &Round<'_>) -> io::Result<bool> {
        self.generation += 1;
        let (mut scans, mut planned) = (Vec::new(), Vec::new());
        for Entry { path, .. } in &round.cut.entries {
            if let Some(file) = round.files.get(path) {
                let mut scan = Scan::begin(
                    file,
                    self.scans.get(path),
                    round.leader_epoch,
                    self.generation,
                )?;
                let ranges = scan.plan_blocks(round.contents.prefix(path, &scan).is_none());
                scans.push((path, file, scan, ranges.len()));
                planned.extend(ranges.into_iter().map(|range| vec![(file, range)]));
            }
        }
        let mut uploaded = round.upload(&planned)?.into_iter();
        let has_restarted = leader_epoch(&self.root) != round.leader_epoch;
        let bar = round.progress(
            "checking",
            round.files.values().map(|file| file.length).sum(),
        );
        let mut is_complete = true;
        for (path, file, mut scan, count) in scans {
            let blocks: Vec<_> = uploaded.by_ref().take(count).flatten().collect();
            let checked = scan.check(file, round.cut.ends.is_some());
            if blocks.len() == count && file.is_intact(has_restarted)? {
                checked.map_err(at(path))?;
                scan.blocks.extend(blocks);
                self.scans.insert(path.clone(), scan);
            } else {
                is_complete = false;
            }
            bar.inc(file.length);
        }
        Ok(is_complete)
    }

    /// Lists the changes, and where their loose bytes are.
    fn compare<'r>(&self, round: &'r Round<'_>) -> io::Result<(Point, Contents, Parts<'r>)> {
        let (mut point, mut next, mut loose) = (Point::default(), Contents::default(), Vec::new());
        for entry in &round.cut.entries {
            let path = &entry.path;
            let unread = || at(path)(io::Error::other("the cut did not pass this file"));
            let scan = (!entry.metadata.is_dir()).then(|| self.scans.get(path).ok_or_else(unread));
            let scan = scan.transpose()?;
            let stored = Stored {
                generation: scan.map(|scan| scan.generation),
                length: scan.map_or(0, |scan| scan.length),
                whole_blocks: scan.map_or(0, Scan::whole_blocks),
                mode: entry.metadata.mode() & 0o777,
            };
            if round.contents.entries.get(path) != Some(&stored) {
                let change = describe(entry, scan, round.contents)?;
                if change.loose > 0 {
                    let file = round.files.get(path).ok_or_else(unread)?;
                    loose.push((file, stored.length - change.loose..stored.length));
                }
                point.changed.push(change);
            }
            point.header.bytes += stored.length;
            next.entries.insert(path.clone(), stored);
        }
        let is_file = |stored: &Stored| stored.generation.is_some();
        for (path, before) in &round.contents.entries {
            if next.entries.get(path).map(is_file) != Some(is_file(before)) {
                point.removed.push(path.to_string_lossy().into_owned());
            }
        }
        point.removed.sort();
        point.removed.reverse();
        next.ends.clone_from(&round.contents.ends);
        point.ends = round.cut.ends.as_ref().map(|ends| next.update_ends(ends));
        point.header.time_ms = round.cut.time_ms;
        Ok((point, next, loose))
    }

    /// Returns whether all files were intact.
    fn add_loose(
        &self,
        round: &Round<'_>,
        loose: &Parts<'_>,
        point: &mut Point,
    ) -> io::Result<bool> {
        // Pruning reads point 0 and all points with blocks, so those carry no data.
        let has_blocks = round.contents.entries.is_empty() || point.blocks().next().is_some();
        if has_blocks || size(loose) > INLINE_BYTES_MAX {
            let packs = round.upload(&split_into_blocks(loose.clone()))?;
            point.packs = packs.into_iter().flatten().collect();
        } else {
            point.inline = read(loose)?.unwrap_or_default();
        }
        let has_restarted = leader_epoch(&self.root) != round.leader_epoch;
        for (file, _) in loose {
            if !file.is_intact(has_restarted)? {
                return Ok(false);
            }
        }
        Ok(total_bytes(&point.packs) + point.inline.len() as u64 == size(loose))
    }
}

fn describe(entry: &Entry, scan: Option<&Scan>, contents: &Contents) -> io::Result<Change> {
    let path = entry.path.to_str().ok_or_else(|| {
        at(&entry.path)(io::Error::other(
            "the name is not UTF-8; move this file out of the data directory",
        ))
    })?;
    let modified = entry.metadata.modified()?.duration_since(UNIX_EPOCH);
    let mut change = Change {
        path: path.to_owned(),
        is_directory: scan.is_none(),
        mode: entry.metadata.mode() & 0o777,
        modified_ms: modified
            .unwrap_or_default()
            .as_millis()
            .try_into()
            .unwrap_or(0),
        ..Change::default()
    };
    let Some(scan) = scan else {
        return Ok(change);
    };
    match contents.prefix(&entry.path, scan) {
        Some(stored) if stored.whole_blocks == scan.whole_blocks() => change.keep = stored.length,
        stored => {
            let kept = stored.map_or(0, |stored| stored.whole_blocks);
            change.keep = kept as u64 * BLOCK_BYTES;
            change.blocks.extend(scan.blocks.iter().skip(kept));
        }
    }
    change.loose = scan.length - change.keep - total_bytes(&change.blocks);
    Ok(change)
}
