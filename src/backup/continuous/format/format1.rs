//! Reads the points that 0.6.0 stored.

use std::sync::Arc;

use serde::Deserialize;

use super::blocks::Block;
use super::entry::Entry;
use super::extent::{self, Extent, Source};
use super::point::{self, EndChanges, Header};

/// A day of points can have gigabytes inline, so larger ones are downloaded again if needed.
const KEPT_INLINE_BYTES_MAX: usize = 16 << 10;

#[derive(Deserialize)]
struct Point {
    header: Header,
    removed: Vec<String>,
    changed: Vec<Change>,
    ends: Option<EndChanges>,
    /// The loose bytes of all changes, in their order, are either in these blocks or inline.
    packs: Vec<Block>,
}

/// A file now consists of its first `keep` bytes, then `blocks`, then `loose` bytes.
#[derive(Deserialize)]
struct Change {
    path: String,
    is_directory: bool,
    mode: u32,
    modified_ms: u64,
    keep: u64,
    blocks: Vec<Block>,
    loose: u64,
}

fn whole_block(block: Block) -> Extent {
    Extent::whole(Source::Block(block), block.bytes)
}

/// `None` if the point is invalid.
pub(crate) fn parse(key: &str, json: &str, inline: &[u8]) -> Option<point::Point> {
    let old: Point = serde_json::from_str(json).ok()?;
    // The loose bytes that no change has taken yet, last first.
    let mut unused: Vec<_> = old.packs.into_iter().rev().map(whole_block).collect();
    if !inline.is_empty() {
        unused.push(Extent::whole(
            Source::Point(key.into()),
            inline.len() as u64,
        ));
    }
    let mut changed = Vec::with_capacity(old.changed.len());
    for change in old.changed {
        let mut extents: Vec<_> = change.blocks.into_iter().map(whole_block).collect();
        let mut loose = change.loose;
        while loose > 0 {
            let rest = unused.last_mut()?;
            let bytes = loose.min(rest.bytes);
            let mut part = Extent {
                bytes,
                ..rest.clone()
            };
            if part.source.block().is_none() {
                let content = part.part_of(inline).ok()?;
                if inline.len() <= KEPT_INLINE_BYTES_MAX {
                    part = Extent::whole(Source::Inline(content.into()), bytes);
                }
                part.checksum = extent::checksum(content);
            }
            extents.push(part);
            (rest.offset, rest.bytes) = (rest.offset + bytes, rest.bytes - bytes);
            unused.pop_if(|rest| rest.bytes == 0);
            loose -= bytes;
        }
        let entry = Arc::new(Entry {
            is_directory: change.is_directory,
            mode: change.mode,
            modified_ns: change.modified_ms.saturating_mul(1_000_000),
            length: change.keep.checked_add(extent::length(&extents))?,
            extents,
            ..Entry::default()
        });
        changed.push(point::Change {
            path: change.path,
            keep: change.keep,
            entry,
        });
    }
    unused.is_empty().then_some(point::Point {
        header: old.header,
        removed: old.removed,
        changed,
        ends: old.ends,
        body: Vec::new(),
    })
}
