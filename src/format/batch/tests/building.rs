//! Batches that this side builds, and the fields that a broker sets in them.

use super::super::build::retain_with;
use super::super::{
    BatchBuilder, HEAD_BYTES, check, records, set_append_time, set_create_time, set_place,
};
use super::{LIMIT, Owned, all_batches, seed};
use crate::format::compression::{Codec, compress};
use crate::record::Record;

const CODECS: [Codec; 5] = [
    Codec::None,
    Codec::Gzip,
    Codec::Snappy,
    Codec::Lz4,
    Codec::Zstd,
];

/// The records, encoded anew with a codec and decoded again.
fn there_and_back(input: &[Owned], codec: Codec, timestamp: i64) -> Vec<Owned> {
    let base = input.first().map_or(0, |record| record.offset);
    let (mut scratch, mut out) = (Vec::new(), b"before".to_vec());
    let mut builder = BatchBuilder::new(base, timestamp, &mut out);
    for owned in input {
        let block = header_block(owned);
        let record = Record {
            timestamp: owned.timestamp,
            key: owned.key.as_deref(),
            value: owned.value.as_deref(),
            headers: &block,
        };
        assert!(builder.push(owned.offset, &record, &mut out));
    }
    let entry = builder.finish(codec, &mut scratch, &mut out);
    let (head, batch) = check(&out[6..]).unwrap();
    assert_eq!(head.entry(), entry);
    assert_eq!(batch.len() + 6, out.len());
    assert_eq!(
        entry.last_offset,
        input.last().map_or(base, |last| last.offset)
    );
    let latest = input.iter().map(|record| record.timestamp).max();
    assert_eq!(Some(entry.max_timestamp), latest);
    let records = records(batch, &mut scratch, 64 * LIMIT).unwrap();
    records.map(|stored| Owned::of(&stored)).collect()
}

/// Headers as layout 2 stores them.
fn header_block(record: &Owned) -> Vec<u8> {
    if record.headers.is_empty() {
        return Vec::new();
    }
    let len = |bytes: &[u8]| i32::try_from(bytes.len()).unwrap().to_be_bytes();
    let count = u16::try_from(record.headers.len()).unwrap();
    let mut block = count.to_be_bytes().to_vec();
    for (name, value) in &record.headers {
        block.extend(len(name));
        block.extend(name);
        block.extend(value.as_deref().map_or([0xff; 4], len));
        block.extend(value.as_deref().unwrap_or_default());
    }
    assert!(crate::format::check_headers(&block));
    block
}

#[test]
fn records_of_kafka_encoded_anew_are_the_same_in_every_codec() {
    let mut scratch = Vec::new();
    for batch in all_batches() {
        let records = records(&batch, &mut scratch, LIMIT).unwrap();
        let input: Vec<Owned> = records.map(|stored| Owned::of(&stored)).collect();
        if let Some(first) = input.first() {
            for codec in CODECS {
                assert_eq!(there_and_back(&input, codec, first.timestamp), input);
            }
        }
    }
}

#[test]
fn any_records_come_back() {
    let seed = seed();
    let mut random = fastrand::Rng::with_seed(seed);
    for round in 0..500 {
        let mut offset = random.i64(0..1 << 62);
        let mut input = Vec::new();
        for _ in 0..random.usize(1..40) {
            input.push(any_record(&mut random, offset));
            offset += random.i64(1..1 << 20);
        }
        let codec = random.choice(CODECS).unwrap();
        let found = there_and_back(&input, codec, random.i64(..));
        assert!(found == input, "SEED={seed}: round {round}, {codec}");
    }
}

fn any_record(random: &mut fastrand::Rng, offset: i64) -> Owned {
    let longest = random.choice([3, 70, 9000]).unwrap();
    let mut field = |is_null: bool| {
        let byte = random.u8(..);
        let len = random.usize(0..longest);
        // Half of them can be compressed.
        let bytes = if random.bool() {
            vec![byte; len]
        } else {
            (0..len).map(|_| random.u8(..)).collect()
        };
        (!is_null).then_some(bytes)
    };
    let (key, value) = (field(offset % 3 == 0), field(offset % 5 == 0));
    let headers = if offset % 4 == 0 {
        vec![
            (b"name".to_vec(), field(false)),
            (Vec::new(), None),
            ("이름".as_bytes().to_vec(), field(offset % 8 == 0)),
        ]
    } else {
        Vec::new()
    };
    let timestamp = if random.bool() {
        random.i64(..)
    } else {
        random.i64(-2..100)
    };
    Owned {
        offset,
        timestamp,
        key,
        value,
        headers,
    }
}

