//! What a poll gives: records that lie in the buffer they came in, decoded as they are looked at.

use std::ops::Range;
use std::sync::Arc;

use crate::format::batch::{
    self, BatchRecords, Place, STORED_UNPACKED_BYTES_MAX, UNPACKED_BYTES_MAX,
};
use crate::format::{self, DecodeError, EntryHead, Layout};
use crate::record::{Record, StoredRecord};

/// Buffers that are kept for the next polls: the program may hold some of them for a while.
const SPARES_MAX: usize = 4;

/// Memory for unpacked batches that a buffer keeps for the next poll.
const UNPACKED_KEPT_MAX: usize = 4 << 20;

/// A record that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fetched<'a> {
    /// Its topic.
    pub topic: &'a str,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: i64,
    /// Milliseconds since 1970-01-01 UTC.
    pub timestamp: i64,
    /// `None` is null, which is not the empty key.
    pub key: Option<&'a [u8]>,
    /// `None` is null: a tombstone where the topic is compacted.
    pub value: Option<&'a [u8]>,
    /// Its headers in the record layout's own encoding; [`Fetched::headers`] has them one by one.
    pub header_block: &'a [u8],
}

impl<'a> Fetched<'a> {
    /// Its headers, name and value.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        format::headers(self.header_block)
    }
}

/// Records of one partition, one behind another as they are stored.
#[derive(Debug, Clone)]
struct Run {
    partition: u32,
    bytes: Range<usize>,
    count: usize,
    /// Where they are one record batch.
    batch: Option<Batch>,
}

#[derive(Debug, Clone)]
struct Batch {
    unpacked: Place,
    /// Its records before this offset were not asked for.
    from: i64,
}

/// A buffer of stored records that were checked: at the least, that their fields hold together.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// May be longer than what is in use: the rest is from before.
    bytes: Vec<u8>,
    /// What the record batches hold compressed, and their headers.
    unpacked: Vec<u8>,
    runs: Vec<Run>,
}

