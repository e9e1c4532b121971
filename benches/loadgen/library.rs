//! The client library, as a program uses it: what it makes of the rates of BATCH and FETCH.
//!
//! What the Consumer reads, the generator's FETCH reads just before, from the same broker: once with nothing but counting, once with each
//! record decoded and its checksum compared; and the Consumer once with and once without the checksums.
#![forbid(unsafe_code)]

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use mini_broker::client::{Consumer, ConsumerOptions, Message, OffsetSpec, Producer};

use super::recorder::Extent;
use super::requests::Values;
use super::workload::{Outcome, Workload};
use super::{TOPIC, fetch};
use crate::support::broker::{Broker, Client};
use crate::support::cleanup::TempDir;
use crate::support::{Result, machine, units};

/// Bytes of a value.
const VALUE_BYTES: usize = 100;
/// How many values there are; they are sent over and over.
const VALUES: usize = 1024;
/// Of the generator's FETCH. The Consumer has its own default.
const FETCH_BYTES: usize = 1 << 20;
/// Nothing came for so long: the run is given up.
const STALL: Duration = Duration::from_mins(1);

/// A run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    /// Records a second of the generator's BATCH, just before.
    pub(crate) batch_per_s: f64,
    /// Records a second that a Producer had stored.
    pub(crate) produced_per_s: f64,
    /// Where nobody looks at checksums.
    pub(crate) plain: Read,
    /// Where each is compared.
    pub(crate) checked: Read,
}

/// Bytes a second, of records as they are stored.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Read {
    /// Of the generator.
    pub(crate) fetch: f64,
    /// Of a Consumer, every record of which was looked at.
    pub(crate) consumer: f64,
}

/// Produces as many records as `batch` does, which is run first, and consumes them, on a broker of its own.
///
/// # Errors
/// What went wrong, as a sentence.
pub(crate) fn run(parent: Option<&Path>, batch: &Workload) -> Result<Run> {
    let records = batch.records;
    let outcomes = batch.on_own_broker(parent)?;
    let batch_per_s = outcomes.first().map_or(0.0, Outcome::records_per_s);
    let directory = TempDir::new(parent)?;
    // Layout 2 adds 36 bytes.
    machine::touch_memory(directory.path(), records * 136)?;
    let broker = Broker::start(&directory.path().join("data"), "never", &[])?;
    let mut client = Client::connect(broker.addr)?;
    client.call(format!("CREATE {TOPIC}"))?;
    let produced = produce(&broker.addr.to_string(), records)?;
    // So that the disk has nothing to do while reading is timed.
    client.call("SYNC")?;
    let read = |check_crcs| -> Result<Read> {
        Ok(Read {
            fetch: fetch(broker.addr, records, check_crcs)?,
            consumer: consume(broker.addr, records, check_crcs)?,
        })
    };
    Ok(Run {
        batch_per_s,
        produced_per_s: units::float(records) / produced.as_secs_f64(),
        plain: read(false)?,
        checked: read(true)?,
    })
}

/// What the generator reads, bytes a second.
fn fetch(addr: SocketAddr, records: u64, decode: bool) -> Result<f64> {
    let fetched = fetch::run(&fetch::Plan {
        name: "FETCH",
        addr,
        extent: Extent {
            records,
            time: None,
        },
        connections: 1,
        partitions: 1,
        fetch_bytes: FETCH_BYTES,
        follow: false,
        decode,
    })?;
    Ok(units::float(fetched.bytes) / fetched.recorded.elapsed.as_secs_f64())
}

fn produce(address: &str, records: u64) -> Result<Duration> {
    let mut random = Values::new(1);
    let values: Vec<Vec<u8>> = std::iter::repeat_with(|| {
        let mut value = Vec::new();
        random.append(VALUE_BYTES, &mut value);
        value
    })
    .take(VALUES)
    .collect();
    let producer = Producer::connect(address)?;
    let begin = Instant::now();
    for value in values.iter().cycle().take(usize::try_from(records)?) {
        producer.send(&Message::to(TOPIC).value(value))?;
    }
    producer.close()?;
    Ok(begin.elapsed())
}

/// What a Consumer reads, bytes a second.
fn consume(addr: SocketAddr, records: u64, check_crcs: bool) -> Result<f64> {
    let options = ConsumerOptions {
        check_crcs,
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::with_options(&addr.to_string(), options)?;
    consumer.assign(TOPIC, &[0], OffsetSpec::Earliest)?;
    let (mut count, mut bytes, mut value_bytes) = (0, 0, 0);
    let begin = Instant::now();
    while count < records {
        let polled = consumer.poll(STALL)?;
        if polled.is_empty() {
            return Err("no data for a minute".into());
        }
        bytes += polled.stored_bytes() as u64;
        for record in polled.iter() {
            count += 1;
            value_bytes += record.value.map_or(0, <[u8]>::len);
        }
    }
    let elapsed = begin.elapsed();
    if value_bytes as u64 != records * VALUE_BYTES as u64 {
        return Err(format!("{value_bytes} bytes of values came").into());
    }
    Ok(units::float(bytes) / elapsed.as_secs_f64())
}
