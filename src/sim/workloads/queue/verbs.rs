//! The queue verbs, without faults.

use crate::sim::connection::{Connection, Error};
use crate::sim::machine::Machine;
use crate::sim::world::Sim;

/// Runs a client against a topic `t` with the records a, b and c.
fn scenario(test: impl AsyncFnOnce(Sim, Connection) + 'static) {
    let sim = Sim::new(0);
    sim.spawn("scenario", async |sim| {
        let mut client = sim.connect("client").await;
        for value in ["a", "b", "c"] {
            client.must(&format!("PUT t {value}")).await;
        }
        test(sim, client).await;
    });
    Machine::new(&sim).run_clients();
}

async fn take_all(client: &mut Connection, options: &str) -> [String; 3] {
    let lines = client
        .listing(&format!("TAKE q t max=9 {options}"))
        .await
        .unwrap();
    <[String; 3]>::try_from(lines)
        .unwrap()
        .map(|line| line.split('\t').next().unwrap().to_owned())
}

async fn refused(client: &mut Connection, line: &str, expected: &str) {
    let result = client.command(line).await;
    assert!(
        matches!(&result, Err(Error::Text(error)) if error.contains(expected)),
        "{line}: {result:?}"
    );
}

#[test]
fn invalid_arguments_are_named_and_limits_are_inclusive() {
    scenario(async |_, mut client| {
        let [a, ..] = take_all(&mut client, "lock=1000").await;
        client.must("COMMIT g t 0").await;
        for (line, expected) in [
            ("TAKE q", "the topic is missing"),
            ("TAKE q t/0", "omit the partition"),
            ("TAKE q none", "UNKNOWN_TOPIC"),
            ("TAKE g t", "BAD_ARGUMENT"),
            ("TAKE q t max=0", "max '0'"),
            ("TAKE q t lock=999", "from 1000 to 43200000"),
            ("TAKE q t as=value", "not tsv, json or binary"),
            ("TAKE q t on_close=json", "not keep or release"),
            ("ACCEPT", "the receipt is missing"),
            ("ACCEPT $ 7", "'7' is not a receipt"),
            ("ACCEPT $ 0000000000000000", "NOT_ACQUIRED"),
            ("ACK $", "with ACCEPT"),
            ("RELEASE $ count=0", "not yes or no"),
            ("QUEUE q limit=3", "not a config of queues"),
            ("RELEASE $ $", "unexpected argument"),
            ("RELEASE $ delay=43200001", "from 0 to 43200000"),
            ("RENEW $ lock=43200001", "lock '43200001'"),
            ("QUEUE q share.delivery.count.limit=0", "INVALID_CONFIG"),
            ("QUEUE q consumer.session.timeout.ms=9000", "INVALID_CONFIG"),
            ("QUEUE g", "not a queue"),
        ] {
            refused(&mut client, &line.replace('$', &a), expected).await;
        }
        client.must(&format!("RENEW {a} lock=43200000")).await;
        client.must(&format!("RELEASE {a} delay=43200000")).await;
    });
}

#[test]
fn a_binary_response_has_the_leases_and_then_checked_records() {
    scenario(async |_, mut client| {
        client.must("PARTITIONS t 2").await;
        client.must("PUT t/1 d").await;
        let head = client.command("TAKE q t max=9 as=binary").await.unwrap();
        assert_eq!(head[0], 4);
        let body = client
            .read_bytes(head[1].try_into().unwrap())
            .await
            .unwrap();
        let (leases, mut records) = body.split_at(4 * 24);
        let expected = [(0, 0, b"a"), (0, 1, b"b"), (0, 2, b"c"), (1, 0, b"d")];
        for (lease, (partition, offset, value)) in leases.chunks(24).zip(expected) {
            assert_eq!(lease[16..], [0, 0, 0, 1, 0, 0, 0, partition]);
            let (head, stored) = crate::format::Layout::V2.decode(records).unwrap();
            assert_eq!(
                (stored.offset, stored.record.value),
                (offset, Some(&value[..]))
            );
            records = &records[head.length as usize..];
            let receipt = str::from_utf8(&lease[..16]).unwrap();
            client.must(&format!("ACCEPT {receipt}")).await;
        }
        assert!(records.is_empty());
        assert_eq!(client.command("TAKE q t as=binary").await, Ok(vec![0, 0]));
    });
}

#[test]
fn a_waiting_take_wakes_for_every_source_of_records() {
    for (event, value) in [
        ("PUT t d", "d"),
        ("PARTITIONS t 2\nPUT t/1 e", "e"),
        ("RELEASE $", "b"),
        ("RELEASE $ delay=700", "b"),
        ("RENEW $ lock=1000", "b"),
        ("QUIT", "a"),
    ] {
        scenario(async move |sim, mut client| {
            let [_, b, _] = take_all(&mut client, "on_close=release").await;
            let mut waiter = sim.connect("waiter").await;
            waiter.send_line("TAKE q t wait=20000 as=json\nPING");
            sim.sleep(100).await;
            assert!(!waiter.is_readable());
            client.must(&event.replace('$', &b)).await;
            assert_eq!(waiter.read_ok().await, Ok(vec![1]), "{event}");
            let record: serde_json::Value =
                serde_json::from_str(&waiter.read_line().await.unwrap()).unwrap();
            assert!(
                record["value"] == value && sim.time() < 4000,
                "{event}: {record} at {}",
                sim.time()
            );
            assert_eq!(waiter.read_line().await.unwrap(), "OK PONG");
        });
    }
}

#[test]
fn pipelined_acknowledgements_share_a_flush_after_that_of_earlier_appends() {
    scenario(async |_, mut client| {
        let [a, b, c] = take_all(&mut client, "").await;
        client
            .must(&format!(
                "PUT t result\nACCEPT {a}\nACCEPT {a}\nACCEPT {b} {c}"
            ))
            .await;
        let appended = client.written_at;
        client.read_ok().await.unwrap();
        let accepted = client.written_at;
        assert!(client.read_ok().await.unwrap_err().has_code("NOT_ACQUIRED"));
        client.read_ok().await.unwrap();
        assert!(appended < accepted && accepted == client.written_at);
    });
}

#[test]
fn an_accept_aborts_a_transaction_and_leaves_the_record_locked() {
    scenario(async |_, mut client| {
        let [a, ..] = take_all(&mut client, "").await;
        client.must("TXN BEGIN").await;
        refused(&mut client, &format!("ACCEPT {a}"), "after TXN COMMIT").await;
        refused(&mut client, "TXN COMMIT", "TXN_ABORTED").await;
        client.must(&format!("ACCEPT {a}")).await;
    });
}
