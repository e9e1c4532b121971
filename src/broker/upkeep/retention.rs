//! Retention: passes over all partitions, a bounded slice a turn, that remove expired segments. The rules are in [`crate::storage::cleanup::retention`].
//!
//! A pass begins every `log.retention.check.interval.ms`; ALTER asks for a look at single partitions before that, and TRIM at what it left of
//! them: it makes no other record go sooner. Each pass ends with a check of the broker's total limit ([`total`]), which appends also trigger.

mod permanent;
mod room;
mod total;
mod warnings;

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use crate::api::{Now, PartitionKey};
use crate::broker::store::Store;
use crate::clock::Clock;
use crate::fs::Fs;
use crate::storage::cleanup::retention::{Reason, Retirement};
use crate::storage::{Error, Log};

use super::DISK_POLL;
use crate::broker::configs::Config;

/// A slice ends after so long, ...
const SLICE_TIME: Duration = Duration::from_millis(2);

/// ... and after so many looks at a partition.
const SLICE_LOOKS: usize = 64;

/// Segments that a slice takes out at most.
const SLICE_RETIREMENTS: usize = 4;

/// With less room than this, the next batch may not fit: it is the default of `--max-batch-bytes`.
pub(super) const APPEND_ROOM_BYTES: u64 = 16 << 20;

/// What became of a look at a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Look {
    /// A segment went; there may be more.
    Retired,
    /// One is going: the disk is busy with it.
    Waiting,
    /// Nothing is to go.
    Nothing,
}

/// What a look at a partition is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::broker) enum Rules {
    All,
    /// Only segments below the log start go.
    LogStart,
    /// Nothing goes, but a table's active segment is sealed for compaction.
    SealTable,
}

/// Where retention stands.
#[derive(Debug, Default)]
pub(in crate::broker) struct Retention {
    /// When the next pass begins.
    due: Duration,
    /// Nothing is done before this.
    resting_until: Duration,
    /// Partitions to look at, and by which rules.
    left: VecDeque<(PartitionKey, Rules)>,
    /// The entries that requests added to `left`, so that repeating a request does not grow it.
    requested: HashSet<(PartitionKey, Rules)>,
    /// Whether the broker's own limit comes after them.
    is_pass: bool,
    /// Whether this pass seals segments whose first record has expired.
    seals_expired: bool,
    total: total::TotalLimit,
    room: room::Room,
    /// Segments and bytes that this pass took out.
    retired: (u64, u64),
}

impl Retention {
    pub(in crate::broker) fn new(due: Duration) -> Self {
        Self {
            due,
            ..Self::default()
        }
    }

    /// Brings the next pass forward by time that the monotonic clock left out: records have aged in it.
    pub(in crate::broker) fn advance(&mut self, absence: Duration) {
        self.due = self.due.saturating_sub(absence);
    }

    /// Has a partition looked at soon.
    pub(in crate::broker) fn ask(&mut self, key: PartitionKey, rules: Rules) {
        if self.requested.insert((key, rules)) {
            self.left.push_back((key, rules));
        }
    }

    pub(in crate::broker) fn next_pass(&self) -> Duration {
        self.due
    }

    fn is_idle(&self) -> bool {
        self.left.is_empty() && !self.is_pass
    }

    pub(in crate::broker) fn next_deadline(&self) -> Duration {
        if self.is_idle() && !self.total.is_due {
            self.due
        } else {
            self.resting_until
        }
    }
}

impl<F: Fs> Store<F> {
    /// One slice of retention; returns whether there was something to do.
    pub(in crate::broker) fn retention_slice(&mut self, clock: &dyn Clock) -> bool {
        let started = clock.now();
        if self.retention.due <= started.mono && self.retention.is_idle() {
            self.begin_pass(started);
        } else if self.is_room_check_due() {
            self.check_room();
        }
        self.retention.is_pass |= self.retention.total.is_due;
        if self.retention.is_idle() || started.mono < self.retention.resting_until {
            return false;
        }
        let mut retirements = 0;
        for _ in 0..SLICE_LOOKS {
            if clock.now().mono.saturating_sub(started.mono) >= SLICE_TIME
                || retirements >= SLICE_RETIREMENTS
            {
                return true;
            }
            let look = match self.retention.left.front() {
                Some(&(key, rules)) => self.look_at(key, rules, started),
                None => match self.look_at_total(started) {
                    Some(look) => look,
                    None => break,
                },
            };
            if look == Look::Waiting {
                self.retention.resting_until = started.mono.saturating_add(DISK_POLL);
                return false;
            }
            retirements += usize::from(look == Look::Retired);
        }
        true
    }

    fn begin_pass(&mut self, now: Now) {
        self.refresh_settings(now);
        let interval = self.in_force(None).time(Config::RetentionCheckIntervalMs);
        self.plan_scrub(now);
        // A total limit that cannot be kept deletes every sealed segment, however new its records.
        self.retention.seals_expired = self.total_limit_warning().is_none();
        let retention = &mut self.retention;
        retention.due = now.mono.saturating_add(interval);
        let keys = self.partitions.keys().into_iter();
        retention.requested.clear();
        retention.room.backlogs.clear();
        retention.room.has_omitted = self.stored_settings.has_omitted();
        retention.left = keys.map(|key| (key, Rules::All)).collect();
        retention.is_pass = true;
        log::debug!("retention checks partitions={}", retention.left.len());
        self.check_room();
    }

