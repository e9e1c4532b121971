//! Gives up what is kept only while there is room. Each retention pass checks the room, and so do
//! appends that have used a share of it.

use std::collections::BTreeSet;

use super::{Retention, Rules};
use crate::api::PartitionKey;
use crate::store::logs::Logs;
use crate::store::upkeep::backup::Backup;
use crate::util::ordered::SharedSort;

/// The next check is due when appends have used this fraction of the disk's room, within bounds.
const CHECK_DIVISOR: u64 = 32;
const CHECK_BYTES_MIN: u64 = 1 << 20;
const CHECK_BYTES_MAX: u64 = 256 << 20;

/// A smaller active segment of a table is never sealed early.
const SEAL_BYTES_MIN: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Room {
    /// The broker's count of appended bytes at which the next check is due.
    due_bytes: u64,
    /// The partitions in which retention has left an expired backlog.
    pub(super) backlogs: BTreeSet<PartitionKey>,
    /// Whether held records or a backlog are being deleted because the disk is low.
    is_releasing: bool,
    /// Whether appends wait for that.
    pub(super) is_behind: bool,
}

impl Default for Room {
    fn default() -> Self {
        Self {
            due_bytes: CHECK_BYTES_MIN,
            backlogs: BTreeSet::new(),
            is_releasing: false,
            is_behind: false,
        }
    }
}

impl Retention {
    #[inline]
    pub(in crate::store) fn is_room_check_due(&self, logs: &Logs) -> bool {
        logs.traffic.bytes_in >= self.room.due_bytes
    }

    /// Delays appends that could fill the disk before the data that was given up has left it.
    #[inline]
    pub(in crate::store) fn watch_room(&mut self, logs: &mut Logs, backup: &Backup) {
        if !self.room.is_releasing {
            return;
        }
        logs.removals.files.end_delays();
        let is_releasing = !self.is_idle() || logs.removals.files.due_bytes(logs.turn_start) > 0;
        self.room.is_releasing = is_releasing;
        self.room.is_behind = is_releasing
            && backup.paused_until().is_none()
            && !logs.ownership.is_refused()
            && logs.lacks_append_room();
    }

    pub(in crate::store) fn check_room(&mut self, logs: &Logs) {
        let disk_room = logs.disk_room();
        let step = (disk_room / CHECK_DIVISOR).clamp(CHECK_BYTES_MIN, CHECK_BYTES_MAX);
        self.room.due_bytes = logs.traffic.bytes_in + step;
        let is_disk_low = logs.low_space().is_some();
        self.held.bytes_max = is_disk_low.then(|| logs.holding_bytes_max());
        if is_disk_low {
            self.room.is_releasing |= self.release_held(logs) || !self.room.backlogs.is_empty();
        }
        let is_short = is_disk_low || logs.is_total_nearly_full();
        logs.context.is_space_short.set(is_short);
        if is_short {
            for key in std::mem::take(&mut self.room.backlogs) {
                self.request(key, Rules::All);
            }
        }
        self.seal_largest_tables(logs, disk_room.min(self.total_room(logs)));
    }

    /// Halves the active segments of tables if they exceed half the room.
    fn seal_largest_tables(&mut self, logs: &Logs, room: u64) {
        let size = |key| {
            let log = logs.log(key).filter(|log| log.config().is_table)?;
            Some((log.sealable_bytes(), key))
        };
        let mut tables: Vec<_> = logs
            .partitions
            .keys()
            .into_iter()
            .filter_map(size)
            .collect();
        let total: u64 = tables.iter().map(|(bytes, _)| bytes).sum();
        if total <= room / 2 {
            return;
        }
        tables.retain(|(bytes, _)| *bytes >= SEAL_BYTES_MIN);
        tables.order_by_key(|table| *table);
        let mut left = total;
        while left > total / 2
            && let Some((bytes, key)) = tables.pop()
        {
            self.request(key, Rules::SealTable);
            left -= bytes;
        }
    }
}
