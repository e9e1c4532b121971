//! The lookup from a group id to its kind. Kinds do not mix, and an empty group takes the kind of its next member.

use std::iter::successors;
use std::time::Duration;

use crate::api::{GroupKind, quoted};
use crate::broker::Broker;
use crate::broker::groups::view::GroupView;
use crate::fs::Fs;

impl<F: Fs> Broker<F> {
    /// The kind of a group's members; `None` if it has none.
    pub(in crate::broker) fn live_kind(&self, group: &[u8]) -> Option<GroupKind> {
        if self.groups.has_consumers(group) {
            return Some(GroupKind::Line);
        }
        let id = std::str::from_utf8(group).ok()?;
        if self.groups.heartbeat.has_members(id) {
            return Some(GroupKind::Consumer);
        }
        self.classic.has_members(id).then_some(GroupKind::Classic)
    }

    /// Whether the group's members are Kafka clients.
    pub(super) fn has_kafka_members(&self, group: &[u8]) -> bool {
        self.live_kind(group)
            .is_some_and(|kind| kind != GroupKind::Line)
    }

    /// The membership of a group; `None` if it has only offsets, or does not exist.
    pub(in crate::broker) fn group_view<'a>(
        &'a self,
        group: &[u8],
    ) -> Option<Box<dyn GroupView<'a> + 'a>> {
        self.groups.view(group).or_else(|| {
            let id = std::str::from_utf8(group).ok()?;
            self.groups
                .heartbeat
                .view(id)
                .or_else(|| self.classic.view(id))
        })
    }

    /// Refuses a new member while the group has members of another kind. Most clients hide the reason, so it is logged too.
    pub(super) fn check_kind(&self, group: &[u8], joining: GroupKind) -> Result<(), String> {
        let Some(kind) = self.live_kind(group).filter(|&kind| kind != joining) else {
            return Ok(());
        };
        let members = match kind {
            GroupKind::Line => "connections that use CONSUME".to_owned(),
            kind => format!("Kafka clients with group.protocol={}", kind.name()),
        };
        let message = format!(
            "the members of group {} are {members}; stop them first, or use another group",
            quoted(group)
        );
        log::warn!("refused a member of type={}: {message}", joining.name());
        Err(message)
    }

    /// Deletes what is kept of the group as a kind that has no members.
    pub(super) fn drop_empty_metadata(&mut self, group: &[u8]) {
        if let Ok(id) = std::str::from_utf8(group) {
            self.classic.delete_empty(id);
            self.groups.heartbeat.delete_empty(id);
        }
    }

    /// The ids of all groups from `first` on, in order.
    pub(in crate::broker) fn group_ids<'a>(
        &'a self,
        first: &[u8],
    ) -> impl Iterator<Item = &'a [u8]> + use<'a, F> {
        successors(self.first_group_from(first), |last| {
            self.first_group_from(&[last, &b"\0"[..]].concat())
        })
    }

    fn first_group_from(&self, first: &[u8]) -> Option<&[u8]> {
        // Kafka's ids are text, so their search starts at the part of `first` that is.
        let text = first.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let classic = self
            .classic
            .ids_from(text)
            .map(str::as_bytes)
            .find(|&id| id >= first);
        let consumer = self
            .groups
            .heartbeat
            .ids_from(text)
            .map(str::as_bytes)
            .find(|&id| id >= first);
        [self.groups.first_from(first), classic, consumer]
            .into_iter()
            .flatten()
            .min()
    }

    /// The groups that have or had Kafka clients as members.
    pub(super) fn kafka_group_ids(&self) -> impl Iterator<Item = &[u8]> {
        self.classic
            .ids_from("")
            .chain(self.groups.heartbeat.ids_from(""))
            .map(str::as_bytes)
    }

    pub(in crate::broker) fn group_count(&self) -> usize {
        self.groups.len()
            + self
                .kafka_group_ids()
                .filter(|id| self.groups.is_unknown(id))
                .count()
    }

    /// When a Kafka client times out next, or a membership change is to be written.
    pub(in crate::broker) fn membership_deadline(&self) -> Option<Duration> {
        let unwritten = (!self.classic.changes.0.is_empty()).then_some(Duration::ZERO);
        [
            unwritten,
            self.classic.next_deadline(),
            self.groups.heartbeat.next_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
