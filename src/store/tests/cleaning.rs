//! Compaction through the broker: with readers and tails at the same time, with DELETE and ALTER in the middle, slice by slice.

use std::collections::BTreeMap;

use super::*;
use crate::fs::ReadAt;

const DAY: Duration = Duration::from_hours(24);

fn rig(configs: &[(&str, &str)]) -> Rig {
    let always = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "600"),
        ("min.cleanable.dirty.ratio", "0.1"),
        ("file.delete.delay.ms", "1000"),
    ];
    let named: BTreeMap<_, _> = always.iter().chain(configs).copied().collect();
    Rig::with_defaults(FsyncPolicy::Always, &Vec::from_iter(named))
}

/// Puts `count` records over `keys` keys.
fn fill(rig: &mut Rig, target: &str, count: usize, keys: usize) {
    for n in 0..count {
        rig.put_keyed(target, &format!("k{}", n % keys), Some(&format!("{n}")));
    }
}

/// A broker whose topic `a` has `count` records over `keys` keys.
fn filled(configs: &[(&str, &str)], count: usize, keys: usize) -> Rig {
    let mut rig = rig(configs);
    rig.create("a", 1, &[]);
    fill(&mut rig, "a", count, keys);
    rig
}

/// Offset, key and value of all records.
fn records(rig: &mut Rig, target: &str) -> Vec<(i64, String, Option<String>)> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let records = rig.read_records(target, OffsetSpec::Earliest);
    let rows = records.iter().map(|stored| {
        let (key, value) = (stored.record.key.unwrap(), stored.record.value);
        (stored.offset, text(key), value.map(text))
    });
    rows.collect()
}

fn last_of_each(
    records: &[(i64, String, Option<String>)],
) -> BTreeMap<String, (i64, Option<String>)> {
    let pairs = records.iter().cloned();
    pairs
        .map(|(offset, key, value)| (key, (offset, value)))
        .collect()
}

fn last_values(rig: &mut Rig) -> BTreeMap<String, (i64, Option<String>)> {
    last_of_each(&records(rig, "a"))
}

const BACKOFF: Duration = Duration::from_secs(15);

