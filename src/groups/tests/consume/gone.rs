//! Groups, topics and committed offsets that go while somebody uses them.

use super::*;
use crate::api::GroupFault;

/// Deletes the group `g` as a Kafka client does, or only its offset in `t`.
fn delete(rig: &mut Rig, is_group: bool) -> Result<(), RequestError> {
    let (now, mut coordinator) = (rig.now(), rig.broker.as_coordinator());
    if is_group {
        return coordinator.delete_group(b"g", now);
    }
    coordinator.queue_offset_deletion(b"g", target_of("t"))?;
    coordinator.sync_deletions(now)
}

#[test]
fn a_first_commit_whose_group_or_topic_goes_in_the_same_turn_leaves_nothing_to_do() {
    for goes in [Request::Forget(b"g"), Request::Delete(b"t")] {
        let mut rig = rig_with(FsyncPolicy::Always, 1);
        let commit = commit_request("g", "t", 1);
        assert!(matches!(rig.handle(ALICE, &commit), Handled::Commit(Ok(_))));
        assert!(matches!(rig.reply(&goes), Response::Done));
        rig.settle();
    }
}

#[test]
fn a_group_that_a_kafka_client_deletes_is_listed_no_more() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    consume(&mut rig, ALICE);
    assert_eq!(next_events(&mut rig, ALICE).len(), 2);
    assert_eq!(ack(&mut rig, 1), Ok(CommitAnswer::Done));
    rig.broker.stop(ALICE);
    rig.turn();
    assert_eq!(rig.broker.queries().check_group("g"), Ok(()));
    assert_eq!(delete(&mut rig, true), Ok(()));
    assert_eq!(rig.broker.groups().group_ids(b"").count(), 0);
    assert_eq!(
        rig.broker.queries().check_group("g"),
        Err(GroupFault::UnknownGroup)
    );
}

#[test]
fn what_a_kafka_client_deletes_does_not_come_back_after_a_kill() {
    for is_group in [true, false] {
        let mut rig = rig_with(FsyncPolicy::Always, 3);
        commit_at(&mut rig, "g", 2);
        assert_eq!(delete(&mut rig, is_group), Ok(()));
        let next = rig.killed();
        let found = next.broker.queries().check_group("g");
        assert_eq!(found, Err(GroupFault::UnknownGroup), "is_group={is_group}");
    }
}

#[test]
fn a_group_keeps_its_place_where_a_start_could_not_read_something() {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    commit_at(&mut rig, "g", 2);
    for at in 0.. {
        let fs = faulty(rig.mem.kill(), any_fault(at, FaultKind::Io));
        let started = Rig::start_on(fs.clone(), rig.settings.clone(), 1_000_000);
        if fs.struck() == 0 {
            assert!(at > 20, "a start reads more than that");
            break;
        }
        fs.disarm();
        let Ok(mut after) = started else { continue };
        match after.handle(ALICE, &Request::Consume(CONSUME)) {
            Handled::Reply(Response::Error(error)) => {
                assert_eq!(error.code, ErrorCode::Storage, "operation {at}: {error}");
            }
            _ => assert_eq!(
                offsets_of(&next_events(&mut after, ALICE)[1]),
                [2],
                "operation {at}"
            ),
        }
        after.turn();
        let mut next = after.killed();
        assert_eq!(next.committed("t"), Some(2), "behind operation {at}");
    }
}

#[test]
fn a_deletion_that_cannot_be_written_changes_nothing_and_can_be_repeated() {
    for is_group in [true, false] {
        let mut rig = rig_with(FsyncPolicy::Always, 3);
        commit_at(&mut rig, "g", 2);
        rig.fail_at(0, FaultKind::NoSpace);
        assert_eq!(
            delete(&mut rig, is_group).unwrap_err().code,
            ErrorCode::DiskFull
        );
        rig.turn();
        rig.later(Duration::from_secs(5));
        assert_eq!(rig.committed("t"), Some(2));
        assert_eq!(rig.killed().committed("t"), Some(2));
        assert_eq!(delete(&mut rig, is_group), Ok(()));
        assert_eq!(rig.broker.groups().group_count(), 0);
        assert_eq!(rig.crashed().broker.groups().group_count(), 0);
    }
}
