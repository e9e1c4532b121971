//! What is known about the content of one file: its uploaded blocks, and how far its records were checked.

use std::io;
use std::ops::Range;

use super::blocks::{BLOCK_BYTES, Block, total_bytes};
use super::capture::{Active, Captured};
use crate::backup::files::Version;
use crate::fs::disk::DiskFile;
use crate::storage::recovery::copy::{Checked, check_records};

/// A shorter rest of a file is not worth a request of its own.
const PARTIAL_BLOCK_BYTES_MIN: u64 = BLOCK_BYTES / 32;

#[derive(Debug, Default, Clone)]
pub(super) struct Scan {
    /// Stays the same while the file is only appended to.
    pub(super) generation: u64,
    pub(super) version: Version,
    pub(super) length: u64,
    /// They cover the start of the file. Only the last can be partial.
    pub(super) blocks: Vec<Block>,
    pub(super) checked: Checked,
    active: Option<Active>,
    leader_epoch: i32,
}

impl Scan {
    /// Keeps what `earlier` knows if that still holds, and otherwise begins `generation`.
    pub(super) fn begin(
        file: &Captured,
        earlier: Option<&Self>,
        leader_epoch: i32,
        generation: u64,
    ) -> io::Result<Self> {
        let known = match earlier {
            Some(earlier) if earlier.is_prefix_of(file, leader_epoch)? => earlier.clone(),
            _ => Self {
                generation,
                ..Self::default()
            },
        };
        Ok(Self {
            version: file.version,
            length: file.length,
            active: file.active,
            leader_epoch,
            ..known
        })
    }

    fn is_prefix_of(&self, file: &Captured, leader_epoch: i32) -> io::Result<bool> {
        if self.length > file.length {
            return Ok(false);
        }
        if self.version == file.version {
            return Ok(true);
        }
        let Some((before, now)) = self.active.zip(file.active) else {
            return Ok(false);
        };
        let inode = |(inode, ..): Version| inode;
        Ok(before.topic_id == now.topic_id
            && self.leader_epoch == leader_epoch
            && inode(self.version) == inode(file.version)
            && file.tail_at(self.length)? == Some(before.tail))
    }

    pub(super) fn whole_blocks(&self) -> usize {
        self.blocks
            .partition_point(|block| block.bytes == BLOCK_BYTES)
    }

    /// The ranges to upload and add to `blocks`. The rest of a file that is new in its copy becomes a block too, which later copies can share.
    pub(super) fn plan_blocks(&mut self, is_new: bool) -> Vec<Range<u64>> {
        let end = match self.length % BLOCK_BYTES {
            PARTIAL_BLOCK_BYTES_MIN.. if is_new => self.length,
            rest => self.length - rest,
        };
        if end <= total_bytes(&self.blocks) {
            return Vec::new();
        }
        self.blocks.truncate(self.whole_blocks());
        let indexes = self.blocks.len() as u64..end.div_ceil(BLOCK_BYTES);
        indexes
            .map(|index| index * BLOCK_BYTES..end.min((index + 1) * BLOCK_BYTES))
            .collect()
    }

    /// Checks the new records of a log. Without named ends, an active one may end in an incomplete write.
    pub(super) fn check(&mut self, file: &Captured, has_ends: bool) -> io::Result<()> {
        if let Some(base) = file.base
            && let Some(log) = file.open()?
        {
            let may_be_torn = file.active.is_some() && !has_ends;
            self.checked = check_records(
                &DiskFile::new(log),
                base,
                self.length,
                self.checked,
                may_be_torn,
            )?;
        }
        Ok(())
    }
}
