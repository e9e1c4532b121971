//! The blocks that a copy needs. Each checkpoint adds those that were named since the previous one
//! to a chain of blocks, the ledger, so that pruning need not read every point.

use std::collections::HashSet;
use std::io;

use serde::{Deserialize, Serialize};

use super::blocks::{BLOCK_BYTES, Block, Sha256, damaged, if_usable, to_usize};
use super::catalog::DatedCopy;
use super::extent::{Extent, Source, read_list};
use super::point::Point;
use crate::backup::continuous::parallel::{self, REQUESTS};
use crate::backup::continuous::writing::uploader::Uploader;
use crate::backup::objects::ObjectStore;

/// So many blocks and as many lists fit into a page.
const PAGE_NAMES: u64 = BLOCK_BYTES / 256;

/// A set of blocks, and also a page of the ledger.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Needed {
    /// This page of the ledger is needed, with all that it names.
    pub(crate) ledger: Option<Block>,
    pub(crate) blocks: HashSet<Sha256>,
    /// These are needed with the blocks that they list.
    lists: HashSet<Block>,
}

impl Needed {
    pub(crate) fn of_ledger(ledger: Option<Block>) -> Self {
        Self {
            ledger,
            ..Self::default()
        }
    }

    /// What all points and checkpoints of a copy name.
    pub(crate) fn by_copy(store: &dyn ObjectStore, copy: &DatedCopy) -> io::Result<Self> {
        let mut needed = Self::default();
        let mut first = 0;
        if let Some(&checkpoint) = copy.checkpoints.last() {
            needed.ledger = Point::read_header(store, &checkpoint.key(&copy.name))?
                .0
                .ledger;
            first = checkpoint.number + 1;
        }
        let mut next = Some(copy.last());
        while let Some(number) = next.filter(|&number| number >= first) {
            let (point, _) = copy.point(store, number)?;
            needed.add_point(&point);
            next = point.header.previous_with_blocks;
        }
        Ok(needed)
    }

    pub(crate) fn add(&mut self, extent: &Extent) {
        match extent.source {
            Source::Block(block) => self.blocks.extend([block.hash]),
            Source::List(list) => self.lists.extend([list]),
            Source::Inline(_) | Source::Point(_) => {}
        }
    }

    pub(crate) fn add_point(&mut self, point: &Point) {
        self.blocks
            .extend(point.body.iter().map(|block| block.hash));
        point.extents().for_each(|extent| self.add(extent));
    }

    /// Extends the ledger, and returns its newest page.
    pub(crate) fn store(self, uploader: &Uploader) -> io::Result<Option<Block>> {
        let (mut blocks, mut lists) = (self.blocks.into_iter(), self.lists.into_iter());
        let mut ledger = self.ledger;
        while blocks.len() + lists.len() > 0 {
            let page = Self {
                ledger,
                blocks: blocks.by_ref().take(to_usize(PAGE_NAMES)).collect(),
                lists: lists.by_ref().take(to_usize(PAGE_NAMES)).collect(),
            };
            ledger = Some(uploader.put(serde_json::to_vec(&page)?)?);
        }
        Ok(ledger)
    }

    /// Returns the needed blocks that `is_present` rejects, the lists that name one, and the pages
    /// and lists that are unusable. Unless it is empty, not all needed blocks may have been passed.
    pub(crate) fn find_missing(
        self,
        store: &dyn ObjectStore,
        is_present: &mut dyn FnMut(Sha256) -> bool,
    ) -> io::Result<HashSet<Sha256>> {
        let (mut missing, mut lists, mut next) = (HashSet::new(), HashSet::new(), Some(self));
        while let Some(page) = next.take() {
            missing.extend(page.blocks.into_iter().filter(|&hash| !is_present(hash)));
            lists.extend(page.lists);
            if let Some(block) = page.ledger {
                next = if_usable(read_page(store, block))?;
                if !is_present(block.hash) || next.is_none() {
                    missing.insert(block.hash);
                }
            }
        }
        for lists in Vec::from_iter(lists).chunks(REQUESTS) {
            let contents =
                parallel::map(lists, REQUESTS, |&list| if_usable(read_list(store, list)))?;
            for (list, extents) in lists.iter().zip(contents) {
                let blocks = extents
                    .iter()
                    .flatten()
                    .filter_map(|extent| extent.source.block());
                let hashes = blocks.map(|block| block.hash).chain([list.hash]);
                let lost: Vec<_> = hashes.filter(|&hash| !is_present(hash)).collect();
                if extents.is_none() || !lost.is_empty() {
                    missing.extend(lost.into_iter().chain([list.hash]));
                }
            }
        }
        Ok(missing)
    }
}

fn read_page(store: &dyn ObjectStore, page: Block) -> io::Result<Needed> {
    serde_json::from_slice(&page.read(store)?).map_err(|_| damaged(&page.hash.block_key()))
}
