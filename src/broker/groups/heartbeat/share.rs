//! Members of share groups. Each gets every partition of its topics, so nothing is ever revoked.

use std::collections::BTreeSet;

use super::group::{Group, MemberKey};
use crate::api::PartitionSet;

impl Group {
    /// Gives a member the current epoch and all partitions that it subscribes to.
    pub(super) fn share_partitions(&mut self, key: MemberKey) {
        if self.assignment_epoch != self.epoch {
            let stakes = self
                .members
                .keys()
                .filter_map(|&key| self.ownership.stake(key));
            let subscribed: BTreeSet<_> = stakes.flat_map(|stake| stake.topics.keys()).collect();
            self.topics.retain(|id, _| subscribed.contains(id));
            (self.assignment_epoch, self.is_stored) = (self.epoch, false);
        }
        if let Some((member, stake)) = self.members.get_mut(&key).zip(self.ownership.stake(key))
            && member.epoch != self.epoch
        {
            member.previous_epoch = std::mem::replace(&mut member.epoch, self.epoch);
            member.is_notified &= member.shared_topics == stake.topics;
            member.shared_topics.clone_from(&stake.topics);
        }
    }

    /// Empty in a consumer group.
    pub(super) fn shared_partitions(&self, key: MemberKey) -> PartitionSet {
        let topics = self
            .members
            .get(&key)
            .into_iter()
            .flat_map(|member| &member.shared_topics);
        topics
            .flat_map(|(&id, &count)| (0..count).map(move |number| (id, number)))
            .collect()
    }
}
