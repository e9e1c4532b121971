//! Errors of the engine in the words of the peer: a code, then what value, which place, what to do.

use std::fmt::Display;
use std::io;
use std::path::Path;

use crate::api::{ErrorCause, ErrorCode, RequestError, counted, invalid_request, quoted};
use crate::configs::is_internal;
use crate::format::Layout;
use crate::format::Reason;
use crate::storage::Error;
use crate::storage::data_dir::CreateError;

/// What a peer is told of an engine's error in that partition.
pub(crate) fn of_partition(error: &Error, topic: &str, number: u32) -> RequestError {
    let place = format!("{topic}/{number}");
    let invalid = |message: String| RequestError::new(ErrorCode::InvalidRecord, message);
    match error {
        Error::Io { .. } => of_append(error),
        Error::OutOfRange {
            offset,
            earliest,
            latest,
        } => {
            let range = format!("{earliest} to {latest}");
            let words = if (*earliest..=*latest).contains(offset) {
                format!("no record exists at or after offset {offset} of {place} ({range})")
            } else {
                format!("offset {offset} of {place} is out of range ({range})")
            };
            RequestError::new(ErrorCode::OffsetOutOfRange, words)
        }
        Error::Corrupt(damage) => RequestError::new(
            ErrorCode::Corrupt,
            format!(
                "{place} offset={} position={} next={} segment={:020}.log",
                damage.offset, damage.position, damage.next, damage.segment
            ),
        ),
        Error::TooLarge { bytes, max } => too_large(
            "record or batch",
            bytes,
            &format!("max.message.bytes of {topic} is {max}"),
        ),
        Error::LargerThanSegment { bytes, max } => too_large(
            "batch",
            bytes,
            &format!("segment.bytes of {topic} is {max}"),
        ),
        Error::Unreadable(_) => invalid(error.to_string()),
        Error::Busy => RequestError::new(ErrorCode::Storage, error.to_string()),
        Error::Unstorable(reason) => invalid(format!("{reason}; see record.version of {topic}")),
        Error::NoKey => invalid(format!("{topic} is compacted, so a record needs a key"))
            .with_advice(format!("; PUT {topic}:<key> <value> gives it one")),
        Error::FutureTimestamp { timestamp, latest } => RequestError::new(
            ErrorCode::InvalidTimestamp,
            format!(
                "timestamp {timestamp} is later than {latest}, the broker's clock plus message.timestamp.after.max.ms of {topic}"
            ),
        ),
        Error::OutOfOrder { .. } => invalid(format!("{error}; send the batches before it again")),
        Error::Fenced { .. } => invalid(format!("{error}; another program may be using its id")),
        Error::ReadOnly => RequestError::new(
            ErrorCode::ReadOnly,
            format!(
                "{place} refuses appends after a disk error; check the disk and restart the broker"
            ),
        ),
        Error::Exhausted => {
            RequestError::new(ErrorCode::Storage, format!("{place} has no offsets left"))
        }
    }
}

/// As [`of_partition`], for a reader.
pub(super) fn of_read(error: &Error, topic: &str, number: u32) -> RequestError {
    let Error::Unreadable(reason @ Reason::TooLarge(_)) = error else {
        return of_partition(error, topic, number);
    };
    RequestError::new(
        ErrorCode::MessageTooLarge,
        format!(
            "the next batch of {topic}/{number} is intact, but {reason}; read it with a Kafka client, or with `mini-broker consume` without a group"
        ),
    )
}

/// What the peer of an append is told where the system refused something.
pub(crate) fn of_append(error: &Error) -> RequestError {
    if error.is_disk_full() {
        return RequestError::new(
            ErrorCode::DiskFull,
            format!("{error}; nothing was stored, free some space and send it again"),
        );
    }
    of_system(error)
}

/// What a peer is told where the data directory is on a read-only file system.
pub(super) fn read_only(data_dir: &Path) -> RequestError {
    RequestError::new(
        ErrorCode::ReadOnly,
        format!(
            "{} is on a read-only file system; nothing was stored. {MAKE_WRITABLE}",
            data_dir.display()
        ),
    )
}

const MAKE_WRITABLE: &str = "Make it writable and restart the broker";

/// What a peer is told of an error that is no partition's own: the system refused something.
pub(crate) fn of_system(error: &Error) -> RequestError {
    if error.is_read_only() {
        let words = format!("{error}; nothing was stored. {MAKE_WRITABLE}");
        return RequestError::new(ErrorCode::ReadOnly, words);
    }
    let mut code = ErrorCode::Storage;
    let remedy = match error {
        _ if error.is_disk_full() => {
            code = ErrorCode::DiskFull;
            "nothing was changed: make room (see `mini-broker status`) and send it again"
        }
        _ if error.is_out_of_descriptors() => "raise the limit of open files (ulimit -n)",
        Error::Io { source, .. } if source.kind() == io::ErrorKind::FileTooLarge => {
            "raise the limit of file sizes (ulimit -f), or set segment.bytes below it"
        }
        Error::Io { source, .. } if source.kind() == io::ErrorKind::OutOfMemory => {
            "the broker is out of memory or address space: raise its limits (memory, ulimit -v, \
             vm.max_map_count), or use fewer partitions"
        }
        _ => "check the disk and the broker's log",
    };
    let cause = error.is_offline().then_some(ErrorCause::Offline);
    RequestError::new(code, format!("{error}; {remedy}")).with_cause(cause)
}

