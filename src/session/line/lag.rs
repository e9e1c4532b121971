//! GROUPS and LAG.

use std::ops::ControlFlow::{Break, Continue};

use crate::api::RequestError;
use crate::broker::TopicLags;
use crate::fs::Fs;
use crate::protocol::line::table::lag::write_group;
use crate::session::listing::Listing;

use super::{Context, Step};

/// Responds with a group's lag in each of its topics.
pub(super) fn group_lag<F: Fs>(
    group: &[u8],
    context: &mut Context<'_, F>,
) -> Result<Step<F>, RequestError> {
    let (topics, mut lags) = (
        context.caller.group_overview(group)?.topics,
        TopicLags::default(),
    );
    context.write_line(&format!("OK {}", topics.len()));
    for topic in topics {
        let lag = context.caller.lag_in(group, &topic, &mut lags);
        context.write_line(&format!("{topic}\t{lag}"));
    }
    Ok(Step::Done)
}

pub(super) fn list_groups<F: Fs>(with_lag: bool, context: &mut Context<'_, F>) -> Step<F> {
    let mut listing = Listing::default();
    context.in_slices(move |context| {
        let caller = &context.caller;
        let (first, mut lags) = (listing.next.clone(), TopicLags::default());
        let is_done = listing.scan(
            caller.groups_from(&first),
            || caller.group_count(),
            context.work,
            |id, group, out| {
                let topics: Vec<_> = caller.topics_of_group(id).collect();
                let lag = with_lag.then(|| {
                    topics
                        .iter()
                        .map(|topic| caller.lag_in(id, topic, &mut lags))
                        .sum()
                });
                write_group(id, &group, topics.len(), lag, out);
            },
        );
        if !is_done {
            return Continue(listing.bytes());
        }
        context.write_line(&format!("OK {}", listing.count));
        context.out.tail_mut().extend_from_slice(&listing.encoded);
        Break(Step::Done)
    })
}
