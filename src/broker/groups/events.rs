//! The log lines about membership, the same for every kind of group.

use crate::api::quoted;

pub(super) fn joined(group: &[u8], member: &str, host: &str) {
    log::info!(
        "group={} member={} joined from host={host}",
        quoted(group),
        quoted(member.as_bytes())
    );
}

pub(super) fn left(group: &[u8], member: &str, reason: &str) {
    log::info!(
        "group={} member={} left: {reason}",
        quoted(group),
        quoted(member.as_bytes())
    );
}

pub(super) fn rebalancing(group: &[u8], members: usize, reason: &str) {
    if members > 0 {
        log::info!(
            "group={} members={members} rebalances: {reason}",
            quoted(group)
        );
    }
}

pub(super) fn out_of_memory(group: &[u8]) {
    log::warn!(
        "group={} cannot grow: group members and assignments are limited to {} MiB; stop unused consumers or delete unused groups",
        quoted(group),
        super::MEMBERSHIP_BYTES_MAX >> 20
    );
}
