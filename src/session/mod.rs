//! The protocol state of a connection, without its socket.
//!
//! A session is handed bytes and makes requests of them, in order, until it must wait: for the flush that decides its
//! appends, for the broker (a long poll), for its peer to read what is owed. Its replies keep the order of its requests
//! because nothing is decoded while an earlier request has no answer; appends are the exception, which are answered all
//! together after the flush.

#![forbid(unsafe_code)]

mod appends;
pub(crate) mod http;
pub(crate) mod input;
pub(crate) mod kafka;
pub(crate) mod line;
mod listing;
mod login;
mod memory;
mod protocol;
mod settlement;
pub(crate) mod tls_info;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;

use crate::api::{ApiError, Asked, ConnectionId, Now, Response, TailEvent};
use crate::broker::{ConsumeId, Gate, Identity};
use crate::clock::Clock;
use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::line::LineCodec;
use crate::protocol::line::parts::ReadParts;
use crate::work::Budget;

pub(crate) use self::appends::{Append, Undecided};
use self::http::Access;
use self::input::{Input, ReadBuffer};
use self::kafka::Shared;
use self::line::news::News;
use self::line::stranger::Acquaintance;
use self::protocol::Protocol;
use self::tls_info::TlsInfo;

/// The most bytes that the answer to one append takes, error text included. They count as owed until the answer is known.
const REPLY_BYTES_MAX: u64 = 256;

/// What a turn of the loop lends to a session.
#[derive(Debug)]
pub(crate) struct Turn<'a, F: Fs> {
    pub(crate) gate: Gate<'a, F>,
    pub(crate) clock: &'a dyn Clock,
    pub(crate) now: Now,
    /// How many bytes each connection may read, about.
    pub(crate) read_budget: usize,
    /// When this is spent, the connection continues in a later turn.
    pub(crate) work: Budget,
    /// Appends and commits of all connections that wait for the flush.
    pub(crate) undecided: &'a mut Vec<Undecided>,
    pub(crate) kafka: &'a mut Shared,
    pub(crate) http: &'a Access,
}

/// Records of an `ack=auto` consumer. They are committed once the peer's machine has received them.
#[derive(Debug)]
struct Receipt {
    /// Where they end, counted in bytes of everything sent on the connection.
    at: u64,
    consume: ConsumeId,
    partition: u32,
    next_offset: i64,
}

/// What a session waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// For bytes.
    Open,
    /// For the flush: the request at the front of the input is not an append.
    BeforeRequest,
    /// For the flush: then the codec has a reply of its own.
    BeforeReply,
    /// For the broker to answer.
    Parked,
    /// For records to push, or for a line of the client.
    Tailing,
    /// For the peer to take what is owed; then the answer goes on.
    Answering,
    /// For the peer to take what is owed; then the connection is closed.
    Closing,
}

/// One connection's protocol state.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Session {
    id: ConnectionId,
    identity: Box<Identity>,
    /// The line protocol's side, which most connections speak.
    codec: Box<LineCodec>,
    tls: Option<Rc<TlsInfo>>,
    /// What the peer speaks.
    protocol: Protocol,
    /// Why the connection is refused, until the peer is told.
    refusal: Option<Box<ApiError>>,
    input: Input,
    outbox: Outbox,
    /// With more bytes owed, nothing is decoded until half of them are sent.
    backlog_bytes_max: u64,
    room: memory::ResponseRoom,
    state: State,
    /// Whether what is pending is only a part of a request.
    is_starved: bool,
    /// Whether so much is owed that nothing is decoded.
    is_full: bool,
    /// Whether the peer will send no more.
    is_ended: bool,
    /// Whether it waits for a password check or for its quota. The broker says when it continues.
    is_paused: bool,
    /// Whether the peer must still log in, and so gets small buffers.
    is_unauthenticated: bool,
    reading: Option<Box<login::Reading>>,
    /// The unfinished response to a long READ.
    read_parts: Option<Box<ReadParts>>,
    /// The unfinished response to the GROUPS or LAG at the front of the input.
    listing: Option<Box<listing::Listing>>,
    /// Whether the append at the front of the input has started the creation of its topic.
    creates_topic: bool,
    /// Between `TXN BEGIN`, even a refused one, and `TXN COMMIT` or `TXN ABORT`.
    in_transaction: bool,
    /// Whether a response waits for a transaction. That can take several turns, so later requests wait too.
    is_settling: bool,
    /// Appends and commits of this turn without an answer.
    undecided: u32,
    /// How many answers they get: one for each record or batch.
    undecided_records: u64,
    /// In the order in which they are sent.
    receipts: VecDeque<Receipt>,
    /// News for a consumer, held back until it has read some of its backlog. In a box, since few connections have any.
    pub(crate) news: Option<Box<News>>,
    acquaintance: Acquaintance,
}

