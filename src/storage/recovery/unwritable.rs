//! Opening a log whose file system can only be read: what is whole is served, and what a start would mend stays as it is.

#![forbid(unsafe_code)]

use std::io;
use std::rc::Rc;

use crate::fs::{Fs, OpenMode};
use crate::storage::data_dir::PROPERTIES;
use crate::storage::segment::active::{Active, Extent};
use crate::storage::segment::open_files::{Content, SegmentFile};
use crate::storage::segment::sparse_index::SparseIndex;

use super::{Last, Opening};

impl<F: Fs> Opening<'_, F> {
    /// How the `.log` of a segment is opened.
    pub(super) fn log_mode(&self) -> OpenMode {
        if self.health.is_unwritable {
            OpenMode::Read
        } else {
            OpenMode::Write
        }
    }

    /// The end of the log. Where nothing can be appended, readers see no more than what is there.
    pub(super) fn next_offset(&self, last: &Last<F>, floor: i64) -> i64 {
        if self.health.is_unwritable {
            last.end
        } else {
            last.end.max(floor).max(last.cut_end)
        }
    }

    /// The first segment of a log that has none, where none can be made. No byte of an empty segment is ever read, so its file is any that is there.
    pub(super) fn stand_in(&self, floor: i64) -> io::Result<Last<F>> {
        let files = &self.context.files;
        let path = Rc::from(self.dir.with_file_name(PROPERTIES));
        let file = SegmentFile::open(files, &path, OpenMode::Read, Content::Log)?;
        let active = Active {
            base: floor,
            log: file,
            index: SparseIndex::empty(&path),
            time: SparseIndex::empty(&path),
            layout: self.config.record_version,
            now: Extent::default(),
            written: Extent::default(),
            last_append_ms: self.now_ms,
            must_roll: false,
            writeback_from: 0,
            writeback_ms: self.now_ms,
        };
        Ok(Last {
            active,
            end: floor,
            cut: None,
            cut_end: 0,
        })
    }
}
