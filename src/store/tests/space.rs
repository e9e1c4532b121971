//! A disk that is full, or nearly: what is refused, what goes on, what comes back by itself.

use super::*;

fn rig(min_free_bytes: u64, segment_bytes: &str) -> Rig {
    Rig::with(Settings {
        min_free_bytes,
        configs: vec![
            ("segment.bytes".into(), segment_bytes.into()),
            ("file.delete.delay.ms".into(), "0".into()),
        ],
        ..settings(FsyncPolicy::Always)
    })
}

/// Appends until the disk is full; what was acknowledged.
fn fill(rig: &mut Rig, target: &str) -> Vec<String> {
    let mut good = Vec::new();
    for n in 0..1000 {
        let value = format!("{n} {}", "-".repeat(1000));
        if let Err(error) = rig.try_put(target, &value) {
            assert_eq!(error.code, ErrorCode::DiskFull);
            return good;
        }
        good.push(value);
    }
    panic!("it is never full");
}

#[test]
fn a_full_disk_refuses_whole_records_and_everything_else_goes_on() {
    let mut rig = rig(0, "8192");
    rig.create("a", 1, &[]);
    rig.create("b", 1, &[]);
    rig.put("b", "early");
    rig.leave_free(100_000);
    let good = fill(&mut rig, "a");
    assert!(good.len() > 25);
    assert_eq!(rig.values("a"), good, "nothing half-written");
    assert!(matches!(rig.sync(), Response::Done));
    let end = i64::try_from(good.len()).unwrap();
    assert_eq!(rig.offsets("a"), [(0, 0, end)]);
    // A restart needs no room, and finds the same.
    let mut rig = rig.killed();
    assert_eq!(rig.values("a"), good);
    let more = fill(&mut rig, "a");
    let good = [good, more].concat();
    assert_eq!(rig.values("a"), good);
    let end = i64::try_from(good.len()).unwrap();
    assert!(matches!(
        rig.trim("a", 20),
        Response::Trimmed { earliest: 20, .. }
    ));
    rig.settle();
    assert_eq!(
        rig.put("a", "there is room again"),
        (0, end),
        "without a restart"
    );
    fill(&mut rig, "a");
    rig.delete("a");
    rig.settle();
    assert_eq!(rig.put("b", "late"), (0, 1));
    assert_eq!(rig.crashed().values("b"), ["early", "late"]);
}

/// A disk that has no page left, not even the spare one, and topic a with many segments on it.
fn full_without_spare() -> Rig {
    let mut rig = rig(0, "8192");
    rig.create("a", 1, &[("flush.ms", "1000000")]);
    rig.create("b", 1, &[]);
    rig.put("b", "early");
    rig.leave_free(300_000);
    fill(&mut rig, "a");
    let _ = rig.mem.remove_file(Path::new("/data/spare"));
    rig.leave_free(0);
    rig
}

#[test]
fn delete_makes_room_where_even_the_spare_is_gone() {
    for when in ["at once", "after a crash"] {
        let mut rig = full_without_spare();
        rig.delete("a");
        if when == "after a crash" {
            rig = rig.crashed();
        }
        rig.settle();
        assert_eq!(rig.topic_names(), ["b"], "{when}");
        assert!(!rig.mem.exists(Path::new("/data/a-0")).unwrap(), "{when}");
        assert_eq!(rig.put("b", "late"), (0, 1), "{when}");
        rig.create("a", 1, &[]);
        assert_eq!(rig.crashed().values("b"), ["early", "late"], "{when}");
    }
}

