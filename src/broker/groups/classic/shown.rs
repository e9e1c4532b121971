//! The description of a classic group. Partitions are known only for groups of consumers.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::Classic;
use super::consumer_protocol::{CONSUMER, for_each_assigned, subscribed};
use super::group::Group;
use crate::api::{GroupKind, GroupMember, GroupState, GroupSummary};
use crate::broker::groups::view::{GroupView, owner_name};
use crate::storage::data_dir::TopicUuid;

impl Classic {
    pub(in crate::broker) fn view<'a>(
        &'a self,
        group: &str,
    ) -> Option<Box<dyn GroupView<'a> + 'a>> {
        Some(Box::new(self.groups.get(group)?))
    }
}

impl Group {
    /// Rebuilds `owners` from the members' assignments.
    pub(super) fn index_owners(&mut self) {
        self.owners.clear();
        let is_consumer = *self.kind == *CONSUMER;
        for (id, member) in self.members.iter().filter(|_| is_consumer) {
            for_each_assigned(&member.assignment, |topic, number| {
                self.owners
                    .entry(topic.into())
                    .or_default()
                    .insert(number, Rc::clone(id));
            });
        }
        self.count_owners();
    }

    /// Updates `owners` for a static member that has a new id.
    pub(super) fn rename_owner(&mut self, assignment: &[u8], old: &Rc<str>, new: &Rc<str>) {
        for_each_assigned(assignment, |topic, number| {
            let owners = self.owners.get_mut(topic);
            if let Some(owner) = owners.and_then(|owners| owners.get_mut(&number))
                && owner == old
            {
                *owner = Rc::clone(new);
            }
        });
    }
}

impl<'a> GroupView<'a> for &'a Group {
    fn summary(&self) -> GroupSummary<'a> {
        GroupSummary {
            kind: GroupKind::Classic,
            state: self.state,
            protocol_type: &self.kind,
            assignor: &self.protocol,
            members: self.members.len(),
        }
    }

    fn members(&self) -> Vec<GroupMember> {
        let members = self.members.iter().map(|(id, member)| {
            let mut partitions = Vec::new();
            for_each_assigned(&member.assignment, |topic, number| {
                partitions.extend(
                    self.owners
                        .get_key_value(topic)
                        .map(|(topic, _)| (Rc::clone(topic), number)),
                );
            });
            GroupMember {
                name: id.to_string(),
                client: Some(member.client.to_string()),
                host: member.host.to_string(),
                partitions,
            }
        });
        members.collect()
    }

    fn topics(&self) -> Vec<&'a str> {
        self.owners.keys().map(|topic| &**topic).collect()
    }

    fn subscribed(&self) -> Option<BTreeSet<&'a str>> {
        if *self.kind != *CONSUMER && self.state != GroupState::Empty {
            return None;
        }
        let mut topics = BTreeSet::new();
        for (_, metadata) in self
            .members
            .iter()
            .flat_map(|(_, member)| &member.protocols)
        {
            topics.extend(subscribed(metadata)?);
        }
        Some(topics)
    }

    fn owner(&self, (topic, _): (&str, TopicUuid), partition: u32) -> Option<String> {
        let member = self.members.get(self.owners.get(topic)?.get(&partition)?)?;
        Some(owner_name(&member.client, &member.host))
    }

    fn empty_since(&self) -> Option<Duration> {
        self.is_idle().then_some(self.empty_since)
    }
}
