//! The broker's certificate, key and client CA, reloaded when their files change.
//!
//! Each handshake compares the files' contents with those last seen. That costs a small fraction of the handshake, and works however
//! they are replaced: in place, by rename, or through a symbolic link.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{NamedGroup, ServerConfig, ServerConnection};

use crate::tls::{Pem, explain, is_absent, provider};

use super::certificate::Certificate;

/// The folder of a data directory with the default certificate.
pub(crate) const TLS_DIR: &str = "tls";
pub(crate) const SERVER_CHAIN: &str = "server.pem";
pub(crate) const SERVER_KEY: &str = "server.key";

/// Chain, key and client CA as they were read.
type Contents = (Pem, Pem, Option<Pem>);

/// A loaded certificate.
#[derive(Debug)]
pub(in crate::net) struct Identity {
    config: Arc<ServerConfig>,
    pub(super) names: Rc<[String]>,
}

impl Identity {
    fn load((chain, key, client_ca): &Contents) -> Result<Self, String> {
        let pair = chain.with_key(key)?;
        let verifier = match client_ca {
            Some(ca) => WebPkiClientVerifier::builder_with_provider(ca.roots()?.into(), provider())
                .allow_unauthenticated()
                .build()
                .map_err(|error| format!("{}: {error}", ca.origin))?,
            None => WebPkiClientVerifier::no_client_auth(),
        };
        // rustls picks P-384 whenever a client lists it, which costs an extra round trip and ten times the CPU of X25519 or P-256.
        let mut algorithms = Arc::unwrap_or_clone(provider());
        algorithms
            .kx_groups
            .retain(|group| group.name() != NamedGroup::secp384r1);
        let mut config = ServerConfig::builder_with_provider(algorithms.into())
            .with_safe_default_protocol_versions()
            .map_err(|error| explain(&error))?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(pair);
        // No resumption: it would outlive a client certificate, and a client that only writes would reset its connection, and lose
        // records, by closing it with an unread ticket.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let Certificate {
            names,
            not_after,
            defect,
            ..
        } = Certificate::first_of(chain)?;
        log::info!(
            "loaded the TLS certificate {} for {names:?}, valid until {not_after}",
            chain.origin
        );
        if let Some(defect) = defect {
            log::warn!(
                "clients may reject the certificate {}: {defect}",
                chain.origin
            );
        }
        Ok(Self {
            config: Arc::new(config),
            names: names.into(),
        })
    }

    pub(super) fn accept(&self) -> Result<ServerConnection, rustls::Error> {
        ServerConnection::new(Arc::clone(&self.config))
    }
}

/// The files, and the last valid identity that they had.
#[derive(Debug)]
pub(crate) struct IdentityFiles {
    chain: PathBuf,
    key: PathBuf,
    client_ca: Option<PathBuf>,
    /// The default folder, unless flags demand TLS. `mini-broker secure` creates and removes it while the broker runs.
    optional_dir: Option<PathBuf>,
    seen: Option<Result<Contents, String>>,
    identity: Option<Identity>,
}

impl IdentityFiles {
    /// Loads `pair`, a chain and its key, or else the data directory's own if it has one.
    pub(crate) fn open(
        data_dir: &Path,
        pair: Option<(PathBuf, PathBuf)>,
        client_ca: Option<PathBuf>,
    ) -> Result<Self, String> {
        let dir = data_dir.join(TLS_DIR);
        let is_optional = pair.is_none() && client_ca.is_none();
        let (chain, key) = pair.unwrap_or_else(|| (dir.join(SERVER_CHAIN), dir.join(SERVER_KEY)));
        let mut files = Self {
            chain,
            key,
            client_ca,
            optional_dir: is_optional.then_some(dir),
            seen: None,
            identity: None,
        };
        files.reload()?;
        Ok(files)
    }

    /// The identity for a new connection; `None` without a certificate.
    pub(in crate::net) fn current(&mut self) -> Option<&Identity> {
        if let Err(error) = self.reload() {
            log::warn!("the TLS certificate is not reloaded: {error}");
        }
        self.identity.as_ref()
    }

    /// Reports each invalid state of the files once.
    pub(crate) fn is_loaded(&self) -> bool {
        self.identity.is_some()
    }

    fn reload(&mut self) -> Result<(), String> {
        if let Some(dir) = &self.optional_dir {
            let is_off = match self.identity {
                Some(_) => is_absent(dir),
                None => is_absent(&self.chain) && is_absent(&self.key),
            };
            if is_off {
                (self.seen, self.identity) = (None, None);
                return Ok(());
            }
        }
        let contents = self.read();
        if self.seen.as_ref() != Some(&contents) {
            self.seen = Some(contents.clone());
            self.identity = Some(Identity::load(&contents?)?);
        }
        Ok(())
    }

    fn read(&self) -> Result<Contents, String> {
        let client_ca = self.client_ca.as_deref().map(Pem::read).transpose()?;
        Ok((Pem::read(&self.chain)?, Pem::read(&self.key)?, client_ca))
    }
}
