//! What the text protocol has beyond the public [`Codec`](crate::protocol::Codec), whose enums cannot grow.

mod auth;
pub(crate) mod lag;
pub(crate) mod queue;
pub(crate) mod transactions;

use crate::api::share::{Ack, Receipt};
use crate::api::{ApiError, ErrorCode, RequestError};
use crate::outbox::Outbox;
use crate::record::Isolation;

use super::LineCodec;
use super::lexer::{Args, next_field};
use super::replies::{self, Own};
use super::verbs::{self, Kind, Shape, Verb};

/// A request that the session executes itself, through its `Caller`.
pub(crate) enum SessionRequest<'a> {
    Security(&'a str),
    /// A STOP while nothing runs.
    Stop,
    /// LAG or GROUPS.
    Groups {
        with_lag: bool,
    },
    /// LAG with a group.
    GroupLag(std::borrow::Cow<'a, [u8]>),
    Take(queue::TakeRequest<'a>),
    /// ACCEPT, RELEASE, REJECT or RENEW.
    Acknowledge(Vec<Receipt>, Ack<'a>),
    /// A queue and the changes to its configs.
    Queue(String, Vec<(&'a str, &'a str)>),
    Txn(transactions::TxnRequest),
    Auth {
        user: &'a [u8],
        password: &'a [u8],
    },
}

/// A verb that parses to a [`SessionRequest`].
#[derive(Debug)]
struct SessionVerb {
    verb: Verb,
    parse: fn(Args<'_>) -> Result<SessionRequest<'_>, ApiError>,
}

/// In the order of HELP.
const SESSION_VERBS: &[SessionVerb] = &[
    lag::LAG,
    queue::TAKE,
    queue::ACCEPT,
    queue::RELEASE,
    queue::REJECT,
    queue::RENEW,
    queue::QUEUE,
    transactions::TXN,
    auth::AUTH,
    auth::SECURITY,
];

/// Defaults for [`SessionVerb::verb`]. Its `kind` is never read: [`verbs::find`] does not return session verbs.
const DEFAULTS: Verb = Verb {
    kind: Kind::Ping,
    name: "",
    usage: "",
    reply: "OK",
    shape: Shape::Line,
    options: &[],
    about: &[],
};

fn find(word: &[u8]) -> Option<&'static SessionVerb> {
    SESSION_VERBS
        .iter()
        .find(|entry| entry.verb.name.as_bytes().eq_ignore_ascii_case(word))
}

/// Every verb that the broker serves.
pub(crate) fn all_verbs() -> impl Iterator<Item = &'static Verb> {
    verbs::VERBS
        .iter()
        .chain(SESSION_VERBS.iter().map(|entry| &entry.verb))
}

/// The description of any verb, whatever its case.
pub(crate) fn find_verb(word: &[u8]) -> Result<&'static Verb, ApiError> {
    find(word).map_or_else(|| verbs::find(word), |entry| Ok(&entry.verb))
}

impl LineCodec {
    /// `isolation=` of the last request, or of the running CONSUME.
    pub(crate) fn isolation(&self) -> Isolation {
        self.remember.isolation
    }

    /// The size of the request at the front of the input, if its line has announced a payload.
    pub(crate) fn declared_bytes(&self) -> Option<usize> {
        (self.needed > self.scanned + 1).then_some(self.needed)
    }

    /// After a `Decoded::Reply` for `line`: the request, if its verb is a session verb. Otherwise, and for wrong arguments, the codec's own reply
    /// stands. Decoding the line again gives the same request.
    pub(crate) fn session_request<'a>(&mut self, line: &'a [u8]) -> Option<SessionRequest<'a>> {
        if matches!(self.own, Own::Static(_)) && line.trim_ascii().eq_ignore_ascii_case(b"STOP") {
            self.own = Own::Nothing;
            return Some(SessionRequest::Stop);
        }
        if matches!(self.own, Own::Error(_)) && auth::has_wrong_separator(line) {
            self.own = Own::Error(auth::usage_error());
        }
        if !matches!(&self.own, Own::Error(error) if error.code == ErrorCode::UnknownVerb) {
            return None;
        }
        let line = line.strip_suffix(b"\n")?;
        let mut rest = line.strip_suffix(b"\r").unwrap_or(line);
        let entry = find(next_field(&mut rest)?)?;
        self.own = Own::Nothing;
        (entry.parse)(Args::new(&entry.verb, rest))
            .map_err(|error| self.own = Own::Error(error))
            .ok()
    }

    /// Writes an `ERR` line. A running CONSUME continues.
    pub(crate) fn write_error(error: &RequestError, out: &mut Outbox) {
        replies::write_error_line(error.code.word(), &error.message, out.tail_mut());
    }

    /// Writes an `ERR` line that also ends a running TAIL or CONSUME.
    pub(crate) fn encode_error(&mut self, error: &RequestError, out: &mut Outbox) {
        Self::write_error(error, out);
        self.stopped(false);
    }
}
