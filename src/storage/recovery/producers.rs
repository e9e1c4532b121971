//! The idempotent producers of a log that is opened: as the file `producers` knows them, and from the batches behind it.
//!
//! The file is not believed against the log. One that is damaged, that speaks of more than the log has, or that ends before the log begins is removed; then
//! all batches are replayed, whatever their age: the clock may be wrong, so only a snapshot expires producers.
//!
//! The same replay rebuilds a `.txnindex` that a read found damaged, a slice at a time. The old page summaries stay in use until the end. A page
//! that the rebuild has not yet restored fails its checksum, so no read misses an abort.

use std::collections::BTreeMap;
use std::io;
use std::ops::{ControlFlow, RangeInclusive};

use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::format::{DecodeError, Layout};
use crate::fs::{Fs, OpenMode, ReadAt, may_be_transient, read_file};
use crate::record::TxnOutcome;

use super::txn_audit::{Audit, audit};
use crate::storage::Error;
use crate::storage::data_dir::append_times::last_append_by_file;
use crate::storage::data_dir::remove_if_there;
use crate::storage::log::Log;
use crate::storage::log::producers::transactions::{Transactions, TxnEvent};
use crate::storage::log::producers::txn_index::TxnIndex;
use crate::storage::log::producers::{IDLE_MS, Producers, SNAPSHOT_BYTES_MAX, Sequence};
use crate::storage::names::{PRODUCERS, TXN_INDEX, segment_file};
use crate::storage::segment::lookup::View;
use crate::storage::segment::walk::{Step, Stretch, Walk};
use crate::storage::segment::window::Window;
use crate::work::Budget;

/// The newest segments that startup checks for batches if there is no snapshot. Every roll after a batch writes one, so few can lack it.
const CHECKED_SEGMENTS_MAX: usize = 100;

