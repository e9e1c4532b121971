//! Who reads, and within which limits. This is an argument beside the request, whose public type cannot grow.

use std::cell::Cell;
use std::time::Duration;

use super::waiters::Parked;
use crate::api::{ConnectionId, CrcMode, PartitionKey};
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::record::{Isolation, Records};
use crate::storage::Prefetch;

/// The interval at which a reader checks whether its records have arrived from the disk.
pub(in crate::broker) const PREFETCH_POLL: Duration = Duration::from_millis(1);

/// The memory that a connection's responses may take now.
#[derive(Debug, Default)]
pub(crate) struct ResponseMemory {
    room: Option<u64>,
    is_wanted: Cell<bool>,
}

impl ResponseMemory {
    /// `None` is no limit.
    pub(crate) fn new(room: Option<u64>) -> Self {
        Self {
            room,
            is_wanted: Cell::new(false),
        }
    }

    pub(crate) fn room(&self) -> Option<u64> {
        self.room
    }

    /// Whether a read was held back. The event loop wakes its connection when there is memory.
    pub(crate) fn is_wanted(&self) -> bool {
        self.is_wanted.get()
    }
}

#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct Reader<'a> {
    pub(in crate::broker) connection: ConnectionId,
    pub(in crate::broker) isolation: Isolation,
    /// The most bytes that its quota allows now. A request that waits must not keep this, because others use the quota meanwhile.
    pub(in crate::broker) quota: Option<u64>,
    /// `None` for a user of the library.
    pub(in crate::broker) memory: Option<&'a ResponseMemory>,
}

impl Reader<'_> {
    /// A reader of committed records without limits.
    pub(in crate::broker) fn new(connection: ConnectionId) -> Self {
        Self {
            connection,
            isolation: Isolation::Committed,
            quota: None,
            memory: None,
        }
    }

    /// Only a session takes a response in parts.
    pub(super) fn takes_parts(self) -> bool {
        self.memory.is_some()
    }

    pub(in crate::broker) fn room(self) -> Option<u64> {
        self.memory?.room
    }

    /// Lowers the size limit of a read to the quota.
    pub(in crate::broker) fn within_quota(self, bytes: u64) -> u64 {
        bytes.min(self.quota.unwrap_or(u64::MAX))
    }

    pub(in crate::broker) fn wants_memory(self) -> bool {
        self.memory.is_some_and(ResponseMemory::is_wanted)
    }

    /// Whether a response of this size may be queued now. If not, the connection waits for memory.
    pub(in crate::broker) fn admits(self, bytes: u64) -> bool {
        let exceeded = self
            .memory
            .filter(|memory| memory.room.is_some_and(|room| bytes > room));
        exceeded
            .inspect(|memory| memory.is_wanted.set(true))
            .is_none()
    }
}

impl<F: Fs> Store<F> {
    /// Whether a read may run without blocking on the disk. If not, its bytes are being loaded: the reader must wait, and is woken to ask again.
    #[inline]
    pub(in crate::broker) fn prefetch(
        &mut self,
        reader: Reader<'_>,
        key: PartitionKey,
        offset: i64,
        read: Prefetch,
    ) -> bool {
        // A user of the library expects its response at once.
        let is_ready = !reader.takes_parts() || self.prefetch_log(key, offset, read);
        if !is_ready {
            self.waiters
                .retry_by(reader.connection, self.time.turn_start + PREFETCH_POLL);
        }
        is_ready
    }

    /// As [`Self::prefetch`], without the wakeup.
    #[inline]
    pub(in crate::broker) fn prefetch_log(
        &mut self,
        key: PartitionKey,
        offset: i64,
        read: Prefetch,
    ) -> bool {
        let partition = self.partitions.get_mut(key);
        partition.is_none_or(|partition| partition.log.prefetch(offset, read, self.time.turn_start))
    }

    /// Whether a read of decoded records may run now. A read is delayed rather than shortened, so its result does not depend on the load.
    pub(in crate::broker) fn has_memory_to_read(
        &mut self,
        reader: Reader<'_>,
        key: PartitionKey,
        offset: i64,
        max_records: u64,
    ) -> bool {
        let Some(room) = reader.room() else {
            return true;
        };
        let Ok(partition) = self.written(key) else {
            return true;
        };
        let (log, mut records) = (&mut partition.log, Records::new());
        let limits = (max_records, room);
        let Ok(read) = log.read_isolated(
            Isolation::Uncommitted,
            offset,
            limits,
            CrcMode::Skip,
            &mut records,
        ) else {
            return true;
        };
        let is_all =
            records.len() as u64 >= max_records || read.next_offset >= log.high_watermark();
        let bytes = if is_all {
            records.payload_bytes() as u64
        } else {
            u64::MAX
        };
        reader.admits(bytes)
    }

    /// After a read that only skipped offsets up to `offset`: if more follow, the reader continues after the others. Returns whether it does.
    pub(in crate::broker) fn continue_skipping(
        &mut self,
        reader: Reader<'_>,
        key: PartitionKey,
        offset: i64,
    ) -> bool {
        let isolation = reader.isolation;
        let has_more = self
            .log(key)
            .is_some_and(|log| offset < log.read_end(isolation));
        if has_more {
            self.waiters.wake_one(reader.connection);
        }
        has_more
    }

    /// The same for a READ or FETCH, given its state before and after an attempt.
    pub(super) fn continue_parked(&mut self, reader: Reader<'_>, before: Parked, after: Parked) {
        if let Parked::Read { at: from, .. } | Parked::Fetch { at: from, .. } = before
            && let Parked::Read { at, .. } | Parked::Fetch { at, .. } = after
            && at.offset > from.offset
        {
            self.continue_skipping(reader, at.key, at.offset);
        }
    }
}
