//! The SASL exchange of a Kafka connection, and which frames may pass before it is complete.

use std::task::{Poll, ready};
use std::time::Duration;

use crate::api::{Code, RequestError, quoted};
use crate::auth::sasl::{self, ScramServer};
use crate::auth::{Mechanism, Named, Principal};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::messages::cluster::ApiVersionsResponse;
use crate::protocol::wire::messages::security::{SaslAuthenticateResponse, SaslHandshakeResponse};
use crate::protocol::wire::{self, Call, ErrorCode, Request, Response};
use crate::session::login::LOGIN_BYTES_MAX;
use crate::session::request::Event;

use super::errors::code_and_message;
use super::{Context, Step};

const PLAIN: &str = "PLAIN";

/// The time between an error response and the close. kafka-python discards a response that it reads together with the EOF.
const CLOSE_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Sasl {
    exchange: Option<Box<Exchange>>,
    login: Option<Login>,
}

/// After a handshake.
#[derive(Debug)]
struct Exchange {
    /// `None` for PLAIN.
    mechanism: Option<Mechanism>,
    /// After handshake version 0, messages are bare frames.
    is_bare: bool,
    scram: Option<ScramServer>,
}

/// After a successful exchange.
#[derive(Debug)]
struct Login {
    mechanism: Option<Mechanism>,
    expires: Option<Duration>,
}

/// The message for the client, and the user once it is proved.
type Exchanged = Result<(String, Option<Principal>), RequestError>;

/// What becomes of the connection after a frame.
enum Then {
    KeepOpen,
    Close,
}

/// Serves a frame of the exchange, which may have no header; any other closes the connection.
pub(super) fn serve<F: Fs>(_: impl Sized, context: &mut Context<'_, F>) -> Step<F> {
    let (frame, out) = (context.frame(), context.out.tail_mut());
    let before = out.len();
    match context.client.sasl.serve(frame, &mut context.caller, out) {
        Poll::Pending => Step::Retry(Event::Unpause),
        Poll::Ready(Then::KeepOpen) => Step::Done,
        Poll::Ready(Then::Close) if out.len() == before => Step::Close,
        Poll::Ready(Then::Close) => {
            context.caller.wake_after(CLOSE_DELAY);
            Step::after(Event::Unpause, |_| Step::Close)
        }
    }
}

impl Sasl {
    /// Whether the frame is for [`serve`] instead of a handler.
    pub(super) fn intercepts<F: Fs>(&self, frame: &[u8], caller: &Caller<'_, F>) -> bool {
        let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
        let expires = self.login.as_ref().and_then(|login| login.expires);
        caller.lacks_tls()
            || self.exchange.is_some()
            || matches!(
                key,
                Some(SaslHandshakeResponse::KEY | SaslAuthenticateResponse::KEY)
            )
            || expires.is_some_and(|at| at <= caller.now().mono)
            || key != Some(ApiVersionsResponse::KEY) && caller.check_admitted().is_err()
    }

    fn serve<F: Fs>(
        &mut self,
        frame: &[u8],
        caller: &mut Caller<'_, F>,
        out: &mut Vec<u8>,
    ) -> Poll<Then> {
        if frame.len() > LOGIN_BYTES_MAX || caller.check_tls().is_err() {
            return Poll::Ready(Then::Close);
        }

        let (call, message) = if self
            .exchange
            .as_ref()
            .is_some_and(|exchange| exchange.is_bare)
        {
            (None, frame)
        } else {
            match wire::decode(frame) {
                Ok((header, Request::SaslAuthenticate(request))) => {
                    (Some(header.call), request.auth_bytes)
                }
                Ok((header, Request::SaslHandshake(request))) => {
                    return Poll::Ready(self.handshake(
                        header.call,
                        request.mechanism,
                        caller,
                        out,
                    ));
                }
                _ => return Poll::Ready(Then::Close),
            }
        };
        let step = ready!(self.step(message, caller));
        let mut lifetime = Duration::ZERO;
        if let Ok((_, Some(principal))) = &step
            && let Some(exchange) = self.exchange.take()
        {
            lifetime = caller.session_lifetime();
            let expires = (!lifetime.is_zero()).then(|| caller.now().mono.saturating_add(lifetime));
            self.login = Some(Login {
                mechanism: exchange.mechanism,
                expires,
            });
            caller.identity_mut().principal = principal.clone();
        }
        Poll::Ready(respond(call, &step, lifetime, out))
    }

