//! Readers that waited and now get something: long polls and tails.
//!
//! Waking many goes in slices: a turn hands out so much and the rest waits for the next turn. What was encoded for one tail is
//! given as it is to others that stand at the same offset and print in the same form.

#![forbid(unsafe_code)]

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use crate::api::{ConnectionId, Now, PartitionKey, TailEvent};
use crate::broker::{Broker, Resumed};
use crate::fs::Fs;
use crate::work;

use super::connection::{Connection, Stage};
use super::table::Table;
use super::transport::Transport;
use super::underway::Underway;
use crate::session::Session;
use crate::session::line::news::News;

/// How many answers and events are handed out in one turn at most: to those that wake, and as many to those that a budget stopped or that were
/// held.
const EVENTS_PER_TURN: usize = 512;

/// About how many bytes of them.
const BYTES_PER_TURN: u64 = 512 * 1024;

/// A tail that owes its peer more than so many bytes waits until half of them are sent; `--max-backlog-bytes` may be less.
const TAIL_BACKLOG_BYTES: u64 = 256 * 1024;

/// What can be shared: the partition, the offset where it begins, the form.
type SharedKey = (PartitionKey, i64, u8);

/// Lines that several tails get.
#[derive(Debug)]
struct Lines {
    bytes: Rc<[u8]>,
    end: End,
}

/// Where an event ends.
#[derive(Debug, Clone, Copy)]
struct End {
    partition: u32,
    next_offset: i64,
    /// What its records carried.
    payload_bytes: u64,
}

/// Readers that have something to get.
#[derive(Debug)]
pub(super) struct Tails {
    /// A tail that owes more is held.
    backlog_bytes_max: u64,
    /// Those that a budget stopped.
    pending: VecDeque<ConnectionId>,
    /// What was encoded in this turn.
    shared: HashMap<SharedKey, Lines>,
    encoding: Vec<u8>,
    /// Whether the broker may know of more that are ready.
    is_unfinished: bool,
}

/// What a turn may still hand out.
#[derive(Debug)]
struct Budget {
    events: usize,
    work: work::Budget,
    bytes: u64,
}

impl Budget {
    fn of_turn() -> Self {
        Self {
            events: EVENTS_PER_TURN,
            work: work::Budget::new(work::PHASE),
            bytes: BYTES_PER_TURN,
        }
    }

    fn is_spent(&self) -> bool {
        self.events == 0 || self.bytes == 0 || self.work.is_spent()
    }

    fn spend(&mut self, bytes: u64) {
        self.events = self.events.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

/// Whether a connection that was resumed may have more to get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Then {
    Waits,
    HasMore,
}

impl Tails {
    pub(super) fn new(backlog_bytes_max: u64) -> Self {
        Self {
            backlog_bytes_max: backlog_bytes_max.min(TAIL_BACKLOG_BYTES),
            pending: VecDeque::new(),
            shared: HashMap::new(),
            encoding: Vec::new(),
            is_unfinished: false,
        }
    }

    /// Whether a budget stopped the last slice.
    pub(super) fn is_unfinished(&self) -> bool {
        self.is_unfinished || !self.pending.is_empty()
    }

    /// Resumes a reader that waited for memory.
    pub(super) fn retry(&mut self, id: ConnectionId) {
        self.pending.push_back(id);
    }

    /// Looks at a tail of which some was sent: at half the limit it goes on.
    pub(super) fn note_sent(&mut self, connection: &mut Connection<impl Transport>) {
        if connection.is_held && connection.session.backlog() <= self.backlog_bytes_max / 2 {
            connection.is_held = false;
            self.pending.push_back(connection.session.id());
        }
    }

    /// One turn's slice: hands out what is there.
    pub(super) fn hand_out<F: Fs>(
        &mut self,
        broker: &mut Broker<F>,
        table: &mut Table<impl Transport>,
        underway: &mut Underway,
        now: Now,
    ) {
        // Each kind has its own budget: tails that are far behind must not keep a long poll from its deadline.
        let mut budget = Budget::of_turn();
        let behind = self.pending.len();
        self.is_unfinished = true;
        while !budget.is_spent() {
            let Some(id) = broker.next_ready(now) else {
                self.is_unfinished = false;
                break;
            };
            self.resume(id, broker, table, underway, now, &mut budget);
        }
        let mut budget = Budget::of_turn();
        for _ in 0..behind {
            // The rest keep their places, so that each gets its turn.
            let Some(id) = self.pending.pop_front_if(|_| !budget.is_spent()) else {
                break;
            };
            self.resume(id, broker, table, underway, now, &mut budget);
        }
        // Partition keys and offsets mean the same only within a turn.
        self.shared.clear();
    }

