//! Byte-rate quotas: which one applies to a client, and how long a client above it must wait.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::ConnectionId;

use super::rights::Named;

/// An idle client may use this much of its rate at once, as in Kafka.
const BURST: Duration = Duration::from_secs(10);

const NANOS_PER_SECOND: u128 = 1_000_000_000;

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

/// The traffic of those who share a quota.
#[derive(Debug, Default)]
struct Meter {
    /// When the rate has covered all bytes so far. The part of it beyond [`BURST`] from now is the debt.
    idle_at: Duration,
    /// Connections that have a turn.
    waiters: u64,
    /// The most waiters since the meter was last idle. Dividing by the current number would favor the last of those whose turns coincide.
    sharers: u64,
}

/// The recent traffic of the clients that have a quota.
///
/// A connection that finds a debt gets a turn: the time at which that debt is paid. It may then make one request, whatever others have used
/// meanwhile, so no sharer starves. The debt outlives the connections that caused it.
#[derive(Debug, Default)]
pub(crate) struct Meters {
    by_quota: BTreeMap<(QuotaKey, u64), Meter>,
    turns: BTreeMap<(ConnectionId, Direction), (Duration, (QuotaKey, u64))>,
    /// The second in which idle meters were last dropped.
    swept: u64,
}

impl Meters {
    fn key(&self, mut quota: (QuotaKey, u64)) -> (QuotaKey, u64) {
        if self.by_quota.len() >= METERS_MAX && !self.by_quota.contains_key(&quota) {
            quota.0.client = Selector::Default;
        }
        quota
    }

    /// The size of one read: what is left of the burst, and an equal part of one second's worth. A long poll that wakes up to a debt has no
    /// turn, and gets the least that a read returns.
    pub(crate) fn allowance(
        &self,
        quota: (QuotaKey, u64),
        connection: ConnectionId,
        now: Duration,
    ) -> u64 {
        let (rate, waiter) = (quota.1, (connection, quota.0.direction));
        let (used, sharers) = self
            .by_quota
            .get(&self.key(quota))
            .map_or((Duration::ZERO, 0), |meter| {
                (meter.idle_at.saturating_sub(now), meter.sharers)
            });
        if used > BURST && !self.turns.contains_key(&waiter) {
            return 1;
        }
        let burst = BURST.saturating_sub(used).as_nanos() * u128::from(rate) / NANOS_PER_SECOND;
        u64::try_from(burst)
            .unwrap_or(u64::MAX)
            .saturating_add(rate.div_ceil(sharers.max(1)))
    }

    /// How long the connection must wait before its next request. Asking again does not move its turn.
    pub(crate) fn wait(
        &mut self,
        quota: (QuotaKey, u64),
        connection: ConnectionId,
        now: Duration,
    ) -> Duration {
        let waiter = (connection, quota.0.direction);
        if let Some((at, _)) = self.turns.get(&waiter) {
            return at.saturating_sub(now);
        }
        let key = self.key(quota);
        let Some(meter) = self.by_quota.get_mut(&key) else {
            return Duration::ZERO;
        };
        let debt = meter.idle_at.saturating_sub(now + BURST);
        if !debt.is_zero() {
            meter.waiters += 1;
            meter.sharers = meter.sharers.max(meter.waiters);
            self.turns.insert(waiter, (now.saturating_add(debt), key));
        }
        debt
    }

    /// Counts the bytes of a request, which ends the connection's turn. Returns the debt.
    pub(crate) fn record(
        &mut self,
        quota: (QuotaKey, u64),
        connection: ConnectionId,
        bytes: u64,
        now: Duration,
    ) -> Duration {
        if std::mem::replace(&mut self.swept, now.as_secs()) != now.as_secs() {
            self.by_quota.retain(|_, meter| meter.idle_at > now);
        }
        self.end_turn((connection, quota.0.direction));
        let nanos = u128::from(bytes) * NANOS_PER_SECOND / u128::from(quota.1.max(1));
        let cost = Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX));
        let meter = self.by_quota.entry(self.key(quota)).or_default();
        meter.idle_at = meter.idle_at.max(now).saturating_add(cost);
        meter.idle_at.saturating_sub(now + BURST)
    }

    fn end_turn(&mut self, waiter: (ConnectionId, Direction)) {
        if let Some((_, key)) = self.turns.remove(&waiter)
            && let Some(meter) = self.by_quota.get_mut(&key)
        {
            meter.waiters = meter.waiters.saturating_sub(1);
        }
    }

    pub(crate) fn forget(&mut self, connection: ConnectionId) {
        for direction in Direction::all() {
            self.end_turn((connection, direction));
        }
    }

    /// Cancels all turns after a change of quotas, and returns their connections. A changed rate starts without debt.
    pub(crate) fn cancel_turns(
        &mut self,
        quotas: &Quotas,
    ) -> impl Iterator<Item = ConnectionId> + use<> {
        // The key of a meter has a name where its quota may have the default.
        let origins = |selector: &Selector| match selector {
            Selector::Name(_) => vec![selector.clone(), Selector::Default],
            _ => vec![selector.clone()],
        };
        self.by_quota.retain(|(key, rate), meter| {
            meter.waiters = 0;
            let in_force = origins(&key.user).into_iter().find_map(|user| {
                origins(&key.client).into_iter().find_map(|client| {
                    let (user, direction) = (user.clone(), key.direction);
                    quotas.get(&QuotaKey {
                        user,
                        client,
                        direction,
                    })
                })
            });
            in_force == Some(rate)
        });
        std::mem::take(&mut self.turns)
            .into_keys()
            .map(|(connection, _)| connection)
    }
}
