//! Layout 3: logs with many records in an entry.

use std::path::Path;

use crate::api::{CrcMode, Piece};
use crate::format::batch::{BatchBuilder, BatchHead, admit};
use crate::format::compression::Codec;
use crate::format::{EncodeError, Layout};
use crate::fs::fault::{Fault, FaultFs, FaultKind};
use crate::fs::mem::MemFs;
use crate::fs::{Disk, Fs};
use crate::record::{Isolation, Record, Records};
use crate::storage::tests::world::{
    DIR, Faulty, ROOT, Rec, World, check_files, chooser, content, file, put_file, read_all,
    small_config,
};
use crate::storage::{BatchLimits, CleanupPolicy, Error, FsyncPolicy, LogConfig, TimestampType};

const NOW: i64 = 1_797_600_000_000;

/// The text of broker.properties.
pub(crate) fn properties(fs: &Faulty) -> String {
    let bytes = crate::fs::read_file(&fs.disk(), &Path::new(ROOT).join("broker.properties"), 1000);
    String::from_utf8(bytes.unwrap()).unwrap()
}

/// A producer's batch of these records.
pub(crate) fn encoded(records: &[Rec], codec: Codec) -> (Vec<u8>, BatchHead) {
    let mut bytes = Vec::new();
    let mut batch = BatchBuilder::new(0, records[0].timestamp, &mut bytes);
    for (offset, record) in (0..).zip(records) {
        assert!(batch.push(offset, &record.borrow(), &mut bytes));
    }
    batch.finish(codec, &mut Vec::new(), &mut bytes);
    let head = admit(&bytes, true).unwrap();
    (bytes, head)
}

/// Changes the batches of the first segment on disk.
pub(crate) fn edit_batches(fs: &Disk, edit: impl Fn(&BatchHead, &mut [u8])) {
    let name = "00000000000000000000.log";
    let mut bytes = content(fs, name);
    let mut rest = bytes.as_mut_slice();
    while let Ok(head) = BatchHead::parse(rest) {
        edit(&head, rest.split_off_mut(..head.length as usize).unwrap());
    }
    put_file(fs, &file(name), &bytes);
}

/// Makes the stored batch at `offset` undecodable under a valid checksum, which 0.2.0 accepted.
pub(crate) fn garble_batch(fs: &Disk, offset: i64) {
    edit_batches(fs, |head, bytes| {
        if head.base_offset == offset {
            bytes.last_chunk_mut::<12>().unwrap().fill(0x55);
            crate::format::batch::set_create_time(bytes, head.max_timestamp);
        }
    });
}

pub(crate) fn numbered(from: i64, count: i64) -> Vec<Rec> {
    (from..from + count)
        .map(|number| Rec {
            key: Some(format!("key-{number}").into_bytes()),
            ..Rec::new(NOW + number, format!("value {number}").repeat(5).as_bytes())
        })
        .collect()
}

pub(crate) fn config() -> LogConfig {
    LogConfig {
        record_version: Layout::V3,
        ..small_config()
    }
}

fn start(fs: &Faulty, config: LogConfig) -> World {
    World::start(fs, FsyncPolicy::Always, config, NOW).unwrap()
}

#[test]
fn single_records_share_batches_up_to_an_index_interval() {
    let fs = FaultFs::new(MemFs::new());
    let mut world = start(
        &fs,
        LogConfig {
            segment_bytes: 1 << 20,
            index_interval_bytes: 1000,
            ..config()
        },
    );
    let records = numbered(0, 100);
    world.put(&records, NOW);
    let stored = content(&fs.disk(), "00000000000000000000.log");
    let mut rest = &stored[..];
    let mut counts = Vec::new();
    while !rest.is_empty() {
        let (head, _) = Layout::V3.content(rest).unwrap();
        assert!(head.length <= 1000);
        counts.push(head.last_offset - head.first_offset + 1);
        rest = &rest[head.length as usize..];
    }
    assert_eq!(counts.iter().sum::<i64>(), 100);
    assert!(counts.len() < 20, "{counts:?}");
    let found = read_all(&mut world.log).0;
    assert!(found.into_iter().map(|(_, record)| record).eq(records));
    // A turn ends its batch.
    world.put(&numbered(100, 1), NOW);
    world.put(&numbered(101, 1), NOW);
    assert_eq!(world.log.explain(101).unwrap().in_batch, Some((1, 1)));
    world.stop().unwrap();
    check_files(&fs.disk());
}