impl Session {
    pub(crate) fn new(
        id: ConnectionId,
        (peer, local): (Box<str>, Option<SocketAddr>),
        codec: Box<LineCodec>,
        backlog_bytes_max: u64,
    ) -> Self {
        Self {
            id,
            identity: Box::new(Identity::new(id, peer)),
            codec,
            tls: None,
            protocol: Protocol::Unknown(local.map(Box::new)),
            refusal: None,
            input: Input::default(),
            outbox: Outbox::new(),
            backlog_bytes_max,
            room: memory::ResponseRoom::default(),
            state: State::Open,
            is_starved: true,
            is_full: false,
            is_ended: false,
            is_paused: false,
            is_unauthenticated: false,
            reading: None,
            read_parts: None,
            listing: None,
            creates_topic: false,
            in_transaction: false,
            is_settling: false,
            undecided: 0,
            undecided_records: 0,
            receipts: VecDeque::new(),
            news: None,
            acquaintance: Acquaintance::default(),
        }
    }

    pub(crate) fn id(&self) -> ConnectionId {
        self.id
    }

    pub(crate) fn codec(&self) -> &LineCodec {
        &self.codec
    }

    /// The first byte of a connection that was refused because of it; told once.
    pub(crate) fn take_foreign_byte(&mut self) -> Option<u8> {
        let byte = self.codec.take_foreign_byte();
        if byte.is_some() {
            // Once is enough.
            self.acquaintance.understood();
        }
        byte
    }

    /// The first line of a peer that sends none which is a request; told once.
    pub(crate) fn take_stranger(&mut self) -> Option<String> {
        self.acquaintance.take_stranger(self.is_ended)
    }

    pub(crate) fn outbox(&mut self) -> &mut Outbox {
        &mut self.outbox
    }

    /// Owes the lines of an event that concerns this peer alone.
    pub(crate) fn encode_tail(&mut self, event: &TailEvent) {
        match event {
            TailEvent::Records { partition, records } if self.state == State::Parked => {
                self.add_read_part(*partition, records);
            }
            _ => self.codec.encode_tail(event, self.outbox.tail_mut()),
        }
    }

    /// Bytes owed to the peer.
    pub(crate) fn backlog(&self) -> u64 {
        self.outbox.len()
    }

    /// Whether appends of this turn have no answer yet.
    pub(crate) fn is_undecided(&self) -> bool {
        self.undecided > 0
    }

    pub(crate) fn is_tailing(&self) -> bool {
        self.state == State::Tailing
    }

