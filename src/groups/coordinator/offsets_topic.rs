//! `__consumer_offsets`: commits, group metadata and deletions, and how a flush stores them.
//!
//! Deletes groups and offsets on request. The tombstones are synced before memory changes, so a failure to store them leaves the group in place.

use std::collections::BTreeMap;

use super::Coordinator;
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{CommittedOffset, Now, RequestError, Target};
use crate::groups::state::classic::stored as classic;
use crate::groups::state::committed::Pending;
use crate::groups::state::committed::offset_record::{self, Commit, OffsetKey, Place, TOPIC};
use crate::groups::state::uses::Use;
use crate::groups::state::{Deletions, Groups, check_name, configs, heartbeat, metadata};
use crate::store::{StateLog, Ticket};
use crate::util::clock::Clock;
use crate::util::work;

/// The state log of all groups.
pub(crate) const OFFSETS: StateLog = StateLog {
    topic: TOPIC,
    configs: &offset_record::CONFIGS,
    contents: "committed offsets",
    // The configs of a group without a name.
    unused_key: b"=config ",
};

/// What a group has committed, by topic and partition.
type CommittedOffsets = BTreeMap<String, BTreeMap<u32, CommittedOffset>>;

impl Coordinator<'_> {
    /// Before the flush: appends up to `tombstones_max` tombstones, and the commits of this turn, which it returns.
    pub(crate) fn write_commits(
        &mut self,
        tombstones_max: usize,
        clock: &dyn Clock,
    ) -> Vec<Pending> {
        let committed = &self.groups.committed;
        // The group of a commit may be gone by now.
        if self.groups.is_empty() && !committed.has_writes() {
            return Vec::new();
        }
        let now = clock.now();
        self.groups.set_time(now.wall_ms);
        let (tombstones, mut commits) = self.groups.committed.take_writes(tombstones_max);
        for key in tombstones {
            drop(self.append_tombstone(&key, now));
        }
        for pending in &mut commits {
            let Some(place) = pending.place() else {
                continue;
            };
            let partition = self
                .store
                .logs()
                .partition_key(place.topic, place.partition);
            let log = partition.and_then(|key| self.store.logs().log(key));
            let key = offset_record::key(place);
            if pending.is_use {
                self.groups
                    .uses
                    .note(place.group, place.topic, Use::at(now.wall_ms));
            }
            pending.commit.is_ahead =
                log.is_some_and(|log| pending.commit.offset > log.log_end_offset());
            drop(self.append_value(&key, &offset_record::value(&pending.commit), now));
        }
        // A start would take a commit without its use for one of an older release.
        if !self.groups.uses.changes.0.is_empty() {
            self.write_metadata(clock);
        }
        commits
    }

    /// A value of `None` is a tombstone. Returns the offset after the record.
    pub(super) fn append_record(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        now: Now,
    ) -> Result<i64, RequestError> {
        self.store.append_state(OFFSETS, key, value, &[], now)
    }

    pub(super) fn append_value(
        &mut self,
        key: &[u8],
        value: &str,
        now: Now,
    ) -> Result<i64, RequestError> {
        self.append_record(key, Some(value.as_bytes()), now)
    }

    pub(super) fn append_tombstone(&mut self, key: &[u8], now: Now) -> Result<(), RequestError> {
        let end = self.append_record(key, None, now)?;
        self.groups.committed.tombstones.note_end(end);
        Ok(())
    }

    /// Writes and syncs the tombstones of a topic's offsets.
    ///
    /// # Errors
    /// A state log has failed.
    pub(crate) fn write_tombstones(&mut self, topic: &str, now: Now) -> Result<(), RequestError> {
        let tombstones = self.groups.committed.tombstones.take_topic(topic);
        self.sync_tombstones(&tombstones, now)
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
            .sync_state(OFFSETS, self.groups.committed.tombstones.end(), now)
    }

    /// After the flush: puts the commits in force, unless a state log has failed.
    pub(crate) fn decide_commits(&mut self, commits: Vec<Pending>) {
        let is_stored = self.store.logs().state_error().is_none();
        for pending in commits {
            if let Some(owner) = self.groups.decide(&pending, is_stored) {
                self.renew_deadline(owner);
            }
        }
    }

    /// Commits an offset as the client says it, even one that the log does not reach: the client decides what that means. The flush decides
    /// whether it is kept (`Store::commit_error`).
    ///
    /// # Errors
    /// No such partition, or too many offsets.
    pub(crate) fn commit_offset(
        &mut self,
        group: &str,
        target: Target<'_>,
        committed: &CommittedOffset,
        now: Now,
    ) -> Result<Ticket, RequestError> {
        let (_, partition) = self.store.logs().find_partition(target)?;
        self.groups.set_time(now.wall_ms);
        let topic = String::from_utf8_lossy(target.topic);
        let place = Place::new(group.as_bytes(), &topic, partition);
        self.commit_plainly(place, as_commit(committed))?;
        Ok(Ticket::done(true))
    }

    /// Has the flush store a commit from outside a transaction and a `CONSUME`.
    pub(super) fn commit_plainly(
        &mut self,
        place: Place<'_>,
        commit: Commit,
    ) -> Result<(), RequestError> {
        self.store.logs().check_state_logs()?;
        self.groups.committed.commit(place, commit)?;
        self.groups.overrule(place, self.store.turn());
        self.transactions.note_plain_commit(place);
        Ok(())
    }

    /// Forgets a group that nobody is in, with all of its offsets. No later start finds it again.
    ///
    /// # Errors
    /// That cannot be written.
    pub(crate) fn delete_group(&mut self, group: &[u8], now: Now) -> Result<(), RequestError> {
        self.queue_group_deletion(group);
        self.sync_deletions(now)
    }

    /// Before the flush: appends the membership changes that are not stored yet.
    pub(crate) fn write_metadata(&mut self, clock: &dyn Clock) {
        self.collect_metadata();
        if !self.groups.backlog.is_empty() {
            drop(self.append_metadata(clock.now()));
        }
    }

    /// Makes all membership changes durable now, whatever the fsync policy.
    pub(crate) fn sync_members(&mut self, now: Now) -> Result<(), RequestError> {
        self.collect_metadata();
        self.append_metadata(now)?;
        self.store.sync_state(OFFSETS, StateLog::END, now)?;
        self.confirm_metadata();
        Ok(())
    }

    fn collect_metadata(&mut self) {
        self.groups.backlog.add(&mut self.groups.classic.changes);
        self.groups.backlog.add(self.groups.heartbeat.changes());
        if self.store.is_disowned() {
            // The append would be refused, which suspends all groups. These records are only hints.
            self.groups.uses.changes.0.clear();
        }
        self.groups.backlog.add(&mut self.groups.uses.changes);
    }

    /// Returns the offset after the last record, or 0 if there is none.
    fn append_metadata(&mut self, now: Now) -> Result<i64, RequestError> {
        let backlog = std::mem::take(&mut self.groups.backlog);
        let end = backlog
            .records()
            .try_fold(0, |_, (key, value)| self.append_record(key, value, now));
        self.groups.backlog = backlog;
        end
    }

    /// After a flush or sync: the appended changes are stored, unless a state log has failed.
    pub(crate) fn confirm_metadata(&mut self) {
        if self.store.logs().state_error().is_none() || self.groups.backlog.is_too_large() {
            self.groups.backlog.clear();
        }
    }

    /// Sets group configs durably; a value of `default` removes an override. The `user` is stored with a new dead-letter topic.
    pub(crate) fn alter_group_configs(
        &mut self,
        group: &str,
        changes: &[(&str, &str)],
        user: Option<String>,
        may_create_topic: bool,
        validate_only: bool,
        now: Now,
    ) -> Result<(), RequestError> {
        check_name(group.as_bytes())?;
        self.queries().check_commits()?;
        let mut overrides = self.groups.configs.altered(group, changes)?;
        if changes.iter().any(|(name, _)| *name == DEAD_LETTER_TOPIC) {
            overrides.remove(configs::DEAD_LETTER_SETTER);
            if let Some(topic) = overrides.get(DEAD_LETTER_TOPIC) {
                self.check_dead_letter_prefix(topic)?;
                self.prepare_dead_letters(group, topic, may_create_topic && !validate_only, now)?;
                overrides.extend(user.map(|user| (configs::DEAD_LETTER_SETTER.to_owned(), user)));
            }
        }
        if validate_only {
            return Ok(());
        }
        let json = serde_json::json!(overrides).to_string();
        let value = (!overrides.is_empty()).then_some(json.as_bytes());
        let end = self.append_record(&metadata::key(&[configs::TAG, group]), value, now)?;
        self.store.sync_state(OFFSETS, end, now)?;
        for &(name, _) in changes {
            if name.ends_with(".assignment.interval.ms") && overrides.contains_key(name) {
                log::warn!("the group config {name} has no effect: assignments are never delayed");
            }
        }
        let old = self.groups.configs.share(group);
        self.groups.configs.set(group, overrides);
        let new = self.groups.configs.share(group);
        self.groups
            .shares
            .shorten_delays(group, &old, &new, now.mono);
        self.groups.shares.wake_group(group);
        Ok(())
    }

    /// Selects a group without members for [`Coordinator::sync_deletions`].
    pub(crate) fn queue_group_deletion(&mut self, group: &[u8]) {
        if let Ok(id) = std::str::from_utf8(group) {
            self.groups.classic.drop_pending(id);
            let shares = &self.groups.shares;
            for topic in shares.topics(id) {
                work::charge(shares.in_topic(id, topic).len() * work::CALL);
            }
        }
        let deletions = &mut self.groups.deletions;
        deletions.groups.insert(group.into());
        for (place, _) in self.groups.committed.of_group(group) {
            work::charge(work::CALL);
            deletions.offsets.insert(OffsetKey::new(place));
        }
    }

    /// Selects one offset for [`Coordinator::sync_deletions`].
    pub(crate) fn queue_offset_deletion(
        &mut self,
        group: &[u8],
        target: Target<'_>,
    ) -> Result<(), RequestError> {
        let (_, partition) = self.store.logs().find_partition(target)?;
        let topic = String::from_utf8_lossy(target.topic);
        let key = OffsetKey::new(Place::new(group, &topic, partition));
        self.groups.deletions.offsets.insert(key);
        Ok(())
    }

    /// Deletes all that was selected, with one sync.
    pub(crate) fn sync_deletions(&mut self, now: Now) -> Result<(), RequestError> {
        let deletions = std::mem::take(&mut self.groups.deletions);
        self.store_deletions(&deletions, now)?;
        self.transactions.drop_offsets(|place| {
            deletions.groups.contains(place.group)
                || deletions.offsets.contains(&OffsetKey::new(place))
        });
        for place in deletions.offsets.iter().map(OffsetKey::place) {
            self.groups.committed.remove(place);
            self.groups.drop_if_unused(place.group, place.topic);
        }
        for group in &deletions.groups {
            if let Some(name) = self.groups.as_share(group) {
                self.end_waiting_takes(name);
            }
            self.groups.forget(group);
            self.groups.drop_empty_metadata(group);
        }
        self.store_changed_transactions(now)
    }

    /// Also stores the earlier changes that wait for a flush: without them, a restart could restore a part of a group.
    fn store_deletions(&mut self, deletions: &Deletions, now: Now) -> Result<(), RequestError> {
        self.collect_metadata();
        let end = self.append_metadata(now)?;
        self.groups.committed.tombstones.note_end(end);
        self.append_tombstones(deletions, now)?;
        let tombstones = self.groups.committed.tombstones.take_all();
        self.sync_tombstones(&tombstones, now)?;
        self.confirm_metadata();
        Ok(())
    }

    fn append_tombstones(&mut self, deletions: &Deletions, now: Now) -> Result<(), RequestError> {
        for place in deletions.offsets.iter().map(OffsetKey::place) {
            if self.groups.committed.get(place).is_some() {
                self.append_tombstone(&offset_record::key(place), now)?;
            }
        }
        for id in deletions
            .groups
            .iter()
            .filter_map(|group| std::str::from_utf8(group).ok())
        {
            let keys = self.groups.shares.record_keys(id, None).into_iter();
            for key in keys.chain(self.groups.uses.record_keys(id)) {
                self.append_tombstone(&key, now)?;
            }
            if self.groups.classic.view(id).is_some() && !self.groups.classic.has_members(id) {
                self.append_tombstone(&metadata::key(&[classic::GROUP_TAG, id]), now)?;
            }
            if self.groups.heartbeat.contains(id) && !self.groups.heartbeat.has_members(id) {
                self.append_tombstone(&metadata::key(&[heartbeat::GROUP_TAG, id]), now)?;
            }
        }
        Ok(())
    }
}

impl Groups {
    /// What a group has committed of a partition.
    pub(crate) fn committed_offset(
        &self,
        group: &str,
        topic: &str,
        partition: u32,
    ) -> Option<CommittedOffset> {
        let place = Place::new(group.as_bytes(), topic, partition);
        self.committed.get(place).map(as_committed)
    }

    /// Everything that a group has committed.
    pub(crate) fn committed_offsets(&self, group: &str) -> CommittedOffsets {
        let mut topics = CommittedOffsets::new();
        for (place, commit) in self.committed.of_group(group.as_bytes()) {
            let of_topic = topics.entry(place.topic.to_owned()).or_default();
            of_topic.insert(place.partition, as_committed(commit));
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
pub(crate) fn as_commit(committed: &CommittedOffset) -> Commit {
    let metadata = &*committed.metadata;
    Commit {
        leader_epoch: Some(committed.epoch).filter(|epoch| *epoch >= 0),
        metadata: (!metadata.is_empty()).then(|| metadata.into()),
        ..Commit::at(committed.offset)
    }
}
