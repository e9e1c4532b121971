//! `/metrics`: what Prometheus asks for.
//!
//! The figures of the broker come first, as they were when the request came. Then each metric of the partitions, of the committed offsets and of the groups
//! lists its series, some of them in a turn, so that thousands of partitions hold up no client. A scrape keeps its place by name, and nothing else of
//! what it lists.

#![forbid(unsafe_code)]

mod names;
mod process;

use std::collections::HashMap;
use std::time::Duration;

use crate::api::{Asked, Request as Ask, ResourceType, Response, Times};
use crate::broker::{Caller, TopicLags};
use crate::fs::Fs;
use crate::protocol::prometheus::{Kind, histogram, metric, number, seconds};
use crate::work::{self, Budget};

use super::Context;
use names::{
    COMMITS, FSYNCS, GROUP_INFO, GROUP_PROBLEM, MEMBERS, Metric, OMITTED, PARTITIONS,
    QUEUE_RECORDS, REQUESTS, STATS, TURNS,
};

/// Partitions that have series of their own, at most.
const PARTITIONS_MAX: usize = 5_000;

/// Committed offsets that have series of their own, at most, and groups.
const COMMITS_MAX: usize = 10_000;

/// Series that one turn appends, at most, those of the broker itself aside.
const SERIES_PER_PIECE: usize = 500;

/// How many of each kind have series of their own.
#[derive(Debug, Clone, Copy)]
struct Limits {
    partitions: usize,
    commits: usize,
}

/// A metric of which each partition, committed offset or group has a series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Listed {
    /// The one at that place in [`PARTITIONS`].
    Partitions(usize),
    /// The one at that place in [`COMMITS`].
    Commits(usize),
    Members,
    GroupInfo,
    Problems,
    Queues,
}

impl Listed {
    /// The metric behind it.
    fn next(self) -> Option<Self> {
        match self {
            Self::Partitions(at) if at + 1 < PARTITIONS.len() => Some(Self::Partitions(at + 1)),
            Self::Partitions(_) => Some(Self::Commits(0)),
            Self::Commits(at) if at + 1 < COMMITS.len() => Some(Self::Commits(at + 1)),
            Self::Commits(_) => Some(Self::Members),
            Self::Members => Some(Self::GroupInfo),
            Self::GroupInfo => Some(Self::Problems),
            Self::Problems => Some(Self::Queues),
            Self::Queues => None,
        }
    }
}

/// Where a list goes on.
#[derive(Debug, Default)]
struct Place {
    group: Vec<u8>,
    topic: String,
    partition: u32,
    /// How many series were written.
    count: usize,
}

/// An answer that is being written.
#[derive(Debug)]
pub(super) struct Scrape {
    /// The figures of the broker itself, until they are written.
    begun: Vec<u8>,
    limits: Limits,
    /// `None` when all are written.
    listed: Option<Listed>,
    place: Place,
}

impl Scrape {
    /// Takes the figures of the broker itself as they are now.
    pub(super) fn new<F: Fs>(context: &mut Context<'_, F>) -> Self {
        let limits = Limits {
            partitions: PARTITIONS_MAX,
            commits: COMMITS_MAX,
        };
        let stats = match context.ask(&Ask::Stats) {
            Ok(Response::Stats(stats)) => stats.into_iter().collect(),
            Ok(_) | Err(_) => HashMap::new(),
        };
        Self::with(limits, &stats, &context.caller)
    }

    fn with<F: Fs>(limits: Limits, stats: &HashMap<&str, u64>, caller: &Caller<'_, F>) -> Self {
        let mut begun = Vec::new();
        write_build(&mut begun);
        write_stats(stats, &mut begun);
        write_times(caller.times(), &mut begun);
        let partitions = stats.get("partitions").copied().unwrap_or_default();
        write_omitted(limits, partitions, caller, &mut begun);
        process::write(caller.started().wall_ms, &mut begun);
        Self {
            begun,
            limits,
            listed: Some(Listed::Partitions(0)),
            place: Place::default(),
        }
    }

