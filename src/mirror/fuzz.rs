//! The fuzz entry point for the Kafka responses that `mirror` and the Kafka scripts read.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "a test may panic"
)]

use super::batches::{Fetched, Limits};
use crate::format::batch;
use crate::fuzz::{seal_entries, seeds};
use crate::kafka_client::Partition;
use crate::protocol::wire::client::decode_assignment;
use crate::protocol::wire::messages::produce_fetch::{AbortedTransaction, FetchPartitionResult};
use crate::protocol::wire::{Call, Records, Request};

/// In place of an API key: the input holds the batches of a fetched partition.
const BATCHES: u8 = 0xff;

/// The input is an API key, a version and a response.
pub(crate) fn run(input: &[u8]) {
    match input {
        [BATCHES, options, batches @ ..] => copy(*options, batches.to_vec()),
        [key, version, frame @ ..] => {
            let call = Call {
                version: (*version).into(),
                correlation_id: 7,
            };
            Request::is_response((*key).into(), frame, call);
            let _ = decode_assignment(frame);
        }
        _ => {}
    }
}

/// Repacked batches have right checksums, and as many records as the offset map says.
fn copy(options: u8, mut batches: Vec<u8>) {
    seal_entries(&mut batches);
    let aborted = AbortedTransaction {
        producer_id: 0,
        first_offset: 0,
    };
    let result = FetchPartitionResult {
        records: Records::Inline(&batches),
        aborted_transactions: Some(vec![aborted]),
        ..FetchPartitionResult::default()
    };
    let limits = Limits {
        batch_bytes: if options & 1 == 0 { 1 << 20 } else { 200 },
        needs_key: options & 2 != 0,
        ..Limits::NONE
    };
    let (partition, start) = (Partition::new("t", 0), i64::from(options >> 2));
    let Ok(fetched) = Fetched::parse_with_markers(&partition, &result, start..1000) else {
        return;
    };
    let _ = (fetched.last(), fetched.find(start));
    let Ok((map, packed, _)) = fetched.repack(0, limits) else {
        return;
    };
    assert!(
        packed
            .iter()
            .all(|packed| batch::check(&packed.bytes).is_ok())
    );
    assert_eq!(
        packed.iter().map(|packed| packed.count).sum::<i64>(),
        map.target_end
    );
    let _ = fetched.to_batch(&map, limits);
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut inputs = seeds::kafka_responses();
    for pair in seeds::batches().windows(2) {
        inputs.push([&[BATCHES, 0][..], &pair[0], &pair[1]].concat());
    }
    inputs
}
