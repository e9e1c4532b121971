//! Transactional batches, and the control batch (marker) that ends a transaction in a partition.

use super::build::seal;
use super::{Attributes, BatchBuilder, BatchHead, records};
use crate::format::compression::Codec;
use crate::record::{ProducerEpoch, Record, TxnOutcome};

/// Makes a complete batch part of a producer's transaction. It gets no sequence number.
pub(crate) fn set_transactional(batch: &mut [u8], producer: ProducerEpoch) -> Option<BatchHead> {
    set_producer(batch, producer, Attributes::TRANSACTIONAL)
}

/// Turns a stored batch into one that an idempotent producer sends outside a transaction.
pub(crate) fn set_idempotent(batch: &mut [u8], producer: ProducerEpoch, sequence: i32) {
    if let Ok(mut head) = BatchHead::parse(batch) {
        head.attributes.0 &= !Attributes::TRANSACTIONAL;
        (head.base_offset, head.leader_epoch) = (0, -1);
        (head.producer_id, head.producer_epoch) = (producer.id, producer.epoch);
        head.base_sequence = sequence;
        seal(head, batch);
    }
}

fn set_producer(batch: &mut [u8], producer: ProducerEpoch, bits: i16) -> Option<BatchHead> {
    let mut head = BatchHead::parse(batch).ok()?;
    head.attributes.0 |= bits;
    (head.producer_id, head.producer_epoch) = (producer.id, producer.epoch);
    head.base_sequence = -1;
    Some(seal(head, batch))
}

/// Encodes a marker with base offset 0.
pub(crate) fn marker(producer: ProducerEpoch, outcome: TxnOutcome, timestamp: i64) -> Vec<u8> {
    let record = Record {
        timestamp,
        // Version and type.
        key: Some(&[0, 0, 0, u8::from(outcome == TxnOutcome::Commit)]),
        // Version and coordinator epoch.
        value: Some(&[0; 6]),
        headers: &[],
    };
    let mut batch = Vec::new();
    let mut builder = BatchBuilder::new(0, timestamp, &mut batch);
    let is_taken = builder.push(0, &record, &mut batch);
    debug_assert!(is_taken, "a marker is short");
    builder.finish(Codec::None, &mut Vec::new(), &mut batch);
    set_producer(
        &mut batch,
        producer,
        Attributes::TRANSACTIONAL | Attributes::CONTROL,
    );
    batch
}

/// The outcome that a marker records; `None` for any other batch.
pub(crate) fn marker_outcome(head: &BatchHead, batch: &[u8]) -> Option<TxnOutcome> {
    if !head.attributes.is_control() {
        return None;
    }
    let mut scratch = Vec::new();
    let first = records(batch, &mut scratch, batch.len()).ok()?.next()?;
    match first.record.key? {
        [_, _, 0, 0] => Some(TxnOutcome::Abort),
        [_, _, 0, 1] => Some(TxnOutcome::Commit),
        _ => None,
    }
}

impl BatchHead {
    /// The producer that wrote the batch.
    pub(crate) fn producer(&self) -> ProducerEpoch {
        ProducerEpoch {
            id: self.producer_id,
            epoch: self.producer_epoch,
        }
    }
}
