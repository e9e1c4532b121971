//! HTTP: the requests of browsers, `curl` and monitors, and the heads of answers (RFC 9112). No path is known here.
//!
//! Only GET and HEAD are taken, and neither has a body: whatever else comes is refused, and the connection ends with that. So nothing that a web page
//! sends is ever read as a request of another protocol.
#![forbid(unsafe_code)]

mod answer;
mod first_line;
mod target;

use std::fmt;

pub use answer::{Call, Framing, Head, Status};
pub use first_line::{First, first_line};
pub use target::{Query, Target};

/// The longest head of a request in bytes, with the empty line that ends it.
pub const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Fields that a head has at most.
const FIELDS_MAX: usize = 100;

/// A request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Request<'a> {
    /// What its answer depends on.
    pub call: Call,
    /// Path and query as they came.
    pub target: &'a str,
    /// Whom the client believes to ask; only HTTP/1.0 may leave it out.
    pub host: Option<&'a str>,
}

/// What stands at the front of the input.
#[derive(Debug, PartialEq, Eq)]
pub enum Parsed<'a> {
    /// The beginning of a request.
    Part,
    /// A request, and how many bytes it has.
    Whole(Request<'a>, usize),
    /// No request that is served. The connection ends with the refusal.
    Refused(Refusal),
}

/// Why a request is not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The status of the answer.
    pub status: Status,
    /// What was wrong and what would be right.
    pub message: String,
}

impl Refusal {
    /// A refusal from its parts.
    pub fn new(status: Status, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.status.code(), self.message)
    }
}

/// Looks at the front of the input. `scanned` is how far the call before has looked for the end of the head: 0 for a new request.
#[must_use]
pub fn parse<'a>(input: &'a [u8], scanned: &mut usize) -> Parsed<'a> {
    let Some(used) = head_end(input, *scanned) else {
        *scanned = input.len();
        return if input.len() >= HEAD_BYTES_MAX {
            Parsed::Refused(too_long())
        } else {
            Parsed::Part
        };
    };
    *scanned = 0;
    if used > HEAD_BYTES_MAX {
        return Parsed::Refused(too_long());
    }
    let head = input.get(..used).unwrap_or_default();
    match request(head) {
        Ok(request) => Parsed::Whole(request, used),
        Err(refusal) => Parsed::Refused(refusal),
    }
}

/// The value of the Authorization field of a request that [`parse`] has accepted.
pub(crate) fn authorization(head: &[u8]) -> Option<&[u8]> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    httparse::Request::new(&mut fields).parse(head).ok()?;
    fields
        .iter()
        .find(|field| field.name.eq_ignore_ascii_case("authorization"))
        .map(|field| field.value)
}

fn too_long() -> Refusal {
    Refusal::new(
        Status::FIELDS_TOO_LARGE,
        format!("request headers are limited to {HEAD_BYTES_MAX} bytes"),
    )
}

/// Where the empty line ends that ends a head. Lines end with LF, most of them with CR before it; empty lines before the first do not count.
fn head_end(input: &[u8], scanned: usize) -> Option<usize> {
    let is_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
    let begin = input.iter().take_while(|byte| is_end(byte)).count();
    // The end may have begun before what is new.
    let from = scanned.saturating_sub(2).max(begin);
    let rest = input.get(from..)?;
    memchr::memchr_iter(b'\n', rest).find_map(|at| {
        let end = from + at + 1;
        match input.get(end..)? {
            [b'\n', ..] => Some(end + 1),
            [b'\r', b'\n', ..] => Some(end + 2),
            _ => None,
        }
    })
}

fn request(head: &[u8]) -> Result<Request<'_>, Refusal> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut parsed = httparse::Request::new(&mut fields);
    match parsed.parse(head) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) => return Err(malformed("it ends too early")),
        Err(httparse::Error::Version) => {
            let words = "this port speaks HTTP/1.0 and HTTP/1.1";
            return Err(Refusal::new(Status::VERSION_NOT_SUPPORTED, words));
        }
        Err(httparse::Error::TooManyHeaders) => {
            let words = format!("a request has at most {FIELDS_MAX} header fields");
            return Err(Refusal::new(Status::FIELDS_TOO_LARGE, words));
        }
        Err(error) => return Err(malformed(&error.to_string())),
    }
    let is_head = match parsed.method {
        Some("GET") => false,
        Some("HEAD") => true,
        _ => {
            let words = "only GET and HEAD are served: the HTTP API is read-only";
            return Err(Refusal::new(Status::METHOD_NOT_ALLOWED, words));
        }
    };
    let is_old = parsed.version == Some(0);
    let named = Fields::of(parsed.headers)?;
    let (authority, target) = split_target(parsed.path.unwrap_or_default())?;
    if named.host.is_none() && !is_old {
        return Err(malformed("HTTP/1.1 requires a Host header"));
    }
    Ok(Request {
        call: Call {
            is_head,
            is_old,
            closes: is_old || named.closes,
        },
        target,
        host: authority.or(named.host),
    })
}

/// A target is a path, or what a proxy is sent: then its host is the one that counts.
fn split_target(target: &str) -> Result<(Option<&str>, &str), Refusal> {
    if target.starts_with('/') {
        return Ok((None, target));
    }
    let is_scheme = |scheme: &&str| scheme.eq_ignore_ascii_case("http://");
    let absolute = target.split_at_checked("http://".len());
    let rest = absolute.and_then(|(scheme, rest)| is_scheme(&scheme).then_some(rest));
    let rest = rest.ok_or_else(|| malformed("its target is not a path that begins with /"))?;
    let end = rest.find(['/', '?']).unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    Ok((Some(authority), if path.is_empty() { "/" } else { path }))
}

/// The fields that matter.
#[derive(Default)]
struct Fields<'a> {
    host: Option<&'a str>,
    closes: bool,
}

impl<'a> Fields<'a> {
    fn of(fields: &[httparse::Header<'a>]) -> Result<Self, Refusal> {
        let mut named = Self::default();
        for field in fields {
            let is = |name: &str| field.name.eq_ignore_ascii_case(name);
            let value = field.value.trim_ascii();
            if is("host") {
                let host = std::str::from_utf8(value);
                let host = host.map_err(|_| malformed("its Host is not text"))?;
                if named.host.replace(host).is_some() {
                    return Err(malformed("it has more than one Host"));
                }
            } else if is("connection") {
                let mut options = value.split(|&byte| byte == b',');
                named.closes |=
                    options.any(|option| option.trim_ascii().eq_ignore_ascii_case(b"close"));
            } else if is("transfer-encoding") || is("content-length") && value != b"0" {
                return Err(malformed("a GET must not have a body"));
            } else if is("expect") && !value.eq_ignore_ascii_case(b"100-continue") {
                let words = "the only supported expectation is 100-continue";
                return Err(Refusal::new(Status::EXPECTATION_FAILED, words));
            }
        }
        Ok(named)
    }
}

fn malformed(why: &str) -> Refusal {
    Refusal::new(
        Status::BAD_REQUEST,
        format!("malformed HTTP request: {why}"),
    )
}

#[cfg(test)]
#[expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]
mod tests;