#[test]
fn a_producers_batch_is_stored_as_it_came() {
    for codec in [
        Codec::None,
        Codec::Gzip,
        Codec::Snappy,
        Codec::Lz4,
        Codec::Zstd,
    ] {
        let fs = FaultFs::new(MemFs::new());
        let mut world = start(
            &fs,
            LogConfig {
                segment_bytes: 1 << 20,
                ..config()
            },
        );
        world.put(&numbered(0, 3), NOW);
        let (bytes, head) = encoded(&numbered(3, 20), codec);
        world.log.append(&numbered(0, 1)[0].borrow(), NOW).unwrap();
        let placed = world.log.append_encoded(&bytes, &head, NOW).unwrap();
        assert_eq!((placed.first_offset, placed.last_offset), (4, 23));
        world.flush().unwrap();
        let stored = content(&fs.disk(), "00000000000000000000.log");
        // All but the base offset, which the broker gives.
        assert!(stored.ends_with(&bytes[8..]), "{codec}");
        let found = read_all(&mut world.log).0;
        assert_eq!(found.len(), 24);
        let expected = (4..).zip(numbered(3, 20));
        assert!(found.into_iter().skip(4).eq(expected));
        let way = world.log.explain(10).unwrap();
        assert_eq!((way.offset, way.in_batch), (10, Some((7, 20))));
        // A log start within the batch: the rest of it is there, and nothing else.
        world.log.trim(10).unwrap();
        let expected: Vec<_> = (4..).zip(numbered(3, 20)).skip(6).collect();
        assert_eq!(read_all(&mut world.log).0, expected);
        let first = (10, expected[0].1.timestamp);
        assert_eq!(world.log.offset_at_time(NOW).unwrap(), Some(first));
        let mut out = Records::new();
        let error = world
            .log
            .read(9, 1, 1, CrcMode::Check, &mut out)
            .unwrap_err();
        assert!(matches!(error, Error::OutOfRange { earliest: 10, .. }));
    }
}

#[test]
fn fetch_gives_entries_of_layout_2_to_who_knows_no_other() {
    let fs = FaultFs::new(MemFs::new());
    let mut world = start(&fs, config());
    let (bytes, head) = encoded(&numbered(0, 10), Codec::Gzip);
    world.log.append_encoded(&bytes, &head, NOW).unwrap();
    world.flush().unwrap();
    let (mut offset, mut found) = (3, Vec::new());
    while offset < world.log.high_watermark() {
        let fetched = world.log.fetch_committed(offset, 300, false).unwrap();
        let range = fetched.range.unwrap();
        assert_eq!(fetched.first_offset, offset);
        assert!(range.len <= 300);
        let mut bytes = vec![0; usize::try_from(range.len).unwrap()];
        assert_eq!(
            range.file.read_at(&mut bytes, range.position).unwrap(),
            bytes.len()
        );
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let (head, stored) = Layout::V2.decode(rest).unwrap();
            found.push((stored.offset, Rec::from(&stored.record)));
            rest = &rest[head.length as usize..];
        }
        offset = fetched.next_offset;
    }
    assert!(found.into_iter().eq((3..).zip(numbered(3, 7))));
}

