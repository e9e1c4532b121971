//! The rules of retention. They decide by sizes, timestamps, settings and the time, without any I/O.
//!
//! Three rules are tried in this order: below the log start, over `retention.bytes`, and past
//! `retention.ms`. [`due`] has them, and [`Retention`] applies them to an open log.

use crate::fs::Fs;
use crate::record::NO_TIMESTAMP;
use crate::storage::data_dir::restore::RETENTION_HOLD_MS;
use crate::storage::log::late::LateRecords;
use crate::storage::log::renames::Reason;
use crate::storage::log::segments::Segments;
use crate::storage::{Log, LogConfig, LogContext, LogSettings};

/// The facts about a segment that the rules decide by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentFacts {
    /// The offset in its name.
    pub base: i64,
    /// The base of the one behind it, or the log end.
    pub next_base: i64,
    /// Bytes of its .log.
    pub bytes: u64,
    /// The largest timestamp of its records, milliseconds.
    pub largest_timestamp: Option<i64>,
    /// The broker's clock at its last append.
    pub last_append_ms: Option<i64>,
}

impl SegmentFacts {
    /// The time from which the age of a segment counts: that of its newest record, or of its last append if the record claims to be from
    /// later. Records without a timestamp have that of their append.
    #[must_use]
    pub fn time(&self) -> Option<i64> {
        let newest = self.largest_timestamp.filter(|time| *time != NO_TIMESTAMP);
        let times = [newest, self.last_append_ms];
        times.into_iter().flatten().min()
    }

    /// The order in which the total limit deletes. It goes by the broker's clock, so that new records with old timestamps are not the first to go.
    pub(crate) fn arrival_ms(&self) -> i64 {
        self.last_append_ms.or(self.time()).unwrap_or(i64::MIN)
    }
}

/// Which rule, if any, takes a log's oldest segment. `total_bytes` counts all segments that are left.
#[must_use]
pub fn due(
    oldest: &SegmentFacts,
    total_bytes: u64,
    log_start: i64,
    config: &LogConfig,
    now_ms: i64,
) -> Option<Reason> {
    if oldest.next_base <= log_start {
        return Some(Reason::LogStart);
    }
    if config.keeps_all || !config.cleanup.deletes() {
        return None;
    }
    if let Ok(kept) = u64::try_from(config.retention_bytes)
        && total_bytes >= kept
        && total_bytes - kept >= oldest.bytes
    {
        return Some(Reason::Size);
    }
    if oldest.bytes == 0 {
        // No reader can miss anything in an empty segment, and it has no time.
        return (config.retention_ms >= 0).then_some(Reason::Time);
    }
    let is_old = |time: i64| now_ms.saturating_sub(time) > config.retention_ms;
    (config.retention_ms >= 0 && oldest.time().is_some_and(is_old)).then_some(Reason::Time)
}

/// What the rules know of one log at one moment. The diagnosis asks it too, in `backlog.rs`,
/// `late.rs`, `margin.rs` and `overrun.rs`.
pub(crate) struct Retention<'a, F: Fs> {
    pub(super) config: &'a LogSettings,
    pub(super) segments: &'a Segments<F>,
    pub(super) late: &'a LateRecords,
    /// For the ages of timestamps, and whether space is short.
    pub(super) context: &'a LogContext<F>,
    pub(super) bytes: u64,
    pub(super) log_start: i64,
    last_stable_offset: i64,
    high_watermark: i64,
    log_end: i64,
    is_read_only: bool,
    /// See [`Log::sealable_bytes`].
    sealable_bytes: u64,
    /// After a restore, retention by time waits until then in the topics that it would empty.
    hold_end_ms: Option<i64>,
}

