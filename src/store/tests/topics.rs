//! Topics: names, limits, creation, deletion, configs.

use super::*;
use crate::api::ConfigSource;
use crate::store::{DELETE_STEPS, SLICE_BYTES};
use std::path::PathBuf;

#[test]
fn names_follow_the_rules_for_every_request_that_would_write() {
    let mut rig = Rig::new(FsyncPolicy::Never);
    let long = "x".repeat(249);
    for good in [
        "a",
        "A.b_c-9",
        "...",
        "_a",
        "__heartbeat",
        &long,
        "a-1",
        "1",
    ] {
        rig.create(good, 1, &[]);
        rig.put(good, "x");
    }
    let too_long = "x".repeat(250);
    for bad in [
        "",
        ".",
        "..",
        "a b",
        "a/b",
        "ü",
        "a\u{1}",
        "__transaction_state",
        &too_long,
    ] {
        let error = rig.error(&create(bad, Some(1), &[]));
        assert_eq!(error.code, ErrorCode::InvalidTopic, "{bad}");
        rig.expect_error(&Request::Delete(bad.as_bytes()), ErrorCode::InvalidTopic);
        let target = Target {
            topic: bad.as_bytes(),
            partition: None,
        };
        let payload = record(None, None);
        let now = rig.now();
        let error = rig.broker.append(target, &payload, now).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidTopic, "{bad}");
    }
    assert_eq!(rig.topic_names().len(), 8);
}

#[test]
fn a_write_creates_its_topic_only_where_it_then_succeeds() {
    let mut rig = Rig::with_defaults(
        FsyncPolicy::Always,
        &[
            ("num.partitions", "2"),
            ("max.message.bytes", "5"),
            ("record.version", "1"),
        ],
    );
    assert_eq!(rig.refusal("new/2", "x"), ErrorCode::UnknownPartition);
    assert_eq!(rig.refusal("new", "sixsix"), ErrorCode::MessageTooLarge);
    let mut send = |timestamp, headers: &[u8]| {
        let payload = Payload::Record {
            timestamp,
            key: None,
            value: None,
            headers,
        };
        rig.append_payload("new", &payload).unwrap_err().code
    };
    assert_eq!(send(Some(i64::MAX), b""), ErrorCode::InvalidTimestamp);
    assert_eq!(send(None, b"\0\x01"), ErrorCode::InvalidRecord);
    assert_eq!(rig.topic_names(), [] as [&str; 0]);
    assert!(!rig.mem.exists(Path::new("/data/new-0")).unwrap());
    let run = rig.append("new/1", None, "x").unwrap();
    rig.flush();
    assert!(is_good(rig.broker.verdict(&run), 0));
    rig.broker.end_turn();
    assert_eq!(rig.offsets("new"), [(0, 0, 0), (1, 0, 1)]);
    assert_eq!(
        rig.crashed().values("new/1"),
        ["x"],
        "the topic is as durable as its record"
    );
}

#[test]
fn without_auto_create_an_unknown_topic_stays_unknown() {
    let mut rig = Rig::with_defaults(
        FsyncPolicy::Never,
        &[("auto.create.topics.enable", "false")],
    );
    let error = rig.append("new", None, "x").unwrap_err();
    assert_eq!(error.code, ErrorCode::UnknownTopic);
    assert!(error.to_string().contains("CREATE new"), "{error}");
}

#[test]
fn limits_of_topics_and_partitions_hold_at_n_and_name_their_flag() {
    let mut rig = Rig::with(Settings {
        max_topics: 2,
        max_partitions: 5,
        ..settings(FsyncPolicy::Never)
    });
    rig.create("a", 2, &[]);
    let error = rig.error(&create("b", Some(4), &[]));
    assert_contains(&error.message, "--max-partitions is 5, 3 are left");
    rig.create("b", 3, &[]);
    let error = rig.error(&create("c", Some(1), &[]));
    assert_contains(&error.message, "--max-topics=2");
    assert!(rig.append("c", None, "x").is_err(), "not by a write either");
    rig.delete("a");
    rig.create("c", 2, &[]);
    assert_eq!(rig.topic_names(), ["b", "c"]);
    rig.expect_error(&create("d", Some(0), &[]), ErrorCode::BadArgument);
}

