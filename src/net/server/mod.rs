//! The loop: turns of fixed phases.
//!
//! 1. poll: until the nearest deadline, or not at all where a budget left something unfinished;
//! 2. now: both clocks, once;
//! 3. input: accept, read, decode, execute;
//! 4. flush: the durability point of everything that this turn appended;
//! 5. complete: answers to waiting readers, news for tails, one slice of background work;
//! 6. output: what is owed, as far as sockets and budgets allow;
//! 7. close: slots are used again only from here on, so that no event of this turn meets a slot's next tenant;
//! 8. bulk: a slice of input from connections that send a lot.
//!
//! No OK overtakes its fsync because 4 comes before 6, and all clients of a turn share one. An error of one connection
//! never ends the loop: only poll itself does. On a slow disk, `slow_disk.rs` adds two steps between 3 and 4.

mod budgets;
mod bulk;
mod deleted_files;
mod logins;
mod slow_disk;
mod tails;

use std::time::Duration;

use crate::api::Now;
use crate::broker::Broker;
use crate::clock::{Clock, Warnings, earliest};
use crate::config::MAX_MEMORY_BYTES;
use crate::fs::Fs;
use crate::outbox::Progress;
use crate::protocol::line;
use crate::session::input::ReadBuffer;
use crate::session::{Shared, Turn};
use crate::work::{self, Budget};

use self::bulk::Bulk;
use self::deleted_files::DeletedFiles;
use self::logins::LOGIN_TIMEOUT;
use self::slow_disk::SlowDisk;
use self::tails::Tails;
use super::connection::{Cost, Stage};
use super::delivery::{DeliveryChecks, commit_delivered};
use super::queues::DelayQueue;
use super::refused::{Limit, Refused};
use super::rules::ListenerRules;
use super::socket::Peer;
use super::table::Table;
use super::tls::acceptor::Acceptor;
use super::transport::{Readiness, Transport};

/// What bounds the loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// `--max-connections`: one more is told so and closed.
    pub max_connections: usize,
    /// `--max-backlog-bytes`: with more owed to a peer, nothing is read from it.
    pub max_backlog_bytes: u64,
    /// How many bytes each connection reads in one turn at most, about: [`READ_BUDGET`](super::READ_BUDGET) or
    /// [`READ_BUDGET_SYNCED`](super::READ_BUDGET_SYNCED).
    pub read_budget: usize,
    /// What a connection may send.
    pub line: line::Limits,
    /// The soft limit of file descriptors: where few are left, accepting pauses.
    pub max_descriptors: u64,
}

/// What is not in memory is looked for again after so long.
const COLD_RETRY: Duration = Duration::from_millis(1);

/// A connection is light if its input takes less than this fraction of a phase's work.
const LIGHT_SHARE: usize = 32;

/// Output up to this size is sent even after the phase's budget is spent.
const SMALL_OUTPUT_BYTES: u64 = 16 * 1024;

/// A stop waits for peers to take what they are owed, until none has taken anything for so long.
const STOP_QUIET_MAX: Duration = Duration::from_secs(2);

/// It waits no longer than this in all: who stops a container kills it after 10 seconds.
const STOP_WAIT_MAX: Duration = Duration::from_secs(5);

/// The connections, the clock and the broker. Its driver polls, accepts and calls [`Server::begin_turn`] and [`Server::finish_turn`].
#[derive(Debug)]
pub(crate) struct Server<F: Fs, T> {
    clock: Box<dyn Clock>,
    now: Now,
    /// The monotonic clock at the end of the turn before.
    turn_end: Duration,
    /// The broker's next deadline at that time. Background work that a turn makes due runs in the next one.
    broker_deadline: Option<Duration>,
    pub(crate) broker: Broker<F>,
    limits: Limits,
    pub(crate) tls: Acceptor,
    pub(super) max_connections_per_ip: Option<u32>,
    refused: Refused,
    /// Connections that had not logged in when last seen, by deadline.
    unauthenticated: DelayQueue,
    /// Of connections that were closed for stalling.
    stalled: Warnings,
    stall_check: Option<Duration>,
    deleted: DeletedFiles<F::File>,
    /// The work budget of the input phase, and of the output phase.
    phase_work: usize,
    /// Once the loop is stopping: since when, and when a peer has last taken something.
    stopping: Option<(Duration, Duration)>,
    table: Table<F, T>,
    buffer: ReadBuffer,
    pub(crate) shared: Shared,
    tails: Tails,
    bulk: Bulk,
    slow_disk: SlowDisk,
    cold_retry: Duration,
    delivery: DeliveryChecks,
}

