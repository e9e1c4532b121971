//! The replay of a queue's dead letters, as a state machine without I/O. The command and the HTTP API only perform its [`Action`]s.
//!
//! A replay reads the dead-letter topic as a consumer group. It commits that group's offset in the transaction that writes the records,
//! so an interrupted or repeated replay returns each record once. If it stops at a letter, all earlier ones have been returned.

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use super::share::{DEAD_LETTER_HEADER_PREFIX, REPLAY_GROUP_SUFFIX};
use super::{offsets_text, quoted};
use crate::ordered::CollectTree;

/// A record of the dead-letter topic.
pub(crate) struct Candidate<'r> {
    pub(crate) offset: i64,
    pub(crate) key: Option<&'r [u8]>,
    pub(crate) value: Option<&'r [u8]>,
    pub(crate) headers: Vec<(&'r [u8], Option<&'r [u8]>)>,
}

/// An original record, and where it returns to. It gets a new timestamp, so that retention does not delete it at once.
#[derive(Debug)]
pub(crate) struct Letter {
    /// In the dead-letter topic.
    offset: i64,
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// What the broker currently has for a partition of the dead-letter topic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionState {
    /// `None` if the caller's protocol has no topic ids.
    pub(crate) topic_id: Option<[u8; 16]>,
    pub(crate) earliest: i64,
    pub(crate) latest: i64,
    /// The offset of the replay's group.
    pub(crate) committed: Option<i64>,
}

/// What the caller does next in [`Replay::partition`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action<E> {
    /// Read any part from the start of this range, and call [`Replay::on_read`].
    Read(Range<i64>),
    /// Write [`Replay::letters`] and commit this offset in one transaction; then call [`Replay::on_stored`], or [`Replay::on_refused`] after
    /// aborting. The partition's state must not have changed when the transaction has begun.
    Store(i64),
    /// Continue with the next partition, if there is one.
    Advance,
    Stop(Stop<E>),
}

/// Why a replay ends early.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Stop<E> {
    pub(crate) message: String,
    /// The caller's error for a letter; `None` if the topic or the group was replaced.
    pub(crate) cause: Option<E>,
}

/// The progress in one partition of the dead-letter topic.
#[derive(Debug)]
struct Progress {
    partition: u32,
    /// The state at the start, with the current committed offset. Records that fail again come after its end, and wait for the next replay.
    known: PartitionState,
    /// Every letter before this offset is returned, skipped or pending.
    read_end: i64,
}

/// `E` is the caller's type of errors.
#[derive(Debug)]
pub(crate) struct Replay<E> {
    queue: String,
    /// The dead-letter topic.
    pub(crate) topic: String,
    /// The group that stores the position. Also the transactional id, which fences a concurrent replay.
    pub(crate) group: String,
    is_dry_run: bool,
    unfinished: VecDeque<Progress>,
    /// Read from the first of them, and not yet returned.
    pending: Vec<Letter>,
    /// The most letters in one transaction. Each refusal halves it, until the refused letter is alone.
    letters_max: usize,
    /// The offset of a letter that cannot be returned, and why.
    blocker: Option<(i64, E)>,
    /// The records returned to each partition that the queue reads.
    counts: BTreeMap<(String, u32), u64>,
    /// The origin and a hash of the content of each new letter: a crash of the broker can repeat one.
    seen: HashSet<(u32, i64, u64)>,
    hasher: RandomState,
    /// The number of offline partitions, deleted and damaged ranges, and untrusted letters.
    pub(crate) skipped: usize,
    /// Gets the reason for each of them.
    report_skip: fn(&str),
}

impl<E> Replay<E> {
    /// `sources` are the partitions that the queue reads.
    pub(crate) fn new(
        queue: &str,
        topic: String,
        sources: impl Iterator<Item = (String, u32)>,
        is_dry_run: bool,
        report_skip: fn(&str),
    ) -> Self {
        Self {
            queue: queue.to_owned(),
            topic,
            group: format!("{queue}{REPLAY_GROUP_SUFFIX}"),
            is_dry_run,
            unfinished: VecDeque::new(),
            pending: Vec::new(),
            letters_max: usize::MAX,
            blocker: None,
            counts: sources.map(|source| (source, 0)).collect_tree(),
            seen: HashSet::new(),
            hasher: RandomState::new(),
            skipped: 0,
            report_skip,
        }
    }

