//! Decompresses the input, and converts it to UTF-8.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use flate2::bufread::MultiGzDecoder;

use super::super::input::compression;
use super::args::Encoding;

pub(super) type Source = BufReader<Box<dyn Read + Send>>;

pub(super) const NOT_UTF8: &str = "the text is not UTF-8; add --encoding latin1 for Latin-1 or Windows-1252, or convert it with `iconv`";

const BUFFER_BYTES: usize = 64 << 10;

/// Enough to recognize a compression or an encoding.
const MAGIC_BYTES: u64 = 10;

/// The bytes 0x80 to 0x9f of Windows-1252. Latin-1 has only control characters there.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

pub(super) fn open(
    input: Box<dyn Read + Send>,
    encoding: Option<Encoding>,
) -> Result<Source, String> {
    let mut source = buffered(input);
    let mut start = read_magic(&mut source)?;
    if matches!(compression(&start), Some(("gzip", _))) {
        source = buffered(Box::new(MultiGzDecoder::new(unread(start, source))));
        start = read_magic(&mut source)?;
    }
    if let Some((name, command)) = compression(&start) {
        let spreadsheet = if name == "zip" {
            ", or save a spreadsheet as CSV"
        } else {
            ""
        };
        return Err(format!(
            "the input is compressed with {name}; pipe it in with `{command} FILE`{spreadsheet}"
        ));
    }
    let (mark_bytes, charset) = match start.as_slice() {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err("the input is UTF-32; `iconv -f UTF-32 -t UTF-8` converts it".to_owned());
        }
        [0xef, 0xbb, 0xbf, ..] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(Charset::Utf16(u16::from_le_bytes))),
        [0xfe, 0xff, ..] => (2, Some(Charset::Utf16(u16::from_be_bytes))),
        [_, 0, _, 0, ..] => (0, Some(Charset::Utf16(u16::from_le_bytes))),
        [0, _, 0, _, ..] => (0, Some(Charset::Utf16(u16::from_be_bytes))),
        _ if encoding == Some(Encoding::Latin1) => (0, Some(Charset::Windows1252)),
        _ => (0, None),
    };
    let source = unread(start.split_off(mark_bytes), source);
    Ok(match charset {
        None => source,
        Some(charset) => buffered(Box::new(Transcoder {
            source,
            charset,
            output: Cursor::default(),
        })),
    })
}

pub(super) fn buffered(input: Box<dyn Read + Send>) -> Source {
    BufReader::with_capacity(BUFFER_BYTES, input)
}

/// Puts bytes back in front of the source.
pub(super) fn unread(start: Vec<u8>, rest: impl Read + Send + 'static) -> Source {
    buffered(Box::new(Cursor::new(start).chain(rest)))
}

#[expect(clippy::needless_pass_by_value, reason = "its callers are `map_err`")]
pub(super) fn unreadable(error: io::Error) -> String {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return "the input is cut off".to_owned();
    }
    format!("cannot read stdin: {error}")
}

fn read_magic(source: &mut Source) -> Result<Vec<u8>, String> {
    let mut start = Vec::new();
    let mut source = source.take(MAGIC_BYTES);
    // A short line of a slow pipe must not wait for the next one, unless it may be UTF-16.
    source.read_until(b'\n', &mut start).map_err(unreadable)?;
    if start.contains(&0) || start == b"\n" {
        source.read_to_end(&mut start).map_err(unreadable)?;
    }
    Ok(start)
}

/// A second reader of stdin, with its own position.
#[derive(Clone)]
pub(super) struct Preview {
    pub(super) file: Arc<File>,
    pub(super) position: u64,
}

impl Preview {
    /// Begins at stdin's current position. `None` unless stdin is a regular file.
    pub(super) fn of_stdin() -> Option<Self> {
        let mut file = File::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
        let position = file.stream_position().ok()?;
        let is_regular = file.metadata().ok()?.is_file();
        let file = Arc::new(file);
        is_regular.then_some(Self { file, position })
    }

    /// Reads the file from its start, as the load will.
    pub(super) fn open(&self, encoding: Option<Encoding>) -> Result<Source, String> {
        open(Box::new(self.clone()), encoding)
    }
}

impl Read for Preview {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(buffer, self.position)?;
        self.position += length as u64;
        Ok(length)
    }
}

#[derive(Clone, Copy)]
enum Charset {
    Windows1252,
    Utf16(fn([u8; 2]) -> u16),
}

struct Transcoder {
    source: Source,
    charset: Charset,
    output: Cursor<Vec<u8>>,
}

impl Transcoder {
    fn character(&mut self) -> io::Result<char> {
        let Charset::Utf16(unit_of) = self.charset else {
            let mut byte = [0];
            self.source.read_exact(&mut byte)?;
            let index = byte[0].checked_sub(0x80);
            let special = index.and_then(|index| WINDOWS_1252.chars().nth(index.into()));
            return Ok(special.unwrap_or(char::from(byte[0])));
        };
        let mut unit = || {
            let mut pair = [0; 2];
            self.source.read_exact(&mut pair).map(|()| unit_of(pair))
        };
        let first = unit()?;
        if let Some(character) = char::from_u32(first.into()) {
            return Ok(character);
        }
        let pair = char::decode_utf16([first, unit()?]).next();
        pair.and_then(Result::ok)
            .ok_or_else(|| io::Error::other("it is not valid UTF-16"))
    }
}

impl Read for Transcoder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.output.fill_buf()?.is_empty() {
            self.source.fill_buf()?;
            let mut text = String::new();
            while !self.source.buffer().is_empty() && text.len() < BUFFER_BYTES {
                text.push(self.character()?);
            }
            self.output = Cursor::new(text.into_bytes());
        }
        self.output.read(buffer)
    }
}