impl<F: Fs, T: Transport> Server<F, T> {
    pub(crate) fn new(broker: Broker<F>, clock: Box<dyn Clock>, limits: Limits) -> Self {
        let now = clock.now();
        let mut server = Self {
            clock,
            now,
            turn_end: now.mono,
            broker_deadline: broker.next_deadline(),
            broker,
            limits,
            tls: Acceptor::default(),
            max_connections_per_ip: None,
            refused: Refused::new(),
            unauthenticated: DelayQueue::new(LOGIN_TIMEOUT),
            stalled: Warnings::default(),
            stall_check: None,
            deleted: DeletedFiles::new(),
            phase_work: work::PHASE,
            stopping: None,
            table: Table::new(),
            buffer: ReadBuffer::new(),
            shared: Shared::new(limits.line),
            tails: Tails::default(),
            bulk: Bulk::new(),
            slow_disk: SlowDisk::default(),
            cold_retry: Duration::ZERO,
            delivery: DeliveryChecks::new(),
        };
        server.broker.set_max_connections(limits.max_connections);
        server.buffer.budget = limits.read_budget;
        server.set_max_memory(MAX_MEMORY_BYTES.default);
        server
    }

    /// Reads the clock.
    pub(crate) fn now(&self) -> Now {
        self.clock.now()
    }

    /// See [`Clock::begin_wait`].
    pub(super) fn begin_wait(&self, timeout: Option<Duration>) -> Option<Duration> {
        self.clock.begin_wait(timeout)
    }

    pub(crate) fn connection_count(&self) -> usize {
        self.table.len()
    }

    /// The slot that [`Server::connect`] returns next.
    pub(crate) fn next_slot(&self) -> usize {
        self.table.next_slot()
    }

    /// No one is let in and nothing more is read; what is answered by now is still sent.
    pub(crate) fn begin_stop(&mut self, now: Now) {
        if self.stopping.is_some() {
            return;
        }
        log::info!("stopping: connections={}", self.table.served());
        self.stopping = Some((now.mono, now.mono));
        self.table.update_all(|connection, _| {
            if connection.stage == Stage::Serving {
                connection.session.finish();
            }
        });
    }

    /// Once the loop is stopping: until when peers may still take what they are owed.
    fn stop_deadline(&self) -> Option<Duration> {
        let (since, last_taken) = self.stopping?;
        Some((since + STOP_WAIT_MAX).min(last_taken + STOP_QUIET_MAX))
    }

    pub(crate) fn is_over(&self) -> bool {
        self.stop_deadline()
            .is_some_and(|until| self.table.is_empty() || self.now.mono >= until)
    }

    /// Closes the broker in order.
    pub(crate) fn shut_down(mut self) -> Result<(), String> {
        self.broker.log_missing(Duration::MAX);
        self.broker.close(&*self.clock)
    }

    /// A whole turn without a pause.
    #[cfg(test)]
    pub(crate) fn turn(&mut self, now: Now) {
        self.begin_turn(now);
        self.finish_turn();
        self.check_schedule();
    }

    /// Runs the input phase. If it returns a pause, the driver sleeps for it, polls, and calls [`Server::resume_turn`].
    #[inline]
    pub(crate) fn begin_turn(&mut self, now: Now) -> Option<Duration> {
        self.now = now;
        let absence = self.clock.absence();
        self.broker.note_absence(now, absence);
        self.broker.sample_history(now.mono);
        self.shared.paused = absence.paused;
        self.input();
        self.prepare_slow_flush(self.broker.slow_sync_time()?)
    }

