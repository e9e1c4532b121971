//! Durable coordinator state: text records in a compacted internal topic, where the last value of a key counts.
//!
//! A coordinator appends with [`Broker::append_state`] before the flush of a turn, and applies the change after the flush unless
//! [`Broker::state_error`] reports a failure. At startup it rebuilds its state with [`Broker::replay_state`]. If the log cannot be read,
//! [`Broker::check_state`] refuses the requests that depend on it.

use crate::api::{ApiError, Now, PartitionKey, Payload, Run};
use crate::broker::configs::Overrides;
use crate::broker::partition::Before;
use crate::broker::{Broker, errors};
use crate::fs::Fs;
use crate::record::{Records, StoredRecord};
use crate::storage::Error;

/// Bytes that a replay reads at a time.
const REPLAY_BYTES: u64 = 1024 * 1024;

/// An internal topic that holds state. The first append creates it, with one partition.
#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct StateLog {
    pub(in crate::broker) topic: &'static str,
    /// The configs that the topic is created with.
    pub(in crate::broker) configs: &'static [(&'static str, &'static str)],
    /// What the records are, in the plural, for log lines.
    pub(in crate::broker) contents: &'static str,
}

/// The result of an append before the flush.
pub(in crate::broker) type Appended = Result<Run, ApiError>;

impl<F: Fs> Broker<F> {
    /// Puts a record into the log's write buffer. A value of `None` is a tombstone.
    pub(in crate::broker) fn append_state(
        &mut self,
        log: StateLog,
        key: &[u8],
        value: Option<&[u8]>,
        now: Now,
    ) -> Appended {
        if self.state_partition(log).is_none() {
            self.check_appends(now)?;
            let configs = Overrides::of_topic(log.configs.iter().copied())?;
            self.create(log.topic, 1, configs, now)?;
        }
        let to = self
            .state_partition(log)
            .ok_or_else(errors::topic_is_gone)?;
        let payload = Payload::Record {
            timestamp: None,
            key: Some(key),
            value,
            headers: &[],
        };
        self.append_to(to, 0, &payload, now)
    }

    /// Why a record was not stored; valid between the flush and the end of the turn. A record that was appended and then failed may
    /// still be on disk, and appear in the next replay.
    pub(in crate::broker) fn state_error(&self, appended: Appended) -> Option<ApiError> {
        match appended {
            Err(error) => Some(error),
            Ok(run) => {
                let verdict = self.verdict(&run);
                let is_stored = run.first_offset < verdict.good_below;
                (!is_stored).then(|| verdict.error.clone()).flatten()
            }
        }
    }

    /// Makes the records below `end_offset` durable now, whatever the fsync policy.
    pub(in crate::broker) fn sync_state(
        &mut self,
        log: StateLog,
        end_offset: i64,
        now: Now,
    ) -> Result<(), ApiError> {
        self.state_partition(log)
            .map_or(Ok(()), |key| self.sync_partition(key, end_offset, now))
    }

    /// The same for any partition.
    pub(super) fn sync_partition(
        &mut self,
        key: PartitionKey,
        end_offset: i64,
        now: Now,
    ) -> Result<(), ApiError> {
        let Some(partition) = self.partitions.get_mut(key) else {
            return Ok(());
        };
        let log = &mut partition.log;
        if log.durable_offset() >= end_offset {
            return Ok(());
        }
        let before = Before::of(log);
        if let Err(error) = log.write() {
            return Err(self.fail_turn(key, &error));
        }
        let result = log.sync();
        self.note_work(key, before, now.mono);
        self.stats.fsyncs += u64::from(result.is_ok());
        result.map_err(|error| self.explain_error(key, &error))
    }

    /// The partition that takes the log's appends, if the topic exists.
    pub(in crate::broker) fn state_partition(&self, log: StateLog) -> Option<PartitionKey> {
        let topic = self.topics.get(self.topics.find(log.topic.as_bytes())?)?;
        topic.partitions.first().copied()
    }

    /// The offset that the next record will get.
    pub(in crate::broker) fn state_end_offset(&self, log: StateLog) -> i64 {
        let partition = self
            .state_partition(log)
            .and_then(|key| self.partitions.get(key));
        partition.map_or(0, |partition| partition.log.log_end_offset())
    }

    /// Fails with `STORAGE` if the log could not be opened or replayed.
    pub(in crate::broker) fn check_state(&self, log: StateLog) -> Result<(), ApiError> {
        self.check_served(log.topic.as_bytes())
    }

    /// Passes every record to `apply`, oldest first. Corrupt ranges are logged and skipped.
    pub(in crate::broker) fn replay_state(
        &mut self,
        log: StateLog,
        mut apply: impl FnMut(&mut Self, &StoredRecord<'_>),
    ) {
        let topic = self.find_topic(log.topic.as_bytes());
        let keys = topic.map(|(_, topic)| topic.partitions.clone());
        for key in keys.unwrap_or_default() {
            if let Err(error) = self.replay_partition(log, key, &mut apply) {
                log::error!("{} could not be read: {error}", log.contents);
                self.unserved
                    .insert(log.topic.to_owned(), error.to_string());
            }
        }
    }

    fn replay_partition(
        &mut self,
        log: StateLog,
        key: PartitionKey,
        apply: &mut impl FnMut(&mut Self, &StoredRecord<'_>),
    ) -> Result<(), Error> {
        let Some(partition) = self.partitions.get(key) else {
            return Ok(());
        };
        let mut offset = partition.log.log_start_offset();
        // Beyond the high watermark: a record that this startup could not sync was in effect before it.
        let end = partition.log.written_offset();
        let mut records = Records::new();
        while offset < end
            && let Some(partition) = self.partitions.get_mut(key)
        {
            records.clear();
            let next = match partition
                .log
                .read_written(offset, REPLAY_BYTES, &mut records)
            {
                Ok(outcome) => outcome.next_offset,
                Err(Error::Corrupt(damage)) => {
                    log::error!(
                        "{} is damaged at offset {offset}: {} before {} are lost",
                        log.topic,
                        log.contents,
                        damage.next
                    );
                    self.stats.corrupt_records += 1;
                    damage.next
                }
                Err(error) => return Err(error),
            };
            for record in records.iter() {
                apply(self, &record);
            }
            if next <= offset {
                break;
            }
            offset = next;
        }
        Ok(())
    }
}
