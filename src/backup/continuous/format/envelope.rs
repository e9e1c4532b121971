//! What points of all formats share: a line with the format and a hash, JSON, and inline bytes.

use std::io::{self, Read};

use super::blocks::{Sha256, damaged, get};
use crate::backup::objects::ObjectStore;

const MAGIC: &str = "mini-broker-point";
const FORMAT: u32 = 2;

/// Before compression. It suffices for about half a million segments.
pub(crate) const POINT_BYTES_MAX: u64 = 256 << 20;

/// Adds the first line.
pub(crate) fn seal(mut content: Vec<u8>) -> io::Result<(Vec<u8>, Sha256)> {
    let hash = Sha256::of(&content);
    content.splice(..0, format!("{MAGIC} {FORMAT} {hash}\n").into_bytes());
    if content.len() as u64 > POINT_BYTES_MAX {
        return Err(io::Error::other(
            "the data directory has too many files for this kind of backup; raise segment.bytes",
        ));
    }
    Ok((content, hash))
}

pub(crate) fn read_inline(store: &dyn ObjectStore, key: &str) -> io::Result<Vec<u8>> {
    Ok(Parts::of(key, &decompress(key, &get(store, key)?)?)?
        .inline
        .to_vec())
}

pub(crate) fn decompress(key: &str, object: &[u8]) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    zstd::Decoder::with_buffer(object)?
        .take(POINT_BYTES_MAX)
        .read_to_end(&mut content)
        .map_err(|_| damaged(key))?;
    Ok(content)
}

/// The content of an object whose hash is right.
pub(crate) struct Parts<'a> {
    pub(crate) is_format_1: bool,
    pub(crate) hash: Sha256,
    pub(crate) json: &'a str,
    pub(crate) inline: &'a [u8],
}

impl<'a> Parts<'a> {
    pub(crate) fn of(key: &str, content: &'a [u8]) -> io::Result<Self> {
        let (first, rest) = split_line(content).ok_or_else(|| damaged(key))?;
        let hash = Sha256::of(rest);
        let format = first
            .strip_prefix(MAGIC)
            .and_then(|rest| rest.split(' ').nth(1));
        match (
            format.and_then(|format| format.parse::<u32>().ok()),
            split_line(rest),
        ) {
            (Some(format), _) if format > FORMAT => Err(io::Error::other(format!(
                "the object {key} has format {format}; use a newer version of mini-broker"
            ))),
            (Some(format @ 1..), Some((json, inline)))
                if first == format!("{MAGIC} {format} {hash}") =>
            {
                Ok(Self {
                    is_format_1: format == 1,
                    hash,
                    json,
                    inline,
                })
            }
            _ => Err(damaged(key)),
        }
    }
}

fn split_line(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (line, rest) = bytes.split_at(memchr::memchr(b'\n', bytes)?);
    Some((str::from_utf8(line).ok()?, rest.get(1..)?))
}
