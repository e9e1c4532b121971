//! Members that assign partitions among themselves, as Kafka's clients do.

use super::*;
use crate::api::{GroupFault, MemberAnswer, Membership};

/// What a client says that joins a group for the first time.
pub(crate) fn join(group: &str) -> crate::api::Join<'_> {
    crate::api::Join {
        group,
        member: "",
        instance: None,
        client: "app",
        host: "10.0.0.1",
        session: Duration::from_secs(10),
        rebalance: Duration::from_secs(10),
        kind: "consumer",
        protocols: vec![("range", b"")],
        asks_for_id: false,
        knows_skip: true,
    }
}

#[test]
fn a_group_of_kafka_clients_is_shown_and_not_forgotten_while_they_are_there() {
    let mut rig = Rig::with_topic(FsyncPolicy::Always, "t", 1);
    let now = rig.clock.now();
    assert!(rig.broker.join_group(ALICE, &join("mail"), now).is_none());
    let groups = &rig.broker.groups();
    assert!(groups.group_ids(b"").eq([b"mail"]));
    assert_eq!(groups.group_summary(b"mail").members, 1);
    let error = rig.error(&Request::Forget(b"mail"));
    assert_contains(&error.message, "has 1 consumer;");
}

#[test]
fn a_member_whose_heartbeat_waited_for_the_disk_stays() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    let now = rig.now();
    assert!(rig.broker.join_group(ALICE, &join("mail"), now).is_none());
    let answers = rig.broker.as_coordinator().take_member_answers();
    let [(_, MemberAnswer::Joined(Ok(joined)))] = &answers[..] else {
        panic!("{answers:?}");
    };
    let membership = Membership {
        group: "mail",
        member: &joined.member,
        instance: None,
        generation: joined.generation,
    };
    // The flush of this turn takes a minute. What comes meanwhile is read in the next one.
    rig.pass(Duration::from_mins(1));
    assert_eq!(rig.broker.next_ready(now), None);
    rig.broker.tick(&rig.clock);
    let now = rig.now();
    assert_eq!(
        rig.broker.as_coordinator().heartbeat(&membership, now),
        Ok(())
    );
    rig.pass(Duration::from_mins(1));
    let now = rig.now();
    assert_eq!(rig.broker.next_ready(now), None);
    let gone = rig.broker.as_coordinator().heartbeat(&membership, now);
    assert_eq!(gone, Err(GroupFault::UnknownMember));
}

#[test]
fn a_client_that_only_has_an_id_does_not_keep_a_deleted_group() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    let (now, mut request) = (rig.now(), join("mail"));
    request.asks_for_id = true;
    rig.broker.join_group(ALICE, &request, now);
    assert_eq!(rig.broker.groups().group_count(), 1);
    delete_group(&mut rig, "mail").unwrap();
    assert_eq!(rig.broker.groups().group_count(), 0);
}

#[test]
fn a_static_member_is_found_by_its_instance_after_a_restart_until_it_leaves() {
    let mut rig = Rig::new(FsyncPolicy::Always);
    let (now, mut request) = (rig.now(), join("mail"));
    request.instance = Some("i");
    rig.broker.join_group(ALICE, &request, now);
    rig.flush();
    let results =
        rig.restarted()
            .broker
            .as_coordinator()
            .leave_group("mail", &[("", Some("i")); 2], now);
    assert_eq!(results, [Ok(()), Err(GroupFault::UnknownMember)]);
}
