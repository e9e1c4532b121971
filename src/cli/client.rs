//! What the shell knows of the protocol: which lines say something, what belongs to a request, and what follows its reply.

use std::time::Duration;

use crate::api::counted;
use crate::client::words::number_of;
use crate::protocol::line::payload_bytes;
use crate::protocol::line::table::{self, Shape, VerbSpec};

/// Whether a line is empty or a remark: the broker would not answer it.
pub(super) fn is_idle(line: &[u8]) -> bool {
    let first = line.iter().find(|byte| **byte != b' ' && **byte != b'\r');
    first.is_none_or(|byte| *byte == b'#')
}

/// The words of a line; the CR of a line end is none.
fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let words = line.split(|byte| matches!(byte, b' ' | b'\r'));
    words.filter(|word| !word.is_empty())
}

/// The verb that a line begins with, where it is one.
pub(super) fn verb(line: &[u8]) -> Option<&'static str> {
    find_verb(line).map(|verb| verb.name)
}

fn find_verb(line: &[u8]) -> Option<&'static VerbSpec> {
    table::find(words(line).next()?).ok()
}

/// Whether a line may contain a password, which the shell's history must not keep.
pub(super) fn has_password(line: &str) -> bool {
    let verb = line.split_whitespace().next();
    verb.is_some_and(|verb| verb.eq_ignore_ascii_case("AUTH"))
}

/// How long the broker may hold back the reply to a line, because the line says so.
pub(super) fn held_back(line: &[u8]) -> Duration {
    let wait = words(line).find_map(|word| word.strip_prefix(b"wait="));
    Duration::from_millis(wait.and_then(number_of).unwrap_or(0))
}

/// The payload that a PRODUCE or BATCH announces, out of the lines that follow it. It belongs to its request whatever it reads like.
#[derive(Debug)]
pub(super) struct Payload {
    announced: u64,
    /// Whether the script has the line ends of Windows: the CR before an LF is then part of the line's end, here too.
    has_cr: bool,
    bytes: Vec<u8>,
    has_line: bool,
}

impl Payload {
    /// What a line announces; `None` where it announces nothing, or it cannot be told how much.
    pub(super) fn of(line: &[u8]) -> Option<Self> {
        let plain = line.strip_suffix(b"\r");
        Some(Self {
            announced: payload_bytes(plain.unwrap_or(line))?,
            has_cr: plain.is_some(),
            bytes: Vec::new(),
            has_line: false,
        })
    }

    /// Bytes that are still to come; `None` where no line is missing any more.
    pub(super) fn missing(&self) -> Option<u64> {
        let missing = self.announced.saturating_sub(self.bytes.len() as u64);
        (!self.has_line || missing > 0).then_some(missing)
    }

    pub(super) fn push(&mut self, line: &[u8]) {
        if self.has_line {
            self.bytes.push(b'\n');
        }
        let plain = line.strip_suffix(b"\r").filter(|_| self.has_cr);
        self.bytes.extend_from_slice(plain.unwrap_or(line));
        self.has_line = true;
    }

    /// The payload and its LF.
    ///
    /// # Errors
    /// The lines were not as long as it was announced.
    pub(super) fn finish(mut self) -> Result<Vec<u8>, String> {
        if self.has_line && self.bytes.len() as u64 == self.announced {
            self.bytes.push(b'\n');
            return Ok(self.bytes);
        }
        Err(format!(
            "the line says {} of payload, and there were {}: nothing was sent",
            counted(self.announced, "byte"),
            self.bytes.len()
        ))
    }
}

/// What follows the first line of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rest {
    /// So many lines.
    Lines(u64),
    /// So many bytes.
    Bytes(u64),
    /// Lines until one is sent; whether they are values as they stand.
    Stream {
        /// `as=value`.
        are_values: bool,
    },
}

/// What follows the reply `first` to the request `line`.
pub(super) fn rest_of(line: &[u8], first: &[u8]) -> Rest {
    let number = |at| words(first).nth(at).and_then(number_of).unwrap_or(0);
    if words(first).next() != Some(b"OK") {
        return Rest::Lines(0);
    }
    let are_values = words(line).any(|word| word == b"as=value");
    let is_binary = words(line).any(|word| word == b"as=binary");
    match find_verb(line).map(|verb| verb.shape) {
        None | Some(Shape::Line) => Rest::Lines(0),
        Some(Shape::Records) if are_values => Rest::Bytes(number(4)),
        Some(Shape::Records) if is_binary => Rest::Bytes(number(2)),
        Some(Shape::Lines | Shape::Records) => Rest::Lines(number(1)),
        Some(Shape::Bytes) => Rest::Bytes(number(1)),
        Some(Shape::Stream) => Rest::Stream { are_values },
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn replies_are_as_long_as_they_say() {
        let cases: &[(&str, &str, Rest)] = &[
            ("PUT a b", "OK 0 5", Rest::Lines(0)),
            ("read a 0", "OK 2 5 9", Rest::Lines(2)),
            ("READ a 0 as=value", "OK 2 5 9 17", Rest::Bytes(17)),
            ("READ a 0 as=value\r", "OK 2 5 9 17", Rest::Bytes(17)),
            ("TAKE q a", "OK 2", Rest::Lines(2)),
            ("TAKE q a as=binary", "OK 2 130", Rest::Bytes(130)),
            ("FETCH a 0", "OK 4096 0 9 9", Rest::Bytes(4096)),
            ("HELP\r", "OK 21", Rest::Lines(21)),
            ("TXN LIST", "OK 2", Rest::Lines(2)),
            ("TXN BEGIN", "OK", Rest::Lines(0)),
            ("TAIL a", "OK 7", Rest::Stream { are_values: false }),
            ("TAIL a/* as=value", "OK", Rest::Stream { are_values: true }),
            ("READ a 0", "ERR UNKNOWN_TOPIC no topic 'a'", Rest::Lines(0)),
            ("frob", "ERR UNKNOWN_VERB 5", Rest::Lines(0)),
        ];
        for (request, reply, expected) in cases {
            assert_eq!(
                rest_of(request.as_bytes(), reply.as_bytes()),
                *expected,
                "{request}"
            );
        }
    }

    #[test]
    fn a_payload_has_the_bytes_that_its_request_announces() {
        let payload = |request: &str, lines: &[&str]| {
            let mut payload = Payload::of(request.as_bytes())?;
            let mut lines = lines.iter();
            while payload.missing().is_some() {
                payload.push(lines.next()?.as_bytes());
            }
            assert_eq!(lines.next(), None, "{request}");
            Some(
                payload
                    .finish()
                    .map(|bytes| String::from_utf8(bytes).unwrap()),
            )
        };
        for (request, lines, bytes) in [
            ("PRODUCE t 0 8", &["DELETE t"][..], "DELETE t\n"),
            ("produce t -1 -1", &[""], "\n"),
            ("PRODUCE t 1 4", &["ab", "", "c"], "ab\n\nc\n"),
            ("PRODUCE t -1 5\r", &["he\r", "lo\r"], "he\nlo\n"),
            ("PRODUCE t -1 3", &["he\r"], "he\r\n"),
        ] {
            assert_eq!(payload(request, lines), Some(Ok(bytes.to_owned())));
        }
        assert!(payload("BATCH t 1 2", &["abc"]).unwrap().is_err());
        assert!(payload("PUT t 5", &[]).is_none());
    }
}
