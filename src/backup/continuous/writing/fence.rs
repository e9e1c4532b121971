//! Stops a broker and its backup once another directory has continued their history.
//!
//! The store is asked only after a gap in which a takeover can have happened: a start, an outage,
//! a pause, or a time in which the points went somewhere else. An original that stores points
//! without such a gap is alive, so a rehearsal beside it must become a fork.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::backup::continuous::format::catalog::{self, Catalog};
use crate::backup::continuous::identity::{Identity, Replacement, State};
use crate::backup::now_ms;
use crate::backup::objects::{Location, ObjectStore};

/// A longer pause between rounds, beyond their interval, is a gap: the machine was frozen.
const PAUSE_MAX_MS: i64 = 10_000;

/// The same within a round, whose uploads may just be slow.
const ROUND_MAX_MS: i64 = 60_000;

#[derive(Debug, thiserror::Error)]
#[error(
    "this data directory has been replaced: another broker has restored the backup, and continued \
     it in the copy {successor}. To rescue records that the backup lacks, start without --backup \
     and --require-backup, on an address that no client uses. If this broker is the rightful one, \
     stop the other, and give --backup a new prefix. If the other was a rehearsal, you can instead \
     bring back the disk that it used and delete the rehearsal's copies, as \
     docs/reference/backup-stores.md describes"
)]
struct Replaced {
    successor: String,
}

/// Whether the error says that the directory was replaced. No retry helps then.
pub(crate) fn is_replaced(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(cause) if cause.is::<Replaced>())
}

#[derive(Clone)]
pub(crate) struct Fence {
    root: PathBuf,
    store: Arc<dyn ObjectStore>,
    location_hash: String,
    /// A mount can put another store at a path without any gap.
    pub(crate) is_path: bool,
    interval_ms: i64,
    /// When a gap begins, by the wall clock, which also runs during a suspend.
    pub(crate) deadline_ms: i64,
    /// Set by a gap, until a round succeeds.
    is_in_doubt: bool,
    /// The copies that were last found to include no successor.
    checked_copies: Option<Vec<String>>,
}

impl Fence {
    pub(crate) fn new(
        root: &Path,
        location: &Location,
        store: Arc<dyn ObjectStore>,
        interval_ms: i64,
    ) -> io::Result<Self> {
        Ok(Self {
            root: root.to_owned(),
            store,
            location_hash: location.hash()?,
            is_path: matches!(location, Location::Path(_)),
            interval_ms,
            deadline_ms: 0,
            is_in_doubt: true,
            checked_copies: None,
        })
    }

    /// After a gap, fails if the directory was replaced or the store cannot be read.
    /// `own` is the copy that this process wrote last.
    pub(crate) fn check(&mut self, own: Option<&str>) -> io::Result<()> {
        self.renew_deadline(ROUND_MAX_MS);
        if !self.is_in_doubt {
            return Ok(());
        }
        // A service manager may restart a replaced broker for months, and listings are expensive.
        if let Some(copy) = self.noted_copy()
            && let Ok(Some(_)) = catalog::first_header(&*self.store, &copy)
        {
            return self.check_note();
        }
        let names = catalog::names_with(&*self.store, own)?;
        if self.checked_copies.as_ref() != Some(&names) {
            self.check_copies(&names)?;
            self.checked_copies = Some(names);
        }
        Ok(())
    }

    /// As [`Self::check`], for a store that turns out to lack the copy `own`.
    pub(crate) fn check_now(&mut self, own: &str) -> io::Result<()> {
        self.is_in_doubt = true;
        self.check(Some(own))
    }

    pub(crate) fn end_round(&mut self, has_succeeded: bool) {
        self.is_in_doubt = !has_succeeded;
        self.checked_copies = None;
        self.renew_deadline(PAUSE_MAX_MS);
    }

    fn renew_deadline(&mut self, allowance_ms: i64) {
        let now_ms = now_ms();
        self.is_in_doubt |= now_ms > self.deadline_ms;
        self.deadline_ms = now_ms + self.interval_ms + allowance_ms;
    }

    /// Fails if an earlier check has found a successor in this location.
    pub(crate) fn check_note(&self) -> io::Result<()> {
        match self.noted_copy() {
            Some(successor) => Err(io::Error::other(Replaced { successor })),
            None => Ok(()),
        }
    }

    fn note(&self) -> Option<Replacement> {
        let mut notes = State::read(&self.root).replaced_by.into_iter();
        notes.find(|note| note.location == self.location_hash)
    }

    fn noted_copy(&self) -> Option<String> {
        self.note().map(|note| note.copy)
    }

    fn check_copies(&self, names: &[String]) -> io::Result<()> {
        let Some(newest) = names.last() else {
            return self.check_note();
        };
        let identity = Identity::read(&self.root)?;
        let header = catalog::first_header(&*self.store, newest)?;
        if header.is_some_and(|first| identity.wrote(&first)) {
            return self.clear_note(names);
        }
        let catalog = Catalog::read(&*self.store)?;
        // Some stores still list the folder of a deleted copy.
        if catalog
            .copies
            .last()
            .is_some_and(|copy| copy.is_written_by(&identity))
        {
            return self.clear_note(names);
        }
        let successor = match self.noted_copy() {
            // That copy has been pruned.
            Some(_) => catalog.copies.last(),
            None => catalog.successor_of(&identity),
        };
        let Some(successor) = successor else {
            return self.check_note();
        };
        let continued = match self.note() {
            Some(note) => note.continued,
            None => successor.previous_copy().map(str::to_owned),
        };
        // Without the note, the directory is still refused whenever the store can be reached.
        let _ = State::update(&self.root, &|state| {
            state
                .replaced_by
                .retain(|note| note.location != self.location_hash);
            state.replaced_by.push(Replacement {
                location: self.location_hash.clone(),
                copy: successor.name.clone(),
                continued: continued.clone(),
            });
        });
        Err(io::Error::other(Replaced {
            successor: successor.name.clone(),
        }))
    }

    /// Called if the newest of `names` is this directory's.
    fn clear_note(&self, names: &[String]) -> io::Result<()> {
        let Some(note) = self.note() else {
            return Ok(());
        };
        // Copies below an empty mount point do not show that the successor is gone.
        if note.continued.is_some_and(|copy| !names.contains(&copy)) {
            return self.check_note();
        }
        let others = |note: &Replacement| note.location != self.location_hash;
        State::update(&self.root, &|state| state.replaced_by.retain(others)).map(drop)
    }
}
