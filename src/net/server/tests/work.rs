//! The work budget of a turn.

use super::*;
use crate::protocol::wire::client::decode_response;
use crate::protocol::wire::messages::produce_fetch::ProduceResponse;

#[test]
fn a_burst_of_segment_rolls_takes_many_turns() {
    let mut rig = Rig::new();
    rig.lines("CREATE t segment.bytes=1024\n");
    let producer = rig.connect(format!("PUT t {}\n", "x".repeat(900)).repeat(50));
    rig.turn();
    assert!((1..5).contains(&producer.text().lines().count()));
    rig.settle();
    assert!(producer.text().ends_with("OK 0 49\n"));
}

#[test]
fn a_small_request_does_not_queue_after_a_burst_of_large_ones() {
    let mut rig = Rig::new();
    rig.lines(format!("PUT t {}\n", "x".repeat(1000)).repeat(200));
    let readers: Vec<_> = (0..100)
        .map(|_| rig.connect("READ t 0 max=200\n"))
        .collect();
    let producer = rig.connect("PUT t x\n");
    rig.turn();
    assert_eq!(producer.text(), "OK 0 200\n");
    let served = || {
        readers
            .iter()
            .filter(|reader| reader.stream.borrow().writes > 0)
            .count()
    };
    assert!(served() < 30, "{}", served());
    rig.settle();
    assert_eq!(served(), 100);
}

#[test]
fn a_long_produce_continues_in_later_turns_and_stores_each_batch_once() {
    let mut rig = Rig::new();
    rig.lines("CREATE t partitions=8 record.version=3\n");
    rig.server.set_budgets(1 << 20, 1);
    let producer = rig.connect(produce(9, 10));
    rig.turn();
    assert_eq!(producer.text(), "");
    rig.settle();
    let frame = producer.frame();
    let response: ProduceResponse<'_> = decode_response(&frame, call(7)).unwrap();
    let partitions = response.responses[0].partition_responses.iter();
    let results: Vec<_> = partitions
        .map(|partition| (partition.index, partition.base_offset))
        .collect();
    assert_eq!(
        results,
        (0..8)
            .map(|index| (index, 0))
            .chain([(8, -1)])
            .collect::<Vec<_>>()
    );
    assert_eq!(rig.lines("PUT t/0 x\nPUT t/7 x\n"), "OK 0 1\nOK 7 1\n");
}
