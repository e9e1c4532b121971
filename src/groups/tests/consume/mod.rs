//! Consumers where the disk or the power fails, and what the topic of committed offsets does.

mod begins;
mod drain;
mod expiry;
mod gone;
mod handover;
mod in_flight;
mod replacement;

use super::*;
use crate::api::{AckMode, CommitAnswer, Consume, StartAt};
use crate::groups::{Commit, Place};

pub(crate) const CONSUME: Consume<'_> = Consume {
    group: b"g",
    topic: b"t",
    from: StartAt::Earliest,
    ack: AckMode::Manual,
    max_inflight: 1000,
    ack_wait: None,
    handover_wait: None,
};

const IMPATIENT: Consume<'_> = Consume {
    ack_wait: Some(Duration::from_secs(5)),
    ..CONSUME
};

fn consume(rig: &mut Rig, connection: ConnectionId) {
    consume_with(rig, connection, CONSUME);
}

fn consume_with(rig: &mut Rig, connection: ConnectionId, options: Consume<'_>) {
    let outcome = rig.handle(connection, &Request::Consume(options));
    assert!(matches!(outcome, Handled::Streaming(Response::Consuming)));
}

/// A turn; the news of one connection in it.
fn next_events(rig: &mut Rig, connection: ConnectionId) -> Vec<TailEvent> {
    let mut events = Vec::new();
    rig.flush();
    while let Some(ready) = rig.next() {
        loop {
            match rig.resume(ready) {
                Resumed::Event(event) if ready == connection => events.push(event),
                Resumed::Event(_) => {}
                _ => break,
            }
        }
    }
    rig.broker.end_turn();
    events
}

/// The offsets that a connection is sent in the next turns.
fn given(rig: &mut Rig, connection: ConnectionId) -> Vec<i64> {
    let events: Vec<_> = (0..3).flat_map(|_| next_events(rig, connection)).collect();
    let is_records = |event: &&TailEvent| matches!(event, TailEvent::Records { .. });
    let records = events.iter().filter(is_records);
    records.flat_map(offsets_of).collect()
}

fn offsets_of(event: &TailEvent) -> Vec<i64> {
    match event {
        TailEvent::Records { records, .. } => records.iter().map(|record| record.offset).collect(),
        other => panic!("no records: {other:?}"),
    }
}

/// An ACK or COMMIT in a turn of its own.
fn commit(rig: &mut Rig, request: &Request<'_>) -> Result<CommitAnswer, RequestError> {
    let Handled::Commit(ticket) = rig.handle(ALICE, request) else {
        panic!("{request:?} is no commit");
    };
    let ticket = ticket?;
    rig.flush();
    let error = rig.broker.store().commit_error(ticket).cloned();
    rig.broker.end_turn();
    error.map_or(Ok(ticket.answer), Err)
}

fn ack(rig: &mut Rig, offset: i64) -> Result<CommitAnswer, RequestError> {
    let partition = 0;
    commit(rig, &Request::Ack { partition, offset })
}

/// An ACK that awaits the flush.
fn send_ack(rig: &mut Rig, offset: i64) {
    let partition = 0;
    let handled = rig.handle(ALICE, &Request::Ack { partition, offset });
    assert!(matches!(handled, Handled::Commit(Ok(_))));
}

pub(crate) fn commit_at(rig: &mut Rig, group: &str, offset: i64) {
    let request = commit_request(group, "t", offset);
    assert_eq!(commit(rig, &request), Ok(CommitAnswer::Done));
}

fn rig_with(fsync: FsyncPolicy, records: usize) -> Rig {
    let mut rig = Rig::with_topic(fsync, "t", 1);
    rig.put_numbers("t", records);
    rig
}

#[test]
fn an_ack_that_cannot_be_written_is_refused_and_can_be_sent_again() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    consume(&mut rig, ALICE);
    assert_eq!(next_events(&mut rig, ALICE).len(), 2);
    assert_eq!(ack(&mut rig, 0), Ok(CommitAnswer::Done));
    rig.fail_at(0, FaultKind::NoSpace);
    let error = ack(&mut rig, 1).expect_err("the disk is full");
    assert_eq!(error.code, ErrorCode::DiskFull);
    assert_eq!(rig.committed("t"), Some(1), "it does not advance");
    assert_eq!(ack(&mut rig, 1), Err(error), "until the reload");
    rig.later(Duration::from_secs(1));
    assert_eq!(ack(&mut rig, 1), Ok(CommitAnswer::Done));
    assert_eq!(rig.committed("t"), Some(2));
    assert_eq!(
        rig.crashed().committed("t"),
        Some(2),
        "OK means on the disk"
    );
}

