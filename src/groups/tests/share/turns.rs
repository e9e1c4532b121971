//! The order in which a queue serves its partitions, and what finding the next one costs.

use super::*;
use crate::util::work::Budget;

impl Rig {
    /// The topic `t`, with so many jobs in each partition.
    fn with_backlogs(backlogs: &[usize]) -> Self {
        let mut rig = Self::new(FsyncPolicy::Never);
        rig.create("t", backlogs.len().try_into().unwrap(), &[]);
        for (partition, &count) in backlogs.iter().enumerate() {
            for _ in 0..count {
                rig.append(&format!("t/{partition}"), None, "job").unwrap();
            }
        }
        rig.turn();
        rig
    }

    /// The partitions of the jobs of one TAKE.
    fn served_partitions(&mut self, max: u32) -> Vec<u32> {
        let jobs = self.jobs(max);
        jobs.iter().map(|it| it.partition).collect()
    }
}

#[test]
fn the_partition_that_has_waited_longest_is_served_first() {
    let mut rig = Rig::with_backlogs(&[3, 0, 3, 3]);
    for partition in [0, 2, 3, 0] {
        assert_eq!(rig.served_partitions(1), [partition]);
    }
    rig.append("t/1", None, "late").unwrap();
    rig.turn();
    assert_eq!(rig.served_partitions(2), [1, 2]);
    // Only the first partition of a response loses its position.
    assert_eq!(rig.served_partitions(9), [2, 3, 3, 0]);
    assert!(rig.served_partitions(1).is_empty());
}

#[test]
fn a_released_job_is_found_behind_empty_partitions() {
    let mut rig = Rig::with_backlogs(&[0, 1, 0, 0]);
    let jobs = rig.jobs(1);
    assert!(rig.served_partitions(1).is_empty());
    rig.ack_jobs(&receipts(&jobs), RELEASE).unwrap();
    rig.turn();
    assert_eq!(rig.served_partitions(1), [1]);
}

#[test]
fn the_work_for_a_job_does_not_grow_with_the_partitions_that_have_a_backlog() {
    let work = |partitions| {
        let mut rig = Rig::with_backlogs(&vec![2; partitions]);
        rig.jobs(1);
        let budget = Budget::new(usize::MAX);
        assert_eq!(rig.served_partitions(1), [1]);
        budget.used()
    };
    let (few, many) = (work(3), work(100));
    assert!(2 * many <= 3 * few, "{many} units beside {few}");
}

#[test]
fn the_work_for_a_job_does_not_grow_with_the_drained_partitions() {
    let work = |partitions| {
        let mut rig = Rig::with_backlogs(&vec![1; partitions]);
        assert_eq!(rig.served_partitions(999).len(), partitions);
        assert!(rig.served_partitions(1).is_empty());
        rig.append("t/0", None, "late").unwrap();
        rig.turn();
        let budget = Budget::new(usize::MAX);
        assert_eq!(rig.served_partitions(1), [0]);
        budget.used()
    };
    let (few, many) = (work(3), work(100));
    assert!(2 * many <= 3 * few, "{many} units beside {few}");
}

#[test]
fn a_drained_partition_keeps_its_position() {
    let mut rig = Rig::with_backlogs(&[1, 1, 1]);
    for partition in [0, 1, 2] {
        assert_eq!(rig.served_partitions(1), [partition]);
    }
    assert!(rig.served_partitions(1).is_empty());
    for target in ["t/2", "t/0", "t/1"] {
        rig.append(target, None, "late").unwrap();
        rig.turn();
    }
    assert_eq!(rig.served_partitions(3), [0, 1, 2]);
}

#[test]
fn an_append_reaches_every_queue_that_has_drained_its_partition() {
    let mut rig = Rig::with_backlogs(&[0, 0]);
    for expected in [0, 1] {
        for queue in ["q", "other"] {
            let take = Take { queue, ..take(1) };
            let jobs = rig.call(ALICE, |caller| caller.take(&take));
            assert_eq!(receipts(&jobs.unwrap().unwrap()).len(), expected);
        }
        rig.append("t/1", None, "job").unwrap();
        rig.turn();
    }
}
