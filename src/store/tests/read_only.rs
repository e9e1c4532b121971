//! A data directory on a file system that can only be read.

use super::*;

/// A start where nothing can be written any more.
fn start(mem: MemFs, settings: Settings) -> Result<Rig, String> {
    let fs = faulty(mem, fault(0, FaultKind::ReadOnly, true));
    Rig::start_on(fs, settings, 2_000_000)
}

/// A topic of two partitions with some segments each, a committed offset, and a topic whose deletion is not over.
fn filled(record_version: &str) -> (Rig, Vec<String>) {
    let mut rig = Rig::new(FsyncPolicy::Always);
    let configs = [
        ("segment.bytes", "400"),
        ("index.interval.bytes", "60"),
        ("record.version", record_version),
    ];
    rig.create("a", 2, &configs);
    rig.create("gone", 1, &[]);
    let values: Vec<String> = (0..30).map(|n| format!("value {n}")).collect();
    for value in &values {
        rig.put("a/0", value);
        rig.put("a/1", value);
    }
    rig.commit("g", "a/0", 20);
    rig.broker.store().data_dir().mark_deleted("gone").unwrap();
    (rig, values)
}

fn is_refused(error: &RequestError) -> bool {
    error.code == ErrorCode::ReadOnly && error.message.contains("read-only file system")
}

#[test]
fn everything_that_is_whole_is_served_and_nothing_is_taken() {
    for (version, is_clean) in [("2", false), ("2", true), ("3", false), ("3", true)] {
        let (mut rig, values) = filled(version);
        let log = rig.files("/data/a-1", ".log").pop().unwrap();
        let log = Path::new("/data/a-1").join(log);
        if is_clean {
            rig.broker.close(&rig.clock).unwrap();
        } else {
            let log = rig.open(&log);
            log.write_all_at(b"torn", log.len().unwrap()).unwrap();
        }
        let mut rig = start(rig.mem.kill(), rig.settings.clone()).expect("it starts");
        assert_eq!(rig.topic_names(), ["__consumer_offsets", "a"]);
        for target in ["a/0", "a/1"] {
            assert_eq!(rig.values(target), values);
            for (offset, value) in (0..).zip(&values) {
                let found = rig.reply(&read(target, OffsetSpec::Offset(offset), 0));
                assert_eq!(super::values(&found)[0], *value);
            }
        }
        assert_eq!(rig.offsets("a"), [(0, 0, 30), (1, 0, 30)]);
        assert!(matches!(
            rig.reply(&fetch("a/0", 3, (1000, 1), 0)),
            Response::Fetched { .. }
        ));
        assert_eq!(rig.broker.next_deadline(), None, "nothing is to be done");
        rig.broker.let_go_descriptors();
        assert_eq!(rig.values("a/1"), values, "files that were at rest");

        for target in ["a/0", "a", "new"] {
            let error = rig.append(target, None, "x").expect_err("it is read-only");
            assert!(is_refused(&error), "{target}: {error}");
        }
        rig.turn();
        let requests = [
            create("new", Some(1), &[]),
            Request::Delete(b"a"),
            Request::Alter {
                topic: b"a",
                configs: vec![("retention.ms", "1")],
            },
            Request::Partitions(b"a", 3),
            Request::Trim(target_of("a/0"), 3),
        ];
        for request in &requests {
            let error = rig.error(request);
            assert!(is_refused(&error), "{request:?}: {error}");
        }
        assert!(matches!(rig.sync(), Response::Error(error) if is_refused(&error)));
        rig.later(Duration::from_hours(24 * 365));
        assert_eq!(rig.values("a/0"), values, "retention deletes nothing");
        assert_eq!(
            rig.broker.close(&rig.clock),
            Ok(()),
            "nothing was to be done"
        );

        let mut rig = rig.killed();
        for target in ["a/0", "a/1"] {
            assert_eq!(rig.values(target), values);
            assert_eq!(
                rig.put(target, "x").1,
                30,
                "it goes on where it is writable"
            );
        }
    }
}