impl Chunk {
    /// The buffer, for so many bytes of records.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    pub(super) fn clear(&mut self) {
        self.runs.clear();
        self.unpacked.clear();
        if self.unpacked.capacity() > UNPACKED_KEPT_MAX {
            self.unpacked = Vec::new();
        }
    }

    /// Checks the records in the first `len` bytes of the buffer, their checksums only where `crcs` says so, and takes those that are good; of a batch
    /// only the records from `from` on. Returns the offset of the last good one, and what is wrong with the next, if something is.
    pub(super) fn check(
        &mut self,
        partition: u32,
        len: usize,
        from: i64,
        crcs: bool,
    ) -> (Option<i64>, Option<String>) {
        let (mut at, mut last) = (0, None);
        while at < len {
            match self.take_entry(partition, at..len, from, crcs) {
                Ok(head) => {
                    at += head.length as usize;
                    last = Some(head.last_offset);
                }
                Err(DecodeError::Incomplete(_)) => {
                    return (last, Some("it is cut short".to_owned()));
                }
                Err(DecodeError::Corrupt(reason)) => return (last, Some(reason.to_string())),
            }
        }
        (last, None)
    }

    /// Takes one record in layout 2 for each partition, without its checksum. `None` unless they
    /// fill that range of the buffer.
    #[cfg(feature = "cli")]
    pub(super) fn take_records(
        &mut self,
        mut range: Range<usize>,
        partitions: impl Iterator<Item = u32>,
    ) -> Option<()> {
        for partition in partitions {
            let rest = self.bytes.get(range.clone())?;
            let (head, _) = Layout::V2.decode_again(rest).ok()?;
            let end = range.start + head.length as usize;
            self.extend(partition, range.start..end);
            range.start = end;
        }
        range.is_empty().then_some(())
    }

    /// Takes the entry at the start of that range.
    fn take_entry(
        &mut self,
        partition: u32,
        range: Range<usize>,
        from: i64,
        crcs: bool,
    ) -> Result<EntryHead, DecodeError> {
        let start = range.start;
        let rest = self.bytes.get(range).unwrap_or_default();
        let layout = Layout::of(rest)?;
        if layout == Layout::V3 {
            let (head, entry) = if crcs {
                batch::check(rest)?
            } else {
                batch::frame(rest)?
            };
            // What is too much for one poll is fetched again by the next.
            let room = match start {
                0 => STORED_UNPACKED_BYTES_MAX,
                _ => UNPACKED_BYTES_MAX.saturating_sub(self.unpacked.len()),
            };
            let unpacked = batch::unpack_behind(entry, &mut self.unpacked, room)?;
            let records = batch::records_at(entry, &unpacked, &self.unpacked)?;
            let count = if head.base_offset < from {
                records.filter(|stored| stored.offset >= from).count()
            } else {
                records.len()
            };
            if count > 0 {
                self.runs.push(Run {
                    partition,
                    bytes: start..start + entry.len(),
                    count,
                    batch: Some(Batch { unpacked, from }),
                });
            }
            return Ok(head.entry());
        }
        let (head, _) = if crcs {
            layout.decode(rest)?
        } else {
            layout.decode_again(rest)?
        };
        let end = start + head.length as usize;
        self.extend(partition, start..end);
        Ok(head)
    }

    /// Adds a record behind those of the same partition.
    fn extend(&mut self, partition: u32, bytes: Range<usize>) {
        match self.runs.last_mut() {
            Some(run) if run.partition == partition && run.batch.is_none() => {
                run.bytes.end = bytes.end;
                run.count += 1;
            }
            Some(_) | None => self.runs.push(Run {
                partition,
                bytes,
                count: 1,
                batch: None,
            }),
        }
    }

    /// Appends a batch whose checksum the broker has verified. Returns its last offset and its
    /// number of records. Only for a chunk that is not filled by [`Chunk::check`].
    pub(super) fn push_batch(
        &mut self,
        partition: u32,
        batch: &[u8],
    ) -> Result<(i64, usize), DecodeError> {
        let (start, runs) = (
            self.runs.last().map_or(0, |run| run.bytes.end),
            self.runs.len(),
        );
        self.bytes.truncate(start);
        self.bytes.extend_from_slice(batch);
        let head = self.take_entry(partition, start..self.bytes.len(), 0, false)?;
        Ok((
            head.last_offset,
            self.runs.get(runs).map_or(0, |run| run.count),
        ))
    }

    /// The memory of its records, with batches decompressed.
    pub(super) fn used_bytes(&self) -> usize {
        self.runs.last().map_or(0, |run| run.bytes.end) + self.unpacked.len()
    }

    /// Appends a record. Only to a chunk that is not filled by [`Chunk::check`].
    pub(super) fn push(&mut self, partition: u32, offset: i64, record: &Record<'_>) {
        let start = self.runs.last().map_or(0, |run| run.bytes.end);
        self.bytes.truncate(start);
        let Ok(len) = Layout::V2.encoded_len(record) else {
            // It came in a line, so it is far shorter than what the layout holds.
            return;
        };
        // Without a checksum, which nobody would look at.
        Layout::V2.put(offset, record, len, &mut self.bytes);
        self.extend(partition, start..self.bytes.len());
    }
}

/// Buffers that are used again once nobody reads them any more.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    chunks: Vec<Arc<Chunk>>,
}

impl Pool {
    /// An empty chunk.
    pub(super) fn take(&mut self) -> Chunk {
        let free = self
            .chunks
            .iter()
            .position(|chunk| Arc::strong_count(chunk) == 1);
        let chunk = free.and_then(|at| Arc::into_inner(self.chunks.swap_remove(at)));
        let mut chunk = chunk.unwrap_or_default();
        chunk.clear();
        chunk
    }

    /// Makes records of a chunk, and remembers it.
    pub(super) fn share(&mut self, topic: &Arc<str>, chunk: Chunk) -> Records {
        let chunk = Arc::new(chunk);
        self.give_back(Arc::clone(&chunk));
        Records {
            topic: Arc::clone(topic),
            chunk,
        }
    }

    /// Keeps a chunk for reuse once nothing else refers to it.
    pub(super) fn give_back(&mut self, chunk: Arc<Chunk>) {
        if self.chunks.len() < SPARES_MAX {
            self.chunks.push(chunk);
        }
    }
}

/// Records of one topic, in order for each partition. They are not copied: they lie in the buffer that they were received in, which a
/// consumer uses again once these are dropped.
#[derive(Debug, Clone)]
pub struct Records {
    topic: Arc<str>,
    chunk: Arc<Chunk>,
}

