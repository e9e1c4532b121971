//! Restores a partition's idempotent producers and transactions when its log is opened.
//!
//! The log needs each producer's last sequence numbers to detect duplicates, and the open and
//! aborted transactions to serve `read_committed`. Reading the whole log for them would be slow, so
//! they come from three sources:
//!
//! 1. The snapshot, in the file `producers`, has the state at some offset.
//! 2. The transaction indexes (`.txnindex` files) list the aborted transactions below that offset.
//! 3. The batches from that offset on are *replayed*: applied to the state as if just appended.
//!
//! If a transaction index is damaged, the transactions of the whole log are replayed. If the
//! snapshot is missing, damaged or has an offset outside the log, the producers are too. That
//! includes batches of any age: the clock may be wrong, so a replay never expires a producer.

use std::ops::{ControlFlow, RangeInclusive};
use std::path::Path;

use super::Opening;
use super::replay::{Replayed, replay_segment};
use crate::format::Layout;
use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::fs::{Fs, OpenMode, ReadAt, may_be_transient, read_file};
use crate::storage::Error;
use crate::storage::data_dir::append_times::last_append_by_file;
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::remove_if_there;
use crate::storage::log::Log;
use crate::storage::log::producers::transactions::Transactions;
use crate::storage::log::producers::{IDLE_MS, Producers, SNAPSHOT_BYTES_MAX, Sequence};
use crate::storage::names::{PRODUCERS, TXN_INDEX, segment_file};

/// How many of the newest sealed segments are checked for Kafka batches if there is no snapshot.
/// A roll after such a batch normally leaves a snapshot, so older segments are unlikely to matter.
const CHECKED_SEGMENTS_MAX: usize = 100;