    /// Applies a partition's own rules once.
    fn look_at(&mut self, key: PartitionKey, rules: Rules, now: Now) -> Look {
        let seals_expired = self.retention.seals_expired;
        let look = self.retire(key, now, |log| match rules {
            Rules::All => {
                let retirement = log.retire_due(now.wall_ms)?;
                if seals_expired && matches!(retirement, Retirement::Nothing) {
                    log.seal_if_first_expired(now.wall_ms)?;
                }
                Ok(retirement)
            }
            Rules::LogStart => log.retire_trimmed(now.wall_ms),
            Rules::SealTable => log.seal(now.wall_ms).map(|()| Retirement::Nothing),
        });
        if rules == Rules::SealTable {
            self.compact_soon(key, now.mono);
        }
        if look == Look::Nothing {
            self.retention.left.pop_front();
            self.retention.requested.remove(&(key, rules));
            if rules == Rules::All
                && self
                    .log(key)
                    .is_some_and(|it| it.retention().keeps_backlog(now.wall_ms))
            {
                self.retention.room.backlogs.insert(key);
            }
            if self.log(key).is_some_and(Log::has_stale_snapshot) {
                self.snapshots.stale.insert(key);
            }
        }
        look
    }

    /// Goes on with the broker's own limit; `None` at the end of the pass.
    fn look_at_total(&mut self, now: Now) -> Option<Look> {
        let look = if self.retention.is_pass {
            self.total_step(now)
        } else {
            None
        };
        if look.is_none() {
            self.end_pass();
        }
        look
    }

    fn end_pass(&mut self) {
        let retention = &mut self.retention;
        retention.is_pass = false;
        retention.seals_expired = false;
        let (segments, bytes) = std::mem::take(&mut retention.retired);
        if segments > 0 {
            let left: u64 = self.partitions.iter().map(|p| p.log.bytes()).sum();
            log::info!(
                "retention deleted segments={segments} bytes={bytes}, before={} left={left}",
                left.saturating_add(bytes)
            );
        }
    }

    /// Lets the engine take a segment out, and sees to what follows.
    fn retire(
        &mut self,
        key: PartitionKey,
        now: Now,
        how: impl FnOnce(&mut Log<F>) -> Result<Retirement<F::File>, Error>,
    ) -> Look {
        if self
            .partitions
            .get(key)
            .is_some_and(|p| p.unflushed.is_some())
        {
            return Look::Nothing;
        }
        let was_complete = self.log(key).is_some_and(permanent::is_complete);
        let Some(result) = self.with_log(key, now.mono, how) else {
            return Look::Nothing;
        };
        match result {
            Ok(Retirement::Done(retired)) => {
                if was_complete && retired.reason == Reason::TotalSize {
                    self.log_first_loss_to_total(key);
                }
                self.note_deletion_under_lowered_limits(key, retired.reason, now);
                self.stats.retired_segments += 1;
                self.stats.retired_bytes += retired.bytes;
                self.retention.retired.0 += 1;
                self.retention.retired.1 += retired.bytes;
                let due = if retired.reason == Reason::TotalSize {
                    now.mono
                } else {
                    now.mono.saturating_add(self.delete_delay(key))
                };
                self.removals
                    .files
                    .doom_sized(retired.files, retired.bytes, retired.lent, due);
                Look::Retired
            }
            Ok(Retirement::Waiting) => Look::Waiting,
            Ok(Retirement::Nothing) => Look::Nothing,
            Err(error) => {
                let (topic, number) = self.place(key);
                log::error!("retention fails on topic={topic} partition={number}: {error}");
                Look::Nothing
            }
        }
    }

    /// Whether the next batch may not fit on the disk.
    fn lacks_append_room(&self) -> bool {
        let needed = self
            .settings
            .min_free_bytes
            .saturating_add(APPEND_ROOM_BYTES);
        self.data_dir.free_bytes().is_ok_and(|free| free < needed)
    }

    /// Whether a trim or a new limit is waiting to free space that appends need.
    pub(super) fn is_retention_urgent(&self) -> bool {
        !self.retention.requested.is_empty() && self.lacks_append_room()
    }

    /// `file.delete.delay.ms` of the partition's topic, or zero if appends need the space.
    pub(in crate::broker) fn delete_delay(&self, key: PartitionKey) -> Duration {
        if self.lacks_append_room() || self.low_space().is_some() {
            return Duration::ZERO;
        }
        let overrides = self.topic_of(key).map(|topic| &topic.overrides);
        self.in_force(overrides).time(Config::FileDeleteDelayMs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_requests_queue_a_partition_once() {
        let mut retention = Retention::new(Duration::ZERO);
        for key in [0, 1, 0, 1] {
            retention.ask(PartitionKey(key), Rules::All);
        }
        assert_eq!(retention.left.len(), 2);
    }
}
