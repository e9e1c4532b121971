//! Transactional producers of all three protocols. Producers that share an id fence each other, so there are always zombies.
//!
//! A transaction writes its number to both partitions of a topic and to a compacted table, and commits the offset after its first record.
//! The checker allows no aborted read, torn or lost commit, duplicate, changed offset or blocked partition.

pub(super) mod client;
mod rules;
pub(super) mod transfers;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::protocol::wire::ErrorCode;
use crate::record::TxnOutcome;
use crate::sim::connection::{Connection, Error, Result, numbers};
use crate::sim::world::Sim;
use crate::storage::FsyncPolicy;
use client::{FIRST, Partition, Producer, SECOND, TABLE, committed, create_topics, read};

const PARTITIONS: [Partition; 3] = [FIRST, SECOND, TABLE];
const IDS: [&str; 3] = ["txn-a", "txn-b", "txn-c"];
const TIMEOUT_MAX_MS: i32 = 6000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    V1,
    V2,
    Text,
}

/// What a producer knows about one of its transactions.
#[derive(Debug)]
struct Attempt {
    id: &'static str,
    offsets: BTreeMap<Partition, i64>,
    /// A commit was sent, and not refused.
    may_commit: bool,
    /// The commit was acknowledged, or a reader saw a record.
    has_committed: bool,
}

#[derive(Clone)]
struct History {
    sim: Sim,
    attempts: Rc<RefCell<Vec<Attempt>>>,
}

pub(super) fn start(sim: &Sim) {
    if sim.one_in(3) {
        start_clients(sim);
    }
}

fn start_clients(sim: &Sim) {
    let history = History::new(sim);
    for _ in 0..sim.random(2..5) {
        let history = history.clone();
        sim.spawn("txn producer", async move |sim| {
            sim.retry("txn", create_topics).await;
            let protocol = sim.pick(&[Protocol::V1, Protocol::V2, Protocol::Text]);
            let mut producer = Producer::new(
                sim.pick(&IDS),
                protocol == Protocol::V2,
                sim.pick(&[1000, TIMEOUT_MAX_MS]),
            );
            while !sim.is_ending() {
                let outcome =
                    sim.pick(&[TxnOutcome::Commit, TxnOutcome::Commit, TxnOutcome::Abort]);
                let pause_ms = if sim.one_in(8) {
                    sim.random(0..2000)
                } else {
                    0
                };
                let result = history
                    .transact(&mut producer, protocol, outcome, pause_ms)
                    .await;
                sim.sometimes(
                    "committed transaction",
                    result.is_ok() && outcome == TxnOutcome::Commit,
                );
                if sim.sometimes("failed transaction", result.is_err()) {
                    history.recover(&mut producer, &result.unwrap_err()).await;
                }
            }
        });
    }
    sim.spawn("txn reader", async move |sim| {
        sim.retry("txn", create_topics).await;
        while !sim.is_ending() {
            let partition = sim.pick(&PARTITIONS);
            let known = history
                .attempts
                .borrow()
                .iter()
                .rev()
                .find_map(|attempt| attempt.offsets.get(&partition).copied());
            let from = (known.unwrap_or(0) - sim.random(0..20)).max(0);
            match read(&mut sim.connect("txn reader").await, partition, from).await {
                _ if may_be_torn(&sim) => return,
                Ok(records) => drop(history.observe(partition, &records)),
                Err(error) => sim.expect_fault(&error),
            }
            sim.sleep(sim.random(1..300)).await;
        }
    });
}

/// Only `--fsync never` weakens the guarantees of transactions.
fn may_be_torn(sim: &Sim) -> bool {
    sim.settings.borrow().fsync == FsyncPolicy::Never && sim.may_be_lost_since(0)
}

/// Repeats a Kafka request until it succeeds or gets an error that clients do not retry.
async fn persist<T>(
    sim: &Sim,
    mut request: impl AsyncFnMut(&mut Connection) -> Result<T>,
) -> Result<T> {
    sim.retry("txn", async |client| match request(client).await {
        // After a loss two producers can have the same epoch, and one waits for the other's commit.
        Err(error) if error.is_storage() && may_be_torn(sim) => Ok(Err(error)),
        Err(error) if error.is_storage() || error.is_disconnect() => Err(error),
        result => Ok(result),
    })
    .await
}

