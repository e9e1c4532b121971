//! The transaction coordinator: requests, their part of the flush, and recovery. The state is in `broker/transactions`.

mod flush;
mod recovery;
mod requests;

use crate::broker::write::state_log::StateLog;

/// The state of each transactional id, keyed by the escaped id.
pub(super) const STATE: StateLog = StateLog {
    topic: "__transaction_state",
    configs: &[
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "60000"),
        // The largest transaction, with every byte escaped.
        ("max.message.bytes", "33554432"),
        ("record.version", "2"),
        ("segment.bytes", "4194304"),
    ],
    contents: "transaction states",
    unused_key: b"",
};
