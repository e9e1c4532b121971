//! A consumer joins while another is far ahead of its ACKs.

use super::*;

const AHEAD: Consume<'_> = Consume {
    max_inflight: 10_000,
    ..CONSUME
};

fn joined(alice: Consume<'_>) -> Rig {
    joined_by(alice, AHEAD)
}

/// ALICE was sent 800 records of each of two partitions, and BOB has joined.
fn joined_by(alice: Consume<'_>, bob: Consume<'_>) -> Rig {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "t", 2);
    for _ in 0..800 {
        rig.put("t/0", "x");
        rig.put("t/1", "x");
    }
    rig.handle(ALICE, &Request::Consume(alice));
    assert!(given(&mut rig, ALICE).len() >= 1000);
    rig.handle(BOB, &Request::Consume(bob));
    rig
}

#[test]
fn a_join_repeats_no_record_whose_ack_was_in_transit() {
    let mut rig = joined(AHEAD);
    assert!(next_events(&mut rig, BOB).is_empty());
    rig.put("t/0", "x");
    assert!(next_events(&mut rig, ALICE).is_empty());
    for (partition, offset) in [(0, 99), (1, 789)] {
        let answer = commit(&mut rig, &Request::Ack { partition, offset });
        assert_eq!(answer, Ok(CommitAnswer::Done));
    }
    assert_eq!(given(&mut rig, BOB), (790..800).collect::<Vec<_>>());
}

#[test]
fn a_hung_consumer_delays_a_join_by_five_seconds() {
    let mut rig = joined(AHEAD);
    rig.pass(Duration::from_secs(4));
    assert!(next_events(&mut rig, BOB).is_empty());
    rig.pass(Duration::from_secs(1));
    assert_eq!(given(&mut rig, BOB), (0..800).collect::<Vec<_>>());
}

#[test]
fn a_drain_ends_when_either_consumer_leaves() {
    let mut rig = joined(AHEAD);
    rig.broker.forget(ALICE, rig.now().mono);
    assert_eq!(given(&mut rig, BOB).len(), 1600);

    let mut rig = joined(AHEAD);
    rig.put("t/0", "x");
    assert!(next_events(&mut rig, ALICE).is_empty());
    rig.broker.forget(BOB, rig.now().mono);
    assert_eq!(given(&mut rig, ALICE), [800]);
}

#[test]
fn a_join_does_not_wait_if_either_has_the_default_or_largest_window_or_ack_wait() {
    let ack_wait = Some(Duration::from_secs(1));
    let unlimited = Consume {
        max_inflight: crate::api::INFLIGHT_MAX,
        ..AHEAD
    };
    for other in [CONSUME, unlimited, Consume { ack_wait, ..AHEAD }] {
        for (alice, bob) in [(other, AHEAD), (AHEAD, other)] {
            let mut rig = joined_by(alice, bob);
            assert_eq!(given(&mut rig, BOB), (0..800).collect::<Vec<_>>());
        }
    }
}
