//! The codecs that a record batch may be compressed with, each way.
//!
//! The caller's limit bounds the output of a decoder, but not the decoder's own buffers. zstd
//! reserves the window that a frame announces, up to 128 MiB. It writes only decoded bytes there,
//! so the resident part stays within the limit plus one block, in addition to the output.

#![forbid(unsafe_code)]

#[cfg(feature = "broker")]
mod codecs;
#[cfg(feature = "broker")]
mod lz4;

use std::fmt;
use std::io;

use super::Reason;

#[cfg(feature = "broker")]
pub(super) use lz4::repair_lz4_header;

/// Work counted for the block in which a decoder failed, whose output is never seen.
const FAILED_BLOCK_BYTES: usize = 128 << 10;

/// How the records of a batch are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Codec {
    /// Not at all.
    None = 0,
    /// gzip members.
    Gzip = 1,
    /// Snappy: one raw block, or Java's framing of many. This one writes the framing, as Kafka does.
    Snappy = 2,
    /// The LZ4 frame format. This one writes independent blocks, the only ones that Java's clients read.
    Lz4 = 3,
    /// zstd frames.
    Zstd = 4,
}

impl Codec {
    /// The codec with this number in a batch's attributes.
    #[must_use]
    #[inline]
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Its number in a batch's attributes.
    #[must_use]
    #[inline]
    pub fn number(self) -> u8 {
        self as u8
    }
}

impl fmt::Display for Codec {
    /// As `compression.type` has it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        })
    }
}

/// Appends what the compressed bytes hold to `out`.
///
/// # Errors
/// [`Reason::Compressed`] where the bytes are not of this codec or damaged, [`Reason::TooLarge`] where they hold more than `limit` bytes. What was
/// decoded until then is in `out`.
pub(crate) fn decompress(
    codec: Codec,
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), Reason> {
    #[cfg(feature = "broker")]
    let start = out.len();
    let result = decompress_strict(codec, input, limit, out, &mut |_| {});
    #[cfg(feature = "broker")]
    if result == Err(Reason::Compressed(Codec::Lz4)) {
        out.truncate(start);
        let mut output = Output {
            bytes: out,
            room: limit,
            consume: &mut |_| {},
        };
        let result = lz4::decode_lenient(input, &mut output);
        crate::util::work::charge(out.len() - start);
        return result.map_err(|error| error.reason(codec, limit));
    }
    result
}

/// As [`decompress`], for bytes that are not stored yet: accepts only the framings that Kafka reads. `consume` gets `out` after each
/// block, and may remove bytes from it.
pub(super) fn decompress_strict(
    codec: Codec,
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
    consume: &mut dyn FnMut(&mut Vec<u8>),
) -> Result<(), Reason> {
    let out = &mut Output {
        bytes: out,
        room: limit,
        consume,
    };
    let result = match codec {
        Codec::None => out.push(input),
        #[cfg(feature = "broker")]
        Codec::Gzip => codecs::gunzip(input, out),
        #[cfg(feature = "broker")]
        Codec::Snappy => codecs::unsnap(input, out),
        #[cfg(feature = "broker")]
        Codec::Lz4 => lz4::decode(input, out),
        #[cfg(feature = "broker")]
        Codec::Zstd => codecs::unzstd(input, out),
        // A client without codecs asks for single records instead.
        #[cfg(not(feature = "broker"))]
        Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd => Err(Failed::Damaged),
    };
    let unseen = usize::from(result.is_err()) * FAILED_BLOCK_BYTES;
    crate::util::work::charge(input.len() + (limit - out.room) + unseen);
    result.map_err(|error| error.reason(codec, limit))
}

/// Whether `compressed` decodes to exactly `original`.
pub(super) fn decodes_to(codec: Codec, compressed: &[u8], original: &[u8]) -> bool {
    let mut decoded = Vec::with_capacity(original.len());
    decompress_strict(codec, compressed, original.len(), &mut decoded, &mut |_| {}).is_ok()
        && decoded == original
}

/// Appends the compressed form of the bytes to `out`.
///
/// # Errors
/// Where the codec's own library reports one, which none does for a buffer in memory; `out` may then end in a part of the result. Without the feature
/// `broker`, there is only [`Codec::None`].
pub(crate) fn compress(codec: Codec, input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    match codec {
        Codec::None => out.extend_from_slice(input),
        #[cfg(feature = "broker")]
        Codec::Gzip => codecs::gzip(input, out)?,
        #[cfg(feature = "broker")]
        Codec::Snappy => codecs::snap_blocks(input, out)?,
        #[cfg(feature = "broker")]
        Codec::Lz4 => lz4::encode(input, out)?,
        #[cfg(feature = "broker")]
        Codec::Zstd => codecs::zstd(input, out)?,
        #[cfg(not(feature = "broker"))]
        Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd => {
            return Err(io::ErrorKind::Unsupported.into());
        }
    }
    Ok(())
}

/// Why a decoder stopped.
enum Failed {
    Damaged,
    TooLarge,
}

impl Failed {
    fn reason(self, codec: Codec, limit: usize) -> Reason {
        match self {
            Self::Damaged => Reason::Compressed(codec),
            Self::TooLarge => Reason::TooLarge(limit),
        }
    }
}

/// Where a decoder puts its blocks.
struct Output<'a> {
    bytes: &'a mut Vec<u8>,
    /// What is left of the limit.
    room: usize,
    consume: &'a mut dyn FnMut(&mut Vec<u8>),
}

impl Output<'_> {
    /// Counts a block against the limit.
    fn reserve(&mut self, len: usize) -> Result<(), Failed> {
        self.room = self.room.checked_sub(len).ok_or(Failed::TooLarge)?;
        Ok(())
    }

    fn push(&mut self, block: &[u8]) -> Result<(), Failed> {
        let admitted = block.get(..self.room).unwrap_or(block);
        self.bytes.extend_from_slice(admitted);
        self.reserve(block.len())?;
        self.end_block();
        Ok(())
    }

    fn end_block(&mut self) {
        (self.consume)(self.bytes);
    }
}

#[cfg(test)]
mod tests;
