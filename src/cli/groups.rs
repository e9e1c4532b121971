//! `mini-broker groups`: how far consumers are, and where they go on.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::process::ExitCode;

use clap::Subcommand;
use serde_json::Value;

use crate::api::{ErrorCode, OffsetSpec, TimeSpec, counted, quoted};
use crate::client::{Admin, Committed, Error, PartitionOffsets};

use super::failure::{Stop, failure};
use super::online::{self, Cell, Connect, Rows, write_out};
use super::target::{no_partition, parse_target, skip_offline};
use super::{Failure, say, start_words};

/// List, describe, explain or reset consumer groups.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

const EXAMPLES: &str = "\
Examples:
  mini-broker groups list --long
  mini-broker groups describe billing
  mini-broker groups explain billing
  mini-broker groups reset billing --topic orders --to-earliest --dry-run
  mini-broker groups reset billing --topic orders --to-time 2026-01-31T00:00:00Z
  mini-broker groups reset billing --all-topics --shift-by -100
  mini-broker groups delete billing --if-exists";

#[derive(Debug, Subcommand)]
enum Action {
    /// Print a line for each group: name, members, topics
    List {
        /// Also print type, state and total lag; the default on a terminal
        #[arg(short, long)]
        long: bool,
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Print a line for each partition: topic, partition, committed offset, latest, lag, owner; for a queue also ready, locked, delayed, failed
    Describe {
        /// Name of the group
        group: String,
        /// Only this topic
        #[arg(long, value_parser = online::topic)]
        topic: Option<String>,
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Say why a group is stuck or behind, with the evidence and the next step
    Explain {
        /// Name of the group
        group: String,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Reset a group's offsets, and print a line for each partition: topic, partition, committed offset before, and after
    Reset(Reset),
    /// Delete groups without consumers, with their committed offsets
    Delete(Delete),
}

#[derive(Debug, clap::Args)]
struct Delete {
    /// Group names
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Succeed if a group does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    connect: Connect,
}

impl Delete {
    fn run(&self) -> Result<(), Failure> {
        let mut admin = self.connect.admin()?;
        // One that cannot be deleted keeps none of the others.
        let failures = self
            .groups
            .iter()
            .filter_map(|group| match admin.delete_group(group) {
                Err(error) if self.if_exists && error.is_refusal(ErrorCode::UnknownGroup) => None,
                result => result.map_err(failure).err(),
            });
        failures.reduce(Failure::and).map_or(Ok(()), Err)
    }
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
struct Reset {
    /// Name of the group
    group: String,
    /// The topic, or one of its partitions
    #[arg(
        long,
        value_name = "TOPIC[/PARTITION]",
        required_unless_present = "all_topics"
    )]
    topic: Option<String>,
    /// Every topic in which the group has committed offsets or consumers
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    #[command(flatten)]
    to: To,
    /// Print the result, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Reset even if consumers are connected, whose next ACK overwrites the new offset, or if the group was never used
    #[arg(long)]
    force: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct To {
    /// Reset to the earliest record
    #[arg(long = "to-earliest")]
    earliest: bool,
    /// Reset to the end
    #[arg(long = "to-latest")]
    latest: bool,
    /// Reset to this offset
    #[arg(long = "to-offset", value_name = "N", value_parser = online::plain_offset)]
    offset: Option<i64>,
    /// Reset to the first record at or after a time: milliseconds, RFC 3339, or `-<n>s|m|h|d`
    #[arg(long = "to-time", value_name = "TIME", value_parser = online::time, allow_hyphen_values = true)]
    time: Option<TimeSpec>,
    /// Shift by this many offsets, back if negative; stops at the ends of the log
    #[arg(long = "shift-by", value_name = "N", allow_negative_numbers = true)]
    shift: Option<i64>,
}

impl To {
    fn offset(&self) -> OffsetSpec {
        match (self.offset, self.time) {
            (Some(offset), _) => OffsetSpec::Offset(offset),
            (None, Some(time)) => OffsetSpec::Time(time),
            (None, None) if self.latest => OffsetSpec::Latest,
            (None, None) => OffsetSpec::Earliest,
        }
    }
}

/// Does it.
///
/// # Errors
/// What the broker refused, or that it cannot be reached.
pub fn run(args: &Args) -> Result<ExitCode, Failure> {
    start_words();
    match &args.action {
        Action::List {
            long,
            json,
            connect,
        } if *long || !json && std::io::stdout().is_terminal() => {
            list_long(&mut connect.admin()?, *json)?;
        }
        Action::List { json, connect, .. } => list(&mut connect.admin()?, *json)?,
        Action::Describe {
            group,
            topic,
            json,
            connect,
        } => describe(&mut connect.admin()?, group, topic.as_deref(), *json)?,
        Action::Explain {
            group,
            json,
            connect,
        } => explain(&mut connect.admin()?, group, *json)?,
        Action::Reset(reset) => reset.run()?,
        Action::Delete(delete) => delete.run()?,
    }
    Ok(ExitCode::SUCCESS)
}

fn list(admin: &mut Admin, is_json: bool) -> Result<(), Failure> {
    let mut rows = Rows::new(is_json);
    for (name, members, topics) in admin.group_rows().map_err(failure)? {
        rows.row(&[
            ("group", Cell::Bytes(&name)),
            ("members", members.into()),
            ("topics", topics.into()),
        ]);
    }
    rows.print()?;
    online::warn_if_filtered(admin, &["groups", "topics"])
}

fn list_long(admin: &mut Admin, is_json: bool) -> Result<(), Failure> {
    let mut rows = Rows::new(is_json);
    for ((name, members, topics), kind, state, lag) in admin.group_lags().map_err(failure)? {
        rows.row(&[
            ("group", Cell::Bytes(&name)),
            ("members", members.into()),
            ("topics", topics.into()),
            ("type", kind.as_str().into()),
            ("state", state.as_str().into()),
            ("lag", lag.into()),
        ]);
    }
    rows.print()?;
    online::warn_if_filtered(admin, &["groups", "topics"])
}

/// The topics in which the group has committed offsets or consumers, each with all its partitions.
fn used_topics(admin: &mut Admin, group: &str) -> Result<Vec<(String, Vec<Committed>)>, Failure> {
    let mut used = Vec::new();
    let (topics, are_used) = match admin.group_topics(group)? {
        Some(topics) => (topics, true),
        None => (
            admin
                .topics()?
                .into_iter()
                .map(|topic| topic.name)
                .collect(),
            false,
        ),
    };
    for topic in topics {
        let partitions = match admin.committed(group, &topic) {
            // It was deleted since it was listed.
            Err(error) if error.is_refusal(ErrorCode::UnknownTopic) => continue,
            result => result.map_err(failure)?,
        };
        if are_used
            || partitions
                .iter()
                .any(|row| row.offset.is_some() || row.owner.is_some())
        {
            used.push((topic, partitions));
        }
    }
    online::warn_if_filtered(admin, &["topics"])?;
    if used.is_empty() {
        say(&format!(
            "group {} has no committed offsets and no consumers",
            quoted(group.as_bytes())
        ));
    }
    Ok(used)
}

/// The offsets that open transactions hold back, for each partition that has any.
fn held_back<'a>(
    admin: &mut Admin,
    topics: impl Iterator<Item = &'a String>,
) -> Result<BTreeMap<(&'a String, u32), u64>, Error> {
    let mut held = BTreeMap::new();
    for topic in topics {
        // In this order, a record that arrives in between does not count.
        let ends = admin.offsets_with(topic, " isolation=uncommitted");
        let (ends, stable) = match ends.and_then(|ends| Ok((ends, admin.offsets(topic)?))) {
            // The topic is gone, or the broker has no transactions.
            Err(Error::Refused(_)) => continue,
            result => result?,
        };
        let pairs = ends
            .iter()
            .zip(&stable)
            .filter(|(end, stable)| end.latest > stable.latest);
        held.extend(
            pairs.map(|(end, stable)| ((topic, end.partition), end.latest.abs_diff(stable.latest))),
        );
    }
    Ok(held)
}

fn describe(
    admin: &mut Admin,
    group: &str,
    topic: Option<&str>,
    is_json: bool,
) -> Result<(), Failure> {
    let topics = match topic {
        Some(topic) => vec![(
            topic.to_owned(),
            admin.committed(group, topic).map_err(failure)?,
        )],
        None => used_topics(admin, group)?,
    };
    let queue = match admin.queue(group, "") {
        // It is no queue, or the broker has none.
        Err(Error::Refused(_)) => Vec::new(),
        result => result?.partitions,
    };
    let queue: BTreeMap<_, _> = queue
        .iter()
        .map(|row| ((&row.topic, row.partition), row))
        .collect();
    let held = held_back(admin, topics.iter().map(|(name, _)| name))?;
    // Scripts rely on the number of tab-separated fields.
    let shows_held = !held.is_empty() && (is_json || std::io::stdout().is_terminal());
    let mut rows = Rows::new(is_json);
    for (name, partitions) in &topics {
        for row in partitions {
            let mut cells = vec![
                ("topic", name.as_str().into()),
                ("partition", row.partition.into()),
                ("committed", Cell::of(row.offset)),
                ("latest", row.latest.into()),
                ("lag", row.lag.into()),
                ("owner", Cell::of(row.owner.as_deref())),
            ];
            if shows_held {
                let held = held.get(&(name, row.partition)).copied().unwrap_or(0);
                cells.insert(5, ("held", held.into()));
            }
            if let Some(jobs) = queue.get(&(name, row.partition)) {
                cells.extend([
                    ("ready", jobs.ready.into()),
                    ("locked", jobs.locked.into()),
                    ("delayed", jobs.delayed.into()),
                    ("failed", jobs.failed.into()),
                ]);
            }
            rows.row(&cells);
        }
    }
    if !held.is_empty() && !shows_held {
        let held = counted(held.values().sum::<u64>(), "more record");
        say(&format!(
            "behind open transactions, and not in the lag: {held}; see `mini-broker groups explain`"
        ));
    }
    rows.print()
}

fn explain(admin: &mut Admin, group: &str, is_json: bool) -> Result<(), Failure> {
    let mut out = admin.diagnose(Some(group))?.concat();
    if !is_json {
        let found: Value =
            serde_json::from_slice(&out).map_err(|error| Error::Protocol(error.to_string()))?;
        let text = |key| found.get(key).and_then(Value::as_str);
        let evidence = found
            .get("evidence")
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        let step = [text("advice"), text("command")]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(" ");
        let lines = text("summary")
            .into_iter()
            .chain(evidence.filter_map(Value::as_str));
        out = lines
            .chain([&*step])
            .collect::<Vec<_>>()
            .join("\n")
            .trim_end()
            .into();
    }
    out.push(b'\n');
    match write_out(&out) {
        Err(Stop::Failed(failure)) => Err(failure),
        Ok(()) | Err(Stop::Quiet) => Ok(()),
    }
}

/// One partition of a reset.
struct Move {
    topic: String,
    partition: u32,
    from: Option<i64>,
    to: i64,
}

impl Reset {
    fn run(&self) -> Result<(), Failure> {
        let target = self.topic.as_deref().map(parse_target).transpose()?;
        let mut admin = self.connect.admin()?;
        // All are planned before the first is set, so that a refusal changes nothing.
        let (mut moves, mut skipped) = (Vec::new(), Vec::new());
        if let Some((topic, only)) = target {
            moves = self.plan(&mut admin, topic, only, &mut skipped)?;
        } else {
            for (topic, _) in used_topics(&mut admin, &self.group)? {
                moves.extend(self.plan(&mut admin, &topic, None, &mut skipped)?);
            }
        }
        let mut rows = Rows::new(self.json);
        for Move {
            topic,
            partition,
            from,
            to,
        } in moves
        {
            if !self.dry_run
                && let Err(error) =
                    admin.commit(&self.group, &topic, partition, OffsetSpec::Offset(to))
            {
                // Those before it are moved.
                rows.print()?;
                return Err(failure(error));
            }
            rows.row(&[
                ("topic", topic.as_str().into()),
                ("partition", partition.into()),
                ("from", Cell::of(from)),
                ("to", to.into()),
            ]);
        }
        rows.print()?;
        skipped.into_iter().reduce(Failure::and).map_or(Ok(()), Err)
    }

    fn plan(
        &self,
        admin: &mut Admin,
        topic: &str,
        only: Option<u32>,
        skipped: &mut Vec<Failure>,
    ) -> Result<Vec<Move>, Failure> {
        let mut offsets = admin.offsets(topic).map_err(failure)?;
        let before = match admin.committed(&self.group, topic) {
            Err(error) if self.force && error.is_refusal(ErrorCode::UnknownGroup) => Vec::new(),
            result => result.map_err(failure)?,
        };
        let count = offsets.len();
        offsets.retain(|ends| only.is_none_or(|only| only == ends.partition));
        if offsets.is_empty() {
            return Err(no_partition(topic, only.unwrap_or_default(), count));
        }
        skipped.extend(skip_offline(admin, topic, &mut offsets)?);
        let mut moves = Vec::new();
        for ends in &offsets {
            let row = before.get(ends.partition as usize);
            if let Some(owner) = row.and_then(|row| row.owner.as_deref())
                && !self.force
                && !self.dry_run
            {
                return Err(Failure::Failed(format!(
                    "{owner} consumes {topic}/{} in group {}: stop the group's consumers, or use --force (their next ACK overwrites the new offset)",
                    ends.partition,
                    quoted(self.group.as_bytes())
                )));
            }
            let from = row.and_then(|row| row.offset);
            let to = match self.to.shift {
                Some(shift) => shifted(from, shift, ends),
                None => admin
                    .resolve(topic, ends.partition, self.to.offset())
                    .map_err(failure)?,
            };
            moves.push(Move {
                topic: topic.to_owned(),
                partition: ends.partition,
                from,
                to,
            });
        }
        Ok(moves)
    }
}

/// Without a committed offset, a shift starts at the earliest one, as lag does.
fn shifted(from: Option<i64>, shift: i64, ends: &PartitionOffsets) -> i64 {
    from.unwrap_or(ends.earliest)
        .saturating_add(shift)
        .min(ends.latest)
        .max(ends.earliest)
}
