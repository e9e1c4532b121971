//! A quota limits the rate in each protocol, in simulated time, and loses nothing.

use super::scenario;
use crate::protocol::wire::messages::produce_fetch::{FetchPartition, FetchRequest, FetchTopic};
use crate::sim::batch::{self, Message};
use crate::sim::connection::Connection;

/// 40 records of about 1,000 bytes at 1,000 bytes a second, after a burst of ten seconds' worth.
const RECORDS: i64 = 40;
const EXPECTED_MS: std::ops::Range<i64> = 15_000..50_000;

#[test]
fn producers_and_consumers_are_slowed_to_their_quota() {
    scenario(async |sim, mut root| {
        root.must("SECURITY acl allow User:ann all topic literal t * quota name:ann - producer_byte_rate 1000 quota name:ann - consumer_byte_rate 1000").await;
        root.must("SECURITY acl allow User:ann read group literal q *")
            .await;
        let value: String = (0..1000)
            .map(|_| char::from(sim.random(b'!'..b'[')))
            .collect();
        let bytes = batch::encode(
            &sim,
            &[Message {
                key: None,
                value: Some(value.clone()),
            }],
        );
        let (mut text, mut kafka) = (sim.text_user("ann").await, sim.kafka_user("ann").await);
        for method in ["PUT", "Produce", "READ", "Fetch", "TAKE", "TAIL"] {
            sim.sleep(20_000).await;
            let (began, mut count) = (sim.time(), 0);
            if method == "TAIL" {
                text.must("TAIL t").await;
            }
            while count < RECORDS {
                match method {
                    "PUT" => text.must(&format!("PUT t {value}")).await,
                    "Produce" => {
                        kafka.send_produce("t", 0, &bytes);
                        kafka.read_produce().await.unwrap();
                    }
                    "READ" => assert_eq!(
                        text.listing(&format!("READ t {count} max=1"))
                            .await
                            .unwrap()
                            .len(),
                        1
                    ),
                    "TAKE" => assert_eq!(text.listing("TAKE q t").await.unwrap().len(), 1),
                    "Fetch" => {
                        count = fetch(&mut kafka, RECORDS + count).await - RECORDS;
                        continue;
                    }
                    _ => {
                        root.must(&format!("PUT t {value}")).await;
                        assert!(text.read_line().await.unwrap().ends_with(&value));
                    }
                }
                count += 1;
            }
            assert!(
                EXPECTED_MS.contains(&(sim.time() - began)),
                "{method}: {} ms",
                sim.time() - began
            );
        }
    });
}

#[test]
fn take_locks_no_more_than_the_quota_lets_a_worker_receive() {
    scenario(async |sim, mut root| {
        root.must("SECURITY acl allow User:ann all topic literal t * acl allow User:ann read group literal q * quota name:ann - consumer_byte_rate 1000").await;
        for _ in 0..RECORDS {
            root.must(&format!("PUT t {}", "x".repeat(1000))).await;
        }
        let jobs = sim
            .text_user("ann")
            .await
            .listing("TAKE q t max=40")
            .await
            .unwrap();
        assert!((1..15).contains(&jobs.len()), "{}", jobs.len());
    });
}

/// Returns the next offset.
async fn fetch(client: &mut Connection, fetch_offset: i64) -> i64 {
    let partitions = vec![FetchPartition {
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    }];
    let topics = vec![FetchTopic {
        topic: "t",
        partitions,
        ..FetchTopic::default()
    }];
    let response = client
        .call(
            12,
            &FetchRequest {
                topics,
                ..FetchRequest::default()
            },
        )
        .await
        .unwrap();
    assert_eq!(response.throttle_time_ms > 0, response.responses.is_empty());
    response.responses.first().map_or(fetch_offset, |topic| {
        batch::decode(topic.partitions[0].records.bytes(), fetch_offset).1
    })
}
