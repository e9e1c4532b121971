//! One group of four consumers beside one TAIL: the same records, of the same broker, as the same lines.
#![forbid(unsafe_code)]

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use mini_broker::client::{Consumer, GroupOptions, Message, Producer};

use super::TOPIC;
use super::requests::Values;
use crate::support::broker::{Broker, Client};
use crate::support::cleanup::TempDir;
use crate::support::{Result, machine, units};

/// Consumers, and partitions of the topic.
const CONSUMERS: u32 = 4;
/// Bytes of a value.
const VALUE_BYTES: usize = 100;
/// Bytes of a read at most.
const READ_BYTES: usize = 256 * 1024;
/// How often a consumer looks whether the others are at the end.
const LOOK: Duration = Duration::from_millis(100);
/// Nothing came for so long: the run is given up.
const STALL: Duration = Duration::from_mins(1);

/// A run: records a second.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    /// Of one TAIL of all partitions, its lines counted.
    pub(crate) tail: f64,
    /// Of four connections that CONSUME, and acknowledge what each read gave them.
    pub(crate) group: f64,
    /// Of four Consumers of the client library, which decode every record.
    pub(crate) library: f64,
}

/// Reads so many records three times, on a broker of its own.
///
/// # Errors
/// What went wrong, as a sentence.
pub(crate) fn run(parent: Option<&Path>, records: u64) -> Result<Run> {
    let directory = TempDir::new(parent)?;
    // Layout 2 adds 36 bytes.
    machine::touch_memory(directory.path(), records * 136)?;
    let broker = Broker::start(&directory.path().join("data"), "never", &[])?;
    Client::connect(broker.addr)?.call(format!("CREATE {TOPIC} partitions={CONSUMERS}"))?;
    let address = broker.addr.to_string();
    fill(&address, records)?;
    let per_s = |elapsed: Duration| units::float(records) / elapsed.as_secs_f64();
    Ok(Run {
        tail: per_s(tail(&address, records)?),
        group: per_s(share(records, |progress| consume(&address, progress))?),
        library: per_s(share(records, |progress| poll(&address, progress))?),
    })
}

fn fill(address: &str, records: u64) -> Result<()> {
    let mut value = Vec::new();
    Values::new(1).append(VALUE_BYTES, &mut value);
    let producer = Producer::connect(address)?;
    let partitions = (0..CONSUMERS).cycle();
    for partition in partitions.take(usize::try_from(records)?) {
        producer.send(&Message::to(TOPIC).partition(partition).value(&value))?;
    }
    producer.close()?;
    Ok(())
}

fn tail(address: &str, records: u64) -> Result<Duration> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(STALL))?;
    let begin = Instant::now();
    stream.write_all(format!("TAIL {TOPIC}/* earliest\n").as_bytes())?;
    let mut buffer = vec![0; READ_BYTES];
    // And the line that says OK.
    let mut lines = records + 1;
    while lines > 0 {
        let n = stream.read(&mut buffer)?;
        let found = memchr::memchr_iter(b'\n', &buffer[..n]).count() as u64;
        if n == 0 || found > lines {
            return Err(format!("the tail ended {lines} lines too early or too late").into());
        }
        lines -= found;
    }
    Ok(begin.elapsed())
}

/// How far a group is: a record that comes twice, because its partition moved, counts once.
#[derive(Debug)]
struct Progress {
    records: u64,
    total: AtomicU64,
    next: [AtomicI64; CONSUMERS as usize],
}

impl Progress {
    /// Everything of a partition below `next` has come.
    fn reached(&self, partition: u32, next: i64) {
        if let Some(before) = self.next.get(partition as usize) {
            let before = before.fetch_max(next, Ordering::Relaxed);
            let more = u64::try_from(next - before).unwrap_or(0);
            self.total.fetch_add(more, Ordering::Relaxed);
        }
    }

    fn is_done(&self) -> bool {
        self.total.load(Ordering::Relaxed) >= self.records
    }
}

