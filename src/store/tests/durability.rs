//! What a policy promises, and what is left of it when the disk fails.

use super::*;
use crate::store::ROUND_SYNCS;

#[test]
fn under_always_no_reader_sees_a_record_before_the_flush() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 1);
    rig.park(BOB, &read("a", OffsetSpec::Offset(0), 1_000));
    rig.append("a", None, "x").unwrap();
    assert_eq!(rig.values("a"), [] as [&str; 0]);
    assert_eq!(rig.offsets("a"), [(0, 0, 0)]);
    assert_eq!(rig.ready(), [] as [u64; 0]);
    rig.turn();
    assert_eq!(rig.ready(), [2]);
    assert!(matches!(rig.resume(BOB), Resumed::Reply(response) if values(&response) == ["x"]));
    assert_eq!(
        rig.crashed().values("a"),
        ["x"],
        "what is acknowledged and seen is durable"
    );
}

/// A rig with one good record, and a second one whose fdatasync failed in the flush.
fn rig_with_failed_fsync() -> (Rig, Run) {
    for at in 0..20 {
        let mut rig = Rig::with_record(FsyncPolicy::Always, "good");
        let run = rig.append("a", None, "lost").unwrap();
        rig.fail_at(at, FaultKind::Io);
        rig.flush();
        rig.fs.disarm();
        if rig.stat("read_only_partitions") == 1 {
            return (rig, run);
        }
    }
    panic!("no operation of the flush was an fdatasync");
}

#[test]
fn a_failed_fsync_is_final() {
    let (mut rig, run) = rig_with_failed_fsync();
    let verdict = rig.broker.verdict(&run).clone();
    assert_eq!(verdict.good_below, 1);
    assert_eq!(
        verdict.error.map(|error| error.code),
        Some(ErrorCode::Storage.into())
    );
    rig.broker.end_turn();
    assert_eq!(rig.values("a"), ["good"], "readers see nothing of it");
    let error = rig.append("a", None, "x").unwrap_err();
    assert_eq!(error.code, ErrorCode::ReadOnly);
    assert_contains_all(&error.message, &["a/0", "restart"]);
    for _ in 0..2 {
        assert!(matches!(rig.sync(), Response::Error(e) if e.code == ErrorCode::Storage));
    }
    rig.delete("a");
    rig.put("b", "other topics go on");
    assert!(
        matches!(rig.sync(), Response::Error(e) if e.code == ErrorCode::Storage),
        "from then on"
    );
    assert!(
        rig.broker.close(&rig.clock).is_err(),
        "the shutdown is not clean"
    );
    assert!(!rig.mem.exists(Path::new("/data/clean-shutdown")).unwrap());
}

#[test]
fn under_never_nothing_is_synced_and_a_kill_loses_nothing() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", 1);
    rig.put_each("a", &["x", "y"]);
    assert_eq!(rig.stat("fsyncs_total"), 0);
    assert_eq!(rig.deadline(), None, "no hurry");
    assert_eq!(rig.values("a"), ["x", "y"]);
    assert_eq!(rig.killed().values("a"), ["x", "y"]);
    assert_eq!(rig.crashed().values("a"), [] as [&str; 0]);
}

#[test]
fn under_an_interval_a_record_is_durable_once_it_is_over() {
    let mut rig = Rig::with_topic(FsyncPolicy::EveryMs(100), "a", 2);
    rig.put("a/0", "x");
    let due = rig.now().mono + Duration::from_millis(100);
    assert_eq!(rig.deadline(), Some(due));
    rig.pass(Duration::from_millis(60));
    rig.put("a/0", "y");
    rig.put("a/1", "z");
    assert_eq!(
        rig.deadline(),
        Some(due),
        "the first unsynced record counts"
    );
    rig.tick_after(Duration::from_millis(39));
    assert_eq!(rig.crashed().values("a/0"), [] as [&str; 0]);
    rig.tick_after(Duration::from_millis(1));
    let mut after = rig.crashed();
    assert_eq!(after.values("a/0"), ["x", "y"]);
    assert_eq!(after.values("a/1"), [] as [&str; 0], "its own is not over");
    assert_eq!(rig.deadline(), Some(due + Duration::from_millis(60)));
    rig.tick_after(Duration::from_millis(60));
    assert_eq!(rig.crashed().values("a/1"), ["z"]);
    assert_eq!(rig.stat("fsyncs_total"), 2);
}

