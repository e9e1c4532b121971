//! Routing, runs and verdicts.

use super::*;
use crate::api::Batch;
use crate::util::murmur2;

fn batch(payloads: &[(Option<&str>, &str)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (key, value) in payloads {
        for field in [*key, Some(*value)] {
            let len = field.map_or(-1, |field| i32::try_from(field.len()).unwrap());
            bytes.extend(len.to_be_bytes());
            bytes.extend(field.unwrap_or_default().as_bytes());
        }
    }
    bytes
}

fn append_batch(
    rig: &mut Rig,
    target: &str,
    payloads: &[(Option<&str>, &str)],
) -> Result<Run, RequestError> {
    let bytes = batch(payloads);
    let batch = Batch::parse(u32::try_from(payloads.len()).unwrap(), &bytes).unwrap();
    rig.append_payload(target, &Payload::Batch(batch))
}

fn stored_below(good_below: i64) -> Verdict {
    let error = None;
    Verdict { good_below, error }
}

#[test]
fn offsets_count_up_per_partition_and_a_turn_decides_them_together() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 2);
    let runs = [
        rig.append("a/0", None, "x").unwrap(),
        rig.append("a/1", None, "y").unwrap(),
        rig.append("a/0", None, "z").unwrap(),
        append_batch(&mut rig, "a/0", &[(Some("k"), "1"), (None, "2")]).unwrap(),
    ];
    let places: Vec<_> = runs
        .iter()
        .map(|run| (run.partition, run.first_offset, run.count, run.is_batch))
        .collect();
    assert_eq!(
        places,
        [
            (0, 0, 1, false),
            (1, 0, 1, false),
            (0, 1, 1, false),
            (0, 2, 2, true)
        ]
    );
    assert!(runs[0].key == runs[2].key && runs[0].key != runs[1].key);
    let syncs = rig.stat("fsyncs_total");
    rig.flush();
    assert_eq!(*rig.broker.verdict(&runs[0]), stored_below(4));
    assert_eq!(*rig.broker.verdict(&runs[1]), stored_below(1));
    rig.broker.end_turn();
    assert_eq!(
        rig.stat("fsyncs_total") - syncs,
        2,
        "one for each partition"
    );
    assert_eq!(rig.stat("records_in_total"), 5);
    assert_eq!(rig.values("a/0"), ["x", "z", "1", "2"]);
}

#[test]
fn a_key_chooses_by_murmur2_and_no_key_sticks() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", 10);
    let run = rig.append("a", Some("21"), "x").unwrap();
    assert_eq!(run.partition, murmur2::partition_of(b"21", 10));
    assert_eq!(
        rig.append("a", Some("21"), "y").unwrap().partition,
        run.partition
    );
    let empty = rig.append("a", Some(""), "y").unwrap().partition;
    assert_eq!(
        empty,
        murmur2::partition_of(b"", 10),
        "an empty key is a key"
    );
    let first = rig.append("a", None, "x").unwrap().partition;
    assert_eq!(rig.append("a", None, "x").unwrap().partition, first);
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..30 {
        for _ in 0..500 {
            seen.insert(rig.append("a", None, "x").unwrap().partition);
        }
        rig.turn();
    }
    assert_eq!(seen.len(), 10, "and moves on");
}

#[test]
fn a_batch_goes_where_all_its_keys_belong_and_is_refused_where_that_is_no_one_place() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "one", 1);
    rig.create("two", 2, &[]);
    assert!(append_batch(&mut rig, "one", &[(Some("k"), "v")]).is_ok());
    assert!(append_batch(&mut rig, "two", &[(None, "v"), (None, "w")]).is_ok());
    assert!(append_batch(&mut rig, "two/1", &[(Some("k"), "v")]).is_ok());
    let of = |number: u32| {
        let mut keys = (0..100).map(|n| format!("k{n}"));
        keys.find(|key| murmur2::partition_of(key.as_bytes(), 2) == number)
            .unwrap()
    };
    let (zero, one) = (of(0), of(1));
    for (key, number) in [(&zero, 0), (&one, 1)] {
        let batch = [(Some(key.as_str()), "v"), (None, "v"), (Some(key), "w")];
        let run = append_batch(&mut rig, "two", &batch).unwrap();
        assert_eq!(run.partition, number);
    }
    let mixed = [(Some(zero.as_str()), "v"), (Some(&one), "v")];
    let error = append_batch(&mut rig, "two", &mixed).unwrap_err();
    assert_error(&error, ErrorCode::AmbiguousPartition, "two/0 and two/1");
}