    /// Runs the phases from the flush on.
    #[inline]
    pub(crate) fn finish_turn(&mut self) {
        self.shared
            .list_clients(self.table.served(), self.table.sessions());
        self.flush();
        self.enforce_security();
        self.complete();
        self.output();
        self.note_responded();
        self.check_stalls();
        self.check_deleted_files();
        self.close();
        self.grant_memory();
        self.broker_deadline = self.broker.next_deadline();
        if !self.table.queues.bulk_input.is_empty() {
            self.bulk_input();
        }
        if self.broker.wants_check_ahead() && !self.table.has_work() {
            self.broker.check_ahead();
        }
        self.turn_end = self.clock.mono();
        let blocked = self
            .clock
            .absence()
            .paused
            .saturating_sub(self.shared.paused);
        let took = self.turn_end.saturating_sub(self.now.mono) + blocked;
        self.broker.note_turn(took);
    }

    /// Checks the rules that hold between turns.
    #[cfg(test)]
    pub(crate) fn check_invariants(&self) {
        self.broker.check_invariants();
        self.check_schedule();
        #[cfg(feature = "schemas")]
        self.shared.check_invariants();
        let connections = || self.table.connections().map(|(_, connection)| connection);
        let accounts = connections().map(|connection| &connection.account);
        self.table.memory.check_invariants(accounts);
        for connection in connections().filter(|connection| connection.stage == Stage::Serving) {
            let id = connection.session.id();
            assert!(
                !connection.session.is_waiting() || self.broker.has_waiter(id),
                "connection={} awaits a wakeup, but has no waiter",
                id.0
            );
        }
    }

    /// Checks that every connection is in the queues that its state needs, so that none can hang.
    #[cfg(test)]
    fn check_schedule(&self) {
        self.table.check_queues();
        self.delivery.check_deadlines(&self.table);
    }