#[test]
fn flush_messages_and_flush_ms_of_a_topic_force_syncs() {
    let mut rig = Rig::with_configs(FsyncPolicy::Never, "count", &[("flush.messages", "3")]);
    rig.create("time", 1, &[("flush.ms", "50")]);
    rig.create("at-once", 1, &[("flush.ms", "0")]);
    rig.put("at-once", "x");
    assert_eq!(rig.crashed().values("at-once"), ["x"]);
    rig.put_each("count", &["1", "2"]);
    assert_eq!(rig.crashed().values("count"), [] as [&str; 0]);
    rig.put("count", "3");
    assert_eq!(rig.crashed().values("count"), ["1", "2", "3"]);
    rig.put("time", "x");
    assert_eq!(rig.crashed().values("time"), [] as [&str; 0]);
    rig.tick_after(Duration::from_millis(50));
    assert_eq!(rig.crashed().values("time"), ["x"]);
}

#[test]
fn sync_makes_everything_durable_and_is_shared() {
    let mut rig = Rig::with_record(FsyncPolicy::Never, "x");
    rig.append("a", None, "same turn").unwrap();
    rig.park(ALICE, &Request::Sync);
    rig.park(BOB, &Request::Sync);
    assert_eq!(rig.deadline(), Some(Duration::ZERO), "a flush is wanted");
    assert_eq!(rig.ready(), [] as [u64; 0]);
    rig.turn();
    assert!(
        matches!(rig.handle(CAROL, &Request::Sync), Handled::Parked),
        "after the flush"
    );
    assert_eq!(rig.ready(), [1, 2]);
    for connection in [ALICE, BOB] {
        assert!(matches!(
            rig.resume(connection),
            Resumed::Reply(Response::Done)
        ));
    }
    assert_eq!(rig.stat("fsyncs_total"), 1);
    assert_eq!(rig.crashed().values("a"), ["x", "same turn"]);
    rig.turn();
    assert_eq!(rig.ready(), [3]);
    assert!(matches!(rig.resume(CAROL), Resumed::Reply(Response::Done)));
}

#[test]
fn a_sync_of_many_partitions_goes_over_turns_and_one_that_comes_meanwhile_waits_for_the_next() {
    let partitions = u32::try_from(ROUND_SYNCS * 2 + 1).unwrap();
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", partitions);
    rig.put_everywhere("a", partitions);
    rig.park(ALICE, &Request::Sync);
    rig.turn();
    assert_eq!(rig.ready(), [] as [u64; 0], "a part is left");
    assert_eq!(rig.deadline(), Some(Duration::ZERO));
    rig.put("a/0", "behind the round's back");
    assert_eq!(rig.ready(), [] as [u64; 0]);
    rig.park(BOB, &Request::Sync);
    rig.turn();
    assert_eq!(rig.ready(), [1]);
    assert!(matches!(rig.resume(ALICE), Resumed::Reply(Response::Done)));
    assert!(matches!(rig.resume(BOB), Resumed::Waiting));
    rig.turn();
    assert_eq!(rig.ready(), [2]);
    assert!(matches!(rig.resume(BOB), Resumed::Reply(Response::Done)));
    let mut crashed = rig.crashed();
    assert_eq!(crashed.values("a/0"), ["x", "behind the round's back"]);
    let last = format!("a/{}", partitions - 1);
    assert_eq!(crashed.values(&last), ["x"]);
}

#[test]
fn recovery_point_is_replaced_at_most_once_a_second_and_exactly_at_a_stop() {
    let path = Path::new("/data/recovery-point");
    let text = |rig: &Rig| {
        crate::fs::read_file(&rig.mem.disk(), path, 1 << 20)
            .map_or(String::new(), |bytes| String::from_utf8(bytes).unwrap())
    };
    let mut rig = Rig::with_record(FsyncPolicy::Always, "x");
    let due = rig.now().mono + Duration::from_secs(1);
    assert_eq!(rig.deadline(), Some(due));
    rig.put("a", "y");
    rig.broker.tick(&rig.clock);
    assert!(!text(&rig).contains("a 0 2"));
    rig.tick_after(Duration::from_secs(1));
    assert!(text(&rig).contains("a 0 2"), "{}", text(&rig));
    assert_eq!(rig.deadline(), None, "nothing moves, nothing is due");
    rig.put("a", "z");
    rig.broker.close(&rig.clock).unwrap();
    assert!(text(&rig).contains("a 0 3"));
}

