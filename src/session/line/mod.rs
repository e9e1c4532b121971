//! A session whose client speaks the text protocol.

mod auth;
mod lag;
pub(crate) mod news;
mod queue;
pub(super) mod stranger;
mod transactions;

use std::time::Duration;

use crate::api::{Asked, Consume, Payload, Request, RequestError, Response, TailFrom};
use crate::auth::quota::Direction;
use crate::broker::Outcome;
use crate::fs::Fs;
use crate::protocol::line::{LineCodec, LineRequest, Parsed, TxnRequest};
use crate::record::Records;
use crate::work;

use super::login::Reading;
use super::memory::WORK_PER_BYTE;
use super::{Session, State, Turn};

impl Session {
    /// Decodes and executes the requests at the front of `bytes`; returns how many bytes it consumed.
    pub(super) fn decode_lines<F: Fs>(&mut self, bytes: &[u8], turn: &mut Turn<'_, F>) -> usize {
        let mut done = 0;
        self.is_starved = false;
        // A continued listing lifts the memory limit, which only the next turn restores.
        let is_continued = self.listing.is_some();
        while self.decodes() {
            let pending = bytes.get(done..).unwrap_or_default();
            if pending.is_empty() {
                self.is_starved = true;
                break;
            }
            if done > 0 && (is_continued || turn.work.is_spent()) {
                break;
            }
            work::charge(work::ITEM * 4);
            match self.codec.parse(pending) {
                Parsed::Request {
                    request: LineRequest::Api(request),
                    ..
                } if self.must_wait(&request, turn) => break,
                Parsed::Request {
                    request: LineRequest::Api(Request::Append(target, payload)),
                    used,
                } => {
                    self.acquaintance.understood();
                    let following = pending.get(used..).unwrap_or_default();
                    let is_encoded = matches!(payload, Payload::Encoded { .. });
                    let used = used + self.append(target, payload, (pending, following), turn);
                    let mut caller = turn.gate.caller(&self.identity);
                    caller.charge(Direction::Produce, "", used as u64);
                    done += used;
                    if is_encoded {
                        turn.gate.take_unpacked_bytes();
                    }
                }
                Parsed::Request { request, used } => {
                    if self.undecided > 0 && !self.shares_flush(&request, turn) {
                        // It stays in the input, and is decoded again after the flush.
                        self.state = State::BeforeRequest;
                        break;
                    }
                    if !self.execute_within_budgets(&request, turn) {
                        break;
                    }
                    done += used;
                }
                Parsed::Skip { used } => done += used,
                Parsed::Reply { used } => {
                    let line = pending.get(..used).unwrap_or_default();
                    if !turn.gate.caller(&self.identity).lacks_tls()
                        || !auth::is_informational(line)
                    {
                        self.codec_reply(line, turn);
                    } else if self.undecided > 0 {
                        self.state = State::BeforeRequest;
                        break;
                    } else {
                        // Where TLS is missing, HELP and VERSION get the refusal of a STOP.
                        self.execute(&LineRequest::Stop, turn);
                    }
                    done += used;
                }
                Parsed::NeedMore => {
                    self.is_starved = true;
                    break;
                }
            }
        }
        done
    }

    /// Whether a request can be executed before the flush of the session's earlier ones. Pipelined commits and acknowledgements share a sync,
    /// but wait for earlier appends, which may be the results of their records.
    fn shares_flush<F: Fs>(&self, request: &LineRequest<'_>, turn: &Turn<'_, F>) -> bool {
        match request {
            LineRequest::Api(Request::Ack { .. }) => self.codec.is_consuming(),
            LineRequest::Api(Request::Commit { .. }) => {
                !self.in_transaction && self.follows_commit(turn)
            }
            LineRequest::Acknowledge(..) => self.follows_commit(turn),
            _ => false,
        }
    }

    /// Sends the reply that the codec has for a line, after the responses to earlier appends.
    fn codec_reply<F: Fs>(&mut self, line: &[u8], turn: &mut Turn<'_, F>) {
        turn.gate.count_answers(Asked::LineOther, 1);
        if self.codec.own_is_error() {
            turn.gate.add_errors(1);
            self.acquaintance
                .refused(auth::loggable(line, turn.gate.is_protected()));
            self.abort_for_bad_line(line, turn);
        } else {
            self.acquaintance.understood();
        }
        if self.undecided > 0 {
            self.state = State::BeforeReply;
        } else {
            self.reply_own();
        }
    }

