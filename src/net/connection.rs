//! A socket and the session on it.

use std::io;
use std::time::Duration;

use crate::fs::Fs;
use crate::outbox::{ColdReads, Progress};
use crate::session::input::ReadBuffer;
use crate::session::{Session, Turn};
use crate::work;

use super::memory::{Account, Memory};
use super::socket::Peer;
use super::stall::Stall;
use super::tls::stream::{Received, Stream};
use super::transport::{Readiness, Transport};

/// A peer whose machine answers nothing for so long is given up. One that only does not read is not: its machine says that it has no room.
const SILENCE_MAX: Duration = Duration::from_mins(2);

/// How long partitions wait for a consumer that they are taken from, where its machine takes nothing of what it was sent.
const TAKES_NOTHING_MAX: Duration = Duration::from_mins(1);

/// How often pending input is read and dropped before a connection is closed, at most.
const DROPS_MAX: usize = 16;

/// How many bytes a connection is sent in one turn at most. A MiB is slower, and delays other connections.
const WRITE_BUDGET: usize = 256 * 1024;

/// Where the end of a connection stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is served.
    Serving,
    /// All was sent and our side is shut; what the peer still sends is dropped, so that it is not told of a reset before it has
    /// read the last reply.
    Lingering,
    /// It is removed at the end of the turn.
    Dead,
}

/// A socket and the session on it.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a fact of its own, in any combination"
)]
pub(super) struct Connection<F: Fs, T> {
    pub(super) session: Session<F>,
    pub(super) stage: Stage,
    pub(super) account: Account,
    stall: Stall,
    /// Whether its last input took much work; `None` before the first.
    pub(super) is_heavy: Option<bool>,
    /// For how many more inputs it counts as a bulk connection.
    pub(super) bulk_inputs: u8,
    /// Whether it stands in the queue of those to take input from.
    pub(super) is_queued: bool,
    /// Whether it stands in the list of those that wait for the flush.
    pub(super) is_flushing: bool,
    /// Whether it stands in the list of those to send to.
    pub(super) is_listed: bool,
    /// Whether its tail has more to give once there is room.
    pub(super) is_held: bool,
    /// Whether it counts against the limit of connections.
    pub(super) is_counted: bool,
    /// Whether it stands in the list of those whose peer may fall silent.
    pub(super) is_watched: bool,
    /// Whether it stands in the list of those whose peer's machine has not taken all records that commit themselves.
    pub(super) has_untaken: bool,
    /// Bytes on their way to the peer's machine when a lingering connection was looked at last.
    pub(super) untaken: u64,
    /// Bytes that it had taken when that was looked at last.
    taken: u64,
    /// When some were taken last, as far as was seen.
    taken_at: Duration,
    pub(super) stream: Stream<T>,
    /// Who is at the other end.
    pub(super) peer: Peer,
    /// Whether the socket may have bytes, or the end of input: an event said so, and no read has found it empty since.
    is_readable: bool,
    /// Whether the socket may have room.
    is_writable: bool,
    /// Whether the peer has sent the end of its input: then an empty socket is not the last news.
    is_ending: bool,
    /// Whether the peer has sent urgent data: a read ends before it, though more stands behind.
    has_urgent: bool,
    /// Whether the peer has closed the connection.
    is_gone: bool,
    /// Whether it was asked if anybody is there.
    is_asked: bool,
    /// Whether what it is owed next is being read into memory.
    is_cold: bool,
    /// Since when, by the monotonic clock.
    cold_since: Option<Duration>,
}

impl<F: Fs, T: Transport> Connection<F, T> {
    pub(super) fn new(transport: T, peer: Peer, session: Session<F>) -> Self {
        Self {
            session,
            stage: Stage::Serving,
            account: Account::default(),
            stall: Stall::default(),
            is_heavy: None,
            bulk_inputs: 0,
            is_queued: false,
            is_flushing: false,
            is_listed: false,
            is_held: false,
            is_counted: true,
            is_watched: false,
            has_untaken: false,
            untaken: 0,
            taken: 0,
            taken_at: Duration::ZERO,
            stream: Stream::new(transport),
            peer,
            is_readable: false,
            is_writable: true,
            is_ending: false,
            has_urgent: false,
            is_gone: false,
            is_asked: false,
            is_cold: false,
            cold_since: None,
        }
    }

