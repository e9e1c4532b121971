//! `mini-broker topics trim`: deletes the oldest records of a topic.

use crate::api::OffsetSpec;

use super::failure::{Failure, failure};
use super::online::{self, Connect, Rows};
use super::target::{no_partition, parse_target, skip_offline};

/// Delete the records before an offset or time, and print each partition's earliest offset before and after
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Topic or partition to trim
    #[arg(value_name = "TOPIC[/PARTITION]")]
    target: String,

    /// First record to keep: an offset, a date, `-<n>s|m|h|d`, `-<n>` for the last n, or latest to keep none
    #[arg(long, value_name = "OFFSET", value_parser = online::offset, allow_hyphen_values = true)]
    before: OffsetSpec,

    /// Print the offsets without deleting anything
    #[arg(long)]
    dry_run: bool,

    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connect: Connect,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let (topic, only) = parse_target(&args.target)?;
    let mut admin = args.connect.admin()?;
    let mut partitions = admin.offsets(topic).map_err(failure)?;
    let count = partitions.len();
    partitions.retain(|ends| only.is_none_or(|only| only == ends.partition));
    match (only, args.before) {
        (Some(only), _) if partitions.is_empty() => return Err(no_partition(topic, only, count)),
        (None, OffsetSpec::Offset(offset)) if count > 1 => {
            return Err(Failure::Usage(format!(
                "--before {offset} is an offset in one partition, and topic {topic} has {count}: name one, as in {topic}/0"
            )));
        }
        _ => {}
    }
    let skipped = skip_offline(&mut admin, topic, &mut partitions)?;
    let mut rows = Rows::new(args.json);
    let result: Result<(), Failure> = partitions.iter().try_for_each(|ends| {
        // Unlike `Admin::resolve`, this needs no permission to read the records.
        let offset = match args.before {
            OffsetSpec::Offset(offset) => offset,
            OffsetSpec::Earliest => ends.earliest,
            OffsetSpec::Latest => ends.latest,
            OffsetSpec::Last(n) => ends.latest.saturating_sub_unsigned(n),
            OffsetSpec::Time(time) => admin
                .at(topic, ends.partition, time)?
                .map_or(ends.latest, |(offset, _)| offset),
        };
        let mut earliest = offset.max(ends.earliest);
        if !args.dry_run {
            (earliest, _) = admin.trim(topic, ends.partition, earliest)?;
        }
        rows.row(&[
            ("topic", topic.into()),
            ("partition", ends.partition.into()),
            ("before", ends.earliest.into()),
            ("after", earliest.into()),
        ]);
        Ok(())
    });
    // Partitions that were trimmed before a failure are printed too.
    rows.print()?;
    result?;
    skipped.map_or(Ok(()), Err)
}
