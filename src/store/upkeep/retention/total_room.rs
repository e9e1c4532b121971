//! Warns of a `--retention-total-bytes` that the disk cannot hold: writes then fail before the limit
//! deletes anything.

use std::time::Duration;

use crate::api::units::format_bytes;
use crate::store::logs::Logs;

/// The advised limit, in percent of the room. Under load, the logs reach 1.5 times the limit, and
/// indexes and the journal need space too.
const ADVISED_PERCENT: u64 = 60;

/// The bytes of all logs, and the most that they can reach on this disk.
#[derive(Debug, Clone, Copy)]
struct LogSpace {
    used: u64,
    room: u64,
}

impl Logs {
    /// Call it at startup, once the logs are open.
    pub(in crate::store) fn announce_oversized_total(&self) {
        if let Some(space) = self.room_below_total() {
            log::warn!("{}", self.describe_oversized_total(space));
        }
    }

    /// A generous limit is harmless while most of the room is free.
    pub(crate) fn oversized_total_warning(&self) -> Option<String> {
        let space = self.room_below_total()?;
        (space.used >= space.room / 2).then(|| self.describe_oversized_total(space))
    }

    /// `None` unless the room is less than the limit.
    fn room_below_total(&self) -> Option<LogSpace> {
        let limit = Some(self.settings.retention_total_bytes).filter(|limit| *limit > 0)?;
        let used: u64 = self.partitions.iter().map(|it| it.log.bytes()).sum();
        let deleted = self.removals.files.due_bytes(Duration::MAX);
        let free = self.data_dir.free_bytes().ok()?;
        let room = (used + deleted)
            .saturating_add(free)
            .saturating_sub(self.settings.min_free_bytes);
        (room < limit).then_some(LogSpace { used, room })
    }

    /// Names no limit below `used`, because another program may fill the disk only for a moment.
    fn describe_oversized_total(&self, LogSpace { used, room }: LogSpace) -> String {
        let mebibytes = (room / 100 * ADVISED_PERCENT) >> 20;
        let example = if mebibytes << 20 > used {
            format!(", such as {mebibytes}MiB")
        } else {
            String::new()
        };
        format!(
            "--retention-total-bytes is {}, but the disk has room for only {} of topics, so writes \
             will fail before the limit deletes anything. Add space, or choose a limit that fits\
             {example}; the oldest records above it are then deleted",
            format_bytes(self.settings.retention_total_bytes),
            format_bytes(room)
        )
    }
}