#[test]
fn compaction_waits_until_a_continuous_backup_has_its_input_or_is_overdue() {
    let mut rig = filled(&[], 100, 5);
    rig.pass(Duration::from_secs(1));
    let now_ms = rig.now().wall_ms;
    let result = format!(r#"{{"good_ms":{now_ms},"due_ms":{}}}"#, now_ms + 60_000);
    rig.write_file("/data/last-backup-continuous", result.as_bytes());
    fill(&mut rig, "a", 100, 5);
    rig.later(BACKOFF);
    let left = records(&mut rig, "a");
    let stored = left.iter().filter(|record| record.0 < 100).count();
    assert!(stored < 50 && left.len() == stored + 100, "{left:?}");
    rig.later(BACKOFF * 4);
    assert!(records(&mut rig, "a").len() < 30);
}

#[test]
fn the_last_value_of_each_key_stays_at_its_offset() {
    let mut rig = filled(&[], 100, 5);
    let before = records(&mut rig, "a");
    rig.later(BACKOFF);
    let after = records(&mut rig, "a");
    assert!(after.len() < 30, "{}", after.len());
    assert_eq!(last_of_each(&before), last_of_each(&after));
    assert!(after.iter().all(|record| before.contains(record)));
    assert_eq!(rig.offsets("a"), [(0, 0, 100)]);
    let first = after[0].0;
    assert!(first > 0);
    let from_gap = rig.read_records("a", OffsetSpec::Offset(1));
    assert_eq!(from_gap.iter().next().unwrap().offset, first);
    assert_eq!(rig.stat("cleaner_is_running"), 0);
    assert!(rig.stat("cleaner_records_before_total") > rig.stat("cleaner_records_after_total"));
    assert!(rig.stat("cleaner_bytes_before_total") > rig.stat("cleaner_bytes_after_total"));
    assert!(rig.stat("cleaner_runs_total") >= 1);
    rig.later(Duration::from_secs(2));
    assert_eq!(rig.files("/data/a-0", ".deleted"), [""; 0]);
    assert_eq!(records(&mut rig.crashed(), "a"), after);
}

#[test]
fn what_is_listed_counts_the_records_that_are_left() {
    let mut rig = rig(&[]);
    rig.create("a", 1, &[]);
    for _ in 0..3 {
        fill(&mut rig, "a", 100, 5);
        rig.later(BACKOFF);
        for restart in [
            std::convert::identity as fn(Rig) -> Rig,
            Rig::restarted,
            |rig| rig.killed(),
        ] {
            rig = restart(rig);
            let left = records(&mut rig, "a").len() as u64;
            let Response::Topics(topics) = rig.reply(&Request::Topics) else {
                panic!("topics are listed")
            };
            assert_eq!(topics[0].records, left);
            let segments = rig.segment_infos("a");
            assert!(segments.len() > 1);
            assert_eq!(segments.iter().map(|s| s.records).sum::<u64>(), left);
        }
    }
}

#[test]
fn tombstones_go_after_their_time_and_the_key_does_not_come_back() {
    let mut rig = filled(&[("delete.retention.ms", "86400000")], 30, 3);
    rig.put_keyed("a", "k1", None);
    fill(&mut rig, "a", 20, 1);
    rig.later(BACKOFF);
    let is_there = |rig: &mut Rig| records(rig, "a").iter().any(|(_, key, _)| key == "k1");
    assert_eq!(last_values(&mut rig)["k1"].1, None);
    rig.pass(DAY + BACKOFF);
    fill(&mut rig, "a", 60, 1);
    rig.later(BACKOFF);
    assert!(!is_there(&mut rig));
    assert!(!is_there(&mut rig.crashed()));
}

#[test]
fn readers_and_tails_go_on_while_a_topic_is_cleaned() {
    let mut rig = filled(&[], 300, 7);
    rig.handle(BOB, &tail("a", OffsetSpec::Earliest));
    rig.handle(CAROL, &tail("a", OffsetSpec::Latest));
    let Response::Fetched {
        range: Some(range),
        first_offset,
        next_offset,
        ..
    } = rig.reply(&fetch("a", 0, (500, 1), 0))
    else {
        panic!("records are there")
    };
    let mut stored = vec![0; usize::try_from(range.len).unwrap()];
    range.file.read_at(&mut stored, range.position).unwrap();
    let (mut model, mut seen, mut news) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for (key, (_, value)) in last_values(&mut rig) {
        model.insert(key, value.unwrap());
    }
    rig.pass(BACKOFF);
    for n in 0..400 {
        let (key, value) = (format!("k{}", n % 9), format!("new {n}"));
        rig.put_keyed("a", &key, Some(&value));
        model.insert(key, value);
        rig.broker.tick(&rig.clock);
        rig.pass(Duration::from_millis(60));
        for connection in rig.ready() {
            let connection = ConnectionId(connection);
            while let Resumed::Event(TailEvent::Records { records, .. }) = rig.resume(connection) {
                for record in records.iter() {
                    let text =
                        |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap()).into_owned();
                    let (key, value) = (text(record.record.key), text(record.record.value));
                    if connection == BOB {
                        seen.insert(key, value);
                    } else {
                        news.push(value);
                    }
                }
            }
        }
        let read: BTreeMap<_, _> = last_values(&mut rig)
            .into_iter()
            .map(|(key, (_, value))| (key, value.unwrap()))
            .collect();
        assert_eq!(read, model, "after {n}");
    }
    assert_eq!(seen, model, "a tail from the earliest ends with the same");
    assert_eq!(news.len(), 400, "one from the latest missed nothing");
    assert!(rig.stat("cleaner_runs_total") > 1);
    rig.later(BACKOFF);
    let segments = rig.segments("a").len();
    assert!(segments < 45, "{segments} of about 60");
    let mut again = stored.clone();
    range.file.read_at(&mut again, range.position).unwrap();
    assert!(
        again == stored && first_offset == 0 && next_offset > 0,
        "a reader in the middle finishes"
    );
}