#[test]
fn a_group_goes_on_where_it_was_and_its_commits_are_refused() {
    let (rig, values) = filled("2");
    let mut rig = start(rig.mem.kill(), rig.settings.clone()).unwrap();
    let consume = Request::Consume(crate::api::Consume {
        topic: b"a",
        ..crate::groups::tests::consume::CONSUME
    });
    assert!(matches!(rig.handle(ALICE, &consume), Handled::Streaming(_)));
    let mut found = Vec::new();
    for _ in 0..3 {
        rig.flush();
        while let Some(ready) = rig.next() {
            while let Resumed::Event(event) = rig.resume(ready) {
                if let TailEvent::Records { partition, records } = event {
                    found.extend(records.iter().map(|record| (partition, record.offset)));
                }
            }
        }
        rig.broker.end_turn();
    }
    found.sort_unstable();
    let all = i64::try_from(values.len()).unwrap();
    let expected: Vec<(u32, i64)> = (20..all)
        .map(|n| (0, n))
        .chain((0..all).map(|n| (1, n)))
        .collect();
    assert_eq!(found, expected);
    let ack = Request::Ack {
        partition: 0,
        offset: 25,
    };
    let Handled::Commit(Ok(ticket)) = rig.handle(ALICE, &ack) else {
        panic!("the flush decides");
    };
    rig.flush();
    let error = rig.broker.store().commit_error(ticket).cloned();
    assert!(is_refused(&error.expect("nothing is stored")));
    rig.broker.end_turn();
    rig.settle();
}

#[test]
fn partitions_without_a_file_or_a_directory_are_empty() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 3);
    rig.put("a/0", "x");
    let mem = rig.mem.kill();
    for partition in ["/data/a-1", "/data/a-2"] {
        let directory = Path::new(partition);
        for entry in mem.read_dir(directory).unwrap() {
            mem.remove_file(&directory.join(entry.name)).unwrap();
        }
    }
    mem.remove_dir(Path::new("/data/a-2")).unwrap();
    let mut rig = start(mem, rig.settings.clone()).unwrap();
    assert_eq!(rig.offsets("a"), [(0, 0, 1), (1, 0, 0), (2, 0, 0)]);
    assert_eq!(rig.values("a/0"), ["x"]);
    assert_eq!(rig.values("a/2"), [""; 0]);
}

#[test]
fn where_there_is_no_data_a_start_says_what_to_do() {
    let without_directory = MemFs::new();
    let empty = MemFs::new();
    empty.create_dir(Path::new("/data")).unwrap();
    for mem in [without_directory, empty] {
        let error = start(mem, settings(FsyncPolicy::Always)).expect_err("there is nothing");
        assert_contains_all(&error, &["/data", "read-only"]);
        assert_contains(&error, "choose another --data-dir");
    }
}

#[test]
fn a_disk_that_turns_read_only_during_a_start_is_served_whole() {
    let mut served = 0;
    for at in 1.. {
        let (rig, values) = filled("2");
        let mem = rig.mem.kill();
        // Without a recovery point, a log whose sync fails would be offline.
        let point = Path::new("/data/recovery-point");
        if mem.exists(point).unwrap() {
            mem.remove_file(point).unwrap();
        }
        let fs = faulty(mem.clone(), fault(at, FaultKind::ReadOnly, true));
        let opened = Broker::open(fs.disk(), rig.settings.clone(), &rig.clock, || Ok(()));
        let Ok(broker) = opened else {
            // The very error that turned it read-only can end a start; the next one serves.
            continue;
        };
        let mut rig = Rig {
            mem,
            fs,
            broker,
            ..rig
        };
        for target in ["a/0", "a/1"] {
            assert_eq!(rig.values(target), values, "at {at}");
        }
        if rig.fs.struck() == 0 {
            break;
        }
        served += 1;
    }
    assert!(served > 5, "{served}");
}

#[test]
fn a_time_index_that_lags_behind_misleads_nobody() {
    let mut rig = Rig::with_configs(FsyncPolicy::Always, "a", &[("index.interval.bytes", "1")]);
    for n in 0..20 {
        rig.pass(Duration::from_millis(1));
        assert_eq!(rig.put("a", "x"), (0, n));
    }
    let first_ms = rig.now().wall_ms - 19;
    let path = Path::new("/data/a-0/00000000000000000000.timeindex");
    for rows in 0..=20 {
        let mem = rig.mem.kill();
        let times = mem.open(path, OpenMode::Write).unwrap();
        times.set_len(rows * 12).unwrap();
        let mut rig = start(mem, rig.settings.clone()).unwrap();
        let log = rig.log("a");
        for offset in 0..20 {
            let time = first_ms + offset;
            let found = log.offset_at_time(time).unwrap();
            assert_eq!(found, Some((offset, time)), "{rows} rows");
        }
    }
}
