//! `__consumer_offsets`: each flush writes committed offsets to it, and a start reads them back.

#![forbid(unsafe_code)]

use crate::api::{ApiError, ErrorCode, Now};
use crate::clock::Clock;
use crate::fs::Fs;
use crate::record::StoredRecord;

use super::state_log::{Appended, StateLog};
use crate::broker::Broker;
use crate::broker::groups::committed::Pending;
use crate::broker::groups::committed::forgotten::ForgottenKey;
use crate::broker::groups::committed::offset_record::{self, Place, TOPIC};

/// The state log of all groups.
pub(in crate::broker) const OFFSETS: StateLog = StateLog {
    topic: TOPIC,
    configs: &offset_record::CONFIGS,
    contents: "committed offsets",
};

/// What a flush appended, to be decided when it was written.
#[derive(Debug)]
pub(in crate::broker) struct Written {
    forgotten: Vec<(ForgottenKey, Appended)>,
    commits: Vec<(Pending, Option<Appended>)>,
}

impl<F: Fs> Broker<F> {
    /// Appends what this turn commits, and so much of what is forgotten. What becomes of it is known after the flush.
    pub(in crate::broker) fn write_commits(
        &mut self,
        most_forgotten: usize,
        clock: &dyn Clock,
    ) -> Option<Written> {
        self.groups.committed.begin_flush();
        let committed = &self.groups.committed;
        // The group of a commit may be gone by now.
        if self.groups.is_empty() && !committed.has_pending() && committed.forgotten.is_empty() {
            return None;
        }
        let now = clock.now();
        self.groups.set_time(now.wall_ms);
        if !self.groups.committed.has_writes(now.mono) {
            return None;
        }
        let committed = &mut self.groups.committed;
        let (forgotten, pending) = committed.take_writes(most_forgotten, now.mono);
        let mut written = Written {
            forgotten: Vec::new(),
            commits: Vec::new(),
        };
        for forgotten in forgotten {
            let appended = self.append_tombstone(&forgotten.1, now);
            written.forgotten.push((forgotten, appended));
        }
        for mut pending in pending {
            let end = pending.place().and_then(|place| self.log_end_of(place));
            pending.commit.is_ahead = end.is_some_and(|end| pending.commit.offset > end);
            let key = pending.place().map(offset_record::key);
            let appended = key.map(|key| {
                let value = offset_record::value(&pending.commit);
                self.append_state(OFFSETS, &key, Some(value.as_bytes()), now)
            });
            written.commits.push((pending, appended));
        }
        Some(written)
    }

    fn log_end_of(&self, place: Place<'_>) -> Option<i64> {
        let key = self
            .partition_keys(place.topic)
            .get(place.partition as usize)?;
        Some(self.partitions.get(*key)?.log.log_end_offset())
    }

    pub(super) fn append_tombstone(&mut self, key: &[u8], now: Now) -> Appended {
        let appended = self.append_state(OFFSETS, key, None, now);
        let forgotten = &mut self.groups.committed.forgotten;
        appended.inspect(|run| forgotten.note_end(run.first_offset + 1))
    }

    /// Has what was committed of a topic that had this name forgotten on the disk before there is another: a start after a kill would
    /// take it for the new one's.
    ///
    /// # Errors
    /// Why that cannot be written; the name is not free then.
    pub(in crate::broker) fn forget_durably(
        &mut self,
        topic: &str,
        now: Now,
    ) -> Result<(), ApiError> {
        if !crate::broker::is_internal(topic) {
            // Offsets that could not be read may belong to an earlier topic of this name.
            self.check_commits()?;
            self.erase_stale_offsets(|place| place.topic == topic, now)?;
        }
        self.write_forgotten(topic, now).map_err(|mut error| {
            error.message = format!(
                "{topic} cannot be created until the committed offsets of the deleted topic with that name are removed: {}",
                error.message
            );
            error
        })
    }

    /// Writes and syncs what is to be forgotten of a topic.
    ///
    /// # Errors
    /// Why it cannot; it is tried again later.
    pub fn write_forgotten(&mut self, topic: &str, now: Now) -> Result<(), ApiError> {
        let forgotten = self.groups.committed.forgotten.take_topic(topic);
        self.sync_tombstones(forgotten, now)
    }

