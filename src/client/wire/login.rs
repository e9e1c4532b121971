//! The login of a new connection: `SCRAM` if the endpoint names a mechanism, otherwise `AUTH`.

use crate::api::ErrorCode;
use crate::auth::sasl::ScramClient;
use crate::auth::{Mechanism, Named, random_text};
use crate::client::Error;
use crate::client::endpoint::Endpoint;

use super::Connection;

pub(super) fn log_in(connection: &mut Connection, endpoint: &Endpoint) -> Result<(), Error> {
    let Some((user, password)) = &endpoint.login else {
        return Ok(());
    };
    if user.is_empty() || user.contains(['\r', '\n']) || password.contains(['\r', '\n']) {
        let rule =
            "a user name and a password must be one line each, and the name must not be empty";
        return Err(Error::Usage(rule.to_owned()));
    }
    // AUTH takes a name of one word.
    let mechanism = endpoint
        .scram
        .or(user.contains(' ').then_some(Mechanism::Sha512));
    let mut result = match mechanism.map(|mechanism| scram(connection, mechanism, user, password)) {
        Some(Err(error)) if error.is_refusal(ErrorCode::UnknownVerb) => {
            if !endpoint.is_tls || user.contains(' ') {
                return Err(Error::Usage(format!(
                    "the broker at {endpoint} is too old for SCRAM in the line protocol; upgrade it, use TLS, or set sasl.mechanism=PLAIN to send the password itself"
                )));
            }
            auth(connection, endpoint, user, password)
        }
        Some(result) => result,
        None => auth(connection, endpoint, user, password),
    };
    if let Err(Error::Refused(refusal)) = &mut result
        && refusal.word == "AUTH_FAILED"
        && password.trim() != password
    {
        refusal.message += " (the password begins or ends with a space)";
    }
    result
}

fn auth(
    connection: &mut Connection,
    endpoint: &Endpoint,
    user: &str,
    password: &str,
) -> Result<(), Error> {
    if !endpoint.is_tls && connection.stream.is_remote() {
        // A broker that requires TLS refuses this before the password crosses the network.
        connection.ask("VERSION")?;
    }
    connection.ask(format!("AUTH {user} {password}")).map(drop)
}

fn scram(
    connection: &mut Connection,
    mechanism: Mechanism,
    user: &str,
    password: &str,
) -> Result<(), Error> {
    let mut exchange = |message: String| -> Result<Vec<u8>, Error> {
        let response = connection.ask(format!("SCRAM {} {message}", mechanism.name()))?;
        Ok(response.strip_prefix(b"OK ").unwrap_or_default().to_vec())
    };
    let nonce =
        random_text().map_err(|error| Error::Usage(format!("no random numbers: {error}")))?;
    let mut client = ScramClient::new(mechanism, user, nonce);
    let challenge = exchange(client.first())?;
    let proof = client.prove(&challenge, password.as_bytes());
    match proof.map(exchange).transpose()? {
        Some(verifier) if client.verify(&verifier) => Ok(()),
        _ => Err(Error::Protocol(format!(
            "the broker did not prove that it knows the password of {user}; check the address"
        ))),
    }
}
