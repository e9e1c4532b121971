//! LAG: every group with its type, state and total lag, or the topics of one group.

use super::{DEFAULTS, SessionRequest, SessionVerb};
use crate::api::word::group_name;
use crate::api::{GroupSummary, escape};
use crate::protocol::line::lexer::Args;
use crate::protocol::line::verbs::{Shape, Verb};

const VERB: Verb = Verb {
    name: "LAG",
    usage: "LAG [<group>]",
    reply: "OK <n>, then n lines: group, members, topics, type, state, lag",
    shape: Shape::Lines,
    about: &[
        "Lists all groups with their total lag.",
        "With a group, each line has one of its topics and the lag there.",
    ],
    ..DEFAULTS
};

pub(super) const LAG: SessionVerb = SessionVerb {
    verb: VERB,
    parse: |args| {
        let rest = args.rest();
        if rest.trim_ascii().is_empty() {
            return Ok(SessionRequest::Groups { with_lag: true });
        }
        let mut args = Args::new(&VERB, rest);
        let group = group_name(args.required("the group")?)?;
        args.end().map(|()| SessionRequest::GroupLag(group))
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
