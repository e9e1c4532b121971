//! The messages of PLAIN (RFC 4616) and SCRAM (RFC 5802) as Kafka uses them: UTF-8 without normalization, and no channel binding.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::credential::{Credential, ITERATIONS, Mechanism, secrets_equal};
use super::policy::{Policy, Principal};
use super::settings::LoginScope;

/// The user and password of a PLAIN message.
pub(crate) fn plain(message: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = message.split(|&byte| byte == 0);
    let (authzid, user, password) = (parts.next()?, parts.next()?, parts.next()?);
    (parts.next().is_none() && (authzid.is_empty() || authzid == user)).then_some((user, password))
}

/// The server's side of SCRAM after the client's first message.
#[derive(Debug, Clone)]
pub(crate) struct ScramServer {
    pub(crate) user: String,
    /// The server's first message.
    pub(crate) challenge: String,
    mechanism: Mechanism,
    scope: LoginScope,
    /// What the final message must repeat of the first one's header.
    binding: String,
    client_first_bare: String,
    client_nonce: String,
    nonce: String,
}

impl ScramServer {
    /// `None` for a malformed message. An unknown user gets a challenge like any other.
    pub(crate) fn start(
        mechanism: Mechanism,
        message: &[u8],
        server_nonce: &str,
        policy: &Policy,
        scope: LoginScope,
    ) -> Option<Self> {
        let message = std::str::from_utf8(message).ok()?;
        let (authzid, bare) = message
            .strip_prefix(['n', 'y'])?
            .strip_prefix(',')?
            .split_once(',')?;
        let [name, client_nonce] = attributes(bare, ["n=", "r="])?;
        if client_nonce.is_empty()
            || !authzid.is_empty() && authzid.strip_prefix("a=") != Some(name)
        {
            return None;
        }
        let user = unescape(name)?;
        let credential = policy.credential_or_decoy(user.as_bytes(), mechanism, scope);
        let nonce = format!("{client_nonce}{server_nonce}");
        Some(Self {
            user,
            challenge: format!(
                "r={nonce},s={},i={}",
                STANDARD.encode(credential.salt.expose()),
                credential.iterations
            ),
            mechanism,
            scope,
            binding: STANDARD.encode(message.strip_suffix(bare)?),
            client_first_bare: bare.to_owned(),
            client_nonce: client_nonce.to_owned(),
            nonce,
        })
    }

    /// Checks the client's proof against the user's current credential. Returns the user and the server's final message.
    pub(crate) fn finish(&self, message: &[u8], policy: &Policy) -> Option<(Principal, String)> {
        let (signed, proof) = std::str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let [binding, nonce] = attributes(signed, ["c=", "r="])?;
        // librdkafka before 2.6.1 repeats its own nonce before the combined one.
        let repeated = nonce.strip_suffix(&self.nonce)?;
        let proof = STANDARD.decode(proof).ok()?;
        if binding != self.binding
            || !repeated.is_empty() && repeated != self.client_nonce
            || proof.len() != self.mechanism.key_bytes()
        {
            return None;
        }
        let credential =
            policy.credential_or_decoy(self.user.as_bytes(), self.mechanism, self.scope);
        let (mask, verifier) = sign(
            &credential,
            [&self.client_first_bare, &self.challenge, signed],
        );
        if !credential.accepts(&xor(&proof, &mask)) {
            return None;
        }
        Some((policy.principal(self.user.as_bytes())?, verifier))
    }
}

/// The client's side of SCRAM: send [`Self::first`], then [`Self::prove`] for the response, then [`Self::verify`] the last response.
#[derive(Debug)]
pub(crate) struct ScramClient {
    mechanism: Mechanism,
    first_bare: String,
    nonce: String,
    verifier: Option<String>,
}

impl ScramClient {
    /// `nonce` comes from [`random_text`](super::random_text).
    pub(crate) fn new(mechanism: Mechanism, user: &str, nonce: String) -> Self {
        Self {
            mechanism,
            first_bare: format!("n={},r={nonce}", escape(user)),
            nonce,
            verifier: None,
        }
    }

    pub(crate) fn first(&self) -> String {
        format!("n,,{}", self.first_bare)
    }

    /// The final message; `None` if the challenge is malformed, or asks for an iteration count that Kafka does not allow.
    pub(crate) fn prove(&mut self, challenge: &[u8], password: &[u8]) -> Option<String> {
        let challenge = std::str::from_utf8(challenge).ok()?;
        let [nonce, salt, iterations] = attributes(challenge, ["r=", "s=", "i="])?;
        let iterations = iterations
            .parse()
            .ok()
            .filter(|count| ITERATIONS.contains(count))?;
        nonce.strip_prefix(&self.nonce)?;
        let salt = STANDARD.decode(salt).ok()?;
        let salted = self.mechanism.salt_password(password, &salt, iterations);
        let credential = Credential::from_salted(self.mechanism, iterations, &salt, &salted);
        let signed = format!("c=biws,r={nonce}");
        let (mask, verifier) = sign(&credential, [&self.first_bare, challenge, &signed]);
        self.verifier = Some(verifier);
        let proof = xor(&self.mechanism.client_key(&salted), &mask);
        Some(format!("{signed},p={}", STANDARD.encode(proof)))
    }

    /// Whether the server's final message proves that it has the credential.
    pub(crate) fn verify(&self, message: &[u8]) -> bool {
        let signature = message
            .split(|&byte| byte == b',')
            .next()
            .unwrap_or_default();
        self.verifier
            .as_ref()
            .is_some_and(|verifier| secrets_equal(verifier.as_bytes(), signature))
    }
}

/// The client's signature of the exchange, and the server's final message.
pub(super) fn sign(credential: &Credential, messages: [&str; 3]) -> (Vec<u8>, String) {
    let exchange = messages.join(",");
    let [client, server] = [&credential.stored_key, &credential.server_key]
        .map(|key| credential.mechanism.hmac(key.expose(), exchange.as_bytes()));
    (client, format!("v={}", STANDARD.encode(server)))
}

/// The values of a message's first attributes. Extensions after them are ignored.
fn attributes<'a, const N: usize>(message: &'a str, names: [&str; N]) -> Option<[&'a str; N]> {
    let values = message
        .split(',')
        .zip(names)
        .map_while(|(part, name)| part.strip_prefix(name));
    values.collect::<Vec<_>>().try_into().ok()
}

fn escape(user: &str) -> String {
    user.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(name: &str) -> Option<String> {
    let user = name.replace("=2C", ",").replace("=3D", "=");
    (escape(&user) == name).then_some(user)
}

pub(super) fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(a, b)| a ^ b).collect()
}
