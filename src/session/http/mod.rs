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
mod driver;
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
mod topic;
mod topics;
mod transactions;

use std::net::SocketAddr;
use std::rc::Rc;

use crate::api::{Now, Request as Ask, RequestError, Response};
use crate::auth::{Operation, Resource};
use crate::broker::Caller;
use crate::clock::Clock;
use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::http::{Call, Framing, Head, Query, Refusal, Request, Status, Target};

use super::kafka;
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

/// What became of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Served {
    /// It is answered.
    Answered,
    /// It is answered, and the connection ends with that.
    Last,
    /// More of the answer follows with [`Client::go_on`], once the peer has taken this.
    Unfinished,
    /// The answer comes with [`Client::resume`], once the broker names the connection.
    Parked,
}

/// An HTTP client's connection.
#[derive(Debug)]
pub(super) struct Client {
    /// The address that it connected to; `None` for a Unix socket.
    local: Option<Box<SocketAddr>>,
    tls: Option<Rc<TlsInfo>>,
    /// How far was looked for the end of the head in front of the input.
    pub(super) scanned: usize,
    /// An answer of which more is to come.
    unfinished: Option<(Call, Box<Pieces>)>,
    /// A request that waits for records.
    waiting: Option<(Call, Box<Asked>)>,
}

/// What every request may use.
pub(super) struct Context<'a, F: Fs> {
    pub(super) caller: Caller<'a, F>,
    pub(super) now: Now,
}

/// What the loop has beside the broker.
#[derive(Clone, Copy)]
pub(super) struct Around<'a> {
    pub(super) access: &'a Access,
    pub(super) kafka: &'a kafka::Shared,
    pub(super) clock: &'a dyn Clock,
}

impl<F: Fs> Context<'_, F> {
    /// Asks the broker what it answers at once.
    fn ask(&mut self, request: &Ask<'_>) -> Result<Response, RequestError> {
        self.caller.execute(request)
    }
}

impl Client {
    pub(super) fn new(local: Option<Box<SocketAddr>>, tls: Option<Rc<TlsInfo>>) -> Self {
        Self {
            local,
            tls,
            scanned: 0,
            unfinished: None,
            waiting: None,
        }
    }

    /// Answers a request.
    pub(super) fn serve<F: Fs>(
        &mut self,
        request: &Request<'_>,
        login: Result<(), RequestError>,
        context: &mut Context<'_, F>,
        around: Around<'_>,
        out: &mut Outbox,
    ) -> Served {
        let answered = match (request.host, &self.local) {
            // No browser gets to a Unix socket, and no web page leaves the host out.
            (None, _) | (_, None) => Ok(()),
            (Some(host), Some(_)) => around.access.check(host, self.tls.as_deref()),
        };
        let answered = match answered {
            Ok(()) => login
                .map_err(Fault::from)
                .and_then(|()| self.answer(&Target::parse(request.target), context, around)),
            Err(refusal) => Err(refusal.into()),
        };
        self.give(request.call, answered, context, out)
    }

    /// Refuses what is no request that is served. The connection ends with that.
    pub(super) fn refuse(refusal: Refusal, request: &[u8], now: Now, out: &mut Outbox) {
        let call = Call {
            is_head: request.trim_ascii_start().starts_with(b"HEAD "),
            ..Call::UNREADABLE
        };
        write_fault(call, &refusal.into(), now, out);
    }

    /// Goes on with an answer in pieces.
    pub(super) fn go_on<F: Fs>(&mut self, caller: &mut Caller<'_, F>, out: &mut Outbox) -> Served {
        let Some((call, pieces)) = &mut self.unfinished else {
            return Served::Answered;
        };
        let call = *call;
        let out = out.tail_mut();
        if !call.piece(out, |out| pieces.write(caller, out)) {
            return Served::Unfinished;
        }
        call.end_pieces(out);
        self.unfinished = None;
        served(call)
    }

