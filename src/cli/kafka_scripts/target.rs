//! How Kafka's scripts name a broker, and wait for it.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::cli::failure::Failure;
use crate::cli::online;
use crate::client::Endpoint;
use crate::mirror::{Bootstrap, Error, Overview, inspect};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
pub(super) struct Target {
    /// Address of the broker
    #[arg(long, required = true, value_name = "HOST:PORT")]
    pub(super) bootstrap_server: Option<String>,
    /// Properties for TLS and SASL
    #[arg(long, value_name = "FILE")]
    pub(super) command_config: Option<PathBuf>,
}

impl Target {
    /// Tries each address until one responds, for up to `patience`.
    pub(super) fn wait(&self, patience: Duration) -> Result<(Endpoint, Overview), Failure> {
        let servers = self.bootstrap_server.as_deref();
        let bootstrap = match &self.command_config {
            Some(path) => Bootstrap::from_file(path, servers),
            None => Bootstrap::parse(servers.unwrap_or_default(), online::endpoint),
        };
        let (bootstrap, start) = (bootstrap.map_err(Failure::Failed)?, Instant::now());
        loop {
            match inspect(&bootstrap) {
                Err(Error::Retriable(_)) if start.elapsed() < patience => {
                    std::thread::sleep(RETRY_INTERVAL);
                }
                result => return result.map_err(|error| Failure::Failed(error.to_string())),
            }
        }
    }
}