    fn handshake<F: Fs>(
        &mut self,
        call: Call,
        name: &str,
        caller: &mut Caller<'_, F>,
        out: &mut Vec<u8>,
    ) -> Then {
        let mut mechanisms: Vec<_> = [PLAIN]
            .into_iter()
            .chain(Mechanism::all().map(Named::name))
            .filter(|name| caller.is_mechanism_enabled(name))
            .collect();
        let is_final = self
            .login
            .as_ref()
            .is_some_and(|login| login.expires.is_none());
        let (error_code, served) = if self.exchange.is_some() {
            (ErrorCode::ILLEGAL_SASL_STATE, Then::Close)
        } else if is_final || !caller.is_protected() {
            mechanisms.clear();
            (ErrorCode::ILLEGAL_SASL_STATE, Then::KeepOpen)
        } else if mechanisms.contains(&name) {
            self.exchange = Some(Box::new(Exchange {
                mechanism: Mechanism::from_name(name).ok(),
                is_bare: call.version == 0,
                scram: None,
            }));
            (ErrorCode::NONE, Then::KeepOpen)
        } else {
            caller.refuse_login(&format!(
                "the SASL mechanism '{}' is not one of {}",
                quoted(name.as_bytes()),
                mechanisms.join(", ")
            ));
            (ErrorCode::UNSUPPORTED_SASL_MECHANISM, Then::Close)
        };
        wire::encode(
            &SaslHandshakeResponse {
                error_code,
                mechanisms,
            },
            call,
            out,
        );
        served
    }

    fn step<F: Fs>(&mut self, message: &[u8], caller: &mut Caller<'_, F>) -> Poll<Exchanged> {
        let Some(exchange) = &mut self.exchange else {
            return Poll::Ready(Err(RequestError::new(
                Code::IllegalSaslState,
                "SaslAuthenticate must follow a successful SaslHandshake",
            )));
        };
        if self
            .login
            .as_ref()
            .is_some_and(|login| login.mechanism != exchange.mechanism)
        {
            return Poll::Ready(Err(
                caller.refuse_login("re-authentication must use the same mechanism")
            ));
        }
        match ready!(exchange.step(message, caller)) {
            Ok((_, Some(principal)))
                if self.login.is_some() && principal != caller.identity().principal =>
            {
                Poll::Ready(Err(
                    caller.refuse_login("re-authentication must be for the same user")
                ))
            }
            step => Poll::Ready(step),
        }
    }
}

impl Exchange {
    fn step<F: Fs>(&mut self, message: &[u8], caller: &mut Caller<'_, F>) -> Poll<Exchanged> {
        if let Some(scram) = &self.scram {
            return caller
                .finish_scram(scram, message)
                .map_ok(|(principal, verifier)| (verifier, Some(principal)));
        }
        if let Some(mechanism) = self.mechanism {
            self.scram = caller.start_scram(mechanism, message);
            if let Some(scram) = &self.scram {
                return Poll::Ready(Ok((scram.challenge.clone(), None)));
            }
        } else if let Some((user, password)) = sasl::plain(message) {
            return caller
                .check_password(user, password)
                .map_ok(|principal| (String::new(), Some(principal)));
        }
        let reason = "authentication failed: the SASL message is malformed, or its authorization id is not the user";
        caller.refuse_malformed_login(reason).map(Err)
    }
}

/// Without a call, the response is a bare frame.
fn respond(call: Option<Call>, step: &Exchanged, lifetime: Duration, out: &mut Vec<u8>) -> Then {
    let auth_bytes = step
        .as_ref()
        .map_or(&[][..], |(message, _)| message.as_bytes());
    match (call, step) {
        // An overloaded broker only closes: clients retry after that, but not after an error.
        (None, Err(_))
        | (
            _,
            Err(RequestError {
                code: Code::Api(_), ..
            }),
        ) => {}
        (None, Ok(_)) => {
            out.extend(u32::try_from(auth_bytes.len()).unwrap_or(0).to_be_bytes());
            out.extend(auth_bytes);
        }
        (Some(call), _) => {
            let (error_code, error_message) = code_and_message(step);
            let session_lifetime_ms = lifetime.as_millis().try_into().unwrap_or(i64::MAX);
            wire::encode(
                &SaslAuthenticateResponse {
                    error_code,
                    error_message,
                    auth_bytes,
                    session_lifetime_ms,
                },
                call,
                out,
            );
        }
    }
    if step.is_ok() {
        Then::KeepOpen
    } else {
        Then::Close
    }
}
