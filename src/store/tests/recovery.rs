//! Starting with an unreadable partition, and with batches that 0.2.0 stored unvalidated.

use super::*;
use crate::format::batch::{BatchHead, set_create_time, set_first_time};
use crate::fs::read_file;

fn restart(mut rig: Rig, meanwhile: impl FnOnce(&MemFs)) -> Rig {
    rig.broker.close(&rig.clock).unwrap();
    let mem = rig.mem.kill();
    meanwhile(&mem);
    Rig::start(mem, rig.settings.clone()).unwrap()
}

fn edit(mem: &MemFs, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = read_file(&mem.disk(), Path::new(path), 1 << 20).unwrap();
    change(&mut bytes);
    let file = mem.open(Path::new(path), OpenMode::Write).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(&bytes, 0).unwrap();
}

#[test]
fn an_unreadable_partition_is_offline_alone_and_loses_nothing() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 2);
    rig.put("a/0", "x");

    rig.commit("g", "a/0", 1);

    let mut rig = restart(rig, |mem| {
        hide_log(mem);
        mem.remove_file(Path::new("/data/recovery-point")).unwrap();
    });
    for error in [
        rig.append("a/0", None, "y").unwrap_err(),
        rig.error(&read("a/0", OffsetSpec::Offset(1), 0)),
    ] {
        assert_error(&error, ErrorCode::Storage, ".log is a directory");
    }
    assert_eq!(rig.put("a", "y"), (1, 0));
    assert_eq!(rig.values("a/1"), ["y"]);
    let mut rig = restart(rig, restore_log);
    assert_eq!(rig.values("a/0"), ["x"]);
    assert_eq!(rig.committed("a/0"), Some(1));
}

#[test]
fn a_stored_batch_without_max_timestamp_is_indexed_by_its_records() {
    for segment_bytes in ["1024", "1048576"] {
        let configs = [
            ("record.version", "3"),
            ("index.interval.bytes", "100"),
            ("segment.bytes", segment_bytes),
        ];
        let mut rig = Rig::with_configs(FsyncPolicy::Always, "a", &configs);
        rig.put_many("a", 9, &"x".repeat(100));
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
        let log = rig.log("a");
        assert_eq!(log.largest_of_all().unwrap(), Some(later));
        assert_eq!(log.offset_at_time(later).unwrap(), Some((2, later)));
        let properties = read_file(&rig.mem.disk(), Path::new("/data/broker.properties"), 1000);
        assert!(properties.unwrap().ends_with(b"=checked\n"));
    }
}

#[test]
fn sync_fails_while_a_log_that_may_be_unsynced_is_offline() {
    // With one partition, the whole topic is not served.
    for partitions in [1, 2] {
        let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", partitions);
        rig.put("a/0", "x");
        let mem = rig.mem.kill();
        hide_log(&mem);
        let mut rig = Rig::start(mem, rig.settings.clone()).unwrap();
        assert!(matches!(rig.sync(), Response::Error(_)), "{partitions}");
    }
}

#[test]
fn shutdown_is_not_clean_while_a_log_is_offline_since_a_crash() {
    use FsyncPolicy::{Always, Never};
    for (fsync, is_crash) in [(Never, true), (Always, true), (Never, false)] {
        let mut rig = Rig::with_topic(fsync, "a", 2);
        rig.put("a/0", "x");
        if !is_crash {
            rig.broker.close(&rig.clock).unwrap();
        }
        let mem = rig.mem.kill();
        hide_log(&mem);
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
        let configs = [("index.interval.bytes", "1"), ("segment.bytes", "380")];
        let mut rig = Rig::with_configs(FsyncPolicy::Always, "a", &configs);
        for timestamp in timestamps {
            rig.put_at("a", timestamp, b"x");
        }
        assert_eq!(rig.segments("a"), [0, 10]);
        let mut rig = restart(rig, |mem| {
            edit(mem, INDEX, |rows| {
                rows.drain(missing * 12..missing * 12 + 12);
            });
        });
        let log = rig.log("a");
        let (offset, timestamp) = (i64::try_from(2 * missing).unwrap(), timestamps[2 * missing]);
        assert_eq!(
            log.offset_at_time(timestamp).unwrap(),
            Some((offset, timestamp))
        );
        assert_eq!(
            read_file(&rig.mem.disk(), Path::new(INDEX), 99)
                .unwrap()
                .len(),
            48
        );
    }
}

const FIRST_LOG: &str = "/data/a-0/00000000000000000000.log";
const SAVED_LOG: &str = "/data/a-0/saved";
const RECOVERY_POINT: &str = "/data/recovery-point";

/// Puts a directory in place of the first log of `a/0`, so that a start leaves it offline.
pub(super) fn hide_log(mem: &MemFs) {
    mem.rename(FIRST_LOG.as_ref(), SAVED_LOG.as_ref()).unwrap();
    mem.create_dir(FIRST_LOG.as_ref()).unwrap();
}

pub(super) fn restore_log(mem: &MemFs) {
    mem.remove_dir(FIRST_LOG.as_ref()).unwrap();
    mem.rename(SAVED_LOG.as_ref(), FIRST_LOG.as_ref()).unwrap();
}

