//! Readers of every protocol that continue after an error, and remember what it covered.

use std::ops::Range;

use serde_json::Value;

use crate::format::Layout;
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::produce_fetch::{FetchPartition, FetchRequest, FetchTopic};
use crate::protocol::wire::messages::share_groups::{
    ShareFetchRequest, ShareGroupHeartbeatRequest, SharePartition, ShareTopic,
};
use crate::sim::batch::{self, Message};
use crate::sim::connection::{Connection, Error, Result, check, numbers};
use crate::sim::workloads::transactions::client::fetch as fetch_committed;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Kafka,
    KafkaCommitted,
    Share,
    Fetch,
    Read,
    Tail,
    Consume,
    Take,
    Http,
}

impl Protocol {
    pub(super) const ALL: [Self; 9] = [
        Self::Kafka,
        Self::KafkaCommitted,
        Self::Share,
        Self::Fetch,
        Self::Read,
        Self::Tail,
        Self::Consume,
        Self::Take,
        Self::Http,
    ];
}

#[derive(Debug, Default)]
pub(super) struct Received {
    pub(super) records: Vec<(i64, Message)>,
    /// The offsets for which the reader got an error.
    pub(super) errors: Vec<Range<i64>>,
}

impl Received {
    fn add_json(&mut self, record: &Value) {
        let [key, value] = ["key", "value"].map(|field| record[field].as_str().map(str::to_owned));
        self.records
            .push((record["offset"].as_i64().unwrap(), Message { key, value }));
    }

    async fn add_lines(&mut self, client: &mut Connection, request: &str) -> Result<Vec<i64>> {
        let header = client
            .command(&format!("{request} max=1000 as=json"))
            .await?;
        for _ in 0..header[0] {
            self.add_json(&client.read_line().await?.parse().unwrap());
        }
        Ok(header)
    }

    /// Returns the offset after the entries.
    fn add_entries(&mut self, bytes: &[u8], from: i64) -> i64 {
        let mut rest = bytes;
        while !rest.is_empty() {
            let entry = Layout::of(rest).and_then(|layout| layout.content(rest));
            rest = &rest[entry.expect("damaged bytes were sent").0.length as usize..];
        }
        let (records, next) = batch::decode(bytes, from);
        self.records.extend(records);
        next
    }
}

/// Reads partition 0 up to `end`.
pub(super) async fn read(
    client: &mut Connection,
    protocol: Protocol,
    topic: &'static str,
    end: i64,
) -> Received {
    let (mut got, mut offset, mut retries) = (Received::default(), 0, 0);
    while offset < end {
        match read_once(client, protocol, topic, offset, &mut got).await {
            Ok(next) if next > offset => offset = next,
            // A transaction index is being rebuilt. Only streams wait for that by themselves.
            Err(error)
                if error.is_storage()
                    && retries < 3
                    && !matches!(protocol, Protocol::Tail | Protocol::Consume) =>
            {
                retries += 1;
                client.sim.sleep(100).await;
            }
            Err(error) if error.is_storage() => {
                got.errors.push(offset..end);
                break;
            }
            Err(error) if error.is("CORRUPT", ErrorCode::CORRUPT_MESSAGE) => {
                got.errors.push(offset..offset + 1);
                offset += 1;
            }
            other => panic!("{protocol:?} of {topic} is stuck at {offset}: {other:?}"),
        }
    }
    if topic.starts_with('_') {
        got.records.retain(|(offset, _)| *offset < end);
    }
    got
}

