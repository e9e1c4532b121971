//! Groups of CONSUME, for people who ask.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crate::api::{DescribedMember, GroupKind, GroupMember, GroupState, GroupSummary};
use crate::groups::state::classic::consumer_protocol::{
    CONSUMER, Partitions, encode_assignment, encode_subscription,
};
use crate::groups::state::view::{AnyView, GroupView};
use crate::groups::state::{Groups, Member};
use crate::storage::data_dir::TopicUuid;
use crate::util::ordered::CollectTree;

impl Groups {
    /// The group, if connections CONSUME in it.
    pub(in crate::groups) fn view(&self, group: &[u8]) -> Option<AnyView<'_>> {
        let (name, _) = self
            .by_name
            .get_key_value(group)
            .filter(|_| self.has_consumers(group))?;
        Some(Box::new(LineView { groups: self, name }))
    }

    /// The members as Kafka's admin clients expect consumers to look.
    pub(in crate::groups) fn described_members(&self, group: &[u8]) -> Vec<DescribedMember> {
        let members = self.members_in(group).map(|(topic, member)| {
            let numbers = member.held.iter().map(|held| held.number).collect();
            let partitions = Partitions::from([(Rc::clone(topic), numbers)]);
            DescribedMember {
                id: (*member.name).into(),
                instance: None,
                client: "CONSUME".into(),
                host: member.host().into(),
                metadata: encode_subscription(topic).into(),
                assignment: encode_assignment(&partitions).into(),
            }
        });
        members.collect()
    }

    /// The members of a group, each with its topic.
    fn members_in(&self, group: &[u8]) -> impl Iterator<Item = (&Rc<str>, &Member)> {
        self.subscriptions_of(group).flat_map(|subscription| {
            let members = subscription.members.iter();
            members.filter_map(|id| Some((&subscription.topic, self.members.get(id)?)))
        })
    }

    /// The topics in which a group has consumers or committed offsets, in order.
    pub(in crate::groups) fn topics_of(&self, group: &[u8]) -> BTreeSet<&str> {
        let consumed = self
            .subscriptions_of(group)
            .map(|subscription| &*subscription.topic);
        consumed.chain(self.committed.topics(group)).collect_tree()
    }
}

struct LineView<'a> {
    groups: &'a Groups,
    name: &'a [u8],
}

impl<'a> GroupView<'a> for LineView<'a> {
    fn summary(&self) -> GroupSummary<'a> {
        GroupSummary {
            kind: GroupKind::Line,
            state: GroupState::Stable,
            protocol_type: CONSUMER,
            assignor: "",
            members: self.groups.members_in(self.name).count(),
        }
    }

    fn members(&self) -> Vec<GroupMember> {
        let members = || self.groups.members_in(self.name);
        // During a handover, the former owner is the one whose progress matters.
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for (topic, member) in members() {
            for held in &member.held {
                let processor = self.groups.processor(member.subscription, held.number);
                let own = partitions
                    .entry(processor.unwrap_or(member).id)
                    .or_default();
                own.push((Rc::clone(topic), held.number));
            }
        }
        let members = members().map(|(_, member)| GroupMember {
            name: member.name.to_string(),
            client: None,
            host: member.host().to_owned(),
            partitions: partitions.remove(&member.id).unwrap_or_default(),
        });
        members.collect()
    }

    fn topics(&self) -> Vec<&'a str> {
        self.groups
            .members_in(self.name)
            .map(|(topic, _)| &**topic)
            .collect()
    }

    fn subscribed(&self) -> Option<BTreeSet<&'a str>> {
        Some(self.topics().into_iter().collect_tree())
    }

    fn owner(&self, (topic, _): (&str, TopicUuid), partition: u32) -> Option<String> {
        let id = self.groups.find(self.name, topic)?;
        Some(self.groups.processor(id, partition)?.name.to_string())
    }

    fn empty_since(&self) -> Option<Duration> {
        None
    }
}
