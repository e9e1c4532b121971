//! HTTP on the broker's port: the page, its API, and what monitors ask.
//!
//! The codec ([`crate::protocol::http`]) knows no paths, and the broker knows no JSON: here a path becomes a request to the broker, and the answer an
//! object. A file for each subject; each function answers one path. Nothing is written here: only GET and HEAD come this far.
//!
//! The loop is never held: a search covers a bounded stretch, a long list is made in [`pieces`], and a request that waits for records is one of the
//! broker's readers that wait.

#![forbid(unsafe_code)]

mod access;
mod answer;
mod basic;
mod budget;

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
mod requests;
mod topic;
mod topics;
mod transactions;

use std::net::SocketAddr;
use std::rc::Rc;

use crate::api::{Now, Request as Ask, RequestError, Response};
use crate::auth::{Operation, Resource};
use crate::broker::Caller;

use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::http::{Call, Framing, Head, Query, Refusal, Request, Status, Target};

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

/// An HTTP client's connection.
#[derive(Debug)]
pub(super) struct Client {
    /// The address that it connected to; `None` for a Unix socket.
    local: Option<Box<SocketAddr>>,
    tls: Option<Rc<TlsInfo>>,
    /// How far was looked for the end of the head in front of the input.
    scanned: usize,
}

impl<F: Fs> Context<'_, F> {
    /// Asks the broker what it answers at once.
    fn ask(&mut self, request: &Ask<'_>) -> Result<Response, RequestError> {
        self.caller.execute(request)
    }

    fn respond(&mut self, answered: Answered) -> Step<F> {
        let (call, now, out) = (self.call, self.now, &mut *self.out);
        match answered {
            Ok(Answer::Json(body)) => write(call, JSON, &body, now, out),
            Ok(Answer::Unavailable(body)) => {
                let head = Head::new(Status::UNAVAILABLE, JSON);
                write_whole(call, head, &body, now, out);
            }
            Ok(Answer::File(file)) => write(call, file.content_type, file.bytes, now, out),
            Ok(Answer::Download(bytes, name)) => {
                let head = Head {
                    file_name: Some(&name),
                    ..Head::new(Status::OK, "application/octet-stream")
                };
                write_whole(call, head, &bytes, now, out);
            }
            Ok(Answer::Records(mut asked)) => {
                return match asked.answer(self).transpose() {
                    Some(body) => self.respond(body.map(Answer::Json)),
                    None => match asked.wait(self) {
                        Ok(()) => Step::Continue(asked, Event::Wakeup),
                        Err(fault) => self.respond(Err(fault)),
                    },
                };
            }
            Ok(Answer::Pieces(pieces)) => {
                let head = Head::new(Status::OK, pieces.content_type());
                call.write_head(&head, now.wall_ms, out.tail_mut());
                if !call.is_head {
                    return Box::new(pieces).poll(self);
                }
            }
            Err(fault) => write_fault(call, &fault, now, out),
        }
        self.done()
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
        let out = context.out.tail_mut();
        if !context
            .call
            .piece(out, |out| self.write(&mut context.caller, out))
        {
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
        }
    }

    /// Refuses what is no request that is served. The connection ends with that.
    pub(super) fn refuse(refusal: Refusal, request: &[u8], now: Now, out: &mut Outbox) {
        let call = Call {
            is_head: request.trim_ascii_start().starts_with(b"HEAD "),
            ..Call::UNREADABLE
        };
        write_fault(call, &refusal.into(), now, out);
    }
}

fn serve<F: Fs>(
    request: &Request<'_>,
    login: Result<(), RequestError>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let allowed = match (request.host, &context.client.local) {
        // No browser gets to a Unix socket, and no web page leaves the host out.
        (None, _) | (_, None) => Ok(()),
        (Some(host), Some(_)) => context
            .shared
            .http
            .check(host, context.client.tls.as_deref()),
    };
    let answered = allowed
        .map_err(Fault::from)
        .and(login.map_err(Fault::from))
        .and_then(|()| answer(&Target::parse(request.target), context));
    context.respond(answered)
}

/// The answer to a path.
fn answer<F: Fs>(target: &Target<'_>, context: &mut Context<'_, F>) -> Answered {
    let segments: Vec<&[u8]> = target.segments.iter().map(|segment| &**segment).collect();
    let found = match segments.as_slice() {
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
        [b"api", path @ ..] => return api(path, target.query, context),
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

/// Owes a good answer.
fn write(call: Call, content_type: &str, body: &[u8], now: Now, out: &mut Outbox) {
    write_whole(call, Head::new(Status::OK, content_type), body, now, out);
}

fn write_fault(call: Call, fault: &Fault, now: Now, out: &mut Outbox) {
    let head = Head::new(fault.status, JSON);
    write_whole(call, head, &fault.to_json(), now, out);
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
