//! Committed offsets that are deleted in memory and not yet on the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::Entry;
use super::offset_record::{self, Place};
use crate::util::work;

/// The offsets of a deleted topic, by group.
type Deleted = Vec<(Rc<[u8]>, BTreeMap<u32, Entry>)>;

/// The keys of deleted offsets, until a null value is written for each.
#[derive(Debug, Default)]
pub(in crate::groups) struct Tombstones {
    by_topic: BTreeMap<Rc<str>, BTreeSet<Box<[u8]>>>,
    /// Offsets whose keys are built only when they are written: one topic can have a million.
    deleted: BTreeMap<Rc<str>, Deleted>,
    /// The offset after the last null value in `__consumer_offsets`.
    end: i64,
}

impl Tombstones {
    /// Whether all are written.
    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.by_topic.is_empty() && self.deleted.is_empty()
    }

    pub(in crate::groups) fn insert(&mut self, topic: &Rc<str>, key: Box<[u8]>) {
        let keys = self.by_topic.entry(Rc::clone(topic)).or_default();
        keys.insert(key);
    }

    /// Nothing may be committed in the topic before [`Self::take_topic`].
    pub(super) fn insert_topic(&mut self, topic: &str, offsets: Deleted) {
        if !offsets.is_empty() {
            self.deleted
                .entry(topic.into())
                .or_default()
                .extend(offsets);
        }
    }

    /// Whether the next flush continues with tombstones of this deleted topic.
    #[inline]
    pub(in crate::groups) fn is_deleting(&self, topic: &[u8]) -> bool {
        !self.deleted.is_empty()
            && std::str::from_utf8(topic).is_ok_and(|topic| self.deleted.contains_key(topic))
    }

    /// Adds keys of a deleted topic to `taken`, until that has `most`.
    fn take_deleted(&mut self, topic: &Rc<str>, most: usize, taken: &mut Vec<Box<[u8]>>) {
        while taken.len() < most
            && let Some(groups) = self.deleted.get_mut(topic)
        {
            let Some((group, entries)) = groups.last_mut() else {
                self.deleted.remove(topic);
                break;
            };
            match entries.pop_first() {
                Some((partition, entry)) if entry.commit.is_some() => {
                    work::charge(work::CALL / 2);
                    taken.push(offset_record::key(Place::new(group, topic, partition)));
                }
                Some(_) => {}
                None => drop(groups.pop()),
            }
        }
    }

    /// The offset is committed anew.
    pub(super) fn remove(&mut self, topic: &str, key: impl FnOnce() -> Box<[u8]>) {
        if let Some(keys) = self.by_topic.get_mut(topic) {
            keys.remove(&key());
        }
    }

    /// Takes out up to `most` keys.
    pub(super) fn take(&mut self, most: usize) -> Vec<Box<[u8]>> {
        let mut taken = self.take_keys(most);
        while taken.len() < most
            && let Some(topic) = self.deleted.keys().next().cloned()
        {
            self.take_deleted(&topic, most, &mut taken);
        }
        taken
    }

    fn take_keys(&mut self, most: usize) -> Vec<Box<[u8]>> {
        let mut taken = Vec::new();
        while taken.len() < most
            && let Some(mut of_topic) = self.by_topic.first_entry()
        {
            match of_topic.get_mut().pop_first() {
                Some(key) => taken.push(key),
                None => drop(of_topic.remove()),
            }
        }
        taken
    }

    /// Takes out all keys of one topic.
    pub(in crate::groups) fn take_topic(&mut self, topic: &str) -> Vec<Box<[u8]>> {
        let topic: Rc<str> = topic.into();
        let keys = self.by_topic.remove(&topic).into_iter().flatten();
        let mut taken = keys.collect();
        self.take_deleted(&topic, usize::MAX, &mut taken);
        taken
    }

    /// Takes out all keys. Those of deleted topics can wait, because startup drops such offsets.
    pub(in crate::groups) fn take_all(&mut self) -> Vec<Box<[u8]>> {
        self.take_keys(usize::MAX)
    }

    /// All null values so far are below this offset.
    pub(in crate::groups) fn note_end(&mut self, offset: i64) {
        self.end = self.end.max(offset);
    }

    /// Once the log is durable up to this offset, no deleted offset comes back with a start.
    pub(in crate::groups) fn end(&self) -> i64 {
        self.end
    }
}
