//! Which dead letters a replay returns, and where to. The command and the HTTP API share this, and their position.
//!
//! A replay reads the dead-letter topic as a consumer group. It commits that group's offset in the transaction that writes the records,
//! so an interrupted or repeated replay returns each record once.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use super::share::{DEAD_LETTER_HEADER_PREFIX, REPLAY_GROUP_SUFFIX};

/// What a record of the dead-letter topic is to a replay.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Letter<'r> {
    /// It returns to this topic and partition.
    New(&'r str, u32),
    /// It belongs to another queue, or repeats an earlier one.
    Other,
    /// Its headers name no partition that the user sees the queue read, but perhaps a topic. If the user cannot describe that, the
    /// letter may be genuine, and the replay must not pass it.
    Untrusted(Option<&'r str>),
}

#[derive(Debug)]
pub(crate) struct DeadLetters {
    queue: String,
    /// The group that stores the position. Also the transactional id, which fences a concurrent replay.
    pub(crate) group: String,
    /// The records returned to each partition that the queue reads.
    pub(crate) counts: BTreeMap<(String, u32), u64>,
    /// The origin and a hash of the content of each new letter: a crash of the broker can repeat one.
    pub(crate) seen: HashSet<(u32, i64, u64)>,
    hasher: RandomState,
}

impl DeadLetters {
    pub(crate) fn new(queue: &str, sources: impl Iterator<Item = (String, u32)>) -> Self {
        Self {
            queue: queue.to_owned(),
            group: format!("{queue}{REPLAY_GROUP_SUFFIX}"),
            counts: sources.map(|source| (source, 0)).collect(),
            seen: HashSet::new(),
            hasher: RandomState::new(),
        }
    }

    pub(crate) fn classify<'r>(
        &mut self,
        headers: &[(&'r [u8], Option<&'r [u8]>)],
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Letter<'r> {
        let header = |wanted: &str| {
            let &(_, value) = headers.iter().find(|(name, _)| {
                name.strip_prefix(DEAD_LETTER_HEADER_PREFIX.as_bytes()) == Some(wanted.as_bytes())
            })?;
            str::from_utf8(value?).ok()
        };
        if header("group") != Some(&self.queue) {
            return Letter::Other;
        }
        let origin = || {
            let (topic, partition) = (header("topic")?, header("partition")?.parse().ok()?);
            let is_read = self.counts.contains_key(&(topic.to_owned(), partition));
            is_read.then_some((topic, partition, header("offset")?.parse().ok()?))
        };
        let Some((topic, partition, offset)) = origin() else {
            return Letter::Untrusted(header("topic"));
        };
        let content = self.hasher.hash_one((topic, key, value));
        if self.seen.insert((partition, offset, content)) {
            Letter::New(topic, partition)
        } else {
            Letter::Other
        }
    }

    pub(crate) fn count(&mut self, topic: &str, partition: u32) {
        *self.counts.entry((topic.into(), partition)).or_default() += 1;
    }
}

/// Whether a dead letter's header belongs to the original record.
pub(crate) fn is_original_header(name: &[u8]) -> bool {
    !name.starts_with(DEAD_LETTER_HEADER_PREFIX.as_bytes())
}