#[test]
fn batches_are_given_whole_from_the_file_and_made_of_other_layouts() {
    let fs = FaultFs::new(MemFs::new());
    let roomy = |record_version| LogConfig {
        record_version,
        segment_bytes: 1 << 20,
        ..small_config()
    };
    let mut world = start(&fs, roomy(Layout::V2));
    world.put(&numbered(0, 10), NOW);
    world.log.set_config(roomy(Layout::V3));
    let mut len = 0;
    for number in [10, 20, 30] {
        let (bytes, head) = encoded(&numbered(number, 10), Codec::Lz4);
        world.log.append_encoded(&bytes, &head, NOW).unwrap();
        len = bytes.len() as u64;
    }
    world.flush().unwrap();
    let mut offsets = |from: i64, max_bytes: u64, has_to: bool| {
        let limits = BatchLimits {
            max_bytes,
            made_bytes: u64::MAX,
            has_to,
        };
        let read = world.log.read_uncommitted_batches(from, limits).unwrap();
        let mut found: Vec<(i64, i64)> = Vec::new();
        for piece in read.pieces {
            let bytes = match piece {
                Piece::Bytes(bytes) => bytes,
                Piece::File(range) => {
                    let mut bytes = vec![0; usize::try_from(range.len).unwrap()];
                    let read = range.file.read_at(&mut bytes, range.position).unwrap();
                    assert_eq!(read, bytes.len());
                    bytes
                }
            };
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let (head, _) = Layout::V3.content(rest).unwrap();
                found.push((head.first_offset, head.last_offset));
                rest = &rest[head.length as usize..];
            }
        }
        let records = found.iter().map(|(first, last)| last + 1 - first);
        assert_eq!(records.sum::<i64>().unsigned_abs(), read.records);
        found
    };
    assert_eq!(offsets(25, 10 * len, false), [(20, 29), (30, 39)]);
    assert_eq!(offsets(10, 2 * len + 1, false).len(), 2);
    assert_eq!(offsets(10, len / 2, false), []);
    assert_eq!(offsets(10, len / 2, true), [(10, 19)]);
    assert_eq!(offsets(40, len, true), []);
    let converted = offsets(3, 10 * len, false);
    assert_eq!(converted[0].0, 3);
    assert!(converted[0].1 >= 9);
}

#[test]
fn a_read_of_batches_ends_before_a_damaged_one() {
    let name = "00000000000000000000.log";
    let fs = FaultFs::new(MemFs::new());
    let mut world = start(&fs, config());
    let mut ends = Vec::new();
    for number in [0, 10] {
        let (bytes, head) = encoded(&numbered(number, 10), Codec::Lz4);
        world.log.append_encoded(&bytes, &head, NOW).unwrap();
        ends.push(bytes.len());
    }
    world.flush().unwrap();
    let limits = BatchLimits {
        max_bytes: u64::MAX,
        made_bytes: 0,
        has_to: true,
    };
    let mut damaged = content(&fs.disk(), name);
    damaged[ends[0] + ends[1] / 2] ^= 1;
    put_file(&fs.disk(), &file(name), &damaged);
    assert_eq!(
        world
            .log
            .read_uncommitted_batches(0, limits)
            .unwrap()
            .records,
        10
    );
    assert_eq!(read_all(&mut world.log).0.len(), 10);
    world.stop().unwrap();
    let mut world = start(&fs, config());
    let intact = world.log.read_uncommitted_batches(0, limits).unwrap();
    assert_eq!(intact.bytes(), ends[0] as u64);
    let refused = world.log.read_uncommitted_batches(10, limits).unwrap_err();
    assert!(
        matches!(&refused, Error::Corrupt(damage) if damage.offset == 10),
        "{refused:?}"
    );
}

#[test]
fn a_large_batch_that_is_read_in_slices_comes_whole() {
    let fs = FaultFs::new(MemFs::new());
    let mut world = start(
        &fs,
        LogConfig {
            segment_bytes: 1 << 20,
            ..config()
        },
    );
    let records: Vec<Rec> = (0..2000)
        .map(|number| Rec {
            headers: b"\0\x01\0\0\0\x01h\xff\xff\xff\xff".to_vec(),
            ..Rec::new(NOW, &[u8::try_from(number % 7).unwrap(); 3000])
        })
        .collect();
    let mut unlike = records.clone();
    unlike[0].value = Some(b"other".to_vec());
    for records in [&records, &unlike] {
        let (bytes, head) = encoded(records, Codec::Gzip);
        assert!(bytes.len() < 100_000);
        world.log.append_encoded(&bytes, &head, NOW).unwrap();
    }
    world.flush().unwrap();
    let mut offsets = [0, 2000];
    while offsets[0] < 2000 {
        // Two readers take turns, each in its own batch.
        for (offset, records) in offsets.iter_mut().zip([&records, &unlike]) {
            let mut out = Records::new();
            let read = world
                .log
                .read(*offset, 100, 1 << 20, CrcMode::Check, &mut out)
                .unwrap();
            assert_eq!(out.len(), 100);
            for stored in out.iter() {
                let number = usize::try_from(stored.offset % 2000).unwrap();
                assert!(Rec::from(&stored.record) == records[number]);
            }
            *offset = read.next_offset;
        }
    }
}

