//! Warnings about retention that deletes sooner or later than its settings suggest.

use super::*;

const OLD: &str = "retention_old_timestamps";
const ACTIVE: &str = "retention_active_segment";
const HOUR: Duration = Duration::from_hours(1);

fn rig(configs: &[(&str, &str)]) -> Rig {
    Rig::with_configs(FsyncPolicy::Always, "t", configs)
}

/// Checks that the warning advises this setting, and ends with it.
fn follow_advice(rig: &mut Rig, kind: &str, name: &str, value: &str) {
    let message = rig.warning(kind).unwrap();
    let preview = if kind == ACTIVE { " --dry-run" } else { "" };
    let command = format!("`mini-broker topics alter t --config {name}={value}{preview}`");
    assert!(message.contains(&command), "{message}");
    rig.alter("t", &[(name, value)]);
    assert_eq!(rig.warning(kind), None);
}

fn put_old(rig: &mut Rig, topic: &str) {
    put_aged(rig, topic, 120_000);
}

fn put_aged(rig: &mut Rig, topic: &str, age_ms: i64) {
    rig.put_at(topic, rig.now().wall_ms - age_ms, b"old");
}

fn put_megabytes(rig: &mut Rig, count: usize) {
    rig.put_many("t", count, &"x".repeat(1_000_000));
}

#[test]
fn old_timestamps_are_reported_before_their_deletion_and_for_a_day_after_it() {
    let rig = &mut rig(&[("retention.ms", "60000")]);
    put_old(rig, "t");
    assert!(rig.warning(OLD).is_some());
    rig.later(HOUR);
    assert_eq!(rig.offsets("t"), [(0, 1, 1)]);
    rig.later(23 * HOUR);
    assert!(rig.warning(OLD).is_some());
    rig.later(2 * HOUR);
    assert_eq!(rig.warning(OLD), None);
}

#[test]
fn lowering_retention_reports_only_the_records_that_arrive_afterwards() {
    let rig = &mut rig(&[]);
    put_old(rig, "t");
    rig.alter("t", &[("retention.ms", "60000")]);
    assert_eq!(rig.warning(OLD), None);
    rig.later(HOUR);
    assert_eq!(rig.offsets("t"), [(0, 1, 1)]);
    assert_eq!(rig.warning(OLD), None);
    put_old(rig, "t");
    rig.later(HOUR);
    follow_advice(rig, OLD, "retention.ms", "1d");
    put_old(rig, "t");
    rig.later(HOUR);
    assert_eq!(rig.values("t"), ["old"]);
}

#[test]
fn the_advised_retention_covers_the_oldest_deleted_records_of_a_backfill() {
    let rig = &mut rig(&[("retention.ms", "30d")]);
    for days in [365, 45] {
        put_aged(rig, "t", days * 24 * 3_600_000);
        rig.later(HOUR);
    }
    assert_eq!(rig.offsets("t"), [(0, 2, 2)]);
    follow_advice(rig, OLD, "retention.ms", "395d");
}

#[test]
fn a_warning_names_five_topics_and_counts_the_rest() {
    let rig = &mut rig(&[]);
    for topic in ["-a", "b", "c", "d", "e", "f", "g"] {
        rig.create(topic, 1, &[("retention.ms", "60000")]);
        put_old(rig, topic);
    }
    let message = rig.warning(OLD).unwrap();
    assert_contains_all(&message, &["7 topics", "retention.ms=1d -- -a`", "2 more"]);
}

#[test]
fn the_advised_segment_size_lets_retention_by_size_delete() {
    let rig = &mut rig(&[("retention.bytes", "1000"), ("segment.bytes", "1GiB")]);
    put_megabytes(rig, 3);
    assert_eq!(rig.warning(ACTIVE), None);
    put_megabytes(rig, 2);
    follow_advice(rig, ACTIVE, "segment.bytes", "1048588");
    put_megabytes(rig, 1);
    rig.later(HOUR);
    assert_eq!(rig.offsets("t"), [(0, 5, 6)]);
}

#[test]
fn the_advised_segment_time_lets_a_lowered_retention_time_delete() {
    let rig = &mut rig(&[("segment.bytes", "1GiB")]);
    put_megabytes(rig, 5);
    rig.later(100 * HOUR);
    rig.put("t", "new");
    assert_eq!(rig.warning(ACTIVE), None);
    rig.alter("t", &[("retention.ms", "3600000")]);
    follow_advice(rig, ACTIVE, "segment.ms", "3600000");
    for _ in 0..3 {
        rig.later(HOUR / 2);
        rig.put("t", "newer");
    }
    assert_eq!(rig.offsets("t"), [(0, 6, 9)]);
}

#[test]
fn smaller_segments_are_advised_neither_for_automatic_ones_nor_on_a_full_disk() {
    let rig = &mut rig(&[("retention.bytes", "1000")]);
    put_megabytes(rig, 5);
    assert_eq!(rig.warning(ACTIVE), None);
    rig.alter("t", &[("segment.bytes", "1GiB")]);
    rig.leave_free(0);
    assert!(!rig.warning(ACTIVE).unwrap().contains("topics alter"));
}
