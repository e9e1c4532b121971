//! Which sent bytes the peer's machine has received.
//!
//! A send only copies bytes to this machine's socket buffer. Whether the peer's machine took them decides three things: what `ack=auto` commits, when a connection that
//! is over may be closed (a close with unread input behind it discards what was not taken), and whether anybody is left at the other end.

use std::collections::VecDeque;
use std::time::Duration;

use crate::api::{ConnectionId, Now};
use crate::broker::Broker;
use crate::clock::earliest;
use crate::fs::Fs;
use crate::session::input::ReadBuffer;

use super::connection::{Connection, Stage};
use super::table::Table;
use super::transport::Transport;

/// How often a connection that was sent its last reply is looked at, where its peer does not end its side.
const LINGER: Duration = Duration::from_secs(2);

/// How often it is seen whether the peer's machine still answers, while bytes are on their way.
const SILENCE_LOOK: Duration = Duration::from_secs(30);

/// How many entries of connections that are gone are kept, about.
const GONE_MAX: usize = 1024;

/// How many connections are asked in one turn whether records were taken that commit themselves.
const RECEIPTS_PER_TURN: usize = 16;

/// The first pause between two such looks; while nothing is taken, each is twice the one before.
const RECEIPT_PAUSE_MIN: Duration = Duration::from_millis(1);

/// The longest.
const RECEIPT_PAUSE_MAX: Duration = Duration::from_millis(100);

/// How often lingering connections are looked at during a stop.
const STOP_PAUSE: Duration = Duration::from_millis(10);

/// Connections with bytes on their way.
#[derive(Debug, Default)]
pub(super) struct Underway {
    /// Those that were sent everything, each until its next look, the nearest first.
    lingering: VecDeque<(Duration, ConnectionId)>,
    /// Those that were sent something, the same way.
    sending: VecDeque<(Duration, ConnectionId)>,
    /// Those with records that commit themselves once they are taken.
    receipts: VecDeque<ConnectionId>,
    receipt_pause: Duration,
}

