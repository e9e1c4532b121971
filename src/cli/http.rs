//! HTTP requests of commands to the broker.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::client::endpoint::Stream;
use crate::client::wire::explain_early_close;
use crate::client::{Endpoint, Error};
use crate::protocol::http::client::{body_of, exchange};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The method and body of a request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Method<'a> {
    Get,
    Post(&'a str),
    Delete,
}

/// Returns whether the status is 200, and the body, which is null unless it is JSON.
/// The caller has logged in at this endpoint before, so it does not require TLS where we use none.
pub(super) fn request(
    endpoint: &Endpoint,
    path: &str,
    method: Method<'_>,
) -> Result<(bool, Value), Error> {
    let address = || endpoint.address.clone();
    let stream =
        Stream::connect(endpoint, Instant::now() + TIMEOUT).map_err(|source| Error::Connect {
            address: address(),
            source: Arc::new(source),
        })?;
    if endpoint.scram.is_some() && !endpoint.is_tls {
        return Err(Error::Usage(
            "this command uses HTTP, which has no SCRAM; use TLS, or set sasl.mechanism=PLAIN to send the password itself".to_owned(),
        ));
    }
    let login = endpoint.login.as_ref().map(|(user, password)| {
        let credentials = STANDARD.encode(format!("{user}:{password}"));
        format!("Authorization: Basic {credentials}\r\n")
    });
    let (method, body) = match method {
        Method::Get => ("GET", ""),
        Method::Post(body) => ("POST", body),
        Method::Delete => ("DELETE", ""),
    };
    // By this name, `explain` tells a mistyped command from a refused application.
    let headers = login.unwrap_or_default() + "User-Agent: mini-broker\r\n";
    let mut response = Vec::new();
    (stream.socket.set_read_timeout(Some(TIMEOUT)))
        .and_then(|()| stream.socket.set_write_timeout(Some(TIMEOUT)))
        .and_then(|()| exchange(stream, (method, path), &headers, body, &mut response))
        .and_then(|()| parse(&response))
        .map_err(|error| {
            if response.is_empty() {
                explain_early_close(error)
            } else {
                error
            }
        })
        .map_err(|source| Error::Lost {
            address: address(),
            source: Arc::new(source),
        })
}

/// Fails if the response ends too early.
fn parse(response: &[u8]) -> io::Result<(bool, Value)> {
    let value = match serde_json::from_slice::<Value>(body_of(response)) {
        Err(error) if error.is_eof() => return Err(error.into()),
        result => result.unwrap_or_default(),
    };
    Ok((response.starts_with(b"HTTP/1.1 200 "), value))
}
