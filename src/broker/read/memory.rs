//! Holds back large reads while the event loop is short of memory for responses.

use crate::api::{CrcMode, PartitionKey};
use crate::broker::Broker;
use crate::fs::Fs;
use crate::record::{Isolation, Records};

/// The memory for the response to the connection that is being served.
#[derive(Debug, Default)]
pub(crate) struct ResponseMemory {
    room: Option<u64>,
    is_wanted: bool,
    /// The most bytes that the client's quota allows in one read.
    pub(in crate::broker) quota: Option<u64>,
    /// Whether the event loop is the caller. Only it takes a response in parts.
    pub(super) takes_parts: bool,
}

impl ResponseMemory {
    /// `None` is no limit.
    pub(crate) fn new(room: Option<u64>) -> Self {
        Self {
            room,
            is_wanted: false,
            quota: None,
            takes_parts: true,
        }
    }

    pub(in crate::broker) fn room(&self) -> Option<u64> {
        self.room
    }

    /// Lowers the size limit of a read to the quota.
    pub(crate) fn within_quota(&self, bytes: u64) -> u64 {
        bytes.min(self.quota.unwrap_or(u64::MAX))
    }

    /// Whether a read was held back. The event loop resumes its connection when there is memory.
    pub(crate) fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    pub(crate) fn admits(&mut self, bytes: u64) -> bool {
        let fits = self.room.is_none_or(|room| bytes <= room);
        self.is_wanted |= !fits;
        fits
    }
}

impl<F: Fs> Broker<F> {
    /// Whether a read of decoded records may run now. A read is delayed rather than shortened, so its result does not depend on the load.
    pub(in crate::broker) fn has_memory_to_read(
        &mut self,
        key: PartitionKey,
        offset: i64,
        max_records: u64,
    ) -> bool {
        let Some(room) = self.response_memory.room else {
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
        self.response_memory.admits(bytes)
    }
}
