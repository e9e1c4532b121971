//! Segments that hold offsets of the next one, after a copy in two passes or a power cut.

use super::*;
use crate::fs::read_file;

const DIR: &str = "/data/a-0";
const WARNING: &str = "segments_overlap";

/// Several segments. All keys differ, so compaction leaves no gap that would look like damage.
fn filled(record_version: &str, policy: &str) -> Rig {
    let configs = [
        ("record.version", record_version),
        ("cleanup.policy", policy),
        ("segment.bytes", "600"),
    ];
    let mut rig = Rig::with_configs(FsyncPolicy::Always, "a", &configs);
    for n in 0..60 {
        rig.put_keyed("a", &format!("k{n}"), Some(&n.to_string()));
    }
    rig
}

fn stopped(mut rig: Rig) -> (MemFs, Settings) {
    rig.broker.close(&rig.clock).unwrap();
    (rig.mem.kill(), rig.settings)
}

/// A directory whose compacted segments have been copied over those from before compaction.
fn copied_twice(record_version: &str) -> Rig {
    let mut rig = filled(record_version, "compact");
    let (first_pass, names) = (rig.mem.kill(), rig.files(DIR, ""));
    rig.alter("a", &[("segment.bytes", "100000")]);
    rig.later(Duration::from_secs(15));
    assert_eq!(rig.segments("a").len(), 2, "the sealed segments are merged");
    let (files, settings) = stopped(rig);
    for path in names.iter().map(|name| Path::new(DIR).join(name)) {
        if !files.exists(&path).unwrap() {
            let bytes = read_file(&first_pass.disk(), &path, 1 << 24).unwrap();
            let file = files.open(&path, OpenMode::CreateNew).unwrap();
            file.write_all_at(&bytes, 0).unwrap();
        }
    }
    Rig::start(files, settings).unwrap()
}

#[test]
fn a_read_reports_the_segments_of_an_earlier_copy() {
    for record_version in ["2", "3"] {
        let mut rig = copied_twice(record_version);
        // The first read rebuilds the indexes, so the second one finds them in order.
        for _ in 0..2 {
            assert_eq!(rig.warning(WARNING), None, "startup does not look");
            assert!(!rig.values("a").is_empty());
            let warning = rig.warning(WARNING).expect(record_version);
            assert_contains(&warning, "00000000000000000000.log");
            rig = rig.restarted();
        }
    }
}

#[test]
fn the_background_check_reports_the_segments_of_an_earlier_copy() {
    for record_version in ["2", "3"] {
        let mut rig = copied_twice(record_version);
        assert_eq!(rig.warning(WARNING), None);
        let log = rig.log("a");
        crate::storage::SegmentCheck::recheck(log, 0);
        assert!(rig.warning(WARNING).is_some(), "{record_version}");
    }
}

#[test]
fn a_tail_that_a_power_cut_brought_back_needs_no_operator() {
    for record_version in ["2", "3"] {
        let rig = filled(record_version, "delete");
        let names = rig.files(DIR, ".log");
        let (files, settings) = stopped(rig);
        let [first, second] = [0, 1].map(|n| Path::new(DIR).join(&names[n]));
        let tail = read_file(&files.disk(), &second, 1 << 20).unwrap();
        let file = files.open(&first, OpenMode::Write).unwrap();
        file.write_all_at(&tail, file.len().unwrap()).unwrap();

        let mut rig = Rig::start(files, settings).unwrap();
        let (mut offset, mut all) = (0, Vec::new());
        while offset < 60 {
            all.extend(values(&rig.reply(&read(
                "a",
                OffsetSpec::Offset(offset),
                0,
            ))));
            offset = all.len().try_into().unwrap();
        }
        assert_eq!(all, (0..60).map(|n| n.to_string()).collect::<Vec<_>>());
        rig.later(Duration::from_hours(1));
        assert_eq!(rig.warning(WARNING), None);
        assert_eq!(rig.stat("damaged_partitions"), 0);
    }
}
