//! Limits the deleted records that packs keep in the store, and in the download of a restore.
//!
//! Lists hide which packs a file uses, so an exact count must download them. Between counts, an
//! upper bound shows when the next one is due.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use super::merge;
use super::packing::{Group, Packer};
use crate::backup::continuous::format::blocks::BLOCK_BYTES;
use crate::backup::continuous::format::extent::{self, Extent};
use crate::backup::continuous::format::ledger::Needed;
use crate::backup::continuous::format::manifest::Manifest;
use crate::backup::continuous::parallel::lock;

/// Less waste is not worth any request.
const TOLERATED_BYTES: u64 = BLOCK_BYTES / 2;

/// A checkpoint begins no further file after moving this much, so that a restart loses little work.
const MOVED_BYTES_MAX: u64 = if cfg!(test) { 1 } else { 32 * BLOCK_BYTES };

/// How much of each pack is live.
#[derive(Default)]
struct Usage<'a> {
    /// By hash prefix.
    packs: HashMap<u64, Pack<'a>>,
    /// The files that use any pack.
    paths: Vec<&'a str>,
}

struct Pack<'a> {
    /// One of the files that use it.
    path: &'a str,
    bytes: u64,
    unused: u64,
}

impl<'a> Usage<'a> {
    fn add(&mut self, path: &'a str, extents: &[Extent]) {
        let mut shared = extents
            .iter()
            .filter(|extent| !extent.is_unshared())
            .peekable();
        self.paths.extend(shared.peek().map(|_| path));
        for extent in shared {
            if let Some(block) = extent.source.block() {
                let pack = self.packs.entry(block.hash.prefix()).or_insert(Pack {
                    path,
                    bytes: block.bytes,
                    unused: block.bytes,
                });
                pack.unused = pack.unused.saturating_sub(extent.bytes);
            }
        }
    }

    fn unused(&self) -> u64 {
        self.packs.values().map(|pack| pack.unused).sum()
    }

    /// Removes the packs that are less than half live, in topics with more waste than records.
    /// Other topics keep theirs, because retention usually frees the rest of such a pack soon.
    fn take_sparse(&mut self, manifest: &'a Manifest) -> HashSet<u64> {
        let mut excess: HashMap<_, u64> = HashMap::new();
        for pack in self.packs.values() {
            *excess.entry(Group::of(pack.path)).or_default() += pack.unused;
        }
        for (path, entry) in &manifest.entries {
            if let Some(bytes) = excess.get_mut(&Group::of(path)) {
                *bytes = bytes.saturating_sub(entry.length);
            }
        }
        let sparse = self.packs.extract_if(|_, pack| {
            2 * pack.unused > pack.bytes && excess.get(&Group::of(pack.path)) > Some(&0)
        });
        sparse.map(|(prefix, _)| prefix).collect()
    }
}

#[derive(Default, Clone)]
pub(crate) struct Waste {
    /// The most that a restore downloads once the pending files have moved. Each upload adds to it.
    pub(crate) download_max: u64,
    /// The hash prefixes of the packs to give up, and the files that may still use them.
    sparse: HashSet<u64>,
    pending: Vec<String>,
}

impl Waste {
    /// Whether a checkpoint should follow, because a restore may download over twice the files.
    pub(crate) fn needs_checkpoint(&mut self, manifest: &Manifest) -> bool {
        if self.exceeds_limit(manifest) && !manifest.extents().any(Extent::is_list) {
            let mut usage = Usage::default();
            for (path, entry) in &manifest.entries {
                usage.add(path, &entry.extents);
            }
            self.download_max = manifest.bytes() + usage.unused();
        }
        !self.pending.is_empty() || self.exceeds_limit(manifest)
    }

    pub(crate) fn exceeds_limit(&self, manifest: &Manifest) -> bool {
        self.download_max > 2 * manifest.bytes() + TOLERATED_BYTES
    }

    /// Downloads all lists, and chooses the packs to give up.
    pub(crate) fn count(manifest: &Manifest, packer: Packer<'_>) -> io::Result<Self> {
        let (files, usage) = (
            Vec::from_iter(&manifest.entries),
            Mutex::<Usage<'_>>::default(),
        );
        let sizes: Vec<_> = files
            .iter()
            .map(|(_, entry)| merge::list_bytes(&entry.extents))
            .collect();
        packer
            .uploader
            .schedule(&sizes, packer.priority, &|index| {
                if let Some(&(path, entry)) = files.get(index) {
                    let extents = extent::expand(&*packer.uploader.store, &entry.extents)?;
                    lock(&usage).add(path, &extents);
                }
                Ok(())
            })?;
        let mut usage = lock(&usage);
        let sparse = usage.take_sparse(manifest);
        let pending = usage.paths.iter().filter(|_| !sparse.is_empty());
        Ok(Self {
            // Packs of several topics may leave more, which another count would not change.
            download_max: manifest.bytes() + usage.unused().min(manifest.bytes()),
            pending: pending.map(|&path| path.to_owned()).collect(),
            sparse,
        })
    }

    /// Moves some pending files out of the sparse packs. Only one is expanded at a time.
    pub(crate) fn reduce(
        &mut self,
        manifest: &mut Manifest,
        root: &Path,
        packer: Packer<'_>,
        needed: &mut Needed,
    ) -> io::Result<()> {
        let is_sparse = |extent: &Extent| {
            let block = extent.source.block();
            block.is_some_and(|block| self.sparse.contains(&block.hash.prefix()))
        };
        let mut total = 0;
        while let Some(path) = self.pending.pop_if(|_| total < MOVED_BYTES_MAX) {
            let Some(entry) = manifest.entries.get(&path) else {
                continue;
            };
            let extents = extent::expand(&*packer.uploader.store, &entry.extents)?;
            if extents.iter().any(is_sparse) {
                let mut file = Manifest::default();
                file.entries
                    .insert(path, Arc::new(entry.with_extents(extents)));
                let (moved, bytes) = merge::move_extents(&file, root, &is_sparse, packer, needed)?;
                manifest
                    .entries
                    .extend(merge::make_lists(&moved, packer, needed)?.entries);
                total += bytes;
            }
        }
        Ok(())
    }
}