#[test]
fn commits_continue_below_min_free_bytes_and_do_not_let_appends_pass() {
    let mut rig = Rig::with(Settings {
        min_free_bytes: 1 << 20,
        ..settings(FsyncPolicy::Always)
    });
    rig.create("t", 1, &[]);
    rig.put("t", "x");
    rig.leave_free((1 << 20) - 1);
    rig.later(Duration::from_secs(1));
    commit_at(&mut rig, "g", 1);
    commit_at(&mut rig, "other", 1);
    delete_group(&mut rig, "other").unwrap();
    assert_eq!(rig.refusal("t", "y"), ErrorCode::DiskFull);
    assert_eq!(rig.crashed().committed("t"), Some(1));
}

#[test]
fn offsets_stay_readable_while_a_reload_cannot_read_them() {
    let mut retried = 0;
    for at in 0..10 {
        let mut rig = rig_with(FsyncPolicy::Always, 3);
        commit_at(&mut rig, "g", 1);
        consume(&mut rig, ALICE);
        next_events(&mut rig, ALICE);
        rig.fail_at(0, FaultKind::NoSpace);
        ack(&mut rig, 1).unwrap_err();
        rig.fail_any_at(at, FaultKind::Io);
        rig.pass(Duration::from_secs(1));
        rig.turn();
        rig.fs.disarm();
        assert_eq!(rig.committed("t"), Some(1), "at {at}");
        retried += rig.stat("coordinators_suspended");
        rig.later(Duration::from_secs(1));
        // Only a failed sync is final.
        assert_eq!(
            rig.stat("coordinators_suspended"),
            rig.stat("read_only_partitions"),
            "at {at}"
        );
    }
    assert!(retried >= 3, "a write, a sync and a read");
}

#[test]
fn an_offline_internal_topic_refuses_changes_and_names_the_fix() {
    for topic in ["__consumer_offsets", "__transaction_state"] {
        let rig = rig_with(FsyncPolicy::Always, 3);
        let dir = Path::new("/data").join(format!("{topic}-0"));
        rig.mem.create_dir(&dir).unwrap();
        let log = dir.join("00000000000000000007.log");
        rig.mem.open(&log, OpenMode::CreateNew).unwrap();
        let mut rig = rig.restarted();
        rig.later(Duration::from_secs(1));
        assert_eq!(rig.stat("coordinators_suspended"), 1);
        let request = commit_request("g", "t", 1);
        let message = commit(&mut rig, &request).unwrap_err().message;
        assert_contains_all(&message, &[topic, "restart the broker"]);
        assert_eq!(rig.put("t", "appends continue"), (0, 3));
    }
}

#[test]
fn an_ack_that_is_refused_makes_no_room_and_gains_no_time() {
    let mut rig = rig_with(FsyncPolicy::Always, 5);
    commit_at(&mut rig, "other", 1);
    let options = Consume {
        max_inflight: 2,
        ..IMPATIENT
    };
    consume_with(&mut rig, ALICE, options);
    assert_eq!(offsets_of(&next_events(&mut rig, ALICE)[1]), [0, 1]);
    let deadline = |rig: &Rig| rig.broker.groups().member(ALICE).unwrap().deadline();
    let due = deadline(&rig);
    rig.pass(Duration::from_secs(1));
    rig.fail_at(0, FaultKind::NoSpace);
    for offset in [0, 1] {
        send_ack(&mut rig, offset);
    }
    let events = next_events(&mut rig, ALICE);
    assert!(matches!(&*events, [TailEvent::Inflight(2)]), "{events:?}");
    rig.later(Duration::from_secs(1));
    assert_eq!(deadline(&rig), due);
    assert_eq!(ack(&mut rig, 0), Ok(CommitAnswer::Done));
    assert_eq!(offsets_of(&next_events(&mut rig, ALICE)[0]), [2]);
    assert!(deadline(&rig) > due);
}

