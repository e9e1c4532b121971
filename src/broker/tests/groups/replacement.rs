//! A consumer that joins again with the token of its lost connection.

use super::*;

fn join(rig: &mut Rig, connection: ConnectionId, token: u64) {
    rig.broker.groups.set_token(connection, Some(token));
    consume(rig, connection);
}

/// `None` unless the connection is a member.
fn partitions(rig: &Rig, connection: ConnectionId) -> Option<Vec<u32>> {
    let member = rig.broker.groups.member(connection)?;
    Some(member.held.iter().map(|it| it.number).collect())
}

#[test]
fn a_replacement_gets_the_partitions_of_its_former_connection() {
    for count in 1..=5 {
        let mut rig = Rig::new(FsyncPolicy::Never);
        rig.create("t", count, &[]);
        join(&mut rig, ALICE, 1);
        join(&mut rig, BOB, 2);
        let before = [ALICE, BOB].map(|it| partitions(&rig, it));
        join(&mut rig, CAROL, 1);
        assert_eq!([CAROL, BOB].map(|it| partitions(&rig, it)), before);
        assert_eq!(partitions(&rig, ALICE), None);
        rig.broker.forget(BOB);
        assert_eq!(partitions(&rig, CAROL), Some((0..count).collect()));
    }
}
