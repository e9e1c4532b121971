//! Decides where a group without an offset starts after a rollback, if it asks for `latest`.
//!
//! A group that has lost its only commits may look like a new one. So while clients return,
//! `latest` means the end of the log at the rollback for all groups. Later, that would replay hours
//! of records to groups that really are new, so the operator is told instead.

use super::{ENTRIES_MAX, hash};
use crate::api::{Now, PartitionKey, quoted};
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::storage::data_dir::rollback::ClientRole;

/// The time that a member has to look up its first offset. No request ends it early, because
/// consumers of several groups can look like one client.
const RESET_MS: i64 = 30_000;

impl<F: Fs> Store<F> {
    fn rollback_end(&self, key: PartitionKey) -> Option<i64> {
        let (latest, log) = (self.recent_rollback()?, self.log(key)?);
        let offset = log.epochs.start_of(latest.reset_epoch).unwrap_or(0);
        Some(offset.max(log.log_start_offset()))
    }

    /// Notes that a group starts without an offset. Returns the offset that replaces `latest`.
    pub(in crate::broker) fn note_group_start(
        &mut self,
        group: &str,
        key: PartitionKey,
    ) -> Option<i64> {
        let end = self.rollback_end(key)?;
        if self.is_rejoining(Some(group)) {
            return Some(end);
        }
        let id = hash((group, self.place(key)));
        if self.log(key)?.log_end_offset() > end
            && self.rollback.late_starts.len() < ENTRIES_MAX
            && self.rollback.late_starts.insert(id)
        {
            let (name, (topic, partition)) = (quoted(group.as_bytes()), self.place(key));
            log::info!(
                "group={name} starts without an offset after a restore or power cut; if it is not new and starts at latest, stop it and run `mini-broker groups reset GROUP --topic {topic}/{partition} --to-offset {end}`"
            );
            self.note_client_ahead(ClientRole::LateGroup, name);
        }
        None
    }

    /// A member has found no committed offset. Its next request, `ListOffsets`, names no group.
    pub(in crate::broker) fn begin_resets(
        &mut self,
        group: &str,
        client: u64,
        mut places: Vec<(&str, u32)>,
        now: Now,
    ) {
        places.retain(|&(topic, partition)| {
            self.partition_key(topic, partition)
                .is_some_and(|key| self.note_group_start(group, key).is_some())
        });
        let Some(latest) = &mut self.rollback.file.latest else {
            return;
        };
        if latest.resets.len() + places.len() > ENTRIES_MAX {
            latest
                .resets
                .retain(|_, reset| self.context.idle_ms(reset.time_ms) < RESET_MS);
        }
        for place in places
            .iter()
            .take(ENTRIES_MAX.saturating_sub(latest.resets.len()))
        {
            let reset = latest.resets.entry(hash((client, place))).or_default();
            reset.time_ms = now.wall_ms;
            self.rollback.is_dirty = true;
        }
    }

    /// What `latest` means for a client during its reset.
    pub(in crate::broker) fn reset_offset(&self, client: u64, key: PartitionKey) -> Option<i64> {
        let reset = self
            .recent_rollback()?
            .resets
            .get(&hash((client, self.place(key))))?;
        self.rollback_end(key)
            .filter(|_| self.context.idle_ms(reset.time_ms) < RESET_MS)
    }
}