    /// Remembers what happened at the socket.
    pub(super) fn note(&mut self, event: Readiness) {
        self.is_readable |= event.readable || event.read_closed || event.error;
        self.is_writable |= event.writable;
        self.is_ending |= event.read_closed;
        self.has_urgent |= event.urgent;
        self.is_gone |= event.error || event.write_closed;
        if self.stage == Stage::Lingering && event.error {
            // Behind the end of input, no read tells it.
            self.stage = Stage::Dead;
        }
        if self.stage == Stage::Serving && !self.session.wants_input() {
            // Otherwise reading meets the end, behind whatever still came.
            self.look_for_peer();
        }
    }

    /// Ends a connection that waits for something although its peer has closed it.
    ///
    /// Over TCP, a close looks like the end of input of `printf 'TAIL t\n' | nc`, whose peer reads on, until something is sent: only a closed socket refuses it. So the
    /// peer is sent a byte of urgent data, once. That byte stands outside the stream, and programs do not see it.
    fn look_for_peer(&mut self) {
        if self.is_gone {
            self.stage = Stage::Dead;
        } else if self.is_ending && !self.is_asked && self.session.is_idle() {
            self.is_asked = true;
            if let Err(error) = self.stream.probe() {
                self.fail("asking", &error);
            }
        }
    }

    /// Whether it is not on its way out.
    pub(super) fn is_served(&self) -> bool {
        self.stage == Stage::Serving && !self.session.is_closing() && !self.session.is_refused()
    }

    /// Whether [`Connection::input`] has something to do.
    #[inline]
    pub(super) fn wants_input(&self) -> bool {
        match self.stage {
            Stage::Serving => self.session.can_go_on() || self.is_readable && self.awaits_bytes(),
            Stage::Lingering => self.is_readable,
            Stage::Dead => false,
        }
    }

    pub(super) fn is_bulk(&self) -> bool {
        self.bulk_inputs > 0
    }

    fn awaits_bytes(&self) -> bool {
        self.session.wants_input() && !self.account.is_reserving
    }

    /// Counts its buffers in the memory budget.
    #[inline]
    pub(super) fn update_memory(&mut self, memory: &mut Memory) {
        memory.update(&mut self.account, &mut self.session, self.stream.buffers());
    }

    /// Limits its responses to the memory that it may use now.
    pub(super) fn limit_responses(&mut self, memory: &Memory) {
        self.session
            .set_response_room(memory.response_room(&self.account));
    }

    /// Queues it for memory if the broker or the session held a response back.
    pub(super) fn queue_if_limited(&mut self, memory: &mut Memory) {
        if self.session.wants_memory() {
            memory.queue_response(&mut self.account, self.session.id());
        }
    }