    /// Appends the next piece. Returns whether that was the last.
    pub(super) fn write<F: Fs>(&mut self, caller: &Caller<'_, F>, out: &mut Vec<u8>) -> bool {
        out.append(&mut self.begun);
        let (mut room, mut lags) = (SERIES_PER_PIECE, TopicLags::default());
        let budget = Budget::new(work::PHASE / 4);
        while let Some(listed) = self.listed {
            if room == 0 || budget.is_spent() {
                return false;
            }
            let max = match listed {
                Listed::Partitions(_) => self.limits.partitions,
                _ => self.limits.commits,
            };
            // A diagnosis visits all partitions of its group.
            let step = if listed == Listed::Problems { 1 } else { room };
            let wanted = step.min(max - self.place.count);
            let written = self.place.write(listed, wanted, caller, &mut lags, out);
            self.place.count += written;
            room -= written;
            if written < wanted || self.place.count == max {
                self.listed = listed.next();
                self.place = Place::default();
            }
        }
        true
    }
}

impl Place {
    /// Appends the next series of a metric, so many at most. Returns how many there were.
    fn write<F: Fs>(
        &mut self,
        listed: Listed,
        wanted: usize,
        caller: &Caller<'_, F>,
        lags: &mut TopicLags,
        out: &mut Vec<u8>,
    ) -> usize {
        match listed {
            Listed::Partitions(at) => {
                let metric = PARTITIONS.get(at);
                metric.map_or(0, |metric| self.partitions(metric, wanted, caller, out))
            }
            Listed::Commits(at) => {
                let metric = COMMITS.get(at);
                metric.map_or(0, |metric| self.commits(metric, wanted, caller, out))
            }
            Listed::Members => self.groups(&MEMBERS, wanted, caller, lags, out),
            Listed::GroupInfo => self.groups(&GROUP_INFO, wanted, caller, lags, out),
            Listed::Problems => self.groups(&GROUP_PROBLEM, wanted, caller, lags, out),
            Listed::Queues => self.queues(wanted, caller, out),
        }
    }

    fn partitions<F: Fs>(
        &mut self,
        metric: &Metric<names::OfPartition>,
        wanted: usize,
        caller: &Caller<'_, F>,
        out: &mut Vec<u8>,
    ) -> usize {
        self.begin(metric, out);
        let from = std::mem::take(&mut self.topic);
        let mut written = 0;
        let partitions = caller.partitions_from(&from, self.partition);
        for (topic, partition) in partitions.take(wanted) {
            let mut digits = itoa::Buffer::new();
            let labels = [
                ("topic", topic.as_bytes()),
                (
                    "partition",
                    digits.format(partition.info.partition).as_bytes(),
                ),
            ];
            number(metric.name, &labels, (metric.value)(&partition), out);
            written += 1;
            if written == wanted {
                topic.clone_into(&mut self.topic);
                self.partition = partition.info.partition + 1;
            }
        }
        written
    }

    fn commits<F: Fs>(
        &mut self,
        metric: &Metric<names::OfCommit>,
        wanted: usize,
        caller: &Caller<'_, F>,
        out: &mut Vec<u8>,
    ) -> usize {
        self.begin(metric, out);
        let (group, topic) = (
            std::mem::take(&mut self.group),
            std::mem::take(&mut self.topic),
        );
        let mut written = 0;
        let commits =
            caller.commits_from(&group, &topic, self.partition, metric.name == names::LAG);
        for commit in commits.take(wanted) {
            let mut digits = itoa::Buffer::new();
            let labels = [
                ("group", commit.group),
                ("topic", commit.topic.as_bytes()),
                ("partition", digits.format(commit.partition).as_bytes()),
            ];
            number(metric.name, &labels, (metric.value)(&commit), out);
            written += 1;
            if written == wanted {
                commit.group.clone_into(&mut self.group);
                commit.topic.clone_into(&mut self.topic);
                self.partition = commit.partition + 1;
            }
        }
        written
    }

    /// The series of one partition count as one.
    fn queues<F: Fs>(&mut self, wanted: usize, caller: &Caller<'_, F>, out: &mut Vec<u8>) -> usize {
        self.begin(&QUEUE_RECORDS, out);
        let (queue, topic) = (
            std::mem::take(&mut self.group),
            std::mem::take(&mut self.topic),
        );
        let mut written = 0;
        for (queue, (topic, partition, progress)) in caller
            .queues_from(&queue, (&topic, self.partition))
            .take(wanted)
        {
            let digits = partition.to_string();
            for (state, count) in progress.by_state() {
                let labels = [
                    ("group", queue),
                    ("topic", topic.as_bytes()),
                    ("partition", digits.as_bytes()),
                    ("state", state.as_bytes()),
                ];
                number(QUEUE_RECORDS.name, &labels, count, out);
            }
            written += 1;
            queue.clone_into(&mut self.group);
            topic.clone_into(&mut self.topic);
            self.partition = partition + 1;
        }
        written
    }

