//! Committed offsets that are forgotten in memory and not yet on the disk.

#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The topic of a forgotten offset, and the key of its record.
pub(in crate::broker) type ForgottenKey = (Rc<str>, Box<[u8]>);

/// Interval between tries to write them.
const RETRY: Duration = Duration::from_secs(1);

/// The keys of forgotten offsets, until a null value is written for each.
#[derive(Debug, Default)]
pub(in crate::broker) struct Forgotten {
    by_topic: BTreeMap<Rc<str>, BTreeSet<Box<[u8]>>>,
    /// When they are written, by the monotonic clock.
    due: Duration,
    /// The offset behind the last null value in `__consumer_offsets`.
    end: i64,
}

impl Forgotten {
    /// Whether all are written.
    pub(in crate::broker) fn is_empty(&self) -> bool {
        self.by_topic.is_empty()
    }

    /// When the next flush that writes them is due.
    pub(in crate::broker) fn due(&self) -> Option<Duration> {
        (!self.is_empty()).then_some(self.due)
    }

    pub(in crate::broker) fn insert(&mut self, topic: &Rc<str>, key: Box<[u8]>) {
        let keys = self.by_topic.entry(Rc::clone(topic)).or_default();
        keys.insert(key);
    }

    /// The offset is committed anew.
    pub(super) fn remove(&mut self, topic: &str, key: impl FnOnce() -> Box<[u8]>) {
        if let Some(keys) = self.by_topic.get_mut(topic) {
            keys.remove(&key());
        }
    }

    /// Takes out up to `most` keys that are due.
    pub(super) fn take(&mut self, most: usize, mono: Duration) -> Vec<ForgottenKey> {
        let mut taken = Vec::new();
        if self.due > mono {
            return taken;
        }
        while taken.len() < most
            && let Some(mut of_topic) = self.by_topic.first_entry()
        {
            let topic = Rc::clone(of_topic.key());
            match of_topic.get_mut().pop_first() {
                Some(key) => taken.push((topic, key)),
                None => drop(of_topic.remove()),
            }
        }
        taken
    }

    /// Takes out all keys of one topic, due or not.
    pub(in crate::broker) fn take_topic(&mut self, topic: &str) -> Vec<ForgottenKey> {
        let Some((topic, keys)) = self.by_topic.remove_entry(topic) else {
            return Vec::new();
        };
        let keys = keys.into_iter().map(|key| (Rc::clone(&topic), key));
        keys.collect()
    }

    /// Takes out all keys, due or not.
    pub(in crate::broker) fn take_all(&mut self) -> Vec<ForgottenKey> {
        self.take(usize::MAX, Duration::MAX)
    }

    /// Puts a key back whose null value could not be written.
    pub(in crate::broker) fn retry(&mut self, (topic, key): ForgottenKey, mono: Duration) {
        self.insert(&topic, key);
        self.due = mono.saturating_add(RETRY);
    }

    /// All null values so far are below this offset.
    pub(in crate::broker) fn note_end(&mut self, offset: i64) {
        self.end = self.end.max(offset);
    }

    /// Once the log is durable up to this offset, no forgotten offset comes back with a start.
    pub(in crate::broker) fn end(&self) -> i64 {
        self.end
    }
}
