//! `--retention-total-bytes`: deletes the segments that were written first, from all topics with the policy `delete`, until the logs fit.
//!
//! Only whole segments can be deleted, and one that has been active for long holds both the oldest and the newest records. So all active segments are
//! sealed together whenever they fill a share of the limit. Each segment then covers a short stretch of the broker's appends, however they are spread
//! over partitions.
//!
//! Producers can write faster than segments are sealed and deleted. Appends therefore wait while the files exceed the limit by half.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet};

use super::{Progress, Retention, Rules, Scope};
use crate::api::units::format_bytes;
use crate::api::{Now, PartitionKey};
use crate::configs::is_internal;
use crate::storage::Log;
use crate::storage::cleanup::margin::is_near_limit;
use crate::storage::cleanup::retention::Retirement;
use crate::store::logs::Logs;
use crate::store::logs::registry::Topic;
use crate::store::upkeep::backup::Backup;

/// The total is checked this many times while as many bytes are appended as the limit allows, ...
const CHECKS_PER_LIMIT: u64 = 32;

/// ... but at most once for this many bytes.
const CHECK_BYTES_MIN: u64 = 64 << 10;

/// Active segments are sealed when they hold this fraction of the room that exempt topics leave.
const ACTIVE_DIVISOR: u64 = 8;

#[derive(Debug, Default)]
pub(super) struct TotalLimit {
    /// The broker's count of appended bytes when the last check began.
    checked_bytes: u64,
    /// That count for the last check that has ended.
    finished_bytes: u64,
    /// That count for a check whose segments have also left the disk. Only later appends can be an excess that deletion will remove.
    freed_bytes: u64,
    /// Whether appends wait for deletion.
    is_behind: bool,
    /// Whether appends call for a check before the next pass.
    pub(super) is_due: bool,
    check: Option<Check>,
    /// The permanent topics that were small enough when the last check began.
    spared: HashSet<String>,
}

impl TotalLimit {
    pub(super) fn is_checking(&self) -> bool {
        self.check.is_some()
    }
}

/// A check in progress. It works through its fields in order.
#[derive(Debug, Default)]
struct Check {
    to_seal: Vec<PartitionKey>,
    /// Partitions that are not in `oldest` yet.
    to_rank: Vec<PartitionKey>,
    /// Each partition's first segment, by the time of its last append.
    oldest: BinaryHeap<Reverse<(i64, PartitionKey)>>,
    /// False if the limit would be exceeded even without the active segments.
    deletes_active: bool,
    allowance: Allowance,
}

/// What a check may delete before it adds up the sizes of all partitions again.
#[derive(Debug, Default)]
struct Allowance {
    /// It ends when the broker's count of deleted bytes reaches this.
    retired_bytes: u64,
    /// It also ends with a change of topics or a slice of compaction, which free space too.
    topics_version: u64,
    cleaner_slices: u64,
}

/// Bytes of all logs, by what retention may do with them.
#[derive(Debug, Default)]
struct Usage {
    /// In internal and spared topics, and those without the policy `delete`.
    exempt: u64,
    /// In other topics, but held by an open transaction or a read-only partition.
    held: u64,
    /// In the active segments of those other topics.
    active: u64,
}

impl Retention {
    /// Schedules a check if enough was appended since the last one, and decides whether appends must wait.
    #[inline]
    pub(in crate::store) fn watch_total(&mut self, logs: &Logs, backup: &Backup) {
        if logs.settings.retention_total_bytes > 0 {
            self.total.is_due = self.unchecked_bytes(logs) >= check_bytes(logs);
            self.total.is_behind = self.must_delay_appends(logs, backup);
        }
    }

    #[inline]
    pub(crate) fn delays_appends(&self) -> bool {
        self.total.is_behind || self.room.is_behind
    }

    /// Appends never wait for data that cannot be deleted: every check ends, and `freed_bytes` then catches up.
    fn must_delay_appends(&mut self, logs: &Logs, backup: &Backup) -> bool {
        let limit = logs.settings.retention_total_bytes;
        let margin = check_bytes(logs).max(limit / 2);
        let appended = logs.traffic.bytes_in;
        let total = &mut self.total;
        if appended - total.freed_bytes < margin
            || backup.paused_until().is_some()
            || logs.ownership.is_refused()
        {
            return false;
        }
        let deleted = logs.removals.files.due_bytes(logs.turn_start);
        if deleted == 0 {
            total.freed_bytes = total.finished_bytes;
        }
        appended - total.freed_bytes >= margin
            && logs.log_bytes() + deleted > limit.saturating_add(margin)
    }

