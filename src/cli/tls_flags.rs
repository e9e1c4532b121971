//! The TLS flags of `serve`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::addr::Address;
use crate::net::tls::acceptor::{Acceptor, Plaintext};
use crate::net::tls::identity::IdentityFiles;

use super::Failure;

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(super) struct TlsFlags {
    /// Certificate chain in PEM format, reloaded when it changes; default: tls/server.pem in the data directory, if present
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,

    /// Private key of --tls-cert, in PEM format
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,

    /// Accept client certificates of the CAs in this PEM file; the common name is the user
    #[arg(long, value_name = "FILE")]
    tls_client_ca: Option<PathBuf>,

    /// Who may omit TLS once a certificate or a user exists
    #[arg(long, value_name = "local|any|none", default_value = "local")]
    plaintext: Plaintext,
}

impl TlsFlags {
    /// Loads the certificate, if there is one.
    pub(super) fn acceptor(&self, data_dir: &Path) -> Result<Acceptor, Failure> {
        Ok(Acceptor::new(self.files(data_dir)?, self.plaintext))
    }

    pub(super) fn has_certificate(&self, data_dir: &Path) -> Result<bool, Failure> {
        Ok(self.files(data_dir)?.is_loaded())
    }

    fn files(&self, data_dir: &Path) -> Result<IdentityFiles, Failure> {
        let pair = self.tls_cert.clone().zip(self.tls_key.clone());
        IdentityFiles::open(data_dir, pair, self.tls_client_ca.clone()).map_err(Failure::Failed)
    }
}

/// Warns once that a broker without users listens beyond loopback.
pub(super) fn warn_if_exposed(listening: &[Address]) {
    let mut sockets = listening
        .iter()
        .filter_map(|address| address.to_string().parse::<SocketAddr>().ok());
    if let Some(address) = sockets.find(|address| !address.ip().to_canonical().is_loopback()) {
        log::warn!(
            "everyone who reaches {address} can read and delete all records; protect the broker with `mini-broker secure`"
        );
    }
}
