//! The description of a consumer group.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use super::HeartbeatGroups;
use super::group::Group;
use crate::api::{GroupDetails, GroupKind, GroupMember, GroupState, GroupSummary, MemberDetails};
use crate::broker::groups::classic::consumer_protocol::CONSUMER;
use crate::broker::groups::view::{GroupView, owner_name};
use crate::storage::data_dir::TopicUuid;

impl HeartbeatGroups {
    pub(in crate::broker) fn view<'a>(
        &'a self,
        group: &str,
    ) -> Option<Box<dyn GroupView<'a> + 'a>> {
        Some(Box::new(self.groups.get(group)?))
    }

    /// A share group that no Kafka client has joined has no entry here, and is described without members.
    pub(in crate::broker) fn details<'a>(
        &'a self,
        group: &str,
        summary: GroupSummary<'a>,
    ) -> GroupDetails<'a> {
        let Some(group) = self.groups.get(group) else {
            return GroupDetails {
                summary,
                epoch: 1,
                assignment_epoch: 1,
                topics: const { &BTreeMap::new() },
                members: Vec::new(),
            };
        };
        let members = group.members.iter().map(|(&key, member)| MemberDetails {
            id: &member.id,
            epoch: member.epoch,
            profile: &member.profile,
            assignment: &group.assignment(key) | &member.revoking,
            target: group.target(key),
        });
        GroupDetails {
            summary,
            epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            topics: &group.topics,
            members: members.collect(),
        }
    }
}

impl<'a> GroupView<'a> for &'a Group {
    fn summary(&self) -> GroupSummary<'a> {
        let state = if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch != self.assignment_epoch {
            GroupState::Joining
        } else if self.members.keys().all(|&key| self.is_reconciled(key)) {
            GroupState::Stable
        } else {
            GroupState::Assigning
        };
        GroupSummary {
            kind: GroupKind::Consumer,
            state,
            protocol_type: CONSUMER,
            assignor: self.assignor().name(),
            members: self.members.len(),
        }
    }

    fn members(&self) -> Vec<GroupMember> {
        let named =
            |&(id, number): &(TopicUuid, u32)| Some((Rc::clone(self.topics.get(&id)?), number));
        let members = self.members.iter().map(|(&key, member)| {
            let held = self
                .ownership
                .stake(key)
                .into_iter()
                .flat_map(|stake| stake.held.keys());
            GroupMember {
                name: member.id.to_string(),
                client: Some(member.profile.client.clone()),
                host: member.profile.host.clone(),
                partitions: held
                    .chain(&self.shared_partitions(key))
                    .filter_map(named)
                    .collect(),
            }
        });
        members.collect()
    }

    fn topics(&self) -> Vec<&'a str> {
        self.topics.values().map(|name| &**name).collect()
    }

    fn subscribed(&self) -> Option<BTreeSet<&'a str>> {
        let named = self
            .members
            .values()
            .flat_map(|member| &member.profile.topics);
        // Until the first heartbeat after startup, only the assignments tell what a regex matches.
        let resolved = self.resolved.map(|_| self.ownership.topics());
        let matched = self
            .topics
            .iter()
            .filter(|(id, _)| resolved.as_ref().is_none_or(|ids| ids.contains(*id)))
            .map(|(_, name)| &**name);
        Some(named.map(String::as_str).chain(matched).collect())
    }

    fn owner(&self, (_, topic): (&str, TopicUuid), partition: u32) -> Option<String> {
        let member = self
            .members
            .get(&self.ownership.holder((topic, partition))?)?;
        Some(owner_name(&member.profile.client, &member.profile.host))
    }

    fn empty_since(&self) -> Option<Duration> {
        self.members.is_empty().then_some(self.empty_since)
    }
}
