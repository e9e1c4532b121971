//! Committed offsets for clients that manage them: commit, look up, delete.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;

use crate::api::{CommitAnswer, CommittedOffset, Now, RequestError, Target};
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::committed::offset_record::{Commit, Place};
use crate::broker::groups::{Groups, Ticket};
use crate::fs::Fs;

/// What a group has committed, by topic and partition.
type CommittedOffsets = BTreeMap<String, BTreeMap<u32, CommittedOffset>>;

impl<F: Fs> Coordinator<'_, F> {
    /// Commits an offset as the client says it, even one that the log does not reach: the client decides what that means. The flush decides
    /// whether it is kept (`Broker::commit_error`).
    ///
    /// # Errors
    /// No such partition, or too many offsets.
    pub(in crate::broker) fn commit_offset(
        &mut self,
        group: &str,
        target: Target<'_>,
        committed: &CommittedOffset,
        now: Now,
    ) -> Result<Ticket, RequestError> {
        let (_, partition) = self.store.find_partition(target)?;
        self.groups.set_time(now.wall_ms);
        let commit = as_commit(committed);
        let place = Place {
            group: group.as_bytes(),
            topic: &String::from_utf8_lossy(target.topic),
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
    ) -> Result<(), RequestError> {
        self.store.check_state_logs()?;
        self.groups.committed.commit(place, commit)?;
        self.groups.overrule(place, self.store.turn);
        self.transactions.note_plain_commit(place);
        Ok(())
    }

    /// Forgets a group that nobody is in, with all of its offsets. No later start finds it again.
    ///
    /// # Errors
    /// That cannot be written.
    pub(in crate::broker) fn delete_group(
        &mut self,
        group: &[u8],
        now: Now,
    ) -> Result<(), RequestError> {
        self.queue_group_deletion(group);
        self.sync_deletions(now)
    }
}

impl Groups {
    /// What a group has committed of a partition.
    pub(in crate::broker) fn committed_offset(
        &self,
        group: &str,
        topic: &str,
        partition: u32,
    ) -> Option<CommittedOffset> {
        let commit = self.committed.get(Place {
            group: group.as_bytes(),
            topic,
            partition,
        })?;
        Some(as_committed(commit))
    }

    /// Everything that a group has committed.
    pub(in crate::broker) fn committed_offsets(&self, group: &str) -> CommittedOffsets {
        let mut topics = CommittedOffsets::new();
        for (topic, partition, commit) in self.committed.of_group(group.as_bytes()) {
            let of_topic = topics.entry(topic.to_owned()).or_default();
            of_topic.insert(partition, as_committed(commit));
        }
        topics
    }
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
