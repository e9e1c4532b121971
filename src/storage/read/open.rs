//! Opens a segment for a read.

#![forbid(unsafe_code)]

use std::io;
use std::rc::Rc;

use crate::fs::Fs;
use crate::storage::Error;
use crate::storage::log::Log;
use crate::storage::names::segment_file;
use crate::storage::segment::range::LOOKUP_CHUNK_BYTES;
use crate::storage::segment::reader::Decoder;
use crate::storage::segment::sealed::SealedFiles;
use crate::storage::segment::walk::Bounds;
use crate::storage::segment::window::{MemoryRange, Window};
use crate::storage::segment::{SealedName, Segment};

/// A larger read buffer is freed. This fits batches of the default maximum size, so that a replay
/// does not allocate for each.
const READ_BUFFER_BYTES_MAX: usize = 2 << 20;

impl<F: Fs> Log<F> {
    /// Opens a segment, and lends it to `read`. All logs share one read buffer, which the segment
    /// has for that time. An error of `read` gets the name of the file.
    pub(in crate::storage) fn with_segment<T>(
        &self,
        base: i64,
        read: impl FnOnce(&mut Segment<'_, F>) -> io::Result<T>,
    ) -> Result<T, Error> {
        let failed = |error| Error::io("read", &segment_file(&self.dir, base, "log"))(error);
        let active = &self.segments.active;
        let (active_file, sealed);
        let (file, index, time_index, layout) = if base == active.base {
            active_file = active.log.get().map_err(failed)?;
            (&active_file, &active.index, &active.time, active.layout)
        } else {
            sealed = self.open_sealed(base).map_err(failed)?;
            (&sealed.log, &sealed.index, &sealed.time, sealed.layout)
        };
        let (upper, size) = self.visible_end(base);
        let tail = self.cached_tail(base);
        let buffer = self.context.read_buffer.take();
        let mut window = Window::new(&**file, size, LOOKUP_CHUNK_BYTES, buffer);
        window.cached = tail.as_deref();
        let mut segment = Segment {
            bounds: Bounds {
                base,
                upper,
                layout,
            },
            file,
            window,
            index,
            time_index,
            index_interval_bytes: self.config.index_interval_bytes,
            decoder: Decoder(self.context.read_batch(self.id)),
        };
        let result = read(&mut segment);
        let buffer = segment.window.into_buffer();
        if buffer.capacity() <= READ_BUFFER_BYTES_MAX {
            self.context.read_buffer.replace(buffer);
        }
        result.map_err(failed)
    }

    /// The offset and the position at which a segment ends for readers. That is the high watermark,
    /// if it lies in this segment. The callers must keep readers out of later segments.
    #[inline]
    pub(super) fn visible_end(&self, base: i64) -> (i64, u64) {
        let published = self.marks.published();
        if base == published.base {
            return (published.offset, published.position);
        }
        let next_base = self.segments.next_base(base);
        let end = next_base.unwrap_or(self.marks.written().offset);
        (end, self.segments.file_bytes(base))
    }

    /// The files of a sealed segment, from the broker's cache of open segments if possible.
    pub(in crate::storage) fn open_sealed(&self, base: i64) -> io::Result<Rc<SealedFiles<F>>> {
        // While retention or compaction renames the files, they cannot be opened by name.
        if let Some(files) = self.renames.files_of(base) {
            return Ok(files);
        }
        let open = || {
            let checksum = self.segments.append_times().index_checksum(base);
            SealedFiles::open(&self.context.fs, &self.sealed_name(base), checksum)
                .inspect(|files| self.segments.trust_time_index(base, files))
        };
        let open = || self.context.files.with_descriptors(open);
        self.context.handles.get(self.id, base, open)
    }

    pub(in crate::storage) fn sealed_name(&self, base: i64) -> SealedName<'_> {
        SealedName {
            dir: &self.dir,
            base,
            upper: self.segments.next_base(base).unwrap_or(self.marks.next()),
            size: self.segments.file_bytes(base),
            interval: self.config.index_interval_bytes,
        }
    }

    /// Keeps the most recent of the following writes in memory, for readers at the end of the log.
    pub(crate) fn enable_tail_cache(&self) {
        self.context.tails.enable(self.id);
    }

    pub(super) fn cached_tail(&self, base: i64) -> Option<Rc<MemoryRange>> {
        // Compaction can rewrite any segment but the active one.
        (base == self.segments.active.base).then(|| self.context.tails.get(self.id, base))?
    }
}
