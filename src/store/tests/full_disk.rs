//! Disks that are full and say so only at a sync.

use super::*;
use crate::api::Consume;
use crate::fs::read_file;

const RETRY: Duration = Duration::from_secs(1);

/// A rig with one good record and one whose sync found the disk full.
fn full_rig(fsync: FsyncPolicy) -> Rig {
    let mut rig = Rig::with_record(fsync, "good");
    rig.sync();
    rig.fail_always(FaultKind::NoSpaceAtSync);
    rig
}

/// Moves all recovery points to the ends of their logs.
fn checkpoint(rig: &mut Rig) {
    rig.sync();
    rig.later(RETRY * 2);
}

fn refused(rig: &mut Rig, value: &str) -> crate::api::Code {
    rig.try_put("a", value).unwrap_err().code
}

#[test]
fn a_disk_that_is_full_at_the_sync_refuses_appends_until_there_is_room() {
    let mut rig = full_rig(FsyncPolicy::Always);
    for _ in 0..5 {
        assert_eq!(refused(&mut rig, "refused"), ErrorCode::DiskFull);
        rig.later(RETRY / 2);
    }
    assert_eq!(rig.values("a"), ["good"]);
    rig.fs.disarm();
    rig.later(RETRY);
    assert_eq!(rig.put("a", "next"), (0, 1));
    assert_eq!(rig.values("a"), ["good", "next"]);
    assert!(matches!(rig.sync(), Response::Done));
    assert_eq!(rig.stat("read_only_partitions"), 0);
    assert_eq!(rig.crashed().values("a"), ["good", "next"]);
}

#[test]
fn what_was_refused_for_want_of_room_is_not_stored_after_a_kill() {
    let mut rig = full_rig(FsyncPolicy::Always);
    assert_eq!(refused(&mut rig, "refused"), ErrorCode::DiskFull);
    rig.fs.disarm();
    rig.later(RETRY);
    assert_eq!(rig.killed().values("a"), ["good"]);
}

#[test]
fn records_that_were_acknowledged_before_the_disk_was_full_are_written_anew() {
    let mut rig = full_rig(FsyncPolicy::EveryMs(100));
    assert_eq!(rig.put("a", "not synced"), (0, 1));
    rig.later(Duration::from_millis(100));
    assert_eq!(refused(&mut rig, "refused"), ErrorCode::DiskFull);
    assert!(matches!(rig.sync(), Response::Error(e) if e.code == ErrorCode::DiskFull));
    rig.later(RETRY * 5);
    assert_eq!(rig.values("a"), ["good", "not synced"]);
    rig.fs.disarm();
    rig.later(RETRY);
    assert_eq!(rig.put("a", "next"), (0, 2));
    assert!(matches!(rig.sync(), Response::Done));
    assert_eq!(rig.crashed().values("a"), ["good", "not synced", "next"]);
}

#[test]
fn a_synced_log_is_served_whole_after_a_start_on_a_full_disk() {
    for fsync in [FsyncPolicy::Always, FsyncPolicy::EveryMs(100)] {
        let mut rig = Rig::with_configs(fsync, "a", &[("segment.bytes", "200")]);
        let values: Vec<String> = (0..20).map(|n| format!("value {n}")).collect();
        rig.put_each("a", &values);
        checkpoint(&mut rig);
        let mut rig = start_without_room(&rig);
        assert_eq!(refused(&mut rig, "refused"), ErrorCode::DiskFull);
        assert_eq!(rig.values("a"), values, "{fsync:?}");
        rig.fs.disarm();
        rig.later(RETRY);
        assert_eq!(rig.put("a", "next"), (0, 20));
        rig.sync();
        assert_eq!(rig.crashed().values("a").len(), 21);
    }
}

