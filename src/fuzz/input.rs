//! Helpers that take inputs apart, correct their checksums and load seeds.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::format::Layout;

/// Splits at the first separator. Without one, the second part is empty.
pub(crate) fn split(input: &[u8], separator: u8) -> (&[u8], &[u8]) {
    match memchr::memchr(separator, input) {
        Some(at) => (&input[..at], &input[at + 1..]),
        None => (input, &[]),
    }
}

pub(crate) fn lines(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    input.split(|&byte| byte == b'\n')
}

pub(crate) fn number<T: FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// Replaces each `\xHH` with its byte.
pub(crate) fn unescape(mut text: &[u8]) -> Vec<u8> {
    let escaped = |text: &[u8]| {
        let digits = text.strip_prefix(b"\\x")?.get(..2)?;
        u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    let mut bytes = Vec::with_capacity(text.len());
    while let Some(at) = memchr::memchr(b'\\', text) {
        let (byte, len) = escaped(&text[at..]).map_or((b'\\', 1), |byte| (byte, 4));
        bytes.extend(&text[..at]);
        bytes.push(byte);
        text = &text[at + len..];
    }
    bytes.extend(text);
    bytes
}

/// Corrects the checksums of consecutive batches or records. A batch that announces more bytes than
/// are left gets the length of the rest.
pub(crate) fn seal_entries(mut bytes: &mut [u8]) {
    loop {
        let len = if Layout::of(bytes) == Ok(Layout::V3) && bytes.len() >= 61 {
            let announced = u32::from_be_bytes(*bytes[8..].first_chunk().unwrap());
            let length = announced.clamp(49, u32::try_from(bytes.len() - 12).unwrap());
            let len = 12 + length as usize;
            let crc = crc32c::crc32c(&bytes[21..len]);
            bytes[8..12].copy_from_slice(&length.to_be_bytes());
            bytes[17..21].copy_from_slice(&crc.to_be_bytes());
            len
        } else {
            let mut sealed = Vec::new();
            if let Ok((_, stored, ..)) = Layout::V2.decode_lenient(bytes) {
                let _ = Layout::V2.encode(stored.offset, &stored.record, &mut sealed);
            }
            bytes[..sealed.len()].copy_from_slice(&sealed);
            sealed.len()
        };
        if len == 0 {
            return;
        }
        bytes = &mut bytes[len..];
    }
}

/// Resolves a path below `tests/`.
pub(crate) fn test_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests")
        .join(path)
}

/// The inputs in a file of `tests/fuzz/seeds`, which empty lines separate.
pub(crate) fn paragraphs(name: &str) -> Vec<Vec<u8>> {
    let text = std::fs::read_to_string(test_path("fuzz/seeds").join(name)).unwrap();
    text.trim_end().split("\n\n").map(Vec::from).collect()
}

#[track_caller]
pub(crate) fn assert_json(bytes: &[u8]) {
    let result = serde_json::from_slice::<serde::de::IgnoredAny>(bytes);
    assert!(result.is_ok(), "{result:?}: {}", bytes.escape_ascii());
}
