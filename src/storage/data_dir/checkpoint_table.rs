//! The contents of recovery-point or log-start-offset in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// One of the files.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) offsets: Offsets,
    /// Whether something moved since it was written.
    pub(super) is_dirty: bool,
    /// Topics with lines that are removed here, but may still be in the file.
    pub(super) removed: BTreeSet<String>,
    /// The number of lines at the last write; 0 before the first.
    pub(super) written_lines: usize,
    /// Why the file could not be read, if it may be intact.
    pub(super) read_error: Option<std::io::Error>,
}

impl Table {
    pub(super) fn get(&self, topic: &str, partition: u32) -> Option<i64> {
        self.offsets.get(topic)?.get(&partition).copied()
    }

    pub(super) fn raise(&mut self, topic: &str, partition: u32, offset: i64) {
        if let Some(found) = self
            .offsets
            .get_mut(topic)
            .and_then(|partitions| partitions.get_mut(&partition))
        {
            self.is_dirty |= offset > *found;
            *found = offset.max(*found);
            return;
        }
        self.offsets
            .entry(topic.to_owned())
            .or_default()
            .insert(partition, offset);
        self.is_dirty = true;
    }

    pub(super) fn forget(&mut self, topic: &str, partition: u32) {
        if let Some(partitions) = self.offsets.get_mut(topic) {
            self.is_dirty |= partitions.remove(&partition).is_some();
            self.removed.insert(topic.to_owned());
        }
    }

    pub(super) fn remove_from(&mut self, topic: &str, from: u32) {
        let Some(partitions) = self.offsets.get_mut(topic) else {
            return;
        };
        if !partitions.split_off(&from).is_empty() {
            self.is_dirty = true;
            self.removed.insert(topic.to_owned());
        }
        if partitions.is_empty() {
            self.offsets.remove(topic);
        }
    }

    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for (topic, partitions) in &self.offsets {
            for (partition, offset) in partitions {
                // Writing to a String cannot fail.
                let _ = writeln!(text, "{topic} {partition} {offset}");
            }
        }
        text
    }
}

/// What recovery-point and log-start-offset say: offsets by topic and partition.
pub type Offsets = BTreeMap<String, BTreeMap<u32, i64>>;
