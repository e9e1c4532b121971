//! An interrupted write of one record, which the source deletes before the mirror can repeat it.

use super::link::deliver;
use super::{Pair, TIMEOUT, feed, produce, run};

/// The source has three records in `big`, and each batch on the target has room for one of them.
fn pair_with_large_records() -> Pair {
    let pair = Pair::start();
    let create = "topics create big --config retention.ms=-1 --config segment.bytes=300";
    run(&pair.target, create);
    let line = |n| format!("record-{n}{}\n", " ".repeat(150));
    feed(&pair.source, "big", &(0..3).map(line).collect::<String>());
    pair
}

fn large_records(pair: &Pair) -> Vec<String> {
    let copy = run(&pair.target, "consume big");
    copy.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn a_delayed_record_and_its_replacement_of_equal_length_are_told_apart() {
    for is_delayed_first in [true, false] {
        let pair = Pair::start();
        pair.mirror("").output(0);
        produce(&pair.source, "t", 5..6);
        let (_, delayed) = pair.hold("value-");
        run(&pair.source, "topics trim t --before latest");
        produce(&pair.source, "t", 6..7);
        let (successor, request) = pair.hold("value-");
        if is_delayed_first {
            delayed.deliver(pair.target.address);
        }
        request.release();
        successor.fails_with("deleted offset 5");
        delayed.deliver(pair.target.address);
        pair.mirror("").output(0);
        let expected = if is_delayed_first {
            "value-5\nvalue-6\n"
        } else {
            "value-6\n"
        };
        assert_eq!(run(&pair.target, "consume t --from 5"), expected);
    }
}

#[test]
fn a_replacement_that_arrives_after_its_mirror_was_killed_is_recognized() {
    let pair = Pair::start();
    pair.mirror("").output(0);
    produce(&pair.source, "t", 5..6);
    let (_, delayed) = pair.hold("value-");
    run(&pair.source, "topics trim t --before latest");
    produce(&pair.source, "t", 6..7);
    let (_, replacement) = pair.hold("value-");
    replacement.deliver(pair.target.address);
    delayed.deliver(pair.target.address);
    produce(&pair.source, "t", 7..8);
    pair.mirror("").output(0);
    assert_eq!(
        run(&pair.target, "consume t --from 5"),
        "value-6\nvalue-7\n"
    );
}

#[test]
fn a_record_in_flight_behind_a_deleted_one_is_stored_once() {
    let pair = pair_with_large_records();
    let trap = pair.link.trap("record-1");
    let mirror = pair.mirror("--topic big");
    let request = trap.recv_timeout(TIMEOUT).unwrap();
    drop(mirror);
    let delayed = request.into_frames();
    run(&pair.source, "topics trim big --before 2");
    let trap = pair.link.trap("record-2");
    let successor = pair.mirror("--topic big");
    let request = trap.recv_timeout(TIMEOUT).unwrap();
    for frame in &delayed {
        deliver(frame, pair.target.address);
    }
    request.release();
    successor.fails_with("deleted offset 1");
    assert_eq!(large_records(&pair), ["record-0", "record-1", "record-2"]);
}

#[test]
fn a_replaced_mirror_does_not_take_its_successors_acknowledgement_for_its_own() {
    let pair = pair_with_large_records();
    let trap = pair.link.trap("record-1");
    let replaced = pair.mirror("--topic big");
    let request = trap.recv_timeout(TIMEOUT).unwrap();
    run(&pair.source, "topics trim big --before 2");
    pair.mirror("--topic big").fails_with("deleted offset 1");
    request.release();
    replaced.fails_with("taken over");
    assert_eq!(large_records(&pair), ["record-0", "record-2"]);
}

#[test]
fn a_replacement_that_the_target_has_deleted_is_reported_and_not_repeated() {
    let pair = Pair::start();
    pair.mirror("").output(0);
    produce(&pair.source, "t", 5..6);
    drop(pair.hold("value-"));
    run(&pair.source, "topics trim t --before latest");
    produce(&pair.source, "t", 6..7);
    let (_, replacement) = pair.hold("value-");
    replacement.deliver(pair.target.address);
    run(&pair.target, "topics trim t --before latest");
    pair.mirror("").fails_with("source offset 6 may be missing");
    assert_eq!(run(&pair.target, "consume t"), "");
}
