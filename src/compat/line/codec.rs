//! The released [`Codec`] of the line protocol. It knows only the verbs of release 0.2, because its enums cannot grow.
#![forbid(unsafe_code)]

use crate::api::{ApiError, CommitAnswer, Request, Response, Run, TailEvent, Verdict};
use crate::outbox::Outbox;
use crate::protocol::{Codec, Decoded};
use crate::record::PlainRecord;

use super::replies::Own;
use super::{LineCodec, LineRequest, Parsed, table, verbs};

/// The error for a line whose verb is newer than the released ones.
fn newer_verb(input: &[u8]) -> Option<ApiError> {
    let mut words = input.trim_ascii_start().split(u8::is_ascii_whitespace);
    let word = words.next().filter(|word| table::find(word).is_ok())?;
    verbs::find(word).err()
}

impl Codec for LineCodec {
    fn decode<'a>(&mut self, input: &'a [u8]) -> Decoded<'a> {
        let used = match self.parse(input) {
            Parsed::NeedMore => return Decoded::NeedMore,
            Parsed::Skip { used } => return Decoded::Skip { used },
            Parsed::Reply { used } => used,
            Parsed::Request { request, used } => match request {
                LineRequest::Api(request) => return Decoded::Request { request, used },
                LineRequest::Groups { with_lag: false } => {
                    let request = Request::Groups;
                    return Decoded::Request { request, used };
                }
                // A STOP. Every other one is a newer verb.
                _ => {
                    self.own = Own::Static("OK\n");
                    used
                }
            },
        };
        let is_refused_anyway = matches!(
            self.mode,
            super::Mode::Closing | super::Mode::Consume { .. }
        );
        if !is_refused_anyway && let Some(error) = input.get(..used).and_then(newer_verb) {
            self.own = Own::Error(error);
        }
        Decoded::Reply { used }
    }

    fn again<'a>(&self, before: &[u8], input: &'a [u8]) -> Option<(PlainRecord<'a>, usize)> {
        self.again(before, input)
    }

    fn own_is_error(&self) -> bool {
        self.own_is_error()
    }

    fn encode_own(&mut self, out: &mut Outbox) {
        self.encode_own(out);
    }

    fn encode_run(&mut self, run: &Run, verdict: &Verdict, out: &mut Outbox) {
        Self::write_run(run, verdict, out);
    }

    fn encode_refused(&mut self, error: &ApiError, out: &mut Outbox) {
        super::replies::write_error(error, out.tail_mut());
    }

    fn encode_commit(&mut self, result: Result<CommitAnswer, &ApiError>, out: &mut Outbox) {
        Self::write_commit(result, out);
    }

    fn encode(&mut self, response: &Response, out: &mut Outbox) {
        self.encode(response, out);
    }

    fn encode_tail(&self, event: &TailEvent, out: &mut Vec<u8>) {
        self.encode_tail(event, out);
    }

    fn tail_form(&self) -> Option<u8> {
        self.tail_form()
    }

    fn is_consuming(&self) -> bool {
        self.is_consuming()
    }

    fn encode_rejection(&mut self, error: &ApiError, out: &mut Outbox) {
        self.encode_rejection(error, out);
    }

    fn is_closing(&self) -> bool {
        self.is_closing()
    }
}