impl Records {
    pub(super) fn none() -> Self {
        Self {
            topic: Arc::from(""),
            chunk: Arc::default(),
        }
    }

    /// The records.
    pub fn iter(&self) -> impl Iterator<Item = Fetched<'_>> {
        self.chunk.runs.iter().flat_map(|run| {
            let bytes = self.chunk.bytes.get(run.bytes.clone()).unwrap_or_default();
            let stored = match &run.batch {
                None => Stored::Apart(bytes),
                Some(Batch { unpacked, from }) => {
                    match batch::records_at(bytes, unpacked, &self.chunk.unpacked) {
                        Ok(records) => Stored::Batch(records, *from),
                        Err(_) => Stored::Apart(&[]),
                    }
                }
            };
            stored.map(|StoredRecord { offset, record, .. }| Fetched {
                topic: &self.topic,
                partition: run.partition,
                offset,
                timestamp: record.timestamp,
                key: record.key,
                value: record.value,
                header_block: record.headers,
            })
        })
    }

    /// How many records there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.chunk.runs.iter().map(|run| run.count).sum()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.chunk.runs.is_empty()
    }

    /// Bytes that the records have as they are stored.
    #[must_use]
    pub fn stored_bytes(&self) -> usize {
        self.chunk.runs.iter().map(|run| run.bytes.len()).sum()
    }
}

/// Records of one run, checked before.
#[derive(Debug)]
enum Stored<'a> {
    /// One behind another.
    Apart(&'a [u8]),
    /// In one batch, from an offset on.
    Batch(BatchRecords<'a>, i64),
}

impl<'a> Iterator for Stored<'a> {
    type Item = StoredRecord<'a>;

    #[inline]
    fn next(&mut self) -> Option<StoredRecord<'a>> {
        match self {
            Self::Apart(rest) => {
                let (head, stored) = Layout::of(rest).ok()?.decode_again(rest).ok()?;
                *rest = rest.get(head.length as usize..).unwrap_or_default();
                Some(stored)
            }
            Self::Batch(records, from) => records.find(|stored| stored.offset >= *from),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: &[u8]) -> Record<'_> {
        Record {
            timestamp: 5,
            key: None,
            value: Some(value),
            headers: b"",
        }
    }

    #[test]
    fn stored_records_of_both_layouts_come_back_and_damage_ends_them() {
        let mut pool = Pool::default();
        let mut chunk = pool.take();
        let buffer = chunk.buffer();
        for (offset, layout) in (3..).zip([Layout::V1, Layout::V2, Layout::V2]) {
            assert!(layout.encode(offset, &record(b"v"), buffer).is_ok());
        }
        let len = buffer.len();
        buffer.extend_from_slice(b"from before");
        if let Some(byte) = buffer.get_mut(len - 1) {
            *byte ^= 1;
        }
        let (last, wrong) = chunk.check(2, len, 3, false);
        assert_eq!((last, wrong), (Some(5), None), "nobody looks");
        chunk.clear();
        let (last, wrong) = chunk.check(2, len, 3, true);
        assert_eq!(last, Some(4));
        assert!(wrong.is_some_and(|wrong| wrong.contains("crc")));
        let records = pool.share(&Arc::from("t"), chunk);
        let found: Vec<_> = records
            .iter()
            .map(|r| (r.partition, r.offset, r.value))
            .collect();
        assert_eq!(found, [(2, 3, Some(&b"v"[..])), (2, 4, Some(b"v"))]);
        assert_eq!(records.len(), 2);
    }

    #[test]
    fn a_buffer_is_used_again_once_its_records_are_dropped() {
        let mut pool = Pool::default();
        let mut chunk = pool.take();
        chunk.push(0, 7, &record(b"one"));
        chunk.push(1, 9, &record(b"two"));
        let records = pool.share(&Arc::from("t"), chunk);
        let found: Vec<_> = records.iter().map(|r| (r.partition, r.offset)).collect();
        assert_eq!(found, [(0, 7), (1, 9)]);
        assert!(pool.take().buffer().is_empty(), "the other one is in use");
        drop(records);
        assert!(!pool.take().buffer().is_empty());
    }
}
