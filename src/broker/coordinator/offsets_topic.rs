//! `__consumer_offsets`: each flush writes committed offsets and their tombstones to it.

#![forbid(unsafe_code)]

use crate::api::{ApiError, Now, RequestError};
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::Ticket;
use crate::broker::groups::committed::Pending;
use crate::broker::groups::committed::offset_record::{self, TOPIC};
use crate::broker::store::Store;
use crate::broker::write::state_log::StateLog;
use crate::clock::Clock;
use crate::fs::Fs;

/// The state log of all groups.
pub(in crate::broker) const OFFSETS: StateLog = StateLog {
    topic: TOPIC,
    configs: &offset_record::CONFIGS,
    contents: "committed offsets",
    // The configs of a group without a name.
    unused_key: b"=config ",
};

impl<F: Fs> Coordinator<'_, F> {
    /// Before the flush: appends up to `most_forgotten` tombstones, and the commits of this turn, which it returns.
    pub(in crate::broker) fn write_commits(
        &mut self,
        most_forgotten: usize,
        clock: &dyn Clock,
    ) -> Vec<Pending> {
        let committed = &self.groups.committed;
        // The group of a commit may be gone by now.
        if self.groups.is_empty() && !committed.has_writes() {
            return Vec::new();
        }
        let now = clock.now();
        self.groups.set_time(now.wall_ms);
        let (forgotten, mut commits) = self.groups.committed.take_writes(most_forgotten);
        for key in forgotten {
            drop(self.append_tombstone(&key, now));
        }
        for pending in &mut commits {
            let key = pending
                .place()
                .and_then(|at| self.store.partition_key(at.topic, at.partition));
            let log = key.and_then(|key| self.store.log(key));
            pending.commit.is_ahead =
                log.is_some_and(|log| pending.commit.offset > log.log_end_offset());
            if let Some(key) = pending.place().map(offset_record::key) {
                let value = offset_record::value(&pending.commit);
                drop(
                    self.store
                        .append_state(OFFSETS, &key, Some(value.as_bytes()), now),
                );
            }
        }
        commits
    }

    pub(super) fn append_tombstone(&mut self, key: &[u8], now: Now) -> Result<(), RequestError> {
        let end = self.store.append_state(OFFSETS, key, None, now)?;
        self.groups.committed.forgotten.note_end(end);
        Ok(())
    }

    /// Writes and syncs what is to be forgotten of a topic.
    ///
    /// # Errors
    /// A state log has failed.
    pub(in crate::broker) fn write_forgotten(
        &mut self,
        topic: &str,
        now: Now,
    ) -> Result<(), RequestError> {
        let forgotten = self.groups.committed.forgotten.take_topic(topic);
        self.sync_tombstones(&forgotten, now)
    }

    /// Appends these tombstones, and syncs them with all earlier ones.
    pub(super) fn sync_tombstones(
        &mut self,
        keys: &[Box<[u8]>],
        now: Now,
    ) -> Result<(), RequestError> {
        for key in keys {
            self.append_tombstone(key, now)?;
        }
        self.store
            .sync_state(OFFSETS, self.groups.committed.forgotten.end(), now)
    }

    /// After the flush: puts the commits in force, unless a state log has failed.
    pub(in crate::broker) fn decide_commits(&mut self, commits: Vec<Pending>) {
        let is_stored = self.store.state_error().is_none();
        for pending in commits {
            if let Some(owner) = self.groups.decide(&pending, is_stored) {
                self.renew_deadline(owner);
            }
        }
    }
}

impl<F: Fs> Store<F> {
    /// Whether the committed offsets are known. A group that is taken for a new one misses records, or gets them again.
    ///
    /// # Errors
    /// `STORAGE`: the start could not read them.
    pub(in crate::broker) fn check_commits(&self) -> Result<(), RequestError> {
        if self.durability.are_groups_unloaded {
            self.check_state(OFFSETS)?;
            self.check_state_logs()?;
        }
        Ok(())
    }

    /// Why the flush could not store an ACK or COMMIT; `None` where it did. Asked between the flush and `Broker::end_turn`.
    pub(in crate::broker) fn commit_error(&self, ticket: Ticket) -> Option<&ApiError> {
        self.state_error().filter(|_| ticket.awaits_flush)
    }
}
