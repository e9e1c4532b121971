//! What a session knows about its TLS connection.

use std::rc::Rc;

use crate::tls::covers;

/// The result of a TLS handshake.
#[derive(Debug)]
pub(crate) struct TlsInfo {
    /// The DNS names, in lower case, and IP addresses of the broker's certificate.
    pub(crate) names: Rc<[String]>,
    /// The name that the client requested (SNI).
    pub(crate) server_name: Option<String>,
    /// The common name of the client's verified certificate.
    pub(crate) common_name: Option<String>,
}

impl TlsInfo {
    /// The host to advertise to a client that reached `local`: one that passes its verification of the certificate.
    pub(super) fn advertised_host<'a>(&'a self, local: &'a str) -> &'a str {
        let own = self
            .names
            .iter()
            .map(String::as_str)
            .filter(|name| !name.starts_with('*'));
        let mut candidates = self
            .server_name
            .as_deref()
            .into_iter()
            .chain([local])
            .chain(own);
        candidates
            .find(|host| covers(&self.names, host))
            .unwrap_or(local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advertised_host_is_one_that_the_certificate_covers() {
        for (names, server_name, expected) in [
            ("a.test b.test 10.0.0.1", Some("b.test"), "b.test"),
            ("a.test 10.0.0.1", Some("other.test"), "10.0.0.1"),
            ("a.test 10.0.0.1", None, "10.0.0.1"),
            ("*.a.test a.test", None, "a.test"),
            ("*.a.test a.test", Some("x.a.test"), "x.a.test"),
            ("*.a.test a.test", Some("y.x.a.test"), "a.test"),
            ("*.a.test", None, "10.0.0.1"),
        ] {
            let info = TlsInfo {
                names: names.split(' ').map(str::to_owned).collect(),
                server_name: server_name.map(str::to_owned),
                common_name: None,
            };
            assert_eq!(info.advertised_host("10.0.0.1"), expected, "{info:?}");
        }
    }
}
