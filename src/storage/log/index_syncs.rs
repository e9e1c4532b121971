//! Syncs the indexes of a segment. One whose sync fails is removed, and later rebuilt from the log.

use std::io;
use std::path::Path;

use super::Log;
use crate::fs::task::Task;
use crate::fs::{File, Fs, OpenMode, is_out_of_descriptors};
use crate::storage::Error;
use crate::storage::names::segment_file;
use crate::storage::segment::active::Active;

/// The suffixes of the indexes whose sync failed, and why.
pub(super) type FailedIndexes = Vec<(&'static str, io::Error)>;

/// The running syncs of a segment's two indexes, by suffix.
pub(super) struct IndexSyncs([(&'static str, FileSyncs); 2]);

type FileSyncs = Task<Vec<io::Result<()>>>;

impl IndexSyncs {
    pub(super) fn spawn<F: Fs>(fs: &F, segment: &Active<F>) -> Option<Self> {
        let syncs = [
            ("index", segment.index.background_sync()?),
            ("timeindex", segment.time.background_sync()?),
        ];
        Some(Self(
            syncs.map(|(suffix, sync)| (suffix, fs.spawn_syncs(vec![sync]))),
        ))
    }

    pub(super) fn wait(self) -> FailedIndexes {
        self.0
            .into_iter()
            .filter_map(|(suffix, task)| Some((suffix, task.wait().pop()?.err()?)))
            .collect()
    }
}

/// Syncs both indexes at once, through the descriptors that wrote them.
pub(super) fn sync_indexes<F: Fs>(segment: &Active<F>) -> FailedIndexes {
    [
        ("index", segment.index.sync()),
        ("timeindex", segment.time.sync()),
    ]
    .into_iter()
    .filter_map(|(suffix, result)| Some((suffix, result.err()?)))
    .collect()
}

/// Syncs the indexes that a sealed segment has; fails only without a free descriptor. A new descriptor may miss a failed write, but an
/// index is checked against its log.
pub(super) fn sync_index_files<F: Fs>(
    fs: &F,
    dir: &Path,
    base: i64,
) -> Result<FailedIndexes, Error> {
    let mut failed = Vec::new();
    for suffix in ["index", "timeindex"] {
        let path = segment_file(dir, base, suffix);
        let synced = fs
            .open(&path, OpenMode::Read)
            .and_then(|file| file.sync_data());
        match synced {
            Err(error) if is_out_of_descriptors(&error) => {
                return Err(Error::io("fdatasync", &path)(error));
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => failed.push((suffix, error)),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(failed)
}

impl<F: Fs> Log<F> {
    pub(super) fn drop_failed_indexes(&mut self, base: i64, failed: FailedIndexes) {
        let fs = &self.context.fs;
        for (suffix, error) in failed {
            self.health.unindexed.insert(base);
            let path = segment_file(&self.dir, base, suffix);
            log::error!(
                "fdatasync of {} failed: {error}; it will be rebuilt",
                path.display()
            );
            if let Err(error) = fs.remove_file(&path).and_then(|()| fs.sync_dir(&self.dir)) {
                log::error!("{} cannot be removed: {error}", path.display());
            }
        }
    }
}
