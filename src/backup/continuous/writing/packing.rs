//! Stores pieces of files: in blocks of their own, in packs, or inline.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::OnceLock;

use super::uploader::{Priority, Uploader};
use crate::backup::continuous::format::blocks::{BLOCK_BYTES, to_usize};
use crate::backup::continuous::format::extent::{Extent, LARGE_BYTES, Source, checksum};
use crate::backup::continuous::format::manifest::top_directory;
use crate::backup::files::log_base;
use crate::storage::data_dir::parse_partition_dir;

/// The largest pack of [`Placement::Final`] pieces. Reading one of them downloads all of it.
const FINAL_PACK_BYTES: u64 = BLOCK_BYTES / 2;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Placement {
    OwnBlock,
    /// Inline, or packed with other pieces that a checkpoint may merge.
    Temporary,
    /// Packed with other pieces of its topic that stay where they are.
    Final,
    /// With the other pieces of the lost pack that has this hash prefix, to recreate that pack.
    Lost(u64),
}

pub(crate) struct Piece<'a> {
    pub(crate) path: &'a str,
    pub(crate) bytes: u64,
    pub(crate) placement: Placement,
}

/// Only pieces of one group share a pack.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Group<'a> {
    /// Kept apart, so that a lost pack of records costs only those records.
    Metadata,
    QuietTopics,
    /// The records of one topic expire at about the same time.
    Topic(&'a str),
}

impl<'a> Group<'a> {
    pub(crate) fn of(path: &'a str) -> Self {
        match top_directory(path).and_then(parse_partition_dir) {
            Some((topic, _)) if log_base(path).is_some() => Self::Topic(topic),
            _ => Self::Metadata,
        }
    }
}

/// The indexes of the pieces in one block, and their size.
#[derive(Default)]
struct Pack {
    pieces: Vec<usize>,
    bytes: u64,
}

fn arrange(pieces: &[Piece<'_>], block_bytes: u64) -> (Vec<Pack>, Vec<Pack>) {
    let mut sizes: HashMap<_, u64> = HashMap::new();
    for piece in pieces {
        if piece.placement == Placement::Temporary {
            *sizes.entry(Group::of(piece.path)).or_default() += piece.bytes;
        }
    }
    let (mut full, mut open) = (Vec::new(), BTreeMap::<_, Pack>::new());
    for (index, piece) in pieces.iter().enumerate() {
        let (group, bytes_max) = match (piece.placement, Group::of(piece.path)) {
            (Placement::OwnBlock, _) | (Placement::Final, Group::Metadata) => {
                full.push(Pack {
                    pieces: vec![index],
                    bytes: piece.bytes,
                });
                continue;
            }
            (Placement::Final, group) => (group, block_bytes.min(FINAL_PACK_BYTES)),
            (Placement::Temporary, group @ Group::Topic(_))
                if sizes.get(&group) < Some(&LARGE_BYTES) =>
            {
                (Group::QuietTopics, block_bytes)
            }
            (_, group) => (group, block_bytes),
        };
        let pack = open.entry((piece.placement, group)).or_default();
        if pack.bytes + piece.bytes > bytes_max {
            full.push(std::mem::take(pack));
        }
        pack.pieces.push(index);
        pack.bytes += piece.bytes;
    }
    (full, open.into_values().collect())
}

/// Appends the piece with this index. Returns false if its bytes are gone.
type ReadPiece<'a> = &'a (dyn Fn(usize, &mut Vec<u8>) -> io::Result<bool> + Sync);

#[derive(Clone, Copy)]
pub(crate) struct Packer<'a> {
    pub(crate) uploader: &'a Uploader,
    pub(crate) priority: Priority<'a>,
    pub(crate) inline_bytes_max: u64,
}

impl Packer<'_> {
    /// Returns the extent of each piece that could be read.
    pub(crate) fn store(
        self,
        pieces: &[Piece<'_>],
        read: ReadPiece<'_>,
    ) -> io::Result<Vec<Option<Extent>>> {
        let extents: Vec<_> = pieces.iter().map(|_| OnceLock::new()).collect();
        let set = |index: usize, source, (offset, bytes, checksum)| {
            if let Some(extent) = extents.get(index) {
                let _ = extent.set(Extent {
                    source,
                    offset,
                    bytes,
                    checksum,
                });
            }
        };
        let append = |index, content: &mut Vec<u8>| -> io::Result<_> {
            let start = content.len();
            if !read(index, content)? {
                content.truncate(start);
                return Ok(None);
            }
            let (_, added) = content.split_at(start);
            Ok(Some((start as u64, added.len() as u64, checksum(added))))
        };
        let (mut packs, partial) = arrange(pieces, self.priority.block_bytes());
        let mut room = self.inline_bytes_max;
        for pack in partial {
            if pack.bytes > room {
                packs.push(pack);
                continue;
            }
            room -= pack.bytes;
            for index in pack.pieces {
                let mut content = Vec::new();
                if let Some(place) = append(index, &mut content)? {
                    set(index, Source::Inline(content.into()), place);
                }
            }
        }
        let sizes: Vec<_> = packs.iter().map(|pack| pack.bytes).collect();
        self.uploader.schedule(&sizes, self.priority, &|number| {
            let Some(pack) = packs.get(number) else {
                return Ok(());
            };
            let (mut content, mut places) = (Vec::with_capacity(to_usize(pack.bytes)), Vec::new());
            for &index in &pack.pieces {
                places.extend(append(index, &mut content)?.map(|place| (index, place)));
            }
            if !content.is_empty() {
                let block = self.uploader.put(content)?;
                for (index, place) in places {
                    set(index, Source::Block(block), place);
                }
            }
            Ok(())
        })?;
        Ok(extents.into_iter().map(OnceLock::into_inner).collect())
    }
}