#[test]
fn a_slice_is_bounded_and_the_dirtiest_goes_first() {
    let mut rig = rig(&[
        ("segment.bytes", "1000000"),
        ("log.retention.check.interval.ms", "1"),
    ]);
    for topic in ["a", "b"] {
        rig.create(topic, 1, &[]);
    }
    let value = "-".repeat(2000);
    for n in 0..1200 {
        rig.put_keyed("a", &format!("{}", n % 10), Some(&value));
        if n % 2 == 0 {
            rig.put_keyed("b", &format!("{}", n % 10), Some(&value));
        }
    }
    rig.pass(BACKOFF);
    let mut slices = 0;
    while rig.broker.next_deadline() <= Some(rig.now().mono) {
        rig.turn();
        let before = rig.mem.bytes_read();
        rig.broker.tick(&rig.clock);
        let read = rig.mem.bytes_read() - before;
        assert!(read < 800_000, "{read} bytes in a slice");
        slices += 1;
    }
    assert!(slices > 20, "{slices}");
    assert_eq!(rig.stat("uncleanable_partitions"), 0);
}

#[test]
fn delete_and_alter_end_a_round() {
    for is_delete in [true, false] {
        let mut rig = filled(&[], 200, 5);
        let before = records(&mut rig, "a");
        rig.pass(BACKOFF);
        while rig.files("/data/a-0", ".cleaned").is_empty() {
            rig.turn_and_tick();
        }
        assert_eq!(rig.stat("cleaner_is_running"), 1);
        if is_delete {
            rig.delete("a");
            rig.broker.tick(&rig.clock);
            assert!(!rig.mem.exists(Path::new("/data/a-0")).unwrap());
            rig.create("a", 1, &[]);
            rig.settle();
            assert_eq!(records(&mut rig, "a"), []);
            assert_eq!(rig.put_keyed("a", "k", Some("v")), 0);
        } else {
            rig.alter("a", &[("cleanup.policy", "delete"), ("retention.ms", "-1")]);
            assert_eq!(rig.files("/data/a-0", ".cleaned"), [""; 0]);
            rig.settle();
            rig.later(BACKOFF);
            assert_eq!(last_values(&mut rig), last_of_each(&before));
            assert_eq!(rig.stat("cleaner_is_running"), 0);
            assert_eq!(rig.deadline(), None, "it sleeps");
        }
    }
}

#[test]
fn damage_is_quarantined_and_others_are_cleaned() {
    let mut rig = rig(&[]);
    for topic in ["a", "b"] {
        rig.create(topic, 1, &[]);
        fill(&mut rig, topic, 100, 5);
    }
    let path = Path::new("/data/a-0/00000000000000000000.log");
    let file = rig.open(path);
    let mut before = [0; 60];
    file.read_at(&mut before, 100).unwrap();
    file.write_all_at(&[0xff; 60], 100).unwrap();
    rig.later(BACKOFF);
    assert_eq!(rig.stat("uncleanable_partitions"), 1);
    assert_eq!(rig.files("/data/a-0", ".cleaned"), [""; 0]);
    assert!(records(&mut rig, "b").len() < 40);
    // An ALTER has it tried again: in vain, and then not.
    for (is_repaired, uncleanable) in [(false, 1), (true, 0)] {
        if is_repaired {
            file.write_all_at(&before, 100).unwrap();
        }
        rig.alter("a", &[("min.cleanable.dirty.ratio", "0.2")]);
        assert_eq!(rig.stat("uncleanable_partitions"), 0);
        rig.later(BACKOFF);
        assert_eq!(rig.stat("uncleanable_partitions"), uncleanable);
    }
    assert!(records(&mut rig, "a").len() < 40);
}

#[test]
fn a_full_disk_is_no_reason_for_ever() {
    let mut rig = filled(&[], 100, 5);
    rig.pass(BACKOFF);
    while rig.files("/data/a-0", ".cleaned").is_empty() {
        rig.turn_and_tick();
    }
    rig.fail_always(FaultKind::NoSpace);
    rig.settle();
    rig.fs.disarm();
    assert_eq!(rig.stat("uncleanable_partitions"), 1);
    assert_eq!(records(&mut rig, "a").len(), 100);
    rig.later(BACKOFF);
    assert!(records(&mut rig, "a").len() < 40);
    assert_eq!(rig.stat("uncleanable_partitions"), 0);
}

