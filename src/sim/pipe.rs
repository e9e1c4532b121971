//! An in-memory connection that splits, stalls and resets like TCP.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;
use std::rc::Rc;

use super::world::{Sim, Step};
use crate::net::transport::{Readiness, Transport};
use crate::outbox::Sink;

/// One direction of a connection.
#[derive(Debug, Default)]
pub(super) struct Stream {
    pub(super) in_flight: Vec<u8>,
    pub(super) delivered: Vec<u8>,
}

impl Stream {
    /// Delivers all bytes in flight, or a random prefix. Returns whether there were any.
    fn deliver(&mut self, sim: &Sim, splits: bool) -> bool {
        let mut len = self.in_flight.len();
        if len == 0 {
            return false;
        }
        if splits && sim.one_in(2) {
            len = sim.random(1..len + 1);
        }
        sim.hash_traffic(&self.in_flight[..len]);
        self.delivered.extend_from_slice(&self.in_flight[..len]);
        self.in_flight.drain(..len);
        true
    }
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(super) struct Pipe {
    pub(super) requests: Stream,
    pub(super) responses: Stream,
    /// The server's slot, once it has accepted the connection.
    pub(super) slot: Option<usize>,
    pub(super) splits: bool,
    pub(super) send_buffer: Option<usize>,
    pub(super) stalled_until: i64,
    /// A stall was long enough for the broker to disconnect the client and reclaim its memory.
    pub(super) may_be_evicted: bool,
    /// For each write of the server that the client has not read completely: its step and its unread bytes.
    pub(super) writes: VecDeque<(Step, usize)>,
    pub(super) was_blocked: bool,
    pub(super) is_reset: bool,
    /// The server executes no more requests and writes nothing more.
    pub(super) is_shut_down: bool,
    is_blocked: bool,
    is_reset_notified: bool,
}

impl Pipe {
    /// Moves requests to the server, and returns the event that epoll would report.
    pub(super) fn poll(&mut self, sim: &Sim) -> Option<Readiness> {
        if self.is_reset {
            let is_new = !std::mem::replace(&mut self.is_reset_notified, true);
            return is_new.then_some(Readiness {
                error: true,
                ..Readiness::default()
            });
        }
        let readable = sim.is_past(self.stalled_until) && self.requests.deliver(sim, self.splits);
        let writable = self.is_blocked && self.room() > 0;
        self.is_blocked &= !writable;
        (readable || writable).then_some(Readiness {
            readable,
            writable,
            ..Readiness::default()
        })
    }

    /// Moves responses to the client. Returns whether there were any.
    pub(super) fn deliver(&mut self, sim: &Sim) -> bool {
        !self.is_reset
            && sim.is_past(self.stalled_until)
            && self.responses.deliver(sim, self.splits)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_shut_down && (self.is_reset || self.responses.in_flight.is_empty())
    }

    fn room(&self) -> usize {
        self.send_buffer
            .unwrap_or(256 << 10)
            .saturating_sub(self.responses.in_flight.len())
    }
}

/// The server's end of a pipe.
#[derive(Debug)]
pub(super) struct ServerEnd {
    pub(super) sim: Sim,
    pub(super) pipe: Rc<RefCell<Pipe>>,
}

impl Read for ServerEnd {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let mut pipe = self.pipe.borrow_mut();
        if pipe.is_reset {
            return Err(ErrorKind::ConnectionReset.into());
        }
        let len = pipe.requests.delivered.as_slice().read(buf)?;
        pipe.requests.delivered.drain(..len);
        if len == 0 {
            Err(ErrorKind::WouldBlock.into())
        } else {
            Ok(len)
        }
    }
}

impl Sink for ServerEnd {
    fn write(&mut self, bytes: &[u8], _more: bool) -> io::Result<usize> {
        let mut pipe = self.pipe.borrow_mut();
        if pipe.is_reset || !self.sim.up.get() {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let len = bytes.len().min(pipe.room());
        if len < bytes.len() {
            (pipe.is_blocked, pipe.was_blocked) = (true, true);
            if len == 0 {
                return Err(ErrorKind::WouldBlock.into());
            }
        }
        // A response that overtakes a sync changes the hash of the disk.
        crate::fs::mem::changes::record(("send", len));
        pipe.responses.in_flight.extend_from_slice(&bytes[..len]);
        pipe.writes.push_back((self.sim.step(), len));
        Ok(len)
    }
}

impl Transport for ServerEnd {
    fn in_flight_bytes(&self) -> u64 {
        self.pipe.borrow().responses.in_flight.len() as u64
    }

    fn shutdown(&mut self) -> io::Result<()> {
        self.pipe.borrow_mut().is_shut_down = true;
        Ok(())
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        Some(([127, 0, 0, 1], 9092).into())
    }
}

impl Drop for ServerEnd {
    fn drop(&mut self) {
        let mut pipe = self.pipe.borrow_mut();
        (pipe.is_shut_down, pipe.slot) = (true, None);
    }
}
