//! The records of a batch, one after another.

#![forbid(unsafe_code)]

use super::{BatchHead, HEAD_BYTES, frame, varint};
use std::io::Write as _;
use std::ops::Range;

use crate::format::compression::{self, Codec};
use crate::format::{DecodeError, EncodeError, Reason};
use crate::record::{Record, StoredRecord};

/// The fewest bytes of a record: four lengths, two deltas, the attributes.
pub(super) const RECORD_BYTES_MIN: usize = 7;
/// The fewest bytes of a header: two lengths.
const HEADER_BYTES_MIN: usize = 2;
/// The count in a header block has 16 bits.
const HEADERS_MAX: usize = u16::MAX as usize;
/// In the scratch buffer, each header block has its length in front.
type BlockLen = u32;

/// The records of the batch at the start of `entry`, all of them checked: none is missing, and their offsets rise within the batch's. The checksum
/// is not looked at: [`super::check`] does that.
///
/// `scratch` takes the decompressed records, and headers in the form that [`Record::headers`] has: at most `limit` bytes together, and none for a plain
/// batch without headers. A header block holds 65,535 headers; a record's further ones are not shown. A name that is not UTF-8 is shown with
/// replacement characters, as Kafka's own client does. `BatchRecords::check_headers` tells who must not lose any.
///
/// # Errors
/// `Incomplete` where the batch is cut short, `Corrupt` where it is damaged or needs more than `limit` bytes.
pub fn records<'a>(
    entry: &'a [u8],
    scratch: &'a mut Vec<u8>,
    limit: usize,
) -> Result<BatchRecords<'a>, DecodeError> {
    scratch.clear();
    let place = unpack_behind(entry, scratch, limit)?;
    records_at(entry, &place, scratch)
}

/// As [`records`], but decompresses and checks only those within the first `bytes` of the records.
/// `None` if the batch is not longer than that, or if no record is whole and valid.
#[cfg(feature = "broker")]
pub(crate) fn first_records<'a>(
    entry: &'a [u8],
    scratch: &'a mut Vec<u8>,
    bytes: usize,
) -> Option<BatchRecords<'a>> {
    let (head, batch) = frame(entry).ok()?;
    let (codec, stored) = (head.attributes.codec().ok()?, batch.get(HEAD_BYTES..)?);
    scratch.clear();
    if compression::decompress(codec, stored, bytes, scratch) != Err(Reason::TooLarge(bytes)) {
        return None;
    }
    let mut checker = Checker::new(&head);
    let len = checker.take(scratch, |_, _| {}).ok()?;
    scratch.resize(len + checker.header_bytes, 0);
    let (plain, blocks) = scratch.split_at_mut(len);
    convert_headers(plain, blocks);
    let count = head.count - checker.left;
    (count > 0).then(|| BatchRecords::new(&BatchHead { count, ..head }, batch, scratch, len))
}

/// Where a batch has its decompressed records and headers, in a buffer that it may share with others.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    range: Range<usize>,
    decompressed: usize,
}

/// As [`records`], for who looks at them later, with [`records_at`]: what it needs beside the entry is appended to `scratch`.
///
/// # Errors
/// As [`records`]; a part may then be in `scratch`.
pub(crate) fn unpack_behind(
    entry: &[u8],
    scratch: &mut Vec<u8>,
    limit: usize,
) -> Result<Place, DecodeError> {
    let (head, batch) = frame(entry)?;
    let start = scratch.len();
    let decompressed = unpack(&head, batch, scratch, limit)?;
    Ok(Place {
        range: start..scratch.len(),
        decompressed,
    })
}

/// The records of a batch that [`unpack_behind`] found sound.
///
/// # Errors
/// Only for other bytes than those.
pub(crate) fn records_at<'a>(
    entry: &'a [u8],
    place: &Place,
    scratch: &'a [u8],
) -> Result<BatchRecords<'a>, DecodeError> {
    let (head, batch) = frame(entry)?;
    let scratch = scratch.get(place.range.clone()).unwrap_or_default();
    Ok(BatchRecords::new(&head, batch, scratch, place.decompressed))
}

