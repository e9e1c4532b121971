//! How far `consume --group --follow` runs ahead of a distant broker.
//!
//! The broker sends more than the default of `max_inflight`, and commits do not wait for their
//! responses. A crash repeats no more for that, because each small poll is still committed as soon
//! as it is printed. If printing is slow, commits do wait: only then does the consumer learn that
//! a partition has moved or the connection is lost.
//!
//! On a slow link, the news of a rebalance waits behind many records, which their new owner prints
//! too. So a busy consumer also counts the group's owners on another connection.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use crate::client::{Admin, DISTANT, GroupOptions, PartitionInfo, READ_AHEAD_BYTES};

/// The limit of unacknowledged records, which may all be in memory.
const RECORDS_MAX: u32 = 100_000;

/// A commit waits after this many polls, which are kept until then.
const POLLS_MAX: usize = 256;
/// It also waits once printing has taken this many round trips, or this long.
const PRINTING_ROUND_TRIPS: u32 = 4;
const PRINTING_MAX: Duration = Duration::from_secs(1);

/// The owners are counted once this many records have arrived, and this much time has passed.
const CHECK_RECORDS: usize = 1000;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct ReadAhead {
    pub(super) max_inflight: u32,
    round_trip: Duration,
    /// How many consumers had partitions at the last check.
    owners: usize,
    next_check: Instant,
    unchecked_records: usize,
}

impl ReadAhead {
    /// `None` if the broker is near, or the records are few or large.
    /// `response_time` is that of any request.
    pub(super) fn measure(admin: &mut Admin, topic: &str, response_time: Duration) -> Option<Self> {
        if response_time < DISTANT {
            return None;
        }
        let start = Instant::now();
        let partitions = admin.describe(topic).ok()?.partitions;
        let round_trip = start.elapsed().min(response_time);
        // Enough for two million records a second.
        let by_time = 2 * round_trip.as_micros();
        let by_size = u128::from(READ_AHEAD_BYTES as u64 / record_bytes(&partitions)?);
        let max_inflight = u32::try_from(by_time.min(by_size)).ok()?.min(RECORDS_MAX);
        let helps = round_trip >= DISTANT && max_inflight > GroupOptions::default().max_inflight;
        helps.then_some(Self {
            max_inflight,
            round_trip,
            owners: 1,
            next_check: start + CHECK_INTERVAL,
            unchecked_records: 0,
        })
    }

    /// Whether a commit need not wait, given the polls and the printing since the last that did.
    pub(super) fn allows(&self, polls: usize, printing: Duration) -> bool {
        polls < POLLS_MAX && printing < PRINTING_MAX.min(self.round_trip * PRINTING_ROUND_TRIPS)
    }

    /// Notes a poll of `records`, and returns whether a check found that partitions may have moved.
    pub(super) fn suspects_rebalance(
        &mut self,
        records: usize,
        count: impl FnOnce() -> Option<usize>,
    ) -> bool {
        self.unchecked_records += records;
        if self.unchecked_records < CHECK_RECORDS || Instant::now() < self.next_check {
            return false;
        }
        let owners = count();
        self.unchecked_records = 0;
        self.next_check = Instant::now() + CHECK_INTERVAL;
        owners.is_none_or(|owners| std::mem::replace(&mut self.owners, owners) != owners)
    }
}

/// How many consumers of the group have partitions of the topic; `None` if the request fails.
pub(super) fn count_owners(admin: &mut Admin, group: &str, topic: &str) -> Option<usize> {
    admin.set_limit(Some(Instant::now() + CHECK_TIMEOUT));
    let rows = admin.committed(group, topic);
    admin.set_limit(None);
    let owners: HashSet<String> = rows.ok()?.into_iter().filter_map(|row| row.owner).collect();
    Some(owners.len())
}

/// The average size of a stored record; at least 1. `None` if one round trip carries them all.
fn record_bytes(partitions: &[PartitionInfo]) -> Option<u64> {
    let bytes: u64 = partitions.iter().map(|it| it.bytes).sum();
    let counts = partitions.iter().map(|it| it.latest.abs_diff(it.earliest));
    let records: u64 = counts.sum();
    let are_many = records > u64::from(GroupOptions::default().max_inflight);
    are_many.then(|| (bytes / records).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_consumer_suspects_a_rebalance_once_for_each_new_owner() {
        let mut ahead = ReadAhead {
            max_inflight: RECORDS_MAX,
            round_trip: DISTANT,
            owners: 1,
            next_check: Instant::now(),
            unchecked_records: 0,
        };
        for (records, owners, expected) in [
            (CHECK_RECORDS, Some(1), false),
            (CHECK_RECORDS - 1, Some(2), false),
            (1, Some(2), true),
            (CHECK_RECORDS, Some(2), false),
            (CHECK_RECORDS, None, true),
        ] {
            ahead.next_check = Instant::now();
            let suspects = ahead.suspects_rebalance(records, || owners);
            assert_eq!(suspects, expected, "{records} records, {owners:?}");
        }
    }
}
