//! Tells a partition that waits its turn from one that is stuck.
//!
//! Clients work off a backlog one partition at a time. So a position may stand still while its member advances in another partition, provided
//! that this one is far from its end, or had waited at least as long.

use std::time::Duration;

use super::evidence::Evidence;
use super::facts::{Facts, Partition};
use super::is_within;

/// For each member, the longest stall that its recent work explains. Consumers without membership count as one member.
pub(super) struct BusyMembers(Vec<Duration>);

impl BusyMembers {
    /// Considers the commits within `window`.
    pub(super) fn new(
        facts: &Facts<'_>,
        evidence: &Evidence,
        window: Duration,
        now: Duration,
    ) -> Self {
        let mut explained =
            vec![Duration::ZERO; facts.partitions.iter().map(member_index).max().unwrap_or(0) + 1];
        for partition in &facts.partitions {
            if let Some(advance) = evidence.advance(partition, now)
                && is_within(Some(advance.at), window, now)
                && let Some(longest) = explained.get_mut(member_index(partition))
            {
                let stall = match advance.backlog_end {
                    Some(_) => Duration::MAX,
                    None => now.saturating_sub(advance.waited_since),
                };
                *longest = stall.max(*longest);
            }
        }
        Self(explained)
    }

    pub(super) fn explains(&self, partition: &Partition<'_>, stall: Duration) -> bool {
        self.0
            .get(member_index(partition))
            .is_some_and(|longest| stall <= *longest)
    }
}

fn member_index(partition: &Partition<'_>) -> usize {
    partition.owner.map_or(0, |index| index + 1)
}
