//! A disk that is busy whenever something is left to it in the background: compaction, retention, deletion and clients meanwhile.

use std::collections::HashMap;

use super::*;

const STEP: Duration = Duration::from_millis(1);

/// Topics whose records go in every way there is, and soon.
fn rig(fsync: FsyncPolicy) -> Rig {
    let configs = [
        ("segment.bytes", "300"),
        ("min.cleanable.dirty.ratio", "0.1"),
        ("log.cleaner.backoff.ms", "20"),
        ("log.retention.check.interval.ms", "50"),
        ("file.delete.delay.ms", "30"),
    ];
    Rig::with_defaults(fsync, &configs)
}

/// The ends of names that files have while somebody works on them.
const UNFINISHED: [&str; 3] = [".deleted", ".cleaned", ".replace"];

fn run(seed: u64, fsync: FsyncPolicy) {
    println!("SEED={seed} {fsync:?}");
    let mut random = fastrand::Rng::with_seed(seed);
    let mut rig = rig(fsync);
    // The first pass of retention comes late.
    rig.later(Duration::from_secs(30));
    let policies = ["compact", "compact,delete", "delete"];
    let policy = |random: &mut fastrand::Rng| policies[random.usize(..3)];
    rig.create("a", 1, &[("cleanup.policy", "compact")]);
    rig.create("b", 1, &[("retention.bytes", "900")]);
    let mut last = HashMap::new();
    for n in 0..600 {
        rig.fs.put_off(random.u32(..9));
        match random.u32(..40) {
            0 => {
                let end = rig.offsets("a")[0].2;
                rig.trim("a", random.i64(..=end));
            }
            1 => {
                rig.alter("a", &[("cleanup.policy", policy(&mut random))]);
            }
            2 => {
                rig.delete("a");
                rig.create("a", 1, &[("cleanup.policy", policy(&mut random))]);
                last.clear();
            }
            // Sealed segments are synced some time after their roll.
            3 => rig.pass(Duration::from_secs(10)),
            _ => {}
        }
        let key = format!("{}", random.u32(..7));
        let offset = rig.put_keyed("a", &key, Some(&format!("{n}")));
        last.insert(key, offset);
        rig.put("b", "value");
        rig.tick_after(STEP);
        assert_eq!(rig.values("a").last(), Some(&n.to_string()));
    }
    for _ in 0..5_000 {
        rig.pass(STEP);
        rig.turn_and_tick();
    }
    for directory in ["/data/a-0", "/data/b-0"] {
        for end in UNFINISHED {
            assert_eq!(rig.files(directory, end), [""; 0], "{directory}");
        }
    }
    assert!(rig.segments("b").len() < 8, "retention went on");
    let values = rig.values("a");
    let (_, earliest, _) = rig.offsets("a")[0];
    let left = last.values().filter(|offset| **offset >= earliest).count();
    assert!(values.len() >= left, "{values:?}");
    let mut rig = rig.restarted();
    assert_eq!(rig.values("a"), values);
    rig.fs.put_off(9);
    rig.put_keyed("a", "key", Some("value"));
    rig.later(Duration::from_secs(10));
    for topic in ["a", "b"] {
        rig.reply(&Request::Delete(topic.as_bytes()));
    }
    for _ in 0..100 {
        rig.tick_after(STEP);
    }
    let is_left = |name: &String| name.starts_with("a-") || name.starts_with("b-");
    assert!(!rig.files("/data", "").iter().any(is_left));
}

#[test]
fn clients_go_on_while_the_disk_is_busy_and_everything_comes_to_an_end() {
    let fresh = fastrand::Rng::with_seed(seed()).u64(..);
    for fsync in [
        FsyncPolicy::Always,
        FsyncPolicy::Never,
        FsyncPolicy::EveryMs(5),
    ] {
        for seed in (0..rounds(15)).chain(fresh..fresh.saturating_add(rounds(5))) {
            run(seed, fsync);
        }
    }
}

#[test]
fn a_deleted_topic_leaves_no_file_that_was_just_being_made() {
    let mut rig = Rig::with_configs(FsyncPolicy::Never, "a", &[("segment.bytes", "14")]);
    rig.put_each("a", &["x", "y"]);
    rig.pass(Duration::from_secs(10));
    rig.fs.put_off(9);
    rig.broker.tick(&rig.clock);
    assert_eq!(rig.files("/data/a-0", "append-times"), [""; 0]);
    rig.delete("a");
    rig.settle();
    assert!(!rig.mem.exists(Path::new("/data/a-0")).unwrap());
}

#[test]
fn a_sealed_segment_whose_writeback_failed_does_not_count_as_durable() {
    for is_closed in [false, true] {
        let mut rig = Rig::new(FsyncPolicy::Never);
        rig.mem.ignore_sync_all();
        rig.create("a", 1, &[("segment.bytes", "14")]);
        rig.put_each("a", &["x", "y"]);
        let segment = Path::new("/data/a-0/00000000000000000000.log");
        assert!(rig.mem.fail_writeback(segment));
        if is_closed {
            rig.broker.let_go_descriptors();
        }
        rig.later(Duration::from_secs(10));
        assert_eq!(rig.stat("read_only_partitions"), 1);
        assert!(matches!(rig.sync(), Response::Error(_)));
    }
}

#[test]
fn compaction_keeps_its_sources_if_the_writeback_of_its_output_failed() {
    let mut rig = rig(FsyncPolicy::Always);
    rig.mem.ignore_sync_all();
    rig.create("a", 1, &[("cleanup.policy", "compact")]);
    rig.put_keyed("a", "once", Some("kept"));
    for _ in 0..20 {
        rig.put_keyed("a", "often", Some("replaced"));
    }
    rig.fs.put_off(3);
    let output = Path::new("/data/a-0/00000000000000000000.log.cleaned");
    let mut has_failed = false;
    for _ in 0..500 {
        rig.tick_after(100 * STEP);
        has_failed |= rig.mem.fail_writeback(output);
    }
    assert!(has_failed);
    assert_eq!(rig.crashed().values("a")[0], "kept");
}

#[test]
fn due_partitions_are_synced_in_groups_and_a_failure_stays_with_its_partition() {
    let mut rig = Rig::with_topic(FsyncPolicy::EveryMs(100), "a", 33);
    rig.put_everywhere("a", 33);
    let segment = Path::new("/data/a-7/00000000000000000000.log");
    assert!(rig.mem.fail_writeback(segment));
    rig.fs.put_off(9);
    let keys = rig.broker.store().partitions().keys();
    assert_eq!(rig.broker.store_mut().sync_first(&keys, &rig.clock), 32);
    assert_eq!(rig.stat("read_only_partitions"), 1);
    let mut after = rig.crashed();
    let lost = (0..33).filter(|partition| after.values(&format!("a/{partition}")).is_empty());
    assert_eq!(lost.collect::<Vec<_>>(), [7, 32]);
}
