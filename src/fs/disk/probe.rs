//! Finds out whether a file range is in the page cache, without waiting for the disk.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;

use crate::sys;

/// The distance between probed bytes. Pages enter and leave the cache in runs, and probing each would cost as much as the read.
const PROBE_BYTES: usize = 128 << 10;

/// The method that works for a file.
#[derive(Debug, Default, Clone, Copy)]
pub(super) enum Probe {
    /// A read that fails instead of waiting.
    #[default]
    Read,
    /// `mincore` on a temporary mapping. Overlayfs refuses the cheaper method.
    Mapping,
    /// None, so everything counts as cached.
    Unavailable,
}

impl Probe {
    /// Bytes after the end of the file count as cached.
    pub(super) fn is_cached(&mut self, file: &File, range: Range<u64>) -> io::Result<bool> {
        match self {
            Self::Read => self.read(file, range),
            Self::Mapping => {
                let range = range.start..range.end.min(file.metadata()?.len());
                Ok(range.is_empty() || sys::are_pages_cached(file, range).unwrap_or(true))
            }
            Self::Unavailable => Ok(true),
        }
    }

    fn read(&mut self, file: &File, range: Range<u64>) -> io::Result<bool> {
        let last = range.clone().next_back().filter(|last| *last > range.start);
        for position in range.clone().step_by(PROBE_BYTES).chain(last) {
            match sys::probe_byte(file.as_fd(), position)? {
                Some(true) => {}
                Some(false) => return Ok(false),
                None => {
                    *self = Self::fallback(file);
                    return self.is_cached(file, range);
                }
            }
        }
        Ok(true)
    }

    /// Reads on ZFS and some FUSE mounts bypass the page cache, so their pages would never appear. One read shows whether they do.
    fn fallback(file: &File) -> Self {
        let is_visible = || sys::are_pages_cached(file, 0..1).unwrap_or(false);
        if is_visible() || file.read_at(&mut [0], 0).is_ok() && is_visible() {
            Self::Mapping
        } else {
            Self::Unavailable
        }
    }
}

#[cfg(all(test, target_os = "linux", not(feature = "portable")))]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_tells_written_pages_from_untouched_ones() {
        const END: u64 = 64 << 20;
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"first", 0).unwrap();
        file.write_all_at(b"last", END - 4).unwrap();
        let mut probe = Probe::fallback(&file);
        assert!(probe.is_cached(&file, 1..5).unwrap());
        assert!(!probe.is_cached(&file, 1..END).unwrap());
        assert!(probe.is_cached(&file, END - 3..2 * END).unwrap());
        assert!(probe.is_cached(&file, END + 1..2 * END).unwrap());
    }
}