#[test]
fn an_ack_commits_what_it_names_though_more_was_acknowledged_before_a_commit() {
    let mut rig = rig_with(FsyncPolicy::Never, 10);
    consume(&mut rig, ALICE);
    next_events(&mut rig, ALICE);
    assert_eq!(ack(&mut rig, 7), Ok(CommitAnswer::Done));
    for (at, acked, then) in [(2, 3, 4), (9, 5, 6), (6, 8, 9)] {
        let request = commit_request("g", "t", at);
        assert_eq!(commit(&mut rig, &request), Ok(CommitAnswer::Held));
        assert_eq!(rig.committed("t"), Some(at));
        assert_eq!(ack(&mut rig, acked), Ok(CommitAnswer::Done));
        assert_eq!(rig.committed("t"), Some(then), "COMMIT {at}, ACK {acked}");
        assert_eq!(ack(&mut rig, 1), Ok(CommitAnswer::Done));
        assert_eq!(rig.committed("t"), Some(then), "lower than committed");
    }
}

#[test]
fn what_comes_to_a_new_partition_is_not_missed_from_the_latest_on() {
    for max_inflight in [1, 1000] {
        let mut rig = rig_with(FsyncPolicy::Never, 3);
        commit_at(&mut rig, "g", 0);
        let options = Consume {
            from: StartAt::Latest,
            max_inflight,
            ..CONSUME
        };
        consume_with(&mut rig, ALICE, options);
        next_events(&mut rig, ALICE);
        let outcome = rig.handle(BOB, &Request::Partitions(b"t", 2));
        assert!(matches!(outcome, Handled::Reply(Response::Done)));
        rig.append("t/1", None, "in the same turn").unwrap();
        let mut found = Vec::new();
        for offset in 0..4 {
            found.extend(next_events(&mut rig, ALICE));
            let _ = ack(&mut rig, offset);
            if offset == 0 {
                rig.put("t/1", "later");
            }
        }
        let is_there = found.iter().any(|event| {
            matches!(event, TailEvent::Records { partition: 1, records } if records.iter().next().unwrap().offset == 0)
        });
        assert!(is_there, "max_inflight={max_inflight}: {found:?}");
    }
}

#[test]
fn nobody_consumes_what_consuming_writes() {
    let mut rig = rig_with(FsyncPolicy::Never, 1);
    commit_at(&mut rig, "g", 1);
    let request = Request::Consume(Consume {
        topic: b"__consumer_offsets",
        ..CONSUME
    });
    let Handled::Reply(Response::Error(error)) = rig.handle(ALICE, &request) else {
        panic!("it is refused");
    };
    assert_eq!(error.code, ErrorCode::BadArgument);
    assert!(error.to_string().contains("TAIL"), "{error}");
}

#[test]
fn many_acks_of_a_turn_are_one_record() {
    let mut rig = rig_with(FsyncPolicy::Always, 50);
    consume(&mut rig, ALICE);
    next_events(&mut rig, ALICE);
    let before = rig.stat("fsyncs_total");
    for offset in 0..50 {
        send_ack(&mut rig, offset);
    }
    rig.turn();
    assert_eq!(rig.offsets("__consumer_offsets"), [(0, 0, 1)]);
    assert_eq!(rig.stat("fsyncs_total"), before + 1);
    assert_eq!(rig.values("__consumer_offsets"), ["50"]);
}

#[test]
fn an_offset_whose_log_lost_its_end_goes_back_and_says_so_even_after_a_second_start() {
    let mut rig = rig_with(FsyncPolicy::Never, 2);
    rig.sync();
    for n in 2..5 {
        rig.put("t", &n.to_string());
    }
    commit_at(&mut rig, "g", 5);
    commit_at(&mut rig, "other", 1);
    // Only the commits are on the disk when the power goes.
    rig.log("__consumer_offsets").sync().unwrap();
    let mut rig = rig.crashed();
    assert_eq!(rig.offsets("t"), [(0, 0, 2)]);
    rig.turn();
    let mut rig = rig.killed();
    for n in 0..4 {
        rig.put("t", &format!("new {n}"));
    }
    assert_eq!(rig.committed("t"), Some(2));
    let told = rig.broker.groups().committed_offset("g", "t", 0).unwrap();
    assert_eq!(told.offset, 2, "a Kafka client misses nothing new either");
    consume(&mut rig, ALICE);
    let events = next_events(&mut rig, ALICE);
    assert!(
        matches!(
            events[1],
            TailEvent::Reset {
                partition: 0,
                from: 5,
                to: 2
            }
        ),
        "{events:?}"
    );
    assert_eq!(
        offsets_of(&events[2]),
        [2, 3, 4, 5],
        "nothing that is new is left out"
    );
    assert_eq!(ack(&mut rig, 3), Ok(CommitAnswer::Done));
    assert_eq!(rig.committed("t"), Some(4));
    rig.broker.stop(ALICE);
    rig.turn();
    consume(&mut rig, BOB);
    let events = next_events(&mut rig, BOB);
    assert_eq!(offsets_of(&events[1]), [4, 5], "it is told once");
}