    /// Adds a partition of the dead-letter topic. An offline one has no state.
    pub(crate) fn add_partition(&mut self, partition: u32, state: Option<PartitionState>) {
        let Some(known) = state else {
            return self.skip(&format!(
                "{}/{partition} is offline and is skipped; the broker's log has the cause",
                self.topic
            ));
        };
        let read_end = known.committed.unwrap_or(0).max(0);
        if read_end < known.latest {
            self.unfinished.push_back(Progress {
                partition,
                known,
                read_end,
            });
        }
    }

    /// The partition of the next action; `None` when the replay is complete.
    pub(crate) fn partition(&self) -> Option<u32> {
        self.unfinished.front().map(|progress| progress.partition)
    }

    /// Decides on the next action, given the state of [`Self::partition`].
    pub(crate) fn next_action(&mut self, state: PartitionState) -> Action<E> {
        let Some(Progress {
            partition,
            known,
            read_end,
        }) = self.unfinished.front_mut()
        else {
            return Action::Advance;
        };
        let topic = &self.topic;
        if state.topic_id != known.topic_id
            || state.latest < known.latest
            || state.committed < known.committed
        {
            let message = format!(
                "{topic} was deleted during the replay, or the replay's position was moved back; replay again"
            );
            return Action::Stop(Stop {
                message,
                cause: None,
            });
        }
        // A concurrent replay or a reset may have moved the position forward.
        known.committed = state.committed;
        let committed = state.committed.unwrap_or(0);
        *read_end = committed.max(*read_end);
        self.pending.retain(|letter| letter.offset >= committed);
        if *read_end < state.earliest && self.pending.is_empty() && self.blocker.is_none() {
            self.skipped += 1;
            (self.report_skip)(&format!(
                "the records at {} of {topic}/{partition} were deleted before they were replayed",
                offsets_text(*read_end, state.earliest - 1)
            ));
            *read_end = state.earliest;
        }
        // This also commits before the first read. Deleting the topic deletes that offset, which reveals it to a caller without topic ids.
        if !self.is_dry_run && state.committed != Some(*read_end) {
            let following = self.pending.get(self.letters_max);
            return Action::Store(following.map_or(*read_end, |letter| letter.offset));
        }
        if let Some((offset, cause)) = self.blocker.take() {
            let message = format!(
                "cannot return the dead letter at offset {offset} of {topic}/{partition} (to skip it, reset group '{}' to offset {} in that partition)",
                quoted(self.group.as_bytes()),
                offset + 1
            );
            return Action::Stop(Stop {
                message,
                cause: Some(cause),
            });
        }
        if *read_end < known.latest {
            return Action::Read(*read_end..known.latest);
        }
        self.unfinished.pop_front();
        Action::Advance
    }

