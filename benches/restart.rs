//! `cargo bench --bench restart`: startup after a kill with ten times the synced data, and the shutdown of many partitions.
#![forbid(unsafe_code)]

mod support;

use std::path::Path;
use std::time::{Duration, Instant};

use clap::Parser;
use serde_json::json;

use support::broker::{Broker, Client};
use support::cleanup::TempDir;
use support::run::Common;
use support::table::Table;
use support::{Result, process, units};

/// Records of a request; with their length fields they take 1 MiB.
const RECORDS: usize = 1024;
const VALUE_BYTES: i32 = 1016;

/// Startup after a kill, and a clean shutdown, of partitions with record batches.
#[derive(Debug, Parser)]
#[command(name = "restart", disable_version_flag = true)]
struct Options {
    #[command(flatten)]
    common: Common,
}

fn main() {
    support::run::main(run);
}

fn run(Options { common }: &Options) -> Result<()> {
    let (partitions, mibs, many) = if common.quick {
        (4, [1, 10], 100)
    } else {
        (100, [4, 40], 10_000)
    };
    let mut table = Table::new(&["case", "time", "read", "goal"]);
    let mut report = |case: String, took: Duration, read: Option<u64>, goal_s: u32| {
        if common.json {
            let seconds = took.as_secs_f64();
            println!(
                "{}",
                json!({"case": case, "seconds": seconds, "read_bytes": read, "goal_s": goal_s})
            );
        }
        let read = read.map(|bytes| units::bytes(units::float(bytes)));
        table.row([
            case,
            units::duration(took),
            read.unwrap_or_default(),
            format!("{goal_s} s"),
        ]);
    };
    for mib in mibs {
        for idle_s in [0, if common.quick { 1 } else { 3 }] {
            let (took, read) = start_after_kill(common.parent(), partitions, mib, idle_s)?;
            let case = format!(
                "start, {partitions} partitions of {mib} MiB, killed {idle_s} s after the last append"
            );
            report(case, took, Some(read), 1);
        }
    }
    let took = shut_down(common.parent(), many)?;
    report(format!("shutdown, {many} partitions"), took, None, 3);
    common.print(&table);
    Ok(())
}

fn start(data: &Path, partitions: u32) -> Result<(Broker, Client)> {
    let broker = Broker::start(data, "always", &[])?;
    let mut client = Client::connect(broker.addr)?;
    client.call(format!(
        "CREATE bench partitions={partitions} record.version=3"
    ))?;
    Ok((broker, client))
}

/// Returns the time until the broker is ready, and the bytes that it has read by then.
fn start_after_kill(
    parent: Option<&Path>,
    partitions: u32,
    mib: u32,
    idle_s: u64,
) -> Result<(Duration, u64)> {
    let directory = TempDir::new(parent)?;
    let data = directory.path().join("data");
    let (broker, mut client) = start(&data, partitions)?;
    let mut record = [(-1_i32).to_be_bytes(), VALUE_BYTES.to_be_bytes()].concat();
    record.resize(record.len() + usize::try_from(VALUE_BYTES)?, b'x');
    let payload = record.repeat(RECORDS);
    for partition in (0..mib).flat_map(|_| 0..partitions) {
        let line = format!("BATCH bench/{partition} {RECORDS} {}\n", payload.len());
        client.call([line.as_bytes(), &payload].concat())?;
    }
    std::thread::sleep(Duration::from_secs(idle_s));
    broker.kill();
    let broker = Broker::start(&data, "always", &[])?;
    Ok((broker.ready_after, process::read_bytes(broker.pid())))
}

/// Returns the time from SIGTERM to the exit, when each partition has one synced record.
fn shut_down(parent: Option<&Path>, partitions: u32) -> Result<Duration> {
    let directory = TempDir::new(parent)?;
    let (broker, mut client) = start(&directory.path().join("data"), partitions)?;
    for partition in 0..partitions {
        client.call(format!("PUT bench/{partition} value"))?;
    }
    let begin = Instant::now();
    broker.terminate()?;
    Ok(begin.elapsed())
}