    /// Answers the request that waits for records, if some came or its time is over.
    /// `None` if the response exceeds `room`: the request then keeps waiting.
    pub(super) fn resume<F: Fs>(
        &mut self,
        context: &mut Context<'_, F>,
        room: Option<u64>,
        out: &mut Outbox,
    ) -> Option<Served> {
        let Some((call, mut asked)) = self.waiting.take() else {
            return Some(Served::Parked);
        };
        let unanswered = room.map(|_| asked.clone());
        let allowed = context
            .caller
            .check(Operation::Read, Resource::Topic(&asked.topic));
        match allowed
            .map_err(Fault::from)
            .and_then(|()| asked.answer(context))
        {
            Ok(None) => {
                self.waiting = Some((call, asked));
                return Some(Served::Parked);
            }
            Ok(Some(body)) if room.is_some_and(|room| body.len() as u64 > room) => {
                self.waiting = unanswered.map(|asked| (call, asked));
                return None;
            }
            Ok(Some(body)) => write(call, JSON, &body, context.now, out),
            Err(fault) => write_fault(call, &fault, context.now, out),
        }
        context.caller.stop();
        Some(served(call))
    }

    fn give<F: Fs>(
        &mut self,
        call: Call,
        answered: Answered,
        context: &mut Context<'_, F>,
        out: &mut Outbox,
    ) -> Served {
        let now = context.now;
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
            Ok(Answer::Records(asked)) => return self.look(call, asked, context, out),
            Ok(Answer::Pieces(pieces)) => {
                let head = Head::new(Status::OK, pieces.content_type());
                call.write_head(&head, now.wall_ms, out.tail_mut());
                if !call.is_head {
                    self.unfinished = Some((call, Box::new(pieces)));
                    return self.go_on(&mut context.caller, out);
                }
            }
            Err(fault) => write_fault(call, &fault, now, out),
        }
        served(call)
    }

    /// Answers with records, or waits for some.
    fn look<F: Fs>(
        &mut self,
        call: Call,
        mut asked: Box<Asked>,
        context: &mut Context<'_, F>,
        out: &mut Outbox,
    ) -> Served {
        let answered = match asked.answer(context) {
            Ok(Some(body)) => Ok(body),
            Ok(None) => match asked.wait(context) {
                Ok(()) => {
                    self.waiting = Some((call, asked));
                    return Served::Parked;
                }
                Err(fault) => Err(fault),
            },
            Err(fault) => Err(fault),
        };
        self.give(call, answered.map(Answer::Json), context, out)
    }

    /// The answer to a path.
    fn answer<F: Fs>(
        &self,
        target: &Target<'_>,
        context: &mut Context<'_, F>,
        around: Around<'_>,
    ) -> Answered {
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
            [b"" | b"page" | b"api", ..] if !around.access.has_page => {
                return Err(Fault::no_path(
                    "the page and its API are off: this broker was started with --page off",
                ));
            }
            [b""] => files::index(),
            [b"page", name] => files::find(name),
            [b"api", path @ ..] => return self.api(path, target.query, context, around),
            _ => None,
        };
        found.map(Answer::File).ok_or_else(|| {
            Fault::no_path("not found; / is the page, /api/topics lists the topics, /health and /metrics are for monitors")
        })
    }

    /// The answer to a path below `/api/`.
    fn api<F: Fs>(
        &self,
        path: &[&[u8]],
        query: Query<'_>,
        context: &mut Context<'_, F>,
        around: Around<'_>,
    ) -> Answered {
        context.caller.set_isolation(parameters::isolation(query)?);
        let pieces = match *path {
            [b"transactions"] => {
                return transactions::list(query, &context.caller).map(Answer::Json);
            }
            [b"broker"] => {
                let advertised = around
                    .kafka
                    .address_for(self.local.as_deref(), self.tls.as_deref());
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
                        let found = partition::lookup(target, query, around.clock, context);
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
}

fn no_path() -> Fault {
    Fault::no_path(
        "the API has no such path; /api/broker, /api/topics and /api/groups are its entry points",
    )
}

fn served(call: Call) -> Served {
    if call.closes {
        Served::Last
    } else {
        Served::Answered
    }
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
