//! Tracks which sent bytes have been delivered to the peer's machine.
//!
//! A send only copies bytes into this machine's socket buffer. No event reports their delivery, so
//! the loop polls for it. Three things depend on it:
//!
//! - **Auto-commit.** `ack=auto` commits a record once it is delivered.
//! - **Linger.** A finished connection *lingers*: it stays open until its output is delivered. A
//!   close with unread input discards the bytes in flight, and the kernel keeps a closed socket
//!   only for some minutes, while a reader may pause for any time.
//! - **Silence.** A peer whose machine acknowledges nothing is dropped. A peer that only does not
//!   read is kept, because its machine still reports a full window.

use std::io;
use std::time::Duration;

use crate::api::{ConnectionId, Now};
use crate::broker::Broker;
use crate::fs::Fs;
use crate::session::input::ReadBuffer;

use super::connection::{Connection, Stage};
use super::queues::DelayQueue;
use super::table::Table;
use super::transport::Transport;

/// How many `ack=auto` consumers are checked in one turn.
const AUTO_COMMITS_PER_TURN: usize = 16;

/// The bounds of the interval between those checks. It doubles while nothing is delivered.
const AUTO_COMMIT_INTERVAL_MIN: Duration = Duration::from_millis(1);
const AUTO_COMMIT_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// When a partition moves to another consumer, its new owner waits for the records that are in
/// flight to the old one. After this long without a delivery to the old one, that wait ends.
const REVOCATION_WAIT_MAX: Duration = Duration::from_mins(1);

/// The interval between the checks of a lingering connection, normally and during a stop.
const LINGER_INTERVAL: Duration = Duration::from_secs(2);
const STOP_LINGER_INTERVAL: Duration = Duration::from_millis(10);

/// The interval between the checks for silence, while bytes are in flight.
const SILENCE_INTERVAL: Duration = Duration::from_secs(30);

/// A peer whose machine is silent for this long is dropped.
const SILENCE_MAX: Duration = Duration::from_mins(2);

/// About how many entries of closed connections the silence queue keeps.
const CLOSED_ENTRIES_MAX: usize = 1024;

/// Schedules the checks. The consumers wait in the table's `auto_commit` queue.
#[derive(Debug)]
pub(super) struct DeliveryChecks {
    auto_commit_interval: Duration,
    pub(super) linger: DelayQueue,
    pub(super) silence: DelayQueue,
}

impl DeliveryChecks {
    pub(super) fn new() -> Self {
        Self {
            auto_commit_interval: AUTO_COMMIT_INTERVAL_MIN,
            linger: DelayQueue::new(LINGER_INTERVAL),
            silence: DelayQueue::new(SILENCE_INTERVAL),
        }
    }

    /// The longest time between two turns while consumers or a stop wait for deliveries.
    pub(super) fn poll_interval(
        &self,
        table: &Table<impl Fs, impl Transport>,
        is_stopping: bool,
    ) -> Option<Duration> {
        if is_stopping && self.linger.len() > 0 {
            return Some(STOP_LINGER_INTERVAL);
        }
        (!table.queues.auto_commit.is_empty()).then_some(self.auto_commit_interval)
    }

    /// Follows each send: starts to watch the peer for silence, and commits what is delivered
    /// already.
    pub(super) fn note_sent<F: Fs>(
        &mut self,
        connection: &mut Connection<F, impl Transport>,
        broker: &mut Broker<F>,
        now: Now,
    ) {
        self.silence.push(connection.session.id(), now.mono);
        if commit_delivered(connection, broker, now) {
            self.auto_commit_interval = AUTO_COMMIT_INTERVAL_MIN;
        }
    }

    /// Starts to check a connection if its output has records for `ack=auto` to commit.
    pub(super) fn watch_auto_commits(
        &mut self,
        table: &mut Table<impl Fs, impl Transport>,
        slot: usize,
        now: Duration,
    ) {
        if !table.queues.auto_commit.contains(slot)
            && let Some(connection) = table.get_mut(slot)
            && connection.session.has_pending_auto_commits()
        {
            connection.delivery.progressed_at = now;
            table.queues.auto_commit.push(slot);
            self.auto_commit_interval = AUTO_COMMIT_INTERVAL_MIN;
        }
    }

