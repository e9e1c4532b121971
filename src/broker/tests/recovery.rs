//! Starting with an unreadable partition, and with batches that 0.2.0 stored unvalidated.

use super::*;
use crate::format::batch::{BatchHead, set_create_time, set_first_time};
use crate::fs::{File as _, OpenMode, read_file};

fn restart(mut rig: Rig, meanwhile: impl FnOnce(&MemFs)) -> Rig {
    rig.broker.close(&rig.clock).unwrap();
    let mem = rig.mem.kill();
    meanwhile(&mem);
    Rig::start(mem, rig.settings.clone()).unwrap()
}

fn edit(mem: &MemFs, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = read_file(mem, Path::new(path), 1 << 20).unwrap();
    change(&mut bytes);
    let file = mem.open(Path::new(path), OpenMode::Write).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(&bytes, 0).unwrap();
}

#[test]
fn an_unreadable_partition_is_offline_alone_and_loses_nothing() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.create("a", 2, &[]);
    rig.put("a/0", "x");
    let (group, target) = (b"g", target_of("a/0"));
    let offset = OffsetSpec::Offset(1);
    drop(rig.handle(
        ALICE,
        &Request::Commit {
            group,
            target,
            offset,
        },
    ));
    rig.turn();
    let log = Path::new("/data/a-0/00000000000000000000.log");
    let saved = Path::new("/data/a-0/saved");
    let mut rig = restart(rig, |mem| {
        mem.rename(log, saved).unwrap();
        mem.create_dir(log).unwrap();
        mem.remove_file(Path::new("/data/recovery-point")).unwrap();
    });
    for error in [
        rig.append("a/0", None, "y").unwrap_err(),
        rig.error(&read("a/0", OffsetSpec::Offset(1), 0)),
    ] {
        assert_eq!(error.code, ErrorCode::Storage);
        assert!(error.message.contains(".log is a directory"), "{error}");
    }
    assert_eq!(rig.put("a", "y"), (1, 0));
    assert_eq!(rig.values("a/1"), ["y"]);
    let mut rig = restart(rig, |mem| {
        mem.remove_dir(log).unwrap();
        mem.rename(saved, log).unwrap();
    });
    assert_eq!(rig.values("a/0"), ["x"]);
    let Response::Committed(rows) = rig.reply(&Request::Committed { group, target }) else {
        panic!("the group exists");
    };
    assert_eq!(rows[0].committed, Some(1));
}

#[test]
fn a_stored_batch_without_max_timestamp_is_indexed_by_its_records() {
    for segment_bytes in ["1024", "1048576"] {
        let mut rig = Rig::new(FsyncPolicy::Always);
        let configs = [
            ("record.version", "3"),
            ("index.interval.bytes", "100"),
            ("segment.bytes", segment_bytes),
        ];
        rig.create("a", 1, &configs);
        for _ in 0..9 {
            rig.put("a", &"x".repeat(100));
        }
        let later = rig.now().wall_ms + 500;
        let mut rig = restart(rig, |mem| {
            edit(mem, "/data/broker.properties", |text| {
                *text = b"format=2\n".to_vec();
            });
            edit(mem, "/data/a-0/00000000000000000000.log", |log| {
                let len = BatchHead::parse(log).unwrap().length as usize;
                set_first_time(&mut log[2 * len..3 * len], later);
                set_create_time(&mut log[2 * len..3 * len], -1);
            });
        });
        let log = &mut rig.broker.partitions.iter_mut().next().unwrap().log;
        assert_eq!(log.largest_of_all().unwrap(), Some(later));
        assert_eq!(log.offset_at_time(later).unwrap(), Some((2, later)));
        let properties = read_file(&rig.mem, Path::new("/data/broker.properties"), 1000);
        assert!(properties.unwrap().ends_with(b"=checked\n"));
    }
}

#[test]
fn sync_fails_while_a_log_that_may_be_unsynced_is_offline() {
    // With one partition, the whole topic is not served.
    for partitions in [1, 2] {
        let mut rig = Rig::new(FsyncPolicy::Never);
        rig.create("a", partitions, &[]);
        rig.put("a/0", "x");
        let mem = rig.mem.kill();
        let log = Path::new("/data/a-0/00000000000000000000.log");
        mem.rename(log, Path::new("/data/a-0/saved")).unwrap();
        mem.create_dir(log).unwrap();
        let mut rig = Rig::start(mem, rig.settings.clone()).unwrap();
        assert!(matches!(rig.sync(), Response::Error(_)), "{partitions}");
    }
}

#[test]
fn shutdown_is_not_clean_while_a_log_is_offline_since_a_crash() {
    use FsyncPolicy::{Always, Never};
    for (fsync, is_crash) in [(Never, true), (Always, true), (Never, false)] {
        let mut rig = Rig::new(fsync);
        rig.create("a", 2, &[]);
        rig.put("a/0", "x");
        if !is_crash {
            rig.broker.close(&rig.clock).unwrap();
        }
        let mem = rig.mem.kill();
        let log = Path::new("/data/a-0/00000000000000000000.log");
        mem.rename(log, Path::new("/data/a-0/saved")).unwrap();
        mem.create_dir(log).unwrap();
        let mut rig = Rig::start(mem, rig.settings.clone()).unwrap();
        let closed = rig.broker.close(&rig.clock);
        assert_eq!(closed.is_err(), fsync == Never && is_crash, "{closed:?}");
        let is_clean = rig.mem.exists(Path::new("/data/clean-shutdown")).unwrap();
        assert_eq!(is_clean, !is_crash, "{fsync:?}");
    }
}

#[test]
fn a_sealed_time_index_that_lacks_any_entry_is_rebuilt() {
    const INDEX: &str = "/data/a-0/00000000000000000000.timeindex";
    let timestamps = [10, 1, 20, 1, 30, 1, 40, 1, 1, 1, 1];
    for missing in 0..4 {
        let mut rig = Rig::new(FsyncPolicy::Always);
        let configs = [("index.interval.bytes", "1"), ("segment.bytes", "380")];
        rig.create("a", 1, &configs);
        for timestamp in timestamps {
            let payload = Payload::Record {
                timestamp: Some(timestamp),
                key: None,
                value: Some(b"x"),
                headers: &[],
            };
            let now = rig.now();
            rig.broker.append(target_of("a"), &payload, now).unwrap();
            rig.turn();
        }
        assert_eq!(rig.segments("a"), [0, 10]);
        let mut rig = restart(rig, |mem| {
            edit(mem, INDEX, |rows| {
                rows.drain(missing * 12..missing * 12 + 12);
            });
        });
        let log = &mut rig.broker.partitions.iter_mut().next().unwrap().log;
        let (offset, timestamp) = (i64::try_from(2 * missing).unwrap(), timestamps[2 * missing]);
        assert_eq!(
            log.offset_at_time(timestamp).unwrap(),
            Some((offset, timestamp))
        );
        assert_eq!(read_file(&rig.mem, Path::new(INDEX), 99).unwrap().len(), 48);
    }
}
