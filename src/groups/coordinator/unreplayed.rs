//! Counts the dead letters that nobody has replayed, by reading the dead-letter topics.
//!
//! A letter belongs to the queue that its header names, and is unreplayed if it lies at or after
//! the offset of that queue's replay group. A background pass reads each record once, whatever the
//! number of queues that share the topic. A question about one queue first reads what is new.

use std::time::Duration;

use crate::api::share::DEAD_LETTER_HEADER_PREFIX;
use crate::api::{Now, quoted};
use crate::format;
use crate::groups::coordinator::Coordinator;
use crate::groups::state::Groups;
use crate::groups::state::share::losses::Loss;
use crate::groups::state::unreplayed::{Letters, PartitionId, Pass};
use crate::record::{Records, StoredRecord};
use crate::storage::Log;
use crate::storage::cleanup::retention::Reason;
use crate::store::LetterRead;
use crate::util::work;
use crate::util::work::Budget;

/// The pause between two passes, and between two slices while there is more to read.
const INTERVAL: Duration = Duration::from_secs(5);
const REST: Duration = Duration::from_millis(5);

/// The work of one slice.
const SLICE: usize = work::PHASE / 4;

/// The queue whose dead letter this is.
pub(super) fn share_group_of<'r>(stored: &StoredRecord<'r>) -> Option<&'r str> {
    let prefix = DEAD_LETTER_HEADER_PREFIX.as_bytes();
    let (_, value) = format::headers(stored.record.headers)
        .find(|(name, _)| name.strip_prefix(prefix) == Some(b"group"))?;
    str::from_utf8(value?).ok()
}

