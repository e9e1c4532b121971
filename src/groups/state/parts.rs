//! How the layers above reach the parts of [`Groups`]: views, and the few changes that store nothing.

use std::time::Duration;

use super::committed::Committed;
use super::{Deletions, Groups, classic, configs, expiry, heartbeat, share};
use crate::api::share::{PartitionId, SessionKey, ShareCounters};
use crate::api::{ConnectionId, RequestError};

impl Groups {
    #[inline]
    pub(crate) fn committed(&self) -> &Committed {
        &self.committed
    }

    pub(crate) fn configs(&self) -> &configs::GroupConfigs {
        &self.configs
    }

    pub(crate) fn shares(&self) -> &share::Shares {
        &self.shares
    }

    pub(crate) fn classic(&self) -> &classic::Classic {
        &self.classic
    }

    pub(crate) fn heartbeat(&self) -> &heartbeat::HeartbeatGroups {
        &self.heartbeat
    }

    pub(crate) fn expiry(&self) -> &expiry::ExpiryPass {
        &self.expiry
    }

    pub(crate) fn deletions(&self) -> &Deletions {
        &self.deletions
    }

    /// Whether the next flush has offsets or group metadata to store.
    #[inline]
    pub(crate) fn has_writes(&self) -> bool {
        self.committed.has_writes()
            || !self.classic.changes.0.is_empty()
            || !self.uses.changes.0.is_empty()
            || self.heartbeat.has_changes()
    }

    /// Whether the offsets of a deleted topic are still being removed.
    #[inline]
    pub(crate) fn is_deleting_offsets(&self, topic: &[u8]) -> bool {
        self.committed.tombstones.is_deleting(topic)
    }

    /// Removes a member of a Kafka group of either protocol.
    pub(crate) fn evict_member(
        &mut self,
        group: &str,
        member: &str,
        reason: &'static str,
        now: Duration,
    ) {
        self.classic.evict_member(group, member, reason, now);
        self.heartbeat.evict_member(group, member, reason, now);
    }

    /// Drops the `JoinGroup` or `SyncGroup` that a connection waits for.
    pub(crate) fn end_group_wait(&mut self, connection: ConnectionId, now: Duration) {
        self.classic.forget(connection, now);
    }

    pub(crate) fn end_take(&mut self, connection: ConnectionId) {
        self.shares.end_take(connection);
    }

    pub(crate) fn forget_half_closed(&mut self, connection: ConnectionId) {
        self.shares.half_closed.remove(&connection);
    }

    pub(crate) fn reset_job_counts(&mut self, share_group: &[u8]) {
        self.shares.reset_job_counts(share_group);
    }

    /// Begins a request in a share session. Its last one has no epoch.
    pub(crate) fn enter_share_session(
        &mut self,
        key: &SessionKey,
        (connection, epoch): (ConnectionId, Option<i32>),
        added: &[PartitionId],
        forgotten: &[PartitionId],
    ) -> Result<(), RequestError> {
        let sessions = &mut self.shares.sessions;
        match epoch {
            Some(epoch) => sessions.update(key, (connection, epoch), added, forgotten),
            None => sessions.get(key).map(drop),
        }
    }

    /// Ends a share session and releases its records.
    pub(crate) fn close_share_session(&mut self, key: &SessionKey, now: Duration) {
        if let Some(holder) = self.shares.sessions.close(key) {
            self.shares.release_all(holder, true, &self.configs, now);
        }
    }
}

impl share::Shares {
    pub(crate) fn sessions(&self) -> &share::sessions::Sessions {
        &self.sessions
    }

    pub(crate) fn losses(&self) -> &share::losses::Losses {
        &self.losses
    }

    pub(crate) fn counters(&self) -> ShareCounters {
        self.counters
    }
}
