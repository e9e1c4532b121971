//! Finds the extents that a local file lacks. Only checksums count, never a name or a length.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::backup::continuous::format::blocks::{Sha256, if_usable, to_usize};
use crate::backup::continuous::format::crc;
use crate::backup::continuous::format::entry::Entry;
use crate::backup::continuous::format::extent::{
    self, Extent, Reader, Source, checksum, positioned,
};
use crate::backup::files::{at, if_found};
use crate::backup::objects::ObjectStore;
use crate::storage::recovery::prefix::IntactPrefix;

const READ_BYTES: u64 = 256 << 10;

/// The start of a local log, which is not read again.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Done {
    pub(crate) bytes: u64,
    /// That of the bytes themselves, so it still applies after a checkpoint has merged extents.
    pub(crate) checksum: u64,
    /// The checksum of the bytes that each list describes, which saves downloading it again.
    lists: HashMap<Sha256, u64>,
    /// Only a standby extends this.
    pub(crate) intact: IntactPrefix,
}

impl Done {
    pub(crate) fn has_files(&self, log: &Path) -> bool {
        let mut sizes = self
            .intact
            .index_sizes()
            .into_iter()
            .chain([("log", self.bytes)]);
        sizes.all(|(suffix, bytes)| {
            let found = log.with_extension(suffix).metadata();
            found.map_or(0, |found| found.len()) >= bytes
        })
    }
}

/// How a local file differs from a stored one.
pub(crate) struct Difference {
    /// Whether the stored file begins with the bytes that were done.
    pub(crate) is_append: bool,
    /// The extents to download, with their positions.
    pub(crate) missing: Vec<(u64, Extent)>,
    /// The disk space that they need.
    pub(crate) added_bytes: u64,
    /// What is done once they are written; `None` if an extent has no checksum.
    pub(crate) done: Option<Done>,
}

pub(crate) struct Comparison<'a> {
    pub(crate) store: &'a dyn ObjectStore,
    pub(crate) reader: &'a Reader<'a>,
    pub(crate) path: &'a Path,
    pub(crate) entry: &'a Entry,
}

impl Comparison<'_> {
    pub(crate) fn run(&self, done: Option<&Done>) -> io::Result<Difference> {
        let file = if_found(File::open(self.path)).map_err(at(self.path))?;
        let done = done.filter(|done| done.bytes <= self.entry.length && done.has_files(self.path));
        let (extents, lists) = self.expand(done)?;
        if let Some(done) = done
            && self.stored_checksum(&extents, done.bytes, file.as_ref())? != Some(done.checksum)
        {
            return self.run(None);
        }
        let done_bytes = done.map_or(0, |done| done.bytes);
        let missing: Vec<(u64, Extent)> = positioned(&extents)
            .filter(|&(start, extent)| {
                start + extent.bytes > done_bytes && !has_extent(file.as_ref(), start, extent)
            })
            .map(|(start, extent)| (start, extent.clone()))
            .collect();
        let missing_bytes: u64 = missing.iter().map(|(_, extent)| extent.bytes).sum();
        let allocated = self.path.metadata().map_or(0, |found| found.blocks() * 512);
        Ok(Difference {
            is_append: done.is_some(),
            missing,
            added_bytes: missing_bytes.min(self.entry.length.saturating_sub(allocated)),
            done: joined_checksum(&extents).map(|checksum| Done {
                bytes: self.entry.length,
                checksum,
                lists,
                intact: done.map(|done| done.intact.clone()).unwrap_or_default(),
            }),
        })
    }

    /// Replaces each list with its content, or only gives it a checksum if it is done. Also returns
    /// the checksums of all lists.
    fn expand(&self, done: Option<&Done>) -> io::Result<(Vec<Extent>, HashMap<Sha256, u64>)> {
        let (mut extents, mut lists) = (Vec::new(), HashMap::new());
        for (start, extent) in positioned(&self.entry.extents) {
            let Source::List(list) = extent.source else {
                extents.push(extent.clone());
                continue;
            };
            let done = done.filter(|done| start + extent.bytes <= done.bytes);
            let content = match done.and_then(|done| done.lists.get(&list.hash)) {
                Some(&checksum) => vec![Extent {
                    checksum,
                    ..extent.clone()
                }],
                None => extent::expand(self.store, std::slice::from_ref(extent))?,
            };
            lists.extend(joined_checksum(&content).map(|checksum| (list.hash, checksum)));
            extents.extend(content);
        }
        Ok((extents, lists))
    }

    /// The checksum of the stored file up to `end`, which may lie inside a merged extent.
    fn stored_checksum(
        &self,
        extents: &[Extent],
        end: u64,
        file: Option<&File>,
    ) -> io::Result<Option<u64>> {
        let below = positioned(extents).take_while(|(start, extent)| start + extent.bytes <= end);
        let (below, rest) = extents.split_at(below.count());
        let start = extent::length(below);
        let last_part = match rest.first().filter(|_| start < end) {
            None => Some(0),
            Some(extent) if has_extent(file, start, extent) => local_checksum(file, start..end),
            Some(extent) if extent.is_list() => None,
            Some(_) => {
                if_usable(self.reader.read(extents, start..end))?.map(|part| checksum(&part))
            }
        };
        let parts = joined_checksum(below).zip(last_part);
        Ok(parts.map(|(first, last)| crc::join(first, last, end - start)))
    }
}

/// `None` if an extent has no checksum.
pub(crate) fn joined_checksum(extents: &[Extent]) -> Option<u64> {
    extents.iter().try_fold(0, |joined, extent| {
        (extent.checksum != 0).then(|| crc::join(joined, extent.checksum, extent.bytes))
    })
}

fn has_extent(file: Option<&File>, start: u64, extent: &Extent) -> bool {
    extent.checksum != 0
        && local_checksum(file, start..start + extent.bytes) == Some(extent.checksum)
}

/// `None` if the range cannot be read.
pub(crate) fn local_checksum(file: Option<&File>, range: Range<u64>) -> Option<u64> {
    let file = file.filter(|file| file.metadata().is_ok_and(|found| found.len() >= range.end))?;
    let (mut joined, mut buffer) = (0, Vec::new());
    for position in range.clone().step_by(to_usize(READ_BYTES)) {
        let bytes = READ_BYTES.min(range.end - position);
        buffer.resize(to_usize(bytes), 0);
        file.read_exact_at(&mut buffer, position).ok()?;
        joined = crc::join(joined, checksum(&buffer), bytes);
    }
    Some(joined)
}
