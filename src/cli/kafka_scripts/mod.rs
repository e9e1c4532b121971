//! What the binary does under the names of Kafka's scripts, which health checks and init containers call.

mod topics;

use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;

use crate::api::counted;
use crate::mirror::{Bootstrap, Cluster, Error};
use crate::protocol::wire::{APIS, Api};

use super::failure::{Failure, failed};
use super::online::{self, print_out};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// How Kafka's scripts name a broker.
#[derive(Debug, clap::Args)]
struct Target {
    /// Address of the broker
    #[arg(long, required = true, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// Properties for TLS and SASL
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl Target {
    /// Tries each address until one responds, for up to `patience`; without any, once.
    fn wait(&self, patience: Duration) -> Result<Cluster, Failure> {
        let servers = self.bootstrap_server.as_deref();
        let bootstrap = match &self.command_config {
            Some(path) => Bootstrap::from_file(path, servers),
            None => Bootstrap::parse(servers.unwrap_or_default(), online::endpoint),
        };
        let (bootstrap, start) = (bootstrap.map_err(Failure::Failed)?, Instant::now());
        let (sender, receiver) = mpsc::channel();
        // One attempt can take longer than that if the broker accepts connections but does not respond.
        thread::spawn(move || {
            loop {
                match Cluster::connect("the broker", &bootstrap) {
                    Err(Error::Retriable(_)) if start.elapsed() < patience => {
                        thread::sleep(RETRY_INTERVAL);
                    }
                    result => break drop(sender.send(result)),
                }
            }
        });
        let result = match patience {
            Duration::ZERO => receiver.recv().ok(),
            _ => receiver.recv_timeout(patience + 2 * RETRY_INTERVAL).ok(),
        };
        let late = || failed(format!("the broker did not respond within {patience:?}"));
        result.ok_or_else(late)?.map_err(|error| match error {
            Error::Retriable(cause)
                if self.command_config.is_none() && cause.contains("closed") =>
            {
                failed(format!(
                    "{cause}; a broker with users or TLS needs --command-config"
                ))
            }
            error => failed(error),
        })
    }
}

/// Print the Kafka APIs of a broker; `mini-broker status` shows its health
#[derive(Debug, Parser)]
#[command(name = "kafka-broker-api-versions", version, infer_long_args = true)]
struct ApiVersions {
    #[command(flatten)]
    target: Target,
}

/// The part of Confluent's utility that waits for a broker
#[derive(Debug, Parser)]
#[command(name = "cub")]
enum Cub {
    /// Wait until the broker responds
    KafkaReady {
        /// How many brokers must run; mini-broker is one
        expected_brokers: usize,
        /// Seconds to wait
        timeout: u32,
        /// Address of the broker; default: that of --config
        #[arg(
            short,
            long = "bootstrap_broker_list",
            required_unless_present = "config"
        )]
        bootstrap: Option<String>,
        /// Properties for TLS and SASL
        #[arg(short, long)]
        config: Option<PathBuf>,
    },
}

/// `None` if the program has another name.
pub(super) fn run(args: &[OsString]) -> Option<Result<ExitCode, Failure>> {
    let name = Path::new(args.first()?).file_name()?.to_str()?;
    let parsed = match name.strip_suffix(".sh").unwrap_or(name) {
        "kafka-topics" => parse::<topics::Args>(args).map(|args| args.run()),
        "kafka-broker-api-versions" => parse::<ApiVersions>(args).map(|args| args.run()),
        "cub" => parse(args).map(Cub::run),
        _ => return None,
    };
    Some(parsed.unwrap_or_else(|error| {
        if !error.use_stderr() {
            return print_out(error.to_string().as_bytes()).map(|()| ExitCode::SUCCESS);
        }
        let message = format!(
            "{}; this {name} has only the common options, so use `mini-broker {}`",
            super::usage_line(&error),
            equivalent(name, args)
        );
        // Kafka's scripts exit with 1 for wrong arguments too.
        Err(if name == "cub" {
            Failure::Usage(message)
        } else {
            Failure::Failed(message)
        })
    }))
}

/// Our command for the arguments that a script has refused.
fn equivalent(script: &str, args: &[OsString]) -> &'static str {
    let words = args
        .iter()
        .filter_map(|arg| arg.to_str()?.split('=').next());
    let has = |option| words.clone().any(|word| word == option);
    let found = topics::EQUIVALENTS
        .iter()
        .find(|(options, _)| options.split(' ').all(has));
    match found {
        _ if !script.starts_with("kafka-topics") => "status --connect HOST:PORT",
        Some((_, ours)) => ours,
        None => "topics --help",
    }
}

fn parse<T: Parser>(args: &[OsString]) -> Result<T, clap::Error> {
    super::start_words();
    super::secrets::parse(args, |args| T::try_parse_from(args))
}

impl ApiVersions {
    /// Like Kafka's script, it does not wait for the broker.
    fn run(&self) -> Result<ExitCode, Failure> {
        let cluster = self.target.wait(Duration::ZERO)?;
        let lines = cluster.any.versions.iter().map(|api| {
            let (key, min, max) = (api.api_key, api.min_version, api.max_version);
            let name = Api::find(APIS, key).map_or("UNKNOWN", |api| api.name);
            let from = if min == max {
                String::new()
            } else {
                format!("{min} to ")
            };
            format!("\t{name}({key}): {from}{max} [usable: {max}]")
        });
        let lines = lines.collect::<Vec<_>>().join(",\n");
        let mut out = String::new();
        for (id, address) in &cluster.nodes {
            let address = address.escape_debug();
            let _ = writeln!(
                out,
                "{address} (id: {id} rack: null isFenced: false) -> (\n{lines}\n)"
            );
        }
        print_out(out.as_bytes()).map(|()| ExitCode::SUCCESS)
    }
}

impl Cub {
    fn run(self) -> Result<ExitCode, Failure> {
        let Self::KafkaReady {
            expected_brokers,
            timeout,
            bootstrap,
            config,
        } = self;
        let target = Target {
            bootstrap_server: bootstrap,
            command_config: config,
        };
        let cluster = target.wait(Duration::from_secs(timeout.into()))?;
        if cluster.nodes.len() < expected_brokers {
            return Err(Failure::Failed(format!(
                "expected {} but found {}; mini-broker runs as a single node",
                counted(expected_brokers, "broker"),
                cluster.nodes.len()
            )));
        }
        Ok(ExitCode::SUCCESS)
    }
}
