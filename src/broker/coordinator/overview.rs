//! The one description of a group, and the shapes in which protocols ask for it.

use std::rc::Rc;

use crate::api::{
    CommittedInfo, ErrorCode, GroupDescription, GroupFault, GroupInfo, GroupKind, GroupMember,
    GroupOverview, GroupState, RequestError, Response, Target, quoted,
};
use crate::broker::Broker;
use crate::broker::groups::committed::offset_record::Place;
use crate::fs::Fs;

impl<F: Fs> Broker<F> {
    /// A group, whether it has members of either kind, offsets alone, or nothing.
    #[must_use]
    pub fn describe_group(&self, group: &str) -> GroupDescription {
        self.groups.classic.describe(group).unwrap_or_else(|| {
            let summary = self.groups.group_summary(group.as_bytes());
            GroupDescription {
                state: summary.state,
                kind: summary.protocol_type.into(),
                protocol: summary.assignor.into(),
                members: self.groups.described_members(group.as_bytes()),
            }
        })
    }

    /// GROUPS.
    pub(in crate::broker) fn all_groups(&self) -> Vec<GroupInfo> {
        let info = |group: &[u8]| GroupInfo {
            group: group.into(),
            members: self.groups.group_summary(group).members as u64,
            topics: self.topics_of_group(group).count() as u64,
        };
        self.groups.group_ids(b"").map(info).collect()
    }

    /// Whether a group may be changed from outside: it is there, and nobody is in it.
    ///
    /// # Errors
    /// Why not.
    pub fn check_group(&self, group: &str) -> Result<(), GroupFault> {
        match self.groups.group_summary(group.as_bytes()).state {
            GroupState::Dead => Err(GroupFault::UnknownGroup),
            GroupState::Empty => Ok(()),
            GroupState::Joining | GroupState::Assigning | GroupState::Stable => {
                Err(GroupFault::NotEmpty)
            }
        }
    }

    /// Whether a group has consumers or committed offsets in a topic.
    #[must_use]
    pub fn has_group_in(&self, group: &[u8], topic: &str) -> bool {
        self.groups.committed.has_topic(group, topic)
            || self.groups.find(group, topic).is_some()
            || self
                .groups
                .group_view(group)
                .is_some_and(|view| view.topics().contains(&topic))
    }

    /// The topics in which a group has consumers or committed offsets, in order.
    pub fn topics_of_group(&self, group: &[u8]) -> impl Iterator<Item = &str> {
        let mut topics = self.groups.topics_of(group);
        let assigned = self
            .groups
            .group_view(group)
            .into_iter()
            .flat_map(|view| view.topics());
        topics.extend(assigned.filter(|topic| self.store.topics.find(topic.as_bytes()).is_some()));
        topics.into_iter()
    }

    /// A group.
    ///
    /// # Errors
    /// Nobody ever used it.
    pub(in crate::broker) fn overview_of(
        &self,
        group: &[u8],
    ) -> Result<GroupOverview, RequestError> {
        self.check_known(group)?;
        let summary = self.groups.group_summary(group);
        let word = |word: &str| (summary.members > 0 && !word.is_empty()).then(|| word.into());
        Ok(GroupOverview {
            protocol: word(if summary.kind == GroupKind::Line {
                summary.kind.name()
            } else {
                summary.protocol_type
            }),
            assignor: word(summary.assignor),
            state: summary.state,
            members: summary.members as u64,
            topics: self.topics_of_group(group).map(Rc::from).collect(),
        })
    }

    /// The members of a group, each with its partitions.
    #[must_use]
    pub fn group_members(&self, group: &[u8]) -> Vec<GroupMember> {
        self.groups
            .group_view(group)
            .map(|view| view.members())
            .unwrap_or_default()
    }

    /// Refuses the name of a group that nobody ever used.
    pub(in crate::broker) fn check_known(&self, group: &[u8]) -> Result<(), RequestError> {
        self.groups.check_group_name(group)?;
        self.store.check_commits()?;
        if !self.groups.is_unknown(group) || self.groups.group_view(group).is_some() {
            return Ok(());
        }
        Err(RequestError::new(
            ErrorCode::UnknownGroup,
            format!("there is no group {}", quoted(group)),
        )
        .with_advice("; CONSUME or COMMIT creates it, GROUPS lists all groups"))
    }

    /// COMMITTED.
    pub(in crate::broker) fn committed(
        &self,
        group: &[u8],
        target: Target<'_>,
    ) -> Result<Response, RequestError> {
        self.check_known(group)?;
        let (_, topic) = self.store.find_topic(target.topic)?;
        let view = self.groups.group_view(group);
        let rows = self
            .store
            .find_partitions(target)?
            .into_iter()
            .filter_map(|key| {
                let partition = self.store.partitions.get(key)?.number;
                let progress = self.progress_at(
                    key,
                    Place {
                        group,
                        topic: &topic.name,
                        partition,
                    },
                );
                let owner = view
                    .as_ref()
                    .and_then(|view| view.owner((&topic.name, topic.uuid), partition));
                Some(CommittedInfo {
                    partition,
                    committed: progress.committed,
                    latest: progress.latest,
                    lag: progress.lag(),
                    owner: owner.map(Into::into),
                })
            });
        Ok(Response::Committed(rows.collect()))
    }
}
