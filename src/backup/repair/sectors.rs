//! Reads a segment that may be missing, or lie on bad sectors.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use crate::fs::{ReadAt, may_be_transient};

/// The kernel reads whole pages, so that one bad sector makes this much unreadable.
const PAGE_BYTES: u64 = 4096;

/// Returns zeros for unreadable pages, and remembers them.
#[derive(Debug)]
pub(super) struct Sectors<'a> {
    file: Option<&'a dyn ReadAt>,
    pub(super) length: u64,
    bad_pages: RefCell<BTreeSet<u64>>,
}

impl<'a> Sectors<'a> {
    pub(super) fn new(file: Option<&'a dyn ReadAt>, length: u64) -> Self {
        Self {
            file,
            length,
            bad_pages: RefCell::default(),
        }
    }

    /// Whether no read of these bytes has failed so far.
    pub(super) fn is_readable(&self, bytes: Range<u64>) -> bool {
        let pages = bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES);
        self.bad_pages.borrow().range(pages).next().is_none()
    }

    /// Returns false after an I/O error. A disk takes seconds to fail, so no bad page is retried.
    fn try_read(&self, buffer: &mut [u8], position: u64) -> io::Result<bool> {
        let is_readable = self.is_readable(position..position + buffer.len() as u64);
        let Some(file) = self.file.filter(|_| is_readable) else {
            return Ok(false);
        };
        match file.read_at(buffer, position) {
            Ok(filled) => Ok(filled == buffer.len()),
            Err(error) if may_be_transient(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// The start of a buffer, with at most `bytes`.
pub(super) fn prefix(buffer: &mut [u8], bytes: u64) -> &mut [u8] {
    let length = buffer
        .len()
        .min(usize::try_from(bytes).unwrap_or(usize::MAX));
    buffer.split_at_mut(length).0
}

impl ReadAt for Sectors<'_> {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let buffer = prefix(buffer, self.length.saturating_sub(position));
        if self.try_read(buffer, position)? {
            return Ok(buffer.len());
        }
        let mut filled = 0;
        while filled < buffer.len() {
            let start = position + filled as u64;
            let page = prefix(
                buffer.split_at_mut(filled).1,
                PAGE_BYTES - start % PAGE_BYTES,
            );
            if !self.try_read(page, start)? {
                page.fill(0);
                self.bad_pages.borrow_mut().insert(start / PAGE_BYTES);
            }
            filled += page.len();
        }
        Ok(filled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file of ones, in which the byte at this position cannot be read.
    #[derive(Debug)]
    struct BadAt(u64);

    impl ReadAt for BadAt {
        fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
            if (position..position + buffer.len() as u64).contains(&self.0) {
                return Err(io::Error::from_raw_os_error(5));
            }
            buffer.fill(1);
            Ok(buffer.len())
        }
    }

    #[test]
    fn a_bad_sector_costs_only_its_page() {
        let sectors = Sectors::new(Some(&BadAt(5000)), 9000);
        let mut buffer = vec![9; 5001];
        assert_eq!(sectors.read_at(&mut buffer, 4000).ok(), Some(5000));
        assert_eq!(buffer, [&[1; 96][..], &[0; 4096], &[1; 808], &[9]].concat());
        let readable = [0..4096, 0..4097, 8191..9000, 8192..9000].map(|r| sectors.is_readable(r));
        assert_eq!(readable, [true, false, false, true]);
    }
}
