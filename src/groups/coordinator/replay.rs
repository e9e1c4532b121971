//! Rebuilds the groups from `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};

use super::offsets_topic::OFFSETS;
use super::share::offers::{self, InterruptedSteps};
use crate::api::Now;
use crate::configs::GroupOverrides;
use crate::groups::coordinator::Coordinator;
use crate::groups::state::attendance::RecordTimes;
use crate::groups::state::classic::stored as classic;
use crate::groups::state::committed::Committed;
use crate::groups::state::committed::offset_record::{self, Place};
use crate::groups::state::metadata::Key;
use crate::groups::state::share::{pages, snapshot};
use crate::groups::state::uses::{self, Uses};
use crate::groups::state::{configs, heartbeat};
use crate::record::StoredRecord;
use crate::storage::Error;

use crate::util::ordered::CollectTree;

/// What every load restores.
#[derive(Debug, Default)]
pub(super) struct StoredOffsets {
    pub(super) committed: Committed,
    pub(super) shares: snapshot::Replayed,
    pub(super) times: RecordTimes,
    pub(super) configs: BTreeMap<String, GroupOverrides>,
    replay_steps: InterruptedSteps,
}

/// What only the first load restores.
#[derive(Debug, Default)]
pub(super) struct StoredMembers {
    classic: classic::ReplayedGroups,
    consumer: heartbeat::ReplayedGroups,
    pub(super) uses: Uses,
}

impl StoredMembers {
    /// Whether the group has or had Kafka clients as members.
    #[cfg(feature = "cli")]
    pub(super) fn has_group(&self, group: &[u8]) -> bool {
        str::from_utf8(group)
            .is_ok_and(|id| self.classic.0.contains_key(id) || self.consumer.0.contains_key(id))
    }
}

impl StoredOffsets {
    /// Applies the next record of the topic.
    pub(super) fn apply(&mut self, members: &mut StoredMembers, stored: &StoredRecord<'_>) {
        let Some(key) = stored.record.key.and_then(Key::parse) else {
            return self.apply_commit(stored);
        };
        let (value, time_ms) = (stored.record.value, stored.record.timestamp);
        if value.is_some() && [snapshot::TAG, pages::TAG].contains(&key.tag.as_str()) {
            self.times.of_jobs.insert(key.group.clone(), time_ms);
        }
        let applied = match key.tag.as_str() {
            classic::GROUP_TAG | classic::MEMBER_TAG => members.classic.apply(key, value),
            heartbeat::GROUP_TAG | heartbeat::MEMBER_TAG => members.consumer.apply(key, value),
            uses::TAG | uses::BYTES_TAG => {
                self.times.of_uses.insert(uses::group_of(&key), time_ms);
                members.uses.apply(&key, value)
            }
            snapshot::TAG => self.shares.apply(key, value),
            pages::TAG => self.shares.apply_page(key, value),
            offers::TAG => self.replay_steps.apply(key, value),
            configs::TAG => self.apply_configs(key.group, value),
            _ => return self.apply_commit(stored),
        };
        if let Err(error) = applied {
            log::warn!(
                "{} has invalid group metadata at offset {}: {error}",
                OFFSETS.topic,
                stored.offset
            );
        }
    }

    fn apply_commit(&mut self, stored: &StoredRecord<'_>) {
        let record = &stored.record;
        let key = record.key.and_then(offset_record::parse_key);
        let value = record.value.map(offset_record::parse_value);
        let (Some((group, topic, partition)), None | Some(Some(_))) = (key, &value) else {
            log::warn!(
                "{} has a record at offset {} that is not a commit",
                OFFSETS.topic,
                stored.offset
            );
            return;
        };
        let place = Place::new(&group, topic, partition);
        match value.flatten() {
            None => self.committed.remove(place),
            Some(commit) => self.committed.set(place, commit, record.timestamp),
        }
    }

    fn apply_configs(&mut self, group: String, value: Option<&[u8]>) -> serde_json::Result<()> {
        match value {
            Some(value) => self.configs.insert(group, serde_json::from_slice(value)?),
            None => self.configs.remove(&group),
        };
        Ok(())
    }
}