#[test]
fn what_a_deleted_topic_had_committed_is_forgotten_though_the_disk_is_full_for_a_while() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    commit_at(&mut rig, "g", 3);
    rig.delete("t");
    rig.fail_always(FaultKind::NoSpace);
    rig.turn();
    rig.fs.disarm();
    rig.pass(Duration::from_secs(2));
    rig.turn();
    assert_eq!(
        rig.values("__consumer_offsets")[1..],
        ["null"; 2],
        "the test of the log, and the offset's tombstone"
    );
    let mut rig = rig.crashed();
    assert_eq!(rig.stat("groups"), 0);
    rig.create("t", 1, &[]);
    rig.put("t", "x");
    consume(&mut rig, ALICE);
    assert_eq!(offsets_of(&next_events(&mut rig, ALICE)[1]), [0]);
}

#[test]
fn what_a_deleted_topic_had_committed_does_not_come_back_with_the_next_of_its_name() {
    for fsync in [FsyncPolicy::Always, FsyncPolicy::Never] {
        for (way, stop) in [
            ("no turn between", std::convert::identity as fn(Rig) -> Rig),
            ("an orderly stop between", Rig::restarted),
            ("a kill between", |rig| rig.killed()),
        ] {
            let mut rig = rig_with(fsync, 3);
            for group in ["g", "h", "i"] {
                commit_at(&mut rig, group, 3);
            }
            rig.sync();
            rig.delete("t");
            let mut rig = stop(rig);
            rig.create("t", 1, &[]);
            let mut rig = rig.crashed();
            assert_eq!(rig.stat("groups"), 0, "{fsync:?}, {way}");
            rig.put("t", "x");
            consume(&mut rig, ALICE);
            assert_eq!(offsets_of(&next_events(&mut rig, ALICE)[1]), [0]);
        }
    }
}

#[test]
fn a_topic_is_not_made_while_what_was_committed_of_its_name_cannot_be_forgotten() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    commit_at(&mut rig, "g", 3);
    rig.delete("t");
    // The first write is the record that forgets.
    rig.fail_at(0, FaultKind::NoSpace);
    let error = rig.append("t", None, "x").expect_err("the disk is full");
    assert_eq!(error.code, ErrorCode::DiskFull);
    assert!(error.message.starts_with("t cannot be created "), "{error}");
    assert_eq!(rig.topic_names(), ["__consumer_offsets"]);
    rig.turn();
    rig.later(Duration::from_secs(1));
    rig.put("t", "x");
    let mut rig = rig.crashed();
    assert_eq!(rig.stat("groups"), 0);
    assert_eq!(rig.offsets("t"), [(0, 0, 1)]);
}

#[test]
fn a_group_is_as_old_as_its_last_commit_however_often_the_broker_starts() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    commit_at(&mut rig, "g", 3);
    rig.later(Duration::from_secs(1000));
    let mut rig = rig.after_downtime(Duration::from_hours(1), true);
    let retention = Duration::from_hours(400 * 24);
    rig.later(retention.checked_sub(Duration::from_mins(20)).unwrap());
    assert_eq!(rig.stat("groups"), 1);
    rig.later(Duration::from_secs(400));
    assert_eq!(rig.stat("groups"), 0, "400 days and 200 s after its commit");
}

#[test]
fn an_offset_keeps_its_epoch_and_metadata_over_a_start_whatever_the_name_of_its_group() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    let place = Place {
        group: "büro 1/a=b".as_bytes(),
        topic: "t",
        partition: 0,
    };
    let commit = Commit {
        leader_epoch: Some(4),
        metadata: Some("host=a  b\n".into()),
        ..Commit::at(2)
    };
    let committed = rig.broker.groups_mut().committed_mut();
    assert_eq!(committed.commit(place, commit.clone()), Ok(()));
    rig.flush();
    rig.broker.end_turn();
    let rig = rig.restarted();
    assert_eq!(rig.broker.groups().committed().get(place), Some(&commit));
}

#[test]
fn a_partition_that_comes_back_untold_brings_its_time_to_acknowledge_with_it() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "t", 2);
    rig.put("t/1", "x");

    for connection in [ALICE, BOB] {
        consume_with(&mut rig, connection, IMPATIENT);
        if connection == ALICE {
            assert_eq!(next_events(&mut rig, ALICE).len(), 2);
            rig.pass(Duration::from_secs(2));
        }
    }
    rig.broker.forget(BOB, rig.now().mono);
    assert!(
        matches!(&*next_events(&mut rig, ALICE), [TailEvent::Assigned(numbers)] if **numbers == [0, 1])
    );
    let due = rig.now().mono + Duration::from_secs(3);
    let member = rig.broker.groups().member(ALICE).expect("it consumes");
    assert_eq!(member.deadline(), Some(due));
}

