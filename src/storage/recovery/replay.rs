//! Reads stored batches again, to rebuild the state of a partition's transactions.
//!
//! Which transactions are open or aborted follows from their batches, and from the commit and abort
//! *markers* that end them. Startup (`producers.rs`) and the rebuild of a damaged transaction index
//! (`txn_rebuild.rs`) both get a segment's batches from [`replay_segment`], and apply them with
//! `Transactions::replay`.
//!
//! Lost offsets need care, because they may have held a marker. The producer's next marker would
//! then end that transaction too, perhaps with the wrong outcome. `Transactions::replay_lost`
//! prevents that at startup.

use std::io;
use std::ops::ControlFlow;

use super::txn_audit::{Audit, audit};
use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::format::{DecodeError, Layout};
use crate::fs::Fs;
use crate::record::TxnOutcome;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::log::producers::transactions::{Transactions, TxnEvent};
use crate::storage::segment::walk::{Step, Stretch};

/// What a replay finds in a segment.
pub(super) enum Replayed<'a> {
    /// An intact batch, with its bytes.
    Batch(&'a BatchHead, &'a [u8]),
    /// Offsets that are damaged or missing.
    Lost(Stretch),
}

/// Passes the batches and the lost offsets of the segment `base` to `visit`, from the offset `from`
/// on, until `visit` returns `Break`. Returns the total size of the visited batches.
///
/// Only Kafka batches (record format 3) have producers, so a segment in an older format is skipped.
/// There are two exceptions: if its first header is damaged, its format is uncertain; and if
/// transactions are open, damage in the segment may have held their markers.
pub(super) fn replay_segment<F: Fs>(
    log: &Log<F>,
    base: i64,
    from: i64,
    has_open_transactions: bool,
    mut visit: impl FnMut(Replayed<'_>) -> io::Result<ControlFlow<()>>,
) -> Result<u64, Error> {
    log.with_segment(base, |segment| {
        let bounds = segment.bounds;
        if bounds.layout != Layout::V3 && !has_open_transactions {
            let first_header = bounds.good_head(&mut segment.window, 0, bounds.base)?;
            if first_header.is_ok() {
                return Ok(0);
            }
        }
        let (mut walk, mut bytes) = (segment.walk_before(from)?, 0);
        loop {
            let flow = match segment.step(&mut walk)? {
                Step::Entry { position, head }
                    if bounds.layout == Layout::V3 && head.first_offset >= from =>
                {
                    let batch = segment.window.entry(position, &head)?;
                    let Ok(head) = BatchHead::parse(batch) else {
                        continue;
                    };
                    bytes += u64::from(head.length);
                    visit(Replayed::Batch(&head, batch))?
                }
                // Damage matters only if offsets from `from` on were lost in it. A damaged batch is
                // not replayed, so that its producer can send it again.
                Step::Damage(bad) if bad.next_offset > bad.offset.max(from) => {
                    visit(Replayed::Lost(bad))?
                }
                Step::Entry { .. } | Step::Damage(_) => continue,
                Step::End => break,
            };
            if flow.is_break() {
                return Ok(bytes);
            }
        }
        // Offsets may also be missing between the last batch and the next segment. They are lost,
        // unless compaction or a repair explains the gap.
        let ends_early = walk.expected().max(from) < bounds.upper;
        if ends_early && log.may_lack_records(bounds.base) {
            let missing = Stretch {
                position: segment.size(),
                offset: walk.expected(),
                next_offset: bounds.upper,
                next_position: segment.size(),
                error: DecodeError::Incomplete(HEAD_BYTES as u64),
            };
            return visit(Replayed::Lost(missing)).map(|_| bytes);
        }
        Ok(bytes)
    })
}

impl Transactions {
    /// Applies a stored batch of `log`, which may open or end a transaction. An abort is added to
    /// the transaction index of the segment with the base offset `base`.
    pub(super) fn replay<F: Fs>(
        &mut self,
        log: &Log<F>,
        base: i64,
        head: &BatchHead,
        batch: &[u8],
    ) {
        if let Some(event) = TxnEvent::of(head, batch, base, head.base_offset) {
            self.apply(event);
            self.publish(log.marks.durable().offset);
            if log.health.may_change_files() {
                self.write_indexes(&log.context, &log.dir);
            }
        }
    }

    /// Handles the transactions that were open where the offsets of `bad` are lost.
    ///
    /// An audit of the whole partition (`txn_audit.rs`) looks for proof of their outcomes. It runs
    /// at the first call, and is kept in `audited` for later ones.
    ///
    /// - Without proof, a transaction is *in doubt*. The last stable offset stays at its first
    ///   batch, so that `read_committed` readers stop there.
    /// - If a lost marker's outcome is proved, that marker is applied, as `repair` would restore
    ///   it.
    pub(super) fn replay_lost<F: Fs>(
        &mut self,
        log: &Log<F>,
        base: i64,
        bad: &Stretch,
        audited: &mut Option<Audit>,
    ) -> io::Result<()> {
        let found = match audited {
            Some(found) => found,
            None => {
                let (fs, has_damage) = (&log.context.fs, true);
                audited.insert(audit(fs, &log.dir, log.marks.next(), has_damage)?)
            }
        };
        let lost = bad.offset..bad.next_offset;
        let in_doubt = found.in_doubt.values();
        for doubt in in_doubt.filter(|doubt| doubt.is_caused_by(&lost)) {
            let (id, offsets) = (doubt.txn.producer.id, doubt.offsets());
            // A transaction below the log start offset concerns no reader.
            if offsets.end > log.earliest {
                log::error!(
                    "{}: the outcome of the transaction of producer {id} is unknown, so readers of \
                     committed records stop at offset {}; stop the broker and run \
                     `mini-broker repair DIR`, with `--from BACKUP` if you have one",
                    log.label(),
                    offsets.start
                );
                self.hold_back(offsets);
            }
            // If the producer has since begun another transaction, this one is over. Otherwise it
            // stays open until the transaction coordinator writes its marker.
            if doubt.has_ended {
                self.close_without_outcome(id);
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
                log.label(),
                loss.offset,
                loss.txn.producer.id,
                loss.txn.first_offset
            );
            if let Some(marker) = loss.marker()
                && let Ok(head) = BatchHead::parse(&marker)
            {
                self.replay(log, base, &head, &marker);
            }
        }
        Ok(())
    }
}