impl Coordinator<'_> {
    pub(super) fn replay_groups(&mut self) -> Result<(StoredOffsets, StoredMembers), Error> {
        let (mut offsets, mut members) = (StoredOffsets::default(), StoredMembers::default());
        let bounds = self
            .store
            .replay_state(OFFSETS, |_, stored| offsets.apply(&mut members, stored))?;
        offsets.committed.tombstones.note_end(bounds.end_offset);
        if let Some(warning) = self.queries().damaged_offsets_warning() {
            log::warn!("{warning}");
        }
        Ok((offsets, members))
    }

    /// Replaces all offsets, queues and configs. Offsets of deleted topics are dropped, and one beyond the end of its log moves back.
    pub(super) fn restore_offsets(
        &mut self,
        stored: StoredOffsets,
        members: Option<StoredMembers>,
        now: Now,
    ) {
        self.groups.committed = stored.committed;
        self.groups.configs.replace_all(stored.configs);
        self.restore_shares(stored.shares, now);
        self.complete_replay_steps(&stored.replay_steps, now);
        if let Some(members) = members {
            self.restore_members(members, now);
            if let Some(rollback) = self.store.rollback().pending() {
                self.evict_all(rollback.reason, now);
            }
        }
        self.groups.set_time(now.wall_ms);
        self.groups.committed.compare(|topic, number| {
            if self.store.unserved().contains_key(topic) {
                // Nobody knows where it ends.
                return Some(i64::MAX);
            }
            let log = self
                .store
                .logs()
                .log(self.store.logs().partition_key(topic, number)?)?;
            Some(if log.is_offline() {
                i64::MAX
            } else {
                log.written_offset()
            })
        });
        let (topics, unserved) = (self.store.topics(), self.store.unserved());
        let exists = |it: &str| topics.find(it.as_bytes()).is_some() || unserved.contains_key(it);
        self.groups.uses.retain_topics(&exists);
        self.groups.complete_uses(&stored.times);
        self.store_rewinds(now);
    }

    fn restore_members(&mut self, members: StoredMembers, now: Now) {
        let groups = &mut *self.groups;
        // A crash while a group changed its protocol can leave records of both. The complete ones stay.
        let both: Vec<(String, bool)> = (members.classic.0.keys())
            .filter(|id| members.consumer.0.contains_key(*id))
            .map(|id| (id.clone(), members.classic.is_complete(id)))
            .collect();
        groups.uses = members.uses;
        groups.classic.restore(members.classic, now.mono);
        groups.heartbeat.restore(
            members.consumer,
            self.store.topics(),
            &groups.configs,
            now.mono,
        );
        for (id, is_classic) in both {
            let reason = "the broker stopped while the group changed its protocol";
            if is_classic {
                groups.heartbeat.evict(&id, reason, now.mono);
            } else {
                groups.classic.evict(&id, reason, now.mono);
            }
            groups.drop_empty_metadata(id.as_bytes());
        }
    }

    /// Syncs the offsets that moved back. Their groups must rejoin, or the members would skip the new records below their old positions.
    fn store_rewinds(&mut self, now: Now) {
        let rewound = self.groups.committed.pending_groups();
        let rewound = rewound.filter_map(|group| std::str::from_utf8(group).ok());
        for id in rewound.map(str::to_owned).collect_tree::<BTreeSet<_>>() {
            self.evict(&id, "a log lost records that the group had read", now);
        }
        let mut records = self.groups.committed.pending_records();
        records.extend(self.groups.shares.pending_records());
        let end = records
            .iter()
            .try_fold(0, |_, (key, value)| self.append_value(key, value, now));
        let stored = end.and_then(|end| self.store.sync_state(OFFSETS, end, now));
        self.store
            .set_unstored_rewinds(!records.is_empty() && stored.is_err());
    }

    fn evict_all(&mut self, reason: &str, now: Now) {
        let ids = self
            .groups
            .kafka_group_ids()
            .map(|id| String::from_utf8_lossy(id).into_owned());
        for id in ids.collect::<Vec<_>>() {
            if self.groups.live_kind(id.as_bytes()).is_some() {
                let (rollback, _) = self.store.rollback_mut();
                rollback.note_eviction(&id, None, now);
            }
            self.evict(&id, reason, now);
        }
    }

    fn evict(&mut self, group: &str, reason: &str, now: Now) {
        self.groups.classic.evict(group, reason, now.mono);
        self.groups.heartbeat.evict(group, reason, now.mono);
    }
}
