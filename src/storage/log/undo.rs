//! Undoes an append of several single records that has failed after a roll.
//!
//! The line protocol stores such records all or none, and they may span segments. A Kafka batch
//! never spans a roll, so it needs none of this.

use std::io;

use super::Log;
use super::marks::Mark;
use crate::format::Layout;
use crate::fs::{Fs, OpenMode};
use crate::storage::segment::active::{Active, Extent};

/// The state of the log before such an append.
#[derive(Debug)]
pub(in crate::storage) struct Savepoint {
    pub(super) base: i64,
    extent: Extent,
    layout: Layout,
    must_roll: bool,
    next_offset: i64,
}

impl<F: Fs> Log<F> {
    /// The state of the log now. The write buffer is empty.
    pub(in crate::storage) fn savepoint(&self) -> Savepoint {
        Savepoint {
            base: self.segments.active.base,
            extent: self.segments.active.written,
            layout: self.segments.active.layout,
            must_roll: self.segments.active.must_roll,
            next_offset: self.marks.next(),
        }
    }

    /// Removes the segments that were created since the savepoint, newest first, and makes its segment
    /// the active one again, truncated.
    pub(in crate::storage) fn go_back(&mut self, savepoint: &Savepoint, now_ms: i64) {
        self.segments.active.open_batch = None;
        self.segments.active.buffer.clear();
        if let Err(error) = self.reopen_savepoint(savepoint, now_ms) {
            self.turn_read_only("rolling back a failed batch", &error);
        }
        self.marks.cut_back(Mark {
            offset: savepoint.next_offset,
            base: savepoint.base,
            position: savepoint.extent.bytes,
        });
    }

    fn reopen_savepoint(&mut self, savepoint: &Savepoint, now_ms: i64) -> io::Result<()> {
        let end = self.marks.written().offset;
        if !self.health.takes_appends() && end > self.segments.active.base {
            // A failed roll may have left its segment.
            self.remove_segment(end)?;
            self.context.fs.sync_dir(&self.dir)?;
        }
        if self.segments.active.base == savepoint.base {
            return self
                .segments
                .active
                .cut_back(savepoint.extent, &self.config);
        }
        let handle = self.unsynced.take_from(savepoint.base);
        let files = &self.context.files;
        let log = match handle {
            Some(log) => log,
            None => Active::open_log(files, &self.dir, savepoint.base, OpenMode::Write)?,
        };
        let times = self.segments.append_times();
        let last_append_ms = times.get(savepoint.base).unwrap_or(now_ms);
        // Whatever fails from here on, readers go on with what is left of the segment.
        self.context.handles.forget(self.id, savepoint.base);
        let bytes = savepoint.extent.bytes;
        self.segments.insert(savepoint.base, bytes, last_append_ms);
        // Later segments go first, so that an error or a crash leaves no gap.
        let opened = self.segments.sealed_bases(savepoint.base + 1..);
        for base in opened.into_iter().chain([self.segments.active.base]).rev() {
            self.forget_segment(base);
            self.remove_segment(base)?;
        }
        self.context.fs.sync_dir(&self.dir)?;
        log.set_len(bytes)?;
        log.sync_data()?;
        self.segments.active = Active::open(
            &self.context.files,
            &self.dir,
            savepoint.base,
            log,
            &self.config,
            savepoint.extent,
            savepoint.layout,
            last_append_ms,
        )?;
        self.segments.active.must_roll = savepoint.must_roll;
        self.segments.unseal(savepoint.base);
        self.update_size_limit();
        Ok(())
    }
}
