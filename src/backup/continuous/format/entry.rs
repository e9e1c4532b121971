//! What a point records about one path.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};

use super::blocks::Sha256;
use super::extent::Extent;

/// A file or directory.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) is_directory: bool,
    pub(crate) mode: u32,
    pub(crate) modified_ns: u64,
    pub(crate) inode: u64,
    pub(crate) length: u64,
    pub(crate) log: Option<LogState>,
    pub(crate) extents: Vec<Extent>,
}

/// What a writer needs to continue a segment without reading it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogState {
    /// The checksum of the topic id.
    pub(crate) topic: u64,
    /// The broker's leader epoch when the file was read.
    pub(crate) epoch: i32,
    /// The start and end of the last intact batch, and the offset after it.
    pub(crate) last_batch: u64,
    pub(crate) checked: u64,
    pub(crate) next_offset: i64,
    /// The checksum of that batch's header and of the last bytes.
    pub(crate) tail: u64,
    pub(crate) has_gaps: bool,
    pub(crate) is_damaged: bool,
}

impl Entry {
    pub(crate) fn is_damaged(&self) -> bool {
        self.log.is_some_and(|log| log.is_damaged)
    }

    pub(crate) fn names_any(&self, hashes: &HashSet<Sha256>) -> bool {
        let mut blocks = self
            .extents
            .iter()
            .filter_map(|extent| extent.source.block());
        !hashes.is_empty() && blocks.any(|block| hashes.contains(&block.hash))
    }

    pub(crate) fn with_extents(&self, extents: Vec<Extent>) -> Self {
        Self { extents, ..*self }
    }

    /// Removes its extents, and returns those of the first `keep` bytes.
    pub(crate) fn take_prefix(&mut self, keep: u64) -> Vec<Extent> {
        let (mut extents, mut excess) = (std::mem::take(&mut self.extents), self.length - keep);
        while let Some(last) = extents.pop_if(|last| last.bytes <= excess) {
            excess -= last.bytes;
        }
        if let Some(last) = extents.last_mut() {
            last.bytes -= excess;
        }
        extents
    }
}
