//! From the requests of an HTTP client to their handlers.

#![forbid(unsafe_code)]

use std::task::Poll;

use crate::api::{self, Asked, OffsetSpec, RequestError};
use crate::auth::quota::Direction;
use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::http::{Call, Parsed, Refusal, Request, Target, parse};
use crate::session::Shared;
use crate::session::request::{Decoded, Event, Growth, Profile, Protocol};
use crate::work::{self, Budget};

use super::basic::authenticate;
use super::{Client, Context, Step, parameters};

pub(in crate::session) enum Incoming<'a> {
    /// With the result of its login.
    Request(Request<'a>, Result<(), RequestError>),
    /// Its password is being verified.
    AwaitsLogin,
    Refused(Refusal),
}

impl Protocol for Client {
    type Request<'a> = Incoming<'a>;
    type Call = Call;
    const NO_CALL: Call = Call::UNREADABLE;
    /// A search may take as long as a turn should.
    const ONE_PER_TURN: bool = true;

    fn decode<'a, F: Fs>(
        &mut self,
        input: &'a [u8],
        caller: &mut Caller<'_, F>,
        shared: &Shared,
    ) -> Option<Decoded<'a, Self>> {
        work::charge(work::CALL);
        let (mut call, mut profile) = (Self::NO_CALL, Profile::new(Asked::Http, Growth::Bounded));
        let (request, size) = match parse(input, &mut self.scanned) {
            Parsed::Part => return None,
            Parsed::Refused(refusal) => (Incoming::Refused(refusal), input.len()),
            Parsed::Whole(mut request, size) => {
                match authenticate((&mut request, input), &shared.http, caller) {
                    Poll::Pending => (Incoming::AwaitsLogin, size),
                    Poll::Ready(login) => {
                        call = request.call;
                        if login.is_ok() && reads_records(&request) {
                            profile = Profile::new(Asked::Http, Growth::Contents)
                                .with_quota(Direction::Consume);
                        }
                        (Incoming::Request(request, login), size)
                    }
                }
            }
        };
        Some(Decoded {
            request,
            size,
            call,
            profile,
        })
    }

    fn execute<F: Fs>(incoming: Incoming<'_>, context: &mut Context<'_, F>) -> Step<F> {
        match incoming {
            Incoming::Request(request, login) => {
                if login.is_ok()
                    && context.shared.http.has_page
                    && !preload(&request, &mut context.caller, context.work)
                {
                    return Step::Retry(Event::NextTurn);
                }
                super::serve(&request, login, context)
            }
            Incoming::AwaitsLogin => Step::Retry(Event::Unpause),
            Incoming::Refused(refusal) => {
                context.caller.count_error();
                Self::refuse(refusal, context.input, context.now, context.out);
                Step::Close
            }
        }
    }

    fn fail<F: Fs>(error: RequestError, context: &mut Context<'_, F>) -> Step<F> {
        context.respond(Err(error.into()))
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
