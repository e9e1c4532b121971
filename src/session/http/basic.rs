//! HTTP Basic authentication (RFC 7617). Each request brings its own credentials.

use std::task::{Poll, ready};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::api::RequestError;
use crate::auth::Principal;
use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::http::RequestHead;

use super::access::Access;

/// Sets the principal for one request. `Pending` asks for the same request again after a pause.
pub(super) fn authenticate<F: Fs>(
    head: &mut RequestHead<'_>,
    path: &[&[u8]],
    access: &Access,
    caller: &mut Caller<'_, F>,
) -> Poll<Result<(), RequestError>> {
    let identity = caller.identity_mut();
    identity.principal = identity.initial.clone();
    let lacks_tls = caller.lacks_tls();
    if !caller.is_protected() && !lacks_tls {
        return Poll::Ready(Ok(()));
    }
    match path {
        [b"health"] => return Poll::Ready(Ok(())),
        _ if lacks_tls => return Poll::Ready(caller.check_tls()),
        [b"metrics"] if access.has_public_metrics => {
            caller.identity_mut().principal = Principal::Monitor;
            // On a kept connection, the time limit for a login could cut a later scrape short.
            head.request.call.closes = true;
            return Poll::Ready(Ok(()));
        }
        _ => {}
    }
    if let Some(field) = head.fields.authorization {
        let Some((user, password)) = credentials(field) else {
            let reason = "the Authorization field must be Basic, with user:password in base64";
            return caller.refuse_malformed_login(reason).map(Err);
        };
        caller.identity_mut().principal = ready!(caller.check_password(&user, &password))?;
    }
    Poll::Ready(caller.check_admitted())
}

fn credentials(field: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (_, encoded) = field
        .split_at_checked(6)
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"basic "))?;
    let decoded = STANDARD.decode(encoded.trim_ascii()).ok()?;
    let mut parts = decoded.splitn(2, |&byte| byte == b':').map(<[u8]>::to_vec);
    parts.next().zip(parts.next())
}
