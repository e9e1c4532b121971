//! Restores a point. If that is unusable, it names another one, but never chooses it by itself.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::io;
use std::path::Path;

use super::advice::{Advisor, is_repairable};
use super::blocks::{Sha256, is_unusable};
use super::catalog::{Catalog, DatedCopy};
use super::damage;
use super::fallback;
use super::identity::State;
use super::point::Header;
use super::replay::{self, Hole};
use super::snapshot::{Limit, Selection, Snapshot};
use crate::backup::format_time;
use crate::backup::objects::ObjectStore;
use crate::backup::restore::{Restore, Staged};

/// Returns the number of damaged places that `target` accepted.
pub(crate) fn restore(
    store: &dyn ObjectStore,
    catalog: &Catalog,
    selection: Selection<'_>,
    target: &Restore<'_>,
) -> io::Result<u64> {
    // The catalog has been read, so a failure is no longer a mistake in the setup.
    store.wait_during_outages(target.console.warn);
    let download = Download {
        store,
        catalog,
        copy: selection.find(catalog)?,
        at_ms: selection.at_ms.unwrap_or(i64::MAX),
        is_chosen: selection.at_ms.is_some() || selection.copy.is_some(),
        bad_blocks: RefCell::default(),
        has_loss: Cell::new(false),
    };
    let damaged = target.run(&mut |dir| download.write_to(dir, target))?;
    let damaged = damaged.max(download.has_loss.get().into());
    Ok(damaged.max(download.bad_blocks.into_inner().len() as u64))
}

struct Download<'a> {
    store: &'a dyn ObjectStore,
    catalog: &'a Catalog,
    copy: &'a DatedCopy,
    at_ms: i64,
    /// Whether the user chose the point, and so gives up all later ones.
    is_chosen: bool,
    bad_blocks: RefCell<HashSet<Sha256>>,
    has_loss: Cell<bool>,
}

impl Download<'_> {
    fn write_to(&self, dir: &Path, target: &Restore<'_>) -> io::Result<Staged> {
        match self.replay(dir, target) {
            Err(error) if is_unusable(&error) => Err(io::Error::other(format!(
                "{error}; {}",
                self.alternative(target)?
            ))),
            result => result,
        }
    }

    /// Records which points the restored directory may replace.
    fn note(&self, dir: &Path, restored: &Header) -> io::Result<()> {
        let mut copies = self.catalog.copies.iter().rev();
        let newest = copies.find_map(|copy| copy.first.as_ref());
        let newest = newest.filter(|_| self.catalog.fork().is_none());
        let noted = State::update(dir, &|state| {
            state.replaces = newest.map(|point| point.directory_id.clone());
            state.replaced_sequence = if self.is_chosen {
                u64::MAX
            } else {
                restored.sequence
            };
            // After a loss, the files differ from what the point describes.
            let is_exact = self.bad_blocks.borrow().is_empty();
            state.restored = is_exact.then(|| (restored.copy.clone(), restored.number));
        });
        noted.map(drop)
    }

    fn replay(&self, dir: &Path, target: &Restore<'_>) -> io::Result<Staged> {
        let limit = Limit {
            number: self.catalog.last_known(self.copy),
            time_ms: self.at_ms,
        };
        let mut snapshot = Snapshot::begin(self.store, self.copy, &limit.starts(self.copy))?;
        for error in &snapshot.skipped {
            (target.console.warn)(&format!(
                "{error}, so the restore begins at an earlier point"
            ));
        }
        snapshot.advance(self.copy, limit, &mut |_, _| Ok(()))?;
        self.has_loss
            .set(damage::accept_loss(&snapshot.header, target)?);
        snapshot.expand()?;
        let holes = replay::write_files(self.store, dir, &snapshot.manifest)?;
        let first_reason = holes.first().map(|hole| hole.reason.clone());
        let holes = fallback::fill(self.store, self.copy, limit, dir, holes)?;
        if let Some(reason) = first_reason.filter(|_| holes.is_empty()) {
            (target.console.warn)(&format!("{reason}, but earlier objects had its content"));
        }
        self.accept_losses(&holes, dir, target)?;
        replay::finish_files(dir, &snapshot.manifest)?;
        self.note(dir, &snapshot.header)?;
        Ok(Staged {
            time: Some(format_time(snapshot.header.time_ms)),
            ends: snapshot.manifest.ends(),
        })
    }

    /// All copies share their old blocks, so one lost block must not make all other records unreachable.
    fn accept_losses(&self, holes: &[Hole], dir: &Path, target: &Restore<'_>) -> io::Result<()> {
        let blocks = holes.iter().filter_map(|hole| hole.extent.source.block());
        self.bad_blocks
            .replace(blocks.map(|block| block.hash).collect());
        let refuse = |message: String| Err(io::Error::new(io::ErrorKind::InvalidData, message));
        if let Some(hole) = holes.iter().find(|hole| !is_repairable(&hole.path)) {
            return refuse(format!(
                "{}, and holds metadata such as {}, which even --allow-damage needs",
                hole.reason,
                hole.path.escape_debug()
            ));
        }
        for hole in holes {
            let (reason, file) = (&hole.reason, hole.path.escape_debug());
            if !target.allow_damage {
                return refuse(format!(
                    "{reason}; --allow-damage restores the other records"
                ));
            }
            (target.console.warn)(&format!("{reason}, so a part of {file} is lost"));
            hole.fill_as_damaged(dir)?;
        }
        Ok(())
    }

    /// Names the newest point that restores, preferably one before the selected point.
    fn alternative(&self, target: &Restore<'_>) -> io::Result<String> {
        const NONE: &str = "no other state is usable either. Recover the object from a replica or an earlier version of the store, or back up the original directory to a new place";
        let mut advisor = Advisor::new(self.store, self.catalog, &self.bad_blocks.borrow())?;
        let mut advice = advisor.earlier(self.copy, self.at_ms, target.allow_damage)?;
        if advice.is_none() && self.is_chosen {
            advice = advisor.later(self.copy)?;
        }
        Ok(advice.unwrap_or_else(|| NONE.to_owned()))
    }
}
