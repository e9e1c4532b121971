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
    parse: |args| args.end().map(|()| SessionRequest::Lag),
};

/// Writes the response. `lags` gives a group's lag in each of its topics.
pub(crate) fn write_list(
    groups: &[(&[u8], GroupSummary<'_>)],
    lags: impl Fn(&[u8]) -> Vec<u64>,
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(format!("OK {}\n", groups.len()).as_bytes());
    for (id, group) in groups {
        let lags = lags(id);
        let (kind, state, lag) = (
            group.kind.name(),
            group.state_name(),
            lags.iter().sum::<u64>(),
        );
        escape(id, out);
        out.extend_from_slice(
            format!(
                "\t{}\t{}\t{kind}\t{state}\t{lag}\n",
                group.members,
                lags.len()
            )
            .as_bytes(),
        );
    }
}
