//! What protocols and the broker share about transactions.

use std::rc::Rc;

use super::{Code, RequestError};
use crate::record::ProducerEpoch;

/// Why the transaction coordinator refuses a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TxnError {
    /// The transactional id is unknown, or has another producer id.
    UnknownProducer,
    /// The epoch is not the current one.
    Fenced,
    /// There is no open transaction, or it ended with the other outcome.
    InvalidState,
    /// The partition or group was not added to the transaction.
    NotAdded,
    InvalidTimeout,
    /// A limit on transactional ids or their state is reached.
    Limit,
    /// A change is not stored yet. The request can be retried.
    Unavailable,
    /// The request may be a delayed one of an earlier transaction.
    StaleConnection,
    /// The transaction of a text connection was aborted.
    Aborted,
}

impl TxnError {
    pub(crate) fn with(self, message: impl Into<String>) -> RequestError {
        RequestError::new(Code::Txn(self), message)
    }
}

/// The state of a transactional id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TxnState {
    #[default]
    Empty,
    Ongoing,
    Committed,
    Aborted,
}

impl TxnState {
    /// Kafka's name for it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::Committed => "CompleteCommit",
            Self::Aborted => "CompleteAbort",
        }
    }
}

/// The sender of a Kafka request about a transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TxnProducer<'a> {
    pub(crate) id: &'a str,
    pub(crate) producer: ProducerEpoch,
    /// Protocol 2 of KIP-890: writes add themselves, and every transaction has its own epoch.
    pub(crate) is_v2: bool,
}

/// A transactional id in a listing.
#[derive(Debug, Clone)]
pub(crate) struct TxnDescription {
    pub(crate) id: Rc<str>,
    pub(crate) producer: ProducerEpoch,
    /// Kafka's name of the state.
    pub(crate) state: &'static str,
    pub(crate) timeout_ms: i32,
    /// When its last transaction began; -1 for none.
    pub(crate) started_ms: i64,
    /// Ordered by topic and number.
    pub(crate) partitions: Vec<(Rc<str>, u32)>,
}

impl TxnDescription {
    /// Milliseconds since its transaction began.
    pub(crate) fn age_ms(&self, now_ms: i64) -> i64 {
        if self.started_ms < 0 {
            0
        } else {
            now_ms.saturating_sub(self.started_ms).max(0)
        }
    }
}

/// A producer that a partition knows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProducerDescription {
    pub(crate) producer: ProducerEpoch,
    pub(crate) last_sequence: i32,
    pub(crate) last_timestamp: i64,
    pub(crate) first_open_offset: Option<i64>,
}

/// Metrics of the transaction coordinator.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TxnMetrics {
    pub(crate) ids: u64,
    pub(crate) open: u64,
    pub(crate) oldest_open_ms: u64,
    pub(crate) committed: u64,
    pub(crate) aborted: u64,
    pub(crate) timed_out: u64,
}
