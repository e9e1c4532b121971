//! Readers without a group. All of them report to one history, so the protocols must agree.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Topic, is_out_of_range};
use crate::sim::batch::{self, Message};
use crate::sim::connection::{Connection, Error, Result, numbers};
use crate::sim::requests::Fetched;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Kafka,
    Http,
    LineFetch,
    LineRead,
}

const PROTOCOLS: [Protocol; 4] = [
    Protocol::Kafka,
    Protocol::Http,
    Protocol::LineFetch,
    Protocol::LineRead,
];

/// Parses offset, timestamp, key and value.
fn parse_record(line: &str) -> (i64, Message) {
    let fields: Vec<_> = line.split('\t').collect();
    let [key, value] =
        [fields[2], fields[3]].map(|field| (field != "\\N").then(|| field.to_owned()));
    (fields[0].parse().unwrap(), Message { key, value })
}

/// Parses a line of `CONSUME` or `TAIL topic/*`.
pub(super) fn parse_streamed(line: &str) -> (i32, (i64, Message)) {
    let (partition, record) = line.split_once('\t').unwrap();
    (partition.parse().unwrap(), parse_record(record))
}

/// A partition may be offline only when a storage error is allowed.
pub(super) fn expect_offline(topic: &Topic) {
    topic.expect_fault(&Error::Text("STORAGE the partition is offline".into()));
}

/// The log start offset and the high watermark.
pub(super) async fn offsets(
    client: &mut Connection,
    topic: &Topic,
    partition: i32,
) -> Result<Range<i64>> {
    let requested = topic.sim.step();
    client
        .command(&format!("OFFSETS {}/{partition}", topic.name))
        .await?;
    let row = numbers(&client.read_line().await?);
    let mut history = topic.history.borrow_mut();
    history.missing(partition, 0..row[1]);
    history.ends_at(partition, row[2], requested);
    Ok(row[1]..row[2])
}

/// Reads once, from an offset that the log has reached. Skips an offset that is deleted.
pub(super) async fn read(
    client: &mut Connection,
    topic: &Topic,
    protocol: Protocol,
    (partition, offset): (i32, i64),
) -> Result<Fetched> {
    let (sim, name, requested) = (&topic.sim, topic.name, topic.sim.step());
    let wait_ms = sim.pick(&[0, 200]);
    let arguments = format!("{name}/{partition} {offset} wait={wait_ms}");
    let result = match protocol {
        Protocol::Kafka => client.fetch(name, partition, offset, wait_ms).await,
        Protocol::Http => {
            http_read(
                client,
                &format!("{name}/records?partition={partition}&from={offset}&wait={wait_ms}"),
            )
            .await
        }
        Protocol::LineFetch => line_fetch(client, &arguments, offset).await,
        Protocol::LineRead => line_read(client, &arguments).await,
    };
    let fetched = result.or_else(|error| {
        if !is_out_of_range(&error) {
            return Err(error);
        }
        topic.history.borrow_mut().missing(partition, 0..offset);
        Ok(Fetched {
            records: Vec::new(),
            next_offset: offset + 1,
            high_watermark: i64::MAX,
        })
    })?;
    topic
        .history
        .borrow_mut()
        .fetched(partition, offset, &fetched, requested);
    Ok(fetched)
}

async fn line_read(client: &mut Connection, arguments: &str) -> Result<Fetched> {
    let max = if client.sim.is_ending() {
        10_000
    } else {
        client.sim.random(1..30)
    };
    let header = client
        .command(&format!("READ {arguments} max={max}"))
        .await?;
    let mut records = Vec::new();
    for _ in 0..header[0] {
        records.push(parse_record(&client.read_line().await?));
    }
    Ok(Fetched {
        records,
        next_offset: header[1],
        high_watermark: header[2],
    })
}

async fn line_fetch(client: &mut Connection, arguments: &str, offset: i64) -> Result<Fetched> {
    let option = client.sim.pick(&["", " version=3", " max_bytes=500"]);
    let header = client
        .command(&format!("FETCH {arguments}{option}"))
        .await?;
    let bytes = client
        .read_bytes(usize::try_from(header[0]).unwrap())
        .await?;
    let (records, next) = batch::decode(&bytes, offset);
    Ok(Fetched {
        records,
        next_offset: if bytes.is_empty() { header[2] } else { next },
        high_watermark: header[3],
    })
}

