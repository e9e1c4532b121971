//! Finds unused blocks after a failed round. Pruning follows a stored point, for which a full
//! store has no room. This deletes no copy, because no newer one takes its place.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::garbage::{GARBAGE_MAX, Listed, Unused};
use crate::backup::continuous::format::blocks::{self, PrefixSet, Sha256};
use crate::backup::continuous::format::catalog::{self, Catalog};
use crate::backup::continuous::format::ledger::Needed;
use crate::backup::continuous::identity::Identity;
use crate::backup::continuous::parallel::Task;
use crate::backup::objects::ObjectStore;

/// A search takes many listings, so it is repeated only this often, or if the copies change.
const SEARCH_INTERVAL: Duration = Duration::from_mins(15);

/// Runs the searches in the background, so that they delay neither the next round nor a stop.
#[derive(Default)]
pub(crate) struct Reclaimer {
    running: Option<Task<Option<Outcome>>>,
    /// The listing of the copies at the latest search, and when that ended.
    searched: Option<(Vec<String>, Instant)>,
    /// What the latest search has to say to the operator of a full store.
    pub(crate) advice: Option<String>,
}

struct Outcome {
    names: Vec<String>,
    room: io::Result<Room>,
}

/// What can be deleted.
struct Room {
    garbage: Vec<Sha256>,
    /// Only the operator deletes these.
    older_copies: Vec<String>,
    newest_copy: String,
}

impl Reclaimer {
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn start(&mut self, search: Search) {
        let searched = self.searched.clone();
        let recent = searched.filter(|(_, time)| time.elapsed() < SEARCH_INTERVAL);
        let work = move || {
            // The round has reported an outage.
            let names = catalog::names(&*search.store).ok()?;
            let is_due = recent.is_none_or(|(known, _)| known != names);
            is_due.then(|| Outcome {
                names,
                room: search.run(),
            })
        };
        // Without a thread, the next failed round tries again.
        self.running = Task::spawn(|_| work()).ok();
    }

    /// The unused blocks, if a search has ended or `waits` is set.
    pub(crate) fn collect(&mut self, waits: bool) -> Option<Vec<Sha256>> {
        let task = self.running.take_if(|task| waits || task.is_finished())?;
        let Outcome { names, room } = task.join()?;
        self.advice = Some(match &room {
            Ok(room) => room.advice(),
            Err(error) => not_deleted(error),
        });
        let garbage = room.map(|room| room.garbage).unwrap_or_default();
        self.searched = (garbage.len() < GARBAGE_MAX).then(|| (names, Instant::now()));
        Some(garbage)
    }
}

pub(crate) fn not_deleted(error: &io::Error) -> String {
    format!("Unused blocks are not deleted: {error}")
}

impl Room {
    fn advice(&self) -> String {
        let newest = &self.newest_copy;
        let folders = match self.older_copies.as_slice() {
            [] => {
                return format!("Even if the store is full, keep copies/{newest}/, the only copy");
            }
            [only] => format!("the folder copies/{only}/"),
            [first, .., last] => {
                format!("the folders from copies/{first}/ to copies/{last}/, oldest first")
            }
        };
        format!(
            "If the store is full and you can give up earlier points, you may delete {folders}; \
             the backup then deletes the unused blocks. Keep copies/{newest}/ and blocks/"
        )
    }
}

/// It shares nothing with the writer, which spares the blocks that it uploads meanwhile.
pub(crate) struct Search {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) identity: Identity,
    /// A copy that the writer knows to be in the store, or to be on its way.
    pub(crate) known_copy: Option<String>,
    /// What the writer's pending point names, and what its next one may name.
    pub(crate) needed: Needed,
}

impl Search {
    fn run(self) -> io::Result<Room> {
        let store = &*self.store;
        let catalog = Catalog::read(store)?;
        if let Some(name) = &self.known_copy {
            catalog.confirm(store, name)?;
        }
        if let Some(fork) = catalog.fork() {
            return Err(io::Error::other(fork));
        }
        let copies = Listed::all(store, &catalog)?;
        let Some((newest, older)) = copies.split_last() else {
            return Err(io::Error::other("the store has no copy yet"));
        };
        self.check_newest(newest)?;
        // A failed upload is newer than the newest copy, and leaves no room for another.
        let unused = Unused::list(store, store.time().max(newest.points.stored_at))?;
        unused.spare(self.needed)?;
        let mut room = Room {
            garbage: Vec::new(),
            older_copies: older.iter().map(|old| old.copy.name.clone()).collect(),
            newest_copy: newest.copy.name.clone(),
        };
        if !unused.is_empty() {
            // On a full store, a damaged older copy never expires.
            let with_advice = |error| io::Error::other(format!("{error}. {}", room.advice()));
            unused.spare_copies(&copies).map_err(with_advice)?;
        }
        room.garbage = unused.hashes()?;
        Ok(room)
    }

    /// Fails unless the newest copy is this directory's, and can stand in for all others.
    fn check_newest(&self, newest: &Listed<'_>) -> io::Result<()> {
        let (store, name) = (&*self.store, &newest.copy.name);
        let refuse = |reason: &str| {
            Err(io::Error::other(format!(
                "the newest copy, {name}, {reason}"
            )))
        };
        let last = newest.copy.last_header(store)?;
        let Some((last, _)) = last.filter(|(last, _)| last.damage.is_none()) else {
            return refuse("has damage");
        };
        if !self.identity.wrote(&last) || self.identity.is_older_than(&last) {
            return refuse("was not written from this data directory");
        }
        let needed = newest.needed(store)?;
        let present = PrefixSet::list(store, &blocks::is_readable)?;
        let missing = needed.find_missing(store, &mut |hash| present.contains(hash))?;
        if !missing.is_empty() {
            return refuse("lacks blocks");
        }
        Ok(())
    }
}