/// Checks the records of a whole batch, and appends to the scratch buffer: the decompressed records, whose length is returned (0 for a plain batch),
/// then the headers of all records.
fn unpack(
    head: &BatchHead,
    batch: &[u8],
    scratch: &mut Vec<u8>,
    limit: usize,
) -> Result<usize, DecodeError> {
    let stored = batch.get(HEAD_BYTES..).unwrap_or_default();
    let codec = head
        .attributes
        .codec()
        .map_err(|number| DecodeError::Corrupt(Reason::Codec(number)))?;
    // A batch that compaction emptied keeps its codec, with nothing to decompress.
    let is_plain = codec == Codec::None || stored.is_empty();
    let start = scratch.len();
    if !is_plain {
        compression::decompress(codec, stored, limit, scratch).map_err(DecodeError::Corrupt)?;
    }
    let decompressed = scratch.len() - start;
    let unpacked = scratch.get(start..).unwrap_or_default();
    let plain = if is_plain { stored } else { unpacked };
    let blocks = Checker::new(head)
        .finish(plain, |_, _| {})
        .map_err(DecodeError::Corrupt)?;
    let used = decompressed.saturating_add(blocks);
    if used > limit {
        return Err(DecodeError::Corrupt(Reason::TooLarge(limit)));
    }
    scratch.resize(start + used, 0);
    let (plain, blocks) = scratch.split_at_mut(start + decompressed);
    let plain = plain.get(start..).unwrap_or_default();
    let plain = if is_plain { stored } else { plain };
    if !blocks.is_empty() {
        convert_headers(plain, blocks);
    }
    Ok(decompressed)
}

/// The records of one batch, as [`records`] gives them.
#[derive(Debug, Clone)]
pub struct BatchRecords<'a> {
    rest: &'a [u8],
    blocks: &'a [u8],
    base_offset: i64,
    base_timestamp: i64,
    /// The timestamp of all records, where the broker set it.
    append_time: Option<i64>,
    left: usize,
}

impl<'a> BatchRecords<'a> {
    /// The records of a batch for which [`unpack`] filled the scratch buffer and returned `decompressed`.
    fn new(head: &BatchHead, batch: &'a [u8], scratch: &'a [u8], decompressed: usize) -> Self {
        let (plain, blocks) = scratch.split_at_checked(decompressed).unwrap_or_default();
        let rest = if decompressed == 0 {
            batch.get(HEAD_BYTES..).unwrap_or_default()
        } else {
            plain
        };
        let append_time = head.attributes.is_append_time();
        Self {
            rest,
            blocks,
            base_offset: head.base_offset,
            base_timestamp: head.base_timestamp,
            append_time: append_time.then_some(head.max_timestamp),
            left: usize::try_from(head.count).unwrap_or(0),
        }
    }

    /// Shows the timestamps that the producer gave, also where the batch says that the broker set them.
    #[must_use]
    pub(crate) fn with_create_times(mut self) -> Self {
        self.append_time = None;
        self
    }

    /// Whether the records that are left are shown with all their headers as they are.
    ///
    /// # Errors
    /// Why a record is not.
    pub(crate) fn check_headers(&self) -> Result<(), EncodeError> {
        let mut rest = self.rest;
        if self.blocks.is_empty() {
            rest = &[];
        }
        while let Some(record) = Fields::take(&mut rest) {
            if record.header_count > HEADERS_MAX {
                return Err(EncodeError::TooManyHeaders(record.header_count));
            }
            let mut headers = record.headers;
            while let Some((name, _)) = take_header(&mut headers) {
                std::str::from_utf8(name).map_err(|_| EncodeError::HeaderName)?;
            }
        }
        Ok(())
    }

    /// The next record, with its headers as the batch has them, their count included. These are exact even if [`Self::check_headers`] fails.
    #[cfg(feature = "cli")]
    pub(crate) fn next_with_raw_headers(&mut self) -> Option<(StoredRecord<'a>, &'a [u8])> {
        let (mut rest, stored) = self.next_stored()?;
        // Length, attributes, two deltas, key and value.
        varint::take_int(&mut rest)?;
        rest = rest.get(1..)?;
        varint::take_long(&mut rest)?;
        varint::take_int(&mut rest)?;
        take_field(&mut rest)?;
        take_field(&mut rest)?;
        Some((stored, rest))
    }

