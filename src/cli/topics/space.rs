//! The disk space that a trim frees. Readers lose records at once, but files go only as a whole.

use indicatif::HumanBytes;

use crate::auth::shell_command;
use crate::client::{Admin, PartitionOffsets};

/// The effect of a trim on the partitions that were added.
#[derive(Debug, Default)]
pub(super) struct Space {
    total_bytes: u64,
    freed_bytes: u64,
    /// Segments that are deleted only when a transaction ends.
    held_bytes: u64,
    /// An estimate of the trimmed records that share a segment with remaining ones.
    stranded_bytes: u64,
    /// The largest such segment: its size, partition and end offset.
    largest_shared: Option<(u64, u32, i64)>,
}

impl Space {
    /// Adds a partition that is about to be trimmed to `start`. It is left out if its segments
    /// cannot be listed, because damage must not prevent a trim.
    pub(super) fn add(
        &mut self,
        admin: &mut Admin,
        topic: &str,
        ends: &PartitionOffsets,
        start: i64,
    ) {
        let Ok((segments, stable_end)) = admin.segment_sizes(topic, ends.partition) else {
            return;
        };
        let next_bases = segments.iter().skip(1).map(|&(base, _)| base);
        for (&(base, bytes), end) in segments.iter().zip(next_bases.chain([ends.latest])) {
            self.total_bytes += bytes;
            if end <= start.min(stable_end) {
                self.freed_bytes += bytes;
            } else if end <= start {
                self.held_bytes += bytes;
            } else if base < start {
                self.stranded_bytes +=
                    bytes.saturating_mul(start.abs_diff(base)) / end.abs_diff(base);
                self.largest_shared = self.largest_shared.max(Some((bytes, ends.partition, end)));
            }
        }
    }

    /// Warns if most of the trimmed records keep their space. `target` is the command's argument.
    pub(super) fn warn(&self, topic: &str, target: &str) {
        let command = |before: &str, target: &str| {
            let words = format!("mini-broker topics trim --before {before}");
            shell_command(&words, target.as_bytes())
        };
        if self.held_bytes > 0 {
            log::warn!(
                "an open transaction keeps {} of trimmed records on disk until it ends; see \
                 `mini-broker transactions list`",
                HumanBytes(self.held_bytes)
            );
        }
        if let Some((bytes, partition, end)) = self.largest_shared
            && self.stranded_bytes > self.freed_bytes
        {
            log::warn!(
                "this trim frees {} of {}, because only whole segments free disk space. `{}` \
                 deletes the rest of a segment of {}; `{}` deletes all records and segments",
                HumanBytes(self.freed_bytes),
                HumanBytes(self.total_bytes),
                command(&end.to_string(), &format!("{topic}/{partition}")),
                HumanBytes(bytes),
                command("latest", target)
            );
        }
    }
}
