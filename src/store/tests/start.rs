//! Start, orderly stop, and what a start refuses.

use super::*;

#[test]
fn a_stop_writes_the_marker_and_a_start_finds_everything() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", 2);
    rig.put("a/0", "x");
    rig.append("a/1", None, "not flushed yet").unwrap();
    let mut after = rig.restarted();
    assert_eq!(after.values("a/0"), ["x"]);
    assert_eq!(after.values("a/1"), ["not flushed yet"]);
    assert_eq!(after.put("a/0", "y"), (0, 1));
    assert!(
        !after.mem.exists(Path::new("/data/clean-shutdown")).unwrap(),
        "removed first"
    );
}

#[test]
fn what_many_partitions_hold_is_on_the_disk_when_a_stop_is_over() {
    for ignores_sync_all in [false, true] {
        let mut rig = Rig::new(FsyncPolicy::Never);
        if ignores_sync_all {
            rig.mem.ignore_sync_all();
        }
        rig.create("a", 20, &[]);
        rig.put_everywhere("a", 20);
        rig.broker.close(&rig.clock).expect("an orderly stop");
        let mut after = rig.crashed();
        for number in 0..20 {
            assert_eq!(after.values(&format!("a/{number}")), ["x"]);
        }
    }
}

#[test]
fn a_shutdown_with_few_descriptors_does_not_sync_each_log() {
    let syncs = |open_files| {
        let mut rig = Rig::new(FsyncPolicy::Never);
        rig.broker.store().context().set_open_files(open_files);
        rig.create("a", 60, &[]);
        rig.put_everywhere("a", 60);
        let before = rig.mem.syncs();
        rig.broker.close(&rig.clock).expect("a clean shutdown");
        let syncs = rig.mem.syncs() - before;
        let mut after = rig.crashed();
        for number in 0..60 {
            assert_eq!(after.values(&format!("a/{number}")), ["x"]);
        }
        syncs
    };
    let (few, enough) = (syncs(90), syncs(1000));
    assert!(few <= enough + 2, "{few} syncs, {enough} without a limit");
}

#[test]
fn a_second_broker_is_refused_and_told_what_to_do() {
    let rig = Rig::new(FsyncPolicy::Never);
    let error =
        Rig::start(rig.mem.clone(), settings(FsyncPolicy::Never)).expect_err("it is locked");
    assert!(
        error.contains("another broker") && !error.contains('\n'),
        "{error}"
    );
}

#[test]
fn a_bind_that_fails_changes_nothing() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", 1);
    rig.broker.close(&rig.clock).unwrap();
    let mem = rig.mem.kill();
    let error = Broker::open(mem.disk(), settings(FsyncPolicy::Never), &rig.clock, || {
        assert!(
            mem.lock(Path::new("/data/LOCK")).is_err(),
            "the lock is held"
        );
        Err("port in use".into())
    });
    assert_eq!(error.expect_err("refused"), "port in use");
    assert!(mem.exists(Path::new("/data/clean-shutdown")).unwrap());
}

#[test]
fn a_config_that_is_none_stops_the_start_before_anything() {
    let mem = MemFs::new();
    let configs = vec![("segment.bytes".into(), "1".into())];
    let error = Rig::start(
        mem.clone(),
        Settings {
            configs,
            ..settings(FsyncPolicy::Never)
        },
    );
    assert!(error.expect_err("refused").contains("14"));
    assert!(!mem.exists(Path::new("/data")).unwrap());
}

#[test]
fn a_stop_that_cannot_write_is_no_clean_stop() {
    for at in 0.. {
        let mut rig = Rig::with_record(FsyncPolicy::Never, "x");
        rig.fail_at(at, FaultKind::IoAfter);
        let closed = rig.broker.close(&rig.clock);
        let is_over = rig.fs.struck() == 0;
        let marked = rig.mem.exists(Path::new("/data/clean-shutdown")).unwrap();
        assert!(closed.is_ok() || is_over || !marked || at > 3, "at {at}");
        rig.fs.disarm();
        assert_eq!(rig.killed().values("a"), ["x"], "at {at}");
        if closed.is_ok() {
            assert_eq!(
                rig.crashed().values("a"),
                ["x"],
                "a clean stop is durable, at {at}"
            );
        }
        if is_over {
            assert!(closed.is_ok());
            break;
        }
    }
}

#[test]
fn stats_has_every_name_and_counts() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.mem.set_capacity(Some(100 << 20));
    rig.create("a", 3, &[]);
    rig.put("a/0", "x");
    rig.values("a/0");
    rig.broker.set_connections(7);
    rig.broker.add_errors(2);
    rig.pass(Duration::from_millis(1_234));
    for (name, value) in [
        ("uptime_ms", 1_234),
        ("connections", 7),
        ("topics", 1),
        ("partitions", 3),
        ("groups", 0),
        ("records_in_total", 1),
        ("bytes_in_total", 37),
        ("records_out_total", 1),
        ("bytes_out_total", 1),
        ("fsyncs_total", 1),
        ("fsync_max_us", 0),
        ("errors_total", 2),
        ("corrupt_records_total", 0),
        ("read_only_partitions", 0),
    ] {
        assert_eq!(rig.stat(name), value, "{name}");
    }
    assert!((1..=100 << 20).contains(&rig.stat("disk_free_bytes")));
}

