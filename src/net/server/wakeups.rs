//! Runs the sessions that wait for the broker: long polls, other waiting requests, and streams.
//!
//! A *stream* is a TAIL or a CONSUME, which is sent records without asking for each. When records
//! arrive or a wait times out, the broker names the connection, and this file has its session
//! encode the response or the next records. That is a *wakeup*.
//!
//! One append can wake thousands of sessions, and a lagging stream always has more to send. So
//! wakeups have a *budget*, a limit on what they produce in one turn. The broker names a connection
//! only once for each change, so the loop must remember a session that had to stop early. Such a
//! session returns through the `retries` queue:
//!
//! | It stopped because | It joins `retries` |
//! |---|---|
//! | the budget was spent | at once |
//! | memory for output is short | when it is granted memory (`Server::grant_memory`) |
//! | its stream's peer has too much unread output | after a send (`Server::send`) |
//! | its stream is over its quota | when the broker ends that wait (`Server::enforce_security`) |
//!
//! In the last two cases the stream is *paused*, and [`Wakeups::try_resume_stream`] resumes it.

use std::collections::VecDeque;

use crate::api::ConnectionId;
use crate::fs::Fs;
use crate::net::connection::{Connection, Stage};
use crate::net::transport::Transport;
use crate::session::{Turn, Woken};
use crate::work;

use super::Server;

/// The most wakeups that one budget allows. Each encodes a response or one part of a stream.
const WAKEUPS_PER_BUDGET: usize = 512;

/// The output that one budget allows. Its last wakeup may exceed this.
const BYTES_PER_BUDGET: u64 = 512 * 1024;

#[derive(Debug, Default)]
pub(super) struct Wakeups {
    /// The sessions that had to stop during an earlier wakeup, and may continue now.
    retries: VecDeque<ConnectionId>,
    /// Whether the budget ended before the broker had named all the sessions that are ready.
    broker_has_more: bool,
}

/// What wakeups may still produce. It is spent when any of its three limits is reached.
#[derive(Debug)]
struct WakeBudget {
    wakeups: usize,
    /// Counts by itself: it watches the work that handlers charge to the thread (`work.rs`).
    work: work::Budget,
    bytes: u64,
}

impl WakeBudget {
    fn new() -> Self {
        Self {
            wakeups: WAKEUPS_PER_BUDGET,
            work: work::Budget::new(work::PHASE),
            bytes: BYTES_PER_BUDGET,
        }
    }

    fn is_spent(&self) -> bool {
        self.wakeups == 0 || self.bytes == 0 || self.work.is_spent()
    }

    /// Counts one wakeup, which has queued `bytes` of output.
    fn spend(&mut self, bytes: u64) {
        self.wakeups = self.wakeups.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

impl Wakeups {
    /// Whether the next turn has sessions to wake.
    pub(super) fn has_work(&self) -> bool {
        self.broker_has_more || !self.retries.is_empty()
    }

    /// Queues a session that had to stop for memory or for the budget.
    pub(super) fn retry(&mut self, id: ConnectionId) {
        self.retries.push_back(id);
    }

    /// Queues a paused stream, if its unread output has fallen to half the limit. The quota is not
    /// checked here: a stream that is still over it pauses again in [`Server::wake`].
    pub(super) fn try_resume_stream(
        &mut self,
        connection: &mut Connection<impl Fs, impl Transport>,
    ) {
        if connection.is_stream_paused && connection.session.can_resume_stream() {
            connection.is_stream_paused = false;
            self.retries.push_back(connection.session.id());
        }
    }
}

impl<F: Fs, T: Transport> Server<F, T> {
    /// Wakes the sessions that the broker names, and then the retries.
    ///
    /// Each of the two groups has a budget of its own. Lagging streams can fill `retries` in every
    /// turn, and must not make a long poll miss its deadline.
    pub(super) fn wake_sessions(&mut self) {
        // Retries that are added from here on wait for the next turn.
        let due_retries = self.wakeups.retries.len();

        let mut budget = WakeBudget::new();
        self.wakeups.broker_has_more = true;
        while !budget.is_spent() {
            let Some(id) = self.broker.next_ready(self.now) else {
                self.wakeups.broker_has_more = false;
                break;
            };
            self.wake(id, &mut budget);
        }

        let mut budget = WakeBudget::new();
        for _ in 0..due_retries {
            // Those that the budget does not reach stay at the front, and are first next time.
            let Some(id) = self.wakeups.retries.pop_front_if(|_| !budget.is_spent()) else {
                break;
            };
            self.wake(id, &mut budget);
        }

        // Tails at the same offset have shared their encoded lines, which are valid for one turn.
        self.shared.tail_lines.end_turn();
    }

    /// Wakes one session repeatedly, until it has nothing more to send or must stop.
    fn wake(&mut self, id: ConnectionId, budget: &mut WakeBudget) {
        let Some((slot, connection, memory)) = self.table.find_with_memory(id) else {
            return;
        };
        // The session may have responded since it was queued. It then needs no wakeup or memory.
        if connection.session.awaits_wakeup() {
            connection.limit_responses(memory);
            let session = &mut connection.session;
            while session.awaits_wakeup() && connection.stage == Stage::Open {
                let must_pause = session.must_pause_stream(&mut self.broker.gate(self.now));
                let is_held_back = must_pause || session.is_blocked_on_memory();
                // A notice tells a consumer that its partitions have changed or its CONSUME has
                // ended. It is never held back, because other members of the group wait for it.
                if is_held_back && !self.broker.has_notice(id) {
                    // It resumes after a send, after its quota's wait, or when memory is free.
                    connection.is_stream_paused |= must_pause;
                    break;
                }
                if budget.is_spent() {
                    // A later turn resumes it.
                    self.wakeups.retry(id);
                    break;
                }
                let backlog_before = session.backlog();
                let woken = session.wake(&mut Turn {
                    gate: self.broker.gate(self.now),
                    clock: &*self.clock,
                    work: budget.work,
                    shared: &mut self.shared,
                });
                budget.spend(session.backlog() - backlog_before);
                if woken == Woken::Waits {
                    // It has nothing more for now. The broker names it again after the next change.
                    break;
                }
            }
            // If records were held back for lack of memory, it now queues for a grant: the right
            // to one large response (`memory.rs`).
            connection.queue_for_response_memory(memory);
            self.shared.recycle_outbox(&mut connection.session);
        }
        // If it came here with a grant, it has had its chance to use that.
        connection.account.end_response_grant();
        self.auto_commits
            .watch(&mut self.table, slot, self.now.mono);
        self.table.reschedule(slot);
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
