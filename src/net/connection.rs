//! One connection: a socket, and the session that speaks on it.
//!
//! A session decodes and executes requests, but does no I/O. This file moves the bytes between it
//! and a non-blocking socket, and ends the connection without losing its last response.
//!
//! ```text
//! socket ──▸ ReadBuffer ──▸ session ──▸ Outbox ──▸ socket
//!        read_input                        write_output
//! ```
//!
//! All connections read into one [`ReadBuffer`] (`session/input.rs`), and the session keeps only
//! the bytes that it cannot use yet. Its write buffer is an [`Outbox`](crate::outbox::Outbox),
//! which also holds the file ranges that leave through `sendfile`. The header of `session/mod.rs`
//! has a table of the questions that this file asks a session.
//!
//! One thread serves all connections, so none may hold it for long:
//!
//! - Each call stops at a *budget*, a limit on its bytes or on its work (`work.rs`). The connection
//!   continues in a later turn of the loop.
//! - A file range is *cold* if it is not in the page cache, so that `sendfile` would wait for the
//!   disk. The outbox has the kernel load such a range, and the connection tries again later.

use std::io;
use std::time::Duration;

use crate::fs::Fs;
use crate::outbox::{ColdReads, Progress};
use crate::session::input::ReadBuffer;
use crate::session::{Session, Turn};
use crate::work;

use super::load::Load;
use super::memory::{Account, Memory};
use super::readiness::SocketState;
use super::socket::Peer;
use super::stall::Stall;
use super::tls::stream::{Received, Stream};
use super::transport::{Readiness, Transport};

/// The most bytes that one call sends to a connection. A budget of 1 MiB is slower, and delays
/// other connections.
const WRITE_BUDGET: usize = 256 * 1024;

/// After waiting this long for the page cache, cold output is sent even if that blocks the loop.
const COLD_WAIT_MAX: Duration = Duration::from_secs(1);

/// The most reads that discard pending input before an immediate close.
const DISCARDING_READS_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Connection<F: Fs, T> {
    /// The protocol state, the unused input and the queued output.
    pub(super) session: Session<F>,
    /// The socket, with or without TLS.
    pub(super) stream: Stream<T>,
    pub(super) peer: Peer,
    pub(super) stage: Stage,
    /// What events, reads and writes have shown about the socket.
    socket: SocketState,
    /// Set while the next bytes of its output are not in the page cache.
    cold: Option<ColdWait>,
    pub(super) delivery: Delivery,
    /// How demanding its recent input was, which decides when its next input is read.
    pub(super) load: Load,
    /// Its part of the memory that all connections share (`memory.rs`).
    pub(super) account: Account,
    /// Its progress, for [`Self::check_stall`].
    stall: Stall,
    /// Whether its TAIL or CONSUME gets no records for now, because the peer has too much unread
    /// output or is over its quota (`server/wakeups.rs`).
    pub(super) is_stream_paused: bool,
}

/// The life of a connection. It only moves down this list, and may skip `Lingering`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Requests are read, and responses are sent.
    Open,
    /// All output is sent and our side is shut down, but the socket stays open so that the peer can
    /// read the rest (`delivery.rs`). Input is discarded: closing a socket with unread input would
    /// reset the connection before the peer has read the last response.
    Lingering,
    /// The close phase removes it.
    Dead,
}

/// A wait for cold output to be loaded. No event reports that, so a timer alternates between these
/// states until a send succeeds. `since` is the time of the first attempt.
#[derive(Debug, Clone, Copy)]
enum ColdWait {
    /// The last attempt found the output cold.
    Sleeping { since: Duration },
    /// The next output phase tries again.
    RetryDue { since: Duration },
}

/// How far its output had got at the last check. A send only copies bytes into this machine's
/// socket buffer. They are *in flight* until the peer's machine acknowledges them, and then
/// *delivered*. No event reports that, so `delivery.rs` checks it periodically.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    /// The bytes in flight at the last check of a lingering connection.
    pub(super) in_flight_bytes: u64,
    /// The delivered bytes at the last check of an `ack=auto` consumer.
    pub(super) delivered_bytes: u64,
    /// When that number was last seen to grow.
    pub(super) progressed_at: Duration,
}

