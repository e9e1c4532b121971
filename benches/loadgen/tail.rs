//! From the intended time of a PUT to its line in a TAIL: an open loop on one connection, a reader on another. The floor sends back what it gets
//! on the same connection.
#![forbid(unsafe_code)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use super::TOPIC;
use super::recorder::{Extent, Recorded, Recorder};
use super::requests::Values;
use crate::support::Result;

/// A schedule: record n is to be sent n times `every` after `first`.
#[derive(Debug, Clone, Copy)]
struct Schedule {
    first: Instant,
    every: Duration,
}

impl Schedule {
    fn time_of(&self, record: u64) -> Instant {
        self.first
            + Duration::from_nanos(u64::try_from(self.every.as_nanos()).unwrap_or(0) * record)
    }
}

/// The longest value that a PUT carries: its line has at most 65,536 bytes.
const PUT_BYTES_MAX: usize = 60_000;
/// How long a record may be on its way.
const PATIENCE: Duration = Duration::from_mins(1);

/// A run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan<'a> {
    /// The text of the progress bar.
    pub(crate) name: &'a str,
    /// The address of the broker, or of the floor.
    pub(crate) addr: SocketAddr,
    /// Records of the whole run.
    pub(crate) records: u64,
    /// Bytes of a value.
    pub(crate) size: usize,
    /// Records a second.
    pub(crate) rate: f64,
}

/// Sends records at a steady rate and takes down when each comes out of the tail.
///
/// # Errors
/// An ERR, a connection that ended, or a record that does not come.
pub(crate) fn run(plan: &Plan<'_>) -> Result<Recorded> {
    let mut reader = BufReader::with_capacity(256 * 1024, TcpStream::connect(plan.addr)?);
    reader.get_ref().set_read_timeout(Some(PATIENCE))?;
    reader
        .get_mut()
        .write_all(format!("TAIL {TOPIC}/0 latest as=value\n").as_bytes())?;
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line)?;
    if !line.starts_with(b"OK") {
        return Err(format!("TAIL was answered {:?}", String::from_utf8_lossy(&line)).into());
    }
    let writer = TcpStream::connect(plan.addr)?;
    writer.set_nodelay(true)?;
    let mut replies = writer.try_clone()?;
    // Replies to PUTs are read past: the tail shows whether the records arrived.
    std::thread::spawn(move || while matches!(replies.read(&mut [0; 16 * 1024]), Ok(1..)) {});
    record(plan, reader, writer)
}

/// As [`run`], with a server that sends back what it gets.
///
/// # Errors
/// As [`run`].
pub(crate) fn run_on_floor(plan: &Plan<'_>) -> Result<Recorded> {
    let writer = TcpStream::connect(plan.addr)?;
    writer.set_nodelay(true)?;
    writer.set_read_timeout(Some(PATIENCE))?;
    let reader = BufReader::with_capacity(256 * 1024, writer.try_clone()?);
    record(plan, reader, writer)
}

fn record(
    plan: &Plan<'_>,
    mut reader: BufReader<TcpStream>,
    writer: TcpStream,
) -> Result<Recorded> {
    let Plan {
        records,
        size,
        rate,
        ..
    } = *plan;
    let extent = Extent {
        records,
        time: None,
    };
    let mut recorder = Recorder::start(plan.name, extent)?;
    let schedule = Schedule {
        first: recorder.began(),
        every: Duration::from_secs_f64(1.0 / rate),
    };
    let sender = std::thread::spawn(move || send(writer, records, size, schedule));
    let mut line = Vec::new();
    for record in 0..records {
        read_value(&mut reader, &mut line)
            .map_err(|e| format!("record {record} did not come: {e}"))?;
        let number = line.split(|&byte| byte == b' ').next().unwrap_or_default();
        if number != record.to_string().as_bytes() {
            let line = String::from_utf8_lossy(&line).into_owned();
            return Err(format!("expected record {record}, got {line:?}").into());
        }
        let now = Instant::now();
        let latency = now.saturating_duration_since(schedule.time_of(record));
        recorder.answered(now, latency, 1, 1);
    }
    sender.join().map_err(|_| "the sender panicked")??;
    Ok(recorder.finish())
}

/// The next value: a line of the tail, or what the floor sends back without the words of the request.
fn read_value(reader: &mut impl BufRead, line: &mut Vec<u8>) -> std::io::Result<()> {
    line.clear();
    reader.read_until(b'\n', line)?;
    if line.starts_with(b"PRODUCE ") {
        line.clear();
        reader.read_until(b'\n', line)?;
    }
    if line.starts_with(b"PUT ") {
        line.drain(..put_words().len());
    }
    Ok(())
}

/// The words of a PUT before its value.
fn put_words() -> String {
    format!("PUT {TOPIC}/0 ")
}

fn send(
    mut stream: TcpStream,
    records: u64,
    size: usize,
    schedule: Schedule,
) -> std::io::Result<()> {
    let mut filler = Vec::new();
    Values::new(1).append(size, &mut filler);
    let words = if size <= PUT_BYTES_MAX {
        put_words()
    } else {
        format!("PRODUCE {TOPIC}/0 -1 {size}\n")
    };
    let mut requests = Vec::new();
    let mut record = 0;
    while record < records {
        let now = Instant::now();
        let due = schedule.time_of(record);
        if due > now {
            // A sleep wakes tens of microseconds late: it ends early, and the rest is spun.
            std::thread::sleep((due - now).saturating_sub(Duration::from_micros(100)));
            while Instant::now() < due {
                std::hint::spin_loop();
            }
        }
        requests.clear();
        let now = Instant::now();
        while record < records && schedule.time_of(record) <= now && requests.len() < 64 * 1024 {
            let number = record.to_string();
            let rest = filler.get(number.len() + 1..).unwrap_or_default();
            requests.extend_from_slice(words.as_bytes());
            requests.extend_from_slice(number.as_bytes());
            requests.push(b' ');
            requests.extend_from_slice(rest);
            requests.push(b'\n');
            record += 1;
        }
        stream.write_all(&requests)?;
    }
    Ok(())
}
