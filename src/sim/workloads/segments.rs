//! Automatic segments: records go soon after their limit, and never before it.

use crate::sim::batch::{self, Message};
use crate::sim::connection::numbers;
use crate::sim::machine::Machine;
use crate::sim::world::Sim;
use crate::storage::SMALLEST_SEGMENT;

const RETENTION_MS: i64 = 3000;
const CHECK_MS: i64 = 300;
const PAUSE_MS: i64 = 500;

/// What the writer knows after an acknowledgement.
struct Kept {
    records: usize,
    oldest_age_ms: i64,
    /// The age of the newest record that has gone.
    deleted_age_ms: Option<i64>,
}

/// Writes `count` records of 170 to 200 stored bytes, and checks the topic after each.
fn trickle(sim: &Sim, limit: String, count: i32, check: fn(&Kept)) {
    sim.configure("log.initial.task.delay.ms", "0");
    sim.configure("log.retention.check.interval.ms", &CHECK_MS.to_string());
    sim.spawn("writer", async move |sim| {
        let create = format!("t {limit}");
        sim.retry("writer", async |client| client.ensure_topic(&create).await)
            .await;
        let id = sim
            .retry("writer", async |client| client.init_producer_id().await)
            .await;
        let mut sent = Vec::new();
        for number in 0..count {
            let value = (0..100).map(|_| char::from(sim.random(33..127_u8)));
            let message = Message {
                key: None,
                value: Some(value.collect()),
            };
            sent.push(sim.time());
            let mut bytes = batch::encode(&sim, &[message]);
            batch::set_producer(&mut bytes, id, 0, number);
            let offset = sim.retry("writer", async |client| {
                client.send_produce("t", 0, &bytes);
                client.read_produce().await
            });
            assert_eq!(offset.await, i64::from(number));
            sim.sleep(PAUSE_MS).await;
            let rows = sim
                .retry("writer", async |client| client.listing("OFFSETS t").await)
                .await;
            let (gone, kept) = sent.split_at(numbers(&rows[0])[1].try_into().unwrap());
            check(&Kept {
                records: kept.len(),
                oldest_age_ms: kept.first().map_or(0, |at| sim.time() - at),
                deleted_age_ms: gone.last().map(|at| sim.time() - at),
            });
        }
    });
}

fn nothing_expires_early(kept: &Kept) {
    assert!(kept.deleted_age_ms.is_none_or(|age| age > RETENTION_MS));
}

fn run(sim: &Sim) {
    let mut machine = Machine::new(sim);
    machine.run_clients();
    machine.finish();
}

#[test]
fn a_trickle_goes_within_twice_its_retention_and_two_checks() {
    let sim = Sim::new(0);
    trickle(&sim, format!("retention.ms={RETENTION_MS}"), 40, |kept| {
        nothing_expires_early(kept);
        assert!(kept.oldest_age_ms <= 2 * (RETENTION_MS + CHECK_MS));
    });
    run(&sim);
}

#[test]
fn a_size_limit_is_exceeded_by_at_most_a_small_segment() {
    let sim = Sim::new(0);
    SMALLEST_SEGMENT.set(Some(400));
    trickle(&sim, "retention.bytes=2000".to_owned(), 40, |kept| {
        assert!(kept.records >= 10 || kept.deleted_age_ms.is_none());
        assert!(kept.records <= 15);
    });
    run(&sim);
}

#[test]
fn neither_rule_loses_or_repeats_a_record_wherever_the_broker_crashes() {
    for (smallest, count) in [(Some(400), 4), (None, 8)] {
        crate::sim::crash_at_every_operation(|sim| {
            SMALLEST_SEGMENT.set(smallest);
            trickle(
                sim,
                format!("retention.ms={RETENTION_MS}"),
                count,
                nothing_expires_early,
            );
        });
    }
}

#[test]
fn random_runs_with_automatic_segments_delete_nothing_early() {
    let start = |sim: &Sim| {
        SMALLEST_SEGMENT.set(Some(sim.pick(&[200, 600, 20_000])));
        super::backup::start(sim);
        super::rot::expect_no_findings(sim);
        super::topics::start(sim);
    };
    crate::sim::run_selected_seeds(start, 60);
}
