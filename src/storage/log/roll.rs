//! Rolls: seals the active segment, and opens the next. `Active::must_roll_for` decides when.
//!
//! | Synced | Under `--fsync always` | Otherwise |
//! |---|---|---|
//! | the sealed `.log` file | before the roll | later, in the background (`unsynced.rs`) |
//! | the name of the new segment | when it is created | later, before any records |
//! | the sealed indexes | after the roll, or together with that name | later, with their `.log` file |

#![forbid(unsafe_code)]

use std::io;

use crate::fs::Fs;

use super::Log;
use super::index_syncs::{FailedIndexes, IndexSyncs, sync_indexes};
use crate::storage::names::{SEGMENT_SUFFIXES, segment_file};
use crate::storage::segment::active::Active;
use crate::storage::{Error, FsyncPolicy};

/// So many sealed segments may wait for their sync; a further roll syncs the oldest itself.
const UNSYNCED_SEGMENTS_MAX: usize = 4;

/// The same for automatic segments, of which this many hold about as much as four full ones.
const UNSYNCED_AUTOMATIC_SEGMENTS_MAX: usize = 32;

/// A new segment, and the results of sealing the one before it.
struct Successor<F: Fs> {
    segment: Active<F>,
    time_index_checksum: u32,
    /// `None` if the sealed segment's indexes have not been synced yet.
    failed_indexes: Option<FailedIndexes>,
}

impl<F: Fs> Log<F> {
    /// Seals the active segment, and opens a new one for the next offset. The write buffer is empty.
    ///
    /// # Errors
    /// The active segment is still the same, unless a sync after the roll found the disk full.
    pub(in crate::storage) fn roll(&mut self, now_ms: i64) -> Result<(), Error> {
        if self.roll_provisionally(now_ms)? {
            self.after_rolls();
            if self.health.waits_for_room() {
                return Err(self.refusal());
            }
        }
        Ok(())
    }

    /// A roll that can be undone until [`Log::after_rolls`]. Returns whether there was one.
    pub(super) fn roll_provisionally(&mut self, now_ms: i64) -> Result<bool, Error> {
        let (base, next_base) = (self.segments.active.base, self.marks.next());
        if base == next_base {
            // An empty segment already has the name of the next offset.
            return Ok(false);
        }
        self.sync_before_roll()?;
        self.create_txn_index()?;
        let successor = self.seal_and_create(now_ms)?;
        let sealed = self
            .segments
            .roll(successor.segment, successor.time_index_checksum);
        log::info!(
            "{} rolled: segment={base} bytes={} next={next_base}",
            self.label(),
            sealed.written.bytes
        );
        self.update_size_limit();
        self.marks.note_written(next_base, 0);
        if self.context.fsync == FsyncPolicy::Always {
            let failed = successor
                .failed_indexes
                .unwrap_or_else(|| sync_indexes(&sealed));
            self.drop_failed_indexes(base, failed);
            self.marks.note_durable();
        } else {
            self.unsynced.push(sealed, next_base);
        }
        Ok(true)
    }

    /// The part of a roll that changes files. After an error, the active segment is as it was, or
    /// else the log is read-only.
    fn seal_and_create(&mut self, now_ms: i64) -> Result<Successor<F>, Error> {
        let active = &mut self.segments.active;
        let (extent, path) = (active.written, segment_file(&self.dir, active.base, "log"));
        // Nothing has changed yet if one of the files cannot be opened.
        let _files = active.hold_open().map_err(Error::io("open", &path))?;
        let sealed = active.seal().map_err(Error::io("seal", &path));
        // Segments of automatic size (`sizing.rs`) roll often. Their indexes are synced while the new
        // segment is created, so that the roll waits for the disk only once.
        let syncs_indexes =
            self.context.fsync == FsyncPolicy::Always && self.config.has_automatic_segments;
        let created = sealed.and_then(|time_index_checksum| {
            let spawn = || IndexSyncs::spawn(&self.context.fs, &self.segments.active);
            let index_syncs = syncs_indexes.then(spawn).flatten();
            Ok(Successor {
                segment: self.create_segment(now_ms)?,
                time_index_checksum,
                failed_indexes: index_syncs.map(IndexSyncs::wait),
            })
        });
        if created.is_err()
            && let Err(error) = self.segments.active.cut_back(extent, &self.config)
        {
            self.turn_read_only("reopen the active segment after a failed roll", &error);
        }
        created
    }

