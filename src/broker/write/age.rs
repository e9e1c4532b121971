//! `message.timestamp.before.max.ms`: refuses records whose timestamps are too old.

use crate::api::{ErrorCode, Now, PartitionKey, Payload, RequestError};
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::record::NO_TIMESTAMP;

impl<F: Fs> Store<F> {
    /// Checks a payload against the limit of a partition's topic.
    #[inline]
    pub(in crate::broker) fn check_age(
        &self,
        key: PartitionKey,
        payload: &Payload<'_>,
        now: Now,
    ) -> Result<(), RequestError> {
        let topic = self
            .partitions
            .get(key)
            .and_then(|partition| self.topics.get(partition.topic));
        match topic.and_then(|topic| topic.max_age_ms) {
            Some(max_ms) => self.check_max_age(max_ms, payload, now),
            None => Ok(()),
        }
    }

    #[cold]
    pub(in crate::broker) fn check_max_age(
        &self,
        max_ms: i64,
        payload: &Payload<'_>,
        now: Now,
    ) -> Result<(), RequestError> {
        let earliest = now.wall_ms.saturating_sub(max_ms);
        let oldest = match *payload {
            Payload::Record { timestamp, .. } => timestamp.filter(|&time| time != NO_TIMESTAMP),
            Payload::Batch(_) => None,
            // The append refuses a batch that cannot be decoded.
            Payload::Encoded { bytes, .. } => self
                .context
                .validate(bytes)
                .ok()
                .and_then(|batch| batch.min_timestamp),
        };
        match oldest {
            Some(timestamp) if timestamp < earliest => Err(RequestError::new(
                ErrorCode::InvalidTimestamp,
                format!(
                    "timestamp {timestamp} is earlier than {earliest}, the broker's clock minus message.timestamp.before.max.ms"
                ),
            )),
            _ => Ok(()),
        }
    }
}