    /// What the limit leaves for the topics that it may delete from.
    pub(super) fn total_room(&self, logs: &Logs) -> u64 {
        match logs.settings.retention_total_bytes {
            0 => u64::MAX,
            limit => limit.saturating_sub(self.usage(logs).exempt),
        }
    }

    /// Explains why the limit cannot be kept, if so.
    pub(crate) fn total_limit_warning(&self, logs: &Logs) -> Option<String> {
        let limit = logs.settings.retention_total_bytes;
        if limit == 0 {
            return None;
        }
        let Usage { exempt, held, .. } = self.usage(logs);
        let cause = if exempt > limit {
            let topics = logs
                .topics
                .iter()
                .filter(|topic| self.is_exempt(logs, topic));
            let largest =
                topics.max_by_key(|topic| logs.logs_of(topic).map(Log::bytes).sum::<u64>())?;
            format!(
                "it never deletes from internal topics, small permanent ones or those without cleanup.policy=delete, which use {}; the largest is {}. Raise the limit, or shrink these topics",
                format_bytes(exempt),
                largest.name
            )
        } else if exempt + held > limit {
            format!(
                "open transactions or read-only partitions keep {} from being deleted; see `mini-broker transactions list`",
                format_bytes(held)
            )
        } else {
            return None;
        };
        Some(format!(
            "the topics exceed --retention-total-bytes of {}: {cause}",
            format_bytes(limit)
        ))
    }

    /// Begins a check or does its next step; `None` when it is over.
    pub(super) fn total_step(&mut self, scope: &mut Scope<'_>, now: Now) -> Option<Progress> {
        if scope.logs.settings.retention_total_bytes == 0 {
            return None;
        }
        let current = self.total.check.take();
        let mut check = current.unwrap_or_else(|| self.begin_check(scope));
        let progress = if let Some(key) = check.to_seal.pop() {
            self.retire(scope, key, now, |log| {
                log.seal(now.wall_ms).map(|()| Retirement::Nothing)
            })
        } else if let Some(key) = check.to_rank.pop() {
            self.rank(scope.logs, key, &mut check);
            Progress::Nothing
        } else if let Some(progress) = self.delete_oldest(scope, &mut check, now) {
            progress
        } else {
            self.total.finished_bytes = self.total.checked_bytes;
            return None;
        };
        self.total.check = Some(check);
        Some(progress)
    }

    fn begin_check(&mut self, scope: &mut Scope<'_>) -> Check {
        self.total.spared = scope.logs.spared_topics();
        // Files that wait for `file.delete.delay.ms` take space too.
        if std::mem::take(&mut self.total.is_due) {
            scope.logs.removals.files.end_delays();
            self.check_room(scope.logs);
        }
        self.total.checked_bytes = scope.logs.traffic.bytes_in;
        let limit = scope.logs.settings.retention_total_bytes;
        let usage = self.usage(scope.logs);
        let deletes_active = usage.exempt + usage.held <= limit;
        let mut check = Check {
            deletes_active,
            ..Check::default()
        };
        let keys = || {
            scope
                .logs
                .topics
                .keys(|topic| !self.is_exempt(scope.logs, topic))
        };
        if let Some(room) = limit.checked_sub(usage.exempt)
            && usage.active >= check_bytes(scope.logs).max(room / ACTIVE_DIVISOR)
        {
            check.to_seal = keys();
            // Overlapping transactions would hold a segment for as long as it is active.
            check.to_seal.retain(|&key| {
                deletes_active
                    || scope
                        .logs
                        .log(key)
                        .is_some_and(|log| log.retention().held_bytes() > 0)
            });
        }
        if self.is_over_total(scope, &mut check.allowance) {
            check.to_rank = keys();
        }
        check
    }

    fn delete_oldest(
        &mut self,
        scope: &mut Scope<'_>,
        check: &mut Check,
        now: Now,
    ) -> Option<Progress> {
        let Reverse((time, key)) = check
            .oldest
            .pop()
            .filter(|_| self.is_over_total(scope, &mut check.allowance))?;
        let mut progress = Progress::Nothing;
        // The partition may have changed since it was ranked.
        if self.oldest_time(scope.logs, key, check) == Some(time) {
            progress = self.retire(scope, key, now, |log| {
                if log.segment_count() == 1 {
                    log.seal(now.wall_ms)?;
                }
                log.retire_oldest()
            });
            match progress {
                // It cannot be deleted; ranking it again would never end.
                Progress::Nothing => return Some(progress),
                // Renames that have begun must finish, whatever the total comes to.
                Progress::Waiting => self.request(key, Rules::LogStart),
                Progress::Deleted => {}
            }
        }
        self.rank(scope.logs, key, check);
        Some(progress)
    }

