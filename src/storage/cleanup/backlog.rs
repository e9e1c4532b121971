//! Newer records keep a backlog of older ones, as they would in one of Kafka's larger segments.
//!
//! An automatic segment ages from the newest record within `segment.bytes` after it, but at most
//! from its own last append, and from `segment.ms` after its own newest record.

use super::rules::{Retention, SegmentFacts, due};
use crate::fs::Fs;
use crate::storage::{Log, LogConfig};

/// `segment`, with the timestamp from which it ages. `later` yields the segments after it.
pub(super) fn with_backlog_time(
    mut segment: SegmentFacts,
    mut later: impl Iterator<Item = SegmentFacts>,
    config: &LogConfig,
) -> SegmentFacts {
    let (Some(mut time), Some(arrival)) = (segment.time(), segment.last_append_ms) else {
        return segment;
    };
    let latest = arrival.min(time.saturating_add(config.segment_ms));
    let mut distance = 0;
    while time < latest
        && distance < u64::from(config.segment_bytes)
        && let Some(next) = later.next()
    {
        if next.bytes > 0 {
            time = next.time().unwrap_or(time).clamp(time, latest);
            segment.largest_timestamp = Some(time);
        }
        distance += next.bytes;
    }
    segment
}

impl<F: Fs> Retention<'_, F> {
    fn may_keep_backlog(&self) -> bool {
        self.config.has_automatic_segments
            && self.config.retention_ms >= 0
            && !self.context.is_space_short.get()
    }

    /// Applies [`with_backlog_time`] without reading the disk.
    pub(super) fn known_backlog_time(&self, segment: SegmentFacts) -> SegmentFacts {
        if !self.may_keep_backlog() {
            return segment;
        }
        let bases = std::iter::successors(self.segments.next_base(segment.base), |&it| {
            self.segments.next_base(it)
        });
        with_backlog_time(segment, bases.map(|it| self.known_facts(it)), self.config)
    }

    /// After a retention check: whether the first segment would have gone without newer records.
    pub(crate) fn keeps_backlog(&self, now_ms: i64) -> bool {
        let first = self.known_facts(self.segments.first_base());
        self.may_keep_backlog()
            && !self.segments.sealed().is_empty()
            && due(&first, self.bytes, self.log_start, self.config, now_ms).is_some()
    }
}

impl<F: Fs> Log<F> {
    /// Applies [`with_backlog_time`], and reads the time indexes that it needs.
    pub(super) fn load_backlog_time(&mut self, segment: SegmentFacts) -> SegmentFacts {
        if !self.retention().may_keep_backlog() {
            return segment;
        }
        let (config, mut base) = (self.config, segment.base);
        let later = std::iter::from_fn(|| {
            base = self.segments.next_base(base)?;
            if base != self.segments.active.base {
                // An unreadable segment counts from its last append, and stops no deletion.
                drop(self.largest_timestamp(base));
            }
            Some(self.retention().known_facts(base))
        });
        with_backlog_time(segment, later, &config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_kept_only_within_its_arrival_and_one_segment_of_kafka() {
        let config = LogConfig {
            segment_bytes: 100,
            segment_ms: 1000,
            ..LogConfig::default()
        };
        let segment = |bytes, timestamp, arrival| SegmentFacts {
            base: 0,
            next_base: 1,
            bytes,
            largest_timestamp: Some(timestamp),
            last_append_ms: Some(arrival),
        };
        for (arrival, gap_bytes, newest, expected) in [
            (5000, 99, 700, 700),
            (5000, 100, 700, 20),
            (600, 99, 700, 600),
            (5000, 99, 4000, 1010),
            (5000, 0, 5, 10),
        ] {
            let later = [segment(gap_bytes, 20, 5000), segment(1, newest, 5000)];
            let kept = with_backlog_time(segment(1, 10, arrival), later.into_iter(), &config);
            assert_eq!(kept.time(), Some(expected));
        }
    }
}