impl Underway {
    /// When a connection is looked at next, by the monotonic clock.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        let front = |queue: &VecDeque<(Duration, _)>| queue.front().map(|(at, _)| *at);
        earliest(&[front(&self.lingering), front(&self.sending)])
    }

    /// How long a turn may wait at most: no event tells that a peer's machine took something.
    pub(super) fn pause(&self, is_stopping: bool) -> Option<Duration> {
        if is_stopping && !self.lingering.is_empty() {
            return Some(STOP_PAUSE);
        }
        (!self.receipts.is_empty()).then_some(self.receipt_pause)
    }

    /// Checks that a connection will be looked at again for each thing that no event reports.
    #[cfg(test)]
    pub(super) fn check_deadlines(&self, connection: &Connection<impl Fs, impl Transport>) {
        let id = connection.session.id();
        let is_in = |queue: &VecDeque<(Duration, _)>| queue.iter().any(|(_, other)| *other == id);
        assert!(connection.stage != Stage::Lingering || is_in(&self.lingering));
        assert!(connection.stream.in_flight_bytes() == 0 || is_in(&self.sending));
        assert!(!connection.session.has_receipts() || self.receipts.contains(&id));
    }

    /// Looks at a connection that was just sent something.
    pub(super) fn note_sent<F: Fs>(
        &mut self,
        connection: &mut Connection<F, impl Transport>,
        broker: &mut Broker<F>,
        now: Now,
    ) {
        let id = connection.session.id();
        if !connection.is_watched {
            connection.is_watched = true;
            self.sending.push_back((now.mono + SILENCE_LOOK, id));
        }
        if commit_taken(connection, broker, now) {
            self.receipt_pause = RECEIPT_PAUSE_MIN;
        }
    }

    /// Looks at a connection that may owe records which commit themselves once they are taken.
    pub(super) fn note_owed(
        &mut self,
        connection: &mut Connection<impl Fs, impl Transport>,
        now: Duration,
    ) {
        if connection.session.has_receipts() && !connection.has_untaken {
            connection.has_untaken = true;
            connection.expect_taking(now);
            self.receipts.push_back(connection.session.id());
            self.receipt_pause = RECEIPT_PAUSE_MIN;
        }
    }

    /// Looks at some connections whose records commit themselves once they are taken.
    pub(super) fn commit<F: Fs>(
        &mut self,
        table: &mut Table<F, impl Transport>,
        broker: &mut Broker<F>,
        now: Now,
    ) {
        let count = self.receipts.len().min(RECEIPTS_PER_TURN);
        let mut has_moved = count == 0;
        for _ in 0..count {
            let Some(id) = self.receipts.pop_front() else {
                break;
            };
            let Some((slot, connection)) = table.find(id) else {
                continue;
            };
            has_moved |= commit_taken(connection, broker, now);
            connection.has_untaken = connection.session.has_receipts();
            if connection.has_untaken {
                self.receipts.push_back(id);
                if connection.takes_nothing(now.mono) {
                    broker.give_up(id);
                }
            } else if connection.stage == Stage::Lingering {
                connection.look_for_end();
                table.attend(slot);
            }
        }
        self.receipt_pause = if has_moved {
            RECEIPT_PAUSE_MIN
        } else {
            (2 * self.receipt_pause).min(RECEIPT_PAUSE_MAX)
        };
    }

    /// Stops polling a closed connection for delivered records.
    pub(super) fn forget(&mut self, id: ConnectionId) {
        self.receipts.retain(|queued| *queued != id);
    }

    /// A connection was sent its last reply, and its peer has not ended its side, or not taken everything.
    pub(super) fn linger(&mut self, id: ConnectionId, now: Duration) {
        self.lingering.push_back((now + LINGER, id));
    }

    /// Ends lingering connections whose peer's machine has everything, and those whose peer answers nothing. Returns whether a lingering peer took something.
    #[inline]
    pub(super) fn end(
        &mut self,
        table: &mut Table<impl Fs, impl Transport>,
        buffer: &mut ReadBuffer,
        now: Duration,
        is_stopping: bool,
    ) -> bool {
        let mut has_moved = false;
        for _ in 0..self.lingering.len() {
            let Some((at, id)) = self.lingering.pop_front() else {
                break;
            };
            let Some((slot, connection)) = table.find(id) else {
                continue;
            };
            if !is_stopping && now < at {
                self.lingering.push_front((at, id));
                break;
            }
            let before = connection.untaken;
            if connection.has_lingered(is_stopping) {
                connection.end_now(buffer);
                table.attend(slot);
            } else {
                has_moved |= connection.untaken < before;
                self.lingering.push_back((now + LINGER, id));
            }
        }
        // Clients that come for one request leave their entries behind.
        if self.sending.len() > 2 * table.len() + GONE_MAX {
            self.sending.retain(|(_, id)| table.find(*id).is_some());
        }
        while let Some((_, id)) = self.sending.pop_front_if(|(at, _)| *at <= now) {
            let Some((slot, connection)) = table.find(id) else {
                continue;
            };
            connection.is_watched = connection.is_sending();
            if connection.is_watched {
                self.sending.push_back((now + SILENCE_LOOK, id));
            }
            table.attend(slot);
        }
        has_moved
    }
}

/// Commits the records that the peer's machine has taken, where they commit themselves. Returns whether there were any.
pub(super) fn commit_taken<F: Fs>(
    connection: &mut Connection<F, impl Transport>,
    broker: &mut Broker<F>,
    now: Now,
) -> bool {
    if !connection.session.has_receipts() {
        return false;
    }
    let id = connection.session.id();
    let taken = connection.taken_total();
    let mut has_any = false;
    while let Some(client) = connection.session.lines_mut()
        && let Some((consume, partition, next_offset)) = client.next_receipt(taken)
    {
        broker.taken(id, consume, partition, next_offset, now);
        has_any = true;
    }
    has_any
}
