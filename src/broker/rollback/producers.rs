//! Decides on transactional offset commits that name no member, which no eviction can fence.
//!
//! An *application* is the address, user and group of such a commit, because its consumer and its
//! producer may have different client ids. If both started after the rollback, the commit is
//! accepted. Any other producer must abort, which sends its consumer back to the committed offsets.
//! Instances on one host look alike, so none counts as new beside a survivor that has yet to abort.

use std::collections::{HashMap, HashSet};

use super::{ENTRIES_MAX, hash};
use crate::api::ConnectionId;
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::storage::data_dir::rollback::CommittingProducer;

/// The evidence that applications are new. It is not stored: without it, a producer aborts once.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// Hashes of the transactional ids that have initialized.
    initialized: HashSet<u64>,
    /// Hashes of those that have used a producer id from before the rollback.
    fenced: HashSet<u64>,
    /// The connections on which a member has learned of its eviction.
    evicted: HashSet<u64>,
    /// The application of each of those that is still open, and may hold a lost position.
    stale: HashMap<ConnectionId, u64>,
    /// The applications whose consumer has fetched its offsets, each with a hash of its address
    /// and user.
    consumers: HashMap<u64, u64>,
}

impl Arrivals {
    fn is_new(&self, id: u64, application: u64) -> bool {
        self.initialized.contains(&id)
            && !self.fenced.contains(&id)
            && self.consumers.contains_key(&application)
            && self.stale.values().all(|other| *other != application)
    }
}

/// Returns whether the set lacked the value.
fn insert_if_room(set: &mut HashSet<u64>, value: u64) -> bool {
    if set.len() < ENTRIES_MAX {
        set.insert(value)
    } else {
        !set.contains(&value)
    }
}

impl<F: Fs> Store<F> {
    pub(in crate::broker) fn note_producer_start(&mut self, id: &str) {
        if self.recent_rollback().is_some() {
            insert_if_room(&mut self.rollback.arrivals.initialized, hash(id));
        }
    }

    pub(in crate::broker) fn note_consumer_start(&mut self, application: u64, host: u64) {
        let consumers = &mut self.rollback.arrivals.consumers;
        if consumers.len() < ENTRIES_MAX {
            consumers.insert(application, host);
        }
    }

    pub(in crate::broker) fn has_new_consumer(&self, application: u64) -> bool {
        self.rollback.arrivals.consumers.contains_key(&application)
    }

    /// The survivor may return under another id, so no consumer on its host counts as new any more.
    pub(in crate::broker) fn note_old_producer(&mut self, id: &str, host: u64) {
        let arrivals = &mut self.rollback.arrivals;
        if insert_if_room(&mut arrivals.fenced, hash(id)) {
            arrivals.consumers.retain(|_, other| *other != host);
        }
    }

    pub(in crate::broker) fn note_old_consumer(
        &mut self,
        application: u64,
        connection: ConnectionId,
    ) {
        self.rollback.arrivals.consumers.remove(&application);
        insert_if_room(&mut self.rollback.arrivals.evicted, connection.0);
    }

    pub(in crate::broker) fn note_stale_position(
        &mut self,
        application: u64,
        connection: ConnectionId,
    ) {
        self.rollback.arrivals.stale.insert(connection, application);
    }

    /// The consumer has disconnected, or has returned to its committed offsets after a refusal.
    pub(in crate::broker) fn forget_stale_position(&mut self, connection: ConnectionId) {
        self.rollback.arrivals.stale.remove(&connection);
    }

    pub(in crate::broker) fn is_old_consumer(&self, connection: ConnectionId) -> bool {
        self.rollback.arrivals.evicted.contains(&connection.0)
    }

    /// Whether to refuse the commit. After a refusal, the application must fetch its offsets.
    pub(in crate::broker) fn refuse_producer(&mut self, id: &str, application: u64) -> bool {
        let id = hash(id);
        let Some(latest) = &mut self.rollback.file.latest else {
            return false;
        };
        let mut producers = latest.producers.iter();
        if let Some(known) = producers.find(|it| (it.id, it.application) == (id, application)) {
            return !known.has_fetched;
        }
        let is_new = self.rollback.arrivals.is_new(id, application);
        if latest.producers.len() < ENTRIES_MAX {
            latest.producers.push(CommittingProducer {
                id,
                application,
                has_fetched: is_new,
            });
            self.rollback.is_dirty = true;
        }
        !is_new
    }

    /// The application has fetched its group's offsets. Returns whether that ends a refusal.
    pub(in crate::broker) fn admit_producers(&mut self, application: u64) -> bool {
        let Some(latest) = &mut self.rollback.file.latest else {
            return false;
        };
        let mut was_refused = false;
        for producer in &mut latest.producers {
            if producer.application == application && !producer.has_fetched {
                (producer.has_fetched, was_refused) = (true, true);
            }
        }
        self.rollback.is_dirty |= was_refused;
        was_refused
    }
}
