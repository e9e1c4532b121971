//! All files at one point. The writer and a restore both get it by applying the same points.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use super::blocks::unusable;
use super::entry::Entry;
use super::extent::Extent;
use super::point::{Change, EndChanges, Header, LogEnd, Point};
use crate::backup::ends::{End, Ends};
use crate::storage::data_dir::{parse_partition_dir, partition_dir_name};

/// A clone shares the entries.
#[derive(Debug, Default, Clone)]
pub(crate) struct Manifest {
    pub(crate) entries: BTreeMap<String, Arc<Entry>>,
    ends: HashMap<String, LogEnd>,
    /// `None` if the point has no ends.
    whole: Option<Vec<String>>,
}

impl Manifest {
    pub(crate) fn apply(&mut self, point: &Point) -> io::Result<()> {
        let Header { copy, number, .. } = &point.header;
        let mismatch = || {
            unusable(
                &format!("{number} of {copy}"),
                "does not match the earlier points",
            )
        };
        for path in &point.removed {
            self.entries.remove(path).ok_or_else(mismatch)?;
        }
        for Change { path, keep, entry } in &point.changed {
            if *keep == 0 {
                self.entries.insert(path.clone(), Arc::clone(entry));
                continue;
            }
            let stored = self
                .entries
                .get_mut(path)
                .filter(|stored| stored.length >= *keep);
            let stored = Arc::make_mut(stored.ok_or_else(mismatch)?);
            let mut extents = stored.take_prefix(*keep);
            extents.extend_from_slice(&entry.extents);
            *stored = entry.with_extents(extents);
        }
        self.whole = point.ends.as_ref().map(|ends| ends.whole.clone());
        if let Some(ends) = &point.ends {
            for name in &ends.removed {
                self.ends.remove(name);
            }
            self.ends.extend(ends.changed.iter().cloned());
        } else if !point.header.is_format_1 {
            self.ends.clear();
        }
        Ok(())
    }

    /// The point that turns an empty manifest into this one.
    pub(crate) fn describe(&self, header: Header) -> Point {
        let change = |(path, entry): (&String, &Arc<Entry>)| Change {
            path: path.clone(),
            keep: 0,
            entry: Arc::clone(entry),
        };
        Point {
            header,
            changed: self.entries.iter().map(change).collect(),
            ends: self.all_ends(),
            ..Point::default()
        }
    }

    /// The changes that give an empty manifest these ends.
    pub(crate) fn all_ends(&self) -> Option<EndChanges> {
        self.ends().map(|ends| Self::default().end_changes(&ends))
    }

    /// The change that gives `path` this entry; `None` if it has it.
    pub(crate) fn change(&self, path: &str, entry: Arc<Entry>) -> Option<Change> {
        let stored = self.entries.get(path);
        if stored == Some(&entry) {
            return None;
        }
        let appended = stored.and_then(|stored| {
            let added = entry.extents.strip_prefix(stored.extents.as_slice())?;
            Some((stored.length, Arc::new(entry.with_extents(added.to_vec()))))
        });
        let (keep, entry) = appended.unwrap_or((0, entry));
        Some(Change {
            path: path.to_owned(),
            keep,
            entry,
        })
    }

    pub(crate) fn end_changes(&self, ends: &Ends) -> EndChanges {
        let mut removed: HashSet<_> = self.ends.keys().collect();
        let mut changed = Vec::new();
        for (topic, named) in &ends.topics {
            for (&number, end) in &named.partitions {
                let name = partition_dir_name(topic, number);
                let end = (end.log_start, end.offset, end.base, end.bytes);
                removed.remove(&name);
                if self.ends.get(&name) != Some(&end) {
                    changed.push((name, end));
                }
            }
        }
        EndChanges {
            removed: removed.into_iter().cloned().collect(),
            changed,
            whole: ends.whole.iter().cloned().collect(),
        }
    }

    pub(crate) fn ends(&self) -> Option<Ends> {
        let mut ends = Ends::default();
        ends.whole.extend(self.whole.clone()?);
        for (name, &(log_start, offset, base, bytes)) in &self.ends {
            if let Some((topic, number)) = parse_partition_dir(name) {
                let topic = ends.topics.entry(topic.to_owned()).or_default();
                topic.partitions.insert(
                    number,
                    End {
                        log_start,
                        offset,
                        base,
                        bytes,
                    },
                );
            }
        }
        Some(ends)
    }

    /// Everything below a directory, by path.
    pub(crate) fn below(
        &self,
        dir: &str,
    ) -> std::collections::btree_map::Range<'_, String, Arc<Entry>> {
        // `0` is the character after `/`.
        self.entries.range(format!("{dir}/")..format!("{dir}0"))
    }

    pub(crate) fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.entries.values().flat_map(|entry| &entry.extents)
    }

    /// The size of all files.
    pub(crate) fn bytes(&self) -> u64 {
        self.entries
            .values()
            .map(|entry| entry.length)
            .fold(0, u64::saturating_add)
    }
}

/// The directory of the root that a path is below.
pub(crate) fn top_directory(path: &str) -> Option<&str> {
    path.split_once('/').map(|(dir, _)| dir)
}