    /// As [`Self::execute`]. Also returns false if a listing must wait for memory.
    fn execute_within_budgets<F: Fs>(
        &mut self,
        request: &LineRequest<'_>,
        turn: &mut Turn<'_, F>,
    ) -> bool {
        let start = self.outbox.tail_mut().len();
        let before = self.outbox.buffered();
        if self.listing.is_some() {
            // Its memory is counted already, and only finishing frees it.
            self.set_response_room(None);
        }
        let is_done = self.execute(request, turn);
        if self.listing.is_some() && self.defer_if_limited() {
            self.listing = None;
        }
        let is_listing = matches!(
            request,
            LineRequest::Groups { .. }
                | LineRequest::GroupLag(_)
                | LineRequest::Security("")
                | LineRequest::Txn(TxnRequest::List)
        ) || matches!(request, LineRequest::Queue(_, changes) if changes.is_empty());
        if is_listing {
            self.charge_output(before);
        }
        let is_listing = is_listing
            || matches!(request, LineRequest::Api(request) if is_broker_listing(request));
        is_done && !(is_listing && self.defer_if_too_large(start))
    }

    /// Executes a request. Its handler writes the `OK` response to the outbox, or parks the session. Returns false if the handler waits for the flush
    /// or a password check, or is unfinished, and needs the line again.
    fn execute<F: Fs>(&mut self, request: &LineRequest<'_>, turn: &mut Turn<'_, F>) -> bool {
        self.acquaintance.understood();
        if !self.codec.is_consuming() {
            self.reading = None;
        }
        let listing = self.listing.take();
        let admitted = match request {
            LineRequest::Api(_) => Ok(()),
            LineRequest::Auth { .. } | LineRequest::Scram { .. } => {
                turn.gate.caller(&self.identity).check_tls()
            }
            _ => turn.gate.caller(&self.identity).check_admitted(),
        };
        let start = self.outbox.tail_mut().len();
        let result = match *request {
            LineRequest::Api(ref request) => {
                self.ask(request, turn);
                return true;
            }
            // Even its errors are sent after the flush, in order.
            LineRequest::Acknowledge(ref receipts, ack) => {
                self.acknowledge(receipts, ack, turn);
                return true;
            }
            _ if admitted.is_err() => admitted,
            LineRequest::Take(_) if self.awaits_read_quota(&mut turn.gate) => return false,
            LineRequest::Take(ref request) => match self.take(request, &mut turn.gate) {
                Ok(()) => return true,
                error => error,
            },
            LineRequest::Queue(ref queue, ref changes) => {
                self.queue(queue, changes, &mut turn.gate)
            }
            LineRequest::Security(changes) => self.security(changes, turn),
            LineRequest::Stop => {
                self.write_line("OK");
                Ok(())
            }
            LineRequest::Groups { with_lag } => {
                self.list_groups(listing.unwrap_or_default(), with_lag, turn);
                Ok(())
            }
            LineRequest::GroupLag(ref group) => self.group_lag(group, turn),
            LineRequest::Txn(ref request) => self.transaction(request, turn),
            LineRequest::Auth { user, password } => self.auth(user, password, turn),
            LineRequest::Scram { mechanism, message } => self.scram(mechanism, message, turn),
        };
        let is_pending = self.state == State::BeforeRequest
            || self.listing.is_some()
            || matches!(request, LineRequest::Queue(..) | LineRequest::Groups { .. })
                && self.defer_if_too_large(start)
            || self.is_paused
                && matches!(
                    request,
                    LineRequest::Auth { .. } | LineRequest::Scram { .. }
                );
        turn.gate
            .count_answers(Asked::LineOther, u32::from(!is_pending));
        if let Err(error) = result {
            LineCodec::write_error(&error, &mut self.outbox);
        }
        self.note_owed();
        !is_pending
    }

    #[inline]
    fn must_wait<F: Fs>(&mut self, request: &Request<'_>, turn: &mut Turn<'_, F>) -> bool {
        self.awaits_quota(request, turn) || self.awaits_topic(request, turn)
    }

    /// Whether the request stays in the input until its turn under a quota.
    #[inline]
    fn awaits_quota<F: Fs>(&mut self, request: &Request<'_>, turn: &mut Turn<'_, F>) -> bool {
        match request {
            Request::Append(..) => self
                .quota_wait(Direction::Produce, "", &mut turn.gate)
                .is_some(),
            _ => reads_records(request) && self.awaits_read_quota(&mut turn.gate),
        }
    }

    /// Whether the request changes a topic whose files are still being created or removed, or needs segments that are not loaded yet.
    /// It stays in the input meanwhile.
    #[inline]
    fn awaits_topic<F: Fs>(&mut self, request: &Request<'_>, turn: &mut Turn<'_, F>) -> bool {
        let topic = match *request {
            Request::Append(target, ref payload) => {
                let mut caller = turn.gate.caller(&self.identity);
                if caller.is_topic_busy(target.topic) {
                    return true;
                }
                // Only once: if the creation fails, the append repeats it and gets the error.
                self.creates_topic = !self.creates_topic
                    && caller.create_for_append(target, payload, self.in_transaction);
                return self.creates_topic;
            }
            Request::Create { topic, .. }
            | Request::Alter { topic, .. }
            | Request::Delete(topic)
            | Request::Partitions(topic, _) => topic,
            _ => return !turn.gate.caller(&self.identity).preload(request, turn.work),
        };
        turn.gate.caller(&self.identity).is_topic_busy(topic)
    }

