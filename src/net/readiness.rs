//! What a connection knows about its socket.
//!
//! Events are edge-triggered: each change is reported once. So the connection remembers each event
//! ([`Readiness`], in `transport.rs`). It stays readable or writable until a read or write shows
//! otherwise.

use super::transport::Readiness;

#[derive(Debug)]
pub(super) struct SocketState {
    /// Whether a read may return bytes or EOF.
    pub(super) is_readable: bool,
    /// Whether the send buffer may have room.
    pub(super) is_writable: bool,
    /// Whether the peer has sent urgent data. A read stops there, although more bytes may follow.
    has_urgent_data: bool,
    eof: Eof,
}

/// Whether an event has reported the peer's EOF. Unread bytes may still precede it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Eof {
    NotReported,
    Reported,
    /// It needs no further probe (`Connection::probe_waiting_peer`).
    Probed,
}

impl SocketState {
    pub(super) fn new() -> Self {
        Self {
            is_readable: false,
            is_writable: true,
            has_urgent_data: false,
            eof: Eof::NotReported,
        }
    }

    pub(super) fn note_event(&mut self, event: Readiness) {
        self.is_readable |= event.readable || event.read_closed || event.error;
        self.is_writable |= event.writable;
        self.has_urgent_data |= event.urgent;
        if event.read_closed && self.eof == Eof::NotReported {
            self.eof = Eof::Reported;
        }
    }

    /// The peer has gone, so reads and writes no longer block, and no further event will come.
    pub(super) fn note_hang_up(&mut self) {
        (self.is_readable, self.is_writable) = (true, true);
        self.eof = Eof::Probed;
    }

    /// Whether a short read has emptied the socket, which saves the read that would block.
    ///
    /// By epoll(7) it has, and further bytes or a later EOF raise a new event. An EOF that was
    /// already reported raises none, and neither do the bytes after urgent data.
    ///
    /// One exception is not handled, because no protocol here uses it: a read also stops at file
    /// descriptors that are passed over a Unix socket. The rest is then read after the next event.
    pub(super) fn is_emptied_by_short_read(&self) -> bool {
        self.eof == Eof::NotReported && !self.has_urgent_data
    }

    /// Returns true once after the peer's EOF: the caller must then probe the peer.
    pub(super) fn begin_probe(&mut self) -> bool {
        let is_due = self.eof == Eof::Reported;
        if is_due {
            self.eof = Eof::Probed;
        }
        is_due
    }
}
