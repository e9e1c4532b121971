//! HTTP on the broker's port: the page, its API, and what monitors ask.
//!
//! The codec ([`crate::protocol::http`]) knows no paths, and the broker knows no JSON: here a path becomes a request to the broker, and the answer an
//! object. A file for each subject; each function answers one path. Changes are in [`writes`].
//!
//! The loop is never held: a search covers a bounded stretch, a long list is made in [`pieces`], and a request that waits for records is one of the
//! broker's readers that wait.

#![forbid(unsafe_code)]

mod access;
mod admin;
mod answer;
mod basic;

mod fault;
mod files;
mod groups;
mod metrics;
mod overview;
mod parameters;
mod partition;
mod pieces;
mod record;
mod records;
#[cfg(feature = "schemas")]
pub(super) mod registry;
mod requests;
mod topic;
mod topics;
mod transactions;
mod writes;

use std::net::SocketAddr;
use std::ops::ControlFlow::{self, Break, Continue};
use std::rc::Rc;

use crate::api::{Now, Request as Ask, RequestError, Response};
use crate::auth::{Operation, Resource};
use crate::broker::Caller;

use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::http::{BodyReader, Call, Framing, Head, Method, Query, Refusal, Status};

use super::request::{self, Event, Pending};
use super::tls_info::TlsInfo;
pub(crate) use access::Access;
pub use access::HttpSettings;
use answer::{Answer, Answered, JSON};
use fault::Fault;
use groups::{GroupList, GroupPage};
use metrics::Scrape;
use partition::PartitionPage;
use pieces::Pieces;
use records::Asked;
use topic::TopicPage;

type Context<'a, F> = request::Context<'a, F, Client>;
type Step<F> = request::Step<F, Client>;

/// The result of a request that takes several steps, or the event before its next one.
type Progress<T> = Result<ControlFlow<T, Event>, Fault>;

/// A whole request that has passed the checks of its head.
#[derive(Debug, Clone, Copy)]
struct Input<'a> {
    method: Method,
    /// The percent-decoded segments.
    path: &'a [&'a [u8]],
    query: Query<'a>,
    body: &'a [u8],
}

/// An HTTP client's connection.
#[derive(Debug)]
pub(super) struct Client {
    /// The address that it connected to; `None` for a Unix socket.
    local: Option<Box<SocketAddr>>,
    tls: Option<Rc<TlsInfo>>,
    /// How far was looked for the end of the head in front of the input.
    scanned: usize,
    /// Of the request whose body is arriving.
    body: Option<BodyReader>,
    /// The media type and body of an error of the current request.
    error_format: fn(&Fault) -> (&'static str, Vec<u8>),
    /// Whether the request at the front of the input has started the creation of its topic.
    creates_topic: bool,
}

impl<F: Fs> Context<'_, F> {
    /// Asks the broker what it answers at once.
    fn ask(&mut self, request: &Ask<'_>) -> Result<Response, RequestError> {
        self.caller.execute(request)
    }

    fn respond(&mut self, answered: Answered) -> Step<F> {
        match answered {
            Ok(Answer::Json(body)) => self.send(Status::OK, JSON, &body),
            Ok(Answer::Unavailable(body)) => self.send(Status::UNAVAILABLE, JSON, &body),
            Ok(Answer::File(file)) => self.send(Status::OK, file.content_type, file.bytes),
            Ok(Answer::Download(bytes, name)) => {
                let head = Head {
                    file_name: Some(&name),
                    ..Head::new(Status::OK, "application/octet-stream")
                };
                write_whole(self.call, head, &bytes, self.now, self.out);
                self.done()
            }
            Ok(Answer::Records(mut asked)) => match asked.answer(self).transpose() {
                Some(body) => self.respond(body.map(Answer::Json)),
                None => match asked.wait(self) {
                    Ok(()) => Step::Continue(asked, Event::Wakeup),
                    Err(fault) => self.respond(Err(fault)),
                },
            },
            Ok(Answer::Pieces(pieces)) => {
                let head = Head::new(Status::OK, pieces.content_type());
                let out = self.out.tail_mut();
                self.call.write_head(&head, self.now.wall_ms, out);
                if self.call.is_head {
                    return self.done();
                }
                Box::new(pieces).poll(self)
            }
            Err(fault) => {
                let (content_type, body) = (self.client.error_format)(&fault);
                self.send(fault.status, content_type, &body)
            }
        }
    }

