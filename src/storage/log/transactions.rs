//! Transactions in a log: appending their records and markers, and the last stable offset.

use std::ops::Range;

use super::Log;
use super::producers::transactions::{ExpectedMarker, OpenTxn};
use crate::format::Layout;
use crate::format::batch::{self, BatchBuilder, BatchHead};
use crate::format::compression::Codec;
use crate::fs::OpenMode;
use crate::record::{Isolation, ProducerEpoch, Record, TxnOutcome};
use crate::storage::Error;
use crate::storage::names::{TXN_INDEX, segment_file};

impl Log {
    /// The first offset of the oldest transaction that is open or in doubt, or the high watermark
    /// if there is none. Never below the log start.
    #[inline]
    pub(crate) fn last_stable_offset(&self) -> i64 {
        let end = self
            .in_doubt()
            .map_or(self.high_watermark(), |offsets| offsets.start);
        let first = self.producers.transactions.first_unstable();
        first.map_or(end, |first| first.max(self.earliest).min(end))
    }

    /// The untrimmed offsets with transactions whose outcome damage has destroyed. While there are
    /// any, no producer snapshot is written: it would pass for proof of an outcome.
    #[inline]
    pub(crate) fn in_doubt(&self) -> Option<Range<i64>> {
        self.producers.transactions.in_doubt_from(self.earliest)
    }

    /// The offset at which a reader with this isolation level stops.
    #[inline]
    pub(crate) fn read_end(&self, isolation: Isolation) -> i64 {
        match isolation {
            Isolation::Committed => self.last_stable_offset(),
            Isolation::Uncommitted => self.high_watermark(),
        }
    }

    /// Whether this offset may hold a marker. It reads no file.
    pub(crate) fn may_be_marker(&self, offset: i64) -> bool {
        let transactions = &self.producers.transactions;
        transactions.may_overlap(offset, offset.saturating_add(1))
    }

    /// The transactions with written records and no written marker.
    pub(crate) fn open_transactions(&self) -> impl Iterator<Item = OpenTxn> {
        self.producers.transactions.open().values().copied()
    }

    /// That of one producer.
    pub(crate) fn open_transaction(&self, producer_id: i64) -> Option<OpenTxn> {
        self.producers
            .transactions
            .open()
            .get(&producer_id)
            .copied()
    }

    /// Whether a repair may restore batches of transactions that this log does not know.
    pub(crate) fn may_hide_transactions(&self) -> bool {
        self.producers.transactions.skipped.is_some() || self.health.is_damaged
    }

    /// One past the highest offset that a complete round of compaction has covered.
    pub(crate) fn cleaned_end(&self) -> i64 {
        self.cleaned.end()
    }

    /// Requires a marker of this producer even if none of its batches is readable.
    pub(crate) fn expect_marker(&mut self, producer: ProducerEpoch) {
        // The damage may also hide the marker of its previous transaction. Aborting that one as an
        // orphan would abort this one after a repair.
        let has_hidden_end = self.open_transaction(producer.id).is_some_and(|open| {
            let in_doubt = self.in_doubt();
            open.producer.epoch < producer.epoch
                && in_doubt.is_some_and(|it| it.contains(&open.first_offset.max(self.earliest)))
        });
        let transactions = &mut self.producers.transactions;
        if has_hidden_end {
            transactions.close_without_outcome(producer.id);
        }
        transactions.maybe_open.insert(
            producer.id,
            ExpectedMarker {
                producer,
                is_written: false,
            },
        );
    }

    /// Continues to expect markers after reopening, which may have cut off those that `old` wrote.
    pub(in crate::storage) fn expect_markers_of(&mut self, old: &Self) {
        if !self.may_hide_transactions() {
            return;
        }
        let expected = old
            .producers
            .transactions
            .maybe_open
            .values()
            .map(|it| it.producer);
        for producer in expected.chain(old.open_transactions().map(|open| open.producer)) {
            self.expect_marker(producer);
        }
    }

