//! A live group changes between the classic and the consumer protocol.

use super::*;
use crate::api::{Join, Joined};

const TOPIC: &[u8] = b"\0\0\0\x01\0\x01t";
const NO_USER_DATA: &[u8] = &[0xff; 4];

fn partitions(numbers: &[u8]) -> Vec<u8> {
    let count = [u8::try_from(numbers.len()).unwrap()];
    let numbers = count.iter().chain(numbers).flat_map(|&it| [0, 0, 0, it]);
    TOPIC.iter().copied().chain(numbers).collect()
}

fn assignment(numbers: &[u8]) -> Vec<u8> {
    [&[0, 0][..], &partitions(numbers), NO_USER_DATA].concat()
}

fn subscription(owned: &[u8]) -> Vec<u8> {
    [&[0, 1][..], TOPIC, NO_USER_DATA, &partitions(owned)].concat()
}

fn classic_join(rig: &mut Rig, member: &str, instance: Option<&str>, owned: &[u8]) -> Joined {
    let metadata = subscription(owned);
    let request = Join {
        member,
        instance,
        protocols: vec![("range", &metadata)],
        ..join("g")
    };
    let at_once = rig.broker.join_group(ALICE, &request, rig.now());
    match (
        at_once,
        rig.broker.as_coordinator().take_member_answers().pop(),
    ) {
        (Some(Ok(joined)), _) | (_, Some((_, MemberAnswer::Joined(Ok(joined))))) => joined,
        other => panic!("{other:?}"),
    }
}

/// `own` is what the member assigns to itself if it is the leader.
fn sync(rig: &mut Rig, joined: &Joined, own: &[u8]) -> Vec<u8> {
    let sender = membership(&joined.member, joined.generation);
    let assignments = [(&*joined.member, own)];
    let now = rig.now();
    let at_once = rig.broker.as_coordinator().sync_group(
        ALICE,
        &sender,
        crate::groups::SyncProtocol::default(),
        &assignments,
        now,
    );
    let parked = rig.broker.as_coordinator().take_member_answers().pop();
    rig.turn();
    match (at_once, parked) {
        (Some(Ok(bytes)), _) | (_, Some((_, MemberAnswer::Synced(Ok(bytes))))) => bytes.to_vec(),
        other => panic!("{other:?}"),
    }
}

fn heartbeat(rig: &mut Rig, joined: &Joined) -> Result<(), GroupFault> {
    let sender = membership(&joined.member, joined.generation);
    let now = rig.now();
    rig.broker.as_coordinator().heartbeat(&sender, now)
}

fn may_commit(rig: &mut Rig, joined: &Joined) -> bool {
    let sender = membership(&joined.member, joined.generation);
    let now = rig.now();
    rig.broker
        .as_coordinator()
        .check_commit(&sender, now)
        .is_ok()
}

fn kind(rig: &Rig) -> GroupKind {
    rig.broker.groups().group_summary(b"g").kind
}

/// A classic group whose only member has this assignment.
fn classic_group(instance: Option<&str>, assignment: &[u8]) -> (Rig, Joined) {
    let mut rig = with_topic();
    let joined = classic_join(&mut rig, "", instance, &[]);
    sync(&mut rig, &joined, assignment);
    (rig, joined)
}

#[test]
fn a_cooperative_member_keeps_its_id_and_commits_through_both_changes() {
    let (mut rig, old) = classic_group(None, &assignment(&[0, 1]));
    assert_eq!(send(&mut rig, first("new")), Ok((2, Some(vec![]))));
    let rig = &mut rig.crashed();
    assert_eq!(kind(rig), GroupKind::Consumer);
    assert_eq!(heartbeat(rig, &old), Err(GroupFault::Rebalancing));
    let old = classic_join(rig, &old.member, None, &[0, 1]);
    assert_eq!(sync(rig, &old, b""), assignment(&[0]));
    assert_eq!(send(rig, plain("new", 2)), Ok((3, Some(vec![]))));
    assert!(may_commit(rig, &old));
    let old = classic_join(rig, &old.member, None, &[0]);
    assert_eq!(sync(rig, &old, b""), assignment(&[0]));
    assert_eq!(heartbeat(rig, &old), Ok(()));
    assert_eq!(send(rig, plain("new", 3)), Ok((3, Some(vec![1]))));

    send(rig, plain("new", Heartbeat::LEAVE)).unwrap();
    let rig = &mut rig.crashed();
    assert_eq!(kind(rig), GroupKind::Classic);
    assert_eq!(heartbeat(rig, &old), Err(GroupFault::Rebalancing));
    assert!(may_commit(rig, &old));
    assert_eq!(
        classic_join(rig, &old.member, None, &[0]).leader,
        old.member
    );
    assert_eq!(
        send(rig, plain("new", 3)),
        Err(HeartbeatFault::UnknownMember)
    );
}

