//! Reports the results that backups have left in the data directory.

use crate::api::Now;
use crate::broker::logs::Logs;
use crate::fs::Fs;
use crate::storage::data_dir::last_backup::{
    EmptyStart, Kind, LastBackup, RESTART_GRACE_MS, STARTED_EMPTY,
};

const EMPTY_START_WARNING_MS: i64 = 24 * 3_600_000;

impl<F: Fs> Logs<F> {
    fn last_backup(&self, kind: Kind) -> LastBackup {
        LastBackup::read(&self.fs, &self.settings.data_dir, kind)
    }

    /// The time of the last good backup of any kind; 0 if there was none.
    pub(in crate::broker) fn last_backup_ms(&self) -> u64 {
        let times = Kind::ALL.map(|kind| self.last_backup(kind).good_ms);
        times.into_iter().flatten().fold(0, i64::max).unsigned_abs()
    }

    /// The time of the continuous backup's last point, unless it has stopped or fallen behind.
    pub(in crate::broker) fn running_backup_ms(&self, now: Now) -> Option<i64> {
        let last = self.last_backup(Kind::Continuous);
        let (good_ms, mut due_ms) = last.good_ms.zip(last.due_ms)?;
        if last.problem.is_some() {
            // Points with damage and failed starts both advance the due time.
            due_ms = good_ms.saturating_add(RESTART_GRACE_MS);
        }
        (now.wall_ms <= due_ms).then_some(good_ms)
    }

    pub(in crate::broker) fn backup_warning(&self, now: Now) -> Option<String> {
        let describe = |kind: Kind| {
            let last = self.last_backup(kind);
            let is_first =
                last.due_ms.is_some() && last.good_ms.is_none() && last.problem.is_none();
            let first = is_first.then(|| {
                "the continuous backup has started, but its first copy is not complete yet"
                    .to_owned()
            });
            let overdue = absence(kind, &last, now).map(|state| {
                format!(
                    "the continuous backup {state}. If you have ended it for good, remove {} from the data directory",
                    kind.file_name()
                )
            });
            last.problem.into_iter().chain(first).chain(overdue)
        };
        let problems: Vec<_> = Kind::ALL.into_iter().flat_map(describe).collect();
        // A problem names paths, which may contain anything.
        (!problems.is_empty()).then(|| problems.join("; ").replace(char::is_control, " "))
    }

    pub(in crate::broker) fn empty_start_warning(&self, now: Now) -> Option<String> {
        let start = EmptyStart::read(&self.fs, &self.settings.data_dir)?;
        (now.wall_ms.saturating_sub(start.time_ms) < EMPTY_START_WARNING_MS).then(|| {
            format!(
                "the broker started empty, because it found no backup in {}. If you expected a restore, stop it, move its data directory away, and correct --backup. For a new installation, this warning ends after a day, or when you remove {STARTED_EMPTY} from the data directory",
                start.location.replace(char::is_control, " ")
            )
        })
    }
}

/// Describes a continuous backup that should have reported by now.
fn absence(kind: Kind, last: &LastBackup, now: Now) -> Option<&'static str> {
    if let Some(due_ms) = last.due_ms {
        return (now.wall_ms > due_ms).then_some("is overdue; check that it runs, and see its log");
    }
    let has_stopped = kind == Kind::Continuous && *last != LastBackup::default();
    let age_ms = now.wall_ms.saturating_sub(last.good_ms.unwrap_or(0));
    (has_stopped && age_ms > RESTART_GRACE_MS)
        .then_some("was stopped and has not come back; start it with --backup or `backup --follow`")
}
