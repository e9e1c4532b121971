//! GROUPS and LAG.

use crate::api::RequestError;
use crate::broker::TopicLags;
use crate::fs::Fs;
use crate::protocol::line::table::lag::write_group;
use crate::session::listing::Listing;
use crate::session::{Session, Turn};

impl Session {
    /// Responds with a group's lag in each of its topics.
    pub(super) fn group_lag<F: Fs>(
        &mut self,
        group: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> Result<(), RequestError> {
        let caller = turn.gate.caller(&self.identity);
        let (topics, mut lags) = (caller.group_overview(group)?.topics, TopicLags::default());
        let out = self.outbox.tail_mut();
        out.extend_from_slice(format!("OK {}\n", topics.len()).as_bytes());
        for topic in topics {
            let lag = caller.lag_in(group, &topic, &mut lags);
            out.extend_from_slice(format!("{topic}\t{lag}\n").as_bytes());
        }
        Ok(())
    }

    /// Responds with all groups, or leaves the unfinished list in `self.listing`.
    pub(super) fn list_groups<F: Fs>(
        &mut self,
        mut listing: Box<Listing>,
        with_lag: bool,
        turn: &mut Turn<'_, F>,
    ) {
        let caller = turn.gate.caller(&self.identity);
        let (first, mut lags) = (listing.next.clone(), TopicLags::default());
        let is_done = listing.scan(
            caller.groups_from(&first),
            || caller.group_count(),
            turn.work.renewed(),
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
        if is_done {
            self.write_line(&format!("OK {}", listing.count));
            self.outbox.tail_mut().extend_from_slice(&listing.encoded);
        } else {
            self.listing = Some(listing);
        }
    }
}
