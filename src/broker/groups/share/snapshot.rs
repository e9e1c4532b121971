//! A share partition as a record of `__consumer_offsets`. Locks, delays and reasons are not stored.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde::{Deserialize, Serialize};

use super::delivery::failed;
use super::spans::{ShareId, Span, State};
use super::{SharePartition, Shares};
use crate::api::PartitionKey;
use crate::broker::groups::metadata;
use crate::storage::data_dir::TopicUuid;
use crate::work;

/// The tag of their records.
pub(in crate::broker) const TAG: &str = "share";

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct Snapshot {
    topic_id: String,
    pub(in crate::broker) next: i64,
    /// Distance from the end of the previous range, length, completed deliveries, and 1 if the range has failed.
    unfinished: Vec<(u64, u64, u16, u8)>,
}

impl Snapshot {
    pub(in crate::broker) fn is_of(&self, topic_id: TopicUuid) -> bool {
        self.topic_id == BASE64_URL_SAFE_NO_PAD.encode(topic_id)
    }
}

impl SharePartition {
    pub(in crate::broker) fn record_key(&self) -> Vec<u8> {
        metadata::key(&[TAG, &self.group, &format!("{}/{}", self.topic, self.number)])
    }

    pub(in crate::broker) fn record_value<'a>(
        &self,
        spans: impl IntoIterator<Item = &'a Span>,
    ) -> String {
        let (mut unfinished, mut end) = (Vec::<(u64, u64, u16, u8)>::new(), 0);
        for span in spans {
            work::charge(work::ITEM);
            // A delivery in progress may never reach its worker, so it does not count.
            let deliveries = span.deliveries - u16::from(matches!(span.state, State::Locked(_)));
            let has_failed = u8::from(matches!(span.state, State::Failed { .. }));
            let gap = span
                .offsets
                .start
                .abs_diff(std::mem::replace(&mut end, span.offsets.end));
            match unfinished.last_mut() {
                Some(last) if (gap, deliveries, has_failed) == (0, last.2, last.3) => {
                    last.1 += span.len();
                }
                _ => unfinished.push((gap, span.len(), deliveries, has_failed)),
            }
        }
        let topic_id = BASE64_URL_SAFE_NO_PAD.encode(self.topic_id);
        serde_json::to_string(&Snapshot {
            topic_id,
            next: self.next,
            unfinished,
        })
        .unwrap_or_default()
    }
}

impl Shares {
    /// The key and value of a partition's record.
    pub(in crate::broker) fn record(&self, id: ShareId) -> Option<(Box<[u8]>, String)> {
        let partition = self.get(id)?;
        Some((
            partition.record_key().into(),
            partition.record_value(self.spans.of(id)),
        ))
    }

    /// The records that the next flush writes.
    pub(in crate::broker) fn pending_records(&self) -> impl Iterator<Item = (Box<[u8]>, String)> {
        self.dirty.iter().filter_map(|&id| self.record(id))
    }

    /// Adds a partition with the stored spans below its next offset.
    pub(in crate::broker) fn restore(
        &mut self,
        key: PartitionKey,
        partition: SharePartition,
        snapshot: &Snapshot,
    ) {
        let next = partition.next;
        let id = self.set(key, partition);
        let mut end = 0_i64;
        for &(gap, len, deliveries, has_failed) in &snapshot.unfinished {
            let start = end.saturating_add_unsigned(gap);
            end = start.saturating_add_unsigned(len);
            let state = match has_failed {
                0 => State::Available,
                _ => failed(b"rejected or exhausted before the broker restarted"),
            };
            self.spans.insert(
                id,
                Span {
                    offsets: start..end.min(next),
                    deliveries,
                    state,
                },
            );
        }
        if next != snapshot.next {
            self.dirty.insert(id);
        }
    }
}