    fn send(&mut self, status: Status, content_type: &str, body: &[u8]) -> Step<F> {
        let head = Head::new(status, content_type);
        write_whole(self.call, head, body, self.now, self.out);
        self.done()
    }

    /// Calls `advance` now and after each event that it names, with a new work budget, until it returns the JSON of the response.
    fn in_steps(
        &mut self,
        mut advance: impl FnMut(&mut Context<'_, F>) -> Progress<Vec<u8>> + 'static,
    ) -> Step<F> {
        self.work = self.work.renewed();
        match advance(self) {
            Ok(Continue(event)) => Step::after(event, |context| context.in_steps(advance)),
            Ok(Break(body)) => self.send(Status::OK, JSON, &body),
            Err(fault) => self.respond(Err(fault)),
        }
    }

    fn done(&self) -> Step<F> {
        if self.call.closes {
            Step::Close
        } else {
            Step::Done
        }
    }
}

/// A long response is built a piece at a time, each once the peer has read the one before.
impl<F: Fs> Pending<F, Client> for Pieces {
    fn poll(mut self: Box<Self>, context: &mut Context<'_, F>) -> Step<F> {
        let (mut piece, out) = (Vec::new(), context.out.tail_mut());
        let is_last = self.write(&mut context.caller, context.work.renewed(), &mut piece);
        context.call.piece(out, |out| out.extend_from_slice(&piece));
        if !is_last {
            return Step::Continue(self, Event::OutputDrained);
        }
        context.call.end_pieces(out);
        context.done()
    }
}

/// A request that waits for records.
impl<F: Fs> Pending<F, Client> for Asked {
    fn poll(mut self: Box<Self>, context: &mut Context<'_, F>) -> Step<F> {
        let unanswered = self.clone();
        match self.answer(context).transpose() {
            None => Step::Continue(self, Event::Wakeup),
            Some(Ok(body)) if !context.caller.has_memory_for(body.len() as u64) => {
                Step::Continue(unanswered, Event::Wakeup)
            }
            Some(body) => {
                context.caller.stop();
                context.respond(body.map(Answer::Json))
            }
        }
    }

    fn reauthorize(&self, caller: &mut Caller<'_, F>) -> Result<(), RequestError> {
        caller.check(Operation::Read, Resource::Topic(&self.topic))
    }
}

impl Client {
    pub(super) fn new(local: Option<Box<SocketAddr>>, tls: Option<Rc<TlsInfo>>) -> Self {
        Self {
            local,
            tls,
            scanned: 0,
            body: None,
            error_format: Fault::to_body,
            creates_topic: false,
        }
    }

