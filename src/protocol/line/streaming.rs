//! Lines that come while a TAIL or a CONSUME runs.
#![forbid(unsafe_code)]

use crate::api::{Request, quoted};

use super::lexer::{Args, bad, next_field};
use super::payload;
use super::replies::Own;
use super::table::{self, Syntax};
use super::{LineCodec, LineRequest, Mode, Parsed};

impl LineCodec {
    /// A line while a tail runs.
    #[cold]
    pub(super) fn stop<'a>(&mut self, line: &'a [u8], used: usize) -> Parsed<'a> {
        self.consume();
        let mut rest = line;
        let Some(word) = next_field(&mut rest) else {
            return Parsed::Skip { used };
        };
        let after = match table::find(word).map(|verb| (verb.name, verb.syntax)) {
            Ok(("QUIT", _)) => Mode::Closing,
            // Its payload must not be taken for requests.
            Ok((_, Syntax::Counted(kind))) => payload::announced(kind, rest, &self.limits)
                .map_or(Mode::Lines, |left| Mode::Discard { left, error: None }),
            Ok(_) | Err(_) => Mode::Lines,
        };
        self.mode = Mode::Stopping(Box::new(after));
        Parsed::Request {
            request: LineRequest::Api(Request::Stop),
            used,
        }
    }

    /// A line while a CONSUME runs.
    pub(super) fn while_consuming<'a>(
        &mut self,
        line: &'a [u8],
        input: &'a [u8],
        used: usize,
    ) -> Parsed<'a> {
        self.consume();
        let mut rest = line;
        let word = next_field(&mut rest).filter(|word| !word.starts_with(b"#"));
        let Some(word) = word else {
            return Parsed::Skip { used };
        };
        let refused = bad(format!(
            "'{}' is not allowed during a CONSUME, which accepts ACK, STOP, PING and QUIT; STOP ends it",
            quoted(word)
        ));
        let Ok(verb) = table::find(word) else {
            let error = table::auth::without_password(line, refused);
            return self.reply(Own::Error(error), used);
        };
        match (verb.name, verb.syntax) {
            ("ACK" | "PING", Syntax::Line(parse)) => self.plain(parse(Args::new(verb, rest)), used),
            ("STOP" | "QUIT", Syntax::Line(parse)) => match parse(Args::new(verb, rest)) {
                Ok(_) => {
                    let closes = verb.name == "QUIT";
                    self.mode = Mode::Consume { closes };
                    Parsed::Request {
                        request: LineRequest::Api(Request::Stop),
                        used,
                    }
                }
                Err(error) => self.reply(Own::Error(error), used),
            },
            (_, Syntax::Counted(kind)) => match payload::head(kind, rest, &self.limits) {
                Ok(head) => self.refuse_payload(head.bytes, refused, used),
                Err(error) => self.close_with(error, input),
            },
            _ => self.reply(Own::Error(refused), used),
        }
    }

    /// Goes on behind the answer that ended a tail or a CONSUME; `is_asked` where it answers the line that did.
    pub(super) fn stopped(&mut self, is_asked: bool) {
        self.is_consuming = false;
        self.mode = match std::mem::replace(&mut self.mode, Mode::Lines) {
            Mode::Consume { closes: true } if is_asked => Mode::Closing,
            Mode::Tail | Mode::Consume { .. } => Mode::Lines,
            Mode::Stopping(after) => *after,
            mode @ (Mode::First | Mode::Lines | Mode::Discard { .. } | Mode::Closing) => mode,
        };
    }
}