#[test]
fn a_record_that_does_not_fit_leaves_the_batch_as_it_was() {
    let record = Record {
        timestamp: 5,
        key: None,
        value: Some(b"v"),
        headers: b"",
    };
    let mut out = Vec::new();
    let mut builder = BatchBuilder::new(100, 5, &mut out);
    assert!(builder.push(103, &record, &mut out));
    let before = out.clone();
    for offset in [99, 100, 103, 100 + (1 << 31), i64::MIN] {
        assert!(!builder.push(offset, &record, &mut out), "{offset}");
        assert_eq!(out, before);
    }
    assert!(builder.push(100 + (1 << 31) - 1, &record, &mut out));
    assert_eq!((builder.count(), builder.len(&out)), (2, out.len()));
    let entry = builder.finish(Codec::Gzip, &mut Vec::new(), &mut out);
    assert_eq!(
        (entry.first_offset, entry.last_offset),
        (100, 100 + (1 << 31) - 1)
    );
    let (head, _) = check(&out).unwrap();
    // Compressed, so few bytes would be more.
    assert_eq!(head.attributes.codec(), Ok(Codec::None));
}

#[test]
fn a_broker_sets_place_and_time_in_the_bytes_as_they_are() {
    let mut scratch = Vec::new();
    for original in all_batches() {
        let (before, _) = check(&original).unwrap();
        let mut batch = original.clone();
        set_place(&mut batch, 1 << 40, 7);
        let (head, _) = check(&batch).unwrap();
        assert_eq!((head.base_offset, head.leader_epoch), (1 << 40, 7));
        assert_eq!((head.crc, batch.len()), (before.crc, original.len()));

        set_append_time(&mut batch, 1234);
        let (head, _) = check(&batch).unwrap();
        assert!(head.attributes.is_append_time());
        let first_delta = |batch: &[u8], scratch: &mut Vec<u8>| {
            let records = records(batch, scratch, LIMIT).unwrap();
            records
                .map(|stored| stored.record.timestamp)
                .collect::<Vec<_>>()
        };
        assert!(
            first_delta(&batch, &mut scratch)
                .iter()
                .all(|timestamp| *timestamp == 1234)
        );

        set_place(&mut batch, before.base_offset, before.leader_epoch);
        set_create_time(&mut batch, before.max_timestamp);
        if !before.attributes.is_append_time() {
            assert_eq!(batch, original);
        }
        assert_eq!(batch[HEAD_BYTES..], original[HEAD_BYTES..]);
    }
}

#[test]
fn a_compacted_batch_is_stored_uncompressed_if_the_encoder_changes_its_records() {
    let record = Record {
        timestamp: 5,
        key: Some(b"key"),
        value: Some(&[b'v'; 500]),
        headers: &[],
    };
    for codec in CODECS {
        let (mut scratch, mut original) = (Vec::new(), Vec::new());
        let mut builder = BatchBuilder::new(0, 5, &mut original);
        assert!((0..3).all(|offset| builder.push(offset, &record, &mut original)));
        builder.finish(codec, &mut scratch, &mut original);
        for (flipped, cut, expected) in [(0, 0, codec), (1, 0, Codec::None), (0, 1, Codec::None)] {
            let faulty = |codec, plain: &[u8], out: &mut Vec<u8>| {
                let mut plain = plain.to_vec();
                plain[100] ^= flipped;
                compress(codec, &plain, out).map(|()| out.truncate(out.len() - cut))
            };
            let mut out = Vec::new();
            retain_with(
                &original,
                &mut scratch,
                LIMIT,
                &mut out,
                |stored| stored.offset != 1,
                faulty,
            )
            .unwrap();
            assert_eq!(check(&out).unwrap().0.attributes.codec(), Ok(expected));
            let found = records(&out, &mut scratch, LIMIT).unwrap();
            assert!(
                found
                    .map(|stored| (stored.offset, stored.record))
                    .eq([(0, record), (2, record)])
            );
        }
    }
}
