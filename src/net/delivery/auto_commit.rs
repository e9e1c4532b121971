//! Commits the offsets of `ack=auto` consumers.
//!
//! `ack=auto` is an option of the text protocol's CONSUME, and has nothing to do with Kafka's
//! `acks` or `enable.auto.commit`. Such a consumer acknowledges nothing: the broker commits a
//! record once it is delivered. Until then, the connection is in the table's `auto_commit` queue.
//!
//! When a partition moves to another consumer, its new owner waits until the records that are in
//! flight to the old one are committed, so that it does not repeat them. If the old one receives
//! nothing for a minute, the broker gives up waiting. The new owner then gets those records too,
//! and the old one stays connected.

use std::time::Duration;

use crate::api::Now;
use crate::broker::Broker;
use crate::net::connection::{Connection, Stage};
use crate::net::table::Table;
use crate::net::transport::Transport;

/// How many consumers are checked in one turn.
const CHECKS_PER_TURN: usize = 16;

/// The bounds of [`AutoCommits::sleep`].
const SLEEP_MIN: Duration = Duration::from_millis(1);
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// After this long without a delivery to a partition's old owner, its new owner stops waiting.
const REVOCATION_WAIT_MAX: Duration = Duration::from_mins(1);

/// Every turn checks some of the queued consumers. An idle loop must wake up to do that.
#[derive(Debug)]
pub(in crate::net) struct AutoCommits {
    /// How long poll may sleep while consumers are queued. Each turn that commits nothing doubles
    /// it, up to [`SLEEP_MAX`].
    sleep: Duration,
}

impl AutoCommits {
    pub(in crate::net) fn new() -> Self {
        Self { sleep: SLEEP_MIN }
    }

    /// How long poll may sleep; `None` if no consumer waits for a delivery.
    pub(in crate::net) fn sleep_limit(&self, table: &Table<impl Transport>) -> Option<Duration> {
        (!table.queues.auto_commit.is_empty()).then_some(self.sleep)
    }

    /// Queues a connection if its output has records to commit.
    pub(in crate::net) fn watch(
        &mut self,
        table: &mut Table<impl Transport>,
        slot: usize,
        now: Duration,
    ) {
        if !table.queues.auto_commit.contains(slot)
            && let Some(connection) = table.get_mut(slot)
            && connection.session.has_pending_auto_commits()
        {
            connection.delivery().restart_idle_time(now);
            table.queues.auto_commit.push(slot);
            self.sleep = SLEEP_MIN;
        }
    }

    /// Checks right after a send, because bytes for a peer on this machine are delivered at once.
    #[inline]
    pub(in crate::net) fn commit_after_send(
        &mut self,
        connection: &mut Connection<impl Transport>,
        broker: &mut Broker,
        now: Now,
    ) {
        if commit_delivered(connection, broker, now) {
            self.sleep = SLEEP_MIN;
        }
    }

    /// Commits the delivered records of the next few queued consumers, round robin.
    #[inline]
    pub(in crate::net) fn commit_queued(
        &mut self,
        table: &mut Table<impl Transport>,
        broker: &mut Broker,
        now: Now,
    ) {
        if table.queues.auto_commit.is_empty() {
            return;
        }
        let mut has_committed = false;
        for _ in 0..table.queues.auto_commit.len().min(CHECKS_PER_TURN) {
            let Some(slot) = table.queues.auto_commit.pop() else {
                break;
            };
            let Some(connection) = table.get_mut(slot) else {
                continue;
            };
            has_committed |= commit_delivered(connection, broker, now);
            if connection.session.has_pending_auto_commits() {
                end_revocation_wait_if_idle(connection, broker, now.mono);
                table.queues.auto_commit.push(slot);
            } else if connection.stage == Stage::Lingering {
                // If the peer has sent EOF, only these commits kept the connection open. Reading
                // that EOF again ends it.
                connection.assume_readable();
                table.reschedule(slot);
            }
        }
        self.sleep = if has_committed {
            SLEEP_MIN
        } else {
            (2 * self.sleep).min(SLEEP_MAX)
        };
    }
}

/// Commits the `ack=auto` records that have been delivered. Returns whether there were any.
pub(in crate::net) fn commit_delivered(
    connection: &mut Connection<impl Transport>,
    broker: &mut Broker,
    now: Now,
) -> bool {
    if !connection.session.has_pending_auto_commits() {
        return false;
    }
    let id = connection.session.id();
    let delivered_bytes = connection.delivered_bytes();
    let mut has_committed = false;
    while let Some((consume, partition, next_offset)) =
        connection.session.pop_auto_commit(delivered_bytes)
    {
        // This commits `next_offset` for the group of that CONSUME.
        broker.note_delivered(id, consume, partition, next_offset, now);
        has_committed = true;
    }
    has_committed
}

/// After [`REVOCATION_WAIT_MAX`] without a delivery to this consumer, lets the new owners of its
/// former partitions start.
fn end_revocation_wait_if_idle(
    connection: &mut Connection<impl Transport>,
    broker: &mut Broker,
    now: Duration,
) {
    let delivered_bytes = connection.delivered_bytes();
    if connection.delivery().update_idle_time(delivered_bytes, now) >= REVOCATION_WAIT_MAX {
        broker.give_up(connection.session.id());
    }
}
