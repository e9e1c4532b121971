//! Showing one segment of a log to a lookup, and rebuilding indexes that mislead lookups.

#![forbid(unsafe_code)]

use std::io;
use std::rc::Rc;

use crate::api::FileRange;
use crate::fs::{Fs, ReadAt, is_out_of_descriptors};

use super::Log;
use super::segments::Known;
use crate::storage::names::segment_file;
use crate::storage::segment::SealedName;
use crate::storage::segment::lookup::View;
use crate::storage::segment::sealed::SealedFiles;
use crate::storage::segment::walk::{Bounds, Walk};
use crate::storage::segment::window::{MemoryRange, Window};
use crate::storage::{Damage, Error};

/// [`Log::restore_indexes`] begins no further segment after so many bytes, or after 16 segments.
const RESTORE_BYTES_MAX: u64 = 16 << 20;

/// Bytes that a lookup reads at once: an index interval and more.
pub(in crate::storage) const LOOKUP_CHUNK_BYTES: usize = 8 * 1024;

/// A larger read buffer is freed. This fits batches of the default maximum size, so that a replay
/// does not allocate for each.
const READ_BUFFER_BYTES_MAX: usize = 2 << 20;

/// Shorter scans never trigger an index rebuild: the interval may have been larger when the segment was written.
const MISLED_BYTES_MIN: u32 = 1024 * 1024;

impl<F: Fs> Log<F> {
    /// Keeps the most recent of the following writes in memory, for readers at the end of the log.
    pub(crate) fn enable_tail_cache(&self) {
        self.context.tails.enable(self.id);
    }

    fn cached_tail(&self, base: i64) -> Option<Rc<MemoryRange>> {
        // Compaction can rewrite any other segment.
        (base == self.segments.active.base).then(|| self.context.tails.get(self.id, base))?
    }

    /// A range of a segment for a reader: from the tail cache if it is there and at most `copy_bytes_max` long, otherwise from the file.
    pub(in crate::storage) fn range_for_reader(
        &mut self,
        (base, file): (i64, Rc<F::File>),
        range: std::ops::Range<u64>,
        copy_bytes_max: u64,
    ) -> FileRange {
        let (position, len) = (range.start, range.end - range.start);
        let file: Rc<dyn ReadAt> = match self.cached_tail(base) {
            Some(tail) if len <= copy_bytes_max && tail.as_slice(position, len).is_some() => tail,
            _ => {
                self.segments.in_use.remember(base, &file);
                file
            }
        };
        FileRange {
            file,
            position,
            len,
        }
    }

    /// Shows a segment to `look`, with a window over its log.
    pub(in crate::storage) fn with_view<T>(
        &mut self,
        base: i64,
        look: impl FnOnce(&View<'_, F>, &mut Window<'_>) -> io::Result<T>,
    ) -> Result<T, Error> {
        self.with_log_view(base, |_, view, window| look(view, window))
    }

    /// As [`Log::with_view`], for a lookup that also needs the state of the log.
    pub(in crate::storage) fn with_log_view<T>(
        &mut self,
        base: i64,
        look: impl FnOnce(&Self, &View<'_, F>, &mut Window<'_>) -> io::Result<T>,
    ) -> Result<T, Error> {
        let failed = |error| Error::io("read", &segment_file(&self.dir, base, "log"))(error);
        let (opened, files);
        let (log, index, time, layout, mut limit) = if base == self.segments.active.base {
            let active = &self.segments.active;
            opened = active.log.get().map_err(failed)?;
            let bytes = active.written.bytes;
            (&opened, &active.index, &active.time, active.layout, bytes)
        } else {
            files = self.open_sealed(base).map_err(failed)?;
            let bytes = self
                .segments
                .sealed()
                .get(&base)
                .map_or(0, |sealed| sealed.bytes);
            (&files.log, &files.index, &files.time, files.layout, bytes)
        };
        let mut upper = self
            .segments
            .next_base(base)
            .unwrap_or(self.marks.written().offset);
        let published = self.marks.published();
        if base == published.base {
            (upper, limit) = (published.offset, published.position);
        }
        let view = View {
            bounds: Bounds {
                base,
                upper,
                layout,
            },
            limit,
            log,
            index,
            time,
            misled_bytes: self
                .config
                .index_interval_bytes
                .max(MISLED_BYTES_MIN)
                .into(),
            unpacked: self.context.read_batch(self.id),
        };
        let (cached, buffer) = (self.cached_tail(base), self.context.read_buffer.take());
        let mut window = Window::new(&**log, limit, LOOKUP_CHUNK_BYTES, buffer);
        window.cached = cached.as_deref();
        let result = look(self, &view, &mut window);
        let buffer = window.into_buffer();
        // A large entry does not keep its memory.
        if buffer.capacity() <= READ_BUFFER_BYTES_MAX {
            self.context.read_buffer.replace(buffer);
        }
        result.map_err(failed)
    }

    /// The largest timestamp of a sealed segment, from its time index, then remembered. `None` where it has no record.
    pub(in crate::storage) fn largest_timestamp(
        &mut self,
        base: i64,
    ) -> Result<Option<i64>, Error> {
        let known = self
            .segments
            .sealed()
            .get(&base)
            .map(|segment| segment.known);
        if let Some(largest) = known.and_then(|known| known.largest_timestamp) {
            return Ok(Some(largest));
        }
        let largest = self.with_view(base, |view, window| {
            if let Some(row) = view.time.last() {
                return Ok(Some(row.timestamp));
            }
            // A full or read-only disk has prevented the rebuild of the index.
            let (mut walk, mut largest) = (Walk::new(view.bounds, 0, base), None);
            while let Some((_, head)) = walk.next_entry(window, view.index)? {
                largest = largest.max(Some(head.max_timestamp));
            }
            Ok(largest)
        })?;
        if let Some(known) = self.segments.known_mut(base) {
            known.largest_timestamp = largest;
        }
        Ok(largest)
    }

