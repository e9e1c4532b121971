//! The memory that clients make classic groups keep.

use super::Classic;
use super::consumer_protocol::for_each_assigned;
use super::group::Group;
use super::members::{Member, join_bytes};
use crate::api::{GroupFault, Join};
use crate::broker::groups::{MEMBERSHIP_BYTES_MAX, events};

/// Estimated overhead of a group, mostly the first nodes of its trees.
const GROUP_BYTES: usize = 3500;
/// Estimated overhead of the index of members, unless the group is idle.
const INDEX_BYTES: usize = 700;
/// Estimated overhead of an assigned topic.
const STRUCT_BYTES: usize = 384;
/// Estimated overhead of an assigned partition.
const ENTRY_BYTES: usize = 64;

impl Group {
    pub(super) fn bytes(&self) -> usize {
        let index = if self.is_idle() { 0 } else { INDEX_BYTES };
        let members = index + self.members.join_bytes() + self.assignment_bytes();
        GROUP_BYTES + self.name.len() + 2 * self.kind.len() + members
    }

    fn assignment_bytes(&self) -> usize {
        self.members.assignment_bytes() + self.owners_bytes
    }

    pub(super) fn count_owners(&mut self) {
        let topics = self.owners.values();
        let topics = topics.map(|owners| STRUCT_BYTES + owners.len() * ENTRY_BYTES);
        self.owners_bytes = topics.sum();
    }
}

impl Classic {
    pub(super) fn check_join_room(&self, join: &Join<'_>) -> Result<(), GroupFault> {
        let group = self.groups.get(join.group);
        let member = group.and_then(|group| {
            group
                .members
                .get(&group.resolve(join.member, join.instance).ok()?)
        });
        let new = join_bytes(join.client, join.instance, join.protocols.iter().copied());
        self.check_room(join.group, member.map_or(0, Member::join_bytes), new)
    }

    pub(super) fn check_sync_room(
        &self,
        name: &str,
        assignments: &[(&str, &[u8])],
    ) -> Result<(), GroupFault> {
        let mut new = 0;
        for (_, assignment) in assignments {
            new += assignment.len();
            let mut last = None;
            for_each_assigned(assignment, |topic, _| {
                new += ENTRY_BYTES + STRUCT_BYTES * usize::from(last.replace(topic) != Some(topic));
            });
        }
        self.check_room(
            name,
            self.groups.get(name).map_or(0, Group::assignment_bytes),
            new,
        )
    }

    /// Whether `old` bytes may be replaced with `new` bytes. What does not grow is always accepted.
    fn check_room(&self, name: &str, old: usize, new: usize) -> Result<(), GroupFault> {
        if new > old && self.bytes + (new - old) > MEMBERSHIP_BYTES_MAX {
            events::out_of_memory(name.as_bytes());
            return Err(GroupFault::Full);
        }
        Ok(())
    }
}
