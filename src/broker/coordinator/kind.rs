//! Which kind of members a group has. Kinds do not mix, and all share one namespace.

use crate::broker::Broker;
use crate::fs::Fs;

/// The protocol that the members of a group use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::broker) enum GroupKind {
    /// CONSUME.
    Line,
    /// Kafka's `JoinGroup` and `SyncGroup`.
    Classic,
}

impl<F: Fs> Broker<F> {
    /// The kind of a group's members; `None` if it has none.
    pub(in crate::broker) fn live_kind(&self, group: &[u8]) -> Option<GroupKind> {
        if self.groups.has_consumers(group) {
            return Some(GroupKind::Line);
        }
        let id = std::str::from_utf8(group).ok()?;
        self.classic.has_members(id).then_some(GroupKind::Classic)
    }

    /// Whether the group's members are Kafka clients.
    pub(super) fn has_kafka_members(&self, group: &[u8]) -> bool {
        self.live_kind(group)
            .is_some_and(|kind| kind != GroupKind::Line)
    }
}