    /// How long poll may wait.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        if self.table.has_work() || self.tails.is_unfinished() || self.broker.wants_check_ahead() {
            return Some(Duration::ZERO);
        }
        if let Some(timeout) = self.bulk_timeout() {
            return Some(timeout);
        }
        let deadlines = [
            self.broker_deadline,
            (!self.table.queues.cold.is_empty()).then_some(self.cold_retry),
            self.delivery.linger.next_deadline(),
            self.delivery.silence.next_deadline(),
            self.refused.next_deadline(),
            self.unauthenticated.next_deadline(),
            self.broker.security_deadline(),
            self.broker.refusals_deadline(),
            self.tls.next_deadline(),
            self.stop_deadline(),
            self.stall_check,
            self.deleted.next_check,
        ];
        let wait = earliest(&deadlines).map(|at| at.saturating_sub(self.turn_end));
        earliest(&[
            wait,
            self.delivery
                .poll_interval(&self.table, self.stopping.is_some()),
        ])
    }

    /// Records an event of the connection in `slot`, for the next turn.
    pub(crate) fn notify(&mut self, slot: usize, readiness: Readiness) {
        if let Some(connection) = self.table.get_mut(slot) {
            connection.note_event(readiness);
            self.table.enqueue(slot);
        }
    }

    /// Adds a connection and returns its slot, which is reused after the transport is dropped.
    pub(crate) fn connect(
        &mut self,
        transport: T,
        peer: Peer,
        rules: ListenerRules,
        now: Now,
    ) -> usize {
        let (max_connections, backlog_max) =
            (self.limits.max_connections, self.limits.max_backlog_bytes);
        let reached = if self.table.served() >= max_connections {
            Some(Limit::Total(max_connections))
        } else {
            let per_ip = peer.ip().zip(self.max_connections_per_ip);
            per_ip
                .filter(|(ip, max)| self.table.served_from(*ip) >= *max)
                .map(|(ip, max)| Limit::PerIp(ip, max))
        };
        let is_full = reached.is_some();
        let (slot, connection) = self.table.insert(transport, peer, backlog_max);
        self.tls.admit(connection, rules);
        connection
            .session
            .set_login_rules(rules.is_login_required, rules.login_scope);
        if let Some(limit) = reached {
            self.refused
                .add(&mut connection.session, limit, &mut self.broker.gate(now));
        }
        let (session, peer) = (&mut connection.session, &connection.peer);
        session.note_admission(&mut self.broker.gate(now));
        let id = session.id();
        if self.broker.is_protected() || rules.is_login_required {
            self.unauthenticated.push(id, now.mono);
        }
        log::debug!("connection={} peer={peer} refused={is_full}", id.0);
        self.table.reschedule(slot);
        slot
    }

    fn input(&mut self) {
        self.tls.check_expiry(&mut self.broker, self.now);
        self.tls.begin_turn(&mut self.table, self.now.mono);
        if self.refused.next_deadline().is_some() {
            self.refused.end(&mut self.table, self.now);
        }
        self.broker.set_connections(self.table.served() as u64);
        self.delivery
            .auto_commit(&mut self.table, &mut self.broker, self.now);
        self.serve_ready();
    }

    fn serve_ready(&mut self) {
        // Round robin: a connection with more to do queues up again, after these.
        let mut waiting = self.table.queues.input.len();
        let budget = Budget::new(self.phase_work);
        while waiting > 0 && !budget.is_spent() {
            if let Some(slot) = self.table.queues.input.pop() {
                self.serve(slot);
            }
            waiting -= 1;
        }
        if waiting == 0 {
            return;
        }
        // Light connections get a second budget, newest first, so that they wait neither for heavy ones nor for an earlier burst.
        // New connections get what is left of it.
        let budget = Budget::new(self.phase_work);
        for cost in [Cost::Light, Cost::Unknown] {
            let mut end = waiting;
            while end > 0
                && !budget.is_spent()
                && let Some(place) = self.last_queued(end, cost)
                && let Some(slot) = self.table.queues.input.pop_at(place)
            {
                self.serve(slot);
                (end, waiting) = (place, waiting - 1);
            }
        }
    }

    /// The last position before `end` in the input queue whose connection has that cost.
    fn last_queued(&self, end: usize, cost: Cost) -> Option<usize> {
        self.table.queues.input.iter().take(end).rposition(|&slot| {
            let connection = self.table.get(slot);
            connection.is_some_and(|connection| connection.load.last_input == cost)
        })
    }

    /// Takes input from a connection.
    fn serve(&mut self, slot: usize) {
        let Some((connection, memory)) = self.table.get_with_memory(slot) else {
            return;
        };
        connection.limit_responses(memory);
        let light = Budget::new(self.phase_work / LIGHT_SHARE);
        let mut turn = Turn {
            gate: self.broker.gate(self.now),
            clock: &*self.clock,

            work: Budget::new(self.phase_work.div_ceil(2)),
            shared: &mut self.shared,
        };
        let pending = connection.session.input().pending().len();
        self.buffer.received_bytes = 0;
        self.tls
            .input(connection, &mut self.buffer, memory, &mut turn);
        let bytes = pending + self.buffer.received_bytes;
        let is_deferred = self.bulk.note_input(connection, bytes, self.now.mono);
        connection.load.last_input = if light.is_spent() {
            Cost::Heavy
        } else {
            Cost::Light
        };
        connection.queue_if_limited(memory);
        if !connection.session.is_waiting() {
            connection.account.end_grant();
        }
        let session = &mut connection.session;
        if !session.awaits_flush() {
            self.shared.recycle(session);
        }
        if is_deferred && !self.table.queues.flush.contains(slot) {
            self.table.queues.deferred_flush.push(slot);
        }
        self.table.reschedule(slot);
    }

    /// The durability point, and the answers to everything that it decided.
    fn flush(&mut self) {
        self.flush_broker();
        let mut turn = Turn {
            gate: self.broker.gate(self.now),
            clock: &*self.clock,
            work: Budget::new(self.phase_work),
            shared: &mut self.shared,
        };
        for _ in 0..self.table.queues.flush.len() {
            if let Some(slot) = self.table.queues.flush.pop()
                && let Some(connection) = self.table.get_mut(slot)
            {
                connection.session.flushed(&mut turn);
                self.table.reschedule(slot);
            }
        }
    }

    fn is_tick_due(&self) -> bool {
        self.broker_deadline.is_some_and(|at| at <= self.now.mono)
    }

    fn complete(&mut self) {
        self.broker.wake_members();
        self.wake_sessions();
        self.shared.flushed_turns += 1;
        if self.is_tick_due() && !self.broker.has_deferred() {
            // Background work may sync too.
            if self.broker.slow_sync_time().is_some() {
                self.early_output();
            }
            self.broker.tick(&*self.clock);
        }
        if self.broker.refusals_deadline().is_some() {
            self.broker.log_missing(self.now.mono);
        }
        self.broker.end_turn();
    }

    fn output(&mut self) {
        self.retry_cold();
        let used = std::mem::take(&mut self.slow_disk.output_work);
        let budget = Budget::new(self.phase_work - used.min(self.phase_work / 2));
        self.visit_output_queue(|server, slot| {
            let may_send = server.may_send(slot, budget);
            if may_send {
                server.send(slot);
            }
            may_send
        });
    }

    /// Offers each connection in the output queue to `send`, which returns whether it had its turn.
    fn visit_output_queue(&mut self, mut send: impl FnMut(&mut Self, usize) -> bool) {
        let mut skipped = Vec::new();
        for _ in 0..self.table.queues.output.len() {
            if let Some(slot) = self.table.queues.output.pop()
                && !send(self, slot)
            {
                skipped.push(slot);
            }
        }
        while let Some(slot) = skipped.pop() {
            self.table.queues.output.push_front(slot);
        }
    }

    #[inline]
    fn may_send(&mut self, slot: usize, budget: Budget) -> bool {
        let connection = self.table.get_mut(slot);
        !budget.is_spent() || connection.is_none_or(|it| it.session.backlog() <= SMALL_OUTPUT_BYTES)
    }

    fn send(&mut self, slot: usize) {
        let tls_room = self.table.memory.tls_room();
        let Some(connection) = self.table.get_mut(slot) else {
            return;
        };
        if !connection.wants_output() {
            return;
        }
        let id = connection.session.id();
        let owed = connection.session.backlog();
        connection.stream.limit_output(tls_room);
        let progress = connection.write_output(self.now.mono);
        let sent = owed.saturating_sub(connection.session.backlog());
        work::charge(work::CALL + usize::try_from(sent).unwrap_or(0));
        self.delivery
            .note_sent(connection, &mut self.broker, self.now);
        if let Some((_, last_taken)) = &mut self.stopping
            && progress != Progress::Cold
            && connection.session.backlog() < owed
        {
            *last_taken = self.now.mono;
        }
        match progress {
            Progress::Drained => {
                self.shared.recycle(&mut connection.session);
                if connection.session.is_closing() && connection.stage == Stage::Serving {
                    connection.shut_down(self.now.mono);
                    if connection.stage == Stage::Lingering {
                        self.delivery.linger.push(id, self.now.mono);
                    }
                    return self.table.reschedule(slot);
                }
            }
            Progress::Cold | Progress::Blocked | Progress::Budget => {}
        }
        self.tails.note_sent(connection);
        if progress == Progress::Cold {
            // The first one sets the time: one more must not put off the others.
            if self.table.queues.cold.is_empty() {
                self.cold_retry = self.now.mono + COLD_RETRY;
            }
            self.table.queues.cold.push(slot);
        }
        self.table.reschedule(slot);
    }

    /// Looks again for what was not in memory.
    fn retry_cold(&mut self) {
        if self.now.mono < self.cold_retry {
            return;
        }
        while let Some(slot) = self.table.queues.cold.pop()
            && let Some(connection) = self.table.get_mut(slot)
        {
            connection.retry_cold();
            self.table.reschedule(slot);
        }
    }

    fn close(&mut self) {
        let now = self.now;
        let is_stopping = self.stopping.is_some();
        let has_taken =
            self.delivery
                .close_lingering(&mut self.table, &mut self.buffer, now.mono, is_stopping);
        if has_taken && let Some((_, last_taken)) = &mut self.stopping {
            *last_taken = now.mono;
        }
        self.delivery.drop_silent(&mut self.table, now.mono);
        let budget = Budget::new(self.phase_work);
        while !budget.is_spent()
            && let Some(mut connection) = self.table.remove_next_dead()
        {
            work::charge(work::FILE);
            commit_delivered(&mut connection, &mut self.broker, now);
            let id = connection.session.id();
            self.broker.forget(id);
            log::debug!("connection={} closed", id.0);
        }
    }
}

#[cfg(test)]
mod tests;
