//! Methods of 0.1.0 that 0.2.0 renamed or removed.

use crate::api::{ConnectionId, Now};
use crate::broker::Broker;
use crate::format::{Layout, batch, v1, v2};
use crate::fs::Fs;
use crate::storage::data_dir::{Checkpoints, DataDir};
use crate::storage::{Error, Log, OffsetRow, Row, TimeRow};

impl<F: Fs> Broker<F> {
    /// Whether the connection consumes with `ack=auto`.
    #[doc(hidden)]
    #[deprecated(note = "use `commits_taken`")]
    #[must_use]
    pub fn commits_sent(&self, connection: ConnectionId) -> bool {
        self.commits_taken(connection).is_some()
    }

    /// Commits the records below `next_offset` for such a connection.
    #[doc(hidden)]
    #[deprecated(note = "use `taken`")]
    pub fn sent(&mut self, connection: ConnectionId, partition: u32, next_offset: i64, now: Now) {
        if let Some(consume) = self.commits_taken(connection) {
            self.taken(connection, consume, partition, next_offset, now);
        }
    }
}

impl Layout {
    /// The most bytes that [`Layout::head`] needs.
    #[doc(hidden)]
    #[deprecated(note = "use the constants of `v1`, `v2` and `batch`")]
    #[must_use]
    pub fn head_bytes_max(self) -> usize {
        match self {
            Self::V1 => v1::HEADER_BYTES + v1::FIELD_BYTES_MAX,
            Self::V2 => v2::HEAD_BYTES,
            Self::V3 => batch::HEAD_BYTES,
        }
    }
}

impl<F: Fs> Log<F> {
    /// Waits for background work that creates or renames files.
    #[doc(hidden)]
    #[deprecated(note = "use `wait_for_names`")]
    pub fn settle(&mut self) -> Result<(), Error> {
        self.wait_for_names()
    }
}

impl<F: Fs> DataDir<F> {
    /// Syncs the file system, without reporting a failure.
    #[doc(hidden)]
    #[deprecated(note = "use `sync_all`")]
    pub fn write_out(&self) {
        let _ = self.sync_all();
    }
}

impl<F: Fs> Checkpoints<F> {
    /// Removes a topic's checkpoints from memory.
    #[doc(hidden)]
    #[deprecated(note = "use `DataDir::delete_topic`")]
    pub fn forget_topic(&self, topic: &str) {
        self.remove_partitions(topic, 0);
    }
}

macro_rules! row_methods {
    ($row:ty) => {
        impl $row {
            /// The size of an entry.
            #[doc(hidden)]
            #[deprecated(note = "use `Row::BYTES`")]
            pub const SIZE: usize = Self::BYTES;

            /// Decodes an entry.
            #[doc(hidden)]
            #[deprecated(note = "use `Row::read`")]
            #[must_use]
            pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
                Self::read(&bytes.to_vec(), 0).unwrap_or_default()
            }

            /// Not deprecated: it shadows [`Row::may_follow`], whose callers would get the warning.
            #[doc(hidden)]
            #[must_use]
            pub fn may_follow(&self, before: &Self) -> bool {
                Row::may_follow(self, before)
            }
        }
    };
}

row_methods!(OffsetRow);
row_methods!(TimeRow);
