//! LAG: every group with its type, state and total lag.

use super::{DEFAULTS, SessionRequest, SessionVerb};
use crate::api::{GroupSummary, escape};
use crate::protocol::line::verbs::{Shape, Verb};

pub(super) const LAG: SessionVerb = SessionVerb {
    verb: Verb {
        name: "LAG",
        usage: "LAG",
        reply: "OK <n>, then n lines: group, members, topics, type, state, lag",
        shape: Shape::Lines,
        about: &["Lists all groups with their total lag."],
        ..DEFAULTS
    },
    parse: |args| {
        args.end()
            .map(|()| SessionRequest::Groups { with_lag: true })
    },
};

/// Writes a line of LAG, or without `lag` of GROUPS.
pub(crate) fn write_group(
    id: &[u8],
    group: &GroupSummary<'_>,
    topics: usize,
    lag: Option<u64>,
    out: &mut Vec<u8>,
) {
    escape(id, out);
    out.extend_from_slice(format!("\t{}\t{topics}", group.members).as_bytes());
    if let Some(lag) = lag {
        out.extend_from_slice(
            format!("\t{}\t{}\t{lag}", group.kind.name(), group.state_name()).as_bytes(),
        );
    }
    out.push(b'\n');
}
