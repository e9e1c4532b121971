//! Finds the blocks that no copy needs.

use std::io;
use std::sync::Mutex;

use crate::backup::continuous::format::blocks::{self, PrefixSet, Sha256, unusable};
use crate::backup::continuous::format::catalog::{self, Catalog, DatedCopy, Points};
use crate::backup::continuous::format::ledger::Needed;
use crate::backup::continuous::parallel::{self, lock};
use crate::backup::objects::ObjectStore;

pub(crate) const DAY_SECONDS: i64 = 86_400;

/// The unused blocks that one search reports. The next one finds the others.
pub(crate) const GARBAGE_MAX: usize = if cfg!(test) { 200 } else { 1 << 19 };

/// A copy with the listing of all its points.
pub(crate) struct Listed<'a> {
    pub(crate) copy: &'a DatedCopy,
    pub(crate) points: Points,
}

impl<'a> Listed<'a> {
    /// Oldest first.
    pub(crate) fn all(store: &dyn ObjectStore, catalog: &'a Catalog) -> io::Result<Vec<Self>> {
        // No link confirms a copy whose successor was deleted, so a second listing must.
        let newest = catalog.copies.last().map(|copy| copy.number);
        for name in catalog::names(store)? {
            if catalog::number_in(&name) < newest {
                catalog.confirm(store, &name)?;
            }
        }
        let list = |copy: &'a DatedCopy| copy.list(store).map(|points| Self { copy, points });
        catalog.copies.iter().map(list).collect()
    }

    pub(crate) fn needed(&self, store: &dyn ObjectStore) -> io::Result<Needed> {
        let copy = self.copy;
        if copy.first.is_none() || !self.points.has_all(0..=copy.last()) {
            return Err(io::Error::other(format!(
                "the copy {} is incomplete; wait until it expires",
                copy.name
            )));
        }
        // No GET can confirm the listing of the checkpoints, because nothing names them.
        let again = DatedCopy::read(store, &copy.name)?;
        let fuller = again.filter(|again| again.checkpoints.len() > copy.checkpoints.len());
        Needed::by_copy(store, fuller.as_ref().unwrap_or(copy))
    }
}

/// The old blocks that have not been spared yet.
pub(crate) struct Unused<'a> {
    store: &'a dyn ObjectStore,
    /// A younger block may belong to a point that is still to come.
    pub(crate) cutoff: i64,
    blocks: Mutex<PrefixSet>,
}

impl<'a> Unused<'a> {
    /// Lists the blocks that were a day old at `time`, in seconds by the store's clock.
    pub(crate) fn list(store: &'a dyn ObjectStore, time: i64) -> io::Result<Self> {
        let cutoff = time - DAY_SECONDS;
        let blocks = PrefixSet::list(store, &|object| object.stored_at < cutoff)?;
        Ok(Self {
            store,
            cutoff,
            blocks: Mutex::new(blocks),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.blocks).is_empty()
    }

    pub(crate) fn spare(&self, needed: Needed) -> io::Result<()> {
        let unreadable = needed.find_missing(self.store, &mut |hash| {
            lock(&self.blocks).remove(hash);
            true
        })?;
        unreadable.iter().next().map_or(Ok(()), |hash| {
            Err(unusable(
                &hash.block_key(),
                "is missing or damaged, and names other blocks; wait until its copy expires",
            ))
        })
    }

    pub(crate) fn spare_copies(&self, copies: &[Listed<'_>]) -> io::Result<()> {
        // Each thread may hold the description of a whole directory.
        parallel::map(copies, 2, |listed| self.spare(listed.needed(self.store)?)).map(drop)
    }

    /// At most [`GARBAGE_MAX`] of them.
    pub(crate) fn hashes(&self) -> io::Result<Vec<Sha256>> {
        let (unused, mut garbage) = (lock(&self.blocks), Vec::new());
        if !unused.is_empty() {
            blocks::walk(
                self.store,
                &|object| object.stored_at < self.cutoff,
                &mut |hash| {
                    if garbage.len() < GARBAGE_MAX && unused.contains(hash) {
                        garbage.push(hash);
                    }
                },
            )?;
        }
        Ok(garbage)
    }
}