/// Returns the next offset. Streams and queues read everything.
async fn read_once(
    client: &mut Connection,
    protocol: Protocol,
    topic: &'static str,
    offset: i64,
    got: &mut Received,
) -> Result<i64> {
    let max_bytes = client.sim.pick(&[1, 700, 1 << 20, 1 << 20]);
    match protocol {
        Protocol::Kafka => {
            let max_wait_ms = client.sim.pick(&[0, 20]);
            let mut results = fetch(client, &[(topic, offset)], max_bytes, max_wait_ms).await;
            return Ok(got.add_entries(&results.remove(0)?, offset));
        }
        Protocol::KafkaCommitted => {
            let (records, next, _) = fetch_committed(client, (topic, 0), offset, max_bytes).await?;
            got.records.extend(records);
            return Ok(next);
        }
        Protocol::Fetch => {
            let version = client.sim.pick(&["", "version=3", "version=3"]);
            let header = client
                .command(&format!(
                    "FETCH {topic}/0 {offset} max_bytes={max_bytes} {version}"
                ))
                .await?;
            got.add_entries(
                &client.read_bytes(header[0].try_into().unwrap()).await?,
                offset,
            );
            return Ok(header[2]);
        }
        Protocol::Read => {
            return Ok(got
                .add_lines(client, &format!("READ {topic}/0 {offset}"))
                .await?[1]);
        }
        Protocol::Http => {
            let body = client
                .get(&format!(
                    "/api/topics/{topic}/records?partition=0&from={offset}"
                ))
                .await?;
            for record in body["records"].as_array().unwrap() {
                got.add_json(record);
            }
            for lost in body["lost"].as_array().into_iter().flatten() {
                got.errors
                    .push(lost["from"].as_i64().unwrap()..lost["to"].as_i64().unwrap());
            }
            return Ok(body["next"].as_str().unwrap()[2..].parse().unwrap());
        }
        Protocol::Tail => stream(client, &format!("TAIL {topic}/0 {offset}"), got).await?,
        Protocol::Consume => {
            stream(
                client,
                &format!("CONSUME of-{topic} {topic} from=earliest"),
                got,
            )
            .await?;
        }
        Protocol::Take => {
            let request = format!("TAKE jobs-{topic} {topic} wait=100");
            while got.add_lines(client, &request).await?[0] > 0 {}
        }
        Protocol::Share => share(client, topic, got).await?,
    }
    Ok(i64::MAX)
}

/// The raw result of a Kafka Fetch for partition 0 of each topic.
pub(super) async fn fetch(
    client: &mut Connection,
    from: &[(&str, i64)],
    partition_max_bytes: i32,
    max_wait_ms: i32,
) -> Vec<Result<Vec<u8>>> {
    let topics = from.iter().map(|&(topic, fetch_offset)| FetchTopic {
        topic,
        partitions: vec![FetchPartition {
            fetch_offset,
            partition_max_bytes,
            ..Default::default()
        }]
        .into(),
        ..Default::default()
    });
    let request = FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        topics: topics.collect::<Vec<_>>().into(),
        ..Default::default()
    };
    let response = client.call(12, &request).await.unwrap();
    let results = response.responses.iter().map(|topic| &topic.partitions[0]);
    results
        .map(|result| check(result.error_code).map(|()| result.records.bytes().to_vec()))
        .collect()
}

async fn stream(client: &mut Connection, request: &str, got: &mut Received) -> Result {
    client.command(&format!("{request} as=json")).await?;
    loop {
        let (sim, deadline) = (&client.sim, client.sim.time() + 2000);
        sim.until(|| client.is_readable() || sim.is_past(deadline))
            .await;
        if !client.is_readable() {
            return client.command("STOP").await.map(drop);
        }
        let line = client.read_line().await?;
        if line.starts_with("# corrupt") {
            got.errors.push(numbers(&line)[1]..numbers(&line)[2]);
        } else if !line.starts_with('#') {
            got.add_json(&line.parse().map_err(|_| Error::Text(line.clone()))?);
        }
    }
}

async fn share(client: &mut Connection, topic: &str, got: &mut Received) -> Result {
    let group = format!("share-{topic}");
    let mut admin = client.sim.connect("admin").await;
    admin
        .listing(&format!("QUEUE {group} share.auto.offset.reset=earliest"))
        .await?;
    let join = ShareGroupHeartbeatRequest {
        group_id: &group,
        member_id: "member",
        subscribed_topic_names: Some(vec![topic]),
        ..Default::default()
    };
    let assignment = client.call(1, &join).await?.assignment;
    let topic_id = assignment.unwrap().topic_partitions[0].topic_id;
    for share_session_epoch in 0..i32::MAX {
        let request = ShareFetchRequest {
            group_id: Some(&group),
            member_id: Some("member"),
            share_session_epoch,
            max_wait_ms: 100,
            max_bytes: 1 << 20,
            max_records: client.sim.pick(&[5, 500]),
            batch_size: 500,
            topics: vec![ShareTopic {
                topic_id,
                partitions: vec![SharePartition::default()],
            }],
            ..Default::default()
        };
        let response = client.call(1, &request).await?;
        check(response.error_code)?;
        let mut is_over = true;
        for partition in response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            check(partition.error_code)?;
            got.add_entries(partition.records.bytes(), 0);
            is_over &= partition.acquired_records.is_empty();
        }
        if is_over {
            break;
        }
    }
    Ok(())
}
