//! Encrypts and decrypts one connection, and maps delivered ciphertext back to plaintext.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Read, Write};
use std::ops::Range;

use rustls::ServerConnection;

use crate::broker::ClientCertificate;
use crate::net::transport::Transport;
use crate::session::tls_info::TlsInfo;

use super::certificate::Certificate;
use super::identity::Identity;
use super::verifier;

/// The most plaintext in a TLS record.
pub(super) const RECORD_BYTES: usize = 16 * 1024;

/// The most plaintext that is encrypted before the transport has accepted the earlier ciphertext.
const BATCH_BYTES: usize = 4 * RECORD_BYTES;

/// The least, while memory is short.
const BATCH_BYTES_MIN: usize = 512;

/// Type, version and length.
const HEADER_BYTES: usize = 5;

/// rustls refuses a longer handshake message.
const INPUT_BYTES_MAX: usize = 64 * 1024;

/// Delivered checkpoints are dropped at most once in so many writes, because that takes a system call.
const CHECKPOINTS_MIN: usize = 32;

/// Bytes of output since the connection began.
#[derive(Debug, Clone, Copy, Default)]
struct Position {
    ciphertext: u64,
    plaintext: u64,
}

/// The record that is being received. rustls does not report how much of it is buffered.
#[derive(Debug, Default)]
struct PartialRecord {
    header: [u8; HEADER_BYTES],
    received: usize,
}

impl PartialRecord {
    fn advance(&mut self, mut input: &[u8]) {
        while let Some(&byte) = input.first() {
            let len = if let Some(slot) = self.header.get_mut(self.received) {
                *slot = byte;
                1
            } else {
                input.len().min(self.size() - self.received)
            };
            self.received += len;
            if self.received == self.size() {
                self.received = 0;
            }
            input = input.get(len..).unwrap_or_default();
        }
    }

    fn size(&self) -> usize {
        let [.., high, low] = self.header;
        HEADER_BYTES + usize::from(u16::from_be_bytes([high, low]))
    }
}

/// The TLS state of a connection.
#[derive(Debug)]
pub(super) struct Records {
    pub(super) connection: ServerConnection,
    /// Until the session has it.
    info: Option<TlsInfo>,
    /// Plaintext that was encrypted, and ciphertext that the transport accepted.
    written: Position,
    /// Plaintext encrypted since the last checkpoint.
    pub(super) batch_bytes: usize,
    batch_bytes_max: usize,
    partial: PartialRecord,
    /// Input that rustls may hold: all since the last plaintext, or the end of the handshake.
    pub(super) input_bytes: usize,
    /// Positions at which no ciphertext was queued: a peer with that ciphertext can decrypt all that plaintext.
    checkpoints: VecDeque<Position>,
    /// Whether `close_notify` has arrived.
    pub(super) is_input_closed: bool,
    /// Why the connection failed, until it is logged.
    pub(super) failure: Option<String>,
}

impl Records {
    pub(super) fn new(identity: &Identity, skips_certificate: bool) -> io::Result<Self> {
        let mut connection = identity
            .accept(skips_certificate)
            .map_err(io::Error::other)?;
        connection.set_buffer_limit(None);
        let mut info = identity.info.clone();
        info.requests_certificate &= !skips_certificate;
        Ok(Self {
            connection,
            info: Some(info),
            written: Position::default(),
            batch_bytes: 0,
            batch_bytes_max: BATCH_BYTES,
            partial: PartialRecord::default(),
            input_bytes: 0,
            checkpoints: VecDeque::with_capacity(CHECKPOINTS_MIN),
            is_input_closed: false,
            failure: None,
        })
    }

    /// The result of the handshake, once.
    pub(super) fn take_info(&mut self) -> Option<TlsInfo> {
        let mut info = self.info.take_if(|_| !self.connection.is_handshaking())?;
        info.server_name = self.connection.server_name().map(str::to_ascii_lowercase);
        let client = self.connection.peer_certificates().and_then(<[_]>::first);
        info.client = client
            .and_then(|der| Certificate::parse(der))
            .map(|certificate| {
                Box::new(ClientCertificate {
                    description: certificate.to_string(),
                    subject: certificate.subject,
                    common_name: certificate.common_name,
                })
            });
        Some(info)
    }

