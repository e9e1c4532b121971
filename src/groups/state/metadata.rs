//! Group metadata as records of `__consumer_offsets`: the key is `=<tag> <group>` or `=<tag> <group> <member>`, the value is JSON.
//!
//! Membership changes take effect at once and are written by the flush of their turn, before any response leaves. While the log cannot
//! be written they wait in a backlog and refuse nobody, so that consumers keep reading on a full disk.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::api::quoted;
use crate::api::word::{escape, unescape};

/// The largest record that fits a segment of the topic.
const RECORD_BYTES_MAX: usize = 1_000_000;

/// The memory for changes that could not be written.
const BACKLOG_BYTES_MAX: usize = 128 << 20;

/// What a metadata record is about.
#[derive(Debug)]
pub(in crate::groups) struct Key {
    pub(in crate::groups) tag: String,
    pub(in crate::groups) group: String,
    /// Empty in a record about the whole group.
    pub(in crate::groups) member: String,
}

impl Key {
    /// `None` for other keys. Those of offsets never have a lower-case letter after `=`.
    pub(in crate::groups) fn parse(key: &[u8]) -> Option<Self> {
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
pub(in crate::groups) fn key(words: &[&str]) -> Vec<u8> {
    let mut key = Vec::with_capacity(words.iter().map(|word| 1 + word.len()).sum());
    for word in words {
        key.push(if key.is_empty() { b'=' } else { b' ' });
        key.extend_from_slice(&escape(word.as_bytes()));
    }
    key
}

/// Records to be written, by key; `None` is a tombstone.
#[derive(Debug, Default)]
pub(in crate::groups) struct Changes(pub(in crate::groups) BTreeMap<Vec<u8>, Option<Vec<u8>>>);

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

/// Changes that are not stored yet.
#[derive(Debug, Default)]
pub(in crate::groups) struct Backlog {
    changes: Changes,
    bytes: usize,
}

impl Backlog {
    pub(in crate::groups) fn add(&mut self, changes: &mut Changes) {
        while !changes.0.is_empty()
            && let Some((key, value)) = changes.0.pop_first()
        {
            let overhead = 100 + key.len();
            let bytes = |value: Option<&Vec<u8>>| overhead + value.map_or(0, Vec::len);
            self.bytes += bytes(value.as_ref());
            self.bytes -= self
                .changes
                .0
                .insert(key, value)
                .map_or(0, |old| bytes(old.as_ref()));
        }
    }

    pub(in crate::groups) fn is_empty(&self) -> bool {
        self.changes.0.is_empty()
    }

    /// Tombstones come last, so that a torn write leaves one complete copy of a group that changes its protocol.
    pub(in crate::groups) fn records(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let records = self.changes.0.iter();
        let records = records.map(|(key, value)| (key.as_slice(), value.as_deref()));
        let tombstones = records.clone().filter(|(_, value)| value.is_none());
        records
            .filter(|(_, value)| value.is_some())
            .chain(tombstones)
    }

    /// Whether it exceeds its memory. Dropping it costs a rebalance after a restart.
    pub(in crate::groups) fn is_too_large(&self) -> bool {
        self.bytes > BACKLOG_BYTES_MAX
    }

    pub(in crate::groups) fn clear(&mut self) {
        if !self.is_empty() {
            *self = Self::default();
        }
    }
}

/// The last records of groups `G` and their members `M` during a replay.
#[derive(Debug, Default)]
pub(in crate::groups) struct Replayed<G, M>(
    pub(in crate::groups) BTreeMap<String, (Option<G>, BTreeMap<String, M>)>,
);

impl<G: serde::de::DeserializeOwned, M: serde::de::DeserializeOwned> Replayed<G, M> {
    pub(in crate::groups) fn apply(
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
