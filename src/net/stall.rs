//! Finds peers that stop in the middle of a request, or sit on memory that others need.
//!
//! Time is counted in checks, so a pause of the broker itself is not blamed on its peers.

use std::time::Duration;

/// The time between two checks.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks without a new byte after which a partial Kafka or HTTP request ends its connection.
const PARTIAL_CHECKS_MAX: u8 = 30;

/// Within so many checks, a peer must transfer [`CONTENDED_SHARE`] of the memory that others wait for.
const CONTENDED_CHECKS_MAX: u8 = 5;
const CONTENDED_SHARE: usize = 16;

/// One connection's progress.
#[derive(Debug, Default)]
pub(super) struct Stall {
    received: u64,
    /// Bytes received and delivered when the current period began.
    transferred: u64,
    partial_checks: u8,
    contended_checks: u8,
}

impl Stall {
    pub(super) fn count_received(&mut self, bytes: usize) {
        self.received += bytes as u64;
        self.partial_checks = 0;
    }

    /// Counts a check; returns whether the rest of a request is overdue.
    pub(super) fn check_partial(&mut self, is_partial: bool) -> bool {
        self.partial_checks = if is_partial {
            self.partial_checks + 1
        } else {
            0
        };
        self.partial_checks > PARTIAL_CHECKS_MAX
    }

    /// Counts a check; returns whether the peer is too slow to keep `contended` bytes.
    pub(super) fn check_contended(&mut self, contended: usize, delivered: u64) -> bool {
        let transferred = self.received + delivered;
        let progress = transferred.saturating_sub(self.transferred);
        if self.contended_checks == 0 || progress >= (contended / CONTENDED_SHARE) as u64 {
            (self.transferred, self.contended_checks) = (transferred, 0);
        }
        self.contended_checks += u8::from(contended > 0);
        self.contended_checks > CONTENDED_CHECKS_MAX
    }
}
