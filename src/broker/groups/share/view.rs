//! The description of a share group. Its members are Kafka clients, and connections that wait in TAKE or hold locks that end with them.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crate::api::{ConnectionId, GroupKind, GroupMember, GroupState, GroupSummary};
use crate::broker::groups::Groups;
use crate::broker::groups::view::GroupView;
use crate::storage::data_dir::TopicUuid;

struct ShareView<'a> {
    groups: &'a Groups,
    name: String,
    kafka: Option<Box<dyn GroupView<'a> + 'a>>,
    /// Each with its topic.
    connections: BTreeMap<ConnectionId, &'a str>,
}

impl Groups {
    /// The name, if it is that of a share group.
    pub(in crate::broker) fn as_share<'n>(&self, group: &'n [u8]) -> Option<&'n str> {
        let name = std::str::from_utf8(group).ok()?;
        (self.shares.contains(name) || self.heartbeat.kind(name) == Some(GroupKind::Share))
            .then_some(name)
    }

    pub(in crate::broker) fn share_view<'a>(
        &'a self,
        group: &[u8],
    ) -> Option<Box<dyn GroupView<'a> + 'a>> {
        let (name, shares) = (self.as_share(group)?, &self.shares);
        let mut connections = BTreeMap::new();
        if let Some(group) = shares.groups.get(name) {
            let holding = shares.spans.workers(group.number);
            connections.extend(
                holding.filter_map(|(connection, id)| Some((connection, &*shares.get(id)?.topic))),
            );
            connections.extend(group.waiting.iter().filter_map(|&connection| {
                Some((connection, &*shares.pending_take(connection)?.topic))
            }));
        }
        Some(Box::new(ShareView {
            groups: self,
            name: name.to_owned(),
            kafka: self.heartbeat.view(name),
            connections,
        }))
    }
}

impl<'a> GroupView<'a> for ShareView<'a> {
    fn summary(&self) -> GroupSummary<'a> {
        let members = self.groups.heartbeat.member_count(&self.name) + self.connections.len();
        GroupSummary {
            kind: GroupKind::Share,
            state: if members == 0 {
                GroupState::Empty
            } else {
                GroupState::Stable
            },
            protocol_type: GroupKind::Share.name(),
            assignor: "simple",
            members,
        }
    }

    fn members(&self) -> Vec<GroupMember> {
        let connections = self.connections.iter().map(|(connection, &topic)| {
            let name = self.groups.names.get(connection).map_or("", |name| name);
            let numbers = self.groups.shares.in_topic(&self.name, topic).keys();
            let topic: Rc<str> = topic.into();
            GroupMember {
                name: name.to_owned(),
                client: None,
                host: name
                    .rsplit_once(':')
                    .map_or(name, |(host, _)| host)
                    .to_owned(),
                partitions: numbers.map(|&number| (Rc::clone(&topic), number)).collect(),
            }
        });
        self.kafka
            .iter()
            .flat_map(|view| view.members())
            .chain(connections)
            .collect()
    }

    fn topics(&self) -> Vec<&'a str> {
        self.groups.shares.topics(&self.name).collect()
    }

    fn subscribed(&self) -> Option<BTreeSet<&'a str>> {
        None
    }

    fn owner(&self, (topic, _): (&str, TopicUuid), _: u32) -> Option<String> {
        let is_read = !self.groups.shares.in_topic(&self.name, topic).is_empty();
        (is_read && self.summary().members > 0).then(|| "shared".to_owned())
    }

    fn empty_since(&self) -> Option<Duration> {
        self.kafka.as_ref()?.empty_since()
    }
}
