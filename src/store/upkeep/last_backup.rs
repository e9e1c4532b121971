//! Reports the results that backups have left in the data directory.

use crate::api::Now;
use crate::storage::data_dir::last_backup::{
    EmptyStart, Kind, LastBackup, RESTART_GRACE_MS, Results, STARTED_EMPTY,
};
use crate::store::logs::Logs;

const EMPTY_START_WARNING_MS: i64 = 24 * 3_600_000;

impl Logs {
    fn backup_results(&self, kind: Kind) -> Results {
        Results::read(&self.fs, &self.settings.data_dir, kind)
    }

    /// The time of the last good backup of any kind; 0 if there was none.
    pub(crate) fn last_backup_ms(&self) -> u64 {
        let times = Kind::ALL.map(|kind| self.backup_results(kind).summary.good_ms);
        times.into_iter().flatten().fold(0, i64::max).unsigned_abs()
    }

    /// The time up to which all continuous backups have stored their points, apart from those that
    /// have stopped or fallen behind.
    pub(in crate::store) fn running_backup_ms(&self, now: Now) -> Option<i64> {
        let results = self.backup_results(Kind::Continuous).current(now.wall_ms);
        let times = results.iter().filter_map(|(_, last)| running_ms(last, now));
        times.min()
    }

    pub(crate) fn backup_warning(&self, now: Now) -> Option<String> {
        let mut problems = Vec::new();
        for kind in Kind::ALL {
            for (name, last) in self.backup_results(kind).current(now.wall_ms) {
                problems.extend(describe(kind, name.as_deref(), &last, now));
            }
        }
        // A problem names paths, which may contain anything.
        (!problems.is_empty()).then(|| problems.join("; ").replace(char::is_control, " "))
    }

    pub(crate) fn empty_start_warning(&self, now: Now) -> Option<String> {
        let start = EmptyStart::read(&self.fs, &self.settings.data_dir)?;
        (now.wall_ms.saturating_sub(start.time_ms) < EMPTY_START_WARNING_MS).then(|| {
            format!(
                "the broker started empty, because it found no backup in {}. If you expected a restore, stop it, move its data directory away, and correct --backup. For a new installation, this warning ends after a day, or when you remove {STARTED_EMPTY} from the data directory",
                start.location.replace(char::is_control, " ")
            )
        })
    }
}

fn running_ms(last: &LastBackup, now: Now) -> Option<i64> {
    let (good_ms, mut due_ms) = last.good_ms.zip(last.due_ms)?;
    if last.problem.is_some() {
        // Points with damage and failed starts both advance the due time.
        due_ms = good_ms.saturating_add(RESTART_GRACE_MS);
    }
    (now.wall_ms <= due_ms).then_some(good_ms)
}

/// The warning for one location.
fn describe(kind: Kind, name: Option<&str>, last: &LastBackup, now: Now) -> Option<String> {
    let to_name = name.map_or(String::new(), |name| format!(" to {name}"));
    let mut parts = Vec::from_iter(last.problem.clone());
    if last.due_ms.is_some() && last.good_ms.is_none() && last.problem.is_none() {
        parts.push(format!(
            "the continuous backup{to_name} has started, but its first copy is not complete yet"
        ));
    }
    let absence = absence(kind, last, now);
    parts.extend(absence.map(|state| format!("the continuous backup{to_name} {state}")));
    if parts.is_empty() {
        return None;
    }
    let may_have_ended = absence.is_some() || last.due_ms.is_none();
    let retirement = may_have_ended.then(|| {
        format!(
            ". If you have ended that backup for good, remove {} from the data directory, \
             which also clears the results of other locations",
            kind.file_name()
        )
    });
    Some(parts.join("; ") + &retirement.unwrap_or_default())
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
