//! `--retention-total-bytes` with the default segment size, check interval and deletion delay.

use super::*;

const LIMIT: u64 = 4 << 20;
const VALUE_BYTES: usize = 16 << 10;
const RECORDS_IN_LIMIT: usize = 256;

fn rig(fsync: FsyncPolicy) -> Rig {
    Rig::with(Settings {
        retention_total_bytes: LIMIT,
        ..settings(fsync)
    })
}

fn put(rig: &mut Rig, target: &str) -> i64 {
    let offset = rig.put_keyed(target, "key", Some(&"x".repeat(VALUE_BYTES)));
    rig.later(Duration::from_millis(5));
    offset
}

fn put_many(rig: &mut Rig, target: &str, count: usize) {
    for _ in 0..count {
        put(rig, target);
    }
}

/// Includes the logs that wait for their deletion.
fn log_bytes_on_disk(rig: &Rig) -> u64 {
    let root = Path::new("/data");
    let dirs = rig
        .mem
        .read_dir(root)
        .unwrap()
        .into_iter()
        .filter(|entry| entry.is_dir);
    dirs.flat_map(|dir| rig.mem.read_dir(&root.join(dir.name)).unwrap())
        .filter(|file| file.name.to_string_lossy().contains(".log"))
        .map(|file| file.len)
        .sum()
}

#[test]
fn the_limit_holds_within_its_margin_and_keeps_the_newest_records() {
    for (partitions, fsync, version) in
        [(1, FsyncPolicy::Always, "2"), (12, FsyncPolicy::Never, "3")]
    {
        let rig = &mut rig(fsync);
        rig.create("quiet", 1, &[]);
        rig.create("busy", partitions, &[("record.version", version)]);
        put(rig, "quiet");
        let mut written = Vec::new();
        for partition in (0..partitions).cycle().take(3 * RECORDS_IN_LIMIT) {
            let target = format!("busy/{partition}");
            written.push((put(rig, &target), target));
            let bytes = log_bytes_on_disk(rig);
            assert!(
                bytes <= LIMIT + LIMIT / 32,
                "{bytes} in {partitions} partitions"
            );
            let (offset, target) = &written[written.len().saturating_sub(RECORDS_IN_LIMIT * 3 / 4)];
            assert!(
                rig.offsets(target)[0].1 <= *offset,
                "{target} lost {offset}"
            );
        }
        assert_eq!(rig.offsets("quiet"), [(0, 1, 1)]);
        assert_eq!(rig.warning("retention_total"), None);
    }
}

#[test]
fn files_that_wait_for_their_deletion_do_not_add_to_the_limit() {
    let rig = &mut rig(FsyncPolicy::Always);
    for number in 1..=2 * RECORDS_IN_LIMIT {
        let offset = put(rig, "a");
        if number % 100 == 0 {
            rig.trim("a", offset);
        }
        assert!(log_bytes_on_disk(rig) <= LIMIT);
    }
}

#[test]
fn active_segments_stay_and_a_warning_says_why_if_exempt_topics_exceed_the_limit() {
    let rig = &mut rig(FsyncPolicy::Always);
    let configs = [("cleanup.policy", "compact"), ("segment.bytes", "1GiB")];
    rig.create("state", 1, &configs);
    for topic in ["state", "events"] {
        put_many(rig, topic, RECORDS_IN_LIMIT + 1);
    }
    rig.later(Duration::from_mins(5));
    assert_eq!(rig.segments("state"), [0]);
    assert_eq!(rig.segments("events"), [0]);
    let warning = rig.warning("retention_total").unwrap();
    assert_contains(&warning, "use 4.0 MiB; the largest is state");
}

#[test]
fn permanent_topics_are_spared_up_to_a_sixteenth_of_the_limit_together() {
    let rig = &mut rig(FsyncPolicy::Always);
    let names: Vec<_> = (0..100).map(|number| format!("p{number}")).collect();
    rig.create("smallest", 1, &[("retention.ms", "9223372036854775807")]);
    rig.put("smallest", "schema");
    for name in &names {
        rig.create(name, 1, &[("retention.ms", "-1")]);
        put(rig, name);
    }
    put_many(rig, "busy", RECORDS_IN_LIMIT * 3 / 2);
    assert!(log_bytes_on_disk(rig) <= LIMIT + LIMIT / 32);
    assert_eq!(rig.values("smallest"), ["schema"]);
    let kept = names.iter().filter(|name| rig.offsets(name)[0].1 == 0);
    assert_eq!(kept.count(), RECORDS_IN_LIMIT / 16 - 1);
}