impl<F: Fs> Log<F> {
    /// Whether a sealed segment may hold batches of producers that have not expired. After `record.version` was lowered, nothing else shows them
    /// if the snapshot is missing. `written_ms` has the modification times of the segments.
    pub(super) fn has_recent_batches(
        &self,
        written_ms: &BTreeMap<i64, i64>,
        now_ms: i64,
    ) -> Result<bool, Error> {
        // The clock may have stepped ahead during the restart.
        let newest_ms = written_ms.values().max();
        let now_ms = newest_ms.map_or(now_ms, |&ms| ms.min(now_ms));
        let newest = self.segments.range(i64::MIN..).rev();
        for (&base, _) in newest.take(CHECKED_SEGMENTS_MAX) {
            let appended_ms = self.segments.append_times().get(base);
            let last_ms = written_ms.get(&base).copied().max(appended_ms);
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

    /// Knows the producers as before the stop. After an orderly one, nothing but the file is read.
    ///
    /// # Errors
    /// There is no descriptor to read the file with, or the log cannot be read: aborted records could be shown then.
    pub(super) fn recover_producers(
        &mut self,
        has_file: bool,
        has_txn_index: bool,
        now_ms: i64,
    ) -> Result<(), Error> {
        let end = self.marks.next();
        let from = if has_file {
            self.read_producers(self.first_base()..=end)?
        } else {
            None
        };
        let txn_from = from.filter(|_| self.load_txn_indexes(has_txn_index));
        self.snapshots.stored = from.unwrap_or(0);
        self.snapshots.indexed = txn_from.unwrap_or(0);
        // A transaction may be of any age, so without a snapshot the whole log is read.
        let txn_from = txn_from.unwrap_or_else(|| {
            self.producers.transactions = Transactions::default();
            self.producers.transactions.is_used = has_txn_index;
            // A log without a file needs one at its next stop.
            self.snapshots.bytes = 1;
            self.first_base()
        });
        if txn_from < end {
            self.note_batches(txn_from, from, now_ms)?;
        }
        if has_txn_index
            && self.health.may_change_files()
            && let Err(error) = self.truncate_txn_indexes()
        {
            log::warn!(
                "{}: a transaction index could not be truncated: {error}",
                self.dir.display()
            );
        }
        self.count_recovered_producers();
        // A replayed producer gets the time of its segment's last append, so without a snapshot every crash would renew it.
        self.snapshots.is_stale = self.snapshots.bytes > 0 && self.producer_count() > 0;
        self.drop_obsolete_aborts();
        // Retention may take these segments next.
        if txn_from < self.active.base && self.marks.is_durable() && self.health.may_change_files()
        {
            self.take_recovered_producers();
        }
        Ok(())
    }

    /// Loads the aborted transactions that the snapshot lists. Returns false if they must be rebuilt from the log.
    fn load_txn_indexes(&mut self, has_txn_index: bool) -> bool {
        let transactions = &mut self.producers.transactions;
        let path = |base| segment_file(&self.dir, base, TXN_INDEX);
        let loaded = transactions
            .load_indexes(|base| self.context.fs.open(&path(base), OpenMode::Read).ok());
        if let Err(base) = loaded {
            log::warn!(
                "{} is missing or damaged, and is rebuilt from the log",
                path(base).display()
            );
        }
        // The snapshot of an older release says nothing about the transactions of a partition copied from Kafka.
        loaded.is_ok() && (transactions.is_used || !has_txn_index)
    }

    /// Takes the producers from the file. Returns the offset up to which it knows them; `None` where it is not to be gone by.
    fn read_producers(&mut self, possible: RangeInclusive<i64>) -> Result<Option<i64>, Error> {
        let fs = &self.context.fs;
        let path = self.dir.join(PRODUCERS);
        let parsed = match read_file(fs, &path, SNAPSHOT_BYTES_MAX) {
            Ok(text) => Producers::parse(&String::from_utf8_lossy(&text)).map_err(str::to_owned),
            // The file may be good, and it may be all that is left of a producer's batches.
            Err(error) if may_be_transient(&error) => {
                return Err(Error::io("read", &path)(error));
            }
            Err(error) => Err(error.to_string()),
        };
        let fault = match parsed {
            Ok((end, producers)) if possible.contains(&end) => {
                self.producers = producers;
                return Ok(Some(end));
            }
            Ok((end, _)) => format!(
                "it ends at offset {end}, and the log goes from {} to {}",
                possible.start(),
                possible.end()
            ),
            Err(fault) => fault,
        };
        log::warn!("{} is rebuilt from the log: {fault}", path.display());
        if !self.health.may_change_files() {
            return Ok(None);
        }
        // Once the log has grown, the next start would believe it.
        let removed = remove_if_there(fs, &path).and_then(|_| {
            fs.sync_dir(&self.dir)
                .map_err(Error::io("fsync", &self.dir))
        });
        if let Err(error) = removed {
            log::error!("{error}");
        }
        Ok(None)
    }

    /// Replays the transactions from the offset `from` on, and the sequence numbers from `snapshot_end` on, if there is a snapshot.
    fn note_batches(
        &mut self,
        from: i64,
        snapshot_end: Option<i64>,
        now_ms: i64,
    ) -> Result<(), Error> {
        let first = self.floor_base(from);
        let sealed = self.segments.range(first..).map(|(base, _)| *base);
        let bases: Vec<i64> = sealed.chain([self.active.base]).collect();
        let mut producers = std::mem::take(&mut self.producers);
        let mut result = Ok(());
        let mut audited = None;
        let config = self.config;
        for base in bases {
            let active = (base == self.active.base).then_some(self.active.last_append_ms);
            let sealed = self.segments.append_times().get(base);
            let appended_ms = active.or(sealed).or(Some(now_ms));
            let mut damaged = Vec::new();
            let read = self.with_log_view(base, |log, view, window| {
                let has_open = !producers.transactions.open().is_empty();
                log.each_batch(view, window, from, has_open, |found| {
                    let transactions = &mut producers.transactions;
                    let (head, batch) = match found {
                        Ok(batch) => batch,
                        Err(bad) => {
                            transactions.skipped = Some(bad.offset);
                            if !transactions.open().is_empty() {
                                damaged.push(bad);
                                log.restore_markers(transactions, base, &bad, &mut audited)?;
                            }
                            return Ok(ControlFlow::Continue(()));
                        }
                    };
                    log.replay_batch(transactions, base, head, batch);
                    let seen_ms =
                        last_append_by_file(appended_ms, Some(head.max_timestamp), &config, now_ms)
                            .map_or(now_ms, |time| time.min(now_ms));
                    if let Some(sequence) = Sequence::of(head)
                        && Some(head.base_offset) >= snapshot_end
                        && producers.tracks(&sequence)
                    {
                        producers.note(&sequence, head.base_offset, head.max_timestamp, seen_ms);
                        producers.confirm();
                    }
                    Ok(ControlFlow::Continue(()))
                })
            });
            for bad in damaged {
                drop(self.damage(base, bad.position, bad.offset, bad.next_offset));
            }
            match read {
                Ok(bytes) => self.snapshots.bytes += bytes,
                Err(error) => result = Err(error),
            }
        }
        self.producers = producers;
        result
    }

    /// Applies a stored batch to `transactions`, as a batch of the segment `base`.
    fn replay_batch(
        &self,
        transactions: &mut Transactions,
        base: i64,
        head: &BatchHead,
        batch: &[u8],
    ) {
        if let Some(event) = TxnEvent::of(head, batch, base, head.base_offset) {
            transactions.apply(event);
            transactions.publish(self.marks.durable().offset);
            if self.health.may_change_files() {
                transactions.write_indexes(&self.context, &self.dir);
            }
        }
    }

    /// Applies the markers that `repair` would restore in a damaged range, and holds back the
    /// transactions whose outcome is unknown. The first call stores its audit in `audited`.
    fn restore_markers(
        &self,
        transactions: &mut Transactions,
        base: i64,
        bad: &Stretch,
        audited: &mut Option<Audit>,
    ) -> io::Result<()> {
        let found = match audited {
            Some(found) => found,
            None => audited.insert(audit(&self.context.fs, &self.dir, self.marks.next(), true)?),
        };
        let lost = bad.offset..bad.next_offset;
        for doubt in found
            .in_doubt
            .values()
            .filter(|doubt| doubt.is_caused_by(&lost))
        {
            let (id, offsets) = (doubt.txn.producer.id, doubt.offsets());
            if offsets.end > self.earliest {
                log::error!(
                    "{}: the outcome of the transaction of producer {id} is unknown, so readers of \
                     committed records stop at offset {}; stop the broker and run \
                     `mini-broker repair DIR`, with `--from BACKUP` if you have one",
                    self.label(),
                    offsets.start
                );
                transactions.hold_back(offsets);
            }
            // Otherwise it may still be running, and needs its marker from the coordinator.
            if doubt.has_ended {
                transactions.close_without_outcome(id);
            }
        }
        for loss in found
            .losses
            .iter()
            .filter(|loss| lost.contains(&loss.offset))
        {
            let what = match loss.restore {
                Some(TxnOutcome::Commit) => "lost its marker and counts as committed",
                Some(TxnOutcome::Abort) => "lost its marker and counts as aborted",
                None => "may have lost records or its marker",
            };
            log::error!(
                "{} is damaged at offset {}: the transaction of producer {} from offset {} {what}",
                self.label(),
                loss.offset,
                loss.txn.producer.id,
                loss.txn.first_offset
            );
            if let Some(marker) = loss.marker()
                && let Ok(head) = BatchHead::parse(&marker)
            {
                self.replay_batch(transactions, base, &head, &marker);
            }
        }
        Ok(())
    }

    /// Continues the rebuild that a read has requested.
    pub(crate) fn rebuild_txn_index(&mut self, budget: Budget) {
        let transactions = &mut self.producers.transactions;
        let progress = transactions.rebuild.take();
        let Some(base) = transactions.damaged_index.take() else {
            return;
        };
        // Retention or compaction may have made the index obsolete.
        let Some(index) = transactions.indexes.get(&base) else {
            return;
        };
        // Appends move the end of the active segment's pages.
        let end = index.pages.last().map_or(base, |page| page.offsets.end);
        let (mut next, mut replayed) = progress.unwrap_or((index.replay_from, Box::default()));
        // The index also lists markers that readers cannot see yet.
        let published = self.marks.published();
        self.marks.publish_written();
        let mut result = self.replay_aborts(&mut replayed, base, (&mut next, end), budget);
        if result.is_ok() && next >= end {
            result = self.check_complete(&replayed, base);
        }
        self.marks.show_below(published);

        let path = segment_file(&self.dir, base, TXN_INDEX);
        let transactions = &mut self.producers.transactions;
        let Some(index) = transactions.indexes.get_mut(&base) else {
            return;
        };
        match result {
            Ok(()) if next < end => {
                transactions.damaged_index.set(Some(base));
                transactions.rebuild = Some((next, replayed));
            }
            Ok(()) => {
                index.replace_pages(replayed.indexes.remove(&base).unwrap_or_default());
                transactions.skipped = transactions.skipped.or(replayed.skipped);
                transactions.due.push(base);
                if self.health.may_change_files() {
                    transactions.write_indexes(&self.context, &self.dir);
                    self.snapshots.note_rebuilt(base);
                    self.store_producers();
                }
                log::warn!("{} was rebuilt from the log", path.display());
            }
            // The next read requests it again.
            Err(error) if error.is_out_of_descriptors() => {}
            Err(error) => {
                index.has_failed_rebuild = true;
                self.health.is_damaged = true;
                log::error!(
                    "{} cannot be rebuilt: {error}; stop the broker and run `mini-broker repair`",
                    path.display()
                );
            }
        }
    }

    /// Fails if the replay found fewer aborts than the pages have, and neither retention nor compaction explains that.
    fn check_complete(&self, replayed: &Transactions, base: i64) -> Result<(), Error> {
        let found = replayed.indexes.get(&base).map_or(0, TxnIndex::file_bytes);
        let may_have_gaps = self.config.cleanup.compacts() || self.cleaned.is_there();
        let old = self.producers.transactions.indexes.get(&base);
        if old.is_some_and(|old| {
            found < old.written_bytes() && old.replay_from >= self.first_base() && !may_have_gaps
        }) {
            return Err(self.aborts_error(io::Error::other("an aborted transaction is missing")));
        }
        Ok(())
    }

    /// Replays batches from `next` to `end` for the index of the segment `base`, and advances `next`.
    fn replay_aborts(
        &mut self,
        replayed: &mut Transactions,
        base: i64,
        (next, end): (&mut i64, i64),
        budget: Budget,
    ) -> Result<(), Error> {
        let segment = self.floor_base(*next);
        let mut reached = self.next_base(segment).unwrap_or(end);
        self.with_log_view(segment, |log, view, window| {
            let has_open = !replayed.open().is_empty();
            log.each_batch(view, window, *next, has_open, |found| {
                let (head, batch) = match found {
                    Ok(batch) => batch,
                    Err(bad) if bad.offset >= end || replayed.open().is_empty() => {
                        replayed.skipped = Some(bad.offset);
                        return Ok(ControlFlow::Continue(()));
                    }
                    // It may have been an abort marker.
                    Err(bad) => {
                        return Err(io::Error::other(format!(
                            "offset {} is damaged",
                            bad.offset
                        )));
                    }
                };
                if head.base_offset < end {
                    log.replay_batch(replayed, base, head, batch);
                }
                if head.base_offset < base {
                    // Earlier markers belong to other indexes.
                    replayed.indexes.clear();
                }
                if head.last_offset() + 1 < end && !budget.is_spent() {
                    return Ok(ControlFlow::Continue(()));
                }
                reached = head.last_offset() + 1;
                Ok(ControlFlow::Break(()))
            })
        })?;
        *next = reached.min(end);
        Ok(())
    }

    /// Calls `show` for a segment's batches and lost offsets, from an offset until it breaks.
    /// Returns the bytes of these batches. A segment of another format is read only if damage hides
    /// its format, or if the caller `has_open` transactions.
    fn each_batch(
        &self,
        view: &View<'_, F>,
        window: &mut Window<'_>,
        from: i64,
        has_open: bool,
        mut show: impl FnMut(Result<(&BatchHead, &[u8]), Stretch>) -> io::Result<ControlFlow<()>>,
    ) -> io::Result<u64> {
        let bounds = view.bounds;
        if bounds.layout != Layout::V3
            && !has_open
            && bounds.good_head(window, 0, bounds.base)?.is_ok()
        {
            return Ok(0);
        }
        let (mut walk, mut bytes) = (Walk::before(bounds, window, view.index, from)?, 0);
        loop {
            let flow = match walk.step(window, view.index)? {
                Step::Entry { position, head }
                    if bounds.layout == Layout::V3 && head.first_offset >= from =>
                {
                    let batch = window.entry(position, &head)?;
                    let Ok(head) = BatchHead::parse(batch) else {
                        continue;
                    };
                    bytes += u64::from(head.length);
                    show(Ok((&head, batch)))?
                }
                // A batch that a power cut damaged is not stored: its producer may send it again.
                Step::Damage(bad) if bad.next_offset > bad.offset.max(from) => show(Err(bad))?,
                Step::Entry { .. } | Step::Damage(_) => continue,
                Step::End => break,
            };
            if flow.is_break() {
                return Ok(bytes);
            }
        }
        if walk.expected().max(from) < bounds.upper && self.may_lack_records(bounds.base) {
            let missing = Stretch {
                position: view.limit,
                offset: walk.expected(),
                next_offset: bounds.upper,
                next_position: view.limit,
                error: DecodeError::Incomplete(HEAD_BYTES as u64),
            };
            return show(Err(missing)).map(|_| bytes);
        }
        Ok(bytes)
    }
}
