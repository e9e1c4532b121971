//! A partition moves while a consumer with `handover_wait` has not acknowledged its records.

use super::*;

const WAIT: Duration = Duration::from_secs(10);

const HANDING_OVER: Consume<'_> = Consume {
    handover_wait: Some(WAIT),
    ..CONSUME
};

/// ALICE was sent three records of each of two partitions.
fn holding() -> Rig {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 2);
    for _ in 0..3 {
        rig.put("t/0", "x");
        rig.put("t/1", "x");
    }
    rig.handle(ALICE, &Request::Consume(HANDING_OVER));
    assert_eq!(given(&mut rig, ALICE).len(), 6);
    rig
}

/// BOB has got partition 1, which has a fourth record.
fn moved() -> Rig {
    let mut rig = holding();
    rig.handle(BOB, &Request::Consume(HANDING_OVER));
    rig.put("t/1", "x");
    rig
}

fn ack_moved(rig: &mut Rig, offset: i64) -> Result<CommitAnswer, crate::api::Code> {
    let partition = 1;
    commit(rig, &Request::Ack { partition, offset }).map_err(|error| error.code)
}

#[test]
fn the_next_owner_begins_after_the_last_ack() {
    let mut rig = moved();
    assert!(ack_moved(&mut rig, 3).is_err(), "it was not sent");
    for offset in [1, 0, 2] {
        assert!(given(&mut rig, BOB).is_empty());
        assert_eq!(ack_moved(&mut rig, offset), Ok(CommitAnswer::Done));
    }
    assert_eq!(given(&mut rig, BOB), [3]);
    assert_eq!(ack_moved(&mut rig, 2), Ok(CommitAnswer::Done), "again");
}

#[test]
fn the_next_owner_is_told_when_its_wait_begins_and_ends() {
    let awaited = |rig: &mut Rig| -> Vec<_> {
        let events = (0..3).flat_map(|_| next_events(rig, BOB));
        let lists = events.filter_map(|event| match event {
            TailEvent::Awaited(partitions) => Some(partitions),
            _ => None,
        });
        lists.collect()
    };
    let mut rig = moved();
    assert_eq!(awaited(&mut rig), [[1]]);
    ack_moved(&mut rig, 2).unwrap();
    assert_eq!(awaited(&mut rig), [Vec::<u32>::new()]);
}

#[test]
fn an_owner_without_the_option_does_not_wait() {
    let mut rig = holding();
    consume(&mut rig, BOB);
    assert_eq!(given(&mut rig, BOB), [0, 1, 2]);
    assert_eq!(ack_moved(&mut rig, 2), Err(ErrorCode::NotAssigned.into()));
}

#[test]
fn the_next_owner_does_not_wait_for_records_that_a_reset_has_skipped() {
    let mut rig = holding();
    let request = Request::Commit {
        group: b"g",
        target: target_of("t/1"),
        offset: OffsetSpec::Latest,
    };
    commit(&mut rig, &request).unwrap();
    rig.handle(BOB, &Request::Consume(HANDING_OVER));
    rig.put("t/1", "x");
    assert_eq!(given(&mut rig, BOB), [3]);
}

#[test]
fn the_next_owner_gets_the_unacknowledged_records_of_a_consumer_that_leaves() {
    for is_closed in [true, false] {
        let mut rig = moved();
        ack(&mut rig, 2).unwrap();
        ack_moved(&mut rig, 1).unwrap();
        ack_moved(&mut rig, 0).unwrap();
        if is_closed {
            rig.broker.forget(ALICE, rig.now().mono);
        } else {
            rig.broker.stop(ALICE);
        }
        assert_eq!(given(&mut rig, BOB), [2, 3]);
    }
}

#[test]
fn the_wait_ends_once_no_partition_was_acknowledged_for_so_long() {
    let mut rig = moved();
    for partition in [1, 0] {
        rig.pass(WAIT * 9 / 10);
        assert!(given(&mut rig, BOB).is_empty());
        let offset = 0;
        commit(&mut rig, &Request::Ack { partition, offset }).unwrap();
    }
    rig.pass(WAIT * 9 / 10);
    assert!(given(&mut rig, BOB).is_empty());
    rig.pass(WAIT / 10);
    assert_eq!(given(&mut rig, BOB), [1, 2, 3]);
    assert_eq!(ack_moved(&mut rig, 2), Err(ErrorCode::NotAssigned.into()));
}

#[test]
fn a_partition_that_returns_repeats_no_record() {
    for is_notified in [true, false] {
        let mut rig = moved();
        if is_notified {
            assert!(given(&mut rig, ALICE).is_empty());
        }
        ack_moved(&mut rig, 0).unwrap();
        rig.broker.stop(BOB);
        ack_moved(&mut rig, 2).unwrap();
        assert_eq!(given(&mut rig, ALICE), [3], "{is_notified}");
    }
}

#[test]
fn the_next_owner_repeats_the_records_of_an_ack_that_was_not_written() {
    let mut rig = moved();
    ack_moved(&mut rig, 0).unwrap();
    assert!(given(&mut rig, BOB).is_empty());
    rig.fail_at(0, FaultKind::NoSpace);
    assert_eq!(ack_moved(&mut rig, 2), Err(ErrorCode::DiskFull.into()));
    assert_eq!(given(&mut rig, BOB), [1, 2, 3]);
}