// Events, and which phase of the turn the connection is ready for.
impl<F: Fs, T: Transport> Connection<F, T> {
    pub(super) fn new(transport: T, peer: Peer, session: Session<F>) -> Self {
        Self {
            session,
            stream: Stream::new(transport),
            peer,
            stage: Stage::Open,
            socket: SocketState::new(),
            cold: None,
            delivery: Delivery::default(),
            load: Load::default(),
            account: Account::default(),
            stall: Stall::default(),
            is_stream_paused: false,
        }
    }

    /// Remembers an event from poll, and ends the connection if it shows that the peer has gone.
    pub(super) fn note_event(&mut self, event: Readiness) {
        self.socket.note_event(event);
        match self.stage {
            // A session that takes bytes finds a close by reading, after the remaining requests.
            // Any other session does not read now, so the event is the only sign.
            Stage::Open if !self.session.needs_more_bytes() => self.detect_closed_peer(),
            // Once a read has returned the peer's EOF, no later read reports a reset.
            Stage::Lingering if event.error => self.stage = Stage::Dead,
            Stage::Open | Stage::Lingering | Stage::Dead => {}
        }
    }

    /// Makes the next [`Self::read_input`] try the socket even without an event, to find late bytes
    /// or the EOF.
    pub(super) fn assume_readable(&mut self) {
        self.socket.is_readable = true;
    }

    /// Whether it counts against the connection limits. It does not if it is closing, or was
    /// refused for exceeding those limits.
    pub(super) fn is_active(&self) -> bool {
        self.stage == Stage::Open && !self.session.is_closing() && !self.session.is_refused()
    }

    /// Whether [`Self::read_input`] has something to do: a request that has already arrived can
    /// run, or the socket may have bytes that the session can take.
    #[inline]
    pub(super) fn is_ready_for_input(&self) -> bool {
        match self.stage {
            Stage::Open => {
                self.session.has_runnable_request()
                    || self.socket.is_readable && self.can_take_bytes()
            }
            Stage::Lingering => self.socket.is_readable,
            Stage::Dead => false,
        }
    }

    /// Whether the session needs more bytes from the socket, and is not queued for the memory to
    /// hold them.
    fn can_take_bytes(&self) -> bool {
        self.session.needs_more_bytes() && !self.account.is_reserving
    }

    /// Whether [`Self::write_output`] has something to do, or the connection is ready to shut down.
    #[inline]
    pub(super) fn is_ready_for_output(&self) -> bool {
        let can_write = || self.socket.is_writable && !self.session.is_output_delayed();
        match self.stage {
            // TLS still holds ciphertext of earlier output.
            Stage::Open if self.stream.has_queued_output() => can_write(),
            // Everything is sent, so at most the shutdown is left.
            Stage::Open if self.session.backlog() == 0 => self.session.is_closing(),
            Stage::Open => can_write() && !self.awaits_page_cache(),
            Stage::Lingering | Stage::Dead => false,
        }
    }
}

// Input.
impl<F: Fs, T: Transport> Connection<F, T> {
    /// Executes the requests that the session already has, and then those from the socket.
    ///
    /// It stops when the socket is empty, the session must wait, or one of two budgets is spent:
    /// `buffer.budget` limits the bytes that are read, and `turn.work` the work of reading and
    /// executing them.
    pub(super) fn read_input(
        &mut self,
        buffer: &mut ReadBuffer,
        memory: &mut Memory,
        turn: &mut Turn<'_, F>,
    ) {
        match self.stage {
            Stage::Open => {}
            Stage::Lingering => return self.discard_input(buffer),
            Stage::Dead => return,
        }
        // The limit of a read depends on the memory that the connection holds. That was counted
        // before this call, so it needs a recount only once the session has run.
        let mut has_run = false;
        if self.session.has_runnable_request() {
            self.session.go_on(turn);
            has_run = true;
        }
        while buffer.received_bytes < buffer.budget
            && self.socket.is_readable
            && self.can_take_bytes()
            && !turn.work.is_spent()
        {
            if has_run {
                self.update_memory(memory);
            }
            has_run = true;
            let limit =
                memory.read_limit(&mut self.account, &mut self.session, self.stream.buffers());
            if limit == 0 {
                // It is now queued for memory, and `Server::grant_memory` lets it continue.
                break;
            }
            let read = self.read(buffer, limit);
            if let Some(info) = self.stream.take_tls_info() {
                // This read completed a TLS handshake, in which a certificate can log the peer in.
                self.session.set_tls(info, &turn.gate);
                self.session.update_login_state(&mut turn.gate);
            }
            match read {
                Ok(Some(0)) => self.session.end_of_input(turn),
                Ok(Some(len)) => {
                    self.session.receive(buffer, len, turn);
                    buffer.received_bytes += len;
                    self.stall.count_received(len);
                    work::charge(work::CALL + len);
                }
                // The socket is empty, or had only bytes for TLS itself, such as a handshake. In
                // that case it stays readable, and is read again in the next turn.
                Ok(None) => break,
                Err(error) => return self.fail("reading", &error),
            }
        }
        // A session that has begun a long poll or a stream may not read again for a long time. If
        // the peer's close came with the request, no further event will report it.
        if self.session.awaits_wakeup() {
            self.detect_closed_peer();
        }
    }

