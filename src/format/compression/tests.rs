#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]

use super::codecs::XERIAL_HEAD;
use super::*;

const CODECS: [Codec; 5] = [
    Codec::None,
    Codec::Gzip,
    Codec::Snappy,
    Codec::Lz4,
    Codec::Zstd,
];

/// Text with repeats, longer than any codec's block and window.
fn text() -> Vec<u8> {
    let words = ["north", "flint", "otter", "cedar", "quill"];
    let line = |at: usize| format!("{at} {} {}\n", words[at % 5], words[at * at % 5]);
    (0..40_000).flat_map(|at| line(at).into_bytes()).collect()
}

#[test]
fn every_length_comes_back_and_the_limit_is_exact() {
    let text = text();
    for codec in CODECS {
        for len in [0, 1, 10, 32 << 10, (32 << 10) + 1, 64 << 10, text.len()] {
            let input = text.get(..len).unwrap();
            let mut packed = Vec::new();
            compress(codec, input, &mut packed).unwrap();
            let mut out = b"before".to_vec();
            decompress(codec, &packed, len, &mut out).unwrap();
            assert!(out.get(6..) == Some(input), "{codec}, {len} bytes");
            if len > 0 {
                out.clear();
                let result = decompress(codec, &packed, len - 1, &mut out);
                assert_eq!(result, Err(Reason::TooLarge(len - 1)), "{codec}");
            }
        }
    }
}

#[test]
fn snappy_lengths_are_not_believed() {
    // A raw block that announces 2^32 - 1 bytes.
    let mut out = Vec::new();
    let result = decompress(
        Codec::Snappy,
        b"\xff\xff\xff\xff\x0f\0a",
        usize::MAX,
        &mut out,
    );
    assert_eq!(result, Err(Reason::Compressed(Codec::Snappy)));
    assert_eq!(out.capacity(), 0);
    // A framed one that is cut.
    let mut framed = Vec::new();
    compress(Codec::Snappy, b"some bytes", &mut framed).unwrap();
    for cut in (9..framed.len()).filter(|cut| *cut != XERIAL_HEAD.len()) {
        let result = decompress(Codec::Snappy, framed.get(..cut).unwrap(), 100, &mut out);
        assert_eq!(result, Err(Reason::Compressed(Codec::Snappy)), "{cut}");
    }
}

#[test]
fn frames_behind_each_other_are_one_text() {
    for codec in [Codec::Gzip, Codec::Zstd] {
        let mut packed = Vec::new();
        compress(codec, b"one ", &mut packed).unwrap();
        compress(codec, b"text", &mut packed).unwrap();
        let mut out = Vec::new();
        decompress(codec, &packed, 8, &mut out).unwrap();
        assert_eq!(out, b"one text", "{codec}");
    }
}

#[test]
fn lz4_blocks_are_independent() {
    let mut packed = Vec::new();
    compress(Codec::Lz4, &text(), &mut packed).unwrap();
    // Behind the magic: version 1 and the bit for independent blocks.
    assert_eq!(packed.get(4).unwrap() & 0xe0, 0x60);
}

fn compressed(codec: Codec, input: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    compress(codec, input, &mut out).unwrap();
    out
}

#[test]
fn framings_that_kafka_reads_are_accepted() {
    let skippable = b"\x50\x2a\x4d\x18\x01\0\0\0x";
    for (codec, before, after) in [
        (Codec::Zstd, &skippable[..], &skippable[..]),
        (Codec::Snappy, &XERIAL_HEAD, &XERIAL_HEAD),
        (Codec::Gzip, &[], &[0; 8]),
        (Codec::Lz4, &[], &[0; 8]),
    ] {
        let input = [before, &compressed(codec, b"text"), after].concat();
        assert!(decodes_to(codec, &input, b"text"), "{codec}");
        assert!(!decodes_to(codec, &input, b"test"), "{codec}");
    }
}

#[test]
fn lz4_options_are_read_but_linked_blocks_only_from_disk() {
    use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
    let text = &text()[..2000];
    for options in 0..16 {
        let is_linked = options & 8 != 0;
        let info = FrameInfo::new()
            .block_checksums(options & 1 != 0)
            .content_checksum(options & 2 != 0)
            .content_size((options & 4 != 0).then_some(2000))
            .block_mode(if is_linked {
                BlockMode::Linked
            } else {
                BlockMode::Independent
            });
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        io::Write::write_all(&mut encoder, text).unwrap();
        let (frame, mut out) = (encoder.finish().unwrap(), Vec::new());
        assert_eq!(
            decodes_to(Codec::Lz4, &frame, text),
            !is_linked,
            "{options}"
        );
        decompress(Codec::Lz4, &frame, text.len(), &mut out).unwrap();
        assert_eq!(out, text);
    }
}

#[test]
fn a_zstd_window_may_exceed_the_limit_but_not_128_mib() {
    // A frame with a window descriptor and a block of one byte.
    let decode = |window: u8| {
        let frame = [0x28, 0xb5, 0x2f, 0xfd, 0, window, 9, 0, 0, b'x'];
        decompress(Codec::Zstd, &frame, 1, &mut Vec::new())
    };
    let window_of_128_mib = (27 - 10) << 3;
    assert_eq!(decode(window_of_128_mib), Ok(()));
    assert!(decode(window_of_128_mib + 1).is_err());
}
