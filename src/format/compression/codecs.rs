//! Each codec over its library.

#![forbid(unsafe_code)]

use std::cell::Cell;
use std::io::{self, BufRead, Cursor, Read, Write};

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use zstd::zstd_safe::{DCtx, InBuffer, OutBuffer, ResetDirective};

use super::{Failed, Output};

/// What Java, and those who follow it, put in front of snappy blocks: a name, the version 1, and the oldest version that can read it.
pub(super) const XERIAL_HEAD: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
/// Bytes of the name in it.
const XERIAL_MAGIC: usize = 8;
/// What Java's clients put into one snappy block.
const XERIAL_BLOCK: usize = 32 << 10;
/// No snappy element makes more than 64 bytes of 3: an announced length beyond 22 times the input is false.
const SNAPPY_RATIO_MAX: usize = 22;
/// The first bytes of a gzip member: magic and method.
const GZIP_MAGIC: [u8; 3] = [0x1f, 0x8b, 8];
/// Output that is requested from the gzip decoder at a time.
const GZIP_BLOCK: usize = 128 << 10;
/// A decoder that grew beyond this many bytes is freed after its batch.
const DECODER_KEPT_MAX: usize = 10 << 20;

// Creating a decoder costs more than decoding a small batch, so each thread keeps one per codec.
thread_local! {
    /// It owns its input, because it outlives any borrowed one.
    static GZIP: Cell<Option<GzDecoder<Cursor<Vec<u8>>>>> = const { Cell::new(None) };
    /// With room for one block of output.
    static ZSTD: Cell<Option<(DCtx<'static>, Vec<u8>)>> = const { Cell::new(None) };
}

impl<E: std::error::Error> From<E> for Failed {
    fn from(_: E) -> Self {
        Self::Damaged
    }
}

pub(super) fn gzip(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let mut encoder = GzEncoder::new(out, flate2::Compression::default());
    encoder.write_all(input)?;
    encoder.finish()?;
    Ok(())
}

/// Like Java, reads consecutive members and ignores anything else after the last one.
pub(super) fn gunzip(input: &[u8], out: &mut Output<'_>) -> Result<(), Failed> {
    let mut decoder = GZIP
        .take()
        .unwrap_or_else(|| GzDecoder::new(Cursor::default()));
    input.clone_into(decoder.get_mut().get_mut());
    decoder.get_mut().set_position(0);
    loop {
        let rest = std::mem::take(decoder.get_mut());
        decoder.reset(rest);
        loop {
            let wanted = out.room.min(GZIP_BLOCK) + 1;
            let len = (&mut decoder).take(wanted as u64).read_to_end(out.bytes)?;
            out.reserve(len)?;
            out.end_block();
            if len < wanted {
                break;
            }
        }
        if !decoder.get_mut().fill_buf()?.starts_with(&GZIP_MAGIC) {
            break;
        }
    }
    GZIP.set((input.len() <= DECODER_KEPT_MAX).then_some(decoder));
    Ok(())
}

pub(super) fn unsnap(input: &[u8], out: &mut Output<'_>) -> Result<(), Failed> {
    let (magic, _) = XERIAL_HEAD.split_at(XERIAL_MAGIC);
    if !input.starts_with(magic) {
        return unsnap_block(input, out);
    }
    let mut rest = input;
    while !rest.is_empty() {
        // Streams may be concatenated, each with its own header.
        if rest.starts_with(magic) {
            rest = rest.get(XERIAL_HEAD.len()..).ok_or(Failed::Damaged)?;
            continue;
        }
        let (len, behind) = rest.split_first_chunk().ok_or(Failed::Damaged)?;
        let (block, behind) = behind
            .split_at_checked(u32::from_be_bytes(*len) as usize)
            .ok_or(Failed::Damaged)?;
        unsnap_block(block, out)?;
        rest = behind;
    }
    Ok(())
}

fn unsnap_block(block: &[u8], out: &mut Output<'_>) -> Result<(), Failed> {
    let announced = snap::raw::decompress_len(block)?;
    if announced / SNAPPY_RATIO_MAX > block.len() {
        return Err(Failed::Damaged);
    }
    out.reserve(announced)?;
    let start = out.bytes.len();
    out.bytes.resize(start + announced, 0);
    snap::raw::Decoder::new().decompress(block, out.bytes.get_mut(start..).unwrap_or_default())?;
    out.end_block();
    Ok(())
}

pub(super) fn snap_blocks(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&XERIAL_HEAD);
    let mut encoder = snap::raw::Encoder::new();
    for chunk in input.chunks(XERIAL_BLOCK) {
        let len_at = out.len();
        let start = len_at + size_of::<u32>();
        out.resize(start + snap::raw::max_compress_len(chunk.len()), 0);
        let len = encoder.compress(chunk, out.get_mut(start..).unwrap_or_default())?;
        out.truncate(start + len);
        if let Some(field) = out.get_mut(len_at..).and_then(<[u8]>::first_chunk_mut) {
            // A block of 32 KiB stays far below 2^32.
            *field = u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes();
        }
    }
    Ok(())
}

/// Reads consecutive frames, skippable ones included. The library refuses windows above 128 MiB, as it does in Kafka.
pub(super) fn unzstd(input: &[u8], out: &mut Output<'_>) -> Result<(), Failed> {
    let (mut decoder, mut block) = ZSTD
        .take()
        .unwrap_or_else(|| (DCtx::create(), Vec::with_capacity(DCtx::out_size())));
    let result = unzstd_with(&mut decoder, &mut block, input, out);
    ZSTD.set((decoder.sizeof() <= DECODER_KEPT_MAX).then_some((decoder, block)));
    result
}

fn unzstd_with(
    decoder: &mut DCtx<'_>,
    block: &mut Vec<u8>,
    input: &[u8],
    out: &mut Output<'_>,
) -> Result<(), Failed> {
    decoder
        .reset(ResetDirective::SessionOnly)
        .map_err(|_| Failed::Damaged)?;
    let mut source = InBuffer::around(input);
    loop {
        block.clear();
        let missing = decoder
            .decompress_stream(&mut OutBuffer::around(block), &mut source)
            .map_err(|_| Failed::Damaged)?;
        out.push(block)?;
        if source.pos() == input.len() {
            if missing == 0 {
                return Ok(());
            }
            if block.is_empty() {
                return Err(Failed::Damaged);
            }
        }
    }
}

pub(super) fn zstd(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend(zstd::bulk::compress(
        input,
        zstd::DEFAULT_COMPRESSION_LEVEL,
    )?);
    Ok(())
}