    fn rank(&mut self, logs: &mut Logs, key: PartitionKey, check: &mut Check) {
        if let Some(time) = self.oldest_time(logs, key, check) {
            check.oldest.push(Reverse((time, key)));
        }
    }

    /// The last append to a partition's first segment, if the check may delete that.
    fn oldest_time(&mut self, logs: &mut Logs, key: PartitionKey, check: &Check) -> Option<i64> {
        if self.is_exempt(logs, logs.topic_of(key)?) {
            return None;
        }
        let log = &mut logs.partitions.get_mut(key)?.log;
        if log.segment_count() == 1 && !check.deletes_active {
            return None;
        }
        match log.oldest_deletable() {
            Ok(facts) => Some(facts?.arrival_ms()),
            Err(error) => {
                let (topic, number) = logs.place(key);
                log::error!("retention fails on topic={topic} partition={number}: {error}");
                None
            }
        }
    }

    /// Leaves what was appended during this check to the next one, so that a check ends under any load.
    fn is_over_total(&self, scope: &Scope<'_>, allowance: &mut Allowance) -> bool {
        let topics_version = scope.logs.topics.version();
        let cleaner_slices = scope.cleaner.metrics.slices;
        if allowance.topics_version == topics_version
            && allowance.cleaner_slices == cleaner_slices
            && self.deleted.bytes < allowance.retired_bytes
        {
            return true;
        }
        let checked = scope
            .logs
            .log_bytes()
            .saturating_sub(self.unchecked_bytes(scope.logs));
        let excess = checked.saturating_sub(scope.logs.settings.retention_total_bytes);
        // Only half, so that the last deletions follow an exact count.
        let retired_bytes = self.deleted.bytes + excess / 2;
        *allowance = Allowance {
            retired_bytes,
            topics_version,
            cleaner_slices,
        };
        excess > 0
    }

    fn unchecked_bytes(&self, logs: &Logs) -> u64 {
        logs.traffic.bytes_in - self.total.checked_bytes
    }

    fn usage(&self, logs: &Logs) -> Usage {
        let mut usage = Usage::default();
        for topic in logs.topics.iter() {
            let is_exempt = self.is_exempt(logs, topic);
            for log in logs.logs_of(topic) {
                if is_exempt {
                    usage.exempt += log.bytes();
                } else {
                    usage.held += log.retention().held_bytes();
                    usage.active += log.sealable_bytes();
                }
            }
        }
        usage
    }

    /// Whether few more appends would make the limit delete the segments of this arrival time.
    pub(crate) fn is_near_total_limit(&self, logs: &Logs, arrival_ms: i64) -> bool {
        let limit = logs.settings.retention_total_bytes;
        if limit == 0 {
            return false;
        }
        let deletable = logs
            .topics
            .iter()
            .filter(|topic| !self.is_exempt(logs, topic));
        let deletable = deletable.flat_map(|topic| logs.logs_of(topic));
        let older: u64 = deletable
            .map(|log| log.retention().bytes_arrived_before(arrival_ms))
            .sum();
        is_near_limit(logs.log_bytes().saturating_sub(older), limit)
    }

    pub(crate) fn is_exempt(&self, logs: &Logs, topic: &Topic) -> bool {
        is_internal(&topic.name)
            || self.total.spared.contains(&*topic.name)
            || !logs.in_force(Some(&topic.overrides)).allows_deletion()
    }
}

fn check_bytes(logs: &Logs) -> u64 {
    CHECK_BYTES_MIN.max(logs.settings.retention_total_bytes / CHECKS_PER_LIMIT)
}

impl Logs {
    pub(super) fn is_total_nearly_full(&self) -> bool {
        let limit = self.settings.retention_total_bytes;
        limit > 0 && is_near_limit(self.log_bytes(), limit)
    }

    pub(in crate::store) fn exceeds_total(&self) -> bool {
        let limit = self.settings.retention_total_bytes;
        limit > 0 && self.log_bytes() > limit
    }
}
