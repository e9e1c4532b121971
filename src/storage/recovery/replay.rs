//! Replays stored batches into the state of transactions, for startup and for an index rebuild.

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

/// Visits a segment's batches from the offset `from` on, until `visit` breaks. Returns their size.
///
/// Only record format 3 has producers. A segment in an older format is skipped, unless damage hides
/// its format, or transactions are open, whose markers its damage may have held.
pub(super) fn replay_segment<F: Fs>(
    log: &Log<F>,
    base: i64,
    from: i64,
    has_open_transactions: bool,
    mut visit: impl FnMut(Replayed<'_>) -> io::Result<ControlFlow<()>>,
) -> Result<u64, Error> {
    log.with_segment(base, |segment| {
        let bounds = segment.bounds;
        if bounds.layout != Layout::V3
            && !has_open_transactions
            && bounds
                .good_head(&mut segment.window, 0, bounds.base)?
                .is_ok()
        {
            return Ok(0);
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
                // Damage counts if it has cost offsets from `from` on. The producer of a damaged batch
                // may send it again, so it is not replayed.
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
        if walk.expected().max(from) < bounds.upper && log.may_lack_records(bounds.base) {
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
    /// Applies a stored batch of `log`. An abort goes to the index of the segment `base`.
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

    /// Handles the open transactions that a damaged range has hit. If the outcome of one is unknown
    /// (`in_doubt`), the last stable offset stays at its first batch. If it can be proved (`losses`),
    /// its marker is applied, as `repair` would restore it. The first call stores its audit of the
    /// partition in `audited`.
    pub(super) fn replay_lost<F: Fs>(
        &mut self,
        log: &Log<F>,
        base: i64,
        bad: &Stretch,
        audited: &mut Option<Audit>,
    ) -> io::Result<()> {
        let found = match audited {
            Some(found) => found,
            None => audited.insert(audit(&log.context.fs, &log.dir, log.marks.next(), true)?),
        };
        let lost = bad.offset..bad.next_offset;
        for doubt in found
            .in_doubt
            .values()
            .filter(|doubt| doubt.is_caused_by(&lost))
        {
            let (id, offsets) = (doubt.txn.producer.id, doubt.offsets());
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
            // One that has not ended stays open, and needs its marker from the coordinator.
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