#[test]
fn an_offset_that_was_acknowledged_is_not_given_again_though_its_record_is_lost() {
    let mut rig = full_rig(FsyncPolicy::EveryMs(100));
    assert_eq!(rig.put("a", "lost"), (0, 1));
    rig.later(Duration::from_millis(100));
    assert_eq!(refused(&mut rig, "refused"), ErrorCode::DiskFull);
    // As a network disk does: what it could not write is no longer in memory.
    let log = Path::new("/data/a-0/00000000000000000000.log");
    rig.open(log).drop_cache();
    rig.fs.disarm();
    rig.later(RETRY);
    assert_eq!(rig.put("a", "next"), (0, 2));
    assert_eq!(rig.values("a"), ["good", "next"]);
    assert!(
        matches!(rig.sync(), Response::Error(e) if e.code == ErrorCode::Storage),
        "SYNC tells of the loss"
    );
}

#[test]
fn what_groups_had_committed_comes_back_after_a_start_on_a_full_disk() {
    for fsync in [FsyncPolicy::Always, FsyncPolicy::EveryMs(100)] {
        let mut rig = Rig::with_topic(fsync, "a", 1);
        for offset in 0..20 {
            assert_eq!(rig.put("a", "x"), (0, offset));
        }
        rig.commit("g", "a/0", 15);
        checkpoint(&mut rig);
        let mut rig = start_without_room(&rig);
        let consume = Request::Consume(Consume {
            topic: b"a",
            max_inflight: 100,
            ..crate::groups::tests::consume::CONSUME
        });
        rig.handle(BOB, &consume);
        let mut events = Vec::new();
        for second in 0..5 {
            while let Resumed::Event(event) = rig.resume(BOB) {
                events.push(event);
            }
            if second == 2 {
                rig.fs.disarm();
            }
            rig.pass(RETRY);
            rig.turn_and_tick();
            rig.ready();
        }
        let [TailEvent::Assigned(_), TailEvent::Records { records, .. }] = &events[..] else {
            panic!("{fsync:?}: {events:?}");
        };
        assert!(records.iter().map(|record| record.offset).eq(15..20));

        assert_eq!(committed(&rig), Some(15), "{fsync:?}");
        assert_eq!(committed(&rig.killed()), Some(15), "{fsync:?}");
    }
}

#[test]
fn a_torn_end_is_put_aside_though_the_disk_is_full_at_a_sync_of_the_start() {
    let kinds = [FaultKind::NoSpace, FaultKind::NoSpaceAtSync];
    for (kind, at) in kinds
        .into_iter()
        .flat_map(|kind| (0..40).map(move |at| (kind, at)))
    {
        let rig = Rig::with_record(FsyncPolicy::Always, "good");
        let log = Path::new("/data/a-0/00000000000000000000.log");
        let file = rig.open(log);
        file.write_all_at(b"torn", file.len().unwrap()).unwrap();
        file.sync_data().unwrap();
        let fs = faulty(rig.mem.kill(), fault(at, kind, true));
        let Ok(mut rig) = Rig::start_on(fs, rig.settings.clone(), 1_000_000) else {
            continue;
        };
        rig.fs.disarm();
        rig.later(RETRY);
        // After some of these errors it takes nothing until a restart.
        let _ = rig.append("a", None, "next");
        rig.turn();
        let rig = rig.crashed();
        // A first copy may not have come to the disk.
        let is_kept = ["", ".1"].iter().any(|number| {
            let path = format!("/data/a-0/00000000000000000000.torn{number}");
            read_file(&rig.mem.disk(), Path::new(&path), 9).is_ok_and(|bytes| bytes == b"torn")
        });
        assert!(is_kept, "{kind:?} at {at}");
    }
}

#[test]
fn a_partition_is_offline_if_startup_cannot_sync_its_newest_records() {
    for kind in [FaultKind::NoSpaceAtSync, FaultKind::Io] {
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 2);
        rig.put("a/0", "old");
        rig.put("a/1", "old");
        checkpoint(&mut rig);
        rig.put("a/1", "new");
        let mut offline = 0;
        for at in 0..30 {
            let fs = FaultFs::new(rig.mem.kill());
            fs.inner().ignore_sync_all();
            fs.arm(fault(at, kind, false));
            let Ok(mut after) = Rig::start_on(fs, rig.settings.clone(), 1_000_000) else {
                continue;
            };
            after.fs.disarm();
            match after.reply(&read("a/1", OffsetSpec::Offset(0), 0)) {
                Response::Error(error) => {
                    assert_eq!(error.code, ErrorCode::Storage, "{kind:?} at {at}");
                    offline += u32::from(error.message.contains("sync"));
                }
                records => assert_eq!(values(&records), ["old", "new"], "{kind:?} at {at}"),
            }
            assert_eq!(after.killed().values("a/1"), ["old", "new"]);
        }
        assert!(offline > 0, "{kind:?}");
    }
}