    fn sync_before_roll(&mut self) -> Result<(), Error> {
        if self.context.fsync == FsyncPolicy::Always && !self.marks.is_durable() {
            self.sync_active()?;
        }
        // The journal is replayed into the last segment only.
        self.sync_journaled()?;
        // A power cut must not leave a gap where a transaction's records or marker were, or the record that reserves a schema's id.
        if self.context.fsync != FsyncPolicy::Never && self.has_unsynced_transaction()
            || self.topic == crate::api::SCHEMAS_TOPIC
        {
            self.sync_written()?;
        }
        Ok(())
    }

    /// Stores what changes with a roll: the producer snapshot, `append-times` and the recovery point.
    /// A failure does no harm, because these files may lag. Unless `--fsync` is `always`,
    /// [`Log::background`] syncs the sealed segment and stores them later, if few segments wait.
    pub(in crate::storage) fn after_rolls(&mut self) {
        self.producer_state().snapshot_after_roll();
        self.producer_state().store_if_due();
        let unsynced_max = if self.config.has_automatic_segments {
            UNSYNCED_AUTOMATIC_SEGMENTS_MAX
        } else {
            UNSYNCED_SEGMENTS_MAX
        };
        if self.context.fsync == FsyncPolicy::Always {
            self.write_append_times_if_due();
            self.raise_recovery_point();
            let checkpoints = &self.context.checkpoints;
            // During startup, what other logs have changed may not be durable yet. Segments of
            // automatic size roll often, so they leave this to the broker's next checkpoint.
            if !self.context.syncs_at_once()
                && !self.config.has_automatic_segments
                && let Err(error) =
                    checkpoints.write_recovery_point_if_due(self.segments.last_sealed_bytes())
            {
                log::warn!("{error}");
            }
        } else if self.unsynced.segments.len() > unsynced_max
            && let Err(error) = self.sync_oldest()
        {
            log::error!("{}: {error}", self.label());
        }
    }

    fn create_segment(&mut self, now_ms: i64) -> Result<Active<F>, Error> {
        let base = self.marks.next();
        let fs = &self.context.fs;
        let path = segment_file(&self.dir, base, "log");
        let result = Active::create(&self.context.files, &self.dir, base, &self.config, now_ms)
            .map_err(Error::io("create", &path))
            .and_then(|active| {
                // Under the other policies this sync would make the loop wait until the disk has the whole sealed segment.
                if self.context.fsync == FsyncPolicy::Always {
                    fs.sync_dir(&self.dir)
                        .map_err(Error::io("fsync", &self.dir))?;
                }
                Ok(active)
            });
        // Until the removal is durable, a power cut brings the empty segment back, and the log would end there.
        let sync = |was_there: bool| was_there.then(|| fs.sync_dir(&self.dir)).transpose();
        if result.is_err()
            && let Err(error) = self.remove_segment(base).and_then(sync)
        {
            self.turn_read_only("remove a segment that could not be opened", &error);
        }
        result
    }

    /// Removes the files of a segment that could not be opened or whose append failed. Returns whether there were any. After an error no
    /// record may be appended: the next start would take the segment for a real one.
    pub(in crate::storage) fn remove_segment(&self, base: i64) -> io::Result<bool> {
        let mut was_there = false;
        for suffix in SEGMENT_SUFFIXES {
            let path = segment_file(&self.dir, base, suffix);
            match self.context.fs.remove_file(&path) {
                Ok(()) => was_there = true,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(was_there)
    }
}
