//! A consumer that joins again with the token of its lost connection.

use super::*;

fn join(rig: &mut Rig, connection: ConnectionId, user: &str, number: u64) {
    let user = user.into();
    let token = Some(crate::groups::Token { user, number });
    rig.broker.groups_mut().set_token(connection, token);
    consume(rig, connection);
}

/// `None` unless the connection is a member.
fn partitions(rig: &Rig, connection: ConnectionId) -> Option<Vec<u32>> {
    let member = rig.broker.groups().member(connection)?;
    Some(member.held.iter().map(|it| it.number).collect())
}

#[test]
fn a_replacement_gets_the_partitions_of_its_former_connection() {
    for count in 1..=5 {
        let mut rig = Rig::with_topic(FsyncPolicy::Never, "t", count);
        join(&mut rig, ALICE, "alice", 1);
        join(&mut rig, BOB, "alice", 2);
        let before = [ALICE, BOB].map(|it| partitions(&rig, it));
        join(&mut rig, CAROL, "alice", 1);
        assert_eq!([CAROL, BOB].map(|it| partitions(&rig, it)), before);
        assert_eq!(partitions(&rig, ALICE), None);
        rig.broker.forget(BOB, rig.now().mono);
        assert_eq!(partitions(&rig, CAROL), Some((0..count).collect()));
    }
}

#[test]
fn a_token_replaces_no_member_of_another_user() {
    let mut rig = Rig::with_topic(FsyncPolicy::Never, "t", 1);
    join(&mut rig, ALICE, "alice", 1);
    join(&mut rig, BOB, "bob", 1);
    assert_eq!(partitions(&rig, ALICE), Some(vec![0]));
}