    /// Commits the delivered records of the next few `ack=auto` consumers, round robin.
    #[inline]
    pub(super) fn auto_commit<F: Fs>(
        &mut self,
        table: &mut Table<F, impl Transport>,
        broker: &mut Broker<F>,
        now: Now,
    ) {
        if table.queues.auto_commit.is_empty() {
            return;
        }
        let mut has_committed = false;
        for _ in 0..table.queues.auto_commit.len().min(AUTO_COMMITS_PER_TURN) {
            let Some(slot) = table.queues.auto_commit.pop() else {
                break;
            };
            let Some(connection) = table.get_mut(slot) else {
                continue;
            };
            has_committed |= commit_delivered(connection, broker, now);
            if connection.session.has_pending_auto_commits() {
                if time_without_delivery(connection, now.mono) >= REVOCATION_WAIT_MAX {
                    // The new owners of partitions that it has lost stop waiting for it.
                    broker.give_up(connection.session.id());
                }
                table.queues.auto_commit.push(slot);
            } else if connection.stage == Stage::Lingering {
                // If the peer has sent EOF, only these commits kept the connection open.
                connection.assume_readable();
                table.reschedule(slot);
            }
        }
        self.auto_commit_interval = if has_committed {
            AUTO_COMMIT_INTERVAL_MIN
        } else {
            (2 * self.auto_commit_interval).min(AUTO_COMMIT_INTERVAL_MAX)
        };
    }

    /// Closes the lingering connections that have had nothing in flight since their last check. A
    /// stop checks all of them in each turn, and closes one as soon as its output is delivered.
    ///
    /// Returns whether bytes were delivered to a connection that still lingers.
    #[inline]
    pub(super) fn close_lingering(
        &mut self,
        table: &mut Table<impl Fs, impl Transport>,
        buffer: &mut ReadBuffer,
        now: Duration,
        is_stopping: bool,
    ) -> bool {
        let mut has_progress = false;
        for _ in 0..self.linger.len() {
            let is_ready = |deadline: Duration, id: ConnectionId| {
                is_stopping || deadline <= now || table.find(id).is_none()
            };
            let Some(id) = self.linger.pop_if(is_ready) else {
                break;
            };
            let Some((slot, connection)) = table.find(id) else {
                continue;
            };
            let in_flight = connection.stream.in_flight_bytes();
            let before = std::mem::replace(&mut connection.delivery.in_flight_bytes, in_flight);
            // The peer gets at least one more interval to read what its machine has received.
            if in_flight == 0 && (is_stopping || before == 0) {
                connection.close_now(buffer);
                table.reschedule(slot);
            } else {
                has_progress |= in_flight < before;
                self.linger.push(id, now);
            }
        }
        has_progress
    }

    /// Drops the peers whose machines have been silent for too long while bytes were in flight.
    #[inline]
    pub(super) fn drop_silent(
        &mut self,
        table: &mut Table<impl Fs, impl Transport>,
        now: Duration,
    ) {
        // Closing a connection leaves its entry, so clients that connect for a single request
        // would make the queue grow.
        if self.silence.len() > 2 * table.len() + CLOSED_ENTRIES_MAX {
            self.silence.retain(|id| table.find(id).is_some());
        }
        while let Some(id) = self.silence.pop_due(now) {
            let Some((slot, connection)) = table.find(id) else {
                continue;
            };
            if connection.stage != Stage::Dead && connection.stream.in_flight_bytes() > 0 {
                if connection.stream.inner.silence() >= SILENCE_MAX {
                    connection.fail("sending", &io::ErrorKind::TimedOut.into());
                } else {
                    self.silence.push(id, now);
                }
            }
            table.reschedule(slot);
        }
    }
}

/// Commits the `ack=auto` records that have been delivered. Returns whether there were any.
pub(super) fn commit_delivered<F: Fs>(
    connection: &mut Connection<F, impl Transport>,
    broker: &mut Broker<F>,
    now: Now,
) -> bool {
    if !connection.session.has_pending_auto_commits() {
        return false;
    }
    let id = connection.session.id();
    let delivered_bytes = connection.delivered_bytes();
    let mut has_committed = false;
    // A receipt names the records that end at some position of the output. `Broker::taken` commits
    // them.
    while let Some(client) = connection.session.lines_mut()
        && let Some((consume, partition, next_offset)) = client.next_receipt(delivered_bytes)
    {
        broker.taken(id, consume, partition, next_offset, now);
        has_committed = true;
    }
    has_committed
}

/// Notes the connection's progress, and returns how long it has made none.
fn time_without_delivery(
    connection: &mut Connection<impl Fs, impl Transport>,
    now: Duration,
) -> Duration {
    let delivered_bytes = connection.delivered_bytes();
    let delivery = &mut connection.delivery;
    if delivered_bytes != delivery.delivered_bytes {
        delivery.delivered_bytes = delivered_bytes;
        delivery.progressed_at = now;
    }
    now.saturating_sub(delivery.progressed_at)
}

#[cfg(test)]
impl DeliveryChecks {
    /// Checks that every connection that lingers, or has bytes in flight, has a deadline.
    pub(super) fn check_deadlines(&self, table: &Table<impl Fs, impl Transport>) {
        for (_, connection) in table.connections() {
            let (id, stage) = (connection.session.id(), connection.stage);
            let is_sending = stage != Stage::Dead && connection.stream.in_flight_bytes() > 0;
            assert!(stage != Stage::Lingering || self.linger.contains(id));
            assert!(!is_sending || self.silence.contains(id));
        }
    }
}
