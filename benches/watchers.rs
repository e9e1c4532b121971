//! `cargo bench --bench watchers`: whether those who look at a broker hold up those who write to it. Producers wait for each OK, in turns alone and with ten
//! open pages and a scrape of `/metrics` each second. The pages ask as the page does: for the list of topics each two seconds, and for records by a request that
//! waits until there are some.
#![forbid(unsafe_code)]

mod support;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use hdrhistogram::Histogram;
use serde_json::json;

use support::broker::{Broker, Client};
use support::cleanup::TempDir;
use support::run::Common;
use support::table::Table;
use support::{Result, process, units};

/// Producers, each with a connection and a partition of its own.
const PRODUCERS: usize = 4;
/// Pages that are open.
const PAGES: usize = 10;
/// How often a page asks for the list of topics.
const PAGE_PAUSE: Duration = Duration::from_secs(2);
/// How long a page rests that has got new records.
const FOLLOW_PAUSE: Duration = Duration::from_millis(250);
/// How often the metrics are asked for.
const SCRAPE_PAUSE: Duration = Duration::from_secs(1);
/// The topic that producers write to and pages follow.
const TOPIC: &str = "bench";

/// Producers alone, and watched.
#[derive(Debug, Parser)]
#[command(name = "watchers", disable_version_flag = true)]
struct Options {
    /// Rounds, each alone and watched.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds of each half of a round.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Partitions of other topics: a scrape lists them all.
    #[arg(long, default_value_t = 2000)]
    partitions: u32,
    /// The broker's `--fsync`.
    #[arg(long, default_value = "never")]
    fsync: String,
    #[command(flatten)]
    common: Common,
}

/// What one half of a round gave.
#[derive(Debug)]
struct Half {
    /// Nanoseconds from a record to its OK.
    latencies: Histogram<u64>,
    /// The broker's processor time for each record, microseconds.
    cpu_us: f64,
    /// Answers that the pages and the scraper got.
    answers: u64,
}

fn main() {
    support::run::main(run);
}

fn run(options: &Options) -> Result<()> {
    let (rounds, time, partitions) = if options.common.quick {
        (1, Duration::from_secs(1), options.partitions.min(50))
    } else {
        (
            options.rounds,
            Duration::from_secs(options.seconds),
            options.partitions,
        )
    };
    let directory = TempDir::new(options.common.parent())?;
    let broker = Broker::start(&directory.path().join("data"), &options.fsync, &[])?;
    let mut client = Client::connect(broker.addr)?;
    client.call(format!("CREATE {TOPIC} partitions={PRODUCERS}"))?;
    for topic in 0..partitions.div_ceil(100) {
        let partitions = (partitions - 100 * topic).min(100);
        client.call(format!("CREATE other-{topic} partitions={partitions}"))?;
    }
    let mut halves = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        // In turns, so that what else happens on the machine meets both.
        for (halves, is_watched) in halves.iter_mut().zip([false, true]) {
            halves.push(half(&broker, time, is_watched)?);
        }
    }
    report(options, &halves);
    drop(client);
    broker.terminate()
}

fn report(options: &Options, halves: &[Vec<Half>; 2]) {
    let quantile = |half: &Half, quantile: f64| {
        Duration::from_nanos(half.latencies.value_at_quantile(quantile)).as_secs_f64() * 1e6
    };
    let median = |halves: &[Half], value: &dyn Fn(&Half) -> f64| {
        units::median(&halves.iter().map(value).collect::<Vec<f64>>())
    };
    let rows = halves.each_ref().map(|halves| {
        [
            median(halves, &|half| quantile(half, 0.5)),
            median(halves, &|half| quantile(half, 0.99)),
            median(halves, &|half| half.cpu_us),
        ]
    });
    let [alone, watched] = &rows;
    let ratios: Vec<f64> = alone.iter().zip(watched).map(|(a, w)| w / a).collect();
    let answers: u64 = halves.iter().flatten().map(|half| half.answers).sum();
    if options.common.json {
        println!(
            "{}",
            json!({"alone_us": alone, "watched_us": watched, "ratios": ratios, "answers": answers})
        );
        return;
    }
    let mut table = Table::new(&["producers", "p50", "p99", "CPU time per record"]);
    for (name, row) in [("alone", alone), ("watched", watched)] {
        let cells = row.iter().map(|us| units::micros(*us));
        table.row([name.to_owned()].into_iter().chain(cells));
    }
    let cells = ratios.iter().map(|ratio| format!("{ratio:.2}"));
    table.row(["ratio".to_owned()].into_iter().chain(cells));
    options.common.print(&table);
    println!("the watchers got {answers} answers");
}