    /// Takes the records of a read that ended before `next_offset`.
    ///
    /// A letter is skipped if its headers name no partition that the user sees the queue read. But if `check_visible` fails for its topic,
    /// the letter may be genuine, and the replay stops at it.
    pub(crate) fn on_read<'r>(
        &mut self,
        records: impl Iterator<Item = Candidate<'r>>,
        next_offset: i64,
        mut check_visible: impl FnMut(&str) -> Result<(), E>,
    ) {
        let Some(progress) = self.unfinished.front_mut() else {
            return;
        };
        let partition = progress.partition;
        let range = progress.read_end..next_offset.min(progress.known.latest);
        progress.read_end = range.end.max(range.start);
        self.letters_max = usize::MAX;
        for record in records.filter(|record| range.contains(&record.offset)) {
            if record.header("group") != Some(&self.queue) {
                continue;
            }
            if let Some((topic, partition, offset)) = self.origin(&record) {
                let content = self.hasher.hash_one((topic, record.key, record.value));
                if self.seen.insert((partition, offset, content)) {
                    self.pending.push(record.to_letter(topic, partition));
                }
            } else if let Some(Err(cause)) = record.header("topic").map(&mut check_visible) {
                self.block_at(record.offset, cause);
                break;
            } else {
                self.skip(&format!(
                    "{}/{partition} offset {}: skipped, because its headers name no partition that the queue reads",
                    self.topic, record.offset
                ));
            }
        }
        if self.is_dry_run {
            self.count_returned();
        }
    }

    /// The letters of an [`Action::Store`].
    pub(crate) fn letters(&self) -> &[Letter] {
        self.pending
            .get(..self.letters_max)
            .unwrap_or(&self.pending)
    }

    /// The transaction of [`Action::Store`] with this offset is committed.
    pub(crate) fn on_stored(&mut self, offset: i64) {
        self.count_returned();
        if let Some(progress) = self.unfinished.front_mut() {
            progress.known.committed = Some(offset);
        }
    }

    /// One of the letters of an [`Action::Store`] was refused, and nothing was stored.
    pub(crate) fn on_refused(&mut self, cause: E) {
        match self.letters() {
            [letter] => self.block_at(letter.offset, cause),
            letters => self.letters_max = (letters.len() / 2).max(1),
        }
    }

    /// Notes records that the replay passes without returning them.
    pub(crate) fn skip(&mut self, reason: &str) {
        self.skipped += 1;
        (self.report_skip)(reason);
    }

    /// Each topic and partition to which records were returned, with their number.
    pub(crate) fn returned(&self) -> impl Iterator<Item = (&str, u32, u64)> {
        let used = self.counts.iter().filter(|(_, count)| **count > 0);
        used.map(|((topic, partition), count)| (topic.as_str(), *partition, *count))
    }

    /// Whether the current partition has records left to read or to write.
    pub(crate) fn has_records(&self) -> bool {
        let current = self.unfinished.front();
        !self.pending.is_empty()
            || current.is_some_and(|progress| progress.read_end < progress.known.latest)
    }

    /// How many letters it remembers, to recognize repeated ones.
    pub(crate) fn remembered(&self) -> usize {
        self.seen.len()
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending.iter().map(Letter::bytes).sum()
    }

    /// The original topic, partition and offset, if the queue reads that partition.
    fn origin<'r>(&self, record: &Candidate<'r>) -> Option<(&'r str, u32, i64)> {
        let topic = record.header("topic")?;
        let partition = record.header("partition")?.parse().ok()?;
        let offset = record.header("offset")?.parse().ok()?;
        let is_read = self.counts.contains_key(&(topic.to_owned(), partition));
        is_read.then_some((topic, partition, offset))
    }

    /// Makes the replay stop once the letters before this offset are returned.
    fn block_at(&mut self, offset: i64, cause: E) {
        self.blocker = Some((offset, cause));
        self.pending.retain(|letter| letter.offset < offset);
        if let Some(progress) = self.unfinished.front_mut() {
            progress.read_end = offset;
        }
    }

    fn count_returned(&mut self) {
        let count = self.letters().len();
        for letter in self.pending.drain(..count) {
            *self
                .counts
                .entry((letter.topic, letter.partition))
                .or_default() += 1;
        }
    }
}

impl<'r> Candidate<'r> {
    /// One of the headers that the broker adds to a dead letter.
    fn header(&self, wanted: &str) -> Option<&'r str> {
        let &(_, value) = self.headers.iter().find(|(name, _)| {
            name.strip_prefix(DEAD_LETTER_HEADER_PREFIX.as_bytes()) == Some(wanted.as_bytes())
        })?;
        str::from_utf8(value?).ok()
    }

    fn to_letter(&self, topic: &str, partition: u32) -> Letter {
        let prefix = DEAD_LETTER_HEADER_PREFIX.as_bytes();
        let original = self
            .headers
            .iter()
            .filter(|(name, _)| !name.starts_with(prefix));
        Letter {
            offset: self.offset,
            topic: topic.to_owned(),
            partition,
            key: self.key.map(Vec::from),
            value: self.value.map(Vec::from),
            headers: original
                .map(|&(name, value)| (name.to_vec(), value.map(Vec::from)))
                .collect(),
        }
    }
}

impl Letter {
    /// The size of its key, value and headers.
    pub(crate) fn bytes(&self) -> usize {
        let headers = self
            .headers
            .iter()
            .flat_map(|(name, value)| value.iter().chain([name]));
        self.key
            .iter()
            .chain(&self.value)
            .chain(headers)
            .map(Vec::len)
            .sum()
    }
}
