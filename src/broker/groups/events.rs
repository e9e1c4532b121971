//! The events of membership and their log lines, the same for every kind of group.

use crate::api::quoted;

/// Events that wait to be taken. Later ones are only logged.
const EVENTS_MAX: usize = 1024;

/// A member joined or left.
#[derive(Debug)]
pub(in crate::broker) struct MemberEvent {
    pub(in crate::broker) group: Box<[u8]>,
    pub(in crate::broker) member: String,
    pub(in crate::broker) host: Box<str>,
    pub(in crate::broker) left_because: Option<Box<str>>,
}

#[derive(Debug, Default)]
pub(super) struct Events(Vec<MemberEvent>);

impl Events {
    pub(super) fn joined(&mut self, group: &[u8], member: &str, host: &str) {
        let (name, id) = (quoted(group), quoted(member.as_bytes()));
        log::info!("group={name} member={id} joined from host={host}");
        self.push(group, member.to_owned(), host, None);
    }

    pub(super) fn left(&mut self, group: &[u8], member: &str, host: &str, reason: &str) {
        let (name, id) = (quoted(group), quoted(member.as_bytes()));
        log::info!("group={name} member={id} left: {reason}");
        self.push(group, member.to_owned(), host, Some(reason));
    }

    fn push(&mut self, group: &[u8], member: String, host: &str, reason: Option<&str>) {
        if self.0.len() < EVENTS_MAX {
            let (group, host, left_because) = (group.into(), host.into(), reason.map(Into::into));
            self.0.push(MemberEvent {
                group,
                member,
                host,
                left_because,
            });
        }
    }

    #[inline]
    pub(super) fn append(&mut self, other: &mut Self) {
        if !other.0.is_empty() {
            let room = EVENTS_MAX - self.0.len();
            self.0.extend(other.take().into_iter().take(room));
        }
    }

    pub(super) fn take(&mut self) -> Vec<MemberEvent> {
        std::mem::take(&mut self.0)
    }
}

pub(super) fn rebalancing(group: &[u8], members: usize, reason: &str) {
    if members > 0 {
        log::info!(
            "group={} members={members} rebalances: {reason}",
            quoted(group)
        );
    }
}