impl Coordinator<'_> {
    /// Brings the count of one queue up to date, as far as one slice allows.
    pub(crate) fn count_dead_letters_of(&mut self, share_group: &str, now: Now) {
        let budget = Budget::new(SLICE);
        for id in self.align_letters(share_group) {
            if !self.read_letters(id, Some(share_group), budget, now) {
                self.groups.dead_letters.is_behind = true;
                self.groups.dead_letters.due = self.groups.dead_letters.due.min(now.mono + REST);
                return;
            }
        }
    }

    /// Runs one slice of a pass over all queues, and begins a pass if none is in progress.
    pub(crate) fn count_dead_letters(&mut self, now: Now) {
        let budget = Budget::new(SLICE);
        self.groups.dead_letters.due = now.mono + REST;
        while !budget.is_spent() {
            self.groups.dead_letters.pass = match std::mem::take(&mut self.groups.dead_letters.pass)
            {
                Pass::Idle => {
                    self.groups.shares.losses.expire(now.mono);
                    Pass::Align(String::new())
                }
                Pass::Align(first) => self.align_next_share_group(&first),
                Pass::Read(first) => {
                    let index = &mut self.groups.dead_letters;
                    let Some((&id, share_groups)) = index.partitions.range_mut(first..).next()
                    else {
                        if !std::mem::take(&mut index.is_behind) {
                            index.due = now.mono + INTERVAL;
                        }
                        return;
                    };
                    work::charge((4 + share_groups.len()) * work::ITEM);
                    share_groups.retain(|_, letters| std::mem::take(&mut letters.is_used));
                    if share_groups.is_empty() {
                        index.partitions.remove(&id);
                    } else if !self.read_letters(id, None, budget, now) {
                        // A large partition must not keep the others waiting.
                        self.groups.dead_letters.is_behind = true;
                    }
                    Pass::Read((id.0, id.1 + 1))
                }
            };
        }
    }

    fn align_next_share_group(&mut self, first: &str) -> Pass {
        work::charge(4 * work::ITEM);
        let next = self.groups.configs.groups_from(first).next();
        let Some(share_group) = next.map(str::to_owned) else {
            return Pass::Read(PartitionId::default());
        };
        self.align_letters(&share_group);
        // The next name there can be.
        Pass::Align(share_group + "\0")
    }

    /// Lets a queue's letters begin where its next replay would, and reports those that retention
    /// has deleted. Returns the partitions that have records to read.
    fn align_letters(&mut self, share_group: &str) -> Vec<PartitionId> {
        let (mut starts, mut behind, mut deleted) = (Vec::new(), Vec::new(), 0);
        for source in self.queries().dead_letter_sources(share_group) {
            let log = source.log;
            // A trim is how a user gives up dead letters.
            let by_retention = log
                .last_deletion()
                .is_some_and(|(_, reason)| reason != Reason::LogStart);
            if let Some(letters) = source.letters.filter(|_| by_retention) {
                deleted += letters.count_in(source.position..log.log_start_offset());
            }
            if !log.is_offline() && source.start() < log.high_watermark() {
                starts.push((source.id, source.start(), log.high_watermark()));
                behind.extend(source.is_behind().then_some(source.id));
            } else if source.letters.is_some() {
                starts.push((source.id, source.start(), source.start()));
            }
        }
        for (id, start, end) in starts {
            let share_groups = self.groups.dead_letters.partitions.entry(id).or_default();
            match share_groups.get_mut(share_group) {
                // Otherwise, the log has lost its end.
                Some(letters) if letters.next_offset() <= end => {
                    letters.start_at(start);
                    letters.is_used = true;
                }
                _ => drop(share_groups.insert(share_group.into(), Letters::new(start))),
            }
        }
        let topic = self.groups.configs.dead_letter_topic(share_group);
        if let Some(topic) = topic.filter(|_| deleted > 0) {
            log::warn!(
                "group={} topic={topic} retention deleted dead letters that nobody had replayed: count={deleted}",
                quoted(share_group.as_bytes())
            );
            let losses = &mut self.groups.shares.losses;
            losses.note(share_group, topic, Loss::DeadLetters, deleted);
        }
        behind
    }

    /// Reads a partition until this queue, or every queue, has reached its end. Returns false if it
    /// should continue soon. After a disk error, only the next pass tries again.
    fn read_letters(
        &mut self,
        id: PartitionId,
        share_group: Option<&str>,
        budget: Budget,
        now: Now,
    ) -> bool {
        let topic = self.store.topics().find_uuid(id.0);
        let key = topic.and_then(|topic| topic.partitions.get(id.1 as usize).copied());
        let Some(key) = key else { return true };
        let Ok(end) = self.store.readable_log(key).map(Log::last_stable_offset) else {
            return true;
        };
        let Some(share_groups) = self.groups.dead_letters.partitions.get_mut(&id) else {
            return true;
        };
        loop {
            let wanted = share_groups
                .iter()
                .filter(|(name, _)| share_group.is_none_or(|share_group| ***name == *share_group));
            let start = wanted.map(|(_, letters)| letters.next_offset()).min();

            let Some(start) = start.filter(|start| *start < end) else {
                return true;
            };
            if budget.is_spent() {
                return false;
            }
            let mut records = Records::new();
            let next = match self.store.read_dead_letters(key, start..end, &mut records) {
                LetterRead::Read { next_offset } => next_offset,
                LetterRead::Later => return false,
                LetterRead::Unreadable => return true,
            };
            let items = 4 * records.len() + share_groups.len();
            work::charge(work::FILE + records.payload_bytes() + items * work::ITEM);
            for stored in records.iter().take_while(|stored| stored.offset < next) {
                if let Some(letters) =
                    share_group_of(&stored).and_then(|name| share_groups.get_mut(name))
                {
                    // A timestamp in the future would keep the letter new for too long.
                    let timestamp = stored.record.timestamp.min(now.wall_ms);
                    letters.add(start, stored.offset, timestamp);
                }
            }
            for letters in share_groups.values_mut() {
                letters.end_read(&(start..next));
            }
        }
    }
}

impl Groups {
    #[inline]
    pub(crate) fn dead_letter_deadline(&self) -> Option<Duration> {
        let has_work = self.configs.groups().next().is_some()
            || !self.dead_letters.partitions.is_empty()
            || !self.shares.losses.is_empty();
        has_work.then_some(self.dead_letters.due)
    }
}
