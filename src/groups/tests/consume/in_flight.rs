//! Consumers without acknowledgements, whose records are on their way when the partition moves.

use super::*;
use crate::broker::ConsumeId;

const AUTO: Consume<'_> = Consume {
    ack: AckMode::Auto,
    ..CONSUME
};

fn consume_auto(rig: &mut Rig, connection: ConnectionId) -> ConsumeId {
    consume_with(rig, connection, AUTO);
    rig.broker.auto_committed_consume(connection).unwrap()
}

/// The machine of the connection has taken all records below that offset.
fn take(rig: &mut Rig, connection: ConnectionId, consume: ConsumeId, below: i64) {
    let now = rig.now();
    rig.broker
        .note_delivered(connection, consume, 0, below, now);
}

/// Three records on their way to ALICE, whose CONSUME has ended.
fn stopped_with_three_in_flight() -> (Rig, ConsumeId) {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    let consume = consume_auto(&mut rig, ALICE);
    assert_eq!(given(&mut rig, ALICE), [0, 1, 2]);
    let stopped = rig.handle(ALICE, &Request::Stop);
    assert!(matches!(stopped, Handled::Reply(Response::Done)));
    (rig, consume)
}

#[test]
fn the_next_owner_waits_until_the_records_in_flight_are_taken() {
    let (mut rig, consume) = stopped_with_three_in_flight();
    rig.put("t", "3");
    consume_auto(&mut rig, BOB);
    assert_eq!(given(&mut rig, BOB), [] as [i64; 0]);
    assert_eq!(rig.committed("t"), None, "nobody has taken anything");
    take(&mut rig, ALICE, consume, 2);
    assert_eq!(given(&mut rig, BOB), [] as [i64; 0]);
    assert_eq!(rig.committed("t"), Some(2));
    take(&mut rig, ALICE, consume, 3);
    assert_eq!(given(&mut rig, BOB), [3]);
    assert_eq!(rig.committed("t"), Some(3));
}

#[test]
fn what_was_in_flight_to_a_connection_that_ends_comes_to_the_next_owner() {
    for is_closed in [true, false] {
        let (mut rig, consume) = stopped_with_three_in_flight();
        consume_auto(&mut rig, BOB);
        take(&mut rig, ALICE, consume, 1);
        if is_closed {
            rig.broker.forget(ALICE, rig.now().mono);
        } else {
            rig.broker.give_up(ALICE);
        }
        assert_eq!(given(&mut rig, BOB), [1, 2]);
    }
}

#[test]
fn a_partition_that_moves_between_consumers_waits_as_well() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 2);
    rig.put("t/1", "0");
    let first = consume_auto(&mut rig, ALICE);
    assert_eq!(given(&mut rig, ALICE), [0]);
    consume_auto(&mut rig, BOB);
    rig.put("t/1", "1");
    assert_eq!(given(&mut rig, BOB), [] as [i64; 0]);
    let now = rig.now();
    rig.broker.note_delivered(ALICE, first, 1, 1, now);
    assert_eq!(given(&mut rig, BOB), [1]);
}

#[test]
fn a_partition_that_comes_back_untold_brings_no_records_that_were_taken_meanwhile() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 2);
    rig.put_each("t/1", &["0", "1"]);
    let request = Request::Consume(Consume {
        max_inflight: 2,
        ..AUTO
    });
    rig.handle(ALICE, &request);
    let first = rig.broker.auto_committed_consume(ALICE).unwrap();
    assert_eq!(given(&mut rig, ALICE), [0, 1]);
    consume_auto(&mut rig, BOB);
    let now = rig.now();
    rig.broker.note_delivered(ALICE, first, 1, 2, now);
    rig.broker.stop(BOB);
    rig.put("t/1", "2");
    assert_eq!(given(&mut rig, ALICE), [2]);
}

#[test]
fn an_offset_that_somebody_commits_counts_and_not_what_is_taken_later() {
    let (mut rig, consume) = stopped_with_three_in_flight();
    let request = commit_request("g", "t", 0);
    assert_eq!(commit(&mut rig, &request), Ok(CommitAnswer::Done));
    take(&mut rig, ALICE, consume, 3);
    rig.turn();
    assert_eq!(rig.committed("t"), Some(0));
    consume_auto(&mut rig, BOB);
    assert_eq!(given(&mut rig, BOB), [0, 1, 2]);
}

#[test]
fn records_of_a_connections_last_consume_are_not_those_of_its_next() {
    let (mut rig, before) = stopped_with_three_in_flight();
    rig.create("u", 1, &[]);
    rig.put_many("u", 3, "x");
    let other = Consume {
        topic: b"u",
        ..AUTO
    };
    consume_with(&mut rig, ALICE, other);
    assert_eq!(given(&mut rig, ALICE), [0, 1, 2]);
    take(&mut rig, ALICE, before, 3);
    rig.turn();
    assert_eq!(rig.committed("t"), Some(3));
    rig.broker.forget(ALICE, rig.now().mono);
    consume_with(&mut rig, BOB, other);
    assert_eq!(given(&mut rig, BOB), [0, 1, 2], "nobody took those of u");
}

#[test]
fn a_consumer_without_acknowledgements_whose_time_is_over_loses_what_it_has_not_taken() {
    let mut rig = rig_with(FsyncPolicy::Never, 3);
    let options = Consume {
        ack_wait: Some(Duration::from_secs(5)),
        ..AUTO
    };
    consume_with(&mut rig, ALICE, options);
    let consume = rig.broker.auto_committed_consume(ALICE).unwrap();
    assert_eq!(given(&mut rig, ALICE), [0, 1, 2]);
    take(&mut rig, ALICE, consume, 1);
    rig.turn();
    rig.pass(Duration::from_secs(6));
    consume_auto(&mut rig, BOB);
    assert_eq!(given(&mut rig, BOB), [1, 2]);
    assert_eq!(rig.committed("t"), Some(1));
}

#[test]
fn a_commit_that_a_limit_refuses_ends_the_consume_and_frees_its_partition() {
    let mut rig = rig_with(FsyncPolicy::Never, 2);
    let consume = consume_auto(&mut rig, ALICE);
    assert_eq!(given(&mut rig, ALICE), [0, 1]);
    for number in 0..crate::api::limits::GROUP_TOPICS.max {
        rig.add_offset(&number.to_string(), "t", 0);
    }
    take(&mut rig, ALICE, consume, 2);
    let Resumed::Ended(Response::Error(error)) = rig.resume(ALICE) else {
        panic!("the consumer was not told");
    };
    assert!(error.message.contains("groups list"), "{error:?}");
    rig.reply(&Request::Forget(b"7"));
    consume_auto(&mut rig, BOB);
    assert_eq!(given(&mut rig, BOB), [0, 1]);
}
