//! Segments that retention deleted are told from those that vanished.

use super::retention::{rig, second};
use super::*;

/// Four segments, of which the next retention pass deletes two.
fn expiring() -> Rig {
    let mut rig = rig(&[("segment.bytes", "14"), ("retention.bytes", "2000")]);
    rig.put_many("t", 4, &"x".repeat(1000));
    rig.restarted()
}

fn remove(rig: &Rig, name: &str) {
    rig.mem
        .remove_file(&Path::new("/data/t-0").join(name))
        .unwrap();
}

#[test]
fn a_lost_first_segment_is_damage_at_every_start() {
    let mut rig = expiring();
    rig.later(second() * 2);
    assert_eq!(rig.segments("t"), [2, 3]);
    assert_eq!(rig.crashed().stat("damaged_partitions"), 0);
    remove(&rig, "00000000000000000002.log");
    let mut rig = rig.killed().restarted();
    assert_eq!(rig.stat("damaged_partitions"), 1);
}

#[test]
fn deletions_by_an_older_version_are_no_damage_but_later_losses_are() {
    let rig = expiring();
    // Its start keeps no unknown line of this file.
    let checkpoints = &rig.broker.store().context().checkpoints;
    checkpoints.update_leader_epochs(|epochs| epochs.histories.clear());
    checkpoints.store_leader_epochs().unwrap();
    remove(&rig, "00000000000000000000.log");
    let mut rig = rig.killed().crashed();
    assert_eq!(rig.stat("damaged_partitions"), 0);
    remove(&rig, "00000000000000000001.log");
    assert_eq!(rig.killed().stat("damaged_partitions"), 1);
}

#[test]
fn no_disk_error_during_retention_looks_like_a_loss() {
    for kind in [FaultKind::NoSpace, FaultKind::Io, FaultKind::IoAfter] {
        for operation in 0..60 {
            let mut rig = expiring();
            rig.fail_at(operation, kind);
            rig.later(second() * 2);
            assert_eq!(
                rig.crashed().stat("damaged_partitions"),
                0,
                "{kind:?} {operation}"
            );
        }
    }
}
