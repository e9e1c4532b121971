//! Failures, divided by whether a new session can get past them, and by how much they stop.

use std::fmt::{self, Display};

use crate::protocol::wire::ErrorCode;

#[derive(Debug)]
pub(crate) enum Error {
    /// An outage, a leader change or an unknown outcome.
    Retriable(String),
    /// The user has to act.
    Fatal(String),
    /// The other topics can continue.
    Topics(Vec<TopicError>),
}

#[derive(Debug)]
pub(crate) struct TopicError {
    pub(crate) side: &'static str,
    /// The name on that side.
    pub(crate) topic: String,
    pub(crate) cause: Cause,
    pub(crate) message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Transient,
    Permanent,
    Refused(Refusal),
}

/// What a target topic's settings have against a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Refusal {
    Size,
    Key,
    Timestamp,
}

impl Refusal {
    pub(crate) fn of(code: ErrorCode) -> Option<Self> {
        match code {
            ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE => Some(Self::Size),
            ErrorCode::INVALID_RECORD => Some(Self::Key),
            ErrorCode::INVALID_TIMESTAMP => Some(Self::Timestamp),
            _ => None,
        }
    }

    pub(crate) fn error(self, side: &'static str, topic: &str, message: String) -> Error {
        Error::topic(side, topic, Cause::Refused(self), message)
    }
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    fn topic(side: &'static str, topic: &str, cause: Cause, message: String) -> Self {
        Self::Topics(vec![TopicError {
            side,
            topic: topic.to_owned(),
            cause,
            message,
        }])
    }

    /// Confines the error to one topic.
    pub(crate) fn in_topic(self, side: &'static str, topic: &str) -> Self {
        match self {
            Self::Retriable(message) => Self::topic(side, topic, Cause::Transient, message),
            fatal => fatal.fatal_in_topic(side, topic),
        }
    }

    /// For a step whose retriable errors may be those of the connection.
    pub(crate) fn fatal_in_topic(self, side: &'static str, topic: &str) -> Self {
        match self {
            Self::Fatal(message) => Self::topic(side, topic, Cause::Permanent, message),
            other => other,
        }
    }

    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            Self::Retriable(_) => false,
            Self::Fatal(_) => true,
            Self::Topics(errors) => errors.iter().all(|error| error.cause != Cause::Transient),
        }
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Retriable(message) | Self::Fatal(message) => message,
            Self::Topics(errors) => errors.first().map_or("", |error| &error.message),
        })
    }
}

/// Collects the topic errors of one step, so that they cost one new session together.
#[derive(Default)]
pub(crate) struct Failures(Vec<TopicError>);

impl Failures {
    /// Confines the error, if any, to one topic.
    pub(crate) fn note_in(&mut self, side: &'static str, topic: &str, result: Result<()>) {
        if let Err(Error::Topics(errors)) = result.map_err(|error| error.in_topic(side, topic)) {
            self.0.extend(errors);
        }
    }

    /// Returns only errors that are not confined to topics.
    pub(crate) fn note(&mut self, result: Result<()>) -> Result<()> {
        let Err(Error::Topics(errors)) = result else {
            return result;
        };
        self.0.extend(errors);
        Ok(())
    }

    pub(crate) fn into_result(self) -> Result<()> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(Error::Topics(self.0))
        }
    }
}

/// Besides Kafka's retriable errors, those that mean that the client's view is stale. The next
/// session finds their cause.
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
pub(crate) fn check(code: ErrorCode, detail: Option<&str>, action: impl Display) -> Result<()> {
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