#[test]
fn a_static_member_inherits_its_partitions_across_protocols() {
    let (mut rig, _) = classic_group(Some("pod"), &assignment(&[0, 1]));
    let successor = Heartbeat {
        instance: Some("pod"),
        ..first("new")
    };
    assert_eq!(send(&mut rig, successor), Ok((1, Some(vec![0, 1]))));
    let old = classic_join(&mut rig, "", Some("pod"), &[]);
    assert_eq!(sync(&mut rig, &old, b""), assignment(&[0, 1]));
    assert_eq!(heartbeat(&mut rig, &old), Err(GroupFault::Rebalancing));
    assert_eq!(kind(&rig), GroupKind::Classic);
}

#[test]
fn an_assignment_with_user_data_prevents_the_change() {
    let custom = [&[0, 0][..], &partitions(&[0, 1]), b"\0\0\0\x01x"].concat();
    let (mut rig, old) = classic_group(None, &custom);
    assert_eq!(send(&mut rig, first("new")), Err(HeartbeatFault::OtherKind));
    assert_eq!(heartbeat(&mut rig, &old), Ok(()));
}

#[test]
fn a_classic_member_that_does_not_rejoin_is_removed_despite_its_heartbeats() {
    let (mut rig, old) = classic_group(None, &assignment(&[0, 1]));
    send(&mut rig, first("new")).unwrap();
    for _ in 0..2 {
        assert_eq!(heartbeat(&mut rig, &old), Err(GroupFault::Rebalancing));
        wait(&mut rig, 6);
    }
    assert_eq!(send(&mut rig, plain("new", 2)), Ok((3, Some(vec![0, 1]))));
}

#[test]
fn a_group_returns_to_classic_only_when_no_member_would_lose_its_generation() {
    let (mut rig, slow) = classic_group(None, &assignment(&[0, 1]));
    let rig = &mut rig;
    send(rig, first("new")).unwrap();
    let quick = classic_join(rig, "", None, &[]);
    send(rig, plain("new", Heartbeat::LEAVE)).unwrap();
    assert!(may_commit(rig, &slow) && may_commit(rig, &quick));
    classic_join(rig, &slow.member, None, &[]);
    let quick = classic_join(rig, &quick.member, None, &[]);
    assert_eq!(heartbeat(rig, &quick), Err(GroupFault::Rebalancing));
    assert_eq!(kind(rig), GroupKind::Classic);
}

#[test]
fn a_classic_member_is_not_assigned_a_topic_that_it_may_not_describe() {
    let rig = &mut with_topic();
    send(rig, first("new")).unwrap();
    let metadata = subscription(&[]);
    let request = Join {
        protocols: vec![("range", &metadata)],
        ..join("g")
    };
    let hidden = BTreeSet::from(["t".into()]);
    let mut coordinator = rig.broker.as_coordinator();
    let joined = coordinator.join_group(ALICE, &request, &hidden, Some(1), None, rig.clock.now());
    assert!(matches!(joined, Some(Ok(_))));
    assert_eq!(send(rig, plain("new", 2)), Ok((3, None)));
}

#[test]
fn a_member_that_disconnects_while_joining_stays_only_if_it_owns_partitions() {
    for (owned, members) in [(&[0][..], 2), (&[], 1)] {
        let (mut rig, old) = classic_group(None, &assignment(&[0, 1]));
        let now = rig.now();
        rig.broker.join_group(BOB, &join("g"), now);
        classic_join(&mut rig, &old.member, None, &[0, 1]);
        let metadata = subscription(owned);
        let rejoin = Join {
            member: &old.member,
            protocols: vec![("range", &metadata)],
            ..join("g")
        };
        assert!(rig.broker.join_group(ALICE, &rejoin, now).is_none());
        rig.broker.groups_mut().end_group_wait(ALICE, now.mono);
        assert_eq!(rig.broker.groups().group_summary(b"g").members, members);
    }
}
