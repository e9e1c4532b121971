//! How much of a long answer one turn makes.

#![forbid(unsafe_code)]

use crate::work;

/// A piece ends when it has so many bytes.
const BYTES: usize = 64 * 1024;

/// A piece ends after so many looks at partitions, segments or groups, whatever they gave.
const LOOKS: u32 = 2000;

/// What a look counts for that may open files.
pub(super) const FILE_LOOKS: u32 = 40;

/// What the piece that is being made may still take.
#[derive(Debug)]
pub(super) struct Budget {
    /// Where the piece begins in the output.
    start: usize,
    looks: u32,
    work: work::Budget,
}

impl Budget {
    /// A piece that begins at the end of `out`.
    pub(super) fn begin(out: &[u8]) -> Self {
        Self {
            start: out.len(),
            looks: LOOKS,
            work: work::Budget::new(work::PHASE),
        }
    }

    /// So many things were looked at. One that may open files counts for [`FILE_LOOKS`].
    pub(super) fn spend(&mut self, looks: u32) {
        self.looks = self.looks.saturating_sub(looks.max(1));
    }

    /// Whether the rest is for another turn.
    pub(super) fn is_spent(&self, out: &[u8]) -> bool {
        self.looks == 0 || self.work.is_spent() || out.len().saturating_sub(self.start) >= BYTES
    }
}