#[test]
fn a_large_permanent_topic_raises_a_warning_until_its_first_loss() {
    let rig = &mut rig(FsyncPolicy::Always);
    rig.create("ring", 1, &[("retention.ms", "-1")]);
    for (records, is_warned) in [(190, false), (30, true), (60, false)] {
        put_many(rig, "ring", records);
        assert_eq!(rig.warning("retention_permanent").is_some(), is_warned);
    }
    assert_eq!(rig.killed().warning("retention_permanent"), None);
}

#[test]
fn the_remains_of_a_permanent_topic_do_not_displace_a_complete_one() {
    let rig = &mut rig(FsyncPolicy::Always);
    let configs = [("retention.ms", "-1"), ("segment.bytes", "20000")];
    for (topic, records) in [("small", 14), ("large", 40), ("busy", RECORDS_IN_LIMIT * 2)] {
        rig.create(topic, 1, if topic == "busy" { &[] } else { &configs });
        put_many(rig, topic, records);
    }
    assert!(rig.offsets("large")[0].1 > 30);
    assert_eq!(rig.offsets("small"), [(0, 0, 14)]);
}

#[test]
fn a_limit_that_the_disk_cannot_hold_raises_a_warning_once_half_the_room_is_used() {
    for (capacity, fits) in [(LIMIT - (1 << 20), false), (LIMIT * 2, true)] {
        let rig = &mut rig(FsyncPolicy::Never);
        rig.leave_free(capacity);
        for (records, is_half_used) in [(80, false), (30, true), (40, true)] {
            put_many(rig, "busy", records);
            let warning = rig.warning("retention_total_room");
            assert_eq!(warning.is_some(), is_half_used && !fits, "{warning:?}");
            assert!(warning.is_none_or(|it| !it.contains("such as")));
        }
    }
}

#[test]
fn a_spared_topic_that_grows_toward_its_share_raises_a_warning_before_it_loses_records() {
    let rig = &mut rig(FsyncPolicy::Always);
    rig.create("ledger", 1, &[("retention.ms", "-1")]);
    let mut is_warned_after = |topic, records| {
        put_many(rig, topic, records);
        rig.warning("retention_permanent").is_some()
    };
    assert!(!is_warned_after("ledger", 13), "the broker is nearly empty");
    assert!(is_warned_after("busy", RECORDS_IN_LIMIT * 2));
    assert_eq!(rig.offsets("ledger"), [(0, 0, 13)]);
    rig.later(Duration::from_hours(25));
    assert_eq!(
        rig.warning("retention_permanent"),
        None,
        "it has stopped growing"
    );
    put(rig, "ledger");
    assert!(
        rig.warning("retention_permanent")
            .unwrap()
            .contains("ledger")
    );
}

#[test]
fn a_topic_that_was_loaded_once_soon_stops_counting_as_growing() {
    for segment_bytes in ["1GiB", "50000"] {
        for (pause_minutes, is_growing) in [(0, false), (60, true)] {
            let rig = &mut rig(FsyncPolicy::Always);
            let configs = [("retention.ms", "-1"), ("segment.bytes", segment_bytes)];
            rig.create("ledger", 1, &configs);
            put_many(rig, "busy", RECORDS_IN_LIMIT * 2 / 3);
            for _ in 0..13 {
                rig.later(Duration::from_mins(pause_minutes));
                put(rig, "ledger");
            }
            for minutes in [16, 600] {
                rig.later(Duration::from_mins(minutes));
                assert_eq!(rig.warning("retention_permanent").is_some(), is_growing);
            }
        }
    }
}

#[test]
fn old_timestamps_do_not_make_a_topic_count_as_growing() {
    let rig = &mut rig(FsyncPolicy::Always);
    rig.create("countries", 1, &[("retention.ms", "-1")]);
    put_many(rig, "busy", RECORDS_IN_LIMIT * 2 / 3);
    let value = "x".repeat(13 * VALUE_BYTES);
    rig.append_at(
        "countries",
        rig.now().wall_ms - 24 * 3_600_000,
        value.as_bytes(),
    );
    rig.later(Duration::from_mins(1));
    assert!(rig.warning("retention_permanent").is_some());
    rig.later(Duration::from_mins(15));
    assert_eq!(rig.warning("retention_permanent"), None);
}

#[test]
fn a_spared_topic_well_within_its_share_raises_no_warning() {
    let rig = &mut rig(FsyncPolicy::Always);
    rig.create("ledger", 1, &[("retention.ms", "-1")]);
    for (topic, records) in [("busy", RECORDS_IN_LIMIT * 2), ("ledger", 12)] {
        put_many(rig, topic, records);
    }
    assert_eq!(rig.warning("retention_permanent"), None);
}