#[test]
fn timestamps_of_a_batch_are_whose_the_topic_says() {
    let fs = FaultFs::new(MemFs::new());
    let by_broker = LogConfig {
        timestamp_type: TimestampType::LogAppendTime,
        ..config()
    };
    let mut world = start(&fs, by_broker);
    let (mut bytes, head) = encoded(&numbered(0, 5), Codec::Lz4);
    world.log.append_encoded(&bytes, &head, NOW + 7000).unwrap();
    // The single records of such a topic say so, too.
    world.put(&numbered(5, 2), NOW + 7000);
    let stored = content(&fs.disk(), "00000000000000000000.log");
    let mut rest = &stored[..];
    while !rest.is_empty() {
        let (head, _) = crate::format::batch::check(rest).unwrap();
        assert!(head.attributes.is_append_time());
        rest = &rest[head.length as usize..];
    }
    let times = read_all(&mut world.log)
        .0
        .into_iter()
        .map(|(_, record)| record.timestamp);
    assert!(times.eq([NOW + 7000; 7]));
    assert_eq!(
        world.log.offset_at_time(NOW + 1).unwrap(),
        Some((0, NOW + 7000))
    );
    // A producer that claims the broker's time where the topic takes its own.
    world.log.set_config(config());
    crate::format::batch::set_append_time(&mut bytes, 5);
    let head = admit(&bytes, true).unwrap();
    world.log.append_encoded(&bytes, &head, NOW).unwrap();
    world.flush().unwrap();
    let found = read_all(&mut world.log).0;
    assert!(
        found
            .into_iter()
            .skip(7)
            .map(|(_, record)| record)
            .eq(numbered(0, 5))
    );
    assert_eq!(world.log.offset_at_time(NOW + 7001).unwrap(), None);
}

#[test]
fn a_batch_that_the_topic_does_not_take_is_refused_whole() {
    let fs = FaultFs::new(MemFs::new());
    let mut world = start(&fs, config());
    let (bytes, head) = encoded(&numbered(0, 30), Codec::None);
    let mut refused = |config: LogConfig, bytes: &[u8], head: &BatchHead| {
        world.log.set_config(config);
        let error = world.log.append_encoded(bytes, head, NOW).unwrap_err();
        assert_eq!(world.log.log_end_offset(), 0);
        error
    };
    let max = bytes.len();
    let fits = u32::try_from(max).unwrap();
    let sizes = |max_message_bytes, segment_bytes| LogConfig {
        segment_bytes,
        max_message_bytes,
        ..config()
    };
    let error = refused(sizes(fits - 1, fits), &bytes, &head);
    assert!(
        matches!(error, Error::TooLarge { bytes, .. } if bytes == max),
        "{error}"
    );
    let error = refused(sizes(fits, fits - 1), &bytes, &head);
    assert!(
        matches!(error, Error::LargerThanSegment { bytes, .. } if bytes == max),
        "{error}"
    );
    let error = refused(small_config(), &bytes, &head);
    assert!(
        matches!(error, Error::Unstorable(EncodeError::NoBatches)),
        "{error}"
    );
    let strict = LogConfig {
        timestamp_after_max_ms: 28,
        segment_bytes: fits,
        ..config()
    };
    let error = refused(strict, &bytes, &head);
    assert!(matches!(error, Error::FutureTimestamp { timestamp, .. } if timestamp == NOW + 29));
    let compacted = LogConfig {
        cleanup: CleanupPolicy::Compact,
        ..sizes(fits, fits)
    };
    let mut keyless = numbered(0, 3);
    keyless[1].key = None;
    let (without, head_without) = encoded(&keyless, Codec::Zstd);
    let error = refused(compacted, &without, &head_without);
    assert!(matches!(error, Error::NoKey), "{error}");
    world.log.set_config(compacted);
    let placed = world.log.append_encoded(&bytes, &head, NOW).unwrap();
    assert_eq!((placed.first_offset, placed.last_offset), (0, 29));
}

