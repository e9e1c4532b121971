//! The open and aborted transactions of one partition. State only: it follows from the batches of the log.
//!
//! The producer snapshot stores it in these lines, and the aborted transactions in `.txnindex` files:
//!
//! ```text
//! txn floor 0                   aborts below this offset have no records left
//! txn skipped 1200              a replay has skipped damage at this offset
//! txn open 4000 3 1230          producer id, epoch, first offset
//! txn index 0 1240 2 77113      segment, its last transactional offset, entries, their CRC-32C
//! ```

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::fmt::Write as _;
use std::ops::Range;

use super::txn_index::{Aborted, Page, TxnIndex};
use crate::format::batch::{BatchHead, marker_outcome};
use crate::fs::ReadAt;
use crate::record::{ProducerEpoch, TxnOutcome};

/// A transaction that has records and no marker in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OpenTxn {
    pub(crate) producer: ProducerEpoch,
    pub(crate) first_offset: i64,
}

/// The marker of a transaction whose batches may all be damaged.
#[derive(Debug)]
pub(in crate::storage) struct ExpectedMarker {
    pub(in crate::storage) producer: ProducerEpoch,
    pub(in crate::storage) is_written: bool,
}

/// A transactional batch or a marker.
#[derive(Debug, Clone, Copy)]
pub(in crate::storage) struct TxnEvent {
    segment: i64,
    offset: i64,
    producer: ProducerEpoch,
    outcome: Option<TxnOutcome>,
}

impl TxnEvent {
    /// The event of a batch at `offset`; `None` if it is no part of a transaction.
    pub(in crate::storage) fn of(
        head: &BatchHead,
        batch: &[u8],
        segment: i64,
        offset: i64,
    ) -> Option<Self> {
        if !head.attributes.is_transactional() {
            return None;
        }
        let outcome = marker_outcome(head, batch);
        let event = Self {
            segment,
            offset,
            producer: head.producer(),
            outcome,
        };
        (outcome.is_some() || !head.attributes.is_control()).then_some(event)
    }
}

/// The index files of a snapshot by segment, with the unwritten bytes, and their position, of those that must be synced.
/// Sorted by base offset.
pub(in crate::storage) type IndexFiles = Vec<(i64, Option<(Vec<u8>, u64)>)>;

/// The transactions of a partition.
#[derive(Debug, Default)]
pub(in crate::storage) struct Transactions {
    /// Whether the partition ever had one.
    pub(in crate::storage) is_used: bool,
    /// Events in the write buffer. They take effect when it is written.
    pub(in crate::storage) pending: Vec<TxnEvent>,
    open: BTreeMap<i64, OpenTxn>,
    /// First offsets of `open` and `unpublished`.
    unstable: BTreeSet<i64>,
    /// Spans the batches whose outcome damage has destroyed. Each startup finds them again.
    pub(in crate::storage) in_doubt: Option<Range<i64>>,
    /// Damage that a replay has skipped. This state may lack the batches that a repair restores.
    pub(in crate::storage) skipped: Option<i64>,
    /// Producers whose open transaction damage may hide.
    pub(in crate::storage) maybe_open: HashMap<i64, ExpectedMarker>,
    /// Marker offset and first offset of transactions whose marker readers cannot see yet.
    unpublished: VecDeque<(i64, i64)>,
    pub(in crate::storage) indexes: BTreeMap<i64, TxnIndex>,
    /// The segments whose buffered entries are to be written.
    pub(in crate::storage) due: Vec<i64>,
    /// Aborts with a marker below this offset are obsolete: retention or compaction removed their records.
    floor: i64,
    /// Segment, entry count and checksum of the index files that a parsed snapshot lists.
    unloaded: Vec<(i64, usize, u32)>,
    /// The segment whose index a read found damaged, until its rebuild ends.
    pub(in crate::storage) damaged_index: Cell<Option<i64>>,
    /// The next offset of that rebuild, and what it has replayed.
    pub(in crate::storage) rebuild: Option<(i64, Box<Transactions>)>,
}

