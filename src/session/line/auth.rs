//! `AUTH` and `SECURITY`.

use std::task::Poll;

use crate::api::{ErrorCode, RequestError};
use crate::auth::text::parse_changes;
use crate::fs::Fs;
use crate::protocol::line::extension::SessionRequest;
use crate::protocol::line::verbs::{self, Kind};
use crate::session::{Session, Turn};

impl Session {
    /// The request of a line that the codec must not answer itself. Where TLS is missing, HELP and VERSION get the refusal of a STOP.
    pub(super) fn session_request<'a, F: Fs>(
        &mut self,
        line: &'a [u8],
        turn: &mut Turn<'_, F>,
    ) -> Option<SessionRequest<'a>> {
        if turn.gate.caller(&self.identity).lacks_tls() && is_informational(line) {
            return Some(SessionRequest::Stop);
        }
        self.codec.session_request(line)
    }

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
fn is_informational(line: &[u8]) -> bool {
    let word = line
        .trim_ascii()
        .split(u8::is_ascii_whitespace)
        .next()
        .unwrap_or_default();
    verbs::find(word).is_ok_and(|verb| matches!(verb.kind, Kind::Help | Kind::Version))
}

/// What the log may show of a refused line. If it may be a mistyped login, that is only its first letters.
pub(super) fn loggable(line: &[u8], is_protected: bool) -> &[u8] {
    match line.trim_ascii_start().get(..4) {
        Some(verb) if is_protected || verb.eq_ignore_ascii_case(b"AUTH") => verb,
        _ => line,
    }
}