#[test]
fn a_torn_batch_is_cut_off_at_every_length() {
    let whole = FaultFs::new(MemFs::new());
    let mut world = start(&whole, config());
    world.put(&numbered(0, 3), NOW);
    let good = content(&whole.disk(), "00000000000000000000.log").len();
    let (bytes, head) = encoded(&numbered(3, 2), Codec::Snappy);
    world.log.append_encoded(&bytes, &head, NOW).unwrap();
    world.flush().unwrap();
    let stored = content(&whole.disk(), "00000000000000000000.log");
    drop(world);
    for len in good..stored.len() {
        for zeros in [0, 100] {
            let fs = FaultFs::new(MemFs::new());
            drop(start(&fs, config()));
            let mut torn = stored[..len].to_vec();
            torn.resize(len + zeros, 0);
            if torn.starts_with(&stored) {
                // The batch ends with a zero.
                continue;
            }
            put_file(&fs.disk(), &file("00000000000000000000.log"), &torn);
            let mut world = start(&fs, config());
            assert_eq!(world.log.log_end_offset(), 3, "cut at {len}, {zeros} zeros");
            let found = read_all(&mut world.log).0;
            assert!(found.into_iter().eq((0..).zip(numbered(0, 3))));
        }
    }
}

#[test]
fn a_segment_of_another_layout_stays_as_it_is() {
    let fs = FaultFs::new(MemFs::new());
    let roomy = |record_version| LogConfig {
        record_version,
        segment_bytes: 1 << 20,
        ..small_config()
    };
    let mut world = start(&fs, roomy(Layout::V2));
    let mut all = Vec::new();
    for layout in [Layout::V2, Layout::V3, Layout::V1, Layout::V3, Layout::V2] {
        world.log.set_config(roomy(layout));
        let records = numbered(i64::try_from(all.len()).unwrap(), 4);
        world.put(&records, NOW);
        all.extend(records);
    }
    assert_eq!(world.log.segment_count(), 5);
    for (at, layout) in [
        (0, Layout::V2),
        (4, Layout::V3),
        (8, Layout::V1),
        (12, Layout::V3),
    ] {
        let stored = content(&fs.disk(), &format!("{at:020}.log"));
        assert_eq!(Layout::of(&stored), Ok(layout));
    }
    let found = read_all(&mut world.log).0;
    assert!(found.into_iter().map(|(_, record)| record).eq(all));
    world.stop().unwrap();
    check_files(&fs.disk());
}

#[test]
fn the_directory_has_format_2_before_it_has_a_batch() {
    let mut with_batch = 0;
    for at in 0..60 {
        let fs = FaultFs::new(MemFs::new());
        let mut world = start(&fs, small_config());
        world.put(&numbered(0, 2), NOW);
        assert!(properties(&fs).contains("format=1\n"));
        world.log.set_config(config());
        fs.arm(Fault {
            at,
            from_then_on: true,
            kind: FaultKind::Io,
            reads: false,
        });
        let record = &numbered(2, 1)[0];
        let appended = world.log.append(&record.borrow(), NOW);
        let _ = appended.and_then(|_| world.flush());
        drop(world);
        let disk = FaultFs::new(fs.inner().crash(&mut chooser(at)));
        let segment = Path::new(DIR).join("00000000000000000002.log");
        let bytes = crate::fs::read_file(&disk.disk(), &segment, 1000).unwrap_or_default();
        let is_newer = properties(&disk).contains("format=2\n");
        assert!(
            is_newer || bytes.is_empty(),
            "a batch under format 1 after operation {at}"
        );
        with_batch += u32::from(!bytes.is_empty());
    }
    assert!(with_batch > 0);
}

