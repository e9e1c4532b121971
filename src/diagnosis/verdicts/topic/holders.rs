//! The groups and queues for which the built-in retention keeps expired records.

use super::case::{Case, NAMED_MAX};
use super::finding::Finding;
use super::finding::Section::Lifetime;
use crate::api::counted;
use crate::auth::Resource;
use crate::diagnosis::cause::Cause;

/// Names each holder once, with the first partition in which it holds records.
pub(super) fn finding(case: &Case<'_>) -> Option<Finding> {
    let held = &case.facts.held;
    if held.partitions.is_empty() {
        return None;
    }
    let (mut named, mut entries, mut has_others) = (Vec::new(), Vec::new(), held.is_partial);
    for (number, holders) in &held.partitions {
        for holder in holders {
            if named.contains(&(holder.name, holder.need)) {
                continue;
            }
            if named.len() < NAMED_MAX && case.viewer.may_know(Resource::Group(holder.name)) {
                named.push((holder.name, holder.need));
                entries.push(format!("{} in partition {number}", holder.describe()));
            } else {
                has_others = true;
            }
        }
    }
    let holders = match (entries.is_empty(), has_others) {
        (true, _) => "groups or queues that you may not describe".to_owned(),
        (false, true) => format!("{}, and possibly others", entries.join(", ")),
        (false, false) => entries.join(", "),
    };
    let text = format!(
        "Expired records stay in {} for {holders}.",
        counted(held.partitions.len(), "partition")
    );
    Some(Lifetime.fact(Cause::HeldRecords, text).advise(
        "They go when they are finished, on that date, or when space runs out. The date moves \
         while a group or queue is in use.",
    ))
}