    /// Refuses what is no request that is served. The connection ends with that.
    pub(super) fn refuse(refusal: Refusal, request: &[u8], now: Now, out: &mut Outbox) {
        let call = Call {
            is_head: request.trim_ascii_start().starts_with(b"HEAD "),
            ..Call::UNREADABLE
        };
        let fault = Fault::from(refusal);
        let (content_type, body) = fault.to_body();
        write_whole(call, Head::new(fault.status, content_type), &body, now, out);
    }
}

/// Starts the handler of a request.
fn route<F: Fs>(input: &Input<'_>, context: &mut Context<'_, F>) -> Step<F> {
    let has_page = context.shared.http.has_page;
    let answered = match input.path {
        [b"api", path @ ..] if has_page && input.method != Method::Get => {
            match writes::serve(path, input, context) {
                Ok(step) => return step,
                Err(fault) => Err(fault),
            }
        }
        #[cfg(feature = "schemas")]
        path if registry::owns(path) => return registry::serve(input, context),
        [b"api", b"clients"] if has_page => return admin::clients(context),
        _ => answer(input, context),
    };
    context.respond(answered)
}

/// The answer to a path.
fn answer<F: Fs>(input: &Input<'_>, context: &mut Context<'_, F>) -> Answered {
    let found = match input.path {
        [b"health"] => return Ok(overview::health(context)),
        [b"metrics"] => {
            context
                .caller
                .check(Operation::Describe, Resource::Cluster)?;
            let scrape = Scrape::new(context);
            return Ok(Answer::Pieces(Pieces::Metrics(scrape)));
        }
        [b"" | b"page" | b"api", ..] if !context.shared.http.has_page => {
            return Err(Fault::no_path(
                "the page and its API are off: this broker was started with --page off",
            ));
        }
        [b""] => files::index(),
        [b"page", name] => files::find(name),
        [b"api", path @ ..] => return api(path, input.query, context),
        _ => None,
    };
    found.map(Answer::File).ok_or_else(|| {
            Fault::no_path("not found; / is the page, /api/topics lists the topics, /health and /metrics are for monitors")
        })
}

/// The answer to a path below `/api/`.
fn api<F: Fs>(path: &[&[u8]], query: Query<'_>, context: &mut Context<'_, F>) -> Answered {
    context.caller.set_isolation(parameters::isolation(query)?);
    let pieces = match *path {
        [b"transactions"] => {
            return transactions::list(query, &context.caller).map(Answer::Json);
        }
        [b"security"] => return admin::security(&context.caller).map(Answer::Json),
        [b"groups", queue, b"configs"] => {
            return admin::queue_configs(queue, &mut context.caller).map(Answer::Json);
        }
        [b"broker"] => {
            let advertised = context.shared.kafka.address_for(
                context.client.local.as_deref(),
                context.client.tls.as_deref(),
            );
            return overview::broker(&advertised.to_string(), query, context);
        }
        [b"topics"] => Pieces::Topics(topics::list(query)?),
        [b"topics", topic] => Pieces::Topic(TopicPage::new(topic, query, context)?),
        [b"topics", topic, b"records"] => {
            context
                .caller
                .check(Operation::Read, Resource::Topic(topic))?;
            let asked = Asked::parse(topic, query, context)?;
            return Ok(Answer::Records(Box::new(asked)));
        }
        [b"topics", topic, b"partitions", number, ref rest @ ..] => {
            let target = partition::target(topic, number)?;
            if !rest.is_empty() {
                context
                    .caller
                    .check(Operation::Read, Resource::Topic(topic))?;
            }
            match *rest {
                [] => Pieces::Partition(PartitionPage::new(target, query, &context.caller)?),
                [b"index"] => {
                    return partition::index(target, query, context).map(Answer::Json);
                }
                [b"lookup"] => {
                    let found = partition::lookup(target, query, context.clock, context);
                    return found.map(Answer::Json);
                }
                [b"records", offset, field @ (b"key" | b"value" | b"headers")] => {
                    let (bytes, name) = partition::download(target, (offset, field), context)?;
                    return Ok(Answer::Download(bytes, name));
                }
                _ => return Err(no_path()),
            }
        }
        // Browsers remove the names `.` and `..` from a path, even if they are percent-encoded.
        [b"groups"] => match parameters::named(query, ["name"])? {
            [None] => Pieces::Groups(GroupList::default()),
            [Some(group)] => Pieces::Group(GroupPage::new(&group, &context.caller)?),
        },
        [b"groups", group] => {
            let [] = parameters::named(query, [])?;
            Pieces::Group(GroupPage::new(group, &context.caller)?)
        }
        _ => return Err(no_path()),
    };
    Ok(Answer::Pieces(pieces))
}

fn no_path() -> Fault {
    Fault::no_path(
        "the API has no such path; /api/broker, /api/topics and /api/groups are its entry points",
    )
}

/// Owes an answer whose length is known.
fn write_whole(call: Call, head: Head<'_>, body: &[u8], now: Now, out: &mut Outbox) {
    let head = Head {
        framing: Framing::Length(body.len() as u64),
        ..head
    };
    let out = out.tail_mut();
    call.write_head(&head, now.wall_ms, out);
    if !call.is_head {
        out.extend_from_slice(body);
    }
}
