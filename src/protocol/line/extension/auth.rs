//! The verbs of logins and permissions.

use crate::api::ApiError;
use crate::protocol::line::lexer::{Args, bad, next_field};
use crate::protocol::line::verbs::Verb;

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
        _ => Err(bad(format!(
            "the user or the password is missing; usage: {}",
            AUTH.verb.usage
        ))),
    }
}
