//! Which partitions are still to be written and synced, and when. `flush.rs` decides which need an fsync.

use std::time::Duration;

use crate::api::{ErrorCode, PartitionKey, RequestError};
use crate::util::clock::earliest;
use crate::util::deadlines::Deadlines;

use super::deferred::Deferred;
use super::flush::DirtyPartitions;
use super::sync_rounds::SyncRounds;
use super::sync_times::SyncTimes;

/// Why an internal topic may not hold what its coordinator has in memory.
#[derive(Debug)]
pub(crate) struct StateFailure {
    pub(crate) topic: Box<str>,
    pub(crate) error: RequestError,
}

/// The partitions between an append and its durability. Times are of the monotonic clock.
#[derive(Debug, Default)]
pub(in crate::store) struct Durability {
    /// Partitions that this turn tried to append to, each once.
    pub(in crate::store) dirty: DirtyPartitions,
    /// Partitions with bulk appends, which are not in `dirty`.
    pub(in crate::store) deferred: Deferred,
    /// When partitions with unsynced records are synced.
    pub(in crate::store) due: Deadlines<PartitionKey>,
    /// The first failure of a state log since the coordinators loaded their state.
    pub(in crate::store) state_failure: Option<StateFailure>,
    /// Whether a stored offset may lie beyond the end of its log. No log may grow then: the next load would find the offset inside the
    /// log, and its group would skip the new records below it.
    pub(in crate::store) has_unstored_rewinds: bool,
    /// The rounds that SYNC asks for.
    pub(in crate::store) rounds: SyncRounds,
    pub(in crate::store) sync_times: SyncTimes,
    /// The error of the first sync that failed; SYNC answers it from then on.
    pub(in crate::store) failed: Option<RequestError>,
    /// Partitions whose durable end moved since the last checkpoint, each once.
    pub(in crate::store) moved: Vec<PartitionKey>,
    /// When recovery-point is replaced, where a durable end moved.
    pub(in crate::store) checkpoint_due: Option<Duration>,
    /// When the journal has background work.
    pub(in crate::store) journal_due: Option<Duration>,
    /// When to sync sealed segments that were not synced at the roll; each partition once.
    pub(in crate::store) sealed: Deadlines<PartitionKey>,
    /// No sealed segment is synced before this.
    pub(in crate::store) sealed_rest: Duration,
}

impl Durability {
    /// Records a failure of a state log. Clients get it as a storage error, whatever its cause.
    pub(in crate::store) fn fail_state(
        &mut self,
        topic: &str,
        mut error: RequestError,
    ) -> RequestError {
        if error.code != ErrorCode::DiskFull && error.code != ErrorCode::ReadOnly {
            error.code = ErrorCode::Storage.into();
        }
        let topic = topic.into();
        let failure = self
            .state_failure
            .get_or_insert(StateFailure { topic, error });
        failure.error.clone()
    }

    /// When a flush or a tick has something to write or to sync: zero for at once.
    #[inline]
    pub(in crate::store) fn next_deadline(&self) -> Option<Duration> {
        if !self.dirty.is_empty() || self.rounds.is_wanted() {
            return Some(Duration::ZERO);
        }
        let sealed = self.sealed.next_deadline();
        let times = [
            self.due.next_deadline(),
            self.checkpoint_due,
            self.journal_due,
            sealed.map(|due| due.max(self.sealed_rest)),
        ];
        earliest(&times)
    }
}
