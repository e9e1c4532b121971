//! The broker's part of `mini-broker backup`, which needs no address, login or write access.
//!
//! A backup locks the directory `topics`. The broker then writes the ends of all logs, as they are in one turn, to the file [`BACKUP_ENDS`]. While that
//! file exists, it changes nothing below these ends: retention, compaction and producer snapshots pause. docs/internals/format.md describes the lines.

use std::fmt::Write as _;
use std::time::Duration;
use std::{io, mem};

use crate::broker::store::Store;
use crate::fs::{File, Fs, OpenMode};
use crate::storage::data_dir::{JOURNAL, TOPICS, partition_dir_name};

pub(crate) const BACKUP_ENDS: &str = "backup-ends";

/// The shortest time between two checks of the lock. An idle broker makes none, and its files do not change.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The longest pause, so that a backup that hangs does not fill the disk.
const PAUSE_MAX: Duration = Duration::from_mins(15);

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    /// The file may exist.
    Paused { until: Duration },
    /// The pause ended before the backup did, which must release its lock to get another.
    Expired,
}

/// The pause must end, but the file could not be removed.
const OVERDUE: State = State::Paused {
    until: Duration::ZERO,
};

#[derive(Debug, Default)]
pub(in crate::broker) struct Backup {
    state: State,
    next_check: Duration,
}

impl Backup {
    /// When to check the lock again, if cleanup is paused.
    pub(in crate::broker) fn paused_until(&self) -> Option<Duration> {
        matches!(self.state, State::Paused { .. }).then_some(self.next_check)
    }
}

impl<F: Fs> Store<F> {
    /// Starts or ends the pause for a backup.
    pub(in crate::broker) fn backup_slice(&mut self, now: Duration) {
        if now < self.backup.next_check || self.ownership.is_refused() {
            return;
        }
        self.backup.next_check = now + CHECK_INTERVAL;
        let root = &self.settings.data_dir;
        let is_requested = self.fs.is_locked(&root.join(TOPICS));
        let has_space = || {
            let free = self.fs.free_bytes(root).unwrap_or(u64::MAX);
            free > self.settings.min_free_bytes
        };
        self.backup.state = match self.backup.state {
            State::Idle if is_requested && has_space() => {
                let until = match self.write_backup_ends() {
                    Ok(()) => now + PAUSE_MAX,
                    Err(error) => {
                        log::warn!("{BACKUP_ENDS} cannot be written for a backup: {error}");
                        now
                    }
                };
                log::debug!("retention and compaction pause for a backup");
                State::Paused { until }
            }
            State::Paused { until } if !is_requested || now >= until || !has_space() => {
                if self.remove_backup_ends() {
                    log::debug!("retention and compaction resume");
                    State::Expired
                } else {
                    OVERDUE
                }
            }
            unchanged => unchanged,
        };
        if self.backup.state == State::Expired && !is_requested {
            self.backup.state = State::Idle;
        }
        let is_paused = self.backup.paused_until().is_some();
        self.context.are_snapshots_paused.set(is_paused);
    }

    /// Tells a backup that the ends no longer hold, and returns whether that succeeded. If not, cleanup is paused until a later check succeeds.
    pub(in crate::broker) fn remove_backup_ends(&mut self) -> bool {
        let path = self.settings.data_dir.join(BACKUP_ENDS);
        if self.fs.exists(&path).unwrap_or(true)
            && let Err(error) = self.fs.remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            if mem::replace(&mut self.backup.state, OVERDUE) != OVERDUE {
                log::warn!("cleanup is paused until {BACKUP_ENDS} can be removed: {error}");
            }
            return false;
        }
        true
    }

    /// Needs no sync: a power cut also ends the backup.
    fn write_backup_ends(&mut self) -> io::Result<()> {
        let mut whole: Vec<_> = self.unserved.keys().cloned().collect();
        if self.journal.is_kept() {
            whole.extend(JOURNAL.map(|file| format!("./{file}")));
        }
        let mut text = String::new();
        for partition in self.partitions.iter() {
            let Some(topic) = self.topics.get(partition.topic) else {
                continue;
            };
            let (name, number, log) = (&topic.name, partition.number, &partition.log);
            if log.is_offline() {
                whole.push(format!("./{}", partition_dir_name(name, number)));
            }
            let id = if topic.has_duplicate_id {
                0
            } else {
                u128::from_be_bytes(topic.uuid)
            };
            let (start, last) = (log.log_start_offset(), log.accepted_end());
            let (end, base, bytes) = (last.offset, last.base, last.position);
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{name} {id:x} {number} {start} {end} {base} {bytes}");
        }
        for name in whole {
            let _ = writeln!(text, "whole {name}");
        }
        text.push_str("end\n");
        self.remove_backup_ends();
        let path = self.settings.data_dir.join(BACKUP_ENDS);
        self.fs
            .open(&path, OpenMode::CreateNew)?
            .write_all_at(text.as_bytes(), 0)
    }
}
