//! What the records of a batch say, as opposed to what its header claims.

use super::records::check_records;
use super::{BatchHead, HEAD_BYTES, UNPACKED_BYTES_MAX, check, frame, records};
use crate::format::compression::{Codec, decompress_strict};
use crate::format::{DecodeError, EntryHead, Reason};
use crate::record::NO_TIMESTAMP;

/// Facts about the records of a valid batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The smallest create time; `None` if no record has one.
    pub(crate) min_timestamp: Option<i64>,
    /// The largest create time.
    pub(crate) max_timestamp: i64,
    /// Whether every record has a key.
    pub(crate) has_keys: bool,
}

/// Checks every record of a batch in one pass, without allocating beyond `scratch`, which holds the decompressed bytes afterwards. What passes,
/// [`super::records`] can read with the same `limit`.
///
/// # Errors
/// The records cannot be decoded, contradict the header's count or offsets, or exceed `limit`.
pub(crate) fn validate(
    entry: &[u8],
    scratch: &mut Vec<u8>,
    limit: usize,
) -> Result<Summary, DecodeError> {
    scratch.clear();
    let (head, batch) = frame(entry)?;
    let mut records = batch.get(HEAD_BYTES..).unwrap_or_default();
    let codec = head.attributes.codec().map_err(Reason::Codec);
    let codec = codec.map_err(DecodeError::Corrupt)?;
    if codec != Codec::None {
        decompress_strict(codec, records, limit, scratch).map_err(DecodeError::Corrupt)?;
        records = scratch;
    }
    let mut summary = Summary {
        min_timestamp: None,
        max_timestamp: i64::MIN,
        has_keys: true,
    };
    let header_bytes = check_records(&head, records, |timestamp, has_key| {
        if timestamp != NO_TIMESTAMP && summary.min_timestamp.is_none_or(|min| timestamp < min) {
            summary.min_timestamp = Some(timestamp);
        }
        summary.max_timestamp = summary.max_timestamp.max(timestamp);
        summary.has_keys &= has_key;
    });
    if header_bytes.map_err(DecodeError::Corrupt)? > limit - scratch.len() {
        return Err(DecodeError::Corrupt(Reason::TooLarge(limit)));
    }
    Ok(summary)
}

impl BatchHead {
    /// Whether the header shows that its producer may have left the max timestamp unset, which 0.2.0 stored as it came: sarama up to 1.45.0 sends
    /// -1, and librdkafka 0 for records without a timestamp.
    pub(crate) fn has_suspect_timestamp(&self) -> bool {
        let (base, max) = (self.base_timestamp, self.max_timestamp);
        (max < base && !self.attributes.has_delete_horizon() || base == NO_TIMESTAMP && max <= 0)
            && !self.attributes.is_append_time()
            && self.count > 0
    }

    /// As [`BatchHead::entry`], but a suspect max timestamp is replaced by that of the records in `batch`, if they can be read.
    pub(crate) fn corrected_entry(&self, batch: &[u8]) -> EntryHead {
        let mut entry = self.entry();
        if self.has_suspect_timestamp()
            && check(batch).is_ok()
            && let Ok(records) = records(batch, &mut Vec::new(), UNPACKED_BYTES_MAX)
            && let Some(max) = records.map(|stored| stored.record.timestamp).max()
        {
            entry.max_timestamp = max;
        }
        entry
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::batch::BatchBuilder;
    use crate::record::Record;

    #[test]
    fn validation_allocates_nothing_after_the_first_batch() {
        for codec in (0..5).filter_map(Codec::from_number) {
            let (mut bytes, mut scratch) = (Vec::new(), Vec::new());
            let mut builder = BatchBuilder::new(0, 0, &mut bytes);
            for offset in 0..500 {
                let record = Record {
                    timestamp: offset - 1,
                    key: None,
                    value: Some(b"the same value"),
                    headers: b"\0\x01\0\0\0\x01n\0\0\0\x01v",
                };
                assert!(builder.push(offset, &record, &mut bytes));
            }
            builder.finish(codec, &mut scratch, &mut bytes);
            let expected = Summary {
                min_timestamp: Some(0),
                max_timestamp: 498,
                has_keys: false,
            };
            let mut run = || assert_eq!(validate(&bytes, &mut scratch, 1 << 20), Ok(expected));
            run();
            assert_eq!(allocation_counter::measure(run).count_total, 0, "{codec}");
        }
    }
}