#[test]
fn create_of_a_topic_whose_file_is_damaged_says_so_and_harms_nothing() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 1);
    rig.put("a", "x");
    let path = Path::new("/data/topics/a");
    let text = crate::fs::read_file(&rig.mem.disk(), path, 1000).unwrap();
    let file = rig.open(path);
    file.write_all_at(b"#", 0).unwrap();
    let mut after = rig.killed();
    let error = after.error(&create("a", Some(1), &[]));
    assert_error(&error, ErrorCode::Storage, "/data/topics/a is damaged");
    let file = after.open(path);
    file.write_all_at(&text, 0).unwrap();
    assert_eq!(after.killed().values("a"), ["x"]);
}

#[test]
fn one_topic_that_cannot_be_opened_keeps_nobody_else_from_being_served() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "bad", 1);
    rig.create("good", 1, &[]);
    rig.put("bad", "x");
    rig.put("good", "x");
    rig.commit("g", "bad", 1);
    rig.broker.close(&rig.clock).unwrap();
    let mem = rig.mem.kill();
    let directory = Path::new("/data/bad-0");
    for entry in mem.read_dir(directory).unwrap() {
        mem.remove_file(&directory.join(entry.name)).unwrap();
    }
    mem.remove_dir(directory).unwrap();
    mem.open(directory, OpenMode::CreateNew).unwrap();
    let mut rig = Rig::start(mem, rig.settings.clone()).expect("it starts");
    assert_eq!(rig.values("good"), ["x"]);
    let append = rig.append("bad", None, "y").expect_err("it is not there");
    for error in [
        append,
        rig.error(&read("bad", OffsetSpec::Earliest, 0)),
        rig.error(&create("bad", Some(1), &[])),
        rig.error(&Request::Delete(b"bad")),
    ] {
        assert_eq!(error.code, ErrorCode::Storage);
        assert!(
            error.message.starts_with("topic bad could not be opened: "),
            "{error}"
        );
    }
    rig.turn();
    rig.broker.close(&rig.clock).unwrap();
    let mem = rig.mem.kill();
    mem.remove_file(directory).unwrap();
    let mut rig = Rig::start(mem, rig.settings.clone()).expect("it starts");
    assert_eq!(rig.offsets("bad"), [(0, 1, 1)], "its offsets go on");
    assert_eq!(rig.committed("bad"), Some(1));
}

/// A broker that was killed while it wrote to each of some partitions.
fn torn(partitions: u32) -> Rig {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", partitions);
    for number in 0..partitions {
        rig.put(&format!("a/{number}"), "x");
        let log = format!("/data/a-{number}/{:020}.log", 0);
        let log = rig.open(&log);
        log.write_all_at(b"torn", log.len().unwrap()).unwrap();
    }
    rig.killed()
}

#[test]
fn a_start_needs_no_more_syncs_for_more_torn_ends() {
    assert_eq!(torn(30).mem.syncs(), torn(2).mem.syncs());
    let mut after = torn(3).crashed();
    for number in 0..3 {
        let target = format!("a/{number}");
        assert_eq!(after.files(&format!("/data/a-{number}"), ".torn").len(), 1);
        assert_eq!(after.values(&target), ["x"]);
        assert_eq!(after.put(&target, "y"), (number, 1));
    }
}

#[test]
fn a_topic_whose_file_is_missing_is_offline_and_keeps_its_offsets() {
    for (has_recovery_point, is_directory) in [(true, false), (false, false), (true, true)] {
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 1);
        if has_recovery_point {
            rig = rig.restarted();
        }
        rig.put("t", "x");
        rig.commit("g", "t", 1);
        rig.mem.remove_file(Path::new("/data/topics/t")).unwrap();
        if is_directory {
            rig.mem.create_dir(Path::new("/data/topics/t")).unwrap();
        }
        rig.mem.create_dir(Path::new("/data/copy-0")).unwrap();
        for _ in 0..2 {
            rig = rig.killed();
            rig.settle();
            assert_eq!(rig.broker.groups().group_count(), 1);
            assert_eq!(rig.stat("offline_topics"), 1);
        }
    }
}

#[test]
fn a_stray_copy_of_a_partition_does_not_fail_sync() {
    let mut rig = Rig::new(FsyncPolicy::Never);
    rig.mem.create_dir(Path::new("/data/copy-0")).unwrap();
    let log = Path::new("/data/copy-0/00000000000000000007.log");
    rig.mem.open(log, OpenMode::CreateNew).unwrap();
    rig = rig.restarted();
    assert_eq!(rig.stat("offline_topics"), 1);
    assert!(matches!(rig.sync(), Response::Done));
}
