//! Producers whose transactions span a rollback. Whole transactions may be lost, but no part of one.

use super::client::{FIRST, Producer, SECOND, committed, create_topics, read};
use super::{IDS, TIMEOUT_MAX_MS, persist};
use crate::protocol::wire::ErrorCode;
use crate::record::TxnOutcome;
use crate::sim::connection::{Error, Result};
use crate::sim::machine::Machine;
use crate::sim::world::{Crash, Sim};
use crate::storage::FsyncPolicy;

/// Starts a producer for each protocol.
pub(in crate::sim::workloads) async fn start(sim: &Sim) {
    sim.retry("transfers", create_topics).await;
    for (id, is_v2) in [(IDS[0], false), (IDS[1], true)] {
        sim.spawn("transfers", async move |sim| {
            let mut producer = Producer::new(id, is_v2, TIMEOUT_MAX_MS);
            loop {
                if persist(&sim, async |client| producer.init(client).await)
                    .await
                    .is_err()
                {
                    producer.own = (-1, -1);
                    continue;
                }
                while transfer(&sim, &mut producer).await.is_ok() {
                    if sim.is_ending() {
                        return;
                    }
                }
            }
        });
        sim.finally("transfer check", async move |sim| check(&sim, id).await);
    }
}

async fn transfer(sim: &Sim, producer: &mut Producer) -> Result {
    let value = format!("{} {}", producer.id, sim.step());
    sim.sleep(sim.random(0..1000)).await;
    let debit = persist(sim, async |client| {
        producer.send(client, FIRST, &value).await
    })
    .await?;
    sim.sleep(sim.random(0..1000)).await;
    persist(sim, async |client| {
        producer.send(client, SECOND, &value).await
    })
    .await?;
    sim.sleep(sim.random(0..500)).await;
    persist(sim, async |client| producer.stage(client, debit + 1).await).await?;
    persist(sim, async |client| {
        producer.end(client, TxnOutcome::Commit).await
    })
    .await
}

async fn check(sim: &Sim, id: &str) {
    sim.sleep(i64::from(TIMEOUT_MAX_MS) + 100).await;
    let client = &mut sim.connect("transfer check").await;
    let own = async |partition| -> (Vec<_>, Vec<_>) {
        let client = &mut sim.connect("transfer check").await;
        let records = read(client, partition, 0).await.unwrap().into_iter();
        records.filter(|(_, value)| value.starts_with(id)).unzip()
    };
    let ((offsets, debits), (_, credits)) = (own(FIRST).await, own(SECOND).await);
    assert_eq!(debits, credits, "half a transaction is committed");
    assert_eq!(
        committed(client, id).await,
        offsets.last().map(|last| last + 1)
    );
}

#[test]
fn only_a_crash_that_can_lose_part_of_a_transaction_fences_its_producer() {
    let fenced = Err(Error::Kafka(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
    for (fsync, crash, expected) in [
        (FsyncPolicy::Never, Crash::PowerCut(0), fenced),
        (FsyncPolicy::Never, Crash::Kill, Ok(())),
        (FsyncPolicy::EveryMs(1000), Crash::PowerCut(0), Ok(())),
    ] {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().fsync = fsync;
        sim.spawn("producer", async move |sim| {
            let client = &mut sim.connect("producer").await;
            let mut producer = Producer::new(IDS[0], true, TIMEOUT_MAX_MS);
            let text = &mut sim.connect("text").await;
            create_topics(text).await.unwrap();
            producer.init(client).await.unwrap();
            text.must(&format!("COMMIT {} txn/0 0", IDS[0])).await;
            text.must("SYNC").await;
            producer.send(client, FIRST, "debit").await.unwrap();
            // The policy of the run that crashed decides, and a further restart changes nothing.
            sim.settings.borrow_mut().fsync = FsyncPolicy::Always;
            sim.crash(crash);
            sim.until(|| sim.up.get()).await;
            sim.crash(Crash::PowerCut(1));
            let client = &mut sim.connect("producer").await;
            let sent = producer.send(client, SECOND, "credit").await;
            assert_eq!(sent.map(drop), expected, "{fsync:?}, {crash:?}");
            producer.init(client).await.unwrap();
            sim.crash(Crash::Kill);
            transfer(&sim, &mut producer).await.unwrap();
        });
        let mut machine = Machine::new(&sim);
        machine.run_clients();
        machine.finish();
    }
}

#[test]
fn a_staged_offset_moves_back_with_the_log_that_lost_its_records() {
    let sim = Sim::new(0);
    sim.settings.borrow_mut().fsync = FsyncPolicy::EveryMs(60_000);
    sim.spawn("producer", async |sim| {
        let client = &mut sim.connect("producer").await;
        let mut producer = Producer::new(IDS[0], true, TIMEOUT_MAX_MS);
        let text = &mut sim.connect("text").await;
        create_topics(text).await.unwrap();
        producer.init(client).await.unwrap();
        text.must("PUT txn/0 lost").await;
        producer.stage(client, 1).await.unwrap();
        let synced = sim.disk.borrow().files.crash(&mut |_| 0);
        sim.crash(Crash::Kill);
        sim.disk.borrow_mut().files = synced;
        let client = &mut sim.connect("producer").await;
        let text = &mut sim.connect("text").await;
        text.must("PUT txn/0 new").await;
        producer.end(client, TxnOutcome::Commit).await.unwrap();
        assert_eq!(committed(text, IDS[0]).await, Some(0));
    });
    Machine::new(&sim).run_clients();
}