    pub(in crate::storage) fn sealed_name(&self, base: i64) -> SealedName<'_> {
        SealedName {
            dir: &self.dir,
            base,
            upper: self.segments.next_base(base).unwrap_or(self.marks.next()),
            size: self
                .segments
                .sealed()
                .get(&base)
                .map_or(0, |segment| segment.bytes),
            interval: self.config.index_interval_bytes,
        }
    }

    pub(in crate::storage) fn open_sealed(&self, base: i64) -> io::Result<Rc<SealedFiles<F>>> {
        let name = self.sealed_name(base);
        if let Some(files) = self.renames.files_of(base) {
            return Ok(files);
        }
        let open = || {
            let checksum = self.segments.append_times().index_checksum(base);
            SealedFiles::open(&self.context.fs, &name, checksum)
                .inspect(|files| self.trust_time_index(&name, files))
        };
        let open = || self.context.files.with_descriptors(open);
        self.context.handles.get(self.id, base, open)
    }

    /// Remembers the checksum of a sealed segment's time index that was checked or rebuilt.
    pub(in crate::storage) fn trust_time_index(
        &self,
        name: &SealedName<'_>,
        files: &SealedFiles<F>,
    ) {
        // After a failed rebuild it has no rows, and the file is still wrong.
        if files.time.len() > 0 {
            let times = self.segments.append_times();
            times.set_index_checksum(name.base, (name.size, files.time.checksum()));
        }
    }

    /// Rebuilds the indexes of a segment that misled a lookup, once for each segment; the next lookup opens them anew. Returns whether it
    /// did.
    pub(in crate::storage) fn mend_index(&mut self, base: i64) -> bool {
        let is_active = base == self.segments.active.base;
        // A later lookup tries again: now unwritten rows would be lost, or the files are being renamed.
        let must_wait = is_active && self.segments.active.now != self.segments.active.written
            || self.renames.files_of(base).is_some()
            || !self.health.may_change_files();
        if must_wait || !self.segments.rebuilt.insert(base) {
            return false;
        }
        let result = if is_active {
            self.mend_active()
        } else {
            self.context.handles.forget(self.id, base);
            if let Some(known) = self.segments.known_mut(base) {
                *known = Known::default();
            }
            let name = self.sealed_name(base);
            let rebuilt = self.rebuild_indexes(&name);
            rebuilt.map(|files| self.trust_time_index(&name, &files))
        };
        if let Err(error) = &result {
            log::error!("{}: index of segment {base}: {error}", self.label());
            if is_out_of_descriptors(error) {
                // The next lookup that they mislead tries again.
                self.segments.rebuilt.remove(&base);
            }
        }
        result.is_ok()
    }

    /// Rebuilds some missing indexes, so that `verify` does not depend on a reader to do it. It blocks, so the rest waits for the next call.
    pub(in crate::storage) fn restore_indexes(&mut self) {
        let mut cost = 0;
        while let Some(&base) = self.health.unindexed.first()
            && cost < RESTORE_BYTES_MAX
        {
            if let Some(segment) = self.segments.sealed().get(&base) {
                cost += segment.bytes.max(RESTORE_BYTES_MAX / 16);
                self.segments.rebuilt.remove(&base);
                let checked = SealedFiles::open_checked(&self.context.fs, &self.sealed_name(base));
                if !matches!(checked, Ok(Some(_))) && !self.mend_index(base) {
                    return;
                }
            }
            self.health.unindexed.remove(&base);
        }
    }

    fn rebuild_indexes(&self, name: &SealedName<'_>) -> io::Result<SealedFiles<F>> {
        let rebuild = || SealedFiles::rebuild(&self.context.fs, name);
        self.context.files.with_descriptors(rebuild)
    }

    fn mend_active(&mut self) -> io::Result<()> {
        let old_rows = (
            self.segments.active.index.len(),
            self.segments.active.time.len(),
        );
        // A mapped file must not be cut: reading the lost part would kill the process.
        self.segments.active.unmap_indexes();
        let name = SealedName {
            size: self.segments.active.written.bytes,
            ..self.sealed_name(self.segments.active.base)
        };
        let rebuilt = self.rebuild_indexes(&name);
        let rows = rebuilt.map(|files| (files.index.len(), files.time.len()));
        // After a failure the old rows stay, and lookups pass over the wrong ones as before.
        let mapped =
            (self.segments.active).map_indexes(*rows.as_ref().unwrap_or(&old_rows), &self.config);
        rows.and(mapped)
    }

    /// Takes note of damage that a reader met, and gives the error for the reader.
    pub(in crate::storage) fn damage(
        &mut self,
        segment: i64,
        position: u64,
        offset: i64,
        next: i64,
    ) -> Error {
        if self.health.note_damage(segment, position, (offset, next)) {
            self.context.has_new_damage.set(true);
            log::error!(
                "{} is damaged: offset={offset} position={position} of {segment:020}.log, reading continues at offset {next}; `mini-broker repair DIR --from BACKUP` previews the repair",
                self.label()
            );
        }
        Error::Corrupt(Damage {
            offset,
            position,
            next,
            segment,
        })
    }
}