    /// Decrypts `buffer[input]` to the start of `buffer` and returns the length of the plaintext.
    ///
    /// rustls holds at most part of one record from earlier input. With [`RECORD_BYTES`] before `input`, all plaintext therefore fits,
    /// and none stays behind where no event would report it.
    pub(super) fn decrypt(
        &mut self,
        buffer: &mut [u8],
        mut input: Range<usize>,
    ) -> io::Result<usize> {
        self.partial
            .advance(buffer.get(input.clone()).unwrap_or_default());
        self.input_bytes = (self.input_bytes + input.len()).min(INPUT_BYTES_MAX);
        let was_handshaking = self.connection.is_handshaking();
        let mut len = 0;
        while !input.is_empty() && !self.is_input_closed {
            input.start += self
                .connection
                .read_tls(&mut buffer.get(input.clone()).unwrap_or_default())?;
            let state = self.connection.process_new_packets().map_err(|error| {
                self.failure = Some(verifier::take_cause(&error));
                io::Error::other(error)
            })?;
            let end = len + state.plaintext_bytes_to_read();
            let output = buffer.get_mut(len..end).filter(|_| end <= input.start);
            self.connection
                .reader()
                .read_exact(output.ok_or(io::ErrorKind::InvalidData)?)?;
            len = end;
            self.is_input_closed = state.peer_has_closed();
        }
        if len > 0 || was_handshaking && !self.connection.is_handshaking() {
            self.input_bytes = self.partial.received;
        }
        // rustls shrinks its input buffer only when it starts a read. This saves 14 KiB for each idle connection.
        let _ = self.connection.read_tls(&mut NoInput);
        Ok(len)
    }

    /// Limits the ciphertext that may wait for the transport; `None` restores the default.
    pub(super) fn limit_output(&mut self, bytes: Option<usize>) {
        self.batch_bytes_max = bytes.map_or(BATCH_BYTES, |bytes| {
            bytes.clamp(BATCH_BYTES_MIN, BATCH_BYTES)
        });
    }

    /// How much plaintext can be encrypted now; fails with `WouldBlock` instead of returning 0.
    pub(super) fn room(&mut self, transport: &mut impl Transport) -> io::Result<usize> {
        if self.batch_bytes >= self.batch_bytes_max {
            self.flush(transport)?;
        }
        Ok(self.batch_bytes_max - self.batch_bytes)
    }

    /// Encrypts a prefix of `bytes`. The last batch stays queued until [`Records::flush`].
    pub(super) fn write(
        &mut self,
        transport: &mut impl Transport,
        bytes: &[u8],
    ) -> io::Result<usize> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let room = match self.room(transport) {
                // The caller must count the bytes that were taken. Its next write gets the error.
                Err(_) if rest.len() < bytes.len() => break,
                room => room?,
            };
            let (part, after) = rest.split_at(room.min(rest.len()));
            self.connection.writer().write_all(part)?;
            self.batch_bytes += part.len();
            self.written.plaintext += part.len() as u64;
            rest = after;
        }
        Ok(bytes.len() - rest.len())
    }

    /// Writes all queued ciphertext, or fails with `WouldBlock`.
    pub(super) fn flush(&mut self, transport: &mut impl Transport) -> io::Result<()> {
        while self.connection.wants_write() {
            self.written.ciphertext += self.connection.write_tls(&mut Output(transport))? as u64;
        }
        if std::mem::take(&mut self.batch_bytes) > 0 {
            if self.checkpoints.len() == self.checkpoints.capacity() {
                self.checkpoints
                    .drain(..self.last_delivered(transport).unwrap_or(0));
                self.checkpoints
                    .shrink_to(CHECKPOINTS_MIN.max(2 * self.checkpoints.len()));
            }
            self.checkpoints.push_back(self.written);
        }
        Ok(())
    }

    /// Plaintext that the peer's machine may not be able to decrypt yet.
    pub(super) fn in_flight_bytes(&self, transport: &impl Transport) -> u64 {
        let delivered = self
            .last_delivered(transport)
            .and_then(|at| self.checkpoints.get(at));
        self.written.plaintext - delivered.map_or(0, |position| position.plaintext)
    }

    /// The index of the last checkpoint that has reached the peer's machine.
    fn last_delivered(&self, transport: &impl Transport) -> Option<usize> {
        let delivered = self
            .written
            .ciphertext
            .saturating_sub(transport.in_flight_bytes());
        self.checkpoints
            .partition_point(|position| position.ciphertext <= delivered)
            .checked_sub(1)
    }
}

struct NoInput;

impl Read for NoInput {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }
}

/// A transport as the writer that rustls expects.
struct Output<'t, T>(&'t mut T);

impl<T: Transport> Write for Output<'_, T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes, false)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