#[test]
fn a_recovery_point_that_could_not_be_replaced_is_tried_again_each_second() {
    let mut rig = Rig::with_record(FsyncPolicy::Always, "x");
    rig.fail_always(FaultKind::NoSpace);
    for _ in 0..2 {
        rig.tick_after(Duration::from_secs(1));
        let next = rig.now().mono + Duration::from_secs(1);
        assert_eq!(rig.deadline(), Some(next), "no append moves it again");
    }
    rig.fs.disarm();
    rig.tick_after(Duration::from_secs(1));
    assert_eq!(rig.deadline(), None);
    assert!(rig.text("/data/recovery-point").contains("a 0 1"));
}

#[test]
fn under_never_sealed_segments_are_synced_in_the_background_and_then_durable() {
    let mut rig = Rig::with_configs(FsyncPolicy::Never, "a", &[("segment.bytes", "14")]);
    rig.put_each("a", &["x", "y", "z"]);
    assert_eq!(rig.stat("fsyncs_total"), 0, "nothing in the turn itself");
    let names = |rig: &Rig| rig.files("/data/a-0", ".log").len();
    assert_eq!(names(&rig), 3);
    let kept = rig.crashed();
    assert_eq!(names(&kept), 1, "a roll waits for no sync of a name either");
    let due = rig.now().mono + Duration::from_secs(10);
    assert_eq!(rig.deadline(), Some(due));
    rig.broker.tick(&rig.clock);
    assert_eq!(rig.stat("fsyncs_total"), 0, "not before it is due");
    rig.pass(Duration::from_secs(10));
    let mut ticks = 0;
    while rig.broker.next_deadline() <= Some(rig.now().mono) {
        rig.broker.tick(&rig.clock);
        ticks += 1;
    }
    assert_eq!(
        (ticks, rig.stat("fsyncs_total")),
        (3, 2),
        "the names, then one segment a tick"
    );
    assert_eq!(
        rig.crashed().values("a"),
        ["x", "y"],
        "the active segment is not synced"
    );
}

/// One run of a script under a fault at the Nth operation: what was acknowledged must be there after the harshest
/// crash, what was refused must not be taken for acknowledged, and offsets stay unambiguous.
fn run_with_fault(at: u64, kind: FaultKind, from_then_on: bool) -> bool {
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.create(
        "a",
        2,
        &[("segment.bytes", "300"), ("segment.index.bytes", "240")],
    );
    rig.put("a/0", "before");
    let mut acknowledged = vec![(0, 0, "before".to_owned())];
    rig.fs.arm(fault(at, kind, from_then_on));
    for turn in 0..4 {
        let mut runs = Vec::new();
        for i in 0..6 {
            let value = format!("turn {turn} record {i} {}", "-".repeat(i * 7));
            let partition = i % 2;
            if let Ok(run) = rig.append(&format!("a/{partition}"), None, &value) {
                runs.push((run, value));
            }
        }
        rig.flush();
        let mut seen = std::collections::BTreeSet::new();
        for (run, value) in runs {
            if is_good(rig.broker.verdict(&run), run.first_offset) {
                assert!(
                    seen.insert((run.partition, run.first_offset)),
                    "an offset given twice"
                );
                acknowledged.push((run.partition, run.first_offset, value));
            }
        }
        rig.broker.end_turn();
        rig.tick_after(Duration::from_millis(600));
    }
    let struck = rig.disarm() > 0;
    let held = |rig: &mut Rig, label: &str| {
        for (partition, offset, value) in &acknowledged {
            let target = format!("a/{partition}");
            let got = rig.reply(&read(&target, OffsetSpec::Offset(*offset), 0));
            assert_eq!(
                values(&got).first(),
                Some(value),
                "{label}, fault {kind:?} at {at}"
            );
        }
    };
    held(&mut rig, "alive");
    held(&mut rig.crashed(), "crashed");
    held(&mut rig.killed(), "killed");
    struck
}

