//! The verbs of logins and permissions.

use crate::api::ApiError;
use crate::protocol::line::lexer::{Args, bad, next_field};
use crate::protocol::line::verbs::{Shape, Verb};

use super::{DEFAULTS, SessionRequest, SessionVerb};

pub(super) const AUTH: SessionVerb = SessionVerb {
    verb: Verb {
        name: "AUTH",
        usage: "AUTH <user> <password to the end of the line>",
        reply: "OK <user>",
        about: &["Logs in. A failed login closes the connection."],
        ..DEFAULTS
    },
    parse: auth,
};

/// The error quotes no field, since any of them may be a password.
fn auth(args: Args<'_>) -> Result<SessionRequest<'_>, ApiError> {
    let mut rest = args.rest();
    match (next_field(&mut rest), rest.get(1..)) {
        (Some(user), Some(password)) => Ok(SessionRequest::Auth { user, password }),
        _ => Err(usage_error()),
    }
}

pub(super) fn usage_error() -> ApiError {
    bad(format!(
        "the user or the password is missing; usage: {}",
        AUTH.verb.usage
    ))
}

/// Whether a line is an AUTH with tabs or the like, whose first word therefore includes the password.
pub(super) fn has_wrong_separator(line: &[u8]) -> bool {
    matches!(line.trim_ascii_start().split_at_checked(4), Some((verb, [next, ..])) if verb.eq_ignore_ascii_case(b"AUTH") && *next != b' ' && !next.is_ascii_alphanumeric())
}

pub(super) const SECURITY: SessionVerb = SessionVerb {
    verb: Verb {
        name: "SECURITY",
        usage: "SECURITY [<change> ...]",
        reply: "OK <n>, then n lines",
        shape: Shape::Lines,
        about: &[
            "Lists users and ACLs, or makes all of the changes or none. `mini-broker users` and `acls` send it.",
        ],
        ..DEFAULTS
    },
    parse: |args| {
        std::str::from_utf8(args.rest())
            .map(SessionRequest::Security)
            .map_err(|_| bad("the changes are not UTF-8"))
    },
};