impl Transactions {
    /// The write buffer is in the files.
    pub(super) fn confirm(&mut self) {
        for event in std::mem::take(&mut self.pending) {
            self.apply(event);
        }
    }

    /// Applies the next event of the log.
    pub(in crate::storage) fn apply(&mut self, event: TxnEvent) {
        let TxnEvent {
            segment, offset, ..
        } = event;
        self.is_used = true;
        if let Some((&sealed, index)) = self.indexes.last_key_value()
            && sealed < segment
            && !index.buffer.is_empty()
        {
            self.due.push(sealed);
        }
        let index = self.indexes.entry(segment).or_default();
        index.last_offset = offset;
        let Some(outcome) = event.outcome else {
            return self.begin(event.producer, offset);
        };
        if let Some(expected) = self.maybe_open.get_mut(&event.producer.id) {
            expected.is_written = true;
        }
        let Some(OpenTxn { first_offset, .. }) = self.open.remove(&event.producer.id) else {
            return;
        };
        self.unpublished.push_back((offset, first_offset));
        if outcome == TxnOutcome::Abort {
            let others = self.unstable.iter().find(|first| **first != first_offset);
            let stable_offset = others.copied().unwrap_or(offset + 1);
            let entry = Aborted {
                producer_id: event.producer.id,
                first_offset,
                marker_offset: offset,
                stable_offset,
            };
            if index.push(entry) && self.due.last() != Some(&segment) {
                self.due.push(segment);
            }
        }
    }

    fn begin(&mut self, producer: ProducerEpoch, first_offset: i64) {
        let open = self.open.entry(producer.id).or_insert(OpenTxn {
            producer,
            first_offset,
        });
        self.unstable.insert(open.first_offset);
    }

    /// Adds offsets to those in doubt.
    pub(in crate::storage) fn add_in_doubt(&mut self, offsets: Range<i64>) {
        let all = self.in_doubt.get_or_insert(offsets.clone());
        *all = all.start.min(offsets.start)..all.end.max(offsets.end);
    }

    /// The offsets in doubt that are not below the log start.
    #[inline]
    pub(in crate::storage) fn in_doubt_from(&self, log_start: i64) -> Option<Range<i64>> {
        let offsets = self.in_doubt.as_ref()?;
        (log_start < offsets.end).then(|| offsets.start.max(log_start)..offsets.end)
    }

    /// Separates a transaction in doubt from its producer's next one.
    pub(in crate::storage) fn close_without_outcome(&mut self, producer_id: i64) {
        if let Some(open) = self.open.remove(&producer_id) {
            self.unstable.remove(&open.first_offset);
        }
    }

    /// Readers can see the markers below `end`.
    pub(in crate::storage) fn publish(&mut self, end: i64) {
        while let Some((_, first)) = self.unpublished.pop_front_if(|(marker, _)| *marker < end) {
            self.unstable.remove(&first);
        }
    }

    /// The first offset of the oldest transaction whose outcome readers cannot see.
    pub(in crate::storage) fn first_unstable(&self) -> Option<i64> {
        self.unstable.first().copied()
    }

    /// The open transactions by producer id.
    pub(in crate::storage) fn open(&self) -> &BTreeMap<i64, OpenTxn> {
        &self.open
    }

    /// Whether a transactional batch or marker was written at or after `offset`.
    pub(in crate::storage) fn has_event_from(&self, offset: i64) -> bool {
        self.indexes
            .last_key_value()
            .is_some_and(|(_, index)| index.last_offset >= offset)
    }

    /// Whether the offsets `from..to` may hold a transactional batch or marker.
    pub(in crate::storage) fn may_overlap(&self, from: i64, to: i64) -> bool {
        let last = self.indexes.range(..to).next_back();
        self.is_used && from < self.floor
            || last.is_some_and(|(_, index)| index.last_offset >= from)
    }

