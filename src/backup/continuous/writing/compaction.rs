//! Keeps the output of compaction out of the points until the background has uploaded it.
//!
//! Meanwhile the partition is deferred: points keep its old files, and add only the segments from
//! the last stored one on. That is the partition as if compaction had not run yet.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use indicatif::ProgressBar;

use super::packing::Packer;
use super::scan::{Changed, Scanner};
use super::uploader::{Priority, Uploader};
use crate::backup::continuous::format::entry::Entry;
use crate::backup::continuous::format::extent::LARGE_BYTES;
use crate::backup::continuous::format::manifest::{Manifest, top_directory};
use crate::backup::continuous::parallel::Task;
use crate::backup::files::{kind, log_base};
use crate::storage::names::{CLEANED, FileKind, TXN_INDEX};

/// For the directory of each deferred partition, the base offset of its last stored segment.
#[derive(Default)]
pub(crate) struct Deferred(pub(crate) HashMap<String, i64>);

impl Deferred {
    /// The partitions with new output. The caller must still check [`is_uncompacted`].
    pub(crate) fn find(manifest: &Manifest, files: &[Changed], scanner: &Scanner) -> Self {
        let (mut deferred, mut total) = (Self::default(), 0);
        for files in files.chunk_by(|a, b| top_directory(&a.path) == top_directory(&b.path)) {
            let Some(dir) = files.first().and_then(|first| top_directory(&first.path)) else {
                continue;
            };
            let mut stored = manifest.below(dir).rev();
            let Some((last, log)) = stored.find_map(|(path, entry)| log_base(path).zip(entry.log))
            else {
                continue;
            };
            let output = files.iter().filter(|changed| match kind(&changed.path) {
                FileKind::Log(base) => base < last,
                other => other == FileKind::Leftover,
            });
            let bytes: u64 = output.clone().map(|changed| changed.file.length).sum();
            if bytes > 0
                && output
                    .clone()
                    .all(|changed| scanner.has_kept_offsets(&changed.file, log))
                && scanner.root.join(dir).join(CLEANED).exists()
                && !manifest.below(dir).any(|(_, entry)| entry.is_damaged())
            {
                deferred.0.insert(dir.to_owned(), last);
                total += bytes;
            }
        }
        if total < LARGE_BYTES {
            deferred.0.clear();
        }
        deferred
    }

    /// Whether the next point leaves this path as it is stored.
    pub(crate) fn covers(&self, path: &str) -> bool {
        let Some((last, name)) = path
            .split_once('/')
            .and_then(|(dir, name)| Some((*self.0.get(dir)?, name)))
        else {
            return false;
        };
        match name.split_once('.') {
            Some((base, "log" | TXN_INDEX)) => !base.parse().is_ok_and(|base: i64| base >= last),
            _ => true,
        }
    }
}

/// Whether these logs, with their base offsets, have every offset from `first` on.
pub(crate) fn is_uncompacted(first: i64, logs: &[(i64, Option<&Arc<Entry>>)]) -> bool {
    let end = logs.iter().try_fold(first, |expected, &(base, entry)| {
        let log = entry?.log?;
        (base == expected && !log.has_gaps && !log.is_damaged).then_some(log.next_offset)
    });
    end.is_some() && !logs.is_empty()
}

pub(crate) type Upload = Task<Vec<(String, Arc<Entry>)>>;

/// Uploads the logs among `files`. A later round finds those that have failed, and tries again.
pub(crate) fn upload(
    mut files: Vec<Changed>,
    scanner: Scanner,
    uploader: Arc<Uploader>,
) -> io::Result<Upload> {
    const FILES_AT_ONCE: usize = 8;
    files.retain(|changed| changed.file.base.is_some());
    for changed in &mut files {
        changed.file.close();
    }
    Task::spawn(move |is_cancelled| {
        let packer = Packer {
            uploader: &uploader,
            priority: Priority::Background(is_cancelled),
            inline_bytes_max: 0,
        };
        let store = |files| {
            scanner
                .store(files, packer, &|_, _| ProgressBar::hidden())
                .ok()
        };
        files
            .chunks(FILES_AT_ONCE)
            .map_while(store)
            .flatten()
            .collect()
    })
}