#[test]
fn committed_offsets_are_compacted_like_any_other_records() {
    let mut rig = rig_with(FsyncPolicy::Never, 3);
    let group = "g".repeat(249);
    for n in 0..9000 {
        commit_at(&mut rig, &group, n % 4);
    }
    commit_at(&mut rig, "g", 2);
    assert!(rig.segments("__consumer_offsets").len() > 2);
    rig.later(Duration::from_mins(1));
    let bytes = |rig: &mut Rig| match rig.reply(&Request::Topics) {
        Response::Topics(topics) => topics[0].bytes,
        other => panic!("{other:?}"),
    };
    assert!(bytes(&mut rig) < 1_200_000, "{} bytes", bytes(&mut rig));
    let mut rig = rig.killed();
    assert_eq!(rig.committed("t"), Some(2));
    assert_eq!(rig.stat("groups"), 2);
}

#[test]
fn no_topic_for_commits_is_there_before_the_first_and_no_limit_keeps_it_out() {
    let mut rig = Rig::with(Settings {
        max_topics: 1,
        max_partitions: 1,
        ..settings(FsyncPolicy::Always)
    });
    assert_eq!(rig.topic_names(), [] as [&str; 0]);
    rig.create("t", 1, &[]);
    rig.put("t", "x");
    commit_at(&mut rig, "g", 1);
    assert_eq!(rig.topic_names(), ["__consumer_offsets", "t"]);
    assert_eq!(rig.crashed().committed("t"), Some(1));
}

#[test]
fn a_consumer_whose_ack_was_refused_loses_its_place_when_its_time_is_over() {
    let mut rig = rig_with(FsyncPolicy::Always, 1);
    commit_at(&mut rig, "other", 1);
    consume_with(&mut rig, ALICE, IMPATIENT);
    assert_eq!(offsets_of(&next_events(&mut rig, ALICE)[1]), [0]);
    rig.fail_at(0, FaultKind::NoSpace);
    let error = ack(&mut rig, 0).expect_err("the disk is full");
    assert_eq!(error.code, ErrorCode::DiskFull);
    rig.fs.disarm();
    consume(&mut rig, BOB);
    next_events(&mut rig, BOB);
    rig.pass(Duration::from_secs(6));
    let given = given(&mut rig, BOB);
    assert_eq!(given, [0], "it comes again, to somebody else");
}

#[test]
fn a_partition_that_cannot_be_read_ends_a_consume_behind_what_the_others_have() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 2);
    rig.put("t/0", "0");
    rig.put("t/1", "1");
    consume(&mut rig, ALICE);
    rig.fail_any_at(0, FaultKind::Io);
    let events = next_events(&mut rig, ALICE);
    rig.fs.disarm();
    assert!(
        matches!(
            &*events,
            [
                TailEvent::Assigned(_),
                TailEvent::Records { partition: 1, .. }
            ]
        ),
        "{events:?}"
    );
    let ack = Request::Ack {
        partition: 1,
        offset: 0,
    };
    let Handled::Commit(Err(error)) = rig.handle(ALICE, &ack) else {
        panic!("it consumes still");
    };
    assert_eq!(error.code, ErrorCode::NotAssigned);
}

#[test]
fn leaked_groups_raise_a_warning_and_then_keep_a_new_consumer_out_until_one_is_deleted() {
    let mut rig = rig_with(FsyncPolicy::Never, 1);
    let max = crate::api::limits::GROUP_TOPICS.max;
    let mut leak = |numbers: std::ops::Range<usize>| {
        for group in numbers.map(|number| number.to_string()) {
            rig.add_offset(&group, "t", 0);
        }
        rig.warning("limits")
    };
    let near = max / 5 * 4;
    assert_eq!(leak(1..near), None);
    assert!(leak(0..1).unwrap().starts_with("80% of the limit"));
    leak(near..max);
    let message = rig.error(&Request::Consume(CONSUME)).message;
    assert!(message.contains(&format!("{max} group-topic pairs")));
    assert_contains(&message, "groups list");
    commit_at(&mut rig, "7", 1);
    rig.reply(&Request::Forget(b"7"));
    consume(&mut rig, ALICE);
}