    /// The next record, with its bytes in the batch.
    #[inline]
    pub(super) fn next_stored(&mut self) -> Option<(&'a [u8], StoredRecord<'a>)> {
        if self.left == 0 {
            return None;
        }
        let fields = Fields::take(&mut self.rest)?;
        self.left -= 1;
        let headers = if fields.header_count == 0 {
            &[]
        } else {
            let (len, rest) = self.blocks.split_first_chunk()?;
            let (block, rest) = rest.split_at_checked(BlockLen::from_ne_bytes(*len) as usize)?;
            self.blocks = rest;
            block
        };
        // Kafka's clients add the same way: a sum beyond 64 bits wraps.
        let timestamp = self
            .append_time
            .unwrap_or_else(|| self.base_timestamp.wrapping_add(fields.timestamp_delta));
        let record = Record {
            timestamp,
            key: fields.key,
            value: fields.value,
            headers,
        };
        let stored = StoredRecord {
            offset: self.base_offset + i64::from(fields.offset_delta),
            crc_ok: true,
            record,
        };
        Some((fields.bytes, stored))
    }
}

impl<'a> Iterator for BatchRecords<'a> {
    type Item = StoredRecord<'a>;

    #[inline]
    fn next(&mut self) -> Option<StoredRecord<'a>> {
        self.next_stored().map(|(_, stored)| stored)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for BatchRecords<'_> {}

/// One record as the batch has it.
struct Fields<'a> {
    /// All its bytes, the length included.
    bytes: &'a [u8],
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    header_count: usize,
    headers: &'a [u8],
}

impl<'a> Fields<'a> {
    /// Takes a record off the front; `None` where its lengths do not add up.
    #[expect(clippy::inline_always, reason = "validation calls it for every record")]
    #[inline(always)]
    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let from_here = *rest;
        let len = varint::take_len(rest)??;
        let (record, behind) = rest.split_at_checked(len)?;
        *rest = behind;
        // The attributes have no meaning so far.
        let (_, mut fields) = record.split_first()?;
        let timestamp_delta = varint::take_long(&mut fields)?;
        let offset_delta = varint::take_int(&mut fields)?;
        let key = take_field(&mut fields)?;
        let value = take_field(&mut fields)?;
        let header_count = varint::take_len(&mut fields)??;
        let fits = match header_count {
            0 => fields.is_empty(),
            count => count <= fields.len() / HEADER_BYTES_MIN,
        };
        if !fits {
            return None;
        }
        Some(Self {
            bytes: from_here.get(..from_here.len() - behind.len())?,
            timestamp_delta,
            offset_delta,
            key,
            value,
            header_count,
            headers: fields,
        })
    }

    /// Bytes that the headers take in the scratch buffer; `None` where they do not add up.
    fn block_bytes(&self) -> Option<usize> {
        if self.header_count == 0 {
            return Some(0);
        }
        let mut rest = self.headers;
        let mut bytes = size_of::<BlockLen>() + size_of::<u16>();
        for at in 0..self.header_count {
            let (name, value) = take_header(&mut rest)?;
            if at < HEADERS_MAX {
                bytes += 2 * size_of::<i32>() + lossy_len(name) + value.map_or(0, <[u8]>::len);
            }
        }
        rest.is_empty().then_some(bytes)
    }
}

/// The length of `String::from_utf8_lossy(name)`, without its allocation.
fn lossy_len(name: &[u8]) -> usize {
    if name.is_ascii() {
        return name.len();
    }
    let replacement = char::REPLACEMENT_CHARACTER.len_utf8();
    name.utf8_chunks()
        .map(|chunk| chunk.valid().len() + usize::from(!chunk.invalid().is_empty()) * replacement)
        .sum()
}

