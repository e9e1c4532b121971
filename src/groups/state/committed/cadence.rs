//! Whether a group commits like a service that runs all the time.
//!
//! A start replays the stored commits, so this outlasts a restart, unless compaction has removed
//! the earlier ones.

use std::ops::Range;
use std::time::Duration;

/// A longer gap between commits ends a run. It allows for one commit a minute.
const GAP_MS: i64 = 65_000;
/// A shorter run may be that of a one-off consumer.
const RUN_MIN_MS: i64 = 60_000;
/// A run this long is steady, whatever pause preceded it.
const RUN_MAX_MS: i64 = 3_600_000;

/// The latest run of commits, by the wall clock.
#[derive(Debug, Default)]
pub(super) struct Cadence {
    /// From the first commit to the last, in milliseconds since the epoch.
    span: Option<Range<i64>>,
    run_ms: i64,
    /// The gap before the run. A scheduled job pauses for longer than it runs.
    pause_ms: i64,
    /// The longest gap since the previous run, unless that run was longer, as a service's is.
    job_pause_ms: i64,
}

impl Cadence {
    pub(super) fn note_commit(&mut self, at_ms: i64) {
        let span = self.span.get_or_insert(at_ms..at_ms);
        let previous_ms = std::mem::replace(&mut span.end, at_ms);
        match at_ms.saturating_sub(previous_ms).max(0) {
            gap_ms @ ..=GAP_MS => {
                self.run_ms += gap_ms;
                self.job_pause_ms = self.job_pause_ms.max(gap_ms);
            }
            gap_ms => {
                self.job_pause_ms = if self.run_ms < gap_ms { gap_ms } else { 0 };
                (self.run_ms, self.pause_ms) = (0, gap_ms);
            }
        }
    }

    /// How long the group pauses if it is a job. One that runs every minute looks steady.
    pub(super) fn job_pause(&self) -> Duration {
        let most_ms = if self.is_steady() { GAP_MS } else { i64::MAX };
        Duration::from_millis(self.job_pause_ms.min(most_ms).unsigned_abs())
    }

    pub(super) fn times(&self) -> Option<Range<Duration>> {
        let time = |ms: i64| Duration::from_millis(ms.max(0).unsigned_abs());
        self.span.as_ref().map(|it| time(it.start)..time(it.end))
    }

    pub(super) fn is_steady(&self) -> bool {
        self.run_ms >= self.pause_ms.clamp(RUN_MIN_MS, RUN_MAX_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::Cadence;

    /// Each run is a first second, a last one, and the interval between its commits.
    fn after(runs: &[(i64, i64, usize)]) -> Cadence {
        let mut cadence = Cadence::default();
        for &(first, last, interval) in runs {
            for second in (first..=last).step_by(interval) {
                cadence.note_commit(second * 1000);
            }
        }
        cadence
    }

    fn is_steady(runs: &[(i64, i64, usize)]) -> bool {
        after(runs).is_steady()
    }

    #[test]
    fn the_gap_between_short_runs_is_a_pause_but_the_outage_of_a_service_is_not() {
        let pause = |runs: &[_]| after(runs).job_pause().as_secs();
        assert_eq!(pause(&[(0, 120, 60), (3720, 3840, 60)]), 3600);
        assert_eq!(pause(&[(0, 110, 55), (112, 112, 1)]), 55);
        assert_eq!(pause(&[(0, 7200, 5), (10_800, 10_810, 5)]), 5);
        assert_eq!(pause(&[(0, 0, 5), (600, 1800, 5)]), 65);
    }

    #[test]
    fn a_service_is_steady_once_it_has_run_for_longer_than_it_paused() {
        assert!(is_steady(&[(0, 60, 5)]));
        assert!(is_steady(&[(0, 120, 60)]));
        assert!(is_steady(&[(0, 60, 5), (200, 340, 5)]));
        assert!(is_steady(&[(0, 0, 5), (86_400, 90_000, 5)]));
    }

    #[test]
    fn one_off_consumers_rare_committers_and_jobs_are_not_steady() {
        assert!(!is_steady(&[(0, 55, 5)]));
        assert!(!is_steady(&[(0, 7200, 240)]));
        assert!(!is_steady(&[(0, 120, 5), (600, 720, 5)]));
    }
}
