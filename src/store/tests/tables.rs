//! Compacted topics with default segments, when room is short.

use super::*;

const MIB: u64 = 1 << 20;
const CHECK: Duration = Duration::from_mins(5);

fn rig(fsync: FsyncPolicy, retention_total_bytes: u64) -> Rig {
    let mut rig = Rig::with(Settings {
        retention_total_bytes,
        min_free_bytes: 8 * MIB,
        ..settings(fsync)
    });
    rig.create("t", 1, &[("cleanup.policy", "compact")]);
    rig
}

fn leave_room(rig: &Rig, bytes: u64) {
    rig.leave_free(rig.settings.min_free_bytes + bytes);
}

/// Writes 256 KiB for each key, and fails if that is refused.
fn put(rig: &mut Rig, topic: &str, keys: impl IntoIterator<Item = u32>) {
    for key in keys {
        rig.put_keyed(topic, &key.to_string(), Some(&"x".repeat(256 << 10)));
        rig.later(Duration::from_millis(20));
    }
}

fn records(rig: &mut Rig) -> u64 {
    rig.log("t").record_count()
}

#[test]
fn updates_do_not_fill_a_small_disk() {
    for fsync in [FsyncPolicy::Always, FsyncPolicy::Never] {
        let rig = &mut rig(fsync, 0);
        leave_room(rig, 8 * MIB);
        put(rig, "t", (0..2).cycle().take(60));
        assert!((2..20).contains(&records(rig)));
    }
}

#[test]
fn updates_evict_nothing_and_a_full_ring_buffer_seals_no_small_table() {
    let rig = &mut rig(FsyncPolicy::Always, 6 * MIB);
    put(rig, "t", [0; 5]);
    put(rig, "ring", 0..30);
    assert_eq!(rig.segments("t"), [0]);
    put(rig, "t", [0; 30]);
    assert!(rig.offsets("ring")[0].1 < 20);
}

#[test]
fn unique_keys_on_most_of_the_disk_cause_no_refusal() {
    let rig = &mut rig(FsyncPolicy::Always, 0);
    leave_room(rig, 20 * MIB);
    put(rig, "t", 0..60);
    assert_eq!(records(rig), 60);
    assert_eq!(rig.stat("uncleanable_partitions"), 0);
}

#[test]
fn a_copy_that_fits_may_use_the_last_room() {
    let rig = &mut rig(FsyncPolicy::Always, 0);
    put(rig, "t", (0..16).cycle().take(40));
    leave_room(rig, 17 * MIB);
    rig.later(CHECK);
    assert_eq!(records(rig), 16);
}

#[test]
fn a_copy_that_fits_is_finished_although_its_first_records_all_stay() {
    for version in ["2", "3"] {
        let rig = &mut rig(FsyncPolicy::Always, 0);
        rig.alter("t", &[("record.version", version)]);
        put(rig, "t", (0..32).chain([32; 96]));
        leave_room(rig, 17 * MIB);
        rig.later(CHECK);
        assert_eq!(records(rig), 33);
    }
}

#[test]
fn a_copy_that_cannot_fit_takes_no_room() {
    let rig = &mut rig(FsyncPolicy::Always, 0);
    put(rig, "t", (0..128).chain([0]));
    leave_room(rig, 22 * MIB);
    rig.pass(CHECK);
    for _ in 0..1000 {
        rig.turn_and_tick();
        assert!(rig.broker.store().logs().disk_room() > 21 * MIB);
    }
    assert_eq!(rig.broker.store().cleaner_runs(), 1);
    assert_eq!((records(rig), rig.stat("uncleanable_partitions")), (129, 0));
    assert_eq!(rig.files("/data/t-0", ".cleaned"), [""; 0]);

    leave_room(rig, 60 * MIB);
    rig.later(CHECK);
    assert_eq!(records(rig), 128, "compaction resumes on a larger disk");
}

#[test]
fn a_copy_that_cannot_fit_takes_no_room_under_any_settings() {
    for config in [
        ("segment.ms", "60000"),
        ("cleanup.policy", "compact,delete"),
    ] {
        let rig = &mut rig(FsyncPolicy::Always, 0);
        rig.alter("t", &[config, ("max.compaction.lag.ms", "60000")]);
        put(rig, "t", (0..128).chain([0]));
        leave_room(rig, 22 * MIB);
        rig.pass(CHECK);
        rig.put_keyed("t", "next", Some("rolls the segment"));
        for _ in 0..2000 {
            rig.turn_and_tick();
            assert!(
                rig.broker.store().logs().disk_room() > 21 * MIB,
                "{config:?}"
            );
        }
        assert_eq!((records(rig), rig.stat("uncleanable_partitions")), (130, 1));

        leave_room(rig, 60 * MIB);
        rig.later(CHECK);
        assert_eq!((records(rig), rig.stat("uncleanable_partitions")), (129, 0));
    }
}

#[test]
fn an_early_copy_that_cannot_fit_spares_a_nearly_full_disk() {
    let rig = &mut rig(FsyncPolicy::Always, 0);
    put(rig, "t", (0..128).chain([0]));
    leave_room(rig, 10 * MIB);
    rig.pass(CHECK);
    for _ in 0..1000 {
        rig.turn_and_tick();
        assert!(rig.broker.store().logs().disk_room() > 5 * MIB);
    }
    assert!(rig.broker.store().cleaner_runs() > 0);
}

#[test]
fn a_table_too_large_to_copy_is_uncleanable_only_from_its_regular_time() {
    let mut rig = rig(FsyncPolicy::Always, 0);
    put(&mut rig, "t", (0..128).chain([0]));
    for _ in 0..2 {
        rig = Rig::start_at(rig.mem.kill(), rig.settings.clone(), rig.now().wall_ms).unwrap();
        leave_room(&rig, 17 * MIB);
        rig.later_in_steps(3, CHECK);
        assert_eq!(rig.stat("uncleanable_partitions"), 0);
        assert_eq!(rig.broker.store().cleaner_runs(), 1);
    }
    rig.later(Duration::from_hours(7 * 24));
    assert_eq!(rig.stat("uncleanable_partitions"), 1);
}

#[test]
fn a_copy_rescues_a_full_disk() {
    let rig = &mut rig(FsyncPolicy::Always, 0);
    put(rig, "t", (0..16).cycle().take(40));
    rig.later(CHECK);
    assert_eq!(rig.segments("t"), [0], "the disk is roomy");

    rig.leave_free(7 * MIB);
    rig.pass(Duration::from_secs(1));
    assert!(rig.append("t", Some("key"), "refused").is_err());
    rig.later_in_steps(2, CHECK);
    put(rig, "t", [0]);
    assert_eq!(records(rig), 17);
}
