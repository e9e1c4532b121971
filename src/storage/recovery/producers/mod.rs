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
//!
//! `stored.rs` loads the first two sources, and `batches.rs` replays the third. `detect.rs` tells
//! beforehand whether the log can have producers at all.

mod batches;
mod detect;
mod stored;

use super::Opening;
use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::data_dir::listing::Listing;
use crate::storage::log::Log;

impl<F: Fs> Opening<'_, F> {
    /// Loads the snapshot, and replays the batches after it. A clean shutdown normally leaves none.
    ///
    /// Fails if the log cannot be read, because readers could then see aborted records. Also fails
    /// if reading the snapshot meets a temporary error, such as a lack of file descriptors.
    pub(super) fn recover_producers(
        &self,
        log: &mut Log<F>,
        listing: &Listing,
    ) -> Result<(), Error> {
        let covered = self.load_stored_state(log, listing)?;
        // A transaction may be of any age, so without its indexes the whole log is read.
        let replay_from = covered
            .transactions_end
            .unwrap_or(log.segments.first_base());
        if replay_from < log.marks.next() {
            self.replay_batches(log, replay_from, covered.producers_end)?;
        }
        if listing.has_txn_index && log.health.may_change_files() {
            self.truncate_txn_indexes(log);
        }
        // The replay may have brought back producers that were evicted, so apply their limit.
        log.producer_state().count_recovered();
        request_snapshot_if_changed(log);
        // Forget the aborts whose records retention or compaction has removed.
        log.drop_obsolete_aborts();
        snapshot_replayed_segments(log, replay_from);
        Ok(())
    }

    /// Removes the index entries of aborts whose markers the crash took from the log.
    fn truncate_txn_indexes(&self, log: &mut Log<F>) {
        if let Err(error) = log.txn_indexes().truncate() {
            log::warn!(
                "{}: a transaction index could not be truncated: {error}",
                self.dir.display()
            );
        }
    }
}

/// Asks the broker for a snapshot, if the log has producers and its stored state is outdated.
///
/// A replayed producer counts as last seen at its segment's last append. Without a snapshot, each
/// crash would move that time forward, and delay the expiry.
fn request_snapshot_if_changed<F: Fs>(log: &mut Log<F>) {
    log.snapshots.is_stale = log.snapshots.is_outdated() && log.producer_count() > 0;
}

/// Queues a snapshot at once if a sealed segment was replayed. The broker gets to a request only
/// later, and retention could delete that segment first. Retention does wait for a queued snapshot.
fn snapshot_replayed_segments<F: Fs>(log: &mut Log<F>, replay_from: i64) {
    let has_replayed_sealed = replay_from < log.segments.active.base;
    if has_replayed_sealed && log.marks.is_durable() && log.health.may_change_files() {
        log.producer_state().snapshot_after_recovery();
    }
}