    fn resume<F: Fs>(
        &mut self,
        id: ConnectionId,
        broker: &mut Broker<F>,
        table: &mut Table<impl Transport>,
        underway: &mut Underway,
        now: Now,
        budget: &mut Budget,
    ) {
        let Some((slot, connection, memory)) = table.find_with_memory(id) else {
            return;
        };
        // It may have got its response since it was queued, and then needs no memory.
        if connection.session.is_waiting() {
            broker.response_memory = connection.limit_responses(memory);
        }
        while connection.session.is_waiting() && connection.stage == Stage::Serving {
            if connection.session.is_tailing()
                && (connection.session.backlog() > self.backlog_bytes_max
                    || connection.session.awaits_read_quota(&mut broker.gate(now)))
                && !broker.has_notice(id)
            {
                connection.is_held = true;
                break;
            }
            if connection.session.needs_memory() && !broker.has_notice(id) {
                break;
            }
            if budget.is_spent() {
                self.pending.push_back(id);
                break;
            }
            let before = connection.session.backlog();
            let then = self.give(connection, broker, now, budget);
            connection
                .session
                .throttle_output(before, &mut broker.gate(now));
            if then == Then::Waits {
                break;
            }
        }
        connection.queue_if_limited(memory, &std::mem::take(&mut broker.response_memory));
        connection.account.end_grant();
        underway.note_owed(connection, now.mono);
        table.attend(slot);
    }

    /// Gives one connection one thing.
    fn give<F: Fs>(
        &mut self,
        connection: &mut Connection<impl Transport>,
        broker: &mut Broker<F>,
        now: Now,
        budget: &mut Budget,
    ) -> Then {
        let session = &mut connection.session;
        let id = session.id();
        let is_behind = session.backlog() > self.backlog_bytes_max;
        if !is_behind && let Some(news) = session.news.take() {
            for event in news.events() {
                session.encode_tail(&event);
            }
        }
        let before = session.backlog();
        if !session.is_of_lines() || session.waiting_take().is_some() {
            let is_answered = session.resume_other(&mut broker.gate(now));
            budget.spend(session.backlog() - before);
            return if is_answered {
                Then::HasMore
            } else {
                Then::Waits
            };
        }
        session.limit_reads_to_quota(&mut broker.gate(now));
        let place = session.codec().tail_form().and_then(|form| {
            let (key, partition, offset) = broker.tail_position(id)?;
            Some(((key, offset, form), partition))
        });
        if let Some(lines) = place.and_then(|(key, _)| self.shared.get(&key))
            && let bytes = lines.bytes.len() as u64
            && broker.response_memory.within_quota(bytes) == bytes
        {
            if !broker.response_memory.admits(bytes) {
                return Then::Waits;
            }
            session.outbox().push_shared(Rc::clone(&lines.bytes));
            let end = lines.end;
            broker.skip_tail(id, end.partition, end.next_offset, end.payload_bytes);
            budget.spend(bytes);
            return Then::HasMore;
        }
        match broker.resume(id, now) {
            Resumed::Waiting => {
                budget.spend(0);
                return Then::Waits;
            }
            Resumed::Reply(response) | Resumed::Ended(response) => {
                session.answered(&response, &mut broker.gate(now));
            }
            Resumed::Event(TailEvent::Assigned(numbers)) if is_behind => {
                News::replace(&mut session.news, numbers);
            }
            Resumed::Event(event) => {
                if let Some(place) = place {
                    self.share(session, place, &event);
                } else {
                    session.encode_tail(&event);
                    if let Some(consume) = broker.commits_taken(id)
                        && let Some(end) = end_of(&event)
                    {
                        session.owe_receipt(consume, end.partition, end.next_offset);
                    }
                }
            }
        }
        budget.spend(session.backlog() - before);
        Then::HasMore
    }

    /// Encodes what more tails than this one may be about to be given. `partition` is the number of the partition in `key`.
    fn share(
        &mut self,
        session: &mut Session,
        (key, partition): (SharedKey, u32),
        event: &TailEvent,
    ) {
        self.encoding.clear();
        session.codec().encode_tail(event, &mut self.encoding);
        let bytes: Rc<[u8]> = Rc::from(self.encoding.as_slice());
        session.outbox().push_shared(Rc::clone(&bytes));
        // Where that partition had only removed offsets left, the event is of the next one, in which other tails may be elsewhere.
        if let Some(end) = end_of(event)
            && end.partition == partition
        {
            self.shared.insert(key, Lines { bytes, end });
        }
    }
}

/// Where an event ends, if it is about a piece of a partition.
fn end_of(event: &TailEvent) -> Option<End> {
    match event {
        TailEvent::Records { partition, records } => Some(End {
            partition: *partition,
            next_offset: records
                .iter()
                .last()
                .map_or(0, |last| last.offset.saturating_add(1)),
            payload_bytes: records.payload_bytes() as u64,
        }),
        TailEvent::Corrupt {
            partition, next, ..
        } => Some(End {
            partition: *partition,
            next_offset: *next,
            payload_bytes: 0,
        }),
        TailEvent::Assigned(_) | TailEvent::Reset { .. } | TailEvent::Inflight(_) => None,
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
