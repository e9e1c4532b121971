//! Checks which sent bytes have reached the peer's machine.
//!
//! A send only copies bytes into this machine's socket buffer. They are *in flight* until the
//! peer's machine acknowledges them, and then *delivered*. No event reports that, so the loop asks
//! the socket from time to time. It has three independent reasons:
//!
//! | File | Waits for a delivery in order to |
//! |---|---|
//! | `auto_commit.rs` | commit the offsets of the records that a consumer was sent |
//! | `linger.rs` | close a connection without losing its last response |
//! | `silence.rs` | notice a peer whose machine has gone |

mod auto_commit;
mod linger;
mod silence;

use std::time::Duration;

pub(super) use self::auto_commit::{AutoCommits, commit_delivered};
pub(super) use self::linger::Linger;
pub(super) use self::silence::Silence;

/// What the last checks of one connection have found.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    /// For `linger.rs`: the bytes that were in flight.
    in_flight_bytes: u64,
    /// For `auto_commit.rs`: all bytes that had been delivered.
    delivered_bytes: u64,
    /// For `auto_commit.rs`: when the idle time began.
    idle_since: Duration,
}

impl Delivery {
    /// Records the bytes that are delivered by now. Returns the *idle time*: the time since that
    /// number last grew, or since [`Self::restart_idle_time`] if that was later.
    fn update_idle_time(&mut self, delivered_bytes: u64, now: Duration) -> Duration {
        if delivered_bytes != self.delivered_bytes {
            self.delivered_bytes = delivered_bytes;
            self.idle_since = now;
        }
        now.saturating_sub(self.idle_since)
    }

    pub(super) fn restart_idle_time(&mut self, now: Duration) {
        self.idle_since = now;
    }
}