    pub(super) fn sync_tombstones(
        &mut self,
        forgotten: Vec<ForgottenKey>,
        now: Now,
    ) -> Result<(), ApiError> {
        let written = forgotten
            .iter()
            .try_for_each(|(_, key)| self.append_tombstone(key, now).map(drop))
            .and_then(|()| self.sync_state(OFFSETS, self.groups.committed.forgotten.end(), now));
        if written.is_err() {
            for key in forgotten {
                self.groups.committed.forgotten.retry(key, now.mono);
            }
        }
        written
    }

    /// After the flush: what is committed is in force, what is not is as it was before.
    pub(in crate::broker) fn decide_commits(&mut self, written: Written, clock: &dyn Clock) {
        let mono = clock.now().mono;
        for (forgotten, appended) in written.forgotten {
            if let Some(error) = self.state_error(appended) {
                // That the partition takes nothing is known, and this is tried again each second.
                let level = if error.code == ErrorCode::ReadOnly {
                    log::Level::Debug
                } else {
                    log::Level::Warn
                };
                log::log!(
                    level,
                    "the deletion of a committed offset is not on disk yet: {error}"
                );
                self.groups.committed.forgotten.retry(forgotten, mono);
            }
        }
        for (pending, appended) in written.commits {
            let is_appended = matches!(appended, Some(Ok(_)));
            let error = match appended {
Some(appended) => self.state_error(appended),
// A deletion in the same turn replaced this commit. If it failed, the disk still has an older offset.
None => (self.groups.committed.forgotten.due() > Some(mono)).then(|| ApiError::new(ErrorCode::Storage, "the offset was deleted at the same time, and the deletion could not be stored; commit again")),
};
            let is_refused = error.is_some();
            if let Some(owner) = self.groups.decide(&pending, error) {
                self.renew_deadline(owner);
            }
            if is_appended
                && is_refused
                && let Some(place) = pending.place()
            {
                self.groups.committed.forget_refused(place);
            }
        }
    }

    /// Reads what was committed. Offsets of topics that are gone are forgotten; one beyond the end of its log goes back to the end.
    pub(in crate::broker) fn load_commits(&mut self, now: Now) {
        if self.state_partition(OFFSETS).is_none() {
            return;
        }
        let end = self.state_end_offset(OFFSETS);
        self.groups.committed.forgotten.note_end(end);
        self.replay_groups(now);
        self.groups.set_time(now.wall_ms);
        let (topics, partitions, unserved) = (&self.topics, &self.partitions, &self.unserved);
        let count = self.groups.committed.compare(|topic, number| {
            if unserved.contains_key(topic) {
                // Nobody knows where it ends.
                return Some(i64::MAX);
            }
            let topic = topics.get(topics.find(topic.as_bytes())?)?;
            let key = topic.partitions.get(usize::try_from(number).ok()?)?;
            // Where the start could not sync, readers do not see all that is there.
            let log = &partitions.get(*key)?.log;
            Some(if log.is_offline() {
                i64::MAX
            } else {
                log.written_offset()
            })
        });
        self.evict_rewound(now);
        log::info!("opened groups={} commits={count}", self.group_count());
    }

    /// Whether the committed offsets are known. A group that is taken for a new one misses records, or gets them again.
    ///
    /// # Errors
    /// `STORAGE`: the start could not read them.
    pub fn check_commits(&self) -> Result<(), ApiError> {
        self.check_state(OFFSETS)
    }

    pub(super) fn load_record(&mut self, stored: &StoredRecord<'_>) {
        let record = &stored.record;
        let key = record.key.and_then(offset_record::parse_key);
        let value = record.value.map(offset_record::parse_value);
        let (Some((group, topic, partition)), None | Some(Some(_))) = (key, &value) else {
            log::warn!(
                "{TOPIC} has a record at offset {} that is not a commit",
                stored.offset
            );
            return;
        };
        let place = Place {
            group: &group,
            topic,
            partition,
        };
        let committed = &mut self.groups.committed;
        match value.flatten() {
            None => committed.remove(place),
            Some(commit) => committed.set(place, commit, record.timestamp),
        }
    }
}
