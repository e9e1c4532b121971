//! The first line of a checksummed text file. It comes first, so that a truncated file does not pass for one without a checksum.

use std::io;

const PREFIX: &str = "crc32c ";

/// The CRC-32C of `text`, in 8 hexadecimal digits.
pub(super) fn checksum(text: &str) -> String {
    format!("{:08x}", crc32c::crc32c(text.as_bytes()))
}

/// `text` after a line with its checksum.
pub(crate) fn with_checksum(text: &str) -> String {
    format!("{PREFIX}{}\n{text}", checksum(text))
}

/// Whether the first line has the form of a checksum line. That of a topic named `crc32c` has one more word.
pub(super) fn has_checksum(text: &str) -> bool {
    let digits = text
        .lines()
        .next()
        .and_then(|line| line.strip_prefix(PREFIX));
    digits.is_some_and(|digits| !digits.contains(' '))
}

/// The text after a correct checksum line.
///
/// # Errors
/// The line is missing or wrong.
pub(crate) fn verified(text: &str) -> io::Result<&str> {
    text.strip_prefix(PREFIX)
        .and_then(|rest| rest.split_once('\n'))
        .filter(|(expected, rest)| *expected == checksum(rest))
        .map(|(_, rest)| rest)
        .ok_or_else(|| io::Error::other("its checksum is wrong"))
}
