//! Reports the results that backups have left in the data directory.

use super::store::Store;
use crate::api::Now;
use crate::fs::Fs;
use crate::storage::data_dir::last_backup::{Kind, LastBackup};

impl<F: Fs> Store<F> {
    fn last_backup(&self, kind: Kind) -> LastBackup {
        LastBackup::read(&self.fs, &self.settings.data_dir, kind)
    }

    /// The time of the last good backup of any kind; 0 if there was none.
    pub(super) fn last_backup_ms(&self) -> u64 {
        let times = Kind::ALL.map(|kind| self.last_backup(kind).good_ms);
        times.into_iter().flatten().fold(0, i64::max).unsigned_abs()
    }

    pub(super) fn backup_warning(&self, now: Now) -> Option<String> {
        let describe = |kind: Kind| {
            let last = self.last_backup(kind);
            let is_first =
                last.due_ms.is_some() && last.good_ms.is_none() && last.problem.is_none();
            let first = is_first.then(|| {
                "the continuous backup has started, but its first copy is not complete yet"
                    .to_owned()
            });
            let is_overdue = last.due_ms.is_some_and(|due_ms| now.wall_ms > due_ms);
            let overdue = is_overdue.then(|| {
                format!(
                    "the continuous backup is overdue; see its log. If you have ended it for good, remove {} from the data directory",
                    kind.file_name()
                )
            });
            last.problem.into_iter().chain(first).chain(overdue)
        };
        let problems: Vec<_> = Kind::ALL.into_iter().flat_map(describe).collect();
        // A problem names paths, which may contain anything.
        (!problems.is_empty()).then(|| problems.join("; ").replace(char::is_control, " "))
    }
}
