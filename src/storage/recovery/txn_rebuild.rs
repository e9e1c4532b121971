//! Rebuilds a `.txnindex` that a read found damaged, with the replay of startup, a slice at a time.
//!
//! The old page summaries stay in use until the end. A page that the rebuild has not yet restored fails its checksum, so no read misses an abort.

use std::io;
use std::ops::ControlFlow;

use super::producers::each_batch;
use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::log::producers::transactions::Transactions;
use crate::storage::log::producers::txn_index::TxnIndex;
use crate::storage::names::{TXN_INDEX, segment_file};
use crate::work::Budget;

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
        let (mut next, mut replayed) = progress.unwrap_or((index.replay_from, Box::default()));
        // The index also lists markers that readers cannot see yet.
        let published = self.marks.published();
        self.marks.publish_written();
        let result = self
            .replay_aborts(&mut replayed, base, (&mut next, end), budget)
            .and_then(|()| {
                if next < end {
                    Ok(())
                } else {
                    self.check_complete(&replayed, base)
                }
            });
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
                transactions.due.push(base);
                if !self.health.is_unwritable {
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
            each_batch(view, window, *next, |found| {
                let (head, batch) = match found {
                    Ok(batch) => batch,
                    Err(bad) if bad.offset >= end || replayed.open().is_empty() => {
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
}