/// Has the producers write for so long.
fn half(broker: &Broker, time: Duration, is_watched: bool) -> Result<Half> {
    let (is_over, answers) = (AtomicBool::new(false), AtomicU64::new(0));
    let (addr, pid) = (broker.addr, broker.pid());
    thread::scope(|scope| {
        let watch = |watcher: Watcher| {
            let (is_over, answers) = (&is_over, &answers);
            scope.spawn(move || watcher.run(addr, is_over, answers))
        };
        let mut watchers = Vec::new();
        if is_watched {
            for _ in 0..PAGES {
                watchers.push(watch(Watcher::Topics));
                watchers.push(watch(Watcher::Records));
            }
            watchers.push(watch(Watcher::Metrics));
        }
        let cpu = process::cpu_time(pid);
        let producers: Vec<_> = (0..PRODUCERS)
            .map(|partition| scope.spawn(move || produce(addr, partition, time)))
            .collect();
        let mut latencies = Histogram::new(3)?;
        for producer in producers {
            let own = producer.join().map_err(|_| "a producer panicked")?;
            latencies.add(own?)?;
        }
        let cpu = process::cpu_time(pid).saturating_sub(cpu);
        is_over.store(true, Ordering::Relaxed);
        for watcher in watchers {
            let watched = watcher.join().map_err(|_| "a watcher panicked")?;
            watched?;
        }
        let records = u32::try_from(latencies.len()).unwrap_or(u32::MAX).max(1);
        Ok(Half {
            cpu_us: (cpu / records).as_secs_f64() * 1e6,
            latencies,
            answers: answers.load(Ordering::Relaxed),
        })
    })
}

/// Errors that a thread can hand over.
type Handed<T> = std::result::Result<T, String>;

/// Writes one record after the other, each after the OK of the one before.
fn produce(addr: SocketAddr, partition: usize, time: Duration) -> Handed<Histogram<u64>> {
    let words = |error: &dyn std::fmt::Display| error.to_string();
    let mut client = Client::connect(addr).map_err(|error| words(&error))?;
    let mut latencies = Histogram::new(3).map_err(|error| words(&error))?;
    let request = format!("PUT {TOPIC}/{partition} {}", "x".repeat(100));
    let end = Instant::now() + time;
    loop {
        let begin = Instant::now();
        if begin >= end {
            return Ok(latencies);
        }
        client.call(&request).map_err(|error| words(&error))?;
        let took = u64::try_from(begin.elapsed().as_nanos()).unwrap_or(u64::MAX);
        latencies.record(took).map_err(|error| words(&error))?;
    }
}

/// Somebody who asks again and again.
#[derive(Debug, Clone, Copy)]
enum Watcher {
    /// A page's list of topics.
    Topics,
    /// A page's records as they come, each request from where the one before ended.
    Records,
    /// Prometheus.
    Metrics,
}

impl Watcher {
    fn run(self, addr: SocketAddr, is_over: &AtomicBool, answers: &AtomicU64) -> Handed<()> {
        let mut cursor = "-50".to_owned();
        let mut next = Instant::now();
        while !is_over.load(Ordering::Relaxed) {
            let now = Instant::now();
            if now < next {
                thread::sleep((next - now).min(Duration::from_millis(20)));
                continue;
            }
            let (path, pause) = match self {
                Self::Topics => ("/api/topics".to_owned(), PAGE_PAUSE),
                Self::Records => {
                    let path = format!("/api/topics/{TOPIC}/records?from={cursor}&wait=1000");
                    (path, FOLLOW_PAUSE)
                }
                Self::Metrics => ("/metrics".to_owned(), SCRAPE_PAUSE),
            };
            let answer = get(addr, &path).map_err(|error| format!("{path}: {error}"))?;
            let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
            if !head.starts_with("HTTP/1.1 200 ") {
                return Err(format!("{path}: {answer}"));
            }
            if let Self::Records = self {
                let body: serde_json::Value =
                    serde_json::from_str(body).map_err(|error| format!("{path}: {error}"))?;
                let next = body.get("next").and_then(serde_json::Value::as_str);
                next.ok_or("no cursor")?.clone_into(&mut cursor);
            }
            answers.fetch_add(1, Ordering::Relaxed);
            next = now + pause;
        }
        Ok(())
    }
}

fn get(addr: SocketAddr, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(addr)?;
    stream.set_read_timeout(Some(Duration::from_mins(1)))?;
    // HTTP/1.0 has no chunks.
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {addr}\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
