//! Rebuilds indexes that are wrong or missing. An index is only a cache of its log.

use super::Log;
use super::segments::Known;
use crate::fs::{Fs, is_out_of_descriptors};
use crate::storage::segment::sealed::SealedFiles;

/// [`Log::restore_indexes`] begins no further segment after so many bytes, or after 16 segments.
const RESTORE_BYTES_MAX: u64 = 16 << 20;

impl<F: Fs> Log<F> {
    /// Rebuilds both indexes of a segment, at most once after startup. Returns whether it did.
    pub(in crate::storage) fn rebuild_indexes(&mut self, base: i64) -> bool {
        let active = &self.segments.active;
        let is_active = base == active.base;
        // Unwritten index entries would be lost, and files that are being renamed have no name. A
        // later lookup tries again.
        let must_wait = is_active && active.has_unwritten()
            || self.renames.files_of(base).is_some()
            || !self.health.may_change_files();
        if must_wait || !self.segments.rebuilt.insert(base) {
            return false;
        }
        let old_counts = (
            self.segments.active.index.len(),
            self.segments.active.time.len(),
        );
        if is_active {
            // Reading a mapping beyond the end of its truncated file would kill the process.
            self.segments.active.unmap_indexes();
        } else if let Some(known) = self.segments.known_mut(base) {
            *known = Known::default();
            self.context.handles.forget(self.id, base);
        }
        let name = self.sealed_name(base);
        let attempt = || SealedFiles::rebuild(&self.context.fs, &name);
        let rebuilt = self.context.files.with_descriptors(attempt);
        let result = if is_active {
            let counts = rebuilt.map(|files| (files.index.len(), files.time.len()));
            // After a failure the old entries stay, and lookups skip the wrong ones as before.
            let kept = *counts.as_ref().unwrap_or(&old_counts);
            counts.and(self.segments.active.map_indexes(kept, &self.config))
        } else {
            rebuilt.map(|files| self.segments.trust_time_index(base, &files))
        };
        if let Err(error) = &result {
            log::error!("{}: index of segment {base}: {error}", self.label());
            if is_out_of_descriptors(error) {
                // The next lookup that finds the index wrong tries again.
                self.segments.rebuilt.remove(&base);
            }
        }
        result.is_ok()
    }

    /// Rebuilds some missing indexes, so that `verify` does not depend on a reader to do it. It
    /// blocks, so the rest waits for the next call.
    pub(in crate::storage) fn restore_indexes(&mut self) {
        let mut cost = 0;
        while let Some(&base) = self.health.unindexed.first()
            && cost < RESTORE_BYTES_MAX
        {
            if let Some(segment) = self.segments.sealed().get(&base) {
                cost += segment.bytes.max(RESTORE_BYTES_MAX / 16);
                self.segments.rebuilt.remove(&base);
                let checked = SealedFiles::open_checked(&self.context.fs, &self.sealed_name(base));
                if !matches!(checked, Ok(Some(_))) && !self.rebuild_indexes(base) {
                    return;
                }
            }
            self.health.unindexed.remove(&base);
        }
    }
}