#[test]
fn want_of_descriptors_is_no_reason_for_ever() {
    for at in places() {
        // With a lag, choosing a partition looks into its files, too.
        let mut rig = rig(&[("min.compaction.lag.ms", "1")]);
        // Each page of a new journal would be one more operation to fail.
        rig.broker.store_mut().use_small_journal(8192);
        rig.create("a", 1, &[]);
        fill(&mut rig, "a", 100, 5);
        rig.fail_any_at(at, FaultKind::NoDescriptor);
        rig.later(BACKOFF);
        let struck = rig.disarm();
        rig.later_in_steps(2, BACKOFF);
        assert_eq!(rig.stat("uncleanable_partitions"), 0, "operation {at}");
        assert!(records(&mut rig, "a").len() < 40, "operation {at}");
        if struck == 0 {
            break;
        }
    }
}

#[test]
fn what_finds_no_room_waits_behind_what_may() {
    let mut rig = rig(&[]);
    rig.create("big", 1, &[("segment.bytes", "100000")]);
    rig.create("small", 1, &[("segment.bytes", "4000")]);
    fill(&mut rig, "small", 300, 60);
    rig.later(BACKOFF);
    // What was replaced is removed.
    rig.later(BACKOFF);
    let clean = records(&mut rig, "small").len();
    assert!(clean < 200);
    let value = "-".repeat(1000);
    for n in 0..200 {
        rig.put_keyed("big", &format!("{n}"), Some(&value));
        rig.put_keyed("big", "hot", Some(&value));
    }
    // Cleaner than the other, so that its turn comes second.
    fill(&mut rig, "small", 200, 60);
    rig.alter("big", &[("min.cleanable.dirty.ratio", "0.01")]);
    rig.leave_free(36_000);
    rig.later_in_steps(3, BACKOFF);
    assert_eq!(records(&mut rig, "big").len(), 400, "no room for a copy");
    assert!(records(&mut rig, "small").len() < clean + 100);
    assert_eq!(rig.stat("uncleanable_partitions"), 1);
    rig.mem.set_capacity(None);
    rig.later_in_steps(2, BACKOFF);
    assert!(records(&mut rig, "big").len() < 400);
    assert_eq!(rig.stat("uncleanable_partitions"), 0);
}

#[test]
fn cleaning_survives_a_crash_and_a_fault_at_every_operation() {
    for is_crash in [true, false] {
        for at in 0.. {
            let mut rig = filled(&[("file.delete.delay.ms", "0")], 40, 3);
            let before = last_values(&mut rig);
            rig.fs.arm(fault(at, FaultKind::Io, is_crash));
            rig.later(BACKOFF);
            let struck = rig.disarm();
            if !is_crash {
                assert_eq!(last_values(&mut rig), before, "operation {at}");
            }
            let mut after = if is_crash {
                rig.crashed()
            } else {
                rig.killed()
            };
            assert_eq!(last_values(&mut after), before, "operation {at}");
            assert_eq!(after.offsets("a"), [(0, 0, 40)]);
            after.later(BACKOFF);
            assert_eq!(last_values(&mut after), before, "operation {at}");
            if struck == 0 {
                assert!(at > 10);
                break;
            }
        }
    }
}

#[test]
fn an_idle_compacted_topic_costs_a_look_now_and_then() {
    let mut rig = rig(&[("log.cleaner.backoff.ms", "0")]);
    assert_eq!(rig.deadline(), None, "nothing is compacted");
    rig.create("a", 1, &[]);
    rig.settle();
    let due = rig.deadline().expect("it looks again");
    assert!(due >= rig.now().mono + Duration::from_millis(10), "{due:?}");
}