impl<F: Fs> Log<F> {
    pub(crate) fn retention(&self) -> Retention<'_, F> {
        let restored = self.context.restored.borrow();
        let hold_end_ms = restored.as_ref().and_then(|restored| {
            restored.hold_end_ms(&self.topic, self.config.retention_ms, self.epochs.first())
        });
        Retention {
            config: &self.config,
            segments: &self.segments,
            late: &self.late,
            context: &self.context,
            bytes: self.bytes(),
            log_start: self.earliest,
            last_stable_offset: self.last_stable_offset(),
            high_watermark: self.high_watermark(),
            log_end: self.log_end_offset(),
            is_read_only: self.is_read_only(),
            sealable_bytes: self.sealable_bytes(),
            hold_end_ms,
        }
    }
}

impl<F: Fs> Retention<'_, F> {
    /// The rule that deletes a segment if it is the oldest.
    pub(super) fn why_due(&self, facts: &SegmentFacts, now_ms: i64) -> Option<Reason> {
        self.why_due_at_size(facts, self.bytes, now_ms)
    }

    /// The same once the log has shrunk to `bytes`. A step of the wall clock makes nothing older.
    pub(super) fn why_due_at_size(
        &self,
        facts: &SegmentFacts,
        bytes: u64,
        now_ms: i64,
    ) -> Option<Reason> {
        if self.hold_left_ms(now_ms).is_some() {
            // No record is old at that time, so only the other rules apply.
            return due(facts, bytes, self.log_start, self.config, i64::MIN);
        }
        let kept_ms = self.config.retention_ms;
        let now_ms = facts.time().map_or(now_ms, |time| {
            time.saturating_add(self.context.age_ms(time, now_ms, kept_ms))
        });
        due(facts, bytes, self.log_start, self.config, now_ms)
    }

    /// When `retention.ms` deletes a segment, if it ever does.
    pub(super) fn expiry(&self, facts: &SegmentFacts) -> Option<i64> {
        let config = self.config;
        let expires = config.cleanup.deletes() && !config.keeps_all && config.retention_ms >= 0;
        let time = facts.time().filter(|_| expires)?;
        Some(time.saturating_add(config.retention_ms)).max(self.hold_end_ms)
    }

    /// How long retention by time still waits after a restore, if it does.
    pub(crate) fn hold_left_ms(&self, now_ms: i64) -> Option<i64> {
        let begin_ms = self.hold_end_ms? - RETENTION_HOLD_MS;
        let age_ms = self.context.age_ms(begin_ms, now_ms, RETENTION_HOLD_MS);
        Some(RETENTION_HOLD_MS.saturating_sub(age_ms)).filter(|left| *left > 0)
    }

    /// Whether the active segment is to be sealed: it is due itself, or has had no append for
    /// `segment.ms` by the broker's clock.
    pub(super) fn must_seal(&self, now_ms: i64) -> bool {
        let idle_ms = now_ms.saturating_sub(self.segments.active.last_append_ms);
        let is_idle = idle_ms >= self.config.segment_ms_in_force();
        self.sealable_bytes > 0 && (is_idle || self.is_active_due(now_ms))
    }

    pub(super) fn is_active_due(&self, now_ms: i64) -> bool {
        self.segments.sealed().is_empty()
            && self.last_stable_offset == self.log_end
            && self.why_due(&self.active_facts(), now_ms).is_some()
    }

    /// The bytes that cannot be deleted now: the segments from the first open transaction on, or all
    /// of a read-only log.
    pub(crate) fn held_bytes(&self) -> u64 {
        if self.is_read_only {
            self.bytes
        } else if self.last_stable_offset < self.high_watermark {
            let first = self.segments.floor(self.last_stable_offset);
            self.segments.sealed_bytes_in(first..) + self.segments.active.size()
        } else {
            0
        }
    }

    /// The size of the segments that a trim to `offset` would delete now.
    pub(crate) fn bytes_freed_by_trim(&self, offset: i64) -> u64 {
        let end = offset.min(self.last_stable_offset);
        if self.is_read_only {
            0
        } else if end >= self.high_watermark {
            self.segments.sealed_bytes() + self.sealable_bytes
        } else {
            self.segments.sealed_bytes_in(..self.segments.floor(end))
        }
    }

    /// The latest wall time that the log knows of. After a restart, the active segment's time may
    /// come from old timestamps.
    pub(super) fn last_known_ms(&self) -> i64 {
        let wall_ms = self.context.wall_ms().unwrap_or(i64::MIN);
        self.segments.active.last_append_ms.max(wall_ms)
    }

    /// The timestamp from which `segment.ms` counts: that of the active segment's first batch.
    pub(crate) fn roll_base_ms(&self) -> Option<i64> {
        self.segments.active.first_timestamp
    }

    /// A sealed segment whose time index has not been read yet counts from its last append.
    pub(super) fn known_facts(&self, base: i64) -> SegmentFacts {
        let Some(sealed) = self.segments.sealed().get(&base) else {
            return self.active_facts();
        };
        SegmentFacts {
            base,
            next_base: self.segments.sealed_end(base),
            bytes: sealed.bytes,
            largest_timestamp: sealed.known.largest_timestamp,
            last_append_ms: self.segments.append_times().get(base),
        }
    }

    pub(super) fn active_facts(&self) -> SegmentFacts {
        let active = &self.segments.active;
        SegmentFacts {
            base: active.base,
            next_base: self.log_end,
            bytes: active.size(),
            largest_timestamp: active.max_timestamp(),
            last_append_ms: Some(active.last_append_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(base: i64, bytes: u64, time: i64) -> SegmentFacts {
        SegmentFacts {
            base,
            next_base: base + 10,
            bytes,
            largest_timestamp: Some(time),
            last_append_ms: Some(1000),
        }
    }

    #[test]
    fn size_never_takes_a_log_below_its_limit() {
        // Kafka's worked example: three of 690 bytes and an active one of 69, retention.bytes 1400.
        let config = LogConfig {
            retention_bytes: 1400,
            retention_ms: -1,
            ..LogConfig::default()
        };
        assert_eq!(
            due(&facts(0, 690, 0), 2139, 0, &config, 0),
            Some(Reason::Size)
        );
        assert_eq!(due(&facts(10, 690, 0), 1449, 0, &config, 0), None);
        assert_eq!(
            due(&facts(0, 739, 0), 2139, 0, &config, 0),
            Some(Reason::Size),
            "equal"
        );
        assert_eq!(due(&facts(0, 740, 0), 2139, 0, &config, 0), None);
    }

    #[test]
    fn time_is_strict_and_a_record_from_the_future_counts_from_its_append() {
        let config = LogConfig {
            retention_ms: 100,
            ..LogConfig::default()
        };
        assert_eq!(due(&facts(0, 1, 500), 1, 0, &config, 600), None);
        assert_eq!(
            due(&facts(0, 1, 500), 1, 0, &config, 601),
            Some(Reason::Time)
        );
        assert_eq!(
            due(&facts(0, 1, i64::MAX), 1, 0, &config, 1101),
            Some(Reason::Time)
        );
        let unknown = SegmentFacts {
            largest_timestamp: None,
            last_append_ms: None,
            ..facts(0, 1, 0)
        };
        assert_eq!(
            due(&unknown, 1, 0, &config, i64::MAX),
            None,
            "unknown is not expired"
        );
    }

    #[test]
    fn a_compacted_log_loses_only_what_is_below_its_start() {
        let config = LogConfig {
            retention_ms: 0,
            retention_bytes: 0,
            cleanup: crate::storage::CleanupPolicy::Compact,
            ..LogConfig::default()
        };
        assert_eq!(due(&facts(0, 1, 0), 1, 9, &config, i64::MAX), None);
        assert_eq!(
            due(&facts(0, 1, 0), 1, 10, &config, i64::MAX),
            Some(Reason::LogStart)
        );
    }
}