#[test]
fn group_metadata_is_stored_in_order_whichever_operation_fails() {
    for at in 0..20 {
        let mut rig = Rig::new(FsyncPolicy::Always);
        for name in ["first", "second"] {
            rig.broker.groups_mut().stage_metadata(name);
        }
        rig.fail_at(at, FaultKind::NoDescriptor);
        rig.turn();
        rig.later(Duration::from_secs(2));
        let mut rig = rig.killed();
        let mut stored = rig.values("__consumer_offsets");
        // The tombstone with which the broker tested the log.
        stored.retain(|value| value != "null");
        assert!(
            stored.is_empty() || stored == ["first", "second"],
            "at {at}: {stored:?}"
        );
    }
}

/// A start after a kill, in which every sync finds the disk full.
fn start_without_room(rig: &Rig) -> Rig {
    let fs = faulty(rig.mem.kill(), fault(0, FaultKind::NoSpaceAtSync, true));
    Rig::start_on(fs, rig.settings.clone(), 1_000_000).unwrap()
}

fn committed(rig: &Rig) -> Option<i64> {
    let commit = rig.broker.groups().committed_offset("g", "a", 0);
    commit.map(|commit| commit.offset)
}

#[test]
fn logs_that_a_full_disk_kept_offline_come_online_when_there_is_room() {
    for partitions in [1, 2] {
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", partitions);
        rig.put("a/0", "old");
        rig.commit("g", "a/0", 1);
        rig.put("a/0", "good");
        let mut rig = start_without_room(&rig);
        for _ in 0..3 {
            let error = rig.error(&read("a/0", OffsetSpec::Earliest, 0));
            assert_eq!(error.code, ErrorCode::Storage);
            assert!(rig.broker.is_suspended());
            rig.later(RETRY);
        }
        rig.fs.disarm();
        for _ in 0..30 {
            rig.later(RETRY / 10);
            // The offsets log is online before the reload.
            assert_eq!(
                rig.broker.queries().check_commits().is_ok(),
                committed(&rig).is_some()
            );
        }
        assert_eq!(committed(&rig), Some(1));
        assert_eq!(rig.put("a/0", "next"), (0, 2));
        rig.commit("g", "a/0", 2);
        assert!(matches!(rig.sync(), Response::Done));
        assert_eq!(rig.stat("damaged_partitions"), 0);
        assert_eq!(rig.crashed().values("a/0"), ["old", "good", "next"]);
    }
}

#[test]
fn nobody_skips_the_records_that_replace_those_lost_by_an_offline_log() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", 2);
    rig.put_each("a/0", &["good", "lost"]);
    rig.commit("g", "a/0", 2);
    let mut rig = rig.restarted();
    let old_epoch = rig.broker.store().logs().leader_epoch();
    // Only this log has unsynced records, and a crash has taken the second.
    let path = Path::new("/data/a-0/00000000000000000000.log");
    let log = rig.open(path);
    log.set_len(log.len().unwrap() / 2).unwrap();
    log.sync_data().unwrap();
    let checkpoints = &rig.broker.store().context().checkpoints;
    let points = "__consumer_offsets 0 99\na 0 0\na 1 0\n".replace(
        "99",
        &checkpoints
            .recovery_point("__consumer_offsets", 0)
            .unwrap()
            .to_string(),
    );
    checkpoints
        .replace_text(Path::new("/data/recovery-point"), &points)
        .unwrap();
    rig = start_without_room(&rig);
    assert_eq!(committed(&rig), Some(2));
    let all = Request::Tail(TailFrom::All(b"a", OffsetSpec::Earliest));
    assert!(matches!(rig.handle(BOB, &all), Handled::Streaming(_)));
    let now = rig.now();
    rig.broker
        .join_group(CAROL, &crate::groups::tests::members::join("g"), now);
    rig.broker.as_coordinator().take_member_answers();
    assert_eq!(rig.broker.groups().group_summary(b"g").members, 1);
    rig.fs.disarm();
    rig.tick_after(RETRY);
    assert!(rig.append("a/0", None, "too early").is_err());
    rig.ready();
    assert!(matches!(rig.resume(BOB), Resumed::Ended(_)));
    rig.later_in_steps(2, RETRY);
    // The member must join again, or it would continue at offset 2.
    assert_eq!(rig.broker.groups().group_summary(b"g").members, 0);
    assert_eq!(rig.put("a/0", "next"), (0, 1));
    rig.sync();
    let mut rig = rig.crashed();
    assert_eq!(committed(&rig), Some(1));
    let end = rig
        .broker
        .store_mut()
        .end_of_epoch(target_of("a/0"), old_epoch);
    assert_eq!(end.unwrap().unwrap().1, 1);
}

