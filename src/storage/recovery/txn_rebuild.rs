//! Rebuilds a `.txnindex` that a read found damaged, a slice at a time.
//!
//! The old page summaries stay in use until the end. A page that the rebuild has not yet restored
//! fails its checksum, so no read misses an abort.

use std::io;
use std::ops::ControlFlow;

use super::replay::{Replayed, replay_segment};
use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::log::producers::transactions::Transactions;
use crate::storage::log::producers::txn_index::TxnIndex;
use crate::storage::names::{TXN_INDEX, segment_file};
use crate::storage::segment::walk::Stretch;
use crate::work::Budget;

/// The rebuild of the index of the segment `base`.
struct Rebuild {
    base: i64,
    /// The offsets from `next` to `end` remain to be replayed.
    next: i64,
    end: i64,
    replayed: Box<Transactions>,
}

impl<F: Fs> Log<F> {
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
        let (next, replayed) = progress.unwrap_or((index.replay_from, Box::default()));
        let mut rebuild = Rebuild {
            base,
            next,
            end,
            replayed,
        };
        // The index also lists markers that readers cannot see yet.
        let published = self.marks.published();
        self.marks.publish_written();
        let mut result = rebuild.advance(self, budget);
        if result.is_ok() && rebuild.next >= end {
            result = rebuild.check_complete(self);
        }
        self.marks.show_below(published);

        let path = segment_file(&self.dir, base, TXN_INDEX);
        let transactions = &mut self.producers.transactions;
        let Some(index) = transactions.indexes.get_mut(&base) else {
            return;
        };
        match result {
            Ok(()) if rebuild.next < end => {
                transactions.damaged_index.set(Some(base));
                transactions.rebuild = Some((rebuild.next, rebuild.replayed));
            }
            Ok(()) => {
                let mut replayed = rebuild.replayed;
                index.replace_pages(replayed.indexes.remove(&base).unwrap_or_default());
                transactions.skipped = transactions.skipped.or(replayed.skipped);
                transactions.due.push(base);
                if self.health.may_change_files() {
                    transactions.write_indexes(&self.context, &self.dir);
                    self.snapshots.note_rebuilt(base);
                    self.producer_state().store_if_due();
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
}

impl Rebuild {
    /// Replays batches until the budget is spent or a segment ends.
    fn advance<F: Fs>(&mut self, log: &Log<F>, budget: Budget) -> Result<(), Error> {
        let (base, end, replayed) = (self.base, self.end, &mut self.replayed);
        let (segment, has_open) = (log.segments.floor(self.next), !replayed.open().is_empty());
        let mut reached = log.segments.next_base(segment).unwrap_or(end);
        let visit = |found: Replayed<'_>| match found {
            Replayed::Batch(head, batch) => {
                if head.base_offset < end {
                    replayed.replay(log, base, head, batch);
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
            }
            Replayed::Lost(bad) if bad.offset >= end || replayed.open().is_empty() => {
                replayed.skipped = Some(bad.offset);
                Ok(ControlFlow::Continue(()))
            }
            // It may have been an abort marker.
            Replayed::Lost(Stretch { offset, .. }) => {
                Err(io::Error::other(format!("offset {offset} is damaged")))
            }
        };
        replay_segment(log, segment, self.next, has_open, visit)?;
        self.next = reached.min(end);
        Ok(())
    }

    /// Fails if the replay found fewer aborts than the old pages have, and neither retention nor
    /// compaction explains that.
    fn check_complete<F: Fs>(&self, log: &Log<F>) -> Result<(), Error> {
        let rebuilt = self.replayed.indexes.get(&self.base);
        let found = rebuilt.map_or(0, TxnIndex::file_bytes);
        let may_have_gaps = log.config.cleanup.compacts() || log.cleaned.is_there();
        let old = log.producers.transactions.indexes.get(&self.base);
        if old.is_some_and(|old| {
            found < old.written_bytes()
                && old.replay_from >= log.segments.first_base()
                && !may_have_gaps
        }) {
            return Err(log
                .txn_indexes()
                .error(io::Error::other("an aborted transaction is missing")));
        }
        Ok(())
    }
}
