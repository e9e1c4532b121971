//! The options of the load generator.
#![forbid(unsafe_code)]

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Parser, ValueEnum};

use crate::support::run::Common;

/// Measures how fast the broker writes and reads, and how soon a record arrives, and draws a chart.
///
/// Starts a broker of its own. Beside each figure stands the limit of this machine, the "floor": a minimal server that moves the same bytes.
/// Choose the load with --size, --connections and --fsync. --mode measures one workload, with more options and figures.
#[derive(Debug, Clone, Parser)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a flag of its own on the command line"
)]
#[command(name = "load", disable_version_flag = true)]
pub(crate) struct Options {
    /// One workload in detail.
    #[arg(long, value_enum)]
    pub(crate) mode: Option<Mode>,
    /// The table of this project's own goals: all workloads, restarts and memory, medians of several rounds. It takes about four minutes.
    #[arg(long, conflicts_with_all = ["mode", "size", "connections", "fsync"])]
    pub(crate) goals: bool,
    /// How records are written.
    #[arg(long, value_enum, default_value_t = Verb::Produce, requires = "mode")]
    pub(crate) verb: Verb,
    /// Records in a BATCH.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..), requires = "mode")]
    pub(crate) batch: u32,
    /// Number of records; if omitted, about a gigabyte of them, or 20,000 one at a time.
    #[arg(long, requires = "mode")]
    pub(crate) records: Option<u64>,
    /// Value size in bytes.
    #[arg(long, default_value_t = 100)]
    pub(crate) size: usize,
    /// Connections that write (and as many that read, in fetch).
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) connections: u32,
    /// Partitions of the topic, written round-robin.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000), requires = "mode")]
    pub(crate) partitions: u32,
    /// Maximum in-flight requests per connection.
    #[arg(long, default_value_t = 16_384, value_parser = clap::value_parser!(u64).range(1..), requires = "mode")]
    pub(crate) depth: u64,
    /// The broker's --fsync: always, never, or <n>ms; with --mode never if omitted, else always, as the broker itself.
    #[arg(long)]
    pub(crate) fsync: Option<String>,
    /// An open loop of this many records per second: each latency counts from the time at which the record was to be sent, so
    /// that a stall is not hidden.
    #[arg(long, requires = "mode")]
    pub(crate) rate: Option<f64>,
    /// Maximum bytes per FETCH.
    #[arg(long, default_value_t = 1 << 20, requires = "mode")]
    pub(crate) fetch_bytes: usize,
    /// A running broker instead of one of its own (its CPU time is then unknown).
    #[arg(long, requires = "mode")]
    pub(crate) addr: Option<SocketAddr>,
    /// Every fetched record is decoded and its CRC verified, as a consumer does; without it, bodies are only counted.
    #[arg(long, requires = "mode")]
    pub(crate) decode: bool,
    /// The broker's run alone, without the floor.
    #[arg(long, requires = "mode")]
    pub(crate) no_floor: bool,
    /// Reuse and keep the topic; produce adds to it, and fetch reads what it holds once, `--records` in all.
    #[arg(long, requires = "addr")]
    pub(crate) keep: bool,
    /// Rounds of the goals table; 3 if omitted.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), conflicts_with_all = ["size", "connections", "fsync"])]
    pub(crate) rounds: Option<u32>,
    /// File of the chart, throughput and latency over time; without --mode and --goals, target/load.svg if omitted.
    #[arg(long, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) common: Common,
}

/// A workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Pipelined writes.
    Produce,
    /// FETCH of what was written before, from its start, over and over.
    Fetch,
    /// Pipelined writes and a FETCH that follows them.
    Both,
    /// One write at a time on each connection.
    Latency,
    /// From the intended time of a PUT to its line in a TAIL; --rate, or 1,000 a second.
    Tail,
}

/// How records are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Verb {
    /// One line per record.
    Put,
    /// Length-prefixed bytes.
    Produce,
    /// Many records in one request.
    Batch,
    /// Many records, encoded as the topic stores them.
    RecordBatch,
}

impl Verb {
    /// The word on the wire.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Put => "PUT",
            Self::Produce => "PRODUCE",
            Self::Batch => "BATCH",
            Self::RecordBatch => "BATCH version=3",
        }
    }
}

impl Options {
    /// The broker's --fsync, given or by the kind of run.
    pub(crate) fn fsync(&self) -> &str {
        let default = if self.mode.is_some() {
            "never"
        } else {
            "always"
        };
        self.fsync.as_deref().unwrap_or(default)
    }

    /// Number of records, given or by the size.
    pub(crate) fn records(&self) -> u64 {
        let by_size = match self.mode {
            Some(Mode::Latency) => 20_000 * u64::from(self.connections),
            Some(Mode::Tail) => 20_000,
            Some(Mode::Produce | Mode::Fetch | Mode::Both) | None => {
                ((1 << 30) / (self.size as u64 + 24)).clamp(1_000, 10_000_000)
            }
        };
        self.records.unwrap_or(if self.common.quick {
            by_size / 50
        } else {
            by_size
        })
    }
}
