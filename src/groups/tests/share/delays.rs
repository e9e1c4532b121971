//! Jobs that wait for a retry.

use super::*;
use crate::diagnosis::Cause;
use crate::groups::DELAYED_JOBS_MAX;

const BACKOFF: &str = "share.retry.backoff.ms";
const LOCKS: &str = "share.partition.max.record.locks";

impl Rig {
    /// The text of the finding that `q` has reached a limit.
    pub(super) fn limit_finding(&mut self) -> Option<String> {
        let mut concerns = self.diagnosis("q").into_concerns(b"q").into_iter();
        let concern = concerns.find(|it| it.cause == Cause::QueueAtLimit);
        concern.map(|it| it.text)
    }
}

#[test]
fn delayed_jobs_take_no_lock_and_their_retries_obey_the_limit_of_locks() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 7);
    rig.set_queue(BACKOFF, "10s");
    for first in [0, 2, 4] {
        let jobs = rig.jobs(2);
        assert_eq!(delivered(&jobs), [(first, 1), (first + 1, 1)]);
        rig.ack_jobs(&receipts(&jobs), RELEASE).unwrap();
    }
    assert_eq!(rig.limit_finding(), None);
    rig.set_queue(LOCKS, "2");
    rig.later(SECOND * 10);
    for first in [0, 2, 4] {
        let jobs = rig.jobs(9);
        assert_eq!(delivered(&jobs), [(first, 2), (first + 1, 2)]);
        assert!(rig.limit_finding().unwrap().contains(LOCKS));
        rig.ack_jobs(&receipts(&jobs), Ack::Accept).unwrap();
    }
    assert_eq!(delivered(&rig.jobs(9)), [(6, 1)]);
}

#[test]
fn under_a_lowered_limit_of_locks_no_job_passes_a_delayed_one() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 2);
    rig.set_queue(BACKOFF, "10s");
    rig.set_queue(LOCKS, "1");
    rig.take_and_ack(9, RELEASE);
    assert_eq!(delivered(&rig.jobs(9)), []);
    rig.later(SECOND * 10);
    assert_eq!(delivered(&rig.jobs(9)), [(0, 2)]);
}

#[test]
fn a_partition_stops_at_the_limit_of_delayed_jobs_and_says_so() {
    let count = usize::try_from(DELAYED_JOBS_MAX).unwrap();
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", count + 1);
    rig.set_queue(BACKOFF, "10s");
    rig.open_share_session();
    for _ in 0..DELAYED_JOBS_MAX / 2000 {
        let (offsets, _) = rig.acquired(2000, true).remove(0);
        rig.ack_ranges(&[(offsets, RELEASE)]).unwrap();
    }
    assert_eq!(rig.acquired(1, true), []);
    assert!(rig.limit_finding().unwrap().contains("delayed jobs"));
    rig.later(SECOND * 10);
    assert_eq!(rig.acquired(5000, false), [(0..2000, 2)]);
}

#[test]
fn a_restart_begins_the_backoff_of_failed_jobs_again() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Always, "3", 2);
    rig.set_queue(BACKOFF, "10s");
    let held = receipts(&rig.jobs(2));
    rig.ack_jobs(&held[..1], RELEASE).unwrap();
    let mut rig = rig.crashed();
    assert_eq!(delivered(&rig.jobs(9)), [(1, 1)]);
    rig.later(SECOND * 10);
    assert_eq!(delivered(&rig.jobs(9)), [(0, 2)]);
}

#[test]
fn a_lower_backoff_shortens_running_delays_but_not_a_workers_longer_one() {
    let mut rig = Rig::with_jobs(FsyncPolicy::Never, "3", 2);
    rig.set_queue(BACKOFF, "1h");
    let held = receipts(&rig.jobs(2));
    rig.ack_jobs(&held[..1], RELEASE).unwrap();
    let delay = Duration::from_hours(2);
    rig.ack_jobs(&held[1..], Ack::Release { delay }).unwrap();
    rig.set_queue(BACKOFF, "2s");
    rig.later(SECOND);
    assert_eq!(delivered(&rig.jobs(9)), []);
    rig.later(SECOND);
    assert_eq!(delivered(&rig.jobs(9)), [(0, 2)]);
}