    /// Whether the transaction of this producer and epoch still needs its marker.
    pub(crate) fn lacks_marker(&self, producer: ProducerEpoch) -> bool {
        match self.open_transaction(producer.id) {
            Some(open) => open.producer == producer,
            None => self
                .producers
                .transactions
                .maybe_open
                .get(&producer.id)
                .is_some_and(|expected| !expected.is_written),
        }
    }

    /// The known producers, each with its last sequence number and timestamp.
    pub(crate) fn active_producers(&self) -> impl Iterator<Item = (ProducerEpoch, i32, i64)> {
        self.producers.iter()
    }

    /// Whether a power cut could take a written part of a transaction.
    pub(crate) fn has_unsynced_transaction(&self) -> bool {
        self.producers
            .transactions
            .has_event_from(self.durable_offset())
    }

    /// Appends the marker that ends a producer's transaction. No topic config can refuse it.
    pub(crate) fn append_marker(
        &mut self,
        producer: ProducerEpoch,
        outcome: TxnOutcome,
        now_ms: i64,
    ) -> Result<(), Error> {
        self.append_own(&batch::marker(producer, outcome, now_ms), now_ms)
    }

    /// Appends records to a producer's transaction, in batches of about one index interval.
    ///
    /// # Errors
    /// As [`Log::append`]. Some of the records may be stored, so the caller must abort the transaction.
    pub(crate) fn append_transactional<'a>(
        &mut self,
        producer: ProducerEpoch,
        records: impl Iterator<Item = Record<'a>>,
        now_ms: i64,
    ) -> Result<(), Error> {
        let batch_bytes = self
            .config
            .index_interval_bytes
            .min(self.config.max_message_bytes) as usize;
        let (mut records, mut bytes) = (records.peekable(), Vec::new());
        while let Some(first) = records.peek() {
            bytes.clear();
            let mut builder = BatchBuilder::new(0, self.config.stamp(first, now_ms), &mut bytes);
            while let Some(record) = records.next_if(|next| {
                builder.count() == 0 || bytes.len() + next.payload_bytes() <= batch_bytes
            }) {
                let (record, len) = self.config.check_record(&record, now_ms)?;
                if !builder.push(i64::from(builder.count()), &record, &mut bytes) {
                    return Err(Error::TooLarge {
                        bytes: len as usize,
                        max: batch_bytes,
                    });
                }
            }
            builder.finish(Codec::None, &mut Vec::new(), &mut bytes);
            batch::set_transactional(&mut bytes, producer);
            self.append_own(&bytes, now_ms)?;
        }
        Ok(())
    }

    /// Appends a batch that the broker encoded, even if `record.version` has changed since its transaction began.
    fn append_own(&mut self, batch: &[u8], now_ms: i64) -> Result<(), Error> {
        self.check_writable(now_ms)?;
        let head = BatchHead::parse(batch)
            .map_err(|_| Error::io("encode", &self.dir)(std::io::ErrorKind::InvalidData.into()))?;
        let version = std::mem::replace(&mut self.config.record_version, Layout::V3);
        let placed = self.place_batch(batch, &head, Some(head.max_timestamp), now_ms);
        self.config.record_version = version;
        placed.map(drop)
    }

    /// Before a roll: leaves a sign that sealed segments hold transactions, for a start that finds no snapshot yet.
    pub(super) fn create_txn_index(&self) -> Result<(), Error> {
        if !self.producers.transactions.is_used || self.snapshots.indexed > 0 {
            return Ok(());
        }
        let (fs, path) = (
            &self.context.fs,
            segment_file(&self.dir, self.segments.active.base, TXN_INDEX),
        );
        let created = fs.open(&path, OpenMode::CreateOrKeep).map(drop);
        created
            .and_then(|()| fs.sync_dir(&self.dir))
            .map_err(Error::io("create", &path))
    }

    /// Drops the aborts whose records retention or a durably completed compaction has removed.
    pub(in crate::storage) fn drop_obsolete_aborts(&mut self) {
        let floor = self.cleaned.dirty().max(self.segments.first_base());
        self.producers.transactions.raise_floor(floor);
    }
}
