//! Records decoded ahead for TAKE and dead letters, so that taking a batch record by record does not decode it each time.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use super::spans::ShareId;
use crate::record::{Isolation, Records};

const ENTRY_BYTES: usize = 64 * 1024;
const ENTRIES_MAX: usize = 128;

/// An entry that is unused for this long gives way to another partition.
const IDLE: Duration = Duration::from_secs(1);

/// All records within `offsets` at an isolation level.
#[derive(Debug)]
pub(in crate::broker) struct Decoded {
    pub(in crate::broker) offsets: Range<i64>,
    pub(in crate::broker) isolation: Isolation,
    pub(in crate::broker) records: Records,
}

/// The records that are read. Each kind is at its own position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(in crate::broker) enum Kind {
    New,
    Retried,
    Failed,
}

/// At most one entry for each partition and kind, with the time of its last use.
#[derive(Debug, Default)]
pub(in crate::broker) struct Cache(HashMap<(ShareId, Kind), (Decoded, Duration)>);

impl Cache {
    pub(in crate::broker) fn take(&mut self, id: (ShareId, Kind)) -> Option<Decoded> {
        self.0.remove(&id).map(|(decoded, _)| decoded)
    }

    pub(super) fn remove(&mut self, id: ShareId) {
        self.0.retain(|(cached, _), _| *cached != id);
    }

    /// The bytes to read for a new entry; `None` if the cache is full.
    pub(in crate::broker) fn room(&mut self, mono: Duration) -> Option<u64> {
        self.0.retain(|_, (_, used)| *used + IDLE > mono);
        (self.0.len() < ENTRIES_MAX).then_some(ENTRY_BYTES as u64)
    }

    pub(in crate::broker) fn put(&mut self, id: (ShareId, Kind), decoded: Decoded, mono: Duration) {
        if self.0.len() < ENTRIES_MAX && decoded.records.payload_bytes() <= ENTRY_BYTES {
            self.0.insert(id, (decoded, mono));
        }
    }
}
