//! Topics with many partitions, which are made over several turns.

use super::*;
use crate::store::SLICE_PARTITIONS;

const MANY: u32 = 3 * SLICE_PARTITIONS + 1;

/// Asks for a topic with many partitions; the connection waits.
fn begin(rig: &mut Rig) {
    rig.park(BOB, &create("many", Some(MANY), &[]));
}

/// Turns until BOB has an answer; how many, and the answer.
fn end(rig: &mut Rig) -> (u32, Response) {
    for turns in 1..100 {
        rig.turn_and_tick();
        if rig.ready().contains(&BOB.0)
            && let Resumed::Reply(response) = rig.resume(BOB)
        {
            return (turns, response);
        }
    }
    panic!("no answer comes");
}

fn partitions(rig: &mut Rig, topic: &str) -> usize {
    rig.offsets(topic).len()
}

#[test]
fn others_are_served_while_a_topic_with_many_partitions_has_creation_ended() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 1);
    begin(&mut rig);
    rig.put("a", "x");
    assert_eq!(rig.topic_names(), ["a"], "nobody sees a part of it");
    let (turns, response) = end(&mut rig);
    assert!(matches!(response, Response::Done), "{response:?}");
    assert_eq!(turns, MANY.div_ceil(SLICE_PARTITIONS));
    let mut after = rig.crashed();
    assert_eq!(partitions(&mut after, "many"), MANY as usize);

    let more = Request::Partitions(b"many", 2 * MANY);
    rig.park(BOB, &more);
    assert_eq!(partitions(&mut rig, "many"), MANY as usize);
    assert!(matches!(end(&mut rig).1, Response::Done));
    assert_eq!(partitions(&mut rig.crashed(), "many"), 2 * MANY as usize);
}

#[test]
fn who_names_a_topic_that_is_being_made_finds_it_whole() {
    let asks: [fn(&mut Rig); 4] = [
        |rig| {
            rig.put("many/3", "x");
        },
        |rig| {
            rig.expect_error(&create("many", Some(1), &[]), ErrorCode::TopicExists);
        },
        |rig| {
            rig.set_config("many", ("retention.ms", "5"));
        },
        |rig| {
            rig.broker.close(&rig.clock).expect("an orderly stop");
            *rig = Rig::start(rig.mem.kill(), rig.settings.clone()).expect("a start");
        },
    ];
    for ask in asks {
        let mut rig = Rig::new(FsyncPolicy::Always);
        begin(&mut rig);
        ask(&mut rig);
        assert_eq!(partitions(&mut rig, "many"), MANY as usize);
    }
}

#[test]
fn a_topic_that_cannot_be_made_leaves_nothing_and_its_name_is_free() {
    for at in (0..).step_by(7) {
        let mut rig = Rig::with_topic(FsyncPolicy::Always, "a", 1);
        rig.fail_at(at, FaultKind::Io);
        let outcome = rig.handle(BOB, &create("many", Some(MANY), &[]));
        let response = match outcome {
            Handled::Parked => end(&mut rig).1,
            Handled::Reply(response) => response,
            other => panic!("{other:?}"),
        };
        let is_struck = rig.disarm() > 0;
        if matches!(response, Response::Error(_)) {
            assert_eq!(rig.topic_names(), ["a"], "fault at {at}");
            rig.create("many", MANY, &[]);
        }
        assert_eq!(partitions(&mut rig.crashed(), "many"), MANY as usize);
        if !is_struck {
            break;
        }
    }
}
