//! The requests of Kafka clients whose partitions the broker assigns.

use std::collections::BTreeSet;

use crate::api::{
    GroupKind, Heartbeat, HeartbeatFault, HeartbeatReply, Membership, Now, RequestError,
};
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::heartbeat::{Catalog, validate};
use crate::fs::Fs;

impl<F: Fs> Coordinator<'_, F> {
    /// `ConsumerGroupHeartbeat` or `ShareGroupHeartbeat`. No regex matches a `hidden` topic.
    pub(in crate::broker) fn consumer_heartbeat(
        &mut self,
        request: Heartbeat<'_>,
        hidden: &BTreeSet<Box<str>>,
        now: Now,
    ) -> Result<HeartbeatReply, RequestError> {
        validate(&request)?;
        self.store
            .check_commits()
            .map_err(|error| RequestError::new(HeartbeatFault::Unavailable, error.message))?;
        let (group, is_join) = (request.group.as_bytes(), request.epoch == Heartbeat::JOIN);
        self.groups
            .check_kind(
                group,
                if request.is_share {
                    GroupKind::Share
                } else {
                    GroupKind::Consumer
                },
            )
            .map_err(|message| RequestError::new(HeartbeatFault::OtherKind, message))?;
        let new_id = request
            .member
            .is_empty()
            .then(|| self.groups.classic.new_id(request.client));
        let request = Heartbeat {
            member: new_id.as_deref().unwrap_or(request.member),
            ..request
        };
        let catalog = Catalog {
            topics: &self.store.topics,
            hidden,
        };
        let groups = &mut *self.groups;
        let reply = groups
            .heartbeat
            .heartbeat(&request, &catalog, &groups.configs, now.mono)?;
        groups.committed.note_use(group, now.wall_ms);
        if is_join {
            self.groups.drop_empty_metadata(group);
            if request.is_share {
                self.cancel_share_fetch(request.group, request.member);
            }
        }
        Ok(reply)
    }

    /// Whether a member of a consumer group may commit with an older epoch: it has held these partitions since then.
    pub(in crate::broker) fn has_held_all<'p>(
        &self,
        membership: &Membership<'_>,
        mut partitions: impl Iterator<Item = (&'p str, u32)>,
    ) -> bool {
        let groups = &self.groups.heartbeat;
        groups.contains(membership.group)
            && partitions.all(|(topic, number)| {
                // A deleted topic gets its own error.
                let topic = self.store.find_topic(topic.as_bytes()).ok();
                topic.is_none_or(|(_, topic)| groups.has_held(membership, (topic.uuid, number)))
            })
    }
}