/// After a loss two producers can have the same epoch. Under protocol 1, the broker takes the `EndTxn` on the older connection for a delayed
/// request, and closes that connection.
async fn end(producer: &mut Producer, client: &mut Connection, outcome: TxnOutcome) -> Result {
    match producer.end(client, outcome).await {
        Err(Error::Closed) if !producer.is_v2 && may_be_torn(&client.sim) => Err(Error::Reset),
        result => result,
    }
}

impl History {
    fn new(sim: &Sim) -> Self {
        let history = Self {
            sim: sim.clone(),
            attempts: Rc::default(),
        };
        let checked = history.clone();
        sim.finally("txn check", async move |_| checked.check().await);
        history
    }

    async fn transact(
        &self,
        producer: &mut Producer,
        protocol: Protocol,
        outcome: TxnOutcome,
        pause_ms: i64,
    ) -> Result {
        let (sim, id, number) = (&self.sim, producer.id, self.attempts.borrow().len());
        self.attempts.borrow_mut().push(Attempt {
            id,
            offsets: BTreeMap::new(),
            may_commit: false,
            has_committed: false,
        });
        let attempt = || std::cell::RefMut::map(self.attempts.borrow_mut(), |all| &mut all[number]);
        let (value, mut text) = (number.to_string(), None);
        if protocol == Protocol::Text {
            let client = text.insert(sim.connect("txn text").await);
            client
                .command(&format!(
                    "TXN BEGIN id={id} timeout={}",
                    producer.timeout_ms
                ))
                .await?;
        } else if producer.own.0 < 0 {
            persist(sim, async |client| producer.init(client).await).await?;
        }
        for to in PARTITIONS {
            let offset = match &mut text {
                Some(client) => {
                    client
                        .command(&format!(
                            "PRODUCE {}/{} {} {}\n{id}{value}",
                            to.0,
                            to.1,
                            id.len(),
                            value.len()
                        ))
                        .await?[1]
                }
                None => {
                    persist(sim, async |client| producer.send(client, to, &value).await).await?
                }
            };
            attempt().offsets.insert(to, offset);
        }
        let next = attempt().offsets[&FIRST] + 1;
        match &mut text {
            Some(client) => drop(client.command(&format!("COMMIT {id} txn/0 {next}")).await?),
            None => persist(sim, async |client| producer.stage(client, next).await).await?,
        }
        sim.sleep(pause_ms).await;
        sim.invite_fault();
        let commits = outcome == TxnOutcome::Commit;
        attempt().may_commit = commits;
        let result = match &mut text {
            Some(client) => client
                .command(if commits { "TXN COMMIT" } else { "TXN ABORT" })
                .await
                .map(drop),
            None => persist(sim, async |client| end(producer, client, outcome).await).await,
        };
        match &result {
            Ok(()) => attempt().has_committed |= commits,
            Err(error) => {
                attempt().may_commit &= !error.is("TXN_ABORTED", ErrorCode::INVALID_TXN_STATE);
            }
        }
        result
    }

    /// After a failed transaction: the producer recovers its epoch, or restarts and fences its successor.
    async fn recover(&self, producer: &mut Producer, error: &Error) {
        let ended = [
            ErrorCode::PRODUCER_FENCED,
            ErrorCode::INVALID_PRODUCER_EPOCH,
            ErrorCode::INVALID_PRODUCER_ID_MAPPING,
            ErrorCode::INVALID_TXN_STATE,
        ];
        // After a power cut, a group without offsets cannot commit at once.
        let is_doubted = *error == Error::Kafka(ErrorCode::UNKNOWN_MEMBER_ID)
            && self.sim.settings.borrow().fsync != FsyncPolicy::Always;
        if !is_doubted
            && !ended.iter().any(|code| error.is("TXN_ABORTED", *code))
            && !may_be_torn(&self.sim)
        {
            self.sim.expect_fault(error);
        }
        self.sim.sleep(self.sim.random(1..1500)).await;
        if producer.own.0 >= 0
            && persist(&self.sim, async |client| producer.init(client).await)
                .await
                .is_err()
        {
            producer.own = (-1, -1);
        }
    }