#[test]
fn a_start_without_any_room_leaves_the_end_of_a_deletion_for_later() {
    for is_marked_only in [true, false] {
        let mut rig = rig(0, "8192");
        rig.create("a", 1, &[]);
        rig.create("b", 1, &[]);
        rig.put("a", "old");
        rig.put("b", "early");
        // Both have a line in recovery-point.
        let mut rig = rig.restarted();
        rig.mem.set_capacity(Some(0));
        let _ = rig.mem.remove_file(Path::new("/data/spare"));
        rig.delete("a");
        if !is_marked_only {
            rig.settle();
        }
        let mut rig = rig.killed().killed();
        rig.settle();
        assert_eq!(rig.topic_names(), ["b"]);
        assert_eq!(rig.values("b"), ["early"]);
        rig.mem.set_capacity(None);
        rig.create("a", 1, &[]);
        assert_eq!(rig.put("a", "new"), (0, 0));
        let mut rig = rig.killed();
        assert_eq!(rig.values("a"), ["new"]);
    }
}

#[test]
fn trim_makes_room_where_even_the_spare_is_gone() {
    for when in ["at once", "after a crash"] {
        let mut rig = full_without_spare();
        let [(_, 0, latest)] = rig.offsets("a")[..] else {
            panic!("one partition")
        };
        let trim = |offset| Request::Trim(target_of("a"), offset);
        let refused = rig.error(&trim(1));
        assert_eq!(
            refused.code,
            ErrorCode::DiskFull,
            "no segment goes, so no room comes"
        );
        assert_contains(&refused.message, "nothing was changed");
        assert_eq!(rig.offsets("a"), [(0, 0, latest)]);
        let start = rig.segments("a")[10];
        assert!(matches!(
            rig.reply(&trim(start + 1)),
            Response::Trimmed { earliest, .. } if earliest == start + 1
        ));
        if when == "after a crash" {
            rig = rig.crashed();
        }
        // A start waits for its first pass of retention.
        rig.later(Duration::from_mins(1));
        assert_eq!(rig.offsets("a"), [(0, start + 1, latest)], "{when}");
        assert_eq!(rig.put("a", "there is room again"), (0, latest), "{when}");
    }
}

#[test]
fn a_refused_record_leaves_no_topic_behind() {
    for room in (0..).step_by(1000) {
        let mut rig = rig(0, "100000");
        rig.leave_free(room);
        let appended = rig.append("new", None, "value");
        rig.flush();
        let is_refused = match &appended {
            Ok(run) => rig.broker.verdict(run).error.is_some(),
            Err(error) => {
                assert_eq!(error.code, ErrorCode::DiskFull, "{error}");
                assert_eq!(rig.topic_names(), [""; 0], "{room} bytes free");
                true
            }
        };
        rig.broker.end_turn();
        rig.mem.set_capacity(None);
        rig.settle();
        assert_eq!(rig.put("new", "value"), (0, i64::from(!is_refused)));
        if !is_refused {
            assert!(room > 0);
            break;
        }
    }
}

#[test]
fn retention_makes_room_on_a_full_disk() {
    let mut rig = rig(0, "8192");
    rig.create("a", 1, &[("retention.ms", "60000")]);
    rig.leave_free(100_000);
    let good = fill(&mut rig, "a");
    rig.later(Duration::from_mins(10));
    let end = i64::try_from(good.len()).unwrap();
    assert_eq!(rig.put("a", "next"), (0, end));
    assert_eq!(rig.values("a"), ["next"]);
}

#[test]
fn segments_deleted_on_a_full_disk_do_not_wait_for_the_delete_delay() {
    for min_free in [0, 1 << 30] {
        let mut rig = rig(min_free, "8192");
        rig.create("a", 1, &[("file.delete.delay.ms", "60000")]);
        rig.leave_free(min_free + 100_000);
        rig.later(Duration::from_secs(1));
        let end = i64::try_from(fill(&mut rig, "a").len()).unwrap();
        assert!(matches!(rig.trim("a", 20), Response::Trimmed { .. }));
        rig.later(Duration::from_secs(1));
        assert_eq!(rig.files("/data/a-0", ".deleted"), [""; 0], "{min_free}");
        assert_eq!(rig.put("a", &"x".repeat(1000)), (0, end));
    }
}

