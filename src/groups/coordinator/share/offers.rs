//! Offers the originals of dead letters to their queue again.
//!
//! The offers and the replay's position are several records of `__consumer_offsets`, and a crash
//! between them would repeat or lose jobs. So one record with the whole step precedes them, and its
//! tombstone follows. A load that finds the step without its tombstone applies it again. No worker
//! can have got its jobs, because all these records are synced within one call.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::api::replay::Letter;
use crate::api::share::REPLAY_GROUP_SUFFIX;
use crate::api::{Now, RequestError, Target, invalid_request};
use crate::groups::coordinator::Coordinator;
use crate::groups::coordinator::offsets_topic::OFFSETS;
use crate::groups::state::committed::offset_record::{self, Commit, Place};
use crate::groups::state::metadata::{self, Key};
use crate::store::StateLog;

/// The tag of a step's record.
pub(in crate::groups) const TAG: &str = "replay";

/// An original that a set retention deletes within this time is not offered.
const ORIGINAL_LIFETIME_MS: i64 = 24 * 3_600_000;

/// The bytes of one read of originals.
pub(crate) const READ_BYTES: u64 = 256 * 1024;

/// The offers of some dead letters, and the replay's position after them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReplayStep {
    /// The dead-letter topic.
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) position: i64,
    /// The topic, partition and offset of each original.
    pub(crate) offers: Vec<(String, u32, i64)>,
}

/// The stored steps without a tombstone, by queue.
#[derive(Debug, Default)]
pub(in crate::groups) struct InterruptedSteps(HashMap<String, ReplayStep>);

impl InterruptedSteps {
    pub(in crate::groups) fn apply(
        &mut self,
        key: Key,
        value: Option<&[u8]>,
    ) -> serde_json::Result<()> {
        match value {
            Some(value) => self.0.insert(key.group, serde_json::from_slice(value)?),
            None => self.0.remove(&key.group),
        };
        Ok(())
    }
}

impl Coordinator<'_> {
    /// Stores a step durably, all or nothing.
    pub(crate) fn store_replay_step(
        &mut self,
        share_group: &str,
        step: &ReplayStep,
        now: Now,
    ) -> Result<(), RequestError> {
        self.store.logs().check_state_logs()?;
        let group = format!("{share_group}{REPLAY_GROUP_SUFFIX}");
        let place = Place::new(group.as_bytes(), &step.topic, step.partition);
        if self.transactions.is_staged(place) || self.groups.committed.is_pending(place) {
            return Err(invalid_request(
                "another replay or a reset is changing the position; try again when it has ended",
            ));
        }
        self.groups
            .committed
            .check(place, &Commit::at(step.position))?;
        self.groups.shares.check_offers(step.offers.len())?;
        for (topic, partition, _) in &step.offers {
            if !self
                .groups
                .shares
                .in_topic(share_group, topic)
                .contains_key(partition)
            {
                let message = format!("the queue no longer reads {topic}/{partition}");
                return Err(invalid_request(message));
            }
        }
        let value = serde_json::to_string(step).unwrap_or_default();
        self.append_value(&metadata::key(&[TAG, share_group]), &value, now)?;
        self.apply_replay_step(share_group, step, now)
    }

    /// Follows the load of the queues and the committed offsets.
    pub(in crate::groups) fn complete_replay_steps(&mut self, steps: &InterruptedSteps, now: Now) {
        for (share_group, step) in &steps.0 {
            // After a failure the coordinators are suspended, and the next load finds it again.
            drop(self.apply_replay_step(share_group, step, now));
        }
    }

    fn apply_replay_step(
        &mut self,
        share_group: &str,
        step: &ReplayStep,
        now: Now,
    ) -> Result<(), RequestError> {
        let shares = &mut self.groups.shares;
        for (topic, partition, offset) in &step.offers {
            if let Some(&id) = shares.in_topic(share_group, topic).get(partition) {
                shares.offer(id, *offset);
            }
        }
        let (group, commit) = (
            format!("{share_group}{REPLAY_GROUP_SUFFIX}"),
            Commit::at(step.position),
        );
        let place = Place::new(group.as_bytes(), &step.topic, step.partition);
        let value = offset_record::value(&commit);
        self.groups.committed.set(place, commit, now.wall_ms);
        self.append_pages(now)?;
        self.append_value(&offset_record::key(place), &value, now)?;
        self.append_tombstone(&metadata::key(&[TAG, share_group]), now)?;
        self.store.sync_state(OFFSETS, StateLog::END, now)
    }
}

impl Coordinator<'_> {
    /// Says for the first of these letters, and at least one, whether its original can be offered.
    /// They are of one partition, and in the order of their originals.
    pub(crate) fn find_originals(
        &mut self,
        share_group: &str,
        source: Target<'_>,
        letters: &[&Letter],
        now: Now,
    ) -> Result<Vec<bool>, RequestError> {
        let Some((first, last)) = letters.first().zip(letters.last()) else {
            return Ok(Vec::new());
        };
        let isolation = self.queries().share_isolation(share_group);
        let (key, _) = self.store.logs().find_partition(source)?;
        let log = self.store.readable_log(key)?;
        let (start, end) = (first.original_offset, log.read_end(isolation));
        if start >= end {
            return Ok(vec![false; letters.len()]);
        }
        if start < log.log_start_offset() {
            let deleted = letters.partition_point(|it| it.original_offset < log.log_start_offset());
            return Ok(vec![false; deleted]);
        }
        let offsets = start..end.min(last.original_offset.saturating_add(1));
        let read = self
            .store
            .read_range(isolation, source, offsets, READ_BYTES)?;

        let deadline_ms = now.wall_ms.saturating_add(ORIGINAL_LIFETIME_MS);
        let mut records = read.records.iter().peekable();
        let covered = letters
            .iter()
            .take_while(|letter| letter.original_offset < read.next_offset);
        let is_usable = |letter: &&Letter| {
            let offset = letter.original_offset;
            while records.next_if(|stored| stored.offset < offset).is_some() {}
            // A mirror renumbers offsets, so another record may have this one.
            records.peek().is_some_and(|stored| {
                stored.offset == offset
                    && stored.record.key == letter.key.as_deref()
                    && stored.record.value == letter.value.as_deref()
                    && !self.store.limit_deletes_by(key, offset, deadline_ms)
            })
        };
        Ok(covered.map(is_usable).collect())
    }
}
