//! Extents: where the store has a range of a file.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use super::blocks::{BLOCK_BYTES, Block, damaged, if_usable, to_usize, unusable};
use super::envelope;
use crate::backup::continuous::parallel::lock;
use crate::backup::objects::ObjectStore;

/// An append of this size is not merged with others.
pub(crate) const LARGE_BYTES: u64 = BLOCK_BYTES / 32;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Source {
    Block(Block),
    /// A block that holds a JSON array of extents, all of which are in blocks.
    List(Block),
    /// The bytes follow the JSON of the point.
    Inline(#[serde(skip)] Arc<[u8]>),
    /// The inline bytes of the format 1 point with this key, which are too many to keep in memory.
    #[serde(skip)]
    Point(Arc<str>),
}

impl Source {
    pub(crate) fn block(&self) -> Option<Block> {
        match self {
            Self::Block(block) | Self::List(block) => Some(*block),
            Self::Inline(_) | Self::Point(_) => None,
        }
    }

    pub(crate) fn read(&self, store: &dyn ObjectStore) -> io::Result<Vec<u8>> {
        match self {
            Self::Block(block) | Self::List(block) => block.read(store),
            Self::Inline(content) => Ok(content.to_vec()),
            Self::Point(key) => envelope::read_inline(store, key),
        }
    }
}

/// So many `bytes` of a file are at `offset` in the source.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Extent {
    pub(crate) source: Source,
    pub(crate) offset: u64,
    pub(crate) bytes: u64,
    /// Compares local bytes with stored ones without a download. 0 for a list, and for blocks of
    /// format 1.
    pub(crate) checksum: u64,
}

impl Extent {
    /// All `bytes` of a source, without a checksum.
    pub(crate) fn whole(source: Source, bytes: u64) -> Self {
        Self {
            source,
            offset: 0,
            bytes,
            checksum: 0,
        }
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.source, Source::List(_))
    }

    pub(crate) fn is_inline(&self) -> bool {
        matches!(self.source, Source::Inline(_))
    }

    pub(crate) fn is_large(&self) -> bool {
        self.is_list() || self.bytes >= LARGE_BYTES
    }

    /// Whether its blocks hold nothing else.
    pub(crate) fn is_unshared(&self) -> bool {
        self.is_list()
            || self
                .source
                .block()
                .is_some_and(|block| block.bytes == self.bytes)
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.source.block().is_none_or(|block| {
            let fits = self.offset.saturating_add(self.bytes) <= block.bytes;
            (1..=BLOCK_BYTES).contains(&block.bytes) && (fits || self.is_list())
        })
    }

    /// Its part of the content of its source.
    pub(crate) fn part_of<'c>(&self, content: &'c [u8]) -> io::Result<&'c [u8]> {
        let rest = content.get(to_usize(self.offset)..);
        rest.and_then(|rest| rest.get(..to_usize(self.bytes)))
            .ok_or_else(|| unusable("of a point", "is shorter than its description"))
    }
}

/// Records contain a CRC of one kind or the other, which weakens a single one around them.
pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    (u64::from(crc32fast::hash(bytes)) << 32) | u64::from(crc32c::crc32c(bytes))
}

pub(crate) fn length(extents: &[Extent]) -> u64 {
    extents
        .iter()
        .map(|extent| extent.bytes)
        .fold(0, u64::saturating_add)
}

/// Each extent with its position in the file.
pub(crate) fn positioned(extents: &[Extent]) -> impl Iterator<Item = (u64, &Extent)> {
    extents.iter().scan(0, |end, extent| {
        *end += extent.bytes;
        Some((*end - extent.bytes, extent))
    })
}

pub(crate) fn read_list(store: &dyn ObjectStore, list: Block) -> io::Result<Vec<Extent>> {
    let is_valid = |extent: &Extent| matches!(extent.source, Source::Block(_)) && extent.is_valid();
    match serde_json::from_slice::<Vec<Extent>>(&list.read(store)?) {
        Ok(extents) if extents.iter().all(is_valid) => Ok(extents),
        _ => Err(damaged(&list.hash.block_key())),
    }
}

/// Replaces each list with its content. An unusable list stays in place.
pub(crate) fn expand(store: &dyn ObjectStore, extents: &[Extent]) -> io::Result<Vec<Extent>> {
    let mut expanded = Vec::with_capacity(extents.len());
    for extent in extents {
        if let Source::List(list) = extent.source
            && let Some(content) = if_usable(read_list(store, list))?
            && length(&content) == extent.bytes
        {
            expanded.extend(content);
        } else {
            expanded.push(extent.clone());
        }
    }
    Ok(expanded)
}

/// Reads ranges of stored files, and keeps the last few objects.
pub(crate) struct Reader<'a> {
    store: &'a dyn ObjectStore,
    /// The most recently used comes last.
    cache: Mutex<Vec<(Source, Vec<u8>)>>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(store: &'a dyn ObjectStore) -> Self {
        Self {
            store,
            cache: Mutex::default(),
        }
    }

    /// A range of a file, or as much of it as the file has.
    pub(crate) fn read(&self, extents: &[Extent], range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut content =
            vec![0; to_usize(range.end.min(length(extents)).saturating_sub(range.start))];
        for extent in positioned(extents) {
            self.overlay(extent, &mut content, range.start)?;
        }
        Ok(content)
    }

    /// Fills the part of `buffer` that the extent covers. Both positions refer to the file.
    pub(crate) fn overlay(
        &self,
        (start, extent): (u64, &Extent),
        buffer: &mut [u8],
        position: u64,
    ) -> io::Result<()> {
        const CACHED_MAX: usize = 3;
        let from = start.max(position);
        if from >= (start + extent.bytes).min(position + buffer.len() as u64) {
            return Ok(());
        }
        if let Source::List(list) = extent.source {
            return positioned(&read_list(self.store, list)?).try_for_each(|(offset, inner)| {
                self.overlay((start + offset, inner), buffer, position)
            });
        }
        let mut cache = lock(&self.cache);
        let content = match cache
            .iter()
            .position(|(source, _)| *source == extent.source)
        {
            Some(index) => cache.remove(index).1,
            None => extent.source.read(self.store)?,
        };
        let (_, mut part) = extent.part_of(&content)?.split_at(to_usize(from - start));
        io::Read::read(&mut part, buffer.split_at_mut(to_usize(from - position)).1).map(drop)?;
        if cache.len() == CACHED_MAX {
            cache.remove(0);
        }
        cache.push((extent.source.clone(), content));
        Ok(())
    }
}