#[test]
fn a_batch_is_all_or_nothing() {
    let mut rig = Rig::with_configs(FsyncPolicy::Always, "a", &[("max.message.bytes", "10")]);
    rig.append("a", None, "before").unwrap();
    let error = append_batch(&mut rig, "a", &[(None, "ok"), (None, "elevenbytes")]).unwrap_err();
    assert_eq!(error.code, ErrorCode::MessageTooLarge);
    let run = append_batch(&mut rig, "a", &[(None, "p"), (None, "q")]).unwrap();
    assert_eq!(run.first_offset, 1);
    rig.turn();
    assert_eq!(rig.values("a"), ["before", "p", "q"]);
}

#[test]
fn limits_of_size_hold_at_n_and_break_at_n_plus_1() {
    let mut rig = Rig::with(Settings {
        max_batch_bytes: 20,
        ..settings(FsyncPolicy::Never)
    });
    rig.create("a", 1, &[("max.message.bytes", "5")]);
    assert!(rig.append("a", Some("k"), "four").is_ok());
    let error = rig.append("a", Some("k"), "fives").unwrap_err();
    assert_eq!(error.code, ErrorCode::MessageTooLarge);
    assert_contains_all(&error.message, &["6 bytes", "max.message.bytes of a is 5"]);
    assert!(
        append_batch(&mut rig, "a", &[(None, "1"), (None, "123")]).is_ok(),
        "20 bytes"
    );
    let error = append_batch(&mut rig, "a", &[(None, "12"), (None, "123")]).unwrap_err();
    assert_error(
        &error,
        ErrorCode::MessageTooLarge,
        "21 bytes; --max-batch-bytes is 20",
    );
    assert_eq!(rig.stat("errors_total"), 2);
}

#[test]
fn timestamps_are_the_brokers_where_none_came_and_the_future_is_refused() {
    let mut rig = Rig::new(FsyncPolicy::Never);
    rig.create("a", 1, &[("message.timestamp.after.max.ms", "50")]);
    rig.create("own", 1, &[("message.timestamp.type", "LogAppendTime")]);
    let now = rig.now();
    let mut send = |target: &str, timestamp| {
        let payload = record(timestamp, Some(b"v"));
        rig.append_payload(target, &payload)
    };
    send("a", None).unwrap();
    send("a", Some(-7)).unwrap();
    send("a", Some(now.wall_ms + 50)).unwrap();
    let error = send("a", Some(now.wall_ms + 51)).unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidTimestamp);
    assert!(
        error.message.contains(&(now.wall_ms + 51).to_string()),
        "{error}"
    );
    send("own", Some(i64::MAX)).unwrap();
    rig.turn();
    let mut stamps = |topic| -> Vec<_> {
        let records = rig.read_records(topic, OffsetSpec::Earliest);
        records.iter().map(|r| r.record.timestamp).collect()
    };
    assert_eq!(stamps("a"), [now.wall_ms, -7, now.wall_ms + 50]);
    assert_eq!(stamps("own"), [now.wall_ms]);
}

#[test]
fn what_a_layout_cannot_hold_is_an_invalid_record() {
    let mut rig = Rig::with_configs(FsyncPolicy::Never, "old", &[("record.version", "1")]);
    assert!(rig.append("old", None, &"x".repeat(32_767)).is_ok());
    let error = rig.append("old", None, &"x".repeat(32_768)).unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidRecord);
    let headers = [0, 1, 0, 0, 0, 1, b'h', 255, 255, 255, 255];
    let payload = Payload::Record {
        timestamp: None,
        key: None,
        value: None,
        headers: &headers,
    };
    let error = rig.append_payload("old", &payload).unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidRecord);
}

#[test]
fn an_unknown_partition_is_refused_with_the_range() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "a", 2);
    let error = rig.append("a/2", None, "x").unwrap_err();
    assert_error(&error, ErrorCode::UnknownPartition, "0 to 1");
}