/// What a peer is told after a failed fsync. A full disk passes, other reasons are final.
pub(super) fn of_sync(error: &Error, topic: &str, number: u32) -> RequestError {
    if error.is_disk_full() {
        return of_append(error);
    }
    RequestError::new(
        ErrorCode::Storage,
        format!(
            "{topic}/{number} cannot be made durable: {error}; check the disk and restart the broker"
        ),
    )
}

pub(crate) fn topic_exists(name: &str) -> RequestError {
    let words = format!("topic {name} already exists");
    RequestError::new(ErrorCode::TopicExists, words)
        .with_advice(format!("; DESCRIBE {name} shows it"))
}

/// Why a topic or its new partitions could not be created.
pub(super) fn of_creation(topic: &str, error: &CreateError) -> RequestError {
    match error {
        CreateError::Twin(_) => RequestError::new(
            ErrorCode::InvalidTopic,
            format!("topic {topic} cannot be created: {error}"),
        ),
        CreateError::Stranger(_) | CreateError::Damaged(_) => {
            RequestError::new(ErrorCode::Storage, error.to_string())
        }
        CreateError::Refused(error) | CreateError::Storage(error) => of_system(error),
    }
}

/// No such topic.
pub(super) fn unknown_topic(topic: &[u8]) -> RequestError {
    let shown = quoted(topic);
    let unknown = |more| {
        RequestError::new(
            ErrorCode::UnknownTopic,
            format!("there is no topic {shown}{more}"),
        )
    };
    if std::str::from_utf8(topic).is_ok_and(is_internal) {
        unknown(", which only the broker creates").with_advice("; TOPICS lists all topics")
    } else {
        unknown("").with_advice(format!("; CREATE {shown} creates it"))
    }
}

/// The topic is there, and the start could not open it.
pub(super) fn unserved_topic(topic: &str, reason: &str) -> RequestError {
    RequestError::new(
        ErrorCode::Storage,
        format!("topic {topic} could not be opened: {reason}; repair that and restart the broker"),
    )
}

/// The topic was deleted in this turn.
pub(crate) fn topic_is_gone() -> RequestError {
    RequestError::new(ErrorCode::UnknownTopic, "the topic was deleted")
}

/// The topic was deleted under a reader.
pub(crate) fn topic_deleted(topic: &str) -> RequestError {
    RequestError::new(
        ErrorCode::UnknownTopic,
        format!("topic {topic} was deleted"),
    )
}

/// The topic has no such partition.
pub(super) fn unknown_partition(topic: &str, number: u32, partitions: u32) -> RequestError {
    let there_is = match partitions {
        0 | 1 => "only 0".to_owned(),
        more => format!("0 to {}", more - 1),
    };
    RequestError::new(
        ErrorCode::UnknownPartition,
        format!("{topic} has no partition {number}; there is {there_is}"),
    )
}

/// Several partitions and none named.
pub(super) fn ambiguous_partition(topic: &str, partitions: u32) -> RequestError {
    RequestError::new(
        ErrorCode::AmbiguousPartition,
        format!(
            "{topic} has {}; name one, as in {topic}/0",
            counted(partitions, "partition")
        ),
    )
}

/// A BATCH whose keys belong to two partitions.
pub(super) fn mixed_batch(topic: &str, one: u32, other: u32) -> RequestError {
    RequestError::new(
        ErrorCode::AmbiguousPartition,
        format!(
            "a BATCH goes to one partition, and keys of this one belong to {topic}/{one} and {topic}/{other}: send a BATCH for each, or name the partition"
        ),
    )
}

/// A batch came encoded for a topic of several partitions, and only its producer knows the keys.
pub(super) fn no_partition(topic: &str) -> RequestError {
    invalid_request(format!(
        "a record batch needs a partition: BATCH {topic}/<partition>"
    ))
}

/// A batch came encoded for a topic that stores its records one by one, and so has no place for what is named.
pub(super) fn holds_no(topic: &str, layout: Layout, what: &str) -> RequestError {
    RequestError::new(
        ErrorCode::InvalidRecord,
        format!(
            "topic {topic} has record.version={}, which holds no {what}",
            layout.version()
        ),
    )
    .with_advice(format!("; ALTER {topic} record.version=3 changes it"))
}

/// A BATCH larger than the limit.
pub(super) fn batch_too_large(bytes: usize, max: u64) -> RequestError {
    too_large("batch", bytes, &format!("--max-batch-bytes is {max}"))
        .with_cause(ErrorCause::BatchLimit)
}

fn too_large(what: &str, bytes: impl Display, limit: &str) -> RequestError {
    RequestError::new(
        ErrorCode::MessageTooLarge,
        format!("the {what} has {}; {limit}", counted(bytes, "byte")),
    )
}
