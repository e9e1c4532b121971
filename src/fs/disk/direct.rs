//! Reads that bypass the page cache: they see what the disk holds, and evict nothing.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use crate::fs::ReadAt;
use crate::sys;

/// Direct reads need positions, lengths and memory that are aligned to the disk's blocks.
const BLOCK_BYTES: usize = 4096;

#[derive(Debug)]
pub(super) struct DirectFile {
    file: File,
    buffer: RefCell<Vec<u8>>,
}

impl DirectFile {
    /// `None` if the file cannot be read this way. Some file systems refuse only the first read.
    pub(super) fn open(path: &Path) -> Option<Self> {
        let flag = sys::direct_flag()?;
        let direct = Self {
            file: File::options()
                .read(true)
                .custom_flags(flag)
                .open(path)
                .ok()?,
            buffer: RefCell::default(),
        };
        direct.read_at(&mut [0], 0).is_ok().then_some(direct)
    }
}

impl ReadAt for DirectFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let skipped = usize::try_from(position % BLOCK_BYTES as u64).unwrap_or(0);
        let start = position - skipped as u64;
        let len = (skipped + buf.len()).next_multiple_of(BLOCK_BYTES);
        let mut buffer = self.buffer.borrow_mut();
        if buffer.len() < len + BLOCK_BYTES {
            buffer.resize(len + BLOCK_BYTES, 0);
        }
        let padding = buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        let blocks = buffer.get_mut(padding..padding + len).unwrap_or_default();
        let mut filled: usize = 0;
        // Only the end of the file cuts a block short.
        while filled < len && filled.is_multiple_of(BLOCK_BYTES) {
            let rest = blocks.get_mut(filled..).unwrap_or_default();
            match self.file.read_at(rest, start + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        blocks.get(skipped..filled).unwrap_or_default().read(buf)
    }
}

#[cfg(test)]
#[expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test may panic"
)]
mod tests {
    use crate::fs::Fs;
    use crate::fs::disk::DiskFs;

    #[test]
    fn direct_reads_need_no_alignment_from_the_caller() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let bytes: Vec<u8> = (0..=250).cycle().take(10_000).collect();
        std::fs::write(&file, &bytes).unwrap();
        let direct = DiskFs.open_direct(file.path()).unwrap();
        for (position, len) in [(0, 4096), (4095, 2), (7, 20_000), (9999, 5), (10_000, 1)] {
            let mut read = vec![0; len];
            let count = direct.read_at(&mut read, position as u64).unwrap();
            assert_eq!(
                read[..count],
                bytes[position..bytes.len().min(position + len)]
            );
        }
    }
}
