//! Byte-rate quotas: which one applies to a client, and how long a client above it must wait.

use std::collections::BTreeMap;
use std::time::Duration;

use super::rights::Named;

/// Rates are measured over this many whole seconds plus the current one, as in Kafka.
const WINDOW_SECONDS: u64 = 10;

/// Clients that are metered separately. Beyond that, the new client ids of a user share one meter.
const METERS_MAX: usize = 10_000;

/// Only so much of a client id tells meters apart.
const CLIENT_ID_BYTES_MAX: usize = 1025;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Direction {
    Produce,
    Consume,
}

impl Named for Direction {
    const TABLE: &'static [(Self, &'static str, i8)] = &[
        (Self::Produce, "producer_byte_rate", 0),
        (Self::Consume, "consumer_byte_rate", 1),
    ];
}

/// The user or the client id of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Selector {
    Name(Box<str>),
    /// Each one, separately.
    Default,
    /// All, together.
    Absent,
}

/// What a quota limits.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QuotaKey {
    pub(crate) user: Selector,
    pub(crate) client: Selector,
    pub(crate) direction: Direction,
}

/// Bytes per second.
pub(crate) type Quotas = BTreeMap<QuotaKey, u64>;

/// The part of a client id that quotas depend on.
pub(crate) fn metered_id(client: &str) -> &str {
    client
        .split_at(client.floor_char_boundary(CLIENT_ID_BYTES_MAX))
        .0
}

/// The most specific quota of a client, with the key of its meter.
pub(crate) fn find(
    quotas: &Quotas,
    user: &str,
    client: &str,
    direction: Direction,
) -> Option<(QuotaKey, u64)> {
    let client = metered_id(client);
    let selectors = |name: &str| {
        [
            Selector::Name(name.into()),
            Selector::Default,
            Selector::Absent,
        ]
    };
    let mut key = QuotaKey {
        user: Selector::Absent,
        client: Selector::Absent,
        direction,
    };
    for selector in selectors(user) {
        key.user = selector;
        for selector in selectors(client) {
            key.client = selector;
            if let Some(&rate) = quotas.get(&key) {
                for (selector, name) in [(&mut key.user, user), (&mut key.client, client)] {
                    if *selector == Selector::Default {
                        *selector = Selector::Name(name.into());
                    }
                }
                return Some((key, rate));
            }
        }
    }
    None
}

/// The recent traffic of the clients that have a quota.
#[derive(Debug, Default)]
pub(crate) struct Meters {
    /// Bytes by second of the monotonic clock, oldest first.
    meters: BTreeMap<QuotaKey, Vec<(u64, u64)>>,
    /// The second in which idle meters were last dropped.
    swept: u64,
}

impl Meters {
    /// The bytes that take a client one second's worth above its quota.
    pub(crate) fn allowance(&self, (key, rate): &(QuotaKey, u64)) -> u64 {
        let used = self
            .meters
            .get(key)
            .into_iter()
            .flatten()
            .map(|(_, bytes)| bytes)
            .sum();
        rate.saturating_mul(WINDOW_SECONDS)
            .saturating_sub(used)
            .saturating_add(*rate)
    }

    /// Counts bytes, and returns how long the client must pause for its rate to fall to the quota.
    pub(crate) fn record(
        &mut self,
        (mut key, rate): (QuotaKey, u64),
        bytes: u64,
        now: Duration,
    ) -> Duration {
        let second = now.as_secs();
        let first = second.saturating_sub(WINDOW_SECONDS);
        if std::mem::replace(&mut self.swept, second) != second {
            self.meters.retain(|_, samples| {
                samples.retain(|(at, _)| *at >= first);
                !samples.is_empty()
            });
        }
        if self.meters.len() >= METERS_MAX && !self.meters.contains_key(&key) {
            key.client = Selector::Default;
        }
        let samples = self.meters.entry(key).or_default();
        match samples.last_mut() {
            Some((at, sum)) if *at == second => *sum += bytes,
            _ => samples.push((second, bytes)),
        }
        let total: u64 = samples.iter().map(|(_, bytes)| bytes).sum();
        let oldest = samples
            .first()
            .map_or(now, |(at, _)| Duration::from_secs(*at));
        let window = now
            .saturating_sub(oldest)
            .max(Duration::from_secs(WINDOW_SECONDS));
        Duration::from_millis(total.saturating_mul(1000) / rate.max(1)).saturating_sub(window)
    }
}