impl<F: Fs> Opening<'_, F> {
    /// Whether the log may have producer state. Only Kafka batches (record format 3) store producer
    /// ids, so a log that has only the older formats needs no replay.
    pub(super) fn may_have_producers(
        &self,
        log: &Log<F>,
        listing: &Listing,
    ) -> Result<bool, Error> {
        Ok(self.has_kafka_batches
            || log.segments.active.layout == Layout::V3
            || listing.has_producers
            || listing.has_txn_index
            || self.has_recent_kafka_batches(log)?)
    }

    /// Whether a sealed segment has Kafka batches that are too recent for their producers to have
    /// expired. If the topic's `record.version` was lowered from 3 and the snapshot is missing,
    /// nothing else reveals those producers.
    fn has_recent_kafka_batches(&self, log: &Log<F>) -> Result<bool, Error> {
        // The clock may have jumped ahead during the restart, so ages count from the last write.
        let newest_ms = self.modified_ms.values().max();
        let now_ms = newest_ms.map_or(self.now_ms, |&ms| ms.min(self.now_ms));
        let newest = log.segments.sealed().range(i64::MIN..).rev();
        for (&base, _) in newest.take(CHECKED_SEGMENTS_MAX) {
            let appended_ms = log.segments.append_times().get(base);
            let last_ms = self.modified_ms.get(&base).copied().max(appended_ms);
            if last_ms.is_some_and(|time| now_ms.saturating_sub(time) >= IDLE_MS) {
                continue;
            }
            let path = segment_file(&self.dir, base, "log");
            let mut head = [0; HEAD_BYTES];
            let file = self.context.fs.open(&path, OpenMode::Read);
            file.and_then(|file| file.read_at(&mut head, 0))
                .map_err(Error::io("read", &path))?;
            if Layout::of(&head) == Ok(Layout::V3) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Loads the snapshot, and replays the batches after it. A clean shutdown normally leaves none.
    ///
    /// Fails if the log cannot be read, because readers could then see aborted records. Also fails
    /// if reading the snapshot meets a temporary error, such as a lack of file descriptors.
    pub(super) fn recover_producers(
        &self,
        log: &mut Log<F>,
        listing: &Listing,
    ) -> Result<(), Error> {
        let fs = &self.context.fs;
        let has_txn_index = listing.has_txn_index;
        let (start, end) = (log.segments.first_base(), log.marks.next());
        let may_write = log.health.may_change_files();
        let snapshot = if listing.has_producers {
            read_snapshot(fs, &self.dir, start..=end, may_write)?
        } else {
            None
        };
        // The producers are known below `snapshot_end`, and the transactions below `indexed_end`.
        // `None` means that they must be replayed from the start of the log.
        let (mut snapshot_end, mut indexed_end) = (None, None);
        if let Some((offset, producers)) = snapshot {
            log.producers = producers;
            snapshot_end = Some(offset);
            let is_loaded = self.load_txn_indexes(&mut log.producers.transactions, has_txn_index);
            indexed_end = is_loaded.then_some(offset);
        }
        if indexed_end.is_none() {
            log.producers.transactions = Transactions::default();
            // An index file, even an empty one, shows that the partition has had transactions.
            log.producers.transactions.is_used = has_txn_index;
            // Set the dirty flag, so that shutdown writes a snapshot even if no batch is replayed.
            log.snapshots.mark_outdated();
        }
        log.snapshots.stored = snapshot_end.unwrap_or(0);
        log.snapshots.indexed = indexed_end.unwrap_or(0);

        // A transaction may be of any age, so without its indexes the whole log is read.
        let replay_from = indexed_end.unwrap_or(start);
        if replay_from < end {
            self.replay_batches(log, replay_from, snapshot_end)?;
        }
        // Remove the index entries of aborts whose markers the crash took from the log.
        if has_txn_index
            && may_write
            && let Err(error) = log.txn_indexes().truncate()
        {
            log::warn!(
                "{}: a transaction index could not be truncated: {error}",
                self.dir.display()
            );
        }
        // The replay may have brought back producers that were evicted, so apply their limit.
        log.producer_state().count_recovered();
        // Ask the broker for a snapshot if producers are known and the dirty flag is set, by the
        // replay or above. A replayed producer counts as last seen at its segment's last append, so
        // without a snapshot each crash would move that time forward, and delay the expiry.
        log.snapshots.is_stale = log.snapshots.is_outdated() && log.producer_count() > 0;
        // Forget the aborts whose records retention or compaction has removed.
        log.drop_obsolete_aborts();
        // The broker's request comes later, and retention may delete the replayed sealed segments
        // before it. So queue a snapshot now: retention waits until that one is written.
        let has_replayed_sealed = replay_from < log.segments.active.base;
        if has_replayed_sealed && log.marks.is_durable() && may_write {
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
        // Index files exist, but the snapshot knows of no transaction. That happens if the
        // partition was copied from Kafka, and an older release wrote the snapshot.
        let has_unknown_indexes = has_txn_index && !transactions.is_used;
        loaded.is_ok() && !has_unknown_indexes
    }

    /// Replays the batches from `from_offset` on. All of them update the transactions. Only those
    /// that the snapshot does not cover, from `snapshot_end` on, update the sequence numbers.
    ///
    /// After an error, it still replays the remaining segments, and then returns the last error.
    fn replay_batches(
        &self,
        log: &mut Log<F>,
        from_offset: i64,
        snapshot_end: Option<i64>,
    ) -> Result<(), Error> {
        let first = log.segments.floor(from_offset);
        let bases: Vec<i64> = log.segments.bases_from(first).collect();
        let mut producers = std::mem::take(&mut log.producers);
        let mut result = Ok(());
        // The audit of the partition's transactions, which only damage makes necessary.
        let mut cached_audit = None;
        for base in bases {
            let last_append_ms = if base == log.segments.active.base {
                log.segments.active.last_append_ms
            } else {
                log.segments.append_times().get(base).unwrap_or(self.now_ms)
            };
            let has_open = !producers.transactions.open().is_empty();
            let mut damaged = Vec::new();
            let replayed_bytes = replay_segment(log, base, from_offset, has_open, |found| {
                let transactions = &mut producers.transactions;
                match found {
                    Replayed::Batch(head, batch) => {
                        transactions.replay(log, base, head, batch);
                        let is_in_snapshot = snapshot_end.is_some_and(|end| head.base_offset < end);
                        if !is_in_snapshot {
                            self.replay_sequence(&mut producers, head, last_append_ms);
                        }
                    }
                    Replayed::Lost(bad) => {
                        // Note that the damage may hide transactions (`may_hide_transactions`).
                        transactions.skipped = Some(bad.offset);
                        // Only an open transaction can have lost its marker here. Other damage is
                        // left for the segment scan or a read to report.
                        if !transactions.open().is_empty() {
                            damaged.push(bad);
                            transactions.replay_lost(log, base, &bad, &mut cached_audit)?;
                        }
                    }
                }
                Ok(ControlFlow::Continue(()))
            });
            // Mark the log as damaged. The error that this returns is meant for readers.
            for bad in damaged {
                drop(log.report_damage(base, bad.position, bad.offset, bad.next_offset));
            }
            match replayed_bytes {
                // The next startup would replay these bytes again. This also sets the dirty flag.
                Ok(bytes) => log.snapshots.bytes += bytes,
                Err(error) => result = Err(error),
            }
        }
        log.producers = producers;
        result
    }

    /// Records the sequence numbers of a stored batch, if it has an idempotent producer.
    /// `last_append_ms` is the time of the last append to its segment.
    fn replay_sequence(&self, producers: &mut Producers, head: &BatchHead, last_append_ms: i64) {
        let Some(sequence) = Sequence::of(head) else {
            return;
        };
        // A batch without sequence numbers, such as a marker, counts only if its producer is known
        // and has no newer epoch.
        if !producers.tracks(&sequence) {
            return;
        }
        // The time of this append is unknown, so the segment's last append stands in for it. That
        // may be a file time, which a restore can have set to anything. If it is so early that the
        // broker would have rejected the batch's timestamp as too far ahead, `last_append_by_file`
        // returns that timestamp instead, unless it is too far ahead even now.
        let (newest, now_ms) = (head.max_timestamp, self.now_ms);
        let estimate =
            last_append_by_file(Some(last_append_ms), Some(newest), &self.config, now_ms);
        let seen_ms = estimate.map_or(now_ms, |time| time.min(now_ms));
        producers.note(&sequence, head.base_offset, newest, seen_ms);
        // The batch is in the log already, so it will not be rolled back.
        producers.confirm();
    }
}

/// Reads the snapshot, and returns its offset and producers. If it is damaged, or its offset is
/// outside `log_offsets`, it is removed if `may_write` allows that, and the result is `None`.
fn read_snapshot<F: Fs>(
    fs: &F,
    dir: &Path,
    log_offsets: RangeInclusive<i64>,
    may_write: bool,
) -> Result<Option<(i64, Producers)>, Error> {
    let path = dir.join(PRODUCERS);
    let parsed = match read_file(fs, &path, SNAPSHOT_BYTES_MAX) {
        Ok(text) => Producers::parse(&String::from_utf8_lossy(&text)).map_err(str::to_owned),
        // The file may be intact, and the only trace of a producer whose batches are deleted. So a
        // temporary error must not discard it.
        Err(error) if may_be_transient(&error) => {
            return Err(Error::io("read", &path)(error));
        }
        Err(error) => Err(error.to_string()),
    };
    let fault = match parsed {
        Ok((end, producers)) if log_offsets.contains(&end) => return Ok(Some((end, producers))),
        Ok((end, _)) => format!(
            "it ends at offset {end}, and the log goes from {} to {}",
            log_offsets.start(),
            log_offsets.end()
        ),
        Err(fault) => fault,
    };
    log::warn!("{} is rebuilt from the log: {fault}", path.display());
    if !may_write {
        return Ok(None);
    }
    // Remove the file. Once the log has grown past its offset, a startup would accept it.
    let removed =
        remove_if_there(fs, &path).and_then(|_| fs.sync_dir(dir).map_err(Error::io("fsync", dir)));
    if let Err(error) = removed {
        log::error!("{error}");
    }
    Ok(None)
}
