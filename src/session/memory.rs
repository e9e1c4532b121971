//! What the event loop's memory budget needs from a session.

use crate::broker::ResponseMemory;
use crate::fs::Fs;
use crate::protocol::line::LINE_BYTES_MAX;

use super::Session;
use super::input::Input;
use super::protocol::Speaks;

/// The longest request that does not announce its size: a line, or an HTTP header.
pub(crate) const UNDECLARED_BYTES_MAX: usize = LINE_BYTES_MAX + 2;

/// The most bytes of the response to one append, error text included. It counts as queued output while it waits for the flush.
pub(super) const REPLY_BYTES_MAX: u64 = 256;

/// Responses to appends are usually this many times shorter than their upper bound.
const APPEND_RESPONSE_RATIO: u64 = 16;

impl<F: Fs> Session<F> {
    pub(crate) fn input(&mut self) -> &mut Input {
        &mut self.input
    }

    /// The size of the partly received request, if it has announced one.
    pub(crate) fn declared_request_bytes(&self) -> Option<usize> {
        let pending = self.input.pending();
        match &self.speaks {
            Speaks::Kafka(_) => pending
                .first_chunk()
                .map(|size| size.len() + u32::from_be_bytes(*size) as usize),
            Speaks::Lines(requests) => requests.client.declared_bytes(),
            Speaks::Http(requests) => requests.client.declared_bytes(),
            Speaks::Unknown(_) => None,
        }
    }

    /// Whether it waits for the rest of a Kafka or HTTP request. Lines have no deadline, because people type them.
    pub(crate) fn has_partial_request(&self) -> bool {
        let pending = self.input.pending();
        let is_partial = match self.speaks {
            Speaks::Kafka(_) | Speaks::Http(_) => !pending.is_empty(),
            // A line of the text protocol is recognized at its second field.
            Speaks::Unknown(_) => pending.trim_ascii_end().contains(&b' '),
            Speaks::Lines(_) => false,
        };
        is_partial && self.wants_input()
    }

    /// Limits the output that it may queue; `None` lifts the limit.
    pub(crate) fn set_response_room(&mut self, room: Option<u64>) {
        self.memory = ResponseMemory::new(room);
        self.is_deferred &= room.is_some();
    }

    /// The backlog that it would have if each response that waits for the flush took its upper bound, and the limit of that.
    fn unflushed_backlog(&self) -> (u64, u64) {
        let room = self.memory.room();
        let limit = room.map_or(u64::MAX, |room| room * APPEND_RESPONSE_RATIO);
        (
            self.outbox.len() + self.unflushed * REPLY_BYTES_MAX,
            limit.min(self.backlog_max()),
        )
    }

    /// How many more responses may wait for the flush.
    pub(super) fn unflushed_room(&self) -> u64 {
        let (backlog, limit) = self.unflushed_backlog();
        limit.saturating_sub(backlog) / REPLY_BYTES_MAX
    }

    pub(super) fn has_room_for_unflushed(&self) -> bool {
        self.unflushed == 0
            || matches!(self.unflushed_backlog(), (backlog, limit) if backlog <= limit)
    }

    /// The memory of a response that takes several turns to build.
    pub(crate) fn unfinished_bytes(&self) -> usize {
        self.unfinished_bytes
    }

    /// Whether it cannot continue within its limit. An unfinished response always continues, because only that frees its memory.
    pub(crate) fn needs_memory(&self) -> bool {
        self.memory
            .room()
            .is_some_and(|room| self.is_deferred || self.outbox.buffered() > room)
            && self.unfinished_bytes == 0
    }

    /// Whether it needs memory, or a read was held back since the limit was set.
    pub(crate) fn wants_memory(&self) -> bool {
        self.memory.is_wanted() || self.needs_memory()
    }
}
