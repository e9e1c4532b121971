//! Failures, divided by whether a new session can get past them.

use std::fmt::{self, Display};

use crate::protocol::wire::ErrorCode;

#[derive(Debug)]
pub(crate) enum Error {
    /// An outage, a leader change or an unknown outcome.
    Retriable(String),
    /// The user has to act.
    Fatal(String),
}

pub(super) type Result<T> = std::result::Result<T, Error>;

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Retriable(message) | Self::Fatal(message)) = self;
        f.write_str(message)
    }
}

/// Besides Kafka's retriable errors, those that mean that the mirror's view is stale. The next session finds their cause.
const RETRIABLE: &[ErrorCode] = &[
    ErrorCode::BROKER_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::DUPLICATE_SEQUENCE_NUMBER,
    ErrorCode::FENCED_LEADER_EPOCH,
    ErrorCode::INCONSISTENT_TOPIC_ID,
    ErrorCode::INVALID_PRODUCER_EPOCH,
    ErrorCode::KAFKA_STORAGE_ERROR,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::NETWORK_EXCEPTION,
    ErrorCode::NOT_CONTROLLER,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::OFFSET_OUT_OF_RANGE,
    ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode::REPLICA_NOT_AVAILABLE,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::THROTTLING_QUOTA_EXCEEDED,
    ErrorCode::TOPIC_ALREADY_EXISTS,
    ErrorCode::UNKNOWN_LEADER_EPOCH,
    ErrorCode::UNKNOWN_SERVER_ERROR,
    ErrorCode::UNKNOWN_TOPIC_ID,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    // Creating a topic while a node is down.
    ErrorCode::INVALID_REPLICATION_FACTOR,
];

/// Turns a response's error into "cannot `action`".
pub(super) fn check(code: ErrorCode, detail: Option<&str>, action: impl Display) -> Result<()> {
    if code == ErrorCode::NONE {
        return Ok(());
    }
    let detail = detail.map(|text| format!(": {text}")).unwrap_or_default();
    let message = format!("cannot {action}: {code}{detail}");
    Err(if RETRIABLE.contains(&code) {
        Error::Retriable(message)
    } else {
        Error::Fatal(message)
    })
}
