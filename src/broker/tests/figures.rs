//! What is counted and timed: by partition, by kind of request, for each turn.

use super::*;
use crate::api::{Asked, FetchPart, FetchSize, Traffic};

impl Rig {
    /// What went through each partition of a broker with one topic.
    fn traffic(&self) -> Vec<Traffic> {
        self.broker
            .store
            .partitions()
            .iter()
            .map(|p| p.traffic)
            .collect()
    }

    fn records_out(&self) -> Vec<u64> {
        self.traffic().iter().map(|t| t.records_out).collect()
    }
}

#[test]
fn every_way_in_and_out_is_counted_for_its_partition() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 2);
    for target in ["t/0", "t/1", "t/1", "t/1"] {
        rig.put(target, "value");
    }
    let records_in: Vec<u64> = rig.traffic().iter().map(|t| t.records_in).collect();
    assert_eq!(records_in, [1, 3]);
    assert!(rig.traffic()[1].bytes_in > rig.traffic()[0].bytes_in);

    rig.reply(&read("t/1", OffsetSpec::Offset(1), 0));
    assert_eq!(rig.records_out(), [0, 2], "READ");
    rig.reply(&fetch("t/1", 0, (1 << 20, 1), 0));
    assert_eq!(rig.records_out(), [0, 5], "FETCH");
    let all = Request::Tail(TailFrom::All(b"t", OffsetSpec::Earliest));
    rig.handle(ALICE, &all);
    while let Resumed::Event(_) = rig.resume(ALICE) {}
    assert_eq!(rig.records_out(), [1, 8], "TAIL");
    let part = |partition| FetchPart {
        topic: "t".into(),
        partition,
        offset: 0,
        max_bytes: 1 << 20,
    };
    let size = FetchSize {
        min_bytes: 1,
        max_bytes: 1 << 20,
        wait: Duration::ZERO,
    };
    let now = rig.now();
    let parts = vec![part(0), part(1)];
    let fetched = rig.broker.fetch_batches(BOB, parts, size, now);
    assert_eq!(fetched.map(|parts| parts.len()), Some(2));
    assert_eq!(rig.records_out(), [2, 11], "batches");

    for (name, count) in [
        (
            "records_in_total",
            (|t| t.records_in) as fn(&Traffic) -> u64,
        ),
        ("bytes_in_total", |t| t.bytes_in),
        ("records_out_total", |t| t.records_out),
        ("bytes_out_total", |t| t.bytes_out),
    ] {
        let sum: u64 = rig.traffic().iter().map(count).sum();
        assert_eq!(rig.stat(name), sum, "{name}");
    }
    let total = rig.stat("records_in_total");
    rig.reply(&Request::Delete(b"t"));
    assert_eq!(
        rig.stat("records_in_total"),
        total,
        "what is deleted counts"
    );
}

#[test]
fn the_time_of_a_turn_is_that_of_its_requests() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    let slow = Duration::from_secs(3);
    rig.broker.count_answers(Asked::LineRead, 2);
    rig.broker.count_answers(Asked::LineRead, 1);
    rig.broker.count_answers(Asked::KafkaAppend, 1);
    rig.broker.note_turn(slow);
    rig.broker.note_turn(slow);
    let times = rig.broker.times();
    assert_eq!((times.turns.count(), times.turns.sum()), (2, 2 * slow));
    for (asked, times) in Asked::ALL.into_iter().zip(times.requests) {
        let count = match asked {
            Asked::LineRead => 3,
            Asked::KafkaAppend => 1,
            _ => 0,
        };
        assert_eq!(times.count(), count, "{asked:?}");
        assert_eq!(times.sum(), slow * u32::try_from(count).unwrap());
    }
    assert_eq!(times.fsyncs.count(), 0);
    rig.put("t", "x");
    assert_eq!(rig.broker.times().fsyncs.count(), 1);
    assert_eq!(rig.stat("fsyncs_total"), 1);
}
