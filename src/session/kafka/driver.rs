//! A session whose client speaks Kafka's protocol.
//!
//! Requests are answered in their order, as Kafka does. Those that append or commit wait for the flush together; any other waits until
//! they are answered.

#![forbid(unsafe_code)]

use std::task::Poll;
use std::time::Duration;

use crate::api::{Asked, MemberAnswer};
use crate::auth::quota::{Direction, metered_id};
use crate::broker::Gate;
use crate::fs::Fs;
use crate::protocol::wire::messages::produce_fetch::FetchResponse;
use crate::protocol::wire::{APIS, Api, Header, Refusal, Request, decode, encode};
use crate::session::kafka::{self, Client, Context, Frame, Served};

use crate::session::protocol::Protocol;
use crate::session::{Append, Session, State, Turn, Undecided};

/// A longer request to change things waits while memory is short: with an error message for each, its response can be far longer.
const SMALL_REQUEST_BYTES: usize = 1024;

impl Client {
    /// The memory of a request that continues in the next turn.
    pub(in crate::session) fn unfinished_bytes(&self) -> usize {
        self.progress.as_ref().map_or(0, |progress| progress.bytes)
    }
}

impl Session {
    /// Decodes and executes the frames at the front of `bytes`; returns how many bytes are done with.
    pub(in crate::session) fn decode_frames<F: Fs>(
        &mut self,
        client: &mut Client,
        bytes: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> usize {
        let mut done = 0;
        self.is_starved = false;
        if client.progress.is_some() {
            // Only finishing frees its memory. The connection's next turn restores the limit.
            self.set_response_room(None);
        }
        while self.decodes() {
            let frame = match kafka::frame(bytes.get(done..).unwrap_or_default(), turn.kafka) {
                Frame::Whole(frame) => frame,
                Frame::Part => {
                    self.is_starved = true;
                    break;
                }
                Frame::Impossible(size) => {
                    client.refuse_size(size, turn.kafka);
                    self.finish();
                    break;
                }
            };
            if done > 0 && turn.work.is_spent() {
                break;
            }
            let before = self.outbox.buffered();
            let is_continued = client.progress.is_some();
            let is_consumed = if client.partial_produce.is_none()
                && client.progress.is_none()
                && client
                    .sasl
                    .intercepts(frame, &turn.gate.caller(&self.identity))
            {
                self.serve_sasl(client, frame, &mut turn.gate)
            } else {
                self.serve_frame(client, frame, turn)
            };
            self.charge_output(before);
            if !is_consumed {
                // It is decoded again in a later turn.
                if self.undecided > 0 {
                    self.state = State::BeforeRequest;
                }
                break;
            }
            let keeps_copy = matches!(
                client.waiting,
                Some(kafka::Waiting::Making(_) | kafka::Waiting::Share(_))
            );
            client.retained_bytes = if keeps_copy { frame.len() } else { 0 };
            done += size_of::<i32>() + frame.len();
            if is_continued {
                break;
            }
        }
        done
    }

    /// Continues the request that an earlier turn began, if any, without decoding it again. Returns false while it has items left.
    fn advance<F: Fs>(&mut self, client: &mut Client, turn: &mut Turn<'_, F>) -> bool {
        client.progress.as_mut().is_none_or(|progress| {
            let mut context = Context {
                caller: turn.gate.caller(&self.identity),
                shared: turn.kafka,
                work: turn.work,
                progress: None,
                call: progress.call,
                out: &mut self.outbox,
            };
            progress.advance(&mut context)
        })
    }

    /// Executes one request; returns false if it is unfinished, or must wait for a flush or for memory.
    fn serve_frame<F: Fs>(
        &mut self,
        client: &mut Client,
        frame: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> bool {
        if !self.advance(client, turn) {
            return false;
        }
        let mut names = Vec::new();
        let mut decoded = decode(frame);
        if let Ok((_, request)) = &mut decoded {
            super::topic_ids::resolve(request, &turn.gate.caller(&self.identity), &mut names);
        }
        if let Ok((header, request)) = &decoded
            && let Some(is_done) = self.serve_transactional(header.call, request, turn)
        {
            return is_done;
        }
        let deferred = match &decoded {
            Ok((header, Request::Produce(request))) => {
                let client_id = header.client_id.unwrap_or_default();
                if client.partial_produce.is_none()
                    && self
                        .quota_wait(Direction::Produce, client_id, &mut turn.gate)
                        .is_some()
                {
                    return false;
                }
                let caller = &mut turn.gate.caller(&self.identity);
                let mut produce = client.produce(header.call, request, caller, turn.work.renewed());
                if let Some(produce) = &mut produce {
                    let debt = caller.charge(Direction::Produce, client_id, frame.len() as u64);
                    produce.throttle_time_ms = throttle_time_ms(debt);
                }
                Some(produce.map_or(Append::ProducePart, Append::Produce))
            }
            Ok((header, Request::OffsetCommit(request))) => {
                let commit =
                    kafka::commit(header.call, request, &mut turn.gate.caller(&self.identity));
                Some(Append::Offsets(Box::new(commit)))
            }
            _ => None,
        };
        if let Some(append) = deferred {
            let is_complete = !matches!(append, Append::ProducePart);
            self.undecided += 1;
            self.undecided_records += 1;
            turn.undecided.push(Undecided {
                connection: self.id,
                append,
            });
            return is_complete;
        }
        if self.undecided > 0 {
            return false;
        }
        let may_grow = frame.len() > SMALL_REQUEST_BYTES
            && decoded
                .as_ref()
                .is_ok_and(|(header, _)| is_admin_change(header.key));
        if may_grow && client.progress.is_none() && self.defer_if_limited() {
            return false;
        }
        self.respond(client, &decoded, turn)
    }

    /// Serves a request that does not wait for the flush; returns false if it must wait for memory.
    fn respond<F: Fs>(
        &mut self,
        client: &mut Client,
        decoded: &Result<(Header<'_>, Request<'_>), Refusal<'_>>,
        turn: &mut Turn<'_, F>,
    ) -> bool {
        if let Ok((header, Request::ShareFetch(_))) = decoded {
            metered_id(header.client_id.unwrap_or_default()).clone_into(&mut client.fetcher_id);
            // It carries acknowledgements, so above the quota it waits rather than getting an empty response.
            if self
                .quota_wait(Direction::Consume, &client.fetcher_id, &mut turn.gate)
                .is_some()
            {
                return false;
            }
        }
        let served = match decoded {
            Ok((header, Request::Fetch(_)))
                if self.throttle_fetch(client, header, &mut turn.gate) =>
            {
                Served::Answered
            }
            Ok((header, request)) => {
                let with = (
                    turn.gate.caller(&self.identity),
                    &mut *turn.kafka,
                    turn.work,
                );
                let start = self.outbox.tail_mut().len();
                // The memory for a continued request is counted already.
                let may_repeat = client.progress.is_none() && is_listing(header.key);
                let served = client.serve(header, request, with, &mut self.outbox);
                if may_repeat && client.progress.is_some() && self.defer_if_limited() {
                    client.progress = None;
                }
                if served == Served::Unfinished || may_repeat && self.defer_if_too_large(start) {
                    return false;
                }
                served
            }
            Err(refusal) => {
                turn.gate.add_errors(1);
                client.refuse(refusal, turn.kafka, &mut self.outbox)
            }
        };
        if served == Served::Answered {
            let is_fetch = matches!(decoded, Ok((_, Request::Fetch(_) | Request::ShareFetch(_))));
            let asked = if is_fetch {
                Asked::KafkaRead
            } else {
                Asked::KafkaOther
            };
            turn.gate.count_answers(asked, 1);
        }
        self.served(&served);
        true
    }

    /// Returns false if the frame must be decoded again later.
    fn serve_sasl<F: Fs>(
        &mut self,
        client: &mut Client,
        frame: &[u8],
        gate: &mut Gate<'_, F>,
    ) -> bool {
        if self.undecided > 0 {
            return false;
        }
        let Poll::Ready(served) =
            client
                .sasl
                .serve(frame, &mut self.identity, gate, self.outbox.tail_mut())
        else {
            self.is_paused = true;
            return false;
        };
        gate.count_answers(Asked::KafkaOther, 1);
        self.served(&served);
        true
    }

    /// Gives a client above its quota an empty response, which also ends its fetch session. Returns whether it did.
    fn throttle_fetch<F: Fs>(
        &mut self,
        client: &mut Client,
        header: &Header<'_>,
        gate: &mut Gate<'_, F>,
    ) -> bool {
        metered_id(header.client_id.unwrap_or_default()).clone_into(&mut client.fetcher_id);
        let wait = self.quota_wait(Direction::Consume, &client.fetcher_id, gate);
        if let Some(wait) = wait {
            client.fetch_session = None;
            gate.caller(&self.identity).close_fetch_session();
            encode(
                &FetchResponse {
                    throttle_time_ms: throttle_time_ms(wait),
                    ..FetchResponse::default()
                },
                header.call,
                self.outbox.tail_mut(),
            );
        }
        wait.is_some()
    }

    fn served(&mut self, served: &Served) {
        self.note_owed();
        match served {
            Served::Answered | Served::Unfinished => self.state = State::Open,
            Served::Parked => self.state = State::Parked,
            Served::Close => self.finish(),
        }
    }

    /// Answers the parked request if it can be answered now; returns whether it was.
    pub(in crate::session) fn resume_kafka<F: Fs>(&mut self, gate: &mut Gate<'_, F>) -> bool {
        let Protocol::Kafka(Some(client)) = &mut self.protocol else {
            return false;
        };
        let asked = if client.is_fetching() {
            Asked::KafkaRead
        } else {
            Asked::KafkaOther
        };
        let served = client.resume(&mut gate.caller(&self.identity), &mut self.outbox);
        gate.count_answers(asked, u32::from(served != Served::Parked));
        self.served(&served);
        self.settle(gate);
        served != Served::Parked
    }

    /// Answers the parked join or sync.
    pub(crate) fn member_answer<F: Fs>(&mut self, answer: &MemberAnswer, gate: &mut Gate<'_, F>) {
        if let Protocol::Kafka(Some(client)) = &mut self.protocol {
            client.member_answer(answer, &mut self.outbox);
            gate.count_answers(Asked::KafkaOther, 1);
            self.served(&Served::Answered);
            self.settle(gate);
        }
    }
}

fn throttle_time_ms(wait: Duration) -> i32 {
    wait.as_nanos()
        .div_ceil(1_000_000)
        .try_into()
        .unwrap_or(i32::MAX)
}

/// Whether an API is safe to repeat, and its response grows with the broker's contents rather than with the request.
fn is_listing(key: i16) -> bool {
    Api::find(APIS, key).is_some_and(|api| match api.name {
        "Metadata" | "OffsetFetch" | "FindCoordinator" => true,
        "ListOffsets" => false,
        name => name.starts_with("List") || name.contains("Describe"),
    })
}

/// Whether an API changes any number of named things, and has a result for each.
fn is_admin_change(key: i16) -> bool {
    Api::find(APIS, key).is_some_and(|api| {
        ["Create", "Delete", "Alter", "Elect"]
            .iter()
            .any(|verb| api.name.contains(verb))
    })
}
