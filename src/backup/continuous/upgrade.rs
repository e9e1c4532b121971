//! Gives a segment that 0.6.0 stored an entry of format 2, so that the rules against rot also apply
//! to the first copy after the upgrade.

use std::io;
use std::path::Path;

use super::blocks::{BLOCK_BYTES, Block, to_usize};
use super::capture::Captured;
use super::entry::{Entry, LogState};
use super::extent::{Extent, Reader, Source, checksum, positioned};
use super::manifest::{Manifest, top_directory};
use super::scan::{Compared, Patches, Scanner};
use super::uploader::Uploader;
use crate::backup::activity;
use crate::backup::files::if_found;
use crate::fs::disk::DiskFs;
use crate::storage::data_dir::{TOPICS, cleaned_end, parse_partition_dir};

/// The last point of format 1.
pub(super) struct OldPoint {
    pub(super) manifest: Manifest,
    pub(super) leader_epoch: i32,
}

impl OldPoint {
    /// `None` if the file is to be stored from the disk alone.
    pub(super) fn entry(
        &self,
        path: &str,
        file: &Captured,
        scanner: &Scanner,
        uploader: &Uploader,
    ) -> io::Result<Option<Entry>> {
        let (Some(old), Some(base), Some(dir)) = (
            self.manifest.entries.get(path),
            file.base,
            top_directory(path),
        ) else {
            return Ok(None);
        };
        if old.length != file.length && cleaned_end(&DiskFs, &scanner.root.join(dir)) > base {
            return Ok(None);
        }
        let (mut extents, differs) = equal_blocks(old, file, uploader)?;
        let reader = Reader::new(&*uploader.store);
        let equal_bytes = super::extent::length(&extents);
        if equal_bytes < old.length {
            // Loose bytes can take a request for each point, so only a suspect file gets them.
            let is_suspect = differs || {
                let local = scanner.check(file, None, None)?;
                local.is_damaged || local.position < old.length
            };
            if !is_suspect || !self.is_same_topic(&scanner.root, dir, &reader)? {
                return Ok(None);
            }
        }
        let mut downloaded = Vec::new();
        for position in (equal_bytes..old.length).step_by(to_usize(BLOCK_BYTES)) {
            let content = reader.read(&old.extents, position..position + BLOCK_BYTES)?;
            let extent = whole(uploader.put(&content)?, &content);
            extents.push(extent.clone());
            downloaded.push(Compared {
                position,
                extent,
                is_present: true,
                is_equal: false,
            });
        }
        let patches = Patches {
            reader,
            extents: downloaded.iter().collect(),
        };
        let stored = file.with_length(old.length)?;
        let log = scanner.log_state(&stored, scanner.check(&stored, None, Some(&patches))?)?;
        Ok((!log.is_damaged).then(|| Entry {
            inode: file.inode(),
            log: Some(LogState {
                epoch: self.leader_epoch,
                // Without a matching tail, the scanner compares every extent.
                tail: if downloaded.is_empty() { log.tail } else { 0 },
                ..log
            }),
            ..old.with_extents(extents)
        }))
    }

    fn is_same_topic(&self, root: &Path, dir: &str, reader: &Reader<'_>) -> io::Result<bool> {
        let topic = parse_partition_dir(dir).map_or("", |(topic, _)| topic);
        let path = format!("{TOPICS}/{topic}");
        let local = if_found(std::fs::read(root.join(&path)))?;
        let (Some(stored), Some(local)) = (self.manifest.entries.get(&path), local) else {
            return Ok(false);
        };
        Ok(id_line(&reader.read(&stored.extents, 0..BLOCK_BYTES)?) == id_line(&local))
    }
}

fn id_line(topic_file: &[u8]) -> Option<&[u8]> {
    topic_file
        .split(|&byte| byte == b'\n')
        .find(|line| line.starts_with(b"# id="))
}

/// The stored blocks that the file begins with, and whether any of its bytes are known to differ.
fn equal_blocks(
    old: &Entry,
    file: &Captured,
    uploader: &Uploader,
) -> io::Result<(Vec<Extent>, bool)> {
    let (mut equal, mut local) = (Vec::new(), Vec::new());
    for (index, (position, extent)) in positioned(&old.extents).enumerate() {
        activity::note();
        local.clear();
        if !file.read(position, extent.bytes, &mut local)? {
            return Ok((equal, true));
        }
        match &extent.source {
            Source::Inline(stored) if extent.part_of(stored)? != local => return Ok((equal, true)),
            Source::Block(block) if extent.is_unshared() => {
                if Block::of(&local) != *block {
                    return Ok((equal, true));
                }
                if index == equal.len() && uploader.has(*block) {
                    equal.push(whole(*block, &local));
                }
            }
            _ => {}
        }
    }
    Ok((equal, false))
}

fn whole(block: Block, content: &[u8]) -> Extent {
    Extent {
        checksum: checksum(content),
        ..Extent::whole(Source::Block(block), block.bytes)
    }
}