#[test]
fn topics_are_listed_by_name_with_records_and_bytes() {
    let mut rig = Rig::new(FsyncPolicy::Never);
    for topic in ["b", "a", "B", "a.b"] {
        rig.create(topic, 2, &[]);
    }
    rig.put("a/0", "x");
    rig.put("a/1", "y");
    let Response::Topics(lines) = rig.reply(&Request::Topics) else {
        panic!("no topics")
    };
    let shown: Vec<_> = lines
        .iter()
        .map(|t| (t.name.as_str(), t.partitions, t.records, t.bytes))
        .collect();
    assert_eq!(
        shown,
        [
            ("B", 2, 0, 0),
            ("a", 2, 2, 74),
            ("a.b", 2, 0, 0),
            ("b", 2, 0, 0)
        ]
    );
}

#[test]
fn create_checks_configs_and_describe_shows_every_one() {
    let mut rig = Rig::with_defaults(FsyncPolicy::Never, &[("segment.ms", "1000")]);
    for (name, value) in [
        ("segment.bytes", "13"),
        ("segment.bytes", ""),
        ("retention.ms", "-2"),
        ("num.partitions", "1"),
        ("nonsense", "1"),
    ] {
        rig.expect_error(
            &create("a", None, &[(name, value)]),
            ErrorCode::InvalidConfig,
        );
    }
    assert_eq!(rig.topic_names(), [] as [&str; 0]);
    rig.create(
        "a",
        1,
        &[("segment.bytes", "14"), ("cleanup.policy", "delete")],
    );
    let described = |rig: &mut Rig| match rig.reply(&Request::Describe(b"a")) {
        Response::Described {
            configs,
            partitions,
        } => (configs, partitions),
        other => panic!("{other:?}"),
    };
    let before = described(&mut rig);
    let line = |name| {
        before
            .0
            .iter()
            .find(|l| l.0 == name)
            .map(|l| (l.1.as_str(), l.2))
    };
    assert_eq!(line("segment.bytes"), Some(("14", ConfigSource::Topic)));
    assert_eq!(line("segment.ms"), Some(("1000", ConfigSource::Broker)));
    assert_eq!(
        line("flush.ms"),
        Some(("9223372036854775807", ConfigSource::Default))
    );
    assert_eq!((before.0.len(), before.1.len()), (38, 1));
    rig.expect_error(&create("a", None, &[]), ErrorCode::TopicExists);
    assert_eq!(
        described(&mut rig.restarted()),
        before,
        "overrides are stored"
    );
}

#[test]
fn a_deletion_gives_appends_of_its_turn_their_verdict_and_the_name_back() {
    let mut rig = Rig::with_record(FsyncPolicy::Always, "old");
    let old = rig.append("a", None, "undecided").unwrap();
    rig.delete("a");
    let new = rig.append("a", None, "new").unwrap();
    assert_ne!(old.key, new.key, "a key is not given anew within the turn");
    assert_eq!(new.first_offset, 0);
    rig.flush();
    assert!(is_good(rig.broker.verdict(&old), old.first_offset));
    assert!(is_good(rig.broker.verdict(&new), new.first_offset));
    rig.broker.end_turn();
    assert_eq!(rig.values("a"), ["new"]);
    assert_eq!(rig.killed().values("a"), ["new"]);
    assert_eq!(rig.crashed().values("a"), ["new"]);
    rig.expect_error(&Request::Delete(b"b"), ErrorCode::UnknownTopic);
}

#[test]
fn a_crash_at_any_operation_of_create_and_delete_leaves_all_or_nothing() {
    for at in places() {
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "keep", 1);
        rig.put("keep", "x");
        rig.create("old", 2, &[]);
        rig.put("old/1", "y");
        rig.fs.arm(fault(at, FaultKind::Io, true));
        let deleted = matches!(rig.reply(&Request::Delete(b"old")), Response::Done);
        let created = matches!(rig.reply(&create("new", Some(2), &[])), Response::Done);
        let is_over = rig.fs.struck() == 0;
        for (label, restart) in [
            ("crash", Rig::crashed as fn(&Rig) -> Rig),
            ("kill", Rig::killed),
        ] {
            let mut after = restart(&rig);
            let names = after.topic_names();
            assert!(names.contains(&"keep".into()), "{label} at {at}");
            assert!(
                !deleted || !names.contains(&"old".into()),
                "{label} at {at}: {names:?}"
            );
            assert!(
                !created || names.contains(&"new".into()),
                "{label} at {at}: {names:?}"
            );
            if names.contains(&"old".into()) {
                assert_eq!(after.values("old/1"), ["y"], "{label} at {at}");
            }
            assert_eq!(after.values("keep"), ["x"]);
            if names.contains(&"new".into()) {
                assert_eq!(after.put("new/1", "z"), (1, 0), "{label} at {at}");
            } else {
                after.create("new", 2, &[]);
            }
        }
        if is_over {
            assert!(at > 10);
            break;
        }
    }
}