    /// By segment, the pages and buffered entries with markers at or after an offset.
    pub(in crate::storage) fn aborts_from(
        &self,
        from: i64,
    ) -> impl Iterator<Item = (i64, &[Page], &[Aborted])> {
        let first = self.indexes.range(..=from).next_back();
        let indexes = self.indexes.range(first.map_or(from, |(base, _)| *base)..);
        indexes.map(move |(base, TxnIndex { pages, buffer, .. })| {
            let (_, pages) = pages.split_at(pages.partition_point(|page| page.offsets.end <= from));
            let (_, buffer) =
                buffer.split_at(buffer.partition_point(|entry| entry.marker_offset < from));
            (*base, pages, buffer)
        })
    }

    /// The offset below which no abort marker is listed to readers any more.
    pub(in crate::storage) fn floor(&self) -> i64 {
        self.floor
    }

    /// No aborted record is left below `floor`.
    pub(in crate::storage) fn raise_floor(&mut self, floor: i64) {
        self.floor = self.floor.max(floor);
        while let Some(oldest) = self.indexes.first_entry()
            && oldest.get().last_offset < floor
        {
            oldest.remove();
        }
    }

    /// The index files of a snapshot, if those on disk are complete below the offset `stored`.
    pub(in crate::storage) fn index_files(&self, stored: i64) -> Option<IndexFiles> {
        let files = self.indexes.iter().map(|(base, index)| {
            (
                *base,
                (index.last_offset >= stored).then(|| index.unwritten()),
            )
        });
        self.is_used.then(|| files.collect())
    }

    /// Appends the lines of the snapshot.
    pub(super) fn write_lines(&self, text: &mut String) {
        // Writing to a String cannot fail.
        if let Some(offset) = self.skipped {
            let _ = writeln!(text, "txn skipped {offset}");
        }
        if !self.is_used {
            return;
        }
        let _ = writeln!(text, "txn floor {}", self.floor);
        for (id, open) in &self.open {
            let _ = writeln!(
                text,
                "txn open {id} {} {}",
                open.producer.epoch, open.first_offset
            );
        }
        for (base, index) in &self.indexes {
            let _ = writeln!(
                text,
                "txn index {base} {} {} {}",
                index.last_offset, index.count, index.crc
            );
        }
    }

    /// Parses one of these lines, without its first word.
    pub(super) fn parse_line(&mut self, line: &str) -> Option<()> {
        let (kind, rest) = line.split_once(' ')?;
        let numbers: Option<Vec<i64>> = rest.split(' ').map(|word| word.parse().ok()).collect();
        match (kind, numbers?.as_slice()) {
            ("floor", &[floor]) => (self.is_used, self.floor) = (true, floor),
            ("skipped", &[offset]) => self.skipped = Some(offset),
            ("open", &[id, epoch, first]) => {
                let epoch = epoch.try_into().ok()?;
                self.begin(ProducerEpoch { id, epoch }, first);
            }
            ("index", &[base, last_offset, count, crc]) => {
                self.indexes.entry(base).or_default().last_offset = last_offset;
                self.unloaded
                    .push((base, count.try_into().ok()?, crc.try_into().ok()?));
            }
            _ => return None,
        }
        Some(())
    }

    /// Loads the index files of a parsed snapshot. They are written before it, so they may have more entries than it lists.
    ///
    /// # Errors
    /// The segment whose index is missing or does not match its checksum.
    pub(in crate::storage) fn load_indexes<R: ReadAt>(
        &mut self,
        open: impl Fn(i64) -> Option<R>,
    ) -> Result<(), i64> {
        for (base, count, crc) in std::mem::take(&mut self.unloaded) {
            if count == 0 {
                continue;
            }
            let index = self.indexes.entry(base).or_default();
            open(base)
                .and_then(|file| index.load(&file, count, crc))
                .ok_or(base)?;
        }
        Ok(())
    }
}
