//! Classic groups across a restart: one record for each group and one for each member.

use std::rc::Rc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};

use super::Classic;
use super::group::{Group, GroupRecord};
use super::members::Member;
use crate::api::GroupState;
use crate::groups::state::events::LeaveReason;
use crate::groups::state::metadata::{Changes, Replayed};

pub(in crate::groups) const MEMBER_TAG: &str = "classic";
/// Sorts after [`MEMBER_TAG`], so a group is written as stable only after its assignments.
pub(in crate::groups) const GROUP_TAG: &str = "classic-group";

pub(in crate::groups) type ReplayedGroups = Replayed<GroupRecord, MemberRecord>;

impl ReplayedGroups {
    /// Whether the group has members, and the records of all of them were found.
    pub(in crate::groups) fn is_complete(&self, name: &str) -> bool {
        let Some((Some(group), members)) = self.0.get(name) else {
            return false;
        };
        !members.is_empty() && group.members == members.len()
    }
}

impl MemberRecord {
    fn of(member: &Member, generation: i32) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let protocols = member.protocols.iter();
        Self {
            instance: member.instance.as_deref().map(Into::into),
            client: member.client.to_string(),
            host: member.host.to_string(),
            session_timeout_ms: millis(member.session),
            rebalance_timeout_ms: millis(member.rebalance),
            protocols: protocols
                .map(|(name, metadata)| (name.to_string(), BASE64_STANDARD.encode(metadata)))
                .collect(),
            assignment: BASE64_STANDARD.encode(&member.assignment),
            generation: Some(generation),
        }
    }

    fn into_member(self, mono: Duration) -> Option<Member> {
        let decode = |text: String| BASE64_STANDARD.decode(text).ok().map(Rc::from);
        let session = Duration::from_millis(self.session_timeout_ms);
        let protocols = self.protocols.into_iter();
        Some(Member {
            instance: self.instance.map(Into::into),
            client: self.client.into(),
            host: self.host.into(),
            session,
            rebalance: Duration::from_millis(self.rebalance_timeout_ms),
            protocols: protocols
                .map(|(name, metadata)| Some((name.into(), decode(metadata)?)))
                .collect::<Option<_>>()?,
            assignment: decode(self.assignment)?,
            expires: mono.saturating_add(session),
            has_synced: true,
            ..Member::default()
        })
    }
}

impl Group {
    /// Adds what changed since the last call to `changes`.
    pub(super) fn store(&mut self, changes: &mut Changes) {
        let mut ids = self.members.take_changed();
        if self.generation == 0 {
            return;
        }
        let stable = self.state == GroupState::Stable;
        let is_reassigned = stable && !self.stored.record.stable;
        if is_reassigned {
            ids.extend(self.members.ids(|member| !member.is_new));
        }
        for id in ids {
            let key = [MEMBER_TAG, &self.name, &id];
            if let Some(member) = self.members.get(&id) {
                if self.stored.members.insert(Rc::clone(&id)) || is_reassigned {
                    let generation = if stable { self.generation } else { 0 };
                    changes.put(&key, &MemberRecord::of(member, generation));
                }
            } else if self.stored.members.remove(&id) {
                changes.delete(&key);
            }
        }
        let record = GroupRecord {
            protocol_type: self.kind.to_string(),
            protocol: self.protocol.to_string(),
            generation: self.generation,
            leader: self.leader.to_string(),
            members: self.stored.members.len(),
            stable,
        };
        if record != self.stored.record {
            changes.put(&[GROUP_TAG, &self.name], &record);
            self.stored.record = record;
        }
    }
}

impl Classic {
    /// Restores the groups at startup. Every member gets a full session timeout, and an interrupted rebalance starts again.
    pub(in crate::groups) fn restore(&mut self, replayed: ReplayedGroups, mono: Duration) {
        for (name, (record, members)) in replayed.0 {
            let Some(record) = record else {
                for id in members.keys() {
                    self.changes.delete(&[MEMBER_TAG, &name, id]);
                }
                continue;
            };
            let mut group = Group::new(&name, &record.protocol_type, mono);
            group.generation = record.generation;
            group.protocol = record.protocol.as_str().into();
            group.leader = record.leader.as_str().into();
            // A power cut can take the end of a segment and leave the next one, so the group's record may be newer than a member's.
            let mut generations = members.values().filter_map(|member| member.generation);
            let has_assignments = generations.all(|generation| generation == record.generation);
            for (id, member) in members {
                let id: Rc<str> = id.into();
                if let Some(member) = member.into_member(mono) {
                    group.stored.members.insert(Rc::clone(&id));
                    group.members.insert(id, member);
                } else {
                    self.changes.delete(&[MEMBER_TAG, &name, &id]);
                }
            }
            if record.stable && has_assignments && record.members == group.members.len() {
                group.state = GroupState::Stable;
            } else if !group.members.is_empty() {
                group.begin_joining("the broker restarted during a rebalance", mono);
            }
            group.stored.record = record;
            group.index_owners();
            self.groups.insert(Rc::clone(&group.name), group);
            self.schedule(&name);
        }
    }

    /// Invalidates the ids of clients that have not joined with them yet.
    pub(in crate::groups) fn drop_pending(&mut self, name: &str) {
        if let Some(group) = self
            .groups
            .get_mut(name)
            .filter(|group| group.members.is_empty())
        {
            for id in group.members.expired(Duration::MAX) {
                group.members.remove_pending(&id);
            }
            self.schedule(name);
        }
    }

    /// Deletes a group unless it has members.
    pub(in crate::groups) fn delete_empty(&mut self, name: &str) {
        if !self.has_members(name)
            && let Some(group) = self.groups.remove(name)
        {
            self.bytes -= group.counted_bytes;
            if group.generation != 0 {
                self.changes.delete(&[GROUP_TAG, name]);
            }
        }
    }

    /// Removes all members of a group.
    pub(in crate::groups) fn evict(&mut self, name: &str, reason: &str, mono: Duration) {
        if let Some(group) = self.groups.get_mut(name) {
            for id in group.members.ids(|_| true) {
                group.remove(&id, LeaveReason::Evicted(reason.into()));
            }
            self.advance(name, true, false, mono);
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::groups) struct MemberRecord {
    pub(super) instance: Option<String>,
    pub(super) client: String,
    pub(super) host: String,
    pub(super) session_timeout_ms: u64,
    pub(super) rebalance_timeout_ms: u64,
    /// Names, each with its metadata in base64.
    pub(super) protocols: Vec<(String, String)>,
    /// In base64.
    pub(super) assignment: String,
    /// The generation of `assignment`, or 0 during a rebalance. Earlier releases did not store it.
    pub(super) generation: Option<i32>,
}
