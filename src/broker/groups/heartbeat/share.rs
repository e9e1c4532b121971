//! Members of share groups. Each gets every partition of its topics, so nothing is ever revoked.

use super::group::{Group, MemberKey};
use crate::api::PartitionSet;

impl Group {
    /// Gives a member the current epoch and all partitions that it subscribes to.
    pub(super) fn share_partitions(&mut self, key: MemberKey) {
        if self.assignment_epoch != self.epoch {
            let subscribed = self.ownership.topics();
            self.topics.retain(|id, _| subscribed.contains(id));
            (self.assignment_epoch, self.is_stored) = (self.epoch, false);
        }
        if let Some((member, topics)) = self
            .members
            .get_mut(&key)
            .zip(self.ownership.topics_of(key))
            && member.epoch != self.epoch
        {
            member.previous_epoch = std::mem::replace(&mut member.epoch, self.epoch);
            member.is_notified &= member.shared_topics == *topics;
            member.shared_topics.clone_from(topics);
        }
    }

    /// Empty in a consumer group.
    pub(super) fn shared_partitions(&self, key: MemberKey) -> PartitionSet {
        let topics = self
            .members
            .get(&key)
            .into_iter()
            .flat_map(|member| member.shared_topics.iter());
        topics
            .flat_map(|(&id, &count)| (0..count).map(move |number| (id, number)))
            .collect()
    }
}