    fn ask<F: Fs>(&mut self, request: &Request<'_>, turn: &mut Turn<'_, F>) {
        if self.in_transaction && self.ask_in_transaction(request, turn) {
            return;
        }
        turn.gate
            .caller(&self.identity)
            .set_isolation(self.codec.isolation());
        let is_explain = matches!(request, Request::Explain(..));
        let start = if is_explain {
            turn.clock.now().mono
        } else {
            Duration::ZERO
        };
        let outcome = match turn.gate.caller(&self.identity).handle(request) {
            Ok(outcome) => outcome,
            Err(error) if matches!(request, Request::Ack { .. } | Request::Commit { .. }) => {
                return self.committing(Err(error), turn.undecided);
            }
            Err(error) => {
                turn.gate.count_answers(Asked::LineOther, 1);
                return self.fail(&error);
            }
        };
        if matches!(outcome, Outcome::Parked | Outcome::Streaming(_)) {
            self.reading = Reading::of(request);
        }
        match outcome {
            Outcome::Commit(commit) => self.committing(commit.map_err(Into::into), turn.undecided),
            Outcome::Reply(mut response) => {
                if let Response::Explained { explanation, .. } = &mut response {
                    explanation.took = turn.clock.now().mono.saturating_sub(start);
                }
                turn.gate.count_answers(Asked::by_line(&response), 1);
                let before = self.backlog();
                self.answer(&response);
                if reads_records(request) {
                    self.throttle_output(before, &mut turn.gate);
                }
            }
            Outcome::Parked => self.state = State::Parked,
            Outcome::Streaming(Response::Records {
                partition, records, ..
            }) => {
                self.add_read_part(partition, &records);
                self.state = State::Parked;
            }
            Outcome::Streaming(response) => {
                turn.gate.count_answers(Asked::LineOther, 1);
                self.answer(&response);
                if let Request::Tail(TailFrom::All(topic, _))
                | Request::Consume(Consume { topic, .. }) = request
                {
                    for partition in turn.gate.caller(&self.identity).offline_partitions(topic) {
                        self.write_line(&format!("# offline {partition}"));
                    }
                }
                self.state = State::Tailing;
            }
        }
    }

    pub(super) fn add_read_part(&mut self, partition: u32, records: &Records) {
        let parts = self.read_parts.get_or_insert_default();
        work::charge(parts.push(&self.codec, partition, records) * WORK_PER_BYTE);
    }

    pub(super) fn answer(&mut self, response: &Response) {
        if let Some(mut parts) = self.read_parts.take()
            && let Response::Records {
                partition,
                records,
                next_offset,
                high_watermark,
            } = response
        {
            work::charge(parts.push(&self.codec, *partition, records) * WORK_PER_BYTE);
            parts.finish(
                &self.codec,
                [*next_offset, *high_watermark],
                &mut self.outbox,
            );
            // It was admitted with its first part, and must not count as waiting for memory.
            self.set_response_room(None);
            return self.after_response();
        }
        let before = self.outbox.buffered();
        self.codec.encode(response, &mut self.outbox);
        self.charge_output(before);
        self.after_response();
    }

    /// Responds with an error, which also ends a TAIL or CONSUME.
    pub(super) fn fail(&mut self, error: &RequestError) {
        self.codec.encode_error(error, &mut self.outbox);
        self.after_response();
    }

    fn after_response(&mut self) {
        self.news = None;
        self.read_parts = None;
        self.note_owed();
        self.state = if self.codec.is_closing() {
            State::Closing
        } else {
            State::Open
        };
    }

    pub(super) fn reply_own(&mut self) {
        self.codec.encode_own(&mut self.outbox);
        self.note_owed();
        if self.codec.is_closing() {
            self.state = State::Closing;
        }
    }
}

fn reads_records(request: &Request<'_>) -> bool {
    matches!(
        request,
        Request::Read { .. } | Request::Fetch { .. } | Request::Explain(..)
    )
}

/// Whether a request changes nothing, and its response grows with the broker's contents. The broker itself holds back reads of records.
fn is_broker_listing(request: &Request<'_>) -> bool {
    matches!(
        request,
        Request::Topics
            | Request::Describe(_)
            | Request::Segments(_)
            | Request::Offsets(_)
            | Request::Committed { .. }
    )
}