#[test]
fn what_is_acknowledged_survives_a_fault_at_any_operation_and_the_crash_after_it() {
    for kind in [
        FaultKind::Io,
        FaultKind::NoSpace,
        FaultKind::IoAfter,
        FaultKind::Short(7),
        FaultKind::Torn(9),
    ] {
        for from_then_on in [false, true] {
            let end = places().find(|at| !run_with_fault(*at, kind, from_then_on));
            assert!(end > Some(20), "the script has operations to strike");
        }
    }
}

/// A turn that appends one record to each of many partitions, and the runs of it.
fn append_to_many(rig: &mut Rig, partitions: u32) -> Vec<Run> {
    (0..partitions)
        .map(|number| rig.append(&format!("a/{number}"), None, "x").unwrap())
        .collect()
}

#[test]
fn a_flush_of_many_partitions_syncs_their_segments_and_no_other_file() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 16);
    let other = Path::new("/other");
    rig.mem.create_dir(other).unwrap();
    let runs = append_to_many(&mut rig, 16);
    rig.flush();
    let mut after = rig.crashed();
    for run in &runs {
        assert_eq!(rig.broker.verdict(run).error, None);
        assert_eq!(after.values(&format!("a/{}", run.partition)), ["x"]);
    }
    assert!(!after.mem.exists(other).unwrap());
}

#[test]
fn one_flush_of_many_partitions_is_enough_to_create_the_journal() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 65);
    append_to_many(&mut rig, 65);
    rig.later_in_steps(3, Duration::from_millis(10));
    let fsyncs = rig.stat("fsyncs_total");
    append_to_many(&mut rig, 65);
    rig.turn();
    assert_eq!(rig.stat("fsyncs_total") - fsyncs, 1);
}

#[test]
fn a_failure_while_many_are_synced_loses_nothing_that_was_acknowledged() {
    let partitions = 9;
    for kind in [FaultKind::Io, FaultKind::IoAfter, FaultKind::Torn(5)] {
        for from_then_on in [false, true] {
            for at in places() {
                let mut rig = Rig::new(FsyncPolicy::Always);
                // Some of the records open a segment.
                rig.create("a", partitions, &[("segment.bytes", "14")]);
                append_to_many(&mut rig, partitions);
                rig.turn();
                let runs = append_to_many(&mut rig, partitions);
                rig.fs.arm(fault(at, kind, from_then_on));
                rig.flush();
                let struck = rig.disarm();
                let mut after = rig.crashed();
                for run in &runs {
                    let verdict = rig.broker.verdict(run);
                    let is_good = run.first_offset < verdict.good_below;
                    let values = after.values(&format!("a/{}", run.partition));
                    assert!(
                        values.len() == 2 || values.len() == 1 && !is_good,
                        "{kind:?} at {at}: {values:?}, {verdict:?}"
                    );
                }
                if struck == 0 {
                    break;
                }
            }
        }
    }
}

#[test]
fn alter_can_advance_a_scheduled_sync_but_never_postpones_it() {
    for (flush_ms, wait_ms) in [("default", 10), ("1000", 10), ("2", 2)] {
        let mut rig = Rig::with_configs(FsyncPolicy::EveryMs(50), "a", &[("flush.ms", "500")]);
        rig.put("a", "x");
        rig.pass(Duration::from_millis(40));
        rig.set_config("a", ("flush.ms", flush_ms));
        rig.later(Duration::from_millis(wait_ms));
        assert_eq!(rig.crashed().values("a"), ["x"], "flush.ms={flush_ms}");
    }
}

#[test]
fn a_roll_syncs_transaction_markers_under_an_interval_policy() {
    use crate::record::{ProducerEpoch, TxnOutcome};

    let mut rig = Rig::new(FsyncPolicy::EveryMs(50));
    rig.create("a", 1, &[("record.version", "3"), ("segment.ms", "1000")]);
    let log = rig.log("a");
    for id in [1, 2] {
        log.append_marker(
            ProducerEpoch { id, epoch: 0 },
            TxnOutcome::Commit,
            id * 1_000_000,
        )
        .unwrap();
    }
    assert_eq!((log.segment_count(), log.durable_offset()), (2, 1));
}
