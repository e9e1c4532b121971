//! The expiry of many groups, which takes many turns.

use super::*;
use crate::api::quoted;

const GROUPS: usize = 600;
const RETENTION: Duration = Duration::from_hours(400 * 24);

fn send_commit(rig: &mut Rig, group: &str, offset: i64) {
    let request = commit_request(group, "t", offset);
    assert!(matches!(rig.handle(BOB, &request), Handled::Commit(Ok(_))));
}

/// A broker after the first slice of a pass in which all groups are due. `g` comes last.
fn expiring() -> Rig {
    let mut rig = rig_with(FsyncPolicy::Always, 3);
    for number in 0..GROUPS {
        send_commit(&mut rig, &format!("a{number}"), 1);
    }
    commit_at(&mut rig, "g", 1);
    rig.tick_after(RETENTION);
    rig
}

fn offsets(rig: &Rig) -> Vec<(String, i64)> {
    let all = rig.broker.groups().committed().from(Place::new(b"", "", 0));
    all.map(|(place, offset)| (quoted(place.group), offset))
        .collect()
}

#[test]
fn one_turn_expires_only_some_groups_and_the_next_turns_the_others() {
    let mut rig = expiring();
    assert!((GROUPS / 2..GROUPS).contains(&offsets(&rig).len()));
    rig.settle();
    assert_eq!(offsets(&rig.crashed()), []);
}

#[test]
fn a_group_that_gets_a_member_during_the_pass_keeps_its_offsets() {
    let mut rig = expiring();
    consume(&mut rig, ALICE);
    next_events(&mut rig, ALICE);
    rig.broker.stop(ALICE);
    rig.settle();
    assert_eq!(offsets(&rig.crashed()), [("g".to_owned(), 1)]);
}

#[test]
fn commits_during_the_pass_are_kept_even_if_it_reaches_them_before_their_flush() {
    for is_flushed in [true, false] {
        let mut rig = expiring();
        // A group that has just expired, one that is about to, and a new one.
        let groups = ["a0", "g", "new"];
        for group in groups {
            send_commit(&mut rig, group, 2);
        }
        if is_flushed {
            rig.turn();
        }
        for _ in 0..GROUPS {
            rig.broker.tick(&rig.clock);
        }
        rig.settle();
        let expected = groups.map(|group| (group.to_owned(), 2));
        assert_eq!(offsets(&rig), expected);
        assert_eq!(offsets(&rig.crashed()), expected);
    }
}

#[test]
fn a_consumer_that_has_left_stops_counting_against_the_limit_of_partitions() {
    let mut rig = rig_with(FsyncPolicy::Always, 1);
    consume(&mut rig, ALICE);
    next_events(&mut rig, ALICE);
    assert_eq!(ack(&mut rig, 0), Ok(CommitAnswer::Done));
    rig.broker.forget(ALICE, rig.now().mono);
    rig.later(Duration::from_mins(1));
    assert_eq!(
        rig.broker.groups_mut().make_room(b"other", "t", 5000),
        Ok(())
    );
}