    /// Checks what a reader got, and returns the numbers of the transactions.
    fn observe(&self, partition: Partition, records: &[(i64, String)]) -> Vec<usize> {
        let check = |(offset, value): &(i64, String)| {
            let number: usize = value.parse().unwrap();
            let attempt = &mut self.attempts.borrow_mut()[number];
            assert!(
                attempt.may_commit,
                "aborted read of {number} in {partition:?}: {attempt:?}"
            );
            assert_eq!(
                attempt.offsets[&partition], *offset,
                "{number} moved or is stored twice in {partition:?}"
            );
            attempt.has_committed = true;
            number
        };
        records.iter().map(check).collect()
    }

    async fn check(&self) {
        let sim = &self.sim;
        sim.sleep(i64::from(TIMEOUT_MAX_MS) + 100).await;
        let client = &mut sim.connect("txn check").await;
        assert_eq!(
            client.command("TXN LIST").await,
            Ok(vec![0]),
            "an id is blocked"
        );
        let mut found = Vec::new();
        for partition @ (topic, number) in PARTITIONS {
            let mut ends = Vec::new();
            for isolation in ["committed", "uncommitted"] {
                client
                    .command(&format!("OFFSETS {topic}/{number} isolation={isolation}"))
                    .await
                    .unwrap();
                ends.push(numbers(&client.read_line().await.unwrap()));
            }
            assert_eq!(ends[0], ends[1], "{partition:?} is blocked");
            if !may_be_torn(&self.sim) {
                let records = read(&mut sim.connect("txn check").await, partition, 0).await;
                found.push(self.observe(partition, &records.unwrap()));
            }
        }
        for id in IDS {
            if let [first, second, table] = found.as_slice() {
                let offset = committed(client, id).await;
                let attempts = self.attempts.borrow();
                let own = |all: &[usize]| {
                    all.iter()
                        .copied()
                        .filter(|number| attempts[*number].id == id)
                        .collect::<Vec<_>>()
                };
                let mut expected = own(&(0..attempts.len())
                    .filter(|number| attempts[*number].has_committed)
                    .collect::<Vec<_>>());
                expected.sort_by_key(|number| attempts[*number].offsets[&FIRST]);
                assert_eq!(
                    [&own(first), &own(second)],
                    [&expected; 2],
                    "{id}: a commit is lost or torn"
                );
                assert_eq!(own(table).last(), expected.last(), "{id} in the table");
                assert_eq!(
                    offset,
                    expected
                        .last()
                        .map(|number| attempts[*number].offsets[&FIRST] + 1),
                    "the offset of {id}"
                );
            }
        }
        // No id is left unusable, whatever was lost.
        let mut producer = Producer::new(sim.pick(&IDS), true, TIMEOUT_MAX_MS);
        // A group without an offset would have to wait after a power cut.
        client
            .must(&format!("COMMIT {} txn/0 0", producer.id))
            .await;
        self.transact(&mut producer, Protocol::V2, TxnOutcome::Commit, 0)
            .await
            .unwrap();
    }
}

#[test]
fn transactions_are_atomic_under_random_faults() {
    use crate::sim::{env_number, is_long, run_seed};
    let (from, count) = (
        env_number("SIM_FROM").unwrap_or(0),
        if is_long() { 60 } else { 4 },
    );
    let seeds = env_number("SEED").map_or(from..from + count, |seed| seed..seed + 1);
    let failed: Vec<u64> = seeds
        .filter(|seed| std::panic::catch_unwind(|| run_seed(*seed, start_clients)).is_err())
        .collect();
    assert!(failed.is_empty(), "replay these with SEED=<n>: {failed:?}");
}