#[test]
fn a_flipped_bit_in_an_offset_is_damage_though_no_checksum_covers_it() {
    let whole = FaultFs::new(MemFs::new());
    let roomy = LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    };
    let mut world = start(&whole, roomy);
    for number in [0, 5, 10, 15] {
        let (bytes, head) = encoded(&numbered(number, 5), Codec::None);
        world.log.append_encoded(&bytes, &head, NOW).unwrap();
    }
    world.flush().unwrap();
    world.stop().unwrap();
    let stored = content(&whole.disk(), "00000000000000000000.log");
    let second = Layout::V3.head(&stored).unwrap().length as usize;
    for bit in 0..64 {
        // The index points the way, or is gone.
        for has_index in [true, false] {
            let fs = FaultFs::new(whole.inner().kill());
            let mut damaged = stored.clone();
            damaged[second + bit / 8] ^= 1 << (bit % 8);
            put_file(&fs.disk(), &file("00000000000000000000.log"), &damaged);
            if !has_index {
                fs.remove_file(&file("00000000000000000000.index")).unwrap();
            }
            let mut world = start(&fs, roomy);
            let (found, damage) = read_all(&mut world.log);
            let offsets: Vec<i64> = found.iter().map(|(offset, _)| *offset).collect();
            let expected: Vec<i64> = (0..5).chain(10..20).collect();
            assert_eq!(offsets, expected, "bit {bit}, index: {has_index}");
            assert_eq!(
                damage
                    .iter()
                    .map(|d| (d.offset, d.next))
                    .collect::<Vec<_>>(),
                [(5, 10)]
            );
        }
    }
}

#[test]
fn a_batch_that_cannot_be_unpacked_is_damage_and_no_more() {
    let fs = FaultFs::new(MemFs::new());
    let mut world = start(
        &fs,
        LogConfig {
            segment_bytes: 1 << 20,
            ..config()
        },
    );
    world.put(&numbered(0, 2), NOW);
    let (bytes, head) = encoded(&numbered(2, 3), Codec::Gzip);
    world.log.append_encoded(&bytes, &head, NOW).unwrap();
    world.put(&numbered(5, 2), NOW);
    garble_batch(&fs.disk(), 2);
    let (found, damage) = read_all(&mut world.log);
    let offsets: Vec<i64> = found.iter().map(|(offset, _)| *offset).collect();
    assert_eq!(offsets, [0, 1, 5, 6]);
    assert_eq!(
        damage
            .iter()
            .map(|d| (d.offset, d.next))
            .collect::<Vec<_>>(),
        [(2, 5)]
    );
    let mut out = Records::new();
    let read = world
        .log
        .read(0, 100, 1 << 20, CrcMode::Skip, &mut out)
        .unwrap();
    assert_eq!((out.len(), read.next_offset), (4, 7));
    let empty = Record {
        timestamp: 0,
        key: None,
        value: None,
        headers: b"",
    };
    assert_eq!(world.log.append(&empty, NOW).unwrap(), 7);
}

#[test]
fn the_first_job_of_a_large_batch_decodes_only_its_start() {
    for codec in [Codec::None, Codec::Gzip, Codec::Lz4, Codec::Zstd] {
        let config = LogConfig {
            segment_bytes: 1 << 20,
            ..config()
        };
        let mut world = start(&FaultFs::new(MemFs::new()), config);
        let mut records = numbered(0, 400);
        for record in records.iter_mut().step_by(2) {
            let header = (&b"name"[..], record.key.as_deref());
            record.headers = crate::format::header_block([header].into_iter());
        }
        let (bytes, head) = encoded(&records, codec);
        world.log.append_encoded(&bytes, &head, NOW).unwrap();
        world.flush().unwrap();
        for (offset, expected) in (0..).zip(&records) {
            let read = world.log.read_ahead(Isolation::Committed, offset, 1);
            let decoded = read.unwrap();
            assert!(offset > 0 || decoded.records.len() < 10, "{codec}");
            let stored = decoded.records.iter_from(offset).next().unwrap();
            assert_eq!(
                (stored.offset, &Rec::from(&stored.record)),
                (offset, expected)
            );
        }
    }
}