/// Topic `a` with six records of 1,000 bytes in partition 0.
fn filled(fsync: FsyncPolicy, partitions: u32, configs: &[(&str, &str)]) -> Rig {
    let mut rig = Rig::new(fsync);
    rig.create("a", partitions, configs);
    for key in ["0", "1", "2", "3", "4", "5"] {
        rig.append("a/0", Some(key), &"x".repeat(1000)).unwrap();
        rig.turn();
    }
    rig
}

/// Overwrites a sector of the second record of [`filled`].
fn zero_sector(mem: &MemFs) {
    edit(mem, FIRST_LOG, |log| log[1536..2048].fill(0));
}

#[test]
fn a_recovery_point_that_is_lost_while_its_log_is_offline_stays_unknown() {
    // With one partition, the whole topic is not served.
    for partitions in [1, 2] {
        let rig = restart(filled(FsyncPolicy::Always, partitions, &[]), |mem| {
            zero_sector(mem);
            hide_log(mem);
            mem.remove_file(Path::new(RECOVERY_POINT)).unwrap();
        });
        restore_log(&rig.mem);
        let mut rig = rig.killed();
        assert_eq!(rig.log("a/0").log_end_offset(), 6, "{partitions}");
        assert!(rig.log("a/0").is_damaged());
        let points = read_file(&rig.mem.disk(), Path::new(RECOVERY_POINT), 99).unwrap();
        assert!(points.starts_with(b"a 0 6\n"));
    }
}

#[test]
fn a_crash_during_startup_does_not_hide_that_the_recovery_points_were_lost() {
    let mut rig = filled(FsyncPolicy::Always, 1, &[]);
    zero_sector(&rig.mem);
    edit(&rig.mem, RECOVERY_POINT, |text| *text = b"a 0".to_vec());
    // The journal's replay and the end of a deletion write the file before the logs are opened.
    let mem = rig.mem.kill();
    let dir = crate::storage::data_dir::DataDir::lock(mem.disk(), Path::new("/data")).unwrap();
    dir.checkpoints().write_recovery_point().unwrap();
    rig = Rig::start(mem.kill(), rig.settings.clone()).unwrap();
    assert_eq!(rig.log("a/0").log_end_offset(), 6);
}

#[test]
fn only_a_weak_policy_explains_a_loss_in_a_sealed_segment() {
    let truncate = |mem: &MemFs| edit(mem, FIRST_LOG, |log| log.truncate(1536));
    for fsync in [FsyncPolicy::Always, FsyncPolicy::Never] {
        for (damage, is_hole) in [(zero_sector as fn(&MemFs), true), (truncate, false)] {
            let rig = filled(fsync, 1, &[("segment.bytes", "4500")]);
            damage(&rig.mem);
            edit(&rig.mem, RECOVERY_POINT, |text| *text = b"a 0 0\n".to_vec());
            let mut rig = rig.killed();
            let is_always = fsync == FsyncPolicy::Always;
            assert_eq!(rig.log("a/0").is_damaged(), is_always, "{is_hole}");
            let kept = read_file(&rig.mem.disk(), Path::new(FIRST_LOG), 1 << 20).unwrap();
            assert_eq!(kept.len() > 4000, is_always && is_hole, "{fsync:?}");
        }
    }
}

#[test]
fn a_loss_that_an_older_release_marked_with_a_torn_file_stays_a_loss() {
    let configs = [("segment.bytes", "4500"), ("cleanup.policy", "compact")];
    for (format, records, is_lost) in [(b'3', 3, true), (b'3', 4, false), (b'4', 3, false)] {
        let mut rig = restart(filled(FsyncPolicy::Always, 1, &configs), |mem| {
            edit(mem, FIRST_LOG, |log| log.truncate(log.len() / 4 * records));
            let torn = Path::new(FIRST_LOG).with_extension("torn");
            mem.open(&torn, OpenMode::CreateNew).unwrap();
            edit(mem, "/data/broker.properties", |text| text[7] = format);
            if format == b'3' {
                mem.remove_file(Path::new("/data/leader-epochs")).unwrap();
            }
        });
        for _ in 0..2 {
            assert_eq!(rig.log("a/0").is_damaged(), is_lost, "{format}");
            if is_lost {
                rig.expect_error(&read("a/0", OffsetSpec::Offset(3), 0), ErrorCode::Corrupt);
            }
            rig = rig.restarted();
        }
    }
}

#[test]
fn a_gap_from_a_power_cut_does_not_become_damage_when_compaction_is_turned_off() {
    let configs = [("segment.bytes", "4500"), ("cleanup.policy", "compact")];
    let rig = filled(FsyncPolicy::Never, 1, &configs);
    edit(&rig.mem, FIRST_LOG, |log| log.truncate(log.len() / 2));
    edit(&rig.mem, RECOVERY_POINT, |text| *text = b"a 0 0\n".to_vec());
    let mut rig = restart(rig.killed(), |mem| {
        edit(mem, "/data/topics/a", |text| {
            let changed = String::from_utf8_lossy(text).replace("=compact", "=delete");
            *text = changed.into_bytes();
        });
    });
    let response = rig.reply(&read("a/0", OffsetSpec::Offset(2), 0));
    assert_eq!(values(&response).len(), 2);
}
