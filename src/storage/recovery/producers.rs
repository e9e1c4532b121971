//! Restores the state of idempotent producers and transactions: from the snapshot in the file
//! `producers`, and from the batches after it.
//!
//! A snapshot is removed if it is damaged, or if its offset is outside the log. All batches are
//! then replayed, whatever their age: the clock may be wrong, so only a snapshot expires producers.

use std::ops::{ControlFlow, RangeInclusive};
use std::path::Path;

use super::Opening;
use super::replay::{Replayed, replay_segment};
use crate::format::Layout;
use crate::format::batch::HEAD_BYTES;
use crate::fs::{Fs, OpenMode, ReadAt, may_be_transient, read_file};
use crate::storage::Error;
use crate::storage::data_dir::append_times::last_append_by_file;
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::remove_if_there;
use crate::storage::log::Log;
use crate::storage::log::producers::transactions::Transactions;
use crate::storage::log::producers::{IDLE_MS, Producers, SNAPSHOT_BYTES_MAX, Sequence};
use crate::storage::names::{PRODUCERS, TXN_INDEX, segment_file};

/// The newest segments that startup checks for batches if there is no snapshot. Every roll after a
/// batch writes one, so few can lack it.
const CHECKED_SEGMENTS_MAX: usize = 100;

impl<F: Fs> Opening<'_, F> {
    /// Only batches have producers, so a log in an older record format needs no replay.
    pub(super) fn may_have_producers(
        &self,
        log: &Log<F>,
        listing: &Listing,
    ) -> Result<bool, Error> {
        Ok(self.has_batches
            || log.segments.active.layout == Layout::V3
            || listing.has_producers
            || listing.has_txn_index
            || self.has_recent_batches(log)?)
    }

    /// Whether a sealed segment may hold batches of producers that have not expired. After
    /// `record.version` was lowered, nothing else reveals them if the snapshot is missing.
    fn has_recent_batches(&self, log: &Log<F>) -> Result<bool, Error> {
        // The clock may have stepped ahead during the restart.
        let newest_ms = self.written_ms.values().max();
        let now_ms = newest_ms.map_or(self.now_ms, |&ms| ms.min(self.now_ms));
        let newest = log.segments.sealed().range(i64::MIN..).rev();
        for (&base, _) in newest.take(CHECKED_SEGMENTS_MAX) {
            let appended_ms = log.segments.append_times().get(base);
            let last_ms = self.written_ms.get(&base).copied().max(appended_ms);
            if last_ms.is_some_and(|time| now_ms.saturating_sub(time) >= IDLE_MS) {
                continue;
            }
            let (path, mut head) = (segment_file(&self.dir, base, "log"), [0; HEAD_BYTES]);
            let file = self.context.fs.open(&path, OpenMode::Read);
            file.and_then(|file| file.read_at(&mut head, 0))
                .map_err(Error::io("read", &path))?;
            if Layout::of(&head) == Ok(Layout::V3) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Loads the snapshot, and replays the batches after it. After a clean shutdown there are none.
    ///
    /// Fails if there is no descriptor for the snapshot, or if the log cannot be read: readers
    /// could otherwise see aborted records.
    pub(super) fn recover_producers(
        &self,
        log: &mut Log<F>,
        listing: &Listing,
    ) -> Result<(), Error> {
        let (fs, has_txn_index) = (&self.context.fs, listing.has_txn_index);
        let (start, end) = (log.segments.first_base(), log.marks.next());
        let may_write = log.health.may_change_files();
        let mut snapshot_end = None;
        if listing.has_producers
            && let Some((offset, producers)) = read_snapshot(fs, &self.dir, start..=end, may_write)?
        {
            (snapshot_end, log.producers) = (Some(offset), producers);
        }
        let transactions = &mut log.producers.transactions;
        let indexed_end =
            snapshot_end.filter(|_| self.load_txn_indexes(transactions, has_txn_index));
        if indexed_end.is_none() {
            *transactions = Transactions::default();
            transactions.is_used = has_txn_index;
            // The next shutdown must write a snapshot, even if no batch is replayed.
            log.snapshots.bytes = 1;
        }
        log.snapshots.stored = snapshot_end.unwrap_or(0);
        log.snapshots.indexed = indexed_end.unwrap_or(0);

        // A transaction may be of any age, so without its indexes the whole log is read.
        let replay_from = indexed_end.unwrap_or(start);
        if replay_from < end {
            self.replay_batches(log, replay_from, snapshot_end)?;
        }
        if has_txn_index
            && may_write
            && let Err(error) = log.txn_indexes().truncate()
        {
            log::warn!(
                "{}: a transaction index could not be truncated: {error}",
                self.dir.display()
            );
        }
        log.producer_state().count_recovered();
        // A replayed producer gets the time of its segment's last append, so without a new
        // snapshot every crash would renew it.
        log.snapshots.is_stale = log.snapshots.bytes > 0 && log.producer_count() > 0;
        log.drop_obsolete_aborts();
        // Retention may delete the replayed segments next.
        if replay_from < log.segments.active.base && log.marks.is_durable() && may_write {
            log.producer_state().snapshot_after_recovery();
        }
        Ok(())
    }

    /// Loads the aborted transactions that the snapshot lists. Returns false if they must be
    /// rebuilt from the log.
    fn load_txn_indexes(&self, transactions: &mut Transactions, has_txn_index: bool) -> bool {
        let path = |base| segment_file(&self.dir, base, TXN_INDEX);
        let loaded = transactions
            .load_indexes(|base| self.context.fs.open(&path(base), OpenMode::Read).ok());
        if let Err(base) = loaded {
            log::warn!(
                "{} is missing or damaged, and is rebuilt from the log",
                path(base).display()
            );
        }
        // The snapshot of an older release says nothing about the transactions of a partition
        // copied from Kafka.
        loaded.is_ok() && (transactions.is_used || !has_txn_index)
    }

    /// Replays transactions from `from_offset` on, and sequence numbers from `snapshot_end` on.
    /// Without a snapshot, it replays all sequence numbers.
    fn replay_batches(
        &self,
        log: &mut Log<F>,
        from_offset: i64,
        snapshot_end: Option<i64>,
    ) -> Result<(), Error> {
        let (config, now_ms) = (&self.config, self.now_ms);
        let first = log.segments.floor(from_offset);
        let bases: Vec<i64> = log.segments.bases_from(first).collect();
        let mut producers = std::mem::take(&mut log.producers);
        let (mut result, mut audited) = (Ok(()), None);
        for base in bases {
            let active =
                (base == log.segments.active.base).then_some(log.segments.active.last_append_ms);
            let sealed = log.segments.append_times().get(base);
            let appended_ms = active.or(sealed).or(Some(now_ms));
            let has_open = !producers.transactions.open().is_empty();
            let mut damaged = Vec::new();
            let replayed_bytes = replay_segment(log, base, from_offset, has_open, |found| {
                let transactions = &mut producers.transactions;
                match found {
                    Replayed::Batch(head, batch) => {
                        transactions.replay(log, base, head, batch);
                        if let Some(sequence) = Sequence::of(head)
                            && snapshot_end.is_none_or(|end| head.base_offset >= end)
                            && producers.tracks(&sequence)
                        {
                            let newest = head.max_timestamp;
                            let seen_ms =
                                last_append_by_file(appended_ms, Some(newest), config, now_ms)
                                    .map_or(now_ms, |time| time.min(now_ms));
                            producers.note(&sequence, head.base_offset, newest, seen_ms);
                            producers.confirm();
                        }
                    }
                    Replayed::Lost(bad) => {
                        transactions.skipped = Some(bad.offset);
                        if !transactions.open().is_empty() {
                            damaged.push(bad);
                            transactions.replay_lost(log, base, &bad, &mut audited)?;
                        }
                    }
                }
                Ok(ControlFlow::Continue(()))
            });
            for bad in damaged {
                drop(log.damage(base, bad.position, bad.offset, bad.next_offset));
            }
            match replayed_bytes {
                Ok(bytes) => log.snapshots.bytes += bytes,
                Err(error) => result = Err(error),
            }
        }
        log.producers = producers;
        result
    }
}

/// The snapshot's offset and producers; `None` if it is damaged, or its offset is not `possible`.
fn read_snapshot<F: Fs>(
    fs: &F,
    dir: &Path,
    possible: RangeInclusive<i64>,
    may_write: bool,
) -> Result<Option<(i64, Producers)>, Error> {
    let path = dir.join(PRODUCERS);
    let parsed = match read_file(fs, &path, SNAPSHOT_BYTES_MAX) {
        Ok(text) => Producers::parse(&String::from_utf8_lossy(&text)).map_err(str::to_owned),
        // The file may be good, and it may be all that is left of a producer's batches.
        Err(error) if may_be_transient(&error) => {
            return Err(Error::io("read", &path)(error));
        }
        Err(error) => Err(error.to_string()),
    };
    let fault = match parsed {
        Ok((end, producers)) if possible.contains(&end) => return Ok(Some((end, producers))),
        Ok((end, _)) => format!(
            "it ends at offset {end}, and the log goes from {} to {}",
            possible.start(),
            possible.end()
        ),
        Err(fault) => fault,
    };
    log::warn!("{} is rebuilt from the log: {fault}", path.display());
    if !may_write {
        return Ok(None);
    }
    // Once the log has grown, the next startup would accept it.
    let removed =
        remove_if_there(fs, &path).and_then(|_| fs.sync_dir(dir).map_err(Error::io("fsync", dir)));
    if let Err(error) = removed {
        log::error!("{error}");
    }
    Ok(None)
}