#[test]
fn an_append_that_finds_the_disk_full_ends_the_delete_delay() {
    for min_free in [0, 1 << 30] {
        let mut rig = rig(min_free, "8192");
        rig.create("a", 1, &[("file.delete.delay.ms", "60000")]);
        rig.put_many("a", 30, &"x".repeat(5000));
        assert!(matches!(rig.trim("a", 20), Response::Trimmed { .. }));
        rig.later(Duration::from_secs(1));
        rig.leave_free(min_free);
        rig.later(Duration::from_secs(1));
        assert!(rig.stat("deleted_files_waiting") > 0);
        fill(&mut rig, "a");
        rig.later(Duration::from_secs(1));
        assert_eq!(rig.files("/data/a-0", ".deleted"), [""; 0], "{min_free}");
        rig.put("a", &"x".repeat(5000));
    }
}

#[test]
fn appends_stop_before_the_disk_is_full_and_come_back() {
    let mut rig = rig(50_000, "1000000");
    rig.create("a", 1, &[]);
    let full = rig.mem.used_bytes() + 100_000;
    rig.mem.set_capacity(Some(full));
    rig.pass(Duration::from_millis(100));
    let good = fill(&mut rig, "a");
    let free = rig.mem.free_bytes(Path::new("/data")).unwrap();
    assert!((35_000..50_000).contains(&free), "{free}");
    let error = rig.append("new", None, "x").unwrap_err();
    assert_error(&error, ErrorCode::DiskFull, "--min-free-bytes is 50000");
    assert_eq!(rig.topic_names(), ["a"], "nothing was created");
    assert_eq!(rig.values("a"), good);
    assert!(matches!(rig.sync(), Response::Done));
    rig.set_config("a", ("segment.ms", "7"));
    rig.mem.set_capacity(Some(full + 1_000_000));
    assert!(
        rig.append("a", None, "x").is_err(),
        "the answer counts for 100 ms"
    );
    rig.pass(Duration::from_millis(100));
    rig.put("a", "x");
}

#[test]
fn the_first_advised_trim_lets_writes_resume_even_during_a_backup() {
    for (segment_bytes, keeps_half) in [("8192", true), ("1GiB", false)] {
        let mut rig = rig(0, segment_bytes);
        rig.create("a", 1, &[]);
        let _backup = rig.mem.lock(Path::new("/data/topics")).unwrap();
        rig.broker.tick(&rig.clock);
        assert!(rig.broker.store().is_paused_for_backup());
        rig.leave_free(200_000);
        let end = i64::try_from(fill(&mut rig, "a").len()).unwrap();
        let (kept, before) = if keeps_half {
            (end / 2, format!("-{}", end / 2))
        } else {
            (0, "latest".to_owned())
        };
        let warning = rig.warning("disk_space").unwrap();
        let command = format!("mini-broker topics trim --before {before} --dry-run a");
        assert_eq!(warning.split('`').nth(1), Some(&*command), "{warning}");
        rig.trim("a", end - kept);
        rig.later(Duration::from_secs(1));
        assert!(i64::try_from(fill(&mut rig, "a").len()).unwrap() > end / 3);
    }
}

#[test]
fn the_spare_makes_room_for_the_successor_of_a_trimmed_segment() {
    let disk = MemFs::new();
    let seen = disk.clone();
    // Like XFS, it creates no file in its last free pages.
    let fs = FaultFs::with_hook(disk, move |operation| {
        let is_low = seen.free_bytes(Path::new("/")).unwrap() < 30_000;
        (is_low && operation == crate::fs::fault::Operation::Create).then_some(FaultKind::NoSpace)
    });
    let mut rig = Rig::start_on(fs, settings(FsyncPolicy::Always), 1_000_000).unwrap();
    rig.put("a", &"x".repeat(200_000));
    rig.trim("a", 1);
    rig.leave_free(0);
    rig.settle();
    assert_eq!(rig.put("a", &"x".repeat(100_000)), (0, 1));
}

#[test]
fn a_record_right_after_a_trim_to_the_end_does_not_keep_the_trimmed_segment() {
    let mut rig = rig(0, "1GiB");
    rig.put("a", "old");
    rig.trim("a", 1);
    rig.put("a", "new");
    rig.settle();
    assert_eq!(rig.segments("a"), [1]);
}
