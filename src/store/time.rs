//! Keeps the ages of records and the idle times of clients right across absences, restarts and steps of the wall clock.

use std::time::Duration;

use crate::api::Now;
use crate::store::Store;
use crate::util::clock::{Absence, Clock};

/// The interval between writes of the file `uptime` doubles from the first value to the second. A crash thus forgets about half of a short run, and
/// an hour of a long one, which only delays expiry.
const STORE_INTERVAL_MIN: Duration = Duration::from_mins(1);
const STORE_INTERVAL_MAX: Duration = Duration::from_hours(1);

/// Shorter absences are common on a busy machine.
const LOGGED_ABSENCE_MIN: Duration = Duration::from_secs(5);

/// A time in which the broker was paused or the machine was suspended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LongAbsence {
    pub(crate) length: Duration,
    /// By the monotonic clock.
    pub(crate) end: Duration,
}

#[derive(Debug)]
pub(super) struct Timekeeping {
    /// Both clocks at the start.
    started: Now,
    /// The clock's total, as far as the logs know it.
    absence: Absence,
    /// The monotonic clock plus all absences, at the start.
    origin: Duration,
    store_due: Duration,
    last_absence: Option<LongAbsence>,
}

impl Timekeeping {
    pub(super) fn new(started: Now, clock: &dyn Clock) -> Self {
        let (mono, absence) = (clock.mono(), clock.absence());
        Self {
            started,
            absence,
            origin: mono + absence.paused + absence.suspended,
            store_due: clock.mono() + STORE_INTERVAL_MIN,
            last_absence: None,
        }
    }
}

impl Store {
    /// Call this before a turn's requests, which would take an absence for a step of the wall clock.
    #[inline]
    pub(crate) fn note_absence(&mut self, now: Now, absence: Absence) {
        self.logs.turn_start = now.mono;
        self.logs.context.turn_ms.set(now.wall_ms.cast_unsigned());
        if absence != self.time.absence {
            self.end_absence(now, absence);
        }
    }

    /// Unlike the uptime, it includes pauses and the time in which the machine was suspended.
    pub(crate) fn time_since_start(&self, now: Duration) -> Duration {
        let time = &self.time;
        let absent = time.absence.paused + time.absence.suspended;
        (now + absent).saturating_sub(time.origin)
    }

    /// Both clocks at the start.
    pub(crate) fn started(&self) -> Now {
        self.time.started
    }

    pub(crate) fn last_absence(&self) -> Option<LongAbsence> {
        self.time.last_absence
    }

    /// Whether it is time for [`Self::store_uptime`]. If so, this plans the next time.
    pub(crate) fn take_uptime_due(&mut self, now: Duration) -> bool {
        let is_due = self.time.store_due <= now;
        if is_due {
            let uptime = now.saturating_sub(self.time.started.mono);
            self.time.store_due = now + uptime.clamp(STORE_INTERVAL_MIN, STORE_INTERVAL_MAX);
        }
        is_due
    }

    /// Writes the file `uptime`, if a producer or some state of the coordinators expires by it.
    pub(crate) fn store_uptime(&self, has_expiring_state: bool) {
        let mut partitions = self.logs.partitions.iter();
        if (has_expiring_state || partitions.any(|partition| partition.log.producer_count() > 0))
            && let Err(error) = self.logs.context.store_uptime(&self.logs.settings.data_dir)
        {
            log::warn!("{error}; after a restart, idle groups and producers will expire later");
        }
    }

    /// Reads the clock, and passes on to the logs what has happened to it.
    pub(crate) fn read_clock(&mut self, clock: &dyn Clock) -> Now {
        let now = clock.now();
        match clock.absence() {
            absence if absence == self.time.absence => self.note_time(now),
            absence => self.end_absence(now, absence),
        }
        now
    }

    /// Lets the logs know the time, so that a step of the wall clock ages nothing.
    pub(super) fn note_time(&mut self, now: Now) {
        if let Some(by_ms) = self.logs.context.note_step(now) {
            for partition in self.logs.partitions.iter_mut() {
                partition.log.producer_state().follow_clock(by_ms);
            }
        }
    }

    #[cold]
    fn end_absence(&mut self, now: Now, total: Absence) {
        let known = std::mem::replace(&mut self.time.absence, total);
        let paused = total.paused.saturating_sub(known.paused);
        let suspended = total.suspended.saturating_sub(known.suspended);
        for (time, cause) in [
            (paused, "the broker was paused or blocked"),
            (suspended, "the machine was suspended"),
        ] {
            // Before the first turn, it is the recovery that took long.
            if time >= LOGGED_ABSENCE_MIN && self.turn > 0 {
                self.time.last_absence = Some(LongAbsence {
                    length: time,
                    end: now.mono,
                });
                log::warn!(
                    "{cause} for {} s; that time does not count against the timeouts of clients",
                    time.as_secs()
                );
            }
        }
        self.logs.context.note_absence(paused, suspended);
        self.note_time(now);
        if self.turn > 0 {
            self.upkeep.retention.advance(paused + suspended);
        }
    }
}