    /// Counts a periodic check, and returns the reason if the connection must be closed.
    pub(super) fn check_stall(&mut self, memory: &Memory) -> Option<&'static str> {
        let awaits_peer = self.awaits_bytes() && !self.is_readable;
        if self
            .stall
            .check_partial(awaits_peer && self.session.has_partial_request())
        {
            return Some("it sent part of a request, and then nothing for 30 s");
        }
        let contended = if awaits_peer || !self.is_writable {
            memory.contended(&self.account)
        } else {
            0
        };
        let delivered = if contended > 0 { self.taken_total() } else { 0 };
        self.stall.check_contended(contended, delivered).then_some(
            "it stalled for 5 s while other clients waited for its memory; --max-memory-bytes raises the limit",
        )
    }

    /// Whether [`Connection::output`] has something to do.
    pub(super) fn wants_output(&self) -> bool {
        if self.stream.has_queued_output() {
            return self.stage == Stage::Serving && self.is_writable && !self.session.is_delayed();
        }
        let can_send = self.is_writable && !self.is_cold;
        match self.session.backlog() {
            0 => self.stage == Stage::Serving && self.session.is_closing(),
            _ => self.stage == Stage::Serving && can_send && !self.session.is_delayed(),
        }
    }

    /// Takes input: first what is pending, then from the socket, until the socket is empty, the session waits, or the budget is
    /// used up.
    pub(super) fn input(
        &mut self,
        buffer: &mut ReadBuffer,
        memory: &mut Memory,
        turn: &mut Turn<'_, F>,
    ) {
        buffer.received_bytes = 0;
        match self.stage {
            Stage::Dead => return,
            Stage::Lingering => return self.drop_input(buffer),
            Stage::Serving => {}
        }
        let mut has_changed = self.session.can_go_on();
        if has_changed {
            self.session.go_on(turn);
        }
        while buffer.received_bytes < buffer.budget
            && self.is_readable
            && self.awaits_bytes()
            && !turn.work.is_spent()
        {
            if std::mem::replace(&mut has_changed, true) {
                self.update_memory(memory);
            }
            let limit =
                memory.read_limit(&mut self.account, &mut self.session, self.stream.buffers());
            if limit == 0 {
                break;
            }
            let read = self.read(buffer, limit);
            if let Some(info) = self.stream.take_tls_info() {
                self.session.set_tls(info, &turn.gate);
                self.session.note_admission(&mut turn.gate);
            }
            match read {
                Ok(Some(0)) => self.session.end_of_input(turn),
                Ok(Some(len)) => {
                    self.session.receive(buffer, len, turn);
                    buffer.received_bytes += len;
                    self.stall.count_received(len);
                    work::charge(work::CALL + len);
                }
                // Input without plaintext, such as a handshake, continues in the next turn.
                Ok(None) => break,
                Err(error) => return self.fail("reading", &error),
            }
        }
        if self.session.is_waiting() {
            self.look_for_peer();
        }
    }

    /// Sends what is owed, as far as the socket, the budget and the disk allow.
    pub(super) fn output(&mut self, cold: ColdReads) -> Progress {
        match self.send(cold) {
            Ok(progress) => {
                self.session.note_sent();
                self.is_writable = progress != Progress::Blocked;
                self.is_cold = progress == Progress::Cold;
                if !self.is_cold {
                    self.cold_since = None;
                }
                progress
            }
            Err(error) => {
                if error.kind() == io::ErrorKind::UnexpectedEof {
                    log::warn!(
                        "a log file became shorter while the broker runs; restart the broker, and look for damage with `mini-broker verify`"
                    );
                }
                self.fail("sending", &error);
                Progress::Drained
            }
        }
    }

    /// Writes the outbox, then the ciphertext that TLS has queued.
    fn send(&mut self, cold: ColdReads) -> io::Result<Progress> {
        let progress = self
            .session
            .outbox()
            .send(&mut self.stream, WRITE_BUDGET, cold)?;
        let is_last = progress == Progress::Drained && self.session.is_closing();
        if progress == Progress::Blocked || !self.stream.flush(is_last)? {
            return Ok(Progress::Blocked);
        }
        Ok(progress)
    }

    /// How long it has waited for what it is owed to be read into memory.
    pub(super) fn cold_wait(&mut self, now: Duration) -> Duration {
        now.saturating_sub(*self.cold_since.get_or_insert(now))
    }

    #[cfg(test)]
    pub(super) fn is_cold(&self) -> bool {
        self.is_cold
    }

    /// What was not in memory may be there now.
    pub(super) fn look_again(&mut self) {
        self.is_cold = false;
    }

    /// Bytes of all replies that the peer's machine has taken.
    pub(super) fn taken_total(&mut self) -> u64 {
        let sent = self.session.outbox().sent_total();
        sent.saturating_sub(self.stream.in_flight_bytes())
    }

    /// From here on it is seen whether the peer's machine takes anything.
    pub(super) fn expect_taking(&mut self, now: Duration) {
        self.taken_at = now;
    }

    /// Whether the peer's machine has taken nothing for so long that nobody waits for it any more.
    pub(super) fn takes_nothing(&mut self, now: Duration) -> bool {
        let taken = self.taken_total();
        if taken != self.taken {
            self.taken = taken;
            self.taken_at = now;
        }
        now.saturating_sub(self.taken_at) >= TAKES_NOTHING_MAX
    }

    /// Whether bytes are on their way to a peer whose machine answers. Where it answers nothing any more, the connection is over.
    pub(super) fn is_sending(&mut self) -> bool {
        if self.stage == Stage::Dead || self.stream.in_flight_bytes() == 0 {
            return false;
        }
        if self.stream.inner.silence() >= SILENCE_MAX {
            self.fail("sending", &io::ErrorKind::TimedOut.into());
            return false;
        }
        true
    }

    /// Whether a lingering connection may be closed: its peer's machine has taken everything, since the last look at the latest. However long a reader
    /// pauses, nobody else keeps what is on its way: the kernel gives up a closed connection after some minutes.
    pub(super) fn has_lingered(&mut self, is_stopping: bool) -> bool {
        let before = std::mem::replace(&mut self.untaken, self.stream.in_flight_bytes());
        self.untaken == 0 && (is_stopping || before == 0)
    }

    /// Ends a connection to which nothing is owed any more. Where the peer has not ended its side, or has not taken everything, it lingers.
    pub(super) fn end(&mut self, now: Duration) {
        self.taken_at = now;
        let is_over = self.session.is_ended() && !self.is_on_its_way()
            || self.stream.inner.shutdown().is_err();
        self.stage = if is_over {
            Stage::Dead
        } else {
            Stage::Lingering
        };
        self.untaken = self.stream.in_flight_bytes();
    }

    /// Whether something that was sent is still to be taken by the peer's machine, or to be committed for that. A close would lose it.
    fn is_on_its_way(&self) -> bool {
        self.session.has_receipts() || self.stream.in_flight_bytes() > 0
    }

    /// Ends it without waiting for the peer, once what the peer has sent so far is dropped.
    pub(super) fn end_now(&mut self, buffer: &mut ReadBuffer) {
        self.is_readable = true;
        for _ in 0..DROPS_MAX {
            self.drop_input(buffer);
        }
        self.stage = Stage::Dead;
    }

    /// Reads into the buffer: `None` where there is nothing, 0 for the end of input.
    fn read(&mut self, buffer: &mut ReadBuffer, limit: usize) -> io::Result<Option<usize>> {
        match self.stream.read(buffer.room(), limit) {
            Ok(Received { len, is_short }) => {
                // epoll(7): a short read has emptied a stream socket, and more makes an event. So does the end of input, unless it was there before.
                // Urgent data is the exception, and so are descriptors passed over a Unix socket: who sends us those waits until it sends more.
                let is_emptied = is_short && !self.is_ending && !self.has_urgent;
                self.is_readable = len != Some(0) && !is_emptied;
                Ok(len)
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                self.is_readable = false;
                Ok(None)
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Everything was taken: if the peer has ended its side, the connection is over.
    pub(super) fn look_for_end(&mut self) {
        self.is_readable = true;
    }

    /// Reads and drops what the peer still sends.
    fn drop_input(&mut self, buffer: &mut ReadBuffer) {
        if !self.is_readable {
            return;
        }
        match self.read(buffer, usize::MAX) {
            Ok(Some(0)) if self.is_on_its_way() => {}
            Ok(Some(0)) | Err(_) => self.stage = Stage::Dead,
            Ok(_) => {}
        }
    }

    fn fail(&mut self, what: &str, error: &io::Error) {
        let id = self.session.id().0;
        log::debug!("connection={id} peer={} {what} failed: {error}", self.peer);
        self.stage = Stage::Dead;
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
