//! The smallest workload: an idempotent producer counts upwards, and retries each number until it is acknowledged.

use crate::sim::batch::{self, Message};
use crate::sim::world::Sim;
use crate::storage::FsyncPolicy;

pub(super) fn start(sim: &Sim) {
    if sim.settings.borrow().fsync == FsyncPolicy::Always && sim.one_in(3) {
        count_to(sim, 30);
    }
}

fn message(number: i64) -> Message {
    Message {
        key: None,
        value: Some(number.to_string()),
    }
}

fn count_to(sim: &Sim, end: i32) {
    sim.spawn("counter", async move |sim| {
        let create = "counter segment.bytes=200";
        sim.retry("counter", async |client| client.ensure_topic(create).await)
            .await;
        let id = sim
            .retry("counter", async |client| client.init_producer_id().await)
            .await;
        for number in 0..end {
            let mut bytes = batch::encode(&sim, &[message(number.into())]);
            batch::set_producer(&mut bytes, id, 0, number);
            let offset = sim.retry("counter", async |client| {
                client.send_produce("counter", 0, &bytes);
                client.read_produce().await
            });
            assert_eq!(
                offset.await,
                i64::from(number),
                "a record was lost or stored twice"
            );
            sim.sleep(sim.random(0..400)).await;
        }
    });
    sim.finally("counter check", async move |sim| {
        let mut client = sim.connect("counter check").await;
        for number in 0..i64::from(end) {
            let fetched = client.fetch("counter", 0, number, 0).await.unwrap();
            assert_eq!(fetched.records[0], (number, message(number)));
            assert!(fetched.next_offset > number);
            assert_eq!(fetched.high_watermark, i64::from(end));
        }
    });
}

#[test]
fn a_retried_batch_is_stored_once_wherever_the_broker_crashes() {
    crate::sim::crash_at_every_operation(|sim| count_to(sim, 4));
}
