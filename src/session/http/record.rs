//! One record as an object.

#![forbid(unsafe_code)]

use crate::api::{RequestError, Target};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::json;
use crate::record::{Isolation, Records, StoredRecord};

/// A field of a record is cut behind so many bytes: the whole one is a path of its own.
const FIELD_BYTES_MAX: usize = 64 * 1024;

/// Appends records to an open JSON list. An uncommitted read marks those that are aborted or in an open transaction.
pub(super) fn write_records<F: Fs>(
    from: Target<'_>,
    records: &Records,
    caller: &mut Caller<'_, F>,
    out: &mut Vec<u8>,
) -> Result<(), RequestError> {
    let (mut state, mut known_to) = (None, -1);
    for stored in records.iter() {
        if stored.offset > known_to && caller.isolation() == Isolation::Uncommitted {
            (state, known_to) = caller.record_state(from, stored.offset)?;
        }
        if out.last() != Some(&b'[') {
            out.push(b',');
        }
        write_record(from.partition.unwrap_or(0), &stored, state, out);
    }
    Ok(())
}

/// Appends a record as READ does; what is too long is cut, and its length told.
fn write_record(
    partition: u32,
    stored: &StoredRecord<'_>,
    transaction: Option<&str>,
    out: &mut Vec<u8>,
) {
    let mut shown = *stored;
    let record = &mut shown.record;
    let mut lengths = Vec::new();
    for (name, field) in [
        ("key_bytes", &mut record.key),
        ("value_bytes", &mut record.value),
    ] {
        if let Some(bytes) = field
            && bytes.len() > FIELD_BYTES_MAX
        {
            lengths.push((name, bytes.len()));
            *bytes = cut(bytes);
        }
    }
    if record.headers.len() > FIELD_BYTES_MAX {
        lengths.push(("headers_bytes", record.headers.len()));
        record.headers = &[];
    }
    json::object(out, |object| {
        json::record_members(partition, &shown, object.member());
        for (name, length) in &lengths {
            object.number(name, *length);
        }
        if let Some(state) = transaction {
            object.text("transaction", state);
        }
        if !lengths.is_empty() {
            object.flag("cut", true);
        }
    });
}

/// The beginning of a long field. Text stays text: no character is cut through.
fn cut(bytes: &[u8]) -> &[u8] {
    let begin = bytes.get(..FIELD_BYTES_MAX).unwrap_or(bytes);
    match std::str::from_utf8(begin) {
        Err(error) if error.error_len().is_none() => {
            begin.get(..error.valid_up_to()).unwrap_or(begin)
        }
        _ => begin,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_keeps_text_text() {
        let text = "é".repeat(FIELD_BYTES_MAX);
        assert_eq!(cut(text.as_bytes()).len(), FIELD_BYTES_MAX);
        let odd = format!("x{text}");
        assert_eq!(cut(odd.as_bytes()).len(), FIELD_BYTES_MAX - 1);
        let bytes = vec![0xff; FIELD_BYTES_MAX + 1];
        assert_eq!(cut(&bytes).len(), FIELD_BYTES_MAX);
    }
}