    /// Whether it waits for [`Session::resume`].
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Parked | State::Tailing)
    }

    /// Whether it waits and nothing is owed. Owed bytes show by themselves whether the peer still takes any.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_waiting() && self.outbox.is_empty() && self.read_parts.is_none()
    }

    /// Whether nothing is decoded any more, and the connection ends with what is owed.
    pub(crate) fn is_closing(&self) -> bool {
        self.state == State::Closing && !self.is_settling
    }

    /// Whether the peer has ended its side.
    pub(crate) fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Whether bytes from the socket are of use now.
    pub(crate) fn wants_input(&self) -> bool {
        self.is_starved && self.decodes()
    }

    /// Whether it can go on with what is pending.
    pub(crate) fn can_go_on(&self) -> bool {
        !self.is_starved && self.decodes()
            || self.state == State::Answering && self.outbox.is_empty()
    }

    fn decodes(&self) -> bool {
        let may_come = self.outbox.len() + self.undecided_records * REPLY_BYTES_MAX;
        matches!(self.state, State::Open | State::Tailing)
            && !self.is_full
            && !self.is_settling
// A throttled consumer gets no records, but may still acknowledge.
&& (!self.is_paused || self.state == State::Tailing)
            && !self.needs_memory()
            && (self.undecided_records == 0 || may_come <= self.append_backlog_max())
    }

    /// After more is owed: stops decoding above the limit.
    fn note_owed(&mut self) {
        self.is_full |= self.outbox.len() > self.backlog_max();
    }

    /// After some was sent: decodes again from half the limit on.
    pub(crate) fn note_sent(&mut self) {
        self.is_full &= self.outbox.len() > self.backlog_max() / 2;
    }

    /// Takes the `len` bytes that were read last.
    pub(crate) fn receive<F: Fs>(
        &mut self,
        buffer: &mut ReadBuffer,
        len: usize,
        turn: &mut Turn<'_, F>,
    ) {
        let mut input = std::mem::take(&mut self.input);
        input.take_in(buffer, len, |bytes| self.decode(bytes, turn));
        self.input = input;
        self.limit_before_login(&mut turn.gate);
        self.settle(&mut turn.gate);
    }

    /// Goes on with what is pending.
    pub(crate) fn go_on<F: Fs>(&mut self, turn: &mut Turn<'_, F>) {
        let mut input = std::mem::take(&mut self.input);
        input.go_on(|bytes| self.decode(bytes, turn));
        self.input = input;
        self.limit_before_login(&mut turn.gate);
        self.settle(&mut turn.gate);
    }

    /// The peer will send no more: whole requests are answered, a part of one is dropped.
    pub(crate) fn end_of_input<F: Fs>(&mut self, gate: &mut Gate<'_, F>) {
        self.is_ended = true;
        self.tell_refusal(gate.now());
        self.settle(gate);
    }

    /// Nothing more is decoded; what is owed is still sent.
    pub(crate) fn finish(&mut self) {
        self.state = State::Closing;
        self.listing = None;
        self.input = Input::default();
    }

    /// Answers an append, now that the flush is over.
    pub(crate) fn decided<F: Fs>(&mut self, append: &Append, gate: &mut Gate<'_, F>) {
        let (asked, requests) = append.asked();
        gate.count_answers(asked, requests);
        if self.in_transaction
            && let Append::Run(run) = append
        {
            self.abort_if_lost(run, gate);
        }
        match append {
            Append::Run(run) => LineCodec::write_run(run, gate.verdict(run), &mut self.outbox),
            Append::Refused(error) | Append::Commit(Err(error)) => {
                LineCodec::write_error(error, &mut self.outbox);
            }
            Append::Commit(Ok(ticket)) => {
                let result = gate.commit_error(*ticket).map_or(Ok(ticket.answer), Err);
                LineCodec::write_commit(result, &mut self.outbox);
            }
            Append::ProducePart => {
                if let Protocol::Kafka(Some(client)) = &mut self.protocol
                    && let Some(produce) = &mut client.partial_produce
                {
                    produce.keep_flush_results(gate);
                }
            }
            Append::Produce(produce) => {
                if !produce.answer(gate, &mut self.outbox) {
                    self.finish();
                }
            }
            Append::Transaction(None) => {}
            Append::Transaction(Some(settlement)) => self
                .outbox
                .tail_mut()
                .extend_from_slice(settlement.response(gate)),
            Append::Offsets(commit) => commit.answer(gate, &mut self.outbox),
        }
        self.note_owed();
        self.undecided -= 1;
        if self.undecided > 0 {
            return;
        }
        self.undecided_records = 0;
        self.is_starved |= std::mem::take(&mut self.is_settling) && self.input.is_empty();
        match self.state {
            State::BeforeRequest => self.state = self.between_requests(),
            State::BeforeReply => {
                self.state = self.between_requests();
                self.reply_own();
            }
            State::Open | State::Parked | State::Tailing | State::Answering | State::Closing => {}
        }
        self.limit_before_login(gate);
        self.settle(gate);
    }

    /// Where it stands while no request waits.
    fn between_requests(&self) -> State {
        if self.codec.is_consuming() {
            State::Tailing
        } else {
            State::Open
        }
    }

    /// Answers the parked request, or ends the tail with this.
    pub(crate) fn answered<F: Fs>(&mut self, response: &Response, gate: &mut Gate<'_, F>) {
        gate.count_answers(Asked::by_line(response), 1);
        self.answer(response);
        self.is_starved |= self.input.is_empty();
        self.settle(gate);
    }

    /// Notes that the bytes owed so far end with records of that partition, to be committed once the peer's machine has received them.
    pub(crate) fn owe_receipt(&mut self, consume: ConsumeId, partition: u32, next_offset: i64) {
        self.receipts.push_back(Receipt {
            at: self.outbox.sent_total() + self.outbox.len(),
            consume,
            partition,
            next_offset,
        });
    }

    /// Whether any such records are still under way.
    pub(crate) fn has_receipts(&self) -> bool {
        !self.receipts.is_empty()
    }

    /// CONSUME and partition of the next such records that lie within the first `taken` bytes of the connection, and the offset behind them.
    pub(crate) fn next_receipt(&mut self, taken: u64) -> Option<(ConsumeId, u32, i64)> {
        let receipt = self.receipts.pop_front_if(|receipt| receipt.at <= taken)?;
        Some((receipt.consume, receipt.partition, receipt.next_offset))
    }

    /// Decodes and executes requests at the front of `bytes`; returns how many bytes are done with.
    fn decode<F: Fs>(&mut self, bytes: &[u8], turn: &mut Turn<'_, F>) -> usize {
        if !matches!(self.protocol, Protocol::Lines)
            && let Some(done) = self.decode_other(bytes, turn)
        {
            return done;
        }
        self.decode_lines(bytes, turn)
    }

    /// After an end of input, a session that has answered everything is closing; a CONSUME ends as by STOP.
    fn settle<F: Fs>(&mut self, gate: &mut Gate<'_, F>) {
        if self.is_ended && self.is_starved && self.undecided == 0 {
            if self.state == State::Tailing && self.codec.is_consuming() {
                gate.caller(&self.identity).stop();
                self.answer(&Response::Done);
            }
            if self.state == State::Open {
                self.state = State::Closing;
            }
        }
        if self.state == State::Closing {
            // Other consumers get its partitions at once, and other long reads their turn, not after it has read its backlog.
            if self.codec.is_consuming() || self.reading.take().is_some() {
                gate.caller(&self.identity).stop();
            }
            if self.is_of_lines() {
                gate.caller(&self.identity).release_on_close();
            }
            if !self.input.is_empty() {
                self.input = Input::default();
            }
        }
    }
}

#[cfg(test)]
#[expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]
mod tests;