#[test]
fn a_gap_that_startup_cannot_record_is_not_reported_as_damage_later() {
    for at in 0..40 {
        let mut rig = Rig::with_configs(FsyncPolicy::Never, "a", &[("segment.bytes", "100")]);
        let values = ["lost", "kept"].map(|word| word.repeat(15));
        rig.put_each("a", &values);
        let mem = rig.mem.kill();
        let first = Path::new("/data/a-0/00000000000000000000.log");
        mem.open(first, OpenMode::Write)
            .and_then(|log| log.set_len(0))
            .unwrap();
        let fs = faulty(mem, fault(at, FaultKind::NoSpace, true));
        let Ok(mut rig) = Rig::start_on(fs, rig.settings.clone(), 1_000_000) else {
            continue;
        };
        rig.fs.disarm();
        rig.later_in_steps(3, RETRY);
        rig.put("a", "next");
        checkpoint(&mut rig);
        assert_eq!(rig.killed().values("a"), [&values[1], "next"], "at {at}");
    }
}

#[test]
fn a_roll_that_finds_the_disk_full_needs_no_restart_and_leaves_no_refused_record() {
    let policies = [FsyncPolicy::Always, FsyncPolicy::Never];
    for (fsync, at) in (0..30).flat_map(|at| policies.map(|fsync| (fsync, at))) {
        let mut rig = Rig::new(fsync);
        rig.create("a", 1, &[("segment.bytes", "100"), ("flush.ms", "3600000")]);
        let mut values = ["good", "roll"].map(|word| word.repeat(15)).to_vec();
        rig.put("a", &values[0]);
        rig.fs.arm(fault(at, FaultKind::NoSpace, true));
        if rig.try_put("a", &values[1]).is_err() {
            values.pop();
        }
        rig.fs.disarm();
        rig.later(RETRY);
        rig.put("a", "next");
        values.push("next".to_owned());
        assert!(matches!(rig.sync(), Response::Done), "{fsync:?} at {at}");
        assert_eq!(rig.crashed().values("a"), values, "{fsync:?} at {at}");
    }
}

#[test]
fn a_deletion_that_finds_the_disk_full_leaves_the_topic_whole_or_deleted() {
    let mut rig = full_rig(FsyncPolicy::Always);
    let path = Path::new("/data/topics/a");
    let before = read_file(&rig.mem.disk(), path, 1000).unwrap();
    rig.expect_error(&Request::Delete(b"a"), ErrorCode::DiskFull);
    for seed in 0..20 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let after = read_file(&rig.mem.crash(&mut |n| rng.u64(..n)).disk(), path, 1000).unwrap();
        let text = String::from_utf8_lossy(&after);
        assert!(
            after == before || text.starts_with("deleted=true"),
            "seed {seed}: {text:?}"
        );
    }
}

#[test]
fn the_schemas_topic_is_synced_before_a_roll_under_every_policy() {
    let mut rig = Rig::with_configs(FsyncPolicy::Never, "_schemas", &[("segment.bytes", "100")]);
    let values = ["kept", "last"].map(|word| word.repeat(15));
    for value in &values {
        rig.append("_schemas", None, value).unwrap();
    }
    assert_eq!(rig.crashed().values("_schemas"), values[..1]);
}
