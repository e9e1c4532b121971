//! Deletes groups and offsets on request. The tombstones are synced before memory changes, so a failure to store them leaves the group in place.

use crate::api::{Now, RequestError, Target};
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::classic::stored as classic;
use crate::broker::groups::committed::offset_record;
use crate::broker::groups::deletions::Deletions;
use crate::broker::groups::{heartbeat, metadata};
use crate::fs::Fs;
use crate::work;

impl<F: Fs> Coordinator<'_, F> {
    /// Selects a group without members for [`Coordinator::sync_deletions`].
    pub(in crate::broker) fn queue_group_deletion(&mut self, group: &[u8]) {
        if let Ok(id) = std::str::from_utf8(group) {
            self.groups.classic.drop_pending(id);
            let shares = &self.groups.shares;
            for topic in shares.topics(id) {
                work::charge(shares.in_topic(id, topic).len() * work::CALL);
            }
        }
        let deletions = &mut self.groups.deletions;
        deletions.groups.insert(group.into());
        for (topic, partition, _) in self.groups.committed.of_group(group) {
            work::charge(work::CALL);
            deletions.add_offset(group, topic, partition);
        }
    }

    /// Selects one offset for [`Coordinator::sync_deletions`].
    pub(in crate::broker) fn queue_offset_deletion(
        &mut self,
        group: &[u8],
        target: Target<'_>,
    ) -> Result<(), RequestError> {
        let (_, partition) = self.store.find_partition(target)?;
        let topic = String::from_utf8_lossy(target.topic);
        self.groups.deletions.add_offset(group, &topic, partition);
        Ok(())
    }

    /// Deletes all that was selected, with one sync.
    pub(in crate::broker) fn sync_deletions(&mut self, now: Now) -> Result<(), RequestError> {
        let deletions = std::mem::take(&mut self.groups.deletions);
        self.store_deletions(&deletions, now)?;
        self.transactions
            .drop_offsets(|place| deletions.contains(place));
        for place in deletions.offsets() {
            self.groups.committed.remove(place);
        }
        for group in &deletions.groups {
            self.groups.forget(group);
            self.groups.drop_empty_metadata(group);
        }
        self.store_changed_transactions(now)
    }

    /// Also stores the earlier changes that wait for a flush: without them, a restart could restore a part of a group.
    fn store_deletions(&mut self, deletions: &Deletions, now: Now) -> Result<(), RequestError> {
        self.collect_metadata();
        let end = self.append_metadata(now)?;
        self.groups.committed.forgotten.note_end(end);
        self.append_tombstones(deletions, now)?;
        let forgotten = self.groups.committed.forgotten.take_all();
        self.sync_tombstones(&forgotten, now)?;
        self.confirm_metadata();
        Ok(())
    }

    fn append_tombstones(&mut self, deletions: &Deletions, now: Now) -> Result<(), RequestError> {
        for place in deletions.offsets() {
            if self.groups.committed.get(place).is_some() {
                self.append_tombstone(&offset_record::key(place), now)?;
            }
        }
        for id in deletions
            .groups
            .iter()
            .filter_map(|group| std::str::from_utf8(group).ok())
        {
            for key in self.groups.shares.record_keys(id, None) {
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
