//! Recognizes a producer that waits for each record before it sends the next.
//!
//! A producer with little traffic also sends single records. But it pauses between them, whereas
//! this one creates each record as soon as the previous one is acknowledged.

use std::time::Duration;

use crate::api::Now;

/// The time from an acknowledgement to the next record of a tight loop.
const TURNAROUND: Duration = Duration::from_millis(2);
/// A busy machine causes shorter pauses even in a tight loop.
const IDLE_MIN: Duration = Duration::from_millis(80);
/// Clients give up after `delivery.timeout.ms`, so an older record has an event time.
pub(crate) const QUEUED_MS_MAX: i64 = 120_000;
/// A record that is up to this much older than the previous write has not waited for it. With a
/// larger difference, it has waited in a queue, or its timestamp says nothing.
const OVERLAP_MS: i64 = 50;
/// A series is judged after so many writes, or after fewer that took long.
const SERIES_WRITES: u32 = 200;
const SLOW_SERIES_WRITES: u32 = 10;
const SLOW_SERIES_TIME: Duration = Duration::from_secs(5);

/// Consecutive writes of one record each.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Series {
    pub(crate) writes: u32,
    pub(crate) time: Duration,
    pub(crate) end: Duration,
}

/// The current series of one connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pace {
    last: Now,
    last_created_ms: Option<i64>,
    start: Duration,
    writes: u32,
    /// The writes that followed the previous one without a pause.
    prompt: u32,
    /// The time in which the producer had nothing to send.
    paused: Duration,
}

impl Pace {
    /// Returns a completed series if it looks like a tight loop.
    /// `sync` is how long an acknowledgement waits for the disk.
    #[inline]
    pub(crate) fn note_write(
        &mut self,
        records: u32,
        created_ms: Option<i64>,
        sync: Duration,
        now: Now,
    ) -> Option<Series> {
        let last = std::mem::replace(&mut self.last, now);
        if records > 1 || now.mono == last.mono {
            self.writes = 0;
            return None;
        }
        let gap = now.mono.saturating_sub(last.mono);
        let created_after_ms = created_ms.map(|ms| ms.saturating_sub(last.wall_ms));
        let last_created_ms = std::mem::replace(&mut self.last_created_ms, created_ms);
        let is_of_same_burst = created_ms
            .zip(last_created_ms)
            .is_some_and(|(ms, last)| ms.abs_diff(last) <= 1);
        let pause = match created_after_ms {
            Some(ms @ 0..) => gap.min(Duration::from_millis(ms.unsigned_abs())),
            // It has waited in the producer's queue.
            Some(ms) if is_of_same_burst && ms > -QUEUED_MS_MAX => Duration::ZERO,
            _ => gap,
        };
        if self.writes == 0 || created_after_ms.is_some_and(|ms| (-OVERLAP_MS..0).contains(&ms)) {
            (self.start, self.writes, self.paused) = (now.mono, 0, Duration::ZERO);
            self.prompt = 0;
        } else if pause <= TURNAROUND + sync {
            self.prompt += 1;
        } else if pause >= IDLE_MIN + sync {
            self.paused += gap;
        }
        self.writes += 1;
        let time = now.mono.saturating_sub(self.start);
        if self.writes < SERIES_WRITES
            && (self.writes < SLOW_SERIES_WRITES || time < SLOW_SERIES_TIME)
        {
            return None;
        }
        let writes = std::mem::take(&mut self.writes);
        (4 * self.prompt > writes && 2 * self.paused < time).then_some(Series {
            writes,
            time,
            end: now.mono,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write is `age_ms` old on arrival.
    fn is_recognized(records: u32, interval_ms: i64, age_ms: i64) -> bool {
        let mut pace = Pace::default();
        (1..1000).any(|number| {
            let wall_ms: i64 = number * interval_ms;
            let mono = Duration::from_millis(wall_ms.unsigned_abs());
            pace.note_write(
                records,
                Some(wall_ms - age_ms),
                Duration::ZERO,
                Now { wall_ms, mono },
            )
            .is_some()
        })
    }

    #[test]
    fn a_tight_loop_is_recognized_with_any_linger() {
        for linger_ms in [0, 5, 1000] {
            assert!(is_recognized(1, linger_ms + 1, linger_ms), "{linger_ms}");
        }
    }

    #[test]
    fn pauses_batches_and_overlapping_sends_are_no_tight_loop() {
        assert!(!is_recognized(1, 20, 5));
        assert!(!is_recognized(2, 1, 0));
        assert!(!is_recognized(1, 2, 5));
    }
}
