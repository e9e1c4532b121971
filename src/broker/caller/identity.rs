//! Who is at the other end of a connection.

use std::net::{IpAddr, SocketAddr};

use crate::api::ConnectionId;
use crate::auth::Principal;
use crate::auth::sasl::ScramServer;

/// Whether `--plaintext` refuses a connection until it completes a TLS handshake.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NeedsTls {
    No,
    /// From the moment that the data directory has a user.
    OnceProtected,
    Yes,
}

#[derive(Debug, Clone)]
pub(crate) struct Identity {
    pub(super) connection: ConnectionId,
    peer: Box<str>,
    /// `None` on a Unix socket.
    pub(super) address: Option<IpAddr>,
    pub(crate) principal: Principal,
    /// The principal without a login: anonymous, or the user of the client certificate.
    pub(crate) initial: Principal,
    /// Whether it came through the control socket, as root or as the broker's own user.
    pub(crate) is_control: bool,
    pub(crate) needs_tls: NeedsTls,
    /// Between the two `SCRAM` requests of a text client.
    pub(crate) scram: Option<Box<ScramServer>>,
}

impl Identity {
    /// `peer` is `address:port`, or the name of a Unix socket.
    pub(crate) fn new(connection: ConnectionId, peer: Box<str>) -> Self {
        let address = peer
            .parse()
            .ok()
            .map(|peer: SocketAddr| peer.ip().to_canonical());
        Self {
            connection,
            peer,
            address,
            principal: Principal::Anonymous,
            initial: Principal::Anonymous,
            is_control: false,
            needs_tls: NeedsTls::No,
            scram: None,
        }
    }

    pub(crate) fn peer(&self) -> &str {
        &self.peer
    }

    /// The peer without its port.
    pub(super) fn host(&self) -> String {
        self.address
            .map_or_else(|| self.peer.to_string(), |address| address.to_string())
    }
}
