//! Groups of CONSUME, for people who ask.

#![forbid(unsafe_code)]

use std::collections::BTreeSet;
use std::ops::Bound;
use std::rc::Rc;

use crate::api::GroupMember;

use crate::broker::groups::{Groups, Subscription};

impl Groups {
    /// The first group whose name comes after that one, or the first of all.
    pub(in crate::broker) fn after(&self, name: Option<&[u8]>) -> Option<&Rc<[u8]>> {
        let from = name.map_or(Bound::Unbounded, Bound::Excluded);
        let consuming = self.by_name.range::<[u8], _>((from, Bound::Unbounded));
        let consuming = consuming.map(|(name, _)| name).next();
        let committed = self.committed.after(name);
        consuming.into_iter().chain(committed).min()
    }

    /// The topics in which a group has consumers or committed offsets, in order.
    pub(in crate::broker) fn topics_of(&self, group: &[u8]) -> BTreeSet<&str> {
        let consumed = self
            .subscriptions_of(group)
            .map(|subscription| &*subscription.topic);
        consumed.chain(self.committed.topics(group)).collect()
    }

    /// The members of a group, each with its partitions.
    pub(in crate::broker) fn members(&self, group: &[u8]) -> Vec<GroupMember> {
        let mut members = Vec::new();
        for subscription in self.subscriptions_of(group) {
            for member in subscription
                .members
                .iter()
                .filter_map(|id| self.members.get(id))
            {
                let host = member
                    .name
                    .rsplit_once(':')
                    .map_or(&*member.name, |(host, _)| host);
                let held = member.held.iter();
                members.push(GroupMember {
                    name: member.name.to_string(),
                    client: None,
                    host: host.to_owned(),
                    partitions: held
                        .map(|held| (Rc::clone(&subscription.topic), held.number))
                        .collect(),
                });
            }
        }
        members
    }

    fn subscriptions_of(&self, group: &[u8]) -> impl Iterator<Item = &Subscription> {
        let subscriptions = self.by_name.get(group).into_iter();
        let subscriptions = subscriptions.flat_map(|group| group.subscriptions.values());
        subscriptions.filter_map(|id| self.get(*id))
    }
}
