//! A session whose client speaks HTTP.
//!
//! One request is served in a turn, however many come at once: a search may take as long as a turn should. A long answer is made a piece at a time,
//! each once the peer has taken the one before.

#![forbid(unsafe_code)]

use std::task::Poll;

use crate::api::{self, Asked, OffsetSpec};
use crate::broker::{Caller, Gate};
use crate::fs::Fs;
use crate::protocol::http::{Parsed, Request, Target, parse};
use crate::session::http::basic::authenticate;
use crate::session::http::{Around, Client, Context, Served, parameters};

use crate::session::protocol::Protocol;
use crate::session::{Session, State, Turn};
use crate::work::Budget;

impl Session {
    /// Serves the request at the front of `bytes`, or goes on with the answer to the one before; returns how many bytes are done with.
    pub(in crate::session) fn decode_http<F: Fs>(
        &mut self,
        client: &mut Client,
        bytes: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> usize {
        if self.state == State::Answering {
            let served = client.go_on(&mut turn.gate.caller(&self.identity), &mut self.outbox);
            self.served_http(served, &mut turn.gate);
            return 0;
        }
        self.is_starved = false;
        if !self.decodes() {
            return 0;
        }
        match parse(bytes, &mut client.scanned) {
            Parsed::Part => {
                self.is_starved = true;
                0
            }
            Parsed::Whole(mut request, used) => {
                let Poll::Ready(login) = authenticate(
                    (&mut request, bytes),
                    turn.http,
                    &mut self.identity,
                    &mut turn.gate,
                ) else {
                    self.is_paused = true;
                    return 0;
                };
                let is_read = login.is_ok() && reads_records(&request);
                if is_read && self.awaits_read_quota(&mut turn.gate) {
                    client.scanned = 0;
                    return 0;
                }
                let mut context = Context {
                    caller: turn.gate.caller(&self.identity),
                    now: turn.now,
                };
                if login.is_ok()
                    && turn.http.has_page
                    && !preload(&request, &mut context.caller, turn.work)
                {
                    client.scanned = 0;
                    return 0;
                }
                let around = Around {
                    access: turn.http,
                    kafka: turn.kafka,
                    clock: turn.clock,
                };
                let before = self.outbox.len();
                let start = self.outbox.tail_mut().len();
                let served = client.serve(&request, login, &mut context, around, &mut self.outbox);
                if is_read && self.defer_if_too_large(start) {
                    client.scanned = 0;
                    return 0;
                }
                if is_read {
                    self.throttle_output(before, &mut turn.gate);
                }
                self.served_http(served, &mut turn.gate);
                used
            }
            Parsed::Refused(refusal) => {
                turn.gate.add_errors(1);
                Client::refuse(refusal, bytes, turn.now, &mut self.outbox);
                self.served_http(Served::Last, &mut turn.gate);
                bytes.len()
            }
        }
    }

    fn served_http<F: Fs>(&mut self, served: Served, gate: &mut Gate<'_, F>) {
        let is_over = matches!(served, Served::Answered | Served::Last);
        gate.count_answers(Asked::Http, u32::from(is_over));
        self.note_owed();
        match served {
            Served::Answered => self.state = State::Open,
            Served::Unfinished => self.state = State::Answering,
            Served::Parked => self.state = State::Parked,
            Served::Last => self.finish(),
        }
    }

    /// Answers the parked request, if there are records for it or its time is over; returns whether it did.
    pub(in crate::session) fn resume_http<F: Fs>(&mut self, gate: &mut Gate<'_, F>) -> bool {
        if self.needs_memory() && self.defer_if_limited() {
            return false;
        }
        let room = self.response_room();
        let Protocol::Http(Some(client)) = &mut self.protocol else {
            return false;
        };
        let mut context = Context {
            now: gate.now(),
            caller: gate.caller(&self.identity),
        };
        let Some(served) = client.resume(&mut context, room, &mut self.outbox) else {
            self.defer_if_limited();
            return false;
        };
        self.served_http(served, gate);
        self.settle(gate);
        served != Served::Parked
    }
}

/// Loads the segments that the request's lookups by time pass. Returns false if that continues in a later turn.
fn preload<F: Fs>(request: &Request<'_>, caller: &mut Caller<'_, F>, budget: Budget) -> bool {
    let Target { segments, query } = Target::parse(request.target);
    let path: Vec<&[u8]> = segments.iter().map(|segment| &**segment).collect();
    let parameter = |wanted: &str| {
        query
            .parameters()
            .find(|(name, _)| **name == *wanted.as_bytes())
            .map(|(_, value)| value)
    };
    let (topic, number) = match *path {
        [b"api", b"topics", topic, b"records"] => (topic, parameter("partition")),
        [b"api", b"topics", topic, b"partitions", number, b"lookup"] => {
            (topic, Some(number.into()))
        }
        _ => return true,
    };
    let partition = number.and_then(|number| std::str::from_utf8(&number).ok()?.parse().ok());
    let target = api::Target { topic, partition };
    ["from", "to", "offset"]
        .into_iter()
        .filter_map(parameter)
        .all(|value| match parameters::offset(&value) {
            Ok(OffsetSpec::Time(time)) => caller.preload(&api::Request::At(target, time), budget),
            _ => true,
        })
}

/// Whether the response has records, so that it may be large and counts against a quota. All others are short, or are sent in chunks.
fn reads_records(request: &Request<'_>) -> bool {
    let target = Target::parse(request.target);
    target
        .segments
        .iter()
        .skip(3)
        .any(|segment| matches!(&**segment, b"records" | b"lookup"))
}
