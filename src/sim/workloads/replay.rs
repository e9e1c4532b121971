//! Readers that replay several partitions again and again. Each restart makes the records old, so
//! that their fetches wait for checks.

use crate::protocol::wire::messages::produce_fetch::{FetchPartition, FetchRequest, FetchTopic};
use crate::sim::batch::{self, Message};
use crate::sim::connection::{Connection, Result, check};
use crate::sim::machine::PARKED_REPLAY;
use crate::sim::world::Sim;
use crate::storage::FsyncPolicy;

const PARTITIONS: i32 = 4;
const RECORDS: i32 = 8;

/// Only a fetch whose wakeup was lost waits so long.
const LONG_WAIT_MS: i32 = i32::MAX;

fn start(sim: &Sim) {
    sim.settings.borrow_mut().fsync = FsyncPolicy::Always;
    sim.spawn("writer", async |sim| {
        fill(&sim).await;
        for _ in 0..2 {
            sim.spawn("replayer", async |sim| {
                while !sim.is_ending() {
                    sim.retry("replayer", async |client| replay(client).await)
                        .await;
                    sim.sleep(sim.random(0..2000)).await;
                }
            });
        }
    });
    sim.finally("replay check", async |sim| {
        sim.sleep(60_000).await;
        replay(&mut sim.connect("replay check").await)
            .await
            .unwrap();
    });
}

fn message(partition: i32, offset: i64) -> Message {
    Message {
        key: None,
        value: Some(format!("{partition}/{offset}")),
    }
}

async fn fill(sim: &Sim) {
    let create = format!("replay partitions={PARTITIONS} segment.bytes=500");
    sim.retry("writer", async |client| client.ensure_topic(&create).await)
        .await;
    let id = sim
        .retry("writer", async |client| client.init_producer_id().await)
        .await;
    for partition in 0..PARTITIONS {
        for first in (0..RECORDS).step_by(2) {
            let messages = [first, first + 1].map(|offset| message(partition, offset.into()));
            let mut bytes = batch::encode(sim, &messages);
            batch::set_producer(&mut bytes, id, 0, first);
            sim.retry("writer", async |client| {
                client.send_produce("replay", partition, &bytes);
                client.read_produce().await
            })
            .await;
        }
    }
}

/// Reads each partition from a random offset to its end.
async fn replay(client: &mut Connection) -> Result {
    let sim = client.sim.clone();
    let mut partitions: Vec<_> = (0..PARTITIONS)
        .map(|partition| FetchPartition {
            partition,
            fetch_offset: sim.random(0..4),
            partition_max_bytes: sim.pick(&[1, 250, 1 << 20]),
            ..Default::default()
        })
        .collect();
    while partitions
        .iter()
        .any(|it| it.fetch_offset < i64::from(RECORDS))
    {
        partitions.rotate_left(1);
        let topic = FetchTopic {
            topic: "replay",
            partitions: partitions.clone().into(),
            ..Default::default()
        };
        let request = FetchRequest {
            min_bytes: 1,
            max_bytes: sim.pick(&[400, 1 << 20]),
            max_wait_ms: sim.pick(&[2, LONG_WAIT_MS, LONG_WAIT_MS]),
            topics: vec![topic].into(),
            ..Default::default()
        };
        let response = client.call(12, &request).await?;
        for (wanted, result) in partitions.iter_mut().zip(&response.responses[0].partitions) {
            check(result.error_code)?;
            for record in batch::decode(result.records.bytes(), wanted.fetch_offset).0 {
                let offset = wanted.fetch_offset;
                assert_eq!(record, (offset, message(wanted.partition, offset)));
                wanted.fetch_offset += 1;
            }
        }
    }
    Ok(())
}

#[test]
fn fetches_that_wait_for_checks_get_every_record_under_faults() {
    let report = crate::sim::run_selected_seeds(start, 100);
    assert!(report.events.contains_key(PARKED_REPLAY));
}
