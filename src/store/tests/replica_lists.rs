//! The limit that the lists of throttled replicas of all topics share.

use super::*;
use crate::api::limits::REPLICA_LIST_BYTES;

const LEADER: &str = "leader.replication.throttled.replicas";
const FOLLOWER: &str = "follower.replication.throttled.replicas";
const LIST_BYTES: usize = 16 * 1024;

/// A valid list of this length.
fn list(bytes: usize) -> String {
    format!("0:{}", "1".repeat(bytes - 2))
}

/// A broker with room for one more list of [`LIST_BYTES`], which topic `t0` lacks.
fn nearly_full() -> Rig {
    let mut rig = Rig::new(FsyncPolicy::Never);
    let list = list(LIST_BYTES);
    rig.create("t0", 1, &[(LEADER, &list)]);
    for number in 1..REPLICA_LIST_BYTES.max / LIST_BYTES / 2 {
        rig.create(
            &format!("t{number}"),
            1,
            &[(LEADER, &list), (FOLLOWER, &list)],
        );
    }
    rig
}

fn alters(rig: &mut Rig, topic: &str, configs: &[(&str, &str)]) -> bool {
    let checked = rig.broker.store().check_alter(topic.as_bytes(), configs);
    let is_done = matches!(rig.alter(topic, configs), Response::Done);
    assert_eq!(checked.is_ok(), is_done, "validation gives the same result");
    is_done
}

#[test]
fn lists_are_accepted_up_to_the_total_limit_and_removed_ones_make_room() {
    let mut rig = nearly_full();
    assert!(!alters(
        &mut rig,
        "t0",
        &[(FOLLOWER, &list(LIST_BYTES + 1))]
    ));
    assert!(alters(&mut rig, "t0", &[(FOLLOWER, &list(LIST_BYTES))]));
    let error = rig.error(&create("new", Some(1), &[(LEADER, "*")]));
    assert_error(
        &error,
        ErrorCode::InvalidConfig,
        "16 MiB for lists of throttled",
    );
    rig.create("new", 1, &[]);
    assert!(alters(&mut rig, "t1", &[(LEADER, "default")]));
    assert!(alters(&mut rig, "new", &[(LEADER, &list(LIST_BYTES))]));
    assert!(!alters(&mut rig, "new", &[(FOLLOWER, "*")]));
    rig.reply(&Request::Delete(b"t2"));
    assert!(alters(&mut rig, "new", &[(FOLLOWER, "*")]));
}

#[test]
fn the_lists_of_a_topic_count_while_it_is_being_created() {
    let mut rig = nearly_full();
    let list = list(LIST_BYTES);
    rig.park(BOB, &create("wide", Some(100), &[(LEADER, &list)]));
    assert!(!alters(&mut rig, "t0", &[(FOLLOWER, "*")]));
}

#[test]
fn a_directory_above_the_limit_opens_and_accepts_changes_that_lengthen_no_list() {
    let mut rig = nearly_full();
    rig.create("old", 1, &[]);
    let text = format!("partitions=1\n{LEADER}={}\n", list(LIST_BYTES + 100));
    let files = rig.broker.store().data_dir().checkpoints();
    files
        .replace_text(Path::new("/data/topics/old"), &text)
        .unwrap();
    let mut rig = rig.restarted();
    assert_eq!(rig.put("old", "x"), (0, 0));
    assert!(!alters(&mut rig, "old", &[(FOLLOWER, "*")]));
    assert!(alters(&mut rig, "old", &[("retention.ms", "1000")]));
    assert!(alters(&mut rig, "old", &[(LEADER, &list(LIST_BYTES + 50))]));
}