    /// Reads once. Returns the number of bytes, 0 at EOF, and `None` if there are none yet.
    fn read(&mut self, buffer: &mut ReadBuffer, limit: usize) -> io::Result<Option<usize>> {
        match self.stream.read(buffer.room(), limit) {
            Ok(Received { len, is_short }) => {
                let is_emptied = is_short && self.socket.is_emptied_by_short_read();
                self.socket.is_readable = len != Some(0) && !is_emptied;
                Ok(len)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.socket.is_readable = false;
                Ok(None)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(None),
            Err(error) => Err(error),
        }
    }
}

// Output.
impl<F: Fs, T: Transport> Connection<F, T> {
    /// Sends queued output, as far as the socket, [`WRITE_BUDGET`] and the page cache allow, and
    /// returns why it stopped.
    ///
    /// A failed send ends the connection. The result is then `Drained`, because nothing is left to
    /// try again.
    pub(super) fn write_output(&mut self, now: Duration) -> Progress {
        let since = match self.cold {
            Some(ColdWait::Sleeping { since } | ColdWait::RetryDue { since }) => since,
            None => now,
        };
        let cold_reads = if now.saturating_sub(since) >= COLD_WAIT_MAX {
            ColdReads::Force
        } else {
            ColdReads::Wait
        };
        match self.write(cold_reads) {
            Ok(progress) => {
                self.session.note_sent();
                self.socket.is_writable = progress != Progress::Blocked;
                self.cold = (progress == Progress::Cold).then_some(ColdWait::Sleeping { since });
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

    /// Writes the outbox, then the ciphertext that TLS has queued. After the last response, TLS
    /// also announces the close.
    fn write(&mut self, cold_reads: ColdReads) -> io::Result<Progress> {
        let outbox = self.session.outbox();
        let progress = outbox.send(&mut self.stream, WRITE_BUDGET, cold_reads)?;
        let is_last = progress == Progress::Drained && self.session.is_closing();
        if progress == Progress::Blocked || !self.stream.flush(is_last)? {
            return Ok(Progress::Blocked);
        }
        Ok(progress)
    }

    pub(super) fn awaits_page_cache(&self) -> bool {
        matches!(self.cold, Some(ColdWait::Sleeping { .. }))
    }

    /// Makes it ready for output again after a wait for the page cache.
    pub(super) fn retry_cold(&mut self) {
        if let Some(ColdWait::Sleeping { since }) = self.cold {
            self.cold = Some(ColdWait::RetryDue { since });
        }
    }

    /// How many bytes of all its output have reached the peer's machine.
    pub(super) fn delivered_bytes(&mut self) -> u64 {
        let sent = self.session.outbox().sent_total();
        sent.saturating_sub(self.stream.in_flight_bytes())
    }
}

// Memory. The header of `memory.rs` describes how these steps work together.
impl<F: Fs, T: Transport> Connection<F, T> {
    /// Recounts its buffers in the memory that all connections share.
    #[inline]
    pub(super) fn update_memory(&mut self, memory: &mut Memory) {
        memory.update(&mut self.account, &mut self.session, self.stream.buffers());
    }

    /// Tells the session how much output it may queue. Call it before the session runs.
    pub(super) fn limit_responses(&mut self, memory: &Memory) {
        self.session
            .set_response_room(memory.response_room(&self.account));
    }

    /// Queues it for memory if a response was held back by that limit. Call it after the session
    /// has run.
    pub(super) fn queue_for_response_memory(&mut self, memory: &mut Memory) {
        if self.session.has_withheld_response() {
            memory.queue_response(&mut self.account, self.session.id());
        }
    }

    /// Checks the peer's progress, and returns the reason if it has stalled and must be
    /// disconnected. Call it once per `stall::CHECK_INTERVAL`, because time is counted in calls.
    pub(super) fn check_stall(&mut self, memory: &Memory) -> Option<&'static str> {
        let awaits_request = self.can_take_bytes() && !self.socket.is_readable;
        if self
            .stall
            .check_partial(awaits_request && self.session.has_partial_request())
        {
            return Some("it sent part of a request, and then nothing for 30 s");
        }
        // Contended bytes are memory that this connection holds while others wait for it. They
        // count against the peer only while the broker waits for it to send or to read.
        let contended_bytes = if awaits_request || !self.socket.is_writable {
            memory.contended_bytes(&self.account)
        } else {
            0
        };
        // Finding the delivered bytes takes a system call, and only contention makes them matter.
        let delivered_bytes = if contended_bytes > 0 {
            self.delivered_bytes()
        } else {
            0
        };
        self.stall.check_contended(contended_bytes, delivered_bytes).then_some(
            "it stalled for 5 s while other clients waited for its memory; --max-memory-bytes raises the limit",
        )
    }
}

// Closing.
impl<F: Fs, T: Transport> Connection<F, T> {
    /// Ends a connection whose output is all sent. It lingers unless the peer has sent EOF and has
    /// received everything.
    pub(super) fn shut_down(&mut self, now: Duration) {
        let can_close = self.session.has_peer_eof() && !self.has_undelivered_output();
        self.stage = if can_close || self.stream.inner.shutdown().is_err() {
            Stage::Dead
        } else {
            Stage::Lingering
        };
        self.delivery.progressed_at = now;
        self.delivery.in_flight_bytes = self.stream.in_flight_bytes();
    }

    /// Ends it without waiting for the peer, after discarding the input that has arrived so far.
    pub(super) fn close_now(&mut self, buffer: &mut ReadBuffer) {
        self.assume_readable();
        for _ in 0..DISCARDING_READS_MAX {
            self.discard_input(buffer);
        }
        self.stage = Stage::Dead;
    }

    /// Ends it after an I/O error, which concerns no other connection.
    pub(super) fn fail(&mut self, operation: &str, error: &io::Error) {
        let (id, peer) = (self.session.id().0, &self.peer);
        log::debug!("connection={id} peer={peer} {operation} failed: {error}");
        self.stage = Stage::Dead;
    }

    /// Ends the connection if its peer has closed it, for a session that would not find out by
    /// reading.
    ///
    /// Over TCP, a close looks like the half-close of `printf 'TAIL t\n' | nc`, whose peer still
    /// reads. Only sending tells them apart, because a closed socket responds with a reset. So
    /// after the peer's EOF, a connection that waits with nothing to send sends one *probe*, a byte
    /// of urgent data. That is outside the stream, so the peer's program does not see it. Over TLS,
    /// the probe is a key update.
    fn detect_closed_peer(&mut self) {
        if self.socket.is_closed {
            self.stage = Stage::Dead;
        } else if self.session.waits_without_output()
            && self.socket.begin_probe()
            && let Err(error) = self.stream.probe()
        {
            self.fail("probing", &error);
        }
    }

    /// Reads once, and discards the bytes. EOF ends the connection once its output is delivered.
    fn discard_input(&mut self, buffer: &mut ReadBuffer) {
        if !self.socket.is_readable {
            return;
        }
        match self.read(buffer, usize::MAX) {
            Ok(Some(0)) if self.has_undelivered_output() => {}
            Ok(Some(0)) | Err(_) => self.stage = Stage::Dead,
            Ok(_) => {}
        }
    }

    /// Whether a close could lose bytes in flight, or the `ack=auto` commit that follows them.
    fn has_undelivered_output(&self) -> bool {
        self.session.has_pending_auto_commits() || self.stream.in_flight_bytes() > 0
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
