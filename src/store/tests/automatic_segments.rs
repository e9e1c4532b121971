//! Segments that grow with their partition, and are sealed when their first record expires.

use super::retention::{rig, second};
use super::*;
use crate::storage::SMALLEST_SEGMENT;

const SHORT_RETENTION: (&str, &str) = ("retention.ms", "10000");

fn put_kilobytes(rig: &mut Rig, count: usize) {
    for _ in 0..count {
        rig.put_keyed("t", "key", Some(&"x".repeat(1000)));
    }
}

/// Leaves an expired record and a recent one in the active segment, before any pass has seen them.
fn put_expired_and_recent(rig: &mut Rig) {
    put_kilobytes(rig, 1);
    rig.pass(second() * 11);
    put_kilobytes(rig, 1);
}

#[test]
fn both_rules_apply_only_where_nobody_has_chosen_the_segments() {
    SMALLEST_SEGMENT.set(Some(4096));
    let (size, age) = (("segment.bytes", "1073741824"), ("segment.ms", "7d"));
    let cases: [(&[_], &[_], bool); 9] = [
        (&[], &[], true),
        (&[size, age], &[], true),
        (&[("segment.bytes", "1073741823")], &[], false),
        (&[("segment.ms", "6d")], &[], false),
        (&[], &[size], false),
        (&[], &[age], false),
        (&[], &[("cleanup.policy", "compact")], false),
        (&[], &[("cleanup.policy", "compact,delete")], false),
        (&[], &[("cleanup.policy", "")], false),
    ];
    for (of_broker, of_topic, is_automatic) in cases {
        let rig = &mut rig(of_broker);
        rig.create("t", 1, &[SHORT_RETENTION]);
        rig.alter("t", of_topic);
        put_expired_and_recent(rig);
        rig.settle();
        put_kilobytes(rig, 6);
        let expected = if is_automatic { 3 } else { 1 };
        assert_eq!(
            rig.segments("t").len(),
            expected,
            "{of_broker:?} {of_topic:?}"
        );
        assert_eq!(rig.offsets("t"), [(0, 0, 8)]);
    }
}

#[test]
fn segments_grow_with_their_partition_and_shrink_after_a_trim() {
    SMALLEST_SEGMENT.set(Some(4096));
    let mut rig = rig(&[]);
    put_kilobytes(&mut rig, 200);
    let rig = &mut rig.restarted();
    put_kilobytes(rig, 200);
    let bases = rig.segments("t");
    assert!(bases.last() > Some(&340), "{bases:?}");
    for pair in bases.windows(2) {
        let eighth = (pair[0] / 8).max(3);
        let records = pair[1] - pair[0];
        assert!(
            (eighth..=eighth * 5 / 4 + 2).contains(&records),
            "{bases:?}"
        );
    }
    rig.trim("t", 400);
    rig.settle();
    put_kilobytes(rig, 6);
    assert_eq!(rig.segments("t").len(), 2);
}

#[test]
fn a_producer_with_a_slow_clock_does_not_cause_a_roll_in_every_pass() {
    let rig = &mut rig(&[SHORT_RETENTION]);
    for _ in 0..8 {
        rig.append_at("t", rig.now().wall_ms - 60_000, b"late");
        put_kilobytes(rig, 1);
        rig.later(second());
    }
    assert_eq!(rig.segments("t"), [0, 2]);
}

#[test]
fn sealing_gives_no_recent_record_to_a_total_limit_that_cannot_be_kept() {
    let mut rig = rig(&[SHORT_RETENTION]);
    rig.settings.retention_total_bytes = 100;
    let rig = &mut rig.restarted();
    rig.create("state", 1, &[("cleanup.policy", "compact")]);
    rig.put_keyed("state", "key", Some(&"x".repeat(200)));
    put_expired_and_recent(rig);
    rig.settle();
    assert_eq!(rig.offsets("t"), [(0, 0, 2)]);
}

#[test]
fn nothing_is_sealed_while_retention_is_on_hold_after_a_restore() {
    let mut rig = rig(&[SHORT_RETENTION]);
    put_kilobytes(&mut rig, 1);
    let mut rig = rig.restored(rig.settings.clone(), rig.now().wall_ms + 60_000);
    rig.later(second() * 2);
    assert_eq!(rig.segments("t"), [0]);
}

#[test]
fn a_roll_leaves_its_text_files_for_later() {
    SMALLEST_SEGMENT.set(Some(4096));
    let mut rig = rig(&[]);
    rig.create("t", 1, &[]);
    let checkpoint = |rig: &Rig| {
        crate::fs::read_file(&rig.mem.disk(), Path::new("/data/recovery-point"), 1000).ok()
    };
    let before = checkpoint(&rig);
    rig.fs.put_off(1);
    put_kilobytes(&mut rig, 6);
    assert_eq!(rig.segments("t").len(), 2);
    assert_eq!(rig.files("/data/t-0", "append-times"), [""; 0]);
    assert_eq!(checkpoint(&rig), before);
    assert_eq!(rig.crashed().values("t").len(), 6);
    rig.later(second() * 2);
    assert_eq!(rig.files("/data/t-0", "append-times").len(), 1);
    assert_ne!(checkpoint(&rig), before);
}

#[test]
fn without_fsync_a_burst_of_rolls_waits_for_no_sync() {
    SMALLEST_SEGMENT.set(Some(4096));
    let rig = &mut Rig::new(FsyncPolicy::Never);
    put_kilobytes(rig, 100);
    assert!(rig.segments("t").len() > 10);
    assert_eq!(rig.crashed().values("t"), [""; 0]);
    rig.later(second() * 11);
    assert!(rig.crashed().values("t").len() > 80);
}

/// A broker that has kept 30 seconds of records, which arrived at once, through a retention check.
fn with_backlog(total_bytes: u64) -> Rig {
    SMALLEST_SEGMENT.set(Some(4096));
    let mut rig = rig(&[SHORT_RETENTION]);
    rig.settings.retention_total_bytes = total_bytes;
    let mut rig = rig.restarted();
    let now = rig.now();
    for age in (0..30).rev() {
        rig.put_at("t", now.wall_ms - age * 1000, &[b'x'; 1000]);
    }
    let mut rig = rig.restarted();
    rig.later(second());
    assert_eq!(rig.offsets("t"), [(0, 0, 30)]);
    rig
}

#[test]
fn a_backlog_stays_for_the_retention_time_after_its_arrival() {
    let rig = &mut with_backlog(0);
    rig.later(second() * 9);
    put_kilobytes(rig, 1);
    assert_eq!(rig.offsets("t"), [(0, 0, 31)]);
    rig.later(second());
    assert!(rig.offsets("t")[0].1 > 24);
    assert_eq!(rig.warning("retention_old_timestamps"), None);
}

#[test]
fn a_backlog_goes_before_the_next_check_when_appends_need_its_space() {
    for (total_bytes, disk_room) in [(2_300_000, 1 << 30), (0, 2_200_000)] {
        let rig = &mut with_backlog(total_bytes);
        rig.create("other", 1, &[("segment.bytes", "1GiB")]);
        rig.leave_free(disk_room);
        rig.later(second());
        assert_eq!(rig.offsets("t"), [(0, 0, 30)]);
        for _ in 0..2 {
            rig.put("other", &"x".repeat(1_040_000));
            rig.settle();
        }
        assert!((15..=21).contains(&rig.offsets("t")[0].1), "{total_bytes}");
    }
}