#[test]
fn a_full_disk_refuses_and_appends_come_back_by_themselves() {
    let mut rig = Rig::with_record(FsyncPolicy::Always, "first");
    rig.leave_free(0);
    let big = "x".repeat(5_000);
    let run = rig.append("a", None, &big).unwrap();
    rig.flush();
    let verdict = rig.broker.verdict(&run).clone();
    assert_eq!(verdict.good_below, 1);
    let error = verdict.error.unwrap();
    assert_error(&error, ErrorCode::DiskFull, "00000000000000000000.log");
    rig.broker.end_turn();
    assert_eq!(rig.values("a"), ["first"], "reading continues");
    rig.mem.set_capacity(None);
    assert_eq!(rig.put("a", "second"), (0, 1));
    assert_eq!(rig.stat("read_only_partitions"), 0);
}

#[test]
fn without_room_for_text_files_nothing_is_taken_until_there_is() {
    let mut rig = Rig::with_record(FsyncPolicy::Always, "x");
    rig.broker.close(&rig.clock).unwrap();
    let mem = rig.mem.kill();
    mem.remove_file(Path::new("/data/spare")).unwrap();
    mem.set_capacity(Some(mem.used_bytes() + 40_000));
    let mut rig = Rig::start(mem, settings(FsyncPolicy::Always)).expect("it serves readers");
    assert_eq!(rig.values("a"), ["x"]);
    assert_eq!(rig.refusal("a", "small"), ErrorCode::DiskFull);
    rig.turn();
    rig.mem.set_capacity(None);
    assert_eq!(rig.put("a", "y"), (0, 1));
}

#[test]
fn after_a_write_failure_the_rest_of_the_turn_is_refused_with_the_same_error() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 2);
    rig.put("a/0", "kept");
    let before = rig.append("a/0", None, "buffered").unwrap();
    rig.fail_always(FaultKind::NoSpace);
    // Any read of the partition writes its buffer first.
    rig.reply(&read("a/0", OffsetSpec::Earliest, 0));
    rig.fs.disarm();
    let error = rig.append("a/0", None, "later").unwrap_err();
    assert_eq!(error.code, ErrorCode::DiskFull);
    let other = rig.append("a/1", None, "elsewhere").unwrap();
    rig.flush();
    let verdict = rig.broker.verdict(&before).clone();
    assert_eq!(
        verdict,
        Verdict {
            good_below: 1,
            error: Some(error)
        }
    );
    assert_eq!(*rig.broker.verdict(&other), stored_below(1));
    rig.broker.end_turn();
    assert_eq!(rig.put("a/0", "next turn"), (0, 1));
    assert_eq!(rig.values("a/0"), ["kept", "next turn"]);
}

#[test]
fn an_append_given_as_another_request_is_refused_not_lost() {
    let mut rig = Rig::new(FsyncPolicy::Never);
    let payload = record(None, None);
    let error = rig.error(&Request::Append(target_of("a"), payload));
    assert_eq!(error.code, ErrorCode::BadArgument);
    assert_eq!(rig.topic_names(), [] as [&str; 0]);
}

#[test]
fn converted_batches_keep_each_log_append_time() {
    use crate::format::batch;
    let mut rig = Rig::new(FsyncPolicy::Always);
    rig.create("a", 1, &[("message.timestamp.type", "LogAppendTime")]);
    let first = rig.now().wall_ms;
    rig.put_each("a", &["x", "y"]);
    rig.pass(Duration::from_millis(5));
    rig.put("a", "z");
    let limits = crate::storage::BatchLimits {
        max_bytes: 1000,
        made_bytes: 1000,
        has_to: true,
    };
    let log = rig.log("a");
    let pieces = log.read_uncommitted_batches(0, limits).unwrap().pieces;
    let [crate::api::Piece::Bytes(bytes)] = pieces.as_slice() else {
        panic!("converted batches are in memory");
    };
    let mut rest = bytes.as_slice();
    for expected in [(2, first), (1, first + 5)] {
        let (head, _) = batch::check(rest).unwrap();
        assert!(head.attributes.is_append_time());
        assert_eq!((head.count, head.max_timestamp), expected);
        rest = &rest[head.length as usize..];
    }
}
