//! A one-time pass over a directory of 0.2.0, which built time indexes from the max timestamps that producers claimed.

use std::io;
use std::path::Path;

use crate::format::batch::{BatchHead, HEAD_BYTES};
use crate::fs::{Fs, OpenMode};
use crate::storage::data_dir::listing::Listing;
use crate::storage::data_dir::{
    FORMAT, Loaded, PROPERTIES, TIMESTAMPS_CHECKED, partition_dir_name, read_text,
};
use crate::storage::log::views::LOOKUP_CHUNK_BYTES;
use crate::storage::names::segment_file;
use crate::storage::segment::SealedName;
use crate::storage::segment::index_rows::{cut_index, sealed_indexes};
use crate::storage::segment::window::Window;
use crate::storage::{Error, LogConfig, LogContext, TimeRow};

impl<F: Fs> LogContext<F> {
    /// Rebuilds the time indexes that may hold a wrong max timestamp, unless an earlier start did. Call it before the logs are opened.
    pub(crate) fn upgrade(&self, root: &Path, loaded: &Loaded) {
        if !self.checkpoints.is_read_only()
            && let Err(error) = self.upgrade_time_indexes(root, loaded)
        {
            log::warn!("{error}; the next start checks the batch headers again");
        }
    }

    /// Returns the first error, after trying all partitions.
    fn upgrade_time_indexes(&self, root: &Path, loaded: &Loaded) -> Result<(), Error> {
        let path = root.join(PROPERTIES);
        let text = read_text(&self.fs, &path).map_err(Error::io("read", &path))?;
        let Some(text) = text.filter(|text| {
            !text.contains(TIMESTAMPS_CHECKED) && !text.starts_with(&format!("format={FORMAT}\n"))
        }) else {
            return Ok(());
        };
        log::info!("checking the batch headers that an older version stored; this happens once");
        let mut result = Ok(());
        for topic in &loaded.topics {
            for partition in 0..topic.partitions {
                let dir = root.join(partition_dir_name(&topic.name, partition));
                result =
                    result.and(upgrade_partition(&self.fs, &dir).map_err(Error::io("check", &dir)));
            }
        }
        if result.is_err() || !loaded.unserved.is_empty() || !loaded.unread.is_empty() {
            return result;
        }
        let marked = format!("{}\n{TIMESTAMPS_CHECKED}", text.trim_end());
        self.checkpoints.replace_text(&path, &marked)
    }
}

fn upgrade_partition<F: Fs>(fs: &F, dir: &Path) -> io::Result<()> {
    let mut logs = Listing::take(fs, dir, false)?.logs.into_iter().peekable();
    while let Some((base, size)) = logs.next() {
        if !has_suspect_batch(fs, &segment_file(dir, base, "log"), size)? {
            continue;
        }
        if let Some(&(upper, _)) = logs.peek() {
            let interval = LogConfig::default().index_interval_bytes;
            sealed_indexes(
                fs,
                &SealedName {
                    dir,
                    base,
                    upper,
                    size,
                    interval,
                },
            )?;
        } else {
            // The active segment may have a torn end, so recovery rebuilds its index.
            cut_index::<F, TimeRow>(fs, &segment_file(dir, base, "timeindex"), 0)?;
        }
    }
    Ok(())
}

/// Reads headers only, and of a segment in another record format only the first.
fn has_suspect_batch<F: Fs>(fs: &F, path: &Path, size: u64) -> io::Result<bool> {
    let log = fs.open(path, OpenMode::Read)?;
    let mut window = Window::new(&log, size, LOOKUP_CHUNK_BYTES, Vec::new());
    let mut position = 0;
    while let Ok(head) = BatchHead::parse(window.slice(position, HEAD_BYTES as u64)?) {
        if head.has_suspect_timestamp() {
            return Ok(true);
        }
        position += u64::from(head.length);
    }
    Ok(false)
}
