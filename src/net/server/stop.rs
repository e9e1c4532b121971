//! The orderly stop: nobody is let in, nothing is read, and peers get what they are owed for a bounded time.

#![forbid(unsafe_code)]

use std::time::Duration;

use super::Server;
use crate::api::Now;
use crate::fs::Fs;
use crate::net::connection::Stage;
use crate::net::transport::Transport;

/// A stop waits for peers to take what they are owed, until none has taken anything for so long.
const STOP_QUIET_MAX: Duration = Duration::from_secs(2);

/// It waits no longer than this in all: who stops a container kills it after 10 seconds.
const STOP_WAIT_MAX: Duration = Duration::from_secs(5);

impl<F: Fs, T: Transport> Server<F, T> {
    /// No one is let in and nothing more is read; what is answered by now is still sent.
    pub(crate) fn begin_stop(&mut self, now: Now) {
        if self.stopping.is_some() {
            return;
        }
        log::info!("stopping: connections={}", self.table.served());
        self.stopping = Some((now.mono, now.mono));
        for slot in self.table.slots() {
            if let Some(connection) = self.table.get_mut(slot) {
                if connection.stage == Stage::Serving {
                    connection.session.finish();
                }
                self.table.attend(slot);
            }
        }
    }

    /// Once the loop is stopping: until when peers may still take what they are owed.
    pub(super) fn stop_deadline(&self) -> Option<Duration> {
        let (since, last_taken) = self.stopping?;
        Some((since + STOP_WAIT_MAX).min(last_taken + STOP_QUIET_MAX))
    }

    pub(crate) fn is_over(&self) -> bool {
        self.stop_deadline()
            .is_some_and(|until| self.table.is_empty() || self.now.mono >= until)
    }
}
