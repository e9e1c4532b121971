//! `AUTH` and `SECURITY`.

use std::task::Poll;

use crate::api::{ErrorCode, RequestError};
use crate::auth::text::parse_changes;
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
