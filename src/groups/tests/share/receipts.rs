//! The receipts of one TAKE share a span, but act like separate locks.

use super::*;

#[test]
fn each_receipt_finishes_only_its_own_job() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 7);
    let held = receipts(&rig.jobs(6));
    let unissued = held[5].and_following().nth(1).unwrap();
    assert_eq!(
        rig.ack_jobs(&[held[5], unissued], Ack::Accept),
        Err(NOT_ACQUIRED)
    );
    rig.ack_jobs(&[held[4], held[1], held[2]], Ack::Accept)
        .unwrap();
    assert_eq!(rig.ack_jobs(&held[..2], Ack::Accept), Err(NOT_ACQUIRED));
    assert_eq!(rig.ack_jobs(&[held[4]], Ack::Accept), Err(NOT_ACQUIRED));
    assert_eq!(rig.queue().locked, 3);
    rig.ack_jobs(&[held[0], held[3], held[5]], RELEASE).unwrap();
    rig.turn();
    assert_eq!(delivered(&rig.jobs(9)), [(0, 2), (3, 2), (5, 2), (6, 1)]);
}

#[test]
fn a_repeated_receipt_counts_once() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 3);
    let held = receipts(&rig.jobs(3));
    let postpone = Ack::Postpone {
        delay: Duration::ZERO,
    };
    rig.ack_jobs(&[&held[1..], &held].concat(), postpone)
        .unwrap();
    rig.turn();
    assert_eq!(delivered(&rig.jobs(9)), [(0, 1), (1, 1), (2, 1)]);
}

#[test]
fn suspects_that_failed_together_are_delivered_one_by_one() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 8);
    rig.configure_queue("share.delivery.count.limit", "4")
        .unwrap();
    for _ in 0..2 {
        let held = receipts(&rig.jobs(8));
        rig.ack_jobs(&held, RELEASE).unwrap();
        rig.turn();
    }
    assert_eq!(delivered(&rig.jobs(8)), [(0, 3)]);
}
