//! Committed offsets: those of consumer groups, and the mirror's own, which show its lag.

use std::collections::BTreeMap;

use super::cluster::{Cluster, Partition};
use super::connection::Connection;
use super::error::{Error, Result, check};
use super::journal::{Key, Value};
use super::requests::Bound;
use super::{STATE_PREFIX, Session};
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::cluster::FindCoordinatorRequest;
use crate::protocol::wire::messages::groups::ListGroupsRequest;
use crate::protocol::wire::messages::offsets::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchRequest,
};

/// Offsets with their metadata.
pub(super) type Commits = BTreeMap<Partition, (i64, String)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum GroupKind {
    Empty,
    Active,
    /// It has a state for each record instead of a position.
    Share,
}

impl Session<'_> {
    /// Nothing reads these offsets back, so a source that refuses them does not stop the copy.
    pub(super) fn publish_lag(&mut self) -> Result<()> {
        let commits: Commits = self
            .cursors
            .iter()
            .map(|(source, cursor)| (source.clone(), (cursor.position, String::new())))
            .collect();
        if commits != self.published {
            match self
                .source
                .commit(&self.state.journal.partition.topic, &commits)
            {
                Err(Error::Fatal(message)) => self
                    .state
                    .warn_once(format!("the mirror's lag is not shown: {message}")),
                result => drop(result?),
            }
            self.published = commits;
        }
        Ok(())
    }

    pub(super) fn copy_groups(&mut self) -> Result<()> {
        self.for_each_group(|session, group, commits, is_active| {
            if is_active || !session.copy_group(group, commits)? {
                session.state.warn_once(format!(
                    "group {group:?} is active on the target; its offsets are left alone"
                ));
            }
            Ok(())
        })
    }

    /// Reports each group that would not continue at the same records on the target.
    pub(super) fn verify_groups(&mut self) -> Result<()> {
        let (_, targets) = self.partitions();
        let starts = self.target.offsets(&targets, Bound::Start)?;
        let starts: BTreeMap<_, _> = targets.into_iter().zip(starts).collect();
        self.for_each_group(|session, group, commits, _| {
            let current = session.target.committed(group)?;
            for (partition, (expected, _)) in commits {
                // All deleted offsets are the same position.
                let start = starts.get(&partition).copied().unwrap_or_default();
                let found = match current.get(&partition) {
                    Some((offset, _)) if start.max(*offset) == start.max(expected) => continue,
                    Some((offset, _)) => format!("is at offset {offset}"),
                    None => "has no offset".to_owned(),
                };
                return Err(Error::Fatal(format!(
                    "group {group:?} {found} in {partition} on the target, but its position on the source is offset {expected} there"
                )));
            }
            Ok(())
        })
    }

    /// `visit` gets each source group's positions as target offsets, and whether it has members on the target.
    /// A group that fails does not stop the others.
    fn for_each_group(
        &mut self,
        mut visit: impl FnMut(&mut Self, &str, Commits, bool) -> Result<()>,
    ) -> Result<()> {
        let on_target = self.target.groups()?;
        let on_source = self.source.groups()?;
        let message = "--groups covers only the groups on the source that this user may describe";
        if !self.state.has_warned(message) && self.source.may_hide_groups()? {
            self.state.warn_once(message.to_owned());
        }
        for cluster in [&mut self.source, &mut self.target] {
            cluster
                .coordinators
                .retain(|group, _| on_source.contains_key(group));
        }
        for (group, kind) in on_source {
            if kind == GroupKind::Share || on_target.get(&group) == Some(&GroupKind::Share) {
                let side = if kind == GroupKind::Share {
                    self.source.side
                } else {
                    self.target.side
                };
                self.state.warn_once(format!(
                    "group {group:?} is a share group on {side}; it is not copied"
                ));
                continue;
            }
            let is_active = on_target.get(&group) == Some(&GroupKind::Active);
            let result = self.translate(&group).and_then(|commits| {
                if commits.is_empty() {
                    return Ok(());
                }
                visit(self, &group, commits, is_active)
            });
            match result {
                Err(Error::Fatal(message)) => self.state.fail(message),
                result => result?,
            }
        }
        Ok(())
    }

    fn translate(&mut self, group: &str) -> Result<Commits> {
        let mut commits = Commits::new();
        for (source, (offset, metadata)) in self.source.committed(group)? {
            if let Some(cursor) = self.cursors.get(&source)
                && let Some(placement) = self.state.journal.placements.get(&cursor.target)
            {
                let offset = placement.map_at(cursor.target_end).to_target(offset);
                commits.insert(
                    cursor.target.clone(),
                    (offset.min(cursor.target_end), metadata),
                );
            }
        }
        Ok(commits)
    }

    /// Returns false if the group has members.
    fn copy_group(&mut self, group: &str, mut commits: Commits) -> Result<bool> {
        let key = |partition: &Partition| {
            Key::Commit(
                group.to_owned(),
                partition.topic.to_string(),
                partition.index,
            )
        };
        let current = self.target.committed(group)?;
        commits.retain(|partition, commit| {
            let Some(current) = current.get(partition) else {
                return true;
            };
            // Only the mirror's own commit is moved back, never a consumer's.
            let is_ahead = current.0 > commit.0
                && self
                    .state
                    .journal
                    .commits
                    .get(&key(partition))
                    .is_none_or(|own| !own.contains(&current.0));
            if is_ahead {
                self.state.warn_once(format!(
                    "group {group:?} has read further in {} on the target; it is not moved back",
                    partition.topic
                ));
            }
            !is_ahead && current != commit
        });
        let entries = commits.iter().map(|(partition, commit)| {
            let before = current.get(partition).unwrap_or(commit);
            (key(partition), Some(Value::Commit([before.0, commit.0])))
        });
        self.state
            .journal
            .append(&mut self.target, entries.collect())?;
        if !commits.is_empty() && !self.target.commit(group, &commits)? {
            return Ok(false);
        }
        // A consumer may now reach an offset that the mirror has moved the group back from.
        let moved_back = commits.iter().filter(|(partition, commit)| {
            current
                .get(partition)
                .is_some_and(|before| before.0 > commit.0)
        });
        let entries = moved_back
            .map(|(partition, commit)| (key(partition), Some(Value::Commit([commit.0; 2]))));
        self.state
            .journal
            .append(&mut self.target, entries.collect())?;
        Ok(true)
    }
}