    fn groups<F: Fs>(
        &mut self,
        metric: &Metric<()>,
        wanted: usize,
        caller: &Caller<'_, F>,
        lags: &mut TopicLags,
        out: &mut Vec<u8>,
    ) -> usize {
        self.begin(metric, out);
        let from = std::mem::take(&mut self.group);
        let mut written = 0;
        for (group, summary) in caller.groups_from(&from).take(wanted) {
            if metric.name == MEMBERS.name {
                number(metric.name, &[("group", group)], summary.members, out);
            } else if metric.name == GROUP_PROBLEM.name {
                let diagnosis = caller.diagnose(group, lags).unwrap_or_default();
                let labels = [
                    ("group", group),
                    ("cause", diagnosis.cause.words().0.as_bytes()),
                ];
                number(metric.name, &labels, u8::from(diagnosis.is_problem), out);
            } else {
                let labels = [
                    ("group", group),
                    ("type", summary.kind.name().as_bytes()),
                    ("state", summary.state_name().as_bytes()),
                ];
                number(metric.name, &labels, 1, out);
            }
            written += 1;
            if written == wanted {
                // The next name there can be.
                self.group = [group, b"\0"].concat();
            }
        }
        written
    }

    fn begin<V>(&self, listed: &Metric<V>, out: &mut Vec<u8>) {
        if self.count == 0 {
            metric(listed.name, listed.kind, listed.help, out);
        }
    }
}

fn write_build(out: &mut Vec<u8>) {
    let name = "mini_broker_build_info";
    metric(
        name,
        Kind::Gauge,
        "Always 1; the label holds the version.",
        out,
    );
    number(
        name,
        &[("version", env!("CARGO_PKG_VERSION").as_bytes())],
        1,
        out,
    );
}

fn write_stats(stats: &HashMap<&str, u64>, out: &mut Vec<u8>) {
    for listed in STATS {
        let Some(&value) = stats.get(listed.value) else {
            continue;
        };
        metric(listed.name, listed.kind, listed.help, out);
        if listed.value.ends_with("_ms") {
            seconds(listed.name, &[], Duration::from_millis(value), out);
        } else if listed.value.ends_with("_us") {
            seconds(listed.name, &[], Duration::from_micros(value), out);
        } else {
            number(listed.name, &[], value, out);
        }
    }
}

fn write_times(times: Times<'_>, out: &mut Vec<u8>) {
    let help = "Duration of each sync for which requests waited.";
    metric(FSYNCS, Kind::Histogram, help, out);
    histogram(FSYNCS, &[], times.fsyncs, out);
    let help = "Duration of each event loop iteration: every client waits for it.";
    metric(TURNS, Kind::Histogram, help, out);
    histogram(TURNS, &[], times.turns, out);
    let help = "Request processing time, excluding the time that a read waited for records.";
    metric(REQUESTS, Kind::Histogram, help, out);
    for (asked, times) in Asked::ALL.into_iter().zip(times.requests) {
        let (protocol, request) = asked.names();
        let labels = [
            ("protocol", protocol.as_bytes()),
            ("request", request.as_bytes()),
        ];
        histogram(REQUESTS, &labels, times, out);
    }
}

fn write_omitted<F: Fs>(
    limits: Limits,
    partitions: u64,
    caller: &Caller<'_, F>,
    out: &mut Vec<u8>,
) {
    let (groups, commits) = caller.lag_counts(limits.commits);
    let (mut shown_partitions, mut shown_commits, mut shown_groups) =
        (limits.partitions, limits.commits, limits.commits);
    if !(caller.sees_all(ResourceType::Topic) && caller.sees_all(ResourceType::Group)) {
        shown_partitions = caller.partitions_from("", 0).take(shown_partitions).count();
        shown_commits = caller
            .commits_from(b"", "", 0, true)
            .take(shown_commits)
            .count();
        shown_groups = caller.groups_from(b"").take(shown_groups).count();
    }
    metric(OMITTED.name, OMITTED.kind, OMITTED.help, out);
    for (what, count, max) in [
        (
            "partitions",
            usize::try_from(partitions).unwrap_or(usize::MAX),
            shown_partitions,
        ),
        ("commits", commits, shown_commits),
        ("groups", groups, shown_groups),
    ] {
        let omitted = count.saturating_sub(max);
        number(
            OMITTED.name,
            &[("series_of", what.as_bytes())],
            omitted,
            out,
        );
    }
}

#[cfg(test)]
#[expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]
mod tests;
