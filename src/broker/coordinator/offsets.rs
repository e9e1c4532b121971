//! Committed offsets for clients that manage them: commit, look up, delete.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;

use crate::api::{ApiError, CommitAnswer, CommittedOffset, Now, Target};
use crate::broker::groups::Ticket;
use crate::broker::groups::committed::offset_record::{Commit, Place};
use crate::broker::{Broker, errors};
use crate::fs::Fs;
use crate::storage::data_dir::random_id;

/// What a group has committed, by topic and partition.
type CommittedOffsets = BTreeMap<String, BTreeMap<u32, CommittedOffset>>;

impl<F: Fs> Broker<F> {
    /// Commits an offset as the client says it, even one that the log does not reach: the client decides what that means. The flush decides
    /// whether it is kept ([`Broker::commit_error`]).
    ///
    /// # Errors
    /// No such partition, or too many offsets.
    pub fn commit_offset(
        &mut self,
        group: &str,
        target: Target<'_>,
        committed: &CommittedOffset,
        now: Now,
    ) -> Result<Ticket, ApiError> {
        let (_, partition) = self.find_partition(target)?;
        self.groups.set_time(now.wall_ms);
        let commit = as_commit(committed);
        let place = Place {
            group: group.as_bytes(),
            topic: name_of(target)?,
            partition,
        };
        self.commit_plainly(place, commit)?;
        Ok(Ticket::after_flush(CommitAnswer::Done))
    }

    /// Has the flush store a commit from outside a transaction and a `CONSUME`.
    pub(super) fn commit_plainly(
        &mut self,
        place: Place<'_>,
        commit: Commit,
    ) -> Result<(), ApiError> {
        self.check_state_logs()?;
        self.groups.committed.commit(place, commit)?;
        self.groups.overrule(place, self.turn);
        self.transactions.note_plain_commit(place);
        Ok(())
    }

    /// What a group has committed of a partition.
    #[must_use]
    pub fn committed_offset(
        &self,
        group: &str,
        topic: &str,
        partition: u32,
    ) -> Option<CommittedOffset> {
        let commit = self.groups.committed.get(Place {
            group: group.as_bytes(),
            topic,
            partition,
        })?;
        Some(as_committed(commit))
    }

    /// Everything that a group has committed.
    #[must_use]
    pub fn committed_offsets(&self, group: &str) -> CommittedOffsets {
        let mut topics = CommittedOffsets::new();
        for (topic, partition, commit) in self.groups.committed.of_group(group.as_bytes()) {
            let of_topic = topics.entry(topic.to_owned()).or_default();
            of_topic.insert(partition, as_committed(commit));
        }
        topics
    }

    /// Forgets what a group has committed of a partition, on the disk with [`Broker::write_forgotten`].
    ///
    /// # Errors
    /// No such partition.
    pub fn delete_offset(&mut self, group: &str, target: Target<'_>) -> Result<(), ApiError> {
        let (_, partition) = self.find_partition(target)?;
        let place = Place {
            group: group.as_bytes(),
            topic: name_of(target)?,
            partition,
        };
        self.check_state_logs()?;
        self.groups.committed.forget(place);
        self.transactions.drop_offsets(|staged| staged == place);
        Ok(())
    }

    /// Forgets a group that nobody is in, with all of its offsets. No later start finds it again.
    ///
    /// # Errors
    /// That cannot be written.
    pub fn delete_group(&mut self, group: &[u8], now: Now) -> Result<(), ApiError> {
        self.queue_group_deletion(group);
        self.sync_deletions(now)
    }

    /// An id for a producer that was never given before: 63 random bits.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn new_producer_id(&self) -> Result<i64, ApiError> {
        random_id().map_err(|error| errors::of_system(&error))
    }

    /// The largest timestamp of a partition's records; `None` where there are none.
    ///
    /// # Errors
    /// No such partition, or its files cannot be read.
    pub fn largest_timestamp(&mut self, target: Target<'_>) -> Result<Option<i64>, ApiError> {
        let (key, _) = self.find_partition(target)?;
        let largest = self.written(key)?.log.largest_of_all();
        largest.map_err(|error| self.explain_error(key, &error))
    }
}

fn name_of(target: Target<'_>) -> Result<&str, ApiError> {
    std::str::from_utf8(target.topic).map_err(|_| errors::unknown_topic(target.topic))
}

/// An offset as clients are told. Where the log lost its end, that is the new end: what comes there is new to the group.
fn as_committed(commit: &Commit) -> CommittedOffset {
    CommittedOffset {
        offset: commit.offset,
        epoch: commit.leader_epoch.unwrap_or(-1),
        metadata: commit.metadata.as_deref().unwrap_or_default().into(),
    }
}

/// A client's offset as it is stored.
pub(super) fn as_commit(committed: &CommittedOffset) -> Commit {
    let metadata = &*committed.metadata;
    Commit {
        leader_epoch: Some(committed.epoch).filter(|epoch| *epoch >= 0),
        metadata: (!metadata.is_empty()).then(|| metadata.into()),
        ..Commit::at(committed.offset)
    }
}
