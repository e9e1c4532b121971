//! What the event loop's memory budget needs from a session.

use crate::protocol::line::LINE_BYTES_MAX;
use crate::work;

use super::Session;
use super::input::Input;
use super::protocol::Protocol;

/// Responses to appends are usually this many times shorter than their upper bound.
const APPEND_RESPONSE_RATIO: u64 = 16;

/// The work of encoding one byte of a response.
pub(super) const WORK_PER_BYTE: usize = 4;

/// The limit on a session's output while memory is short.
#[derive(Debug, Default)]
pub(super) struct ResponseRoom {
    bytes: Option<u64>,
    /// Whether the current request waits until the limit is lifted.
    is_deferred: bool,
}

impl Session {
    /// The longest request that does not announce its size: a line, or an HTTP header.
    pub(crate) const UNDECLARED_BYTES_MAX: usize = LINE_BYTES_MAX + 2;

    pub(crate) fn input(&mut self) -> &mut Input {
        &mut self.input
    }

    /// The size of a request that has left the input, but is kept in decoded form while it waits.
    pub(crate) fn retained_bytes(&self) -> usize {
        match &self.protocol {
            Protocol::Kafka(Some(client)) if self.is_waiting() => client.retained_bytes,
            _ => 0,
        }
    }

    /// The size of the partly received request, if it has announced one.
    pub(crate) fn declared_request_bytes(&self) -> Option<usize> {
        let pending = self.input.pending();
        match self.protocol {
            Protocol::Kafka(_) => pending
                .first_chunk()
                .map(|size| size.len() + u32::from_be_bytes(*size) as usize),
            Protocol::Lines => self.codec.declared_bytes(),
            Protocol::Http(_) | Protocol::Unknown(_) => None,
        }
    }

    /// Whether it waits for the rest of a Kafka or HTTP request. Lines have no deadline, because people type them.
    pub(crate) fn has_partial_request(&self) -> bool {
        let pending = self.input.pending();
        let is_partial = match self.protocol {
            Protocol::Kafka(_) | Protocol::Http(_) => !pending.is_empty(),
            // A line of the text protocol is recognized at its second field.
            Protocol::Unknown(_) => pending.trim_ascii_end().contains(&b' '),
            Protocol::Lines => false,
        };
        is_partial && self.wants_input()
    }

    /// Limits the output that it may queue; `None` lifts the limit.
    pub(crate) fn set_response_room(&mut self, room: Option<u64>) {
        self.room.bytes = room;
        self.room.is_deferred &= room.is_some();
    }

    pub(super) fn response_room(&self) -> Option<u64> {
        self.room.bytes
    }

    /// The backlog up to which appends are accepted, counting each response at its upper bound.
    pub(super) fn append_backlog_max(&self) -> u64 {
        let room = self
            .room
            .bytes
            .map_or(u64::MAX, |room| room * APPEND_RESPONSE_RATIO);
        room.min(self.backlog_max())
    }

    /// The memory of a response that takes several turns to build.
    pub(crate) fn unfinished_bytes(&self) -> usize {
        match &self.protocol {
            Protocol::Kafka(Some(client)) => client.unfinished_bytes(),
            _ => {
                self.read_parts.as_ref().map_or(0, |parts| parts.bytes())
                    + self.listing.as_ref().map_or(0, |listing| listing.bytes())
            }
        }
    }

    /// Whether it cannot continue within its limit. An unfinished response always continues, because only that frees its memory.
    pub(crate) fn needs_memory(&self) -> bool {
        self.room
            .bytes
            .is_some_and(|room| self.room.is_deferred || self.outbox.buffered() > room)
            && self.unfinished_bytes() == 0
    }

    /// Counts the work of producing the output that was buffered since there were `before` bytes.
    pub(super) fn charge_output(&self, before: u64) {
        let bytes = self.outbox.buffered().saturating_sub(before);
        work::charge(work::CALL + usize::try_from(bytes).unwrap_or(0) * WORK_PER_BYTE);
    }

    /// Postpones a request whose response may be large, if memory is short. Returns whether it did.
    pub(super) fn defer_if_limited(&mut self) -> bool {
        self.room.is_deferred = self.room.bytes.is_some();
        self.room.is_deferred
    }

    /// Withdraws the response that begins at `start` in the output buffer if it exceeds the limit. Returns whether it did: the request, which
    /// must be safe to repeat, then stays in the input until there is memory.
    pub(super) fn defer_if_too_large(&mut self, start: usize) -> bool {
        let buffer = self.outbox.tail_mut();
        self.room.is_deferred = self
            .room
            .bytes
            .is_some_and(|room| (buffer.len() - start) as u64 > room);
        if self.room.is_deferred {
            buffer.truncate(start);
            buffer.shrink_to_fit();
            self.note_sent();
        }
        self.room.is_deferred
    }
}