#[test]
fn a_create_or_delete_that_fails_once_can_be_tried_again() {
    for at in 0.. {
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "old", 2);
        rig.put("old/1", "y");
        rig.fail_at(at, FaultKind::NoSpace);
        if !matches!(rig.reply(&create("new", Some(2), &[])), Response::Done) {
            assert_eq!(rig.topic_names(), ["old"], "at {at}");
            rig.create("new", 2, &[]);
        }
        if rig.try_put("new/0", "x").is_err() {
            if rig.stat("read_only_partitions") == 1 {
                // The fault struck the fdatasync: that is final.
                continue;
            }
            assert_eq!(
                rig.try_put("new/0", "x"),
                Ok(()),
                "the second time, at {at}"
            );
        }
        if !matches!(rig.reply(&Request::Delete(b"old")), Response::Done) {
            assert_eq!(rig.values("old/1"), ["y"], "at {at}");
            rig.delete("old");
        }
        let is_over = rig.disarm() == 0;
        rig.create("old", 1, &[]);
        assert_eq!(rig.values("old"), [] as [&str; 0], "at {at}");
        let mut after = rig.restarted();
        assert_eq!(after.topic_names(), ["new", "old"], "at {at}");
        assert_eq!(after.values("new/0"), ["x"]);
        if is_over {
            break;
        }
    }
}

#[test]
fn a_stranger_with_records_is_in_the_way_by_name() {
    let mem = MemFs::new();
    for path in ["/data", "/data/a-0", "/data/b-0"] {
        mem.create_dir(Path::new(path)).unwrap();
    }
    let log = |dir: &str| format!("/data/{dir}/00000000000000000000.log");
    let file = mem
        .open(Path::new(&log("a-0")), OpenMode::CreateNew)
        .unwrap();
    file.write_all_at(b"records", 0).unwrap();
    mem.open(Path::new(&log("b-0")), OpenMode::CreateNew)
        .unwrap();
    let mut rig = Rig::start(mem, settings(FsyncPolicy::Never)).unwrap();
    let error = rig.error(&create("a", Some(1), &[]));
    assert_contains(&error.message, "/data/a-0");
    assert!(rig.append("a", None, "x").is_err());
    rig.create("b", 1, &[]);
    assert_eq!(rig.put("b", "x"), (0, 0));
}

#[test]
fn a_big_log_is_shortened_in_slices_once_nobody_sends_from_it() {
    let mut rig = Rig::with_record(FsyncPolicy::Never, "x");
    let range = rig.first_range("a");
    let path = Path::new("/data/a-0/00000000000000000000.log");
    let file = rig.open(path);
    file.set_len(4 * SLICE_BYTES).unwrap();
    rig.delete("a");
    assert!(
        !rig.mem.exists(Path::new("/data/a-0")).unwrap(),
        "the names go at once"
    );
    rig.turn_and_tick();
    assert_eq!(
        file.len().unwrap(),
        4 * SLICE_BYTES,
        "a range is still being sent"
    );
    let mut byte = [0];
    assert_eq!(range.file.read_at(&mut byte, range.position).unwrap(), 1);
    assert_eq!(
        rig.deadline(),
        Some(rig.now().mono + Duration::from_millis(100))
    );
    drop(range);
    rig.pass(Duration::from_millis(100));
    let rest = rig.now().mono + Duration::from_millis(5);
    rig.broker.store_mut().rest_deletions(rest);
    assert_eq!(rig.deadline(), Some(rest));
    rig.broker.tick(&rig.clock);
    assert_eq!(file.len().unwrap(), 4 * SLICE_BYTES, "it rests");
    rig.pass(Duration::from_millis(5));
    let mut sizes = Vec::new();
    while rig.deadline().is_some() {
        rig.broker.tick(&rig.clock);
        sizes.push(file.len().unwrap() / SLICE_BYTES);
    }
    sizes.dedup();
    assert_eq!(sizes, [3, 2, 1, 0]);
}

