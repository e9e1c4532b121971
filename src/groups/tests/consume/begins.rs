//! Where a group begins in a partition, and what a refused commit leaves behind.

use super::*;

fn consume_latest(rig: &mut Rig, connection: ConnectionId) {
    let options = Consume {
        from: StartAt::Latest,
        ..CONSUME
    };
    consume_with(rig, connection, options);
}

/// The records that a connection is given in the next turn, as partition and offset.
fn given(rig: &mut Rig, connection: ConnectionId) -> Vec<(u32, i64)> {
    let events = next_events(rig, connection);
    let records = events.iter().filter_map(|event| match event {
        TailEvent::Records { partition, records } => Some((*partition, records)),
        _ => None,
    });
    records
        .flat_map(|(partition, records)| records.iter().map(move |r| (partition, r.offset)))
        .collect()
}

#[test]
fn a_group_that_began_at_the_end_goes_on_there_after_a_restart() {
    for ack in [AckMode::Manual, AckMode::Auto] {
        let mut rig = rig_with(FsyncPolicy::Always, 3);
        let options = Consume {
            from: StartAt::Latest,
            ack,
            ..CONSUME
        };
        consume_with(&mut rig, ALICE, options);
        assert_eq!(given(&mut rig, ALICE), []);
        assert_eq!(rig.committed("t"), Some(3));
        let mut rig = rig.crashed();
        rig.put("t", "while nobody was there");
        consume_latest(&mut rig, BOB);
        assert_eq!(given(&mut rig, BOB), [(0, 3)]);
    }
}

#[test]
fn a_group_whose_beginning_could_not_be_written_still_begins_there() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    commit_at(&mut rig, "other", 1);
    consume_latest(&mut rig, ALICE);
    rig.fail_at(0, FaultKind::NoSpace);
    assert_eq!(given(&mut rig, ALICE), []);
    rig.fs.disarm();
    assert_eq!(rig.committed("t"), None);
    rig.broker.forget(ALICE, rig.now().mono);
    rig.put("t", "while nobody was there");
    consume_latest(&mut rig, BOB);
    assert_eq!(given(&mut rig, BOB), [(0, 3)]);
}

#[test]
fn a_group_misses_no_record_of_a_partition_that_was_added_while_it_was_away() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    consume_latest(&mut rig, ALICE);
    given(&mut rig, ALICE);
    rig.broker.forget(ALICE, rig.now().mono);
    let added = rig.reply(&Request::Partitions(b"t", 2));
    assert!(matches!(added, Response::Done), "{added:?}");
    rig.turn();
    rig.put("t/1", "while nobody was there");
    let mut rig = rig.killed();
    consume_latest(&mut rig, BOB);
    assert_eq!(given(&mut rig, BOB), [(1, 0)]);
}

/// A commit's record may have reached the disk though its sync failed.
#[test]
fn a_refused_commit_is_not_taken_for_one_of_the_next_topic_of_that_name() {
    let mut refused = 0;
    for at in 0..8 {
        let mut rig = rig_with(FsyncPolicy::Always, 5);
        commit_at(&mut rig, "other", 1);
        rig.fail_at(at, FaultKind::IoAfter);
        let request = commit_request("g", "t", 5);
        let result = commit(&mut rig, &request);
        rig.fs.disarm();
        if result.is_ok() {
            continue;
        }
        refused += 1;
        rig.reply(&Request::Delete(b"t"));
        if !matches!(rig.reply(&create("t", Some(1), &[])), Response::Done) {
            // The partition of the commits takes none until a restart, which looks at what topics there are.
            rig = rig.killed();
            rig.create("t", 1, &[]);
        }
        rig.put_numbers("t", 7);
        for restart in [Rig::killed, Rig::crashed] {
            let mut rig = restart(&rig);
            consume(&mut rig, ALICE);
            let offsets: Vec<i64> = given(&mut rig, ALICE).iter().map(|at| at.1).collect();
            assert_eq!(offsets, (0..7).collect::<Vec<_>>(), "fault at {at}");
        }
    }
    assert!(refused > 0, "no fault refused the commit");
}