async fn http_read(client: &mut Connection, path: &str) -> Result<Fetched> {
    let body = client.get(&format!("/api/topics/{path}")).await?;
    let records = body["records"].as_array().unwrap().iter().map(|record| {
        let [key, value] = ["key", "value"].map(|field| record[field].as_str().map(str::to_owned));
        (record["offset"].as_i64().unwrap(), Message { key, value })
    });
    let (_, next) = body["next"].as_str().unwrap().split_once(':').unwrap();
    Ok(Fetched {
        records: records.collect(),
        next_offset: next.parse().unwrap(),
        high_watermark: i64::MAX,
    })
}

/// Reads a few times from a random offset.
pub(super) async fn read_some(client: &mut Connection, topic: &Topic) -> Result {
    let (sim, partition) = (&topic.sim, topic.random_partition());
    // Connected first, so that both connections reach the same process.
    let mut reader = sim.connect("reader").await;
    let end = offsets(client, topic, partition).await?.end;
    let (protocol, mut offset) = (sim.pick(&PROTOCOLS), sim.random(0..end + 1));
    for _ in 0..3 {
        offset = read(&mut reader, topic, protocol, (partition, offset))
            .await?
            .next_offset;
    }
    Ok(())
}

/// Reads the whole topic in every protocol, and returns its messages.
pub(super) async fn read_all(topic: &Topic) -> Result<Vec<Message>> {
    let (sim, mut messages) = (&topic.sim, Vec::new());
    for partition in 0..topic.partitions.get() {
        let range = offsets(&mut sim.connect("check").await, topic, partition).await?;
        for protocol in PROTOCOLS {
            let (mut client, mut offset) = (sim.connect("check").await, range.start);
            while offset < range.end {
                let fetched = read(&mut client, topic, protocol, (partition, offset)).await?;
                assert!(
                    fetched.next_offset > offset,
                    "{sim:?}: {protocol:?} makes no progress at offset {offset}"
                );
                if (offset..fetched.next_offset) == range {
                    topic
                        .history
                        .borrow()
                        .check_keys(partition, &fetched.records);
                }
                offset = fetched.next_offset;
                if protocol == Protocol::LineRead {
                    messages.extend(fetched.records.into_iter().map(|(_, message)| message));
                }
            }
        }
    }
    Ok(messages)
}

/// Follows all partitions on two connections at once, which lets the broker share its output between them.
pub(super) async fn tail(client: &mut Connection, topic: &Topic) -> Result {
    let from = topic.sim.pick(&["earliest", "-1", "-3", "latest"]);
    tail_from(client, topic, from).await.map(drop)
}

/// [`tail`] from a given position. Returns how many records the two connections received in total.
pub(super) async fn tail_from(client: &mut Connection, topic: &Topic, from: &str) -> Result<usize> {
    let sim = &topic.sim;
    let mut second = sim.connect("tail").await;
    let (mut received, requested) = (0, sim.step());
    let clients = [client, &mut second];
    for client in &clients {
        client.send_line(&format!("TAIL {}/* {from}", topic.name));
    }
    sim.sleep(sim.random(1..1000)).await;
    for client in clients {
        client.command("STOP").await?;
        let mut positions = BTreeMap::new();
        loop {
            let line = match client.read_line().await {
                Ok(line) if line == "OK" => break,
                Err(error) if is_out_of_range(&error) => break,
                result => result?,
            };
            if line.starts_with("# offline") {
                expect_offline(topic);
                continue;
            }
            assert!(!line.starts_with('#'), "{sim:?}: {line}");
            let (partition, record) = parse_streamed(&line);
            let first = if from == "earliest" { 0 } else { record.0 };
            let position = positions.insert(partition, record.0 + 1).unwrap_or(first);
            topic
                .history
                .borrow_mut()
                .read(partition, position, &record, requested);
            received += 1;
        }
    }
    Ok(received)
}