/// `None` where the lengths do not add up, `Some(None)` for null.
#[expect(clippy::option_option, reason = "null is a value")]
#[inline]
pub(super) fn take_field<'a>(fields: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let Some(len) = varint::take_len(fields)? else {
        return Some(None);
    };
    let (field, rest) = fields.split_at_checked(len)?;
    *fields = rest;
    Some(Some(field))
}

fn take_header<'a>(headers: &mut &'a [u8]) -> Option<crate::format::Header<'a>> {
    let name = take_field(headers)??;
    Some((name, take_field(headers)?))
}

/// Checks that bytes are the records that a header announces. They may come in pieces.
pub(super) struct Checker<'a> {
    head: &'a BatchHead,
    /// Records that are still to come.
    left: i32,
    /// The smallest offset delta that the next one may have.
    next: i64,
    header_bytes: usize,
}

impl<'a> Checker<'a> {
    pub(super) fn new(head: &'a BatchHead) -> Self {
        Self {
            head,
            left: head.count,
            next: 0,
            header_bytes: 0,
        }
    }

    /// Checks records up to the first that is incomplete or malformed, and returns their length. `visit` gets each record's create time, and
    /// whether it has a key.
    #[inline]
    pub(super) fn take(
        &mut self,
        plain: &[u8],
        mut visit: impl FnMut(i64, bool),
    ) -> Result<usize, Reason> {
        let (head, mut unchecked) = (self.head, plain);
        while self.left > 0
            && let mut rest = unchecked
            && let Some(record) = Fields::take(&mut rest)
        {
            let delta = i64::from(record.offset_delta);
            if delta < self.next || record.offset_delta > head.last_offset_delta {
                return Err(Reason::Offset(head.base_offset.wrapping_add(delta)));
            }
            visit(
                head.base_timestamp.wrapping_add(record.timestamp_delta),
                record.key.is_some(),
            );
            if record.header_count > 0 {
                let header_bytes = record.block_bytes().ok_or(Reason::Headers)?;
                self.header_bytes = self.header_bytes.saturating_add(header_bytes);
            }
            (self.left, self.next) = (self.left - 1, delta + 1);
            unchecked = rest;
        }
        Ok(plain.len() - unchecked.len())
    }

    /// Checks the last piece. Returns how many bytes the headers of all records take in the scratch buffer.
    #[inline]
    pub(super) fn finish(
        mut self,
        plain: &[u8],
        visit: impl FnMut(i64, bool),
    ) -> Result<usize, Reason> {
        if self.take(plain, visit)? < plain.len() || self.left != 0 {
            return Err(Reason::Records);
        }
        Ok(self.header_bytes)
    }
}

/// Writes the headers of all records as layout 2 has them, for [`BatchRecords`] to find: for each record with headers a length and a block.
fn convert_headers(plain: &[u8], mut blocks: &mut [u8]) {
    let mut rest = plain;
    // `block_bytes` has measured the room, so every write fits.
    let mut write = |bytes: &[u8]| drop(blocks.write_all(bytes));
    while let Some(mut record) = Fields::take(&mut rest) {
        let Some(bytes) = record.block_bytes().filter(|bytes| *bytes > 0) else {
            continue;
        };
        write(&field_len(bytes - size_of::<BlockLen>()).to_ne_bytes());
        let shown = u16::try_from(record.header_count).unwrap_or(u16::MAX);
        write(&shown.to_be_bytes());
        for (name, value) in (0..shown).map_while(|_| take_header(&mut record.headers)) {
            let replaced = (!name.is_ascii()).then(|| String::from_utf8_lossy(name));
            for field in [Some(replaced.as_deref().map_or(name, str::as_bytes)), value] {
                let len = field.map_or(BlockLen::MAX, |field| field_len(field.len()));
                write(&len.to_be_bytes());
                write(field.unwrap_or_default());
            }
        }
    }
}

/// A length inside a scratch buffer, whose limit is far below 32 bits wherever this matters.
fn field_len(len: usize) -> BlockLen {
    BlockLen::try_from(len).unwrap_or(BlockLen::MAX)
}
