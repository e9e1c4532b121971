//! What producers and workers saw of each job, and the checkers.

use std::collections::{BTreeMap, BTreeSet};

use crate::sim::world::{Sim, Step};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Accept,
    Release {
        delay_ms: i64,
    },
    /// `RELEASE` with `count=no`.
    Postpone {
        delay_ms: i64,
    },
    Reject,
    Renew,
}

/// One delivery of a job. Times are simulated milliseconds.
#[derive(Debug, Clone)]
pub(super) struct Delivery {
    pub(super) job: String,
    pub(super) count: i64,
    pub(super) broker_start: u32,
    pub(super) requested: Step,
    pub(super) received: Step,
    /// The lock cannot expire before this time.
    pub(super) lease_end: i64,
    /// Nobody else may get the job before this time, unless the broker restarts.
    pub(super) held_until: i64,
    /// The last action that may have taken effect.
    pub(super) attempted: Option<Action>,
    /// Whether it must not count against the limit: it was postponed in time, or the disk refused that.
    pub(super) is_free: bool,
    /// When its ACCEPT or REJECT was acknowledged.
    pub(super) finished: Option<Step>,
}

#[derive(Default)]
pub(super) struct History {
    /// When each job was acknowledged. Every attempt to produce has a value of its own.
    pub(super) produced: BTreeMap<String, Step>,
    pub(super) deliveries: Vec<Delivery>,
    /// When each request for jobs failed that may have locked some.
    pub(super) lost_takes: Vec<Step>,
    pub(super) receipts: BTreeSet<String>,
}

impl History {
    fn was_attempted(&self, job: &str, action: Action) -> bool {
        self.deliveries
            .iter()
            .any(|delivery| delivery.job == job && delivery.attempted == Some(action))
    }

    pub(super) fn check_deliveries(&self, sim: &Sim) {
        let mut by_job = BTreeMap::<_, Vec<_>>::new();
        for delivery in &self.deliveries {
            let others = by_job.entry(&delivery.job).or_default();
            for &other in &*others {
                check_pair(sim, other, delivery);
                check_pair(sim, delivery, other);
            }
            others.push(delivery);
        }
    }

    /// Whether the job can have used up its deliveries, including those that no worker saw.
    fn may_be_exhausted(&self, job: &str, limit: i64) -> bool {
        let seen = self
            .deliveries
            .iter()
            .filter(|delivery| delivery.job == job);
        let counts = seen.map(|delivery| {
            (
                delivery.count - i64::from(delivery.is_free),
                delivery.requested,
            )
        });
        let mut counts = counts.peekable();
        let unseen = counts.peek().is_none().then_some((0, 0));
        counts.chain(unseen).any(|(count, since)| {
            let lost = self
                .lost_takes
                .iter()
                .filter(|&&step| step >= since)
                .count();
            count + i64::try_from(lost).unwrap() >= limit
        })
    }

    /// Checks an empty queue that has no dead-letter topic.
    pub(super) fn check_discarded(&self, sim: &Sim, limit: i64) {
        for (job, &acknowledged) in &self.produced {
            let is_explained = self.was_attempted(job, Action::Accept)
                || self.was_attempted(job, Action::Reject)
                || sim.may_be_lost(acknowledged, sim.step());
            if sim.sometimes("discarded job", !is_explained) {
                assert!(
                    self.may_be_exhausted(job, limit),
                    "{job} was given up early"
                );
            }
        }
    }

    /// Checks an empty queue. `dead_letters` has the highest delivery count of each.
    pub(super) fn check_outcomes(
        &self,
        sim: &Sim,
        dead_letters: &BTreeMap<String, i64>,
        limit: i64,
    ) {
        for (job, &acknowledged) in &self.produced {
            if dead_letters.contains_key(job)
                || self.was_attempted(job, Action::Accept)
                || sim.may_be_lost(acknowledged, sim.step())
            {
                continue;
            }
            assert!(
                !self.was_attempted(job, Action::Reject),
                "{job} was finished before its dead letter was durable"
            );
            panic!("{job} is lost");
        }
        for (job, &count) in dead_letters {
            if sim.sometimes("exhausted job", !self.was_attempted(job, Action::Reject)) {
                assert!(
                    count == limit && self.may_be_exhausted(job, limit),
                    "{job} was given up early, at delivery {count}"
                );
            }
        }
    }
}

fn check_pair(sim: &Sim, first: &Delivery, second: &Delivery) {
    let steps = first.requested.min(second.requested)..=first.received.max(second.received);
    let may_have_reloaded = sim.suspended_steps.borrow().range(steps).next().is_some();
    let is_same_broker = first.broker_start == second.broker_start && !may_have_reloaded;
    if let Some(finished) = first.finished {
        let is_later = second.requested > finished
            || second.broker_start > first.broker_start
            || is_same_broker && second.count > first.count;
        assert!(
            !is_later || sim.may_be_lost(finished, second.received),
            "a finished job was delivered again: {first:?}, {second:?}"
        );
    }
    let overlaps = |a: &Delivery, b: &Delivery| sim.time_of(b.received) < a.held_until;
    assert!(
        !(is_same_broker && overlaps(first, second) && overlaps(second, first)),
        "a job had two holders: {first:?}, {second:?}"
    );
}