#[test]
fn more_big_files_than_may_be_held_wait_for_their_turn_with_their_names() {
    let mut rig = Rig::new(FsyncPolicy::Never);
    rig.broker.store_mut().set_deleted_files_max(4);
    let logs = |rig: &Rig| {
        let exists = rig.mem.exists(Path::new("/data/a-0")).unwrap();
        if exists {
            rig.files("/data/a-0", "").len()
        } else {
            0
        }
    };
    for is_named_again in [false, true] {
        rig.create("a", 1, &[]);
        rig.put("a", "x");
        let range = rig.first_range("a");
        let path = |base: u64| PathBuf::from(format!("/data/a-0/{base:020}.log"));
        let files: Vec<_> = (0..10)
            .map(|base| rig.mem.open(&path(base), OpenMode::CreateOrKeep).unwrap())
            .collect();
        for file in &files {
            file.set_len(2 * SLICE_BYTES).unwrap();
        }
        rig.delete("a");
        assert_eq!(logs(&rig), 6 + 2, "and two indexes");
        let retry = rig.now().mono + Duration::from_millis(100);
        rig.broker.tick(&rig.clock);
        assert_eq!(rig.deadline(), Some(retry), "it does not spin meanwhile");
        assert_eq!(logs(&rig), 6 + 2);
        if is_named_again {
            rig.create("a", 1, &[]);
            assert_eq!(rig.values("a"), [] as [String; 0]);
        }
        let lens = || files.iter().map(|file| file.len().unwrap()).sum::<u64>();
        assert_eq!(lens(), 20 * SLICE_BYTES, "a range is still being sent");
        drop(range);
        rig.pass(Duration::from_millis(100));
        while rig.deadline().is_some() {
            rig.broker.tick(&rig.clock);
        }
        let freed = if is_named_again { 8 } else { 20 };
        assert_eq!(lens(), (20 - freed) * SLICE_BYTES);
        assert_eq!(logs(&rig), if is_named_again { 3 } else { 0 });
    }
}

#[test]
fn the_files_of_a_deleted_topic_go_over_turns_and_its_name_can_be_taken_meanwhile() {
    let partitions = u32::try_from(DELETE_STEPS).unwrap();
    let mut rig = Rig::new(FsyncPolicy::Always);
    let dirs = |rig: &Rig| {
        rig.files("/data", "")
            .iter()
            .filter(|name| name.starts_with("a-"))
            .count()
    };
    for is_named_again in [false, true] {
        rig.create("a", partitions, &[]);
        rig.put("a/0", "x");
        rig.delete("a");
        assert!(dirs(&rig) > 0, "each partition has three files");
        assert_eq!(rig.deadline(), Some(Duration::ZERO));
        let gone = rig.error(&read("a/0", OffsetSpec::Earliest, 0));
        assert_eq!(gone.code, ErrorCode::UnknownTopic);
        if is_named_again {
            rig.create("a", 1, &[]);
            assert_eq!(rig.values("a"), [] as [String; 0]);
            assert_eq!(dirs(&rig), 1);
        } else {
            rig.settle();
            assert_eq!(dirs(&rig), 0);
        }
    }
    rig.delete("a");
    rig.create("b", partitions, &[]);
    rig.delete("b");
    let rig = rig.restarted();
    assert_eq!(
        rig.files("/data/topics", ""),
        [] as [String; 0],
        "a start finishes it"
    );
}

#[test]
fn a_topic_keeps_its_id_until_it_is_deleted() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 1);
    let id = rig.broker.store().topic_uuid(b"t");
    assert!(id.is_some());
    rig.alter("t", &[("retention.ms", "5")]);
    let rig = rig.restarted();
    assert_eq!(rig.broker.store().topic_uuid(b"t"), id);
    let mut rig = rig.crashed();
    assert_eq!(rig.broker.store().topic_uuid(b"t"), id);
    rig.delete("t");
    rig.create("t", 1, &[]);
    assert_ne!(rig.broker.store().topic_uuid(b"t"), id);
}
