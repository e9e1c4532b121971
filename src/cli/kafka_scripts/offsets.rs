//! `kafka-get-offsets`.

use std::fmt::Write as _;
use std::ops::RangeInclusive;

use regex_lite::Regex;

use crate::cli::failure::{Failure, failed};
use crate::cli::online::print_out;
use crate::kafka_client::{EARLIEST, LATEST};

use super::requests;
use super::target::{BROKER_WAIT, Target};
use super::values::topic_pattern;

/// Print TOPIC:PARTITION:OFFSET for each partition; `mini-broker topics describe` shows both ends
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-get-offsets")]
pub(super) struct Args {
    #[command(flatten)]
    target: Target,
    /// The topics; default: all
    #[arg(long, value_name = "REGEX", value_parser = topic_pattern)]
    topic: Option<Regex>,
    /// Partition numbers between commas; default: all
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    partitions: Vec<i32>,
    /// Between commas: REGEX, REGEX:N, or REGEX:FROM-TO, which excludes TO
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = selection, conflicts_with_all = ["topic", "partitions"])]
    topic_partitions: Vec<(Regex, RangeInclusive<i32>)>,
    /// latest (-1), earliest (-2), max-timestamp (-3), or milliseconds since 1970
    #[arg(long, default_value = "latest", value_parser = time, allow_negative_numbers = true)]
    time: i64,
    /// Leave out the broker's internal topics
    #[arg(long)]
    exclude_internal_topics: bool,
    /// Accepted without effect
    #[arg(long = "offsets", value_name = "N")]
    _offsets: Option<u32>,
}

fn time(text: &str) -> Result<i64, &'static str> {
    match text {
        "latest" => Ok(LATEST),
        "earliest" | "earliest-local" | "-4" => Ok(EARLIEST),
        "max-timestamp" => Ok(-3),
        _ => text
            .parse()
            .ok()
            .filter(|ms| *ms >= -3)
            .ok_or("use latest, earliest, max-timestamp, or milliseconds since 1970"),
    }
}

fn selection(text: &str) -> Result<(Regex, RangeInclusive<i32>), String> {
    let (topics, range) = text.split_once(':').unwrap_or((text, ""));
    let number = |text: &str, default: i32| match text {
        "" => Ok(default),
        _ => text
            .parse()
            .map_err(|_| "use TOPIC, TOPIC:N or TOPIC:FROM-TO"),
    };
    let range = match range.split_once('-') {
        Some((from, to)) => number(from, 0)?..=number(to, i32::MAX)?.saturating_sub(1),
        None => number(range, 0)?..=number(range, i32::MAX)?,
    };
    Ok((
        topic_pattern(if topics.is_empty() { ".*" } else { topics })?,
        range,
    ))
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let mut cluster = self.target.wait(BROKER_WAIT)?;
        let mut partitions = Vec::new();
        for (name, topic) in &cluster.topics {
            if !(topic.is_internal && self.exclude_internal_topics) {
                let indexes = topic
                    .leaders
                    .keys()
                    .filter(|index| self.selects(name, **index));
                partitions.extend(indexes.map(|index| (name.clone(), *index)));
            }
        }
        if partitions.is_empty() || self.topic.is_none() {
            super::warn_if_hidden(&mut cluster, "topics");
        }
        if partitions.is_empty() {
            return Err(failed(
                "Could not match any topic-partitions with the specified filters",
            ));
        }
        let mut out = String::new();
        for ((topic, index), offset) in
            requests::offsets_at(&mut cluster.any, &partitions, self.time).map_err(failed)?
        {
            let _ = writeln!(out, "{topic}:{index}:{offset}");
        }
        print_out(out.as_bytes())
    }

    fn selects(&self, topic: &str, index: i32) -> bool {
        if self.topic_partitions.is_empty() {
            return self
                .topic
                .as_ref()
                .is_none_or(|pattern| pattern.is_match(topic))
                && (self.partitions.is_empty() || self.partitions.contains(&index));
        }
        self.topic_partitions
            .iter()
            .any(|(pattern, range)| range.contains(&index) && pattern.is_match(topic))
    }
}