impl Cluster {
    /// All groups but those of mirrors.
    fn groups(&mut self) -> Result<BTreeMap<String, GroupKind>> {
        let mut groups = BTreeMap::new();
        for node in self.nodes.clone().into_keys() {
            let frame = self.node(node)?.call(&ListGroupsRequest::default())?;
            let response = frame.response_to::<ListGroupsRequest>()?;
            check(
                response.error_code,
                None,
                format_args!("list the groups of {}", self.side),
            )?;
            for group in response.groups {
                if !group.group_id.starts_with(STATE_PREFIX) {
                    groups.insert(
                        group.group_id.to_owned(),
                        match (group.protocol_type, group.group_state) {
                            ("share", _) => GroupKind::Share,
                            (_, "" | "Empty" | "Dead") => GroupKind::Empty,
                            _ => GroupKind::Active,
                        },
                    );
                }
            }
        }
        Ok(groups)
    }

    /// Whether permissions may hide groups from [`Self::groups`].
    fn may_hide_groups(&mut self) -> Result<bool> {
        let request = FindCoordinatorRequest {
            key: "(any)",
            ..Default::default()
        };
        let frame = self.any.call_up_to(&request, 3)?;
        Ok(frame.response_to::<FindCoordinatorRequest>()?.error_code
            == ErrorCode::GROUP_AUTHORIZATION_FAILED)
    }

    fn coordinator(&mut self, group: &str) -> Result<&mut Connection> {
        if let Some(&node) = self.coordinators.get(group) {
            return self.node(node);
        }
        let frame = self.any.call_up_to(
            &FindCoordinatorRequest {
                key: group,
                ..Default::default()
            },
            3,
        )?;
        let response = frame.response_to::<FindCoordinatorRequest>()?;
        check(
            response.error_code,
            None,
            format_args!("find the coordinator of group {group:?} on {}", self.side),
        )?;
        self.coordinators.insert(group.to_owned(), response.node_id);
        self.node(response.node_id)
    }

    fn committed(&mut self, group: &str) -> Result<Commits> {
        let action = format!("read the offsets of group {group:?} on {}", self.side);
        let frame = self.coordinator(group)?.call_up_to(
            &OffsetFetchRequest {
                group_id: group,
                topics: None,
                ..Default::default()
            },
            7,
        )?;
        let response = frame.response_to::<OffsetFetchRequest>()?;
        // The group may have been deleted since it was listed.
        if response.error_code != ErrorCode::GROUP_ID_NOT_FOUND {
            check(response.error_code, None, &action)?;
        }
        let mut commits = Commits::new();
        for topic in response.topics {
            for result in topic.partitions {
                check(result.error_code, None, &action)?;
                if result.committed_offset >= 0 {
                    commits.insert(
                        Partition::new(topic.name, result.partition_index),
                        (
                            result.committed_offset,
                            result.metadata.unwrap_or_default().to_owned(),
                        ),
                    );
                }
            }
        }
        Ok(commits)
    }

    /// Returns false if the group has members.
    fn commit(&mut self, group: &str, commits: &Commits) -> Result<bool> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (partition, (offset, metadata)) in commits {
            topics
                .entry(&partition.topic)
                .or_default()
                .push(OffsetCommitPartition {
                    partition_index: partition.index,
                    committed_offset: *offset,
                    committed_metadata: Some(metadata),
                    ..Default::default()
                });
        }
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| OffsetCommitTopic {
                name,
                partitions,
                ..Default::default()
            })
            .collect();
        let frame = self.coordinator(group)?.call_up_to(
            &OffsetCommitRequest {
                group_id: group,
                topics,
                ..Default::default()
            },
            9,
        )?;
        for result in frame
            .response_to::<OffsetCommitRequest>()?
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            if matches!(
                result.error_code,
                ErrorCode::UNKNOWN_MEMBER_ID
                    | ErrorCode::ILLEGAL_GENERATION
                    | ErrorCode::REBALANCE_IN_PROGRESS
            ) {
                return Ok(false);
            }
            check(
                result.error_code,
                None,
                format_args!("commit offsets of group {group:?} on {}", self.side),
            )?;
        }
        Ok(true)
    }
}
