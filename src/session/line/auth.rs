//! `AUTH`, `SCRAM` and `SECURITY`.

use std::task::Poll;

use crate::api::{ErrorCode, RequestError};
use crate::auth::text::parse_changes;
use crate::auth::{Mechanism, Named};
use crate::fs::Fs;
use crate::protocol::line::table;
use crate::session::{Session, Turn};

impl Session {
    /// Pauses the session while the password is verified; the line is then decoded again.
    pub(super) fn auth<F: Fs>(
        &mut self,
        user: &[u8],
        password: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> Result<(), RequestError> {
        let Poll::Ready(result) = turn
            .gate
            .caller(&self.identity)
            .check_password(user, password)
        else {
            self.is_paused = true;
            return Ok(());
        };
        self.identity.principal = result.inspect_err(|_| self.finish())?;
        turn.gate.caller(&self.identity).recheck_transaction();
        self.write_line(&format!("OK {}", self.identity.principal.name()));
        Ok(())
    }

    /// One of the two steps. The second may pause the session; the line is then decoded again.
    pub(super) fn scram<F: Fs>(
        &mut self,
        mechanism: &[u8],
        message: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> Result<(), RequestError> {
        let mut caller = turn.gate.caller(&self.identity);
        let Some(scram) = &self.identity.scram else {
            let mechanism = Mechanism::all().find(|known| known.name().as_bytes() == mechanism);
            let cause = match mechanism.and_then(|known| caller.start_scram(known, message)) {
                _ if !caller.is_protected() => "this broker has no users; connect without a login",
                None => {
                    "expected SCRAM-SHA-256 or SCRAM-SHA-512, and the first message of RFC 5802"
                }
                Some(scram) => {
                    self.write_line(&format!("OK {}", scram.challenge));
                    self.identity.scram = Some(Box::new(scram));
                    return Ok(());
                }
            };
            let error = caller.refuse_login(cause);
            self.finish();
            return Err(error);
        };
        let Poll::Ready(result) = caller.finish_scram(scram, message) else {
            self.is_paused = true;
            return Ok(());
        };
        let (principal, verifier) = result.inspect_err(|_| self.finish())?;
        (self.identity.principal, self.identity.scram) = (principal, None);
        turn.gate.caller(&self.identity).recheck_transaction();
        self.write_line(&format!("OK {verifier}"));
        Ok(())
    }

    /// Makes the changes, or without any lists users and ACLs.
    pub(super) fn security<F: Fs>(
        &mut self,
        changes: &str,
        turn: &mut Turn<'_, F>,
    ) -> Result<(), RequestError> {
        let changes = parse_changes(changes)
            .map_err(|reason| RequestError::new(ErrorCode::BadArgument, reason))?;
        let mut caller = turn.gate.caller(&self.identity);
        let lines = if changes.is_empty() {
            caller.policy()?.listing()
        } else {
            caller.change_policy(&changes)?;
            Vec::new()
        };
        self.write_line(&format!("OK {}", lines.len()));
        for line in &lines {
            self.write_line(line);
        }
        Ok(())
    }

    pub(super) fn write_line(&mut self, line: &str) {
        self.outbox.tail_mut().extend(line.bytes().chain([b'\n']));
    }
}

/// Whether the line is a HELP or VERSION, which the codec answers itself.
pub(super) fn is_informational(line: &[u8]) -> bool {
    let word = line
        .trim_ascii()
        .split(u8::is_ascii_whitespace)
        .next()
        .unwrap_or_default();
    table::find(word).is_ok_and(|verb| matches!(verb.name, "HELP" | "VERSION"))
}

/// What the log may show of a refused line. If it may be a mistyped login, that is only its first letters.
pub(super) fn loggable(line: &[u8], is_protected: bool) -> &[u8] {
    match line.trim_ascii_start().get(..4) {
        Some(verb) if is_protected || verb.eq_ignore_ascii_case(b"AUTH") => verb,
        _ => line,
    }
}
