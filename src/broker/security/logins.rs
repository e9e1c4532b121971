//! Logins in progress, and what a failed one costs its address.
//!
//! A failure is logged and slows its address when it happens, not when it is answered, so closing the connection avoids neither.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use crate::api::{ConnectionId, counted};

/// A failed login is answered this long after it began, and the next logins of its address wait as long.
pub(in crate::broker) const FAILURE_DELAY: Duration = Duration::from_millis(300);

/// So many failures get a line each in one interval; one more line counts the rest.
const LOGGED_MAX: u64 = 100;
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The address that a peer is accountable under. One IPv6 host commonly has a whole /64.
pub(super) fn source(address: Option<IpAddr>) -> Option<IpAddr> {
    address.map(|address| match address {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        IpAddr::V4(_) => address,
    })
}

/// A login that cannot be answered at once.
#[derive(Debug)]
pub(in crate::broker) struct Login {
    pub(in crate::broker) address: Option<IpAddr>,
    /// The line for the log if it fails.
    pub(in crate::broker) failure: String,
    pub(in crate::broker) stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::broker) enum Stage {
    /// It is not looked at before this time, because another login of its address has failed.
    Held(Duration),
    /// Its password is queued or being hashed.
    Verifying,
    /// Its password was right, and is in the cache.
    Verified,
    /// The failure is answered at this time.
    Failed(Duration),
}

#[derive(Debug, Default)]
pub(in crate::broker) struct Logins {
    pub(in crate::broker) pending: HashMap<ConnectionId, Login>,
    /// Until when the logins of an address are held.
    slowed: HashMap<Option<IpAddr>, Duration>,
    /// The end of the current interval, and the failures in it.
    interval: Option<(Duration, u64)>,
    /// The time of the last [`Self::tick`].
    now: Duration,
}

impl Logins {
    pub(in crate::broker) fn held_until(
        &self,
        address: Option<IpAddr>,
        now: Duration,
    ) -> Option<Duration> {
        self.slowed
            .get(&source(address))
            .copied()
            .filter(|until| *until > now)
    }

    pub(in crate::broker) fn record_failure(
        &mut self,
        address: Option<IpAddr>,
        line: &str,
        now: Duration,
    ) {
        self.slowed.insert(source(address), now + FAILURE_DELAY);
        let (_, failures) = self.interval.get_or_insert((now + LOG_INTERVAL, 0));
        *failures += 1;
        if *failures <= LOGGED_MAX {
            log::warn!("{line}");
        }
    }

    /// A login that is given up during its verification fails: the missing response has shown that the password is not the cached one.
    pub(super) fn forget(&mut self, connection: ConnectionId) {
        if let Some(login) = self.pending.remove(&connection)
            && login.stage == Stage::Verifying
        {
            let line = login.failure + ": the connection ended before the password was verified";
            self.record_failure(login.address, &line, self.now);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.interval.map(|(end, _)| end)
    }

    #[inline]
    pub(super) fn tick(&mut self, now: Duration) {
        self.now = now;
        if let Some((_, failures)) = self.interval.take_if(|(end, _)| *end <= now) {
            self.slowed.retain(|_, until| *until > now);
            if failures > LOGGED_MAX {
                log::warn!(
                    "{} failed in the last {} s",
                    counted(failures - LOGGED_MAX, "more login"),
                    LOG_INTERVAL.as_secs()
                );
            }
        }
    }
}
