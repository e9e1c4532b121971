//! Group metadata as records of `__consumer_offsets`: the key is `=<tag> <group>` or `=<tag> <group> <member>`, the value is JSON.
//!
//! Membership changes take effect at once and are written by the flush of their turn, before any response leaves. A failed write is
//! retried and refuses nobody, so that consumers keep working on a full disk.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::api::quoted;
use crate::api::word::{escape, unescape};

/// The largest record that fits a segment of the topic.
const RECORD_BYTES_MAX: usize = 1_000_000;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What a metadata record is about.
#[derive(Debug)]
pub(in crate::broker) struct Key {
    pub(in crate::broker) tag: String,
    pub(in crate::broker) group: String,
    /// Empty in a record about the whole group.
    pub(in crate::broker) member: String,
}

impl Key {
    /// `None` for other keys. Those of offsets never have a lower-case letter after `=`.
    pub(in crate::broker) fn parse(key: &[u8]) -> Option<Self> {
        let rest = key
            .strip_prefix(b"=")
            .filter(|rest| rest.first().is_some_and(u8::is_ascii_lowercase))?;
        let mut words = rest.split(|&byte| byte == b' ');
        let mut next =
            || String::from_utf8(unescape(words.next().unwrap_or_default())?.into_owned()).ok();
        Some(Self {
            tag: next()?,
            group: next()?,
            member: next()?,
        })
    }
}

/// The key with these words: tag, group and, if any, member.
pub(in crate::broker) fn key(words: &[&str]) -> Vec<u8> {
    let words: Vec<_> = words.iter().map(|word| escape(word.as_bytes())).collect();
    [&b"="[..], &words.join(&b' ')].concat()
}

/// Records to be written, by key; `None` is a tombstone.
#[derive(Debug, Default)]
pub(in crate::broker) struct Changes(pub(in crate::broker) BTreeMap<Vec<u8>, Option<Vec<u8>>>);

impl Changes {
    pub(super) fn put(&mut self, words: &[&str], value: &impl Serialize) {
        let key = key(words);
        let value = serde_json::to_vec(value).ok();
        let value = value.filter(|value| key.len() + value.len() <= RECORD_BYTES_MAX);
        if value.is_none() {
            log::warn!(
                "the record {} exceeds {RECORD_BYTES_MAX} bytes and is not stored: its group rebalances after a restart",
                quoted(&key)
            );
        }
        self.0.insert(key, value);
    }

    pub(super) fn delete(&mut self, words: &[&str]) {
        self.0.insert(key(words), None);
    }
}

/// Changes that wait for a flush, failed ones included.
#[derive(Debug, Default)]
pub(in crate::broker) struct Backlog {
    changes: Changes,
    /// The size of the changes that failed in the last attempt.
    failed_bytes: usize,
    due: Duration,
}

impl Backlog {
    pub(in crate::broker) fn add(&mut self, changes: &mut Changes) {
        self.changes.0.extend(std::mem::take(&mut changes.0));
    }

    pub(in crate::broker) fn due(&self) -> Option<Duration> {
        (!self.changes.0.is_empty()).then_some(self.due)
    }

    pub(in crate::broker) fn take(&mut self) -> Changes {
        (self.failed_bytes, self.due) = (0, Duration::ZERO);
        std::mem::take(&mut self.changes)
    }

    /// Queues a failed change again. Beyond the memory limit it is dropped, which costs a rebalance after a restart.
    pub(in crate::broker) fn retry(
        &mut self,
        key: Vec<u8>,
        value: Option<Vec<u8>>,
        mono: Duration,
    ) {
        self.due = mono.saturating_add(RETRY_INTERVAL);
        self.failed_bytes += 100 + key.len() + value.as_ref().map_or(0, Vec::len);
        if self.failed_bytes <= super::MEMBERSHIP_BYTES_MAX {
            self.changes.0.entry(key).or_insert(value);
        }
    }
}

/// The last records of groups `G` and their members `M` during a replay.
#[derive(Debug)]
pub(in crate::broker) struct Replayed<G, M>(
    pub(in crate::broker) BTreeMap<String, (Option<G>, BTreeMap<String, M>)>,
);

impl<G, M> Default for Replayed<G, M> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<G: serde::de::DeserializeOwned, M: serde::de::DeserializeOwned> Replayed<G, M> {
    pub(in crate::broker) fn apply(
        &mut self,
        key: Key,
        value: Option<&[u8]>,
    ) -> serde_json::Result<()> {
        let (group, members) = self.0.entry(key.group.clone()).or_default();
        match value {
            _ if key.member.is_empty() => *group = value.map(serde_json::from_slice).transpose()?,
            Some(value) => drop(members.insert(key.member, serde_json::from_slice(value)?)),
            None => drop(members.remove(&key.member)),
        }
        if group.is_none() && members.is_empty() {
            self.0.remove(&key.group);
        }
        Ok(())
    }
}