#[test]
fn only_a_loss_explains_that_a_live_producer_ends_on_a_stale_connection() {
    for (is_lost, expected) in [(false, Error::Closed), (true, Error::Reset)] {
        let sim = Sim::new(0);
        sim.settings.borrow_mut().fsync = FsyncPolicy::Never;
        sim.spawn("txn producer", async move |sim| {
            sim.retry("txn", create_topics).await;
            let mut older = sim.connect("older").await;
            let mut producer = Producer::new(IDS[0], false, TIMEOUT_MAX_MS);
            producer.init(&mut older).await.unwrap();
            if is_lost {
                sim.allow_loss();
            }
            let (mut twin, mut newer) = (producer.clone(), sim.connect("newer").await);
            twin.send(&mut newer, FIRST, "0").await.unwrap();
            let ended = end(&mut producer, &mut older, TxnOutcome::Abort).await;
            assert_eq!(ended, Err(expected));
            let mut newest = sim.connect("newest").await;
            let ended = end(&mut producer, &mut newest, TxnOutcome::Abort).await;
            assert_eq!(ended, Ok(()));
        });
        let mut machine = crate::sim::machine::Machine::new(&sim);
        machine.run_clients();
        machine.finish();
    }
}

#[test]
fn a_batch_gets_no_storage_error_while_the_markers_of_a_fencing_abort_are_written() {
    let sim = Sim::new(0);
    sim.spawn("txn producer", async move |sim| {
        let (mut kafka, mut text) = (sim.connect("kafka").await, sim.connect("text").await);
        create_topics(&mut text).await.unwrap();
        let mut producer = Producer::new(IDS[0], true, TIMEOUT_MAX_MS);
        producer.init(&mut kafka).await.unwrap();
        producer.send(&mut kafka, FIRST, "0").await.unwrap();
        sim.spawn("fencer", async move |_| {
            text.command("TXN ABORT id=txn-a").await.unwrap();
        });
        let sent = producer.send(&mut kafka, SECOND, "0").await;
        assert!(!sent.is_err_and(|error| error.is_storage()));
    });
    let mut machine = crate::sim::machine::Machine::new(&sim);
    machine.start();
    machine.server.as_mut().unwrap().broker.set_marker_work(1);
    machine.run_clients();
    machine.finish();
}

/// An open transaction of a Kafka producer survives each crash, and a repeated `EndTxn` succeeds.
fn three_transactions(sim: &Sim, protocol: Protocol) {
    let history = History::new(sim);
    sim.spawn("txn producer", async move |sim| {
        // The fault waits until the first transaction has created all topics.
        let mut crash = sim.disk.borrow_mut().crash.take();
        let mut bursts = std::mem::take(&mut sim.disk.borrow_mut().bursts);
        sim.retry("txn", create_topics).await;
        let mut producer = Producer::new(IDS[0], protocol == Protocol::V2, TIMEOUT_MAX_MS);
        for outcome in [TxnOutcome::Commit, TxnOutcome::Abort, TxnOutcome::Commit] {
            let result = history.transact(&mut producer, protocol, outcome, 0).await;
            if let Err(error) = result {
                // A failing disk can delay a transaction beyond its timeout.
                assert!(
                    protocol == Protocol::Text || sim.time() > TIMEOUT_MAX_MS.into(),
                    "{error:?}"
                );
                history.recover(&mut producer, &error).await;
            }
            let mut disk = sim.disk.borrow_mut();
            disk.crash = disk.crash.or(crash.take());
            disk.bursts.append(&mut bursts);
        }
    });
}

#[test]
fn protocol_1_is_atomic_wherever_the_broker_crashes() {
    crate::sim::crash_at_every_operation(|sim| three_transactions(sim, Protocol::V1));
}

#[test]
fn protocol_2_is_atomic_wherever_the_broker_crashes() {
    crate::sim::crash_at_every_operation(|sim| three_transactions(sim, Protocol::V2));
}

#[test]
fn the_text_protocol_is_atomic_wherever_the_broker_crashes() {
    crate::sim::crash_at_every_operation(|sim| three_transactions(sim, Protocol::Text));
}

#[test]
fn a_commit_is_atomic_wherever_the_disk_is_full() {
    use crate::fs::fault::FaultKind::{NoSpace, NoSpaceAtSync};
    for (protocol, kind) in [
        (Protocol::V1, NoSpace),
        (Protocol::V2, NoSpaceAtSync),
        (Protocol::Text, NoSpace),
    ] {
        crate::sim::fail_at_every_operation(kind, 2, |sim| three_transactions(sim, protocol));
    }
}