#[test]
fn no_failure_of_a_start_makes_a_compacted_gap_a_loss() {
    let mut rig = rig(&[]);
    rig.broker.store_mut().use_small_journal(8192);
    rig.create("a", 1, &[]);
    fill(&mut rig, "a", 100, 5);
    rig.later(BACKOFF);
    // A crash came before the round was noted.
    rig.mem.remove_file(Path::new("/data/a-0/cleaned")).unwrap();
    // Up to 0.3.0, this file marked the gap after its segment as a loss.
    let torn = Path::new("/data/a-0/00000000000000000000.torn");
    rig.mem.open(torn, OpenMode::CreateNew).unwrap();
    for at in 0.. {
        let fs = faulty(rig.mem.kill(), any_fault(at, FaultKind::Io));
        drop(Rig::start_on(fs.clone(), rig.settings.clone(), 1_000_000));
        let mut next = Rig::start(fs.inner().kill(), rig.settings.clone()).unwrap();
        assert_eq!(next.stat("damaged_partitions"), 0, "operation {at}");
        if fs.struck() == 0 {
            break;
        }
    }
}

/// A broker in the first round of many partitions of `a` that are due.
fn with_due_partitions(partitions: u32) -> Rig {
    let mut rig = rig(&[("segment.bytes", "14")]);
    rig.create("a", partitions, &[]);
    for partition in 0..partitions {
        fill(&mut rig, &format!("a/{partition}"), 3, 1);
    }
    rig.pass(BACKOFF);
    assert!((0..1000).any(|_| {
        rig.broker.tick(&rig.clock);
        rig.broker.store().is_cleaning()
    }));
    rig
}

#[test]
fn a_round_takes_no_more_slices_among_many_due_partitions_than_among_few() {
    let [few, many] = [10, 140].map(|partitions| {
        let mut rig = with_due_partitions(partitions);
        (0..1000).position(|_| {
            rig.broker.store_mut().clean_slice(&rig.clock);
            rig.broker.store().cleaner_runs() == 5
        })
    });
    assert!(few.is_some());
    assert_eq!(few, many);
}

#[test]
fn a_ranked_partition_is_not_compacted_once_it_is_no_longer_due() {
    for setting in [
        ("cleanup.policy", "delete"),
        ("min.cleanable.dirty.ratio", "1"),
    ] {
        let mut rig = with_due_partitions(3);
        assert!((0..1000).any(|_| {
            rig.broker.tick(&rig.clock);
            !rig.broker.store().is_cleaning()
        }));
        rig.set_config("a", setting);
        rig.later(BACKOFF);
        assert_eq!(rig.stat("cleaner_runs_total"), 1);
    }
}

#[test]
fn a_batch_that_was_read_in_part_is_not_served_after_compaction_or_deletion() {
    let mut rig = rig(&[("record.version", "3"), ("segment.bytes", "2000")]);
    let load = |rig: &mut Rig, letter: &str| {
        rig.create("a", 1, &[]);
        for _ in 0..10 {
            rig.append("a", Some("k"), &letter.repeat(100)).unwrap();
        }
        rig.turn();
    };
    let second = |rig: &mut Rig| {
        values(&rig.reply(&Request::Read {
            target: target_of("a"),
            from: OffsetSpec::Offset(1),
            max_records: 1,
            wait: Duration::ZERO,
            crc: CrcMode::Check,
        }))
    };
    let is_cached = |rig: &Rig| {
        let cache = rig.broker.record_cache();
        cache.trim(usize::MAX, Duration::ZERO);
        cache.deadline().is_some()
    };
    load(&mut rig, "x");
    assert_eq!(second(&mut rig), ["x".repeat(100)]);
    assert!(is_cached(&rig));
    rig.reply(&Request::Delete(b"a"));
    rig.settle();
    assert!(!is_cached(&rig));
    load(&mut rig, "y");
    assert_eq!(second(&mut rig), ["y".repeat(100)]);
    assert!(is_cached(&rig));
    for _ in 0..40 {
        rig.put_keyed("a", "k", Some("z"));
    }
    rig.later(BACKOFF);
    assert_eq!(second(&mut rig), ["z"]);
}
