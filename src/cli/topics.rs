//! `mini-broker topics`: what there is, and what it is like.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Subcommand;

use crate::api::ErrorCode;
use crate::client::{Admin, ConfigSource, Error, PartitionHealth};

use super::failure::failure;
use super::online::{self, Cell, Connect, Rows, borrowed};
use super::{Failure, start_words};

/// List, create, alter, describe, trim or delete topics.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

const EXAMPLES: &str = "\
Examples:
  mini-broker topics list
  mini-broker topics create orders --partitions 3 --config retention.ms=-1 --if-not-exists
  mini-broker topics alter orders --partitions 6 --config retention.ms=default
  mini-broker topics describe orders --json
  mini-broker topics trim orders --before 2026-01-31
  mini-broker topics delete orders --if-exists";

#[derive(Debug, Subcommand)]
enum Action {
    /// Print a line for each topic: name, partitions, records, bytes
    List {
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Create a topic
    Create {
        /// Name of the topic
        #[arg(value_parser = online::topic)]
        topic: String,
        /// Number of partitions; default: num.partitions of the broker
        #[arg(short, long, value_name = "N", value_parser = online::partitions)]
        partitions: Option<u32>,
        /// Accepted for scripts that were written for Kafka; there is always one replica
        #[arg(short, long, visible_alias = "replicas", value_name = "N", value_parser = online::replication_factor)]
        replication_factor: Option<u64>,
        /// A setting of the topic; repeat for more
        #[arg(long, value_name = "NAME=VALUE", value_parser = online::config)]
        config: Vec<(String, String)>,
        /// Do nothing if the topic exists
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Change settings of a topic, or add partitions
    Alter {
        /// Name of the topic
        #[arg(value_parser = online::topic)]
        topic: String,
        /// New number of partitions; it can only grow
        #[arg(short, long, value_name = "N", value_parser = online::partitions)]
        partitions: Option<u32>,
        /// A setting of the topic; the value `default` restores the broker's value; repeat for more
        #[arg(long, value_name = "NAME=VALUE", value_parser = online::config)]
        config: Vec<(String, String)>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Print the settings of a topic (name, value, source) and its partitions (number, earliest, latest, bytes, segments, health)
    Describe {
        /// Name of the topic
        #[arg(value_parser = online::topic)]
        topic: String,
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connect: Connect,
    },
    Trim(super::trim::Args),
    /// Delete topics and all their records
    Delete {
        /// Names of the topics
        #[arg(required = true)]
        topics: Vec<String>,
        /// Ignore topics that do not exist
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        connect: Connect,
    },
}

/// Does it. What changes something prints nothing.
///
/// # Errors
/// What the broker refused, or that it cannot be reached.
pub fn run(args: &Args) -> Result<ExitCode, Failure> {
    start_words();
    match &args.action {
        Action::List { json, connect } => list(&mut connect.admin()?, *json)?,
        Action::Create {
            topic,
            partitions,
            config,
            replication_factor,
            if_not_exists,
            connect,
        } => {
            online::warn_of_replicas(*replication_factor);
            let created = connect
                .admin()?
                .create(topic, *partitions, &borrowed(config));
            content_with(created, *if_not_exists, ErrorCode::TopicExists)?;
        }
        Action::Alter {
            topic,
            partitions,
            config,
            connect,
        } => {
            if partitions.is_none() && config.is_empty() {
                return Err(Failure::Usage(format!(
                    "no change given for {topic}: use --partitions N, --config NAME=VALUE, or both"
                )));
            }
            alter(&mut connect.admin()?, topic, *partitions, config)?;
        }
        Action::Describe {
            topic,
            json,
            connect,
        } => describe(&mut connect.admin()?, topic, *json)?,
        Action::Trim(args) => super::trim::run(args)?,
        Action::Delete {
            topics,
            if_exists,
            connect,
        } => {
            let mut admin = connect.admin()?;
            // One that cannot be deleted keeps none of the others.
            let failures = topics.iter().filter_map(|topic| {
                let deleted = admin.delete(topic);
                content_with(deleted, *if_exists, ErrorCode::UnknownTopic).err()
            });
            if let Some(failure) = failures.reduce(Failure::and) {
                return Err(failure);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn alter(
    admin: &mut Admin,
    topic: &str,
    partitions: Option<u32>,
    config: &[(String, String)],
) -> Result<(), Failure> {
    if config.is_empty() {
        let partitions = partitions.unwrap_or_default();
        return admin.partitions(topic, partitions).map_err(failure);
    }
    if let Some(wanted) = partitions {
        let there = admin.describe(topic).map_err(failure)?.partitions.len();
        if u32::try_from(there).is_ok_and(|there| wanted <= there) {
            // It is refused, and before anything was changed.
            admin.partitions(topic, wanted).map_err(failure)?;
        }
    }
    admin.alter(topic, &borrowed(config)).map_err(failure)?;
    let compacts =
        |(name, value): &(String, String)| name == "cleanup.policy" && value.contains("compact");
    if config.iter().any(compacts) {
        log::warn!(
            "the next compaction of {topic} deletes all but the last record of each key, and records without a key; 'mini-broker topics alter {topic} --config cleanup.policy=delete' keeps them"
        );
    }
    match partitions.map(|wanted| admin.partitions(topic, wanted)) {
        Some(Err(error)) => {
            let changed = Failure::Failed("the settings are changed already".to_owned());
            Err(failure(error).and(changed))
        }
        Some(Ok(())) | None => Ok(()),
    }
}

/// A refusal with that code is as good as an OK, where it was said so.
fn content_with(
    result: Result<(), Error>,
    is_content: bool,
    code: ErrorCode,
) -> Result<(), Failure> {
    match result {
        Err(error) if is_content && error.is_refusal(code) => Ok(()),
        result => result.map_err(failure),
    }
}

fn list(admin: &mut Admin, is_json: bool) -> Result<(), Failure> {
    let mut rows = Rows::new(is_json);
    for topic in admin.topics().map_err(failure)? {
        rows.row(&[
            ("topic", topic.name.as_str().into()),
            ("partitions", topic.partitions.into()),
            ("records", topic.records.into()),
            ("bytes", topic.bytes.into()),
        ]);
    }
    rows.print()?;
    online::warn_if_filtered(admin, &["topics"])
}

fn describe(admin: &mut Admin, topic: &str, is_json: bool) -> Result<(), Failure> {
    let description = admin.describe(topic).map_err(failure)?;
    let mut rows = Rows::new(is_json);
    for config in &description.configs {
        let source = match config.source {
            ConfigSource::Topic => "topic",
            ConfigSource::Broker => "broker",
            ConfigSource::Default => "default",
        };
        let value = Cell::from(config.value.as_str());
        let name = Cell::from(config.name.as_str());
        let cells = [
            ("config", name),
            ("value", value),
            ("source", source.into()),
        ];
        rows.kinds_row("config", &cells);
    }
    for partition in &description.partitions {
        let health = match partition.health {
            PartitionHealth::Ok => "ok",
            PartitionHealth::ReadOnly => "read_only",
            PartitionHealth::Damaged => "damaged",
        };
        let cells = [
            ("partition", partition.partition.into()),
            ("earliest", partition.earliest.into()),
            ("latest", partition.latest.into()),
            ("bytes", partition.bytes.into()),
            ("segments", partition.segments.into()),
            ("health", health.into()),
        ];
        rows.kinds_row("partition", &cells);
    }
    rows.print()
}