/// Runs a group: each consumer in a thread of its own, until all records have come.
fn share(records: u64, consumer: impl Fn(&Progress) -> Result<Instant> + Sync) -> Result<Duration> {
    let progress = Progress {
        records,
        total: AtomicU64::new(0),
        next: Default::default(),
    };
    let begin = Instant::now();
    std::thread::scope(|scope| {
        let run = || consumer(&progress).map_err(|error| error.to_string());
        let consumers: Vec<_> = (0..CONSUMERS).map(|_| scope.spawn(run)).collect();
        let mut end = begin;
        for consumer in consumers {
            end = end.max(consumer.join().map_err(|_| "a consumer panicked")??);
        }
        Ok(end - begin)
    })
}

/// A connection that consumes; returns when the last record came to it.
fn consume(address: &str, progress: &Progress) -> Result<Instant> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(LOOK))?;
    stream.write_all(format!("CONSUME lines {TOPIC}\n").as_bytes())?;
    let mut buffer = vec![0; READ_BYTES];
    let (mut len, mut last) = (0, Instant::now());
    while !progress.is_done() {
        match stream.read(&mut buffer[len..]) {
            Ok(0) => return Err("the broker closed the connection".into()),
            Ok(n) => len += n,
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                if last.elapsed() > STALL {
                    return Err("no data for a minute".into());
                }
                continue;
            }
            Err(e) => return Err(format!("the connection broke: {e}").into()),
        }
        let whole = memchr::memrchr(b'\n', &buffer[..len]).map_or(0, |at| at + 1);
        let nexts = look(&buffer[..whole])?;
        buffer.copy_within(whole..len, 0);
        len -= whole;
        let mut acks = Vec::new();
        for (partition, next) in (0..).zip(nexts) {
            if let Some(next) = next {
                last = Instant::now();
                progress.reached(partition, next);
                writeln!(acks, "ACK {partition} {}", next - 1)?;
            }
        }
        stream.write_all(&acks)?;
    }
    Ok(last)
}

/// The offset behind the last record of each partition in these lines.
fn look(lines: &[u8]) -> Result<[Option<i64>; CONSUMERS as usize]> {
    let mut nexts = [None; CONSUMERS as usize];
    for line in lines.split_inclusive(|&byte| byte == b'\n') {
        if !line[0].is_ascii_digit() {
            // A partition moved while its ACK was on the way.
            if line.starts_with(b"ERR ") && !line.starts_with(b"ERR NOT_ASSIGNED ") {
                return Err(String::from_utf8_lossy(line).into());
            }
            continue;
        }
        let mut fields = line.split(|&byte| byte == b'\t');
        let mut number = || Some(std::str::from_utf8(fields.next()?).ok()?.parse::<i64>());
        let (Some(Ok(partition)), Some(Ok(offset))) = (number(), number()) else {
            return Err(format!("no record: {:?}", String::from_utf8_lossy(line)).into());
        };
        if let Some(next) = nexts.get_mut(usize::try_from(partition)?) {
            *next = Some(offset + 1);
        }
    }
    Ok(nexts)
}

/// A Consumer of the library; returns when the last record came to it.
fn poll(address: &str, progress: &Progress) -> Result<Instant> {
    let options = GroupOptions::default();
    let mut consumer = Consumer::in_group(address, "library", TOPIC, options)?;
    let mut last = Instant::now();
    while !progress.is_done() {
        let records = consumer.poll(LOOK)?;
        if records.is_empty() && last.elapsed() > STALL {
            return Err("no data for a minute".into());
        }
        let mut nexts = [None; CONSUMERS as usize];
        for record in records.iter() {
            if record.value.map(<[u8]>::len) != Some(VALUE_BYTES) {
                return Err(format!("record {} does not match", record.offset).into());
            }
            nexts[record.partition as usize] = Some(record.offset + 1);
        }
        for (partition, next) in (0..).zip(nexts) {
            if let Some(next) = next {
                last = Instant::now();
                progress.reached(partition, next);
            }
        }
    }
    Ok(last)
}
