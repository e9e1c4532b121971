//! The checks that `verify`, `repair` and a copy add to those of `dump`.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::files::{Source, last_segment};
use crate::broker::KEEPS_ALL;
use crate::broker::configs::{Defaults, Overrides};
use crate::dump::directory::{self, Finding, Totals, What};
use crate::fs::disk::{DiskFile, DiskFs};
use crate::storage::data_dir::settings::StoredSettings;
use crate::storage::data_dir::{CLEAN_SHUTDOWN, Checkpoints, TopicFile, partition_dir_name};
use crate::storage::journal::{Contents, DAMAGED};
use crate::storage::recovery::copy::{Checked, check_records};

/// Warns of each damaged file, and returns their number.
pub(crate) fn check_settings_and_journal(root: &Path, warn: fn(&str)) -> io::Result<u64> {
    let mut faults = Vec::new();
    faults.extend(Defaults::load(&DiskFs, root, Overrides::default()).err());
    faults.extend(StoredSettings::read(&DiskFs, root).err());
    if note_journal(root, warn).map_err(io::Error::other)? {
        faults.push(DAMAGED.to_owned());
    }
    for fault in &faults {
        warn(fault);
    }
    Ok(faults.len() as u64)
}

/// Warns if the segments lack records that the journal has. That is not damage. Returns whether the journal is damaged.
pub(crate) fn note_journal(root: &Path, warn: fn(&str)) -> Result<bool, crate::storage::Error> {
    let journal = Contents::read(&DiskFs, root)?;
    let checkpoints = Checkpoints::load(DiskFs, root);
    let partitions = journal.partitions(&checkpoints);
    let needed = partitions.filter(|redo| redo.is_needed(false).unwrap_or(false));
    if let count @ 1.. = needed.count() {
        warn(&format!(
            "the newest records of {} are only in the journal and are not checked; the next startup or `mini-broker repair --yes` restores them",
            crate::api::counted(count, "partition")
        ));
    }
    // A running broker can overtake one read, which then looks like damage.
    Ok(journal.has_synced_damage() && Contents::read(&DiskFs, root)?.has_synced_damage())
}

/// What is wrong with the configs in a topic's file, and what follows.
pub(crate) fn config_faults(file: &TopicFile) -> Vec<String> {
    let (_, faults) = Overrides::of_file(file);
    let told = faults.into_iter();
    told.map(|fault| format!("{fault}. {KEEPS_ALL}")).collect()
}

pub(crate) fn summary(dir: &Path, totals: &Totals) -> String {
    let Totals {
        partitions,
        segments,
        records,
        bytes,
        damaged,
    } = totals;
    let verdict = match damaged {
        0 => "nothing is damaged".to_owned(),
        damaged => format!("damaged: {damaged}"),
    };
    format!(
        "{}: {verdict}; partitions: {partitions}, segments: {segments}, good records: {records}, bytes of logs: {bytes}",
        dir.display()
    )
}

/// Verifies a directory on which a broker may be running, or has crashed.
pub(super) fn count_damage(root: &Path) -> io::Result<u64> {
    let pause = || std::thread::sleep(Duration::from_millis(50));
    let mut damaged = check_settings_and_journal(root, |_| {})?;
    directory::check(&DiskFs, root, &config_faults, &pause, &mut |finding| {
        damaged += u64::from(is_incomplete_write(root, finding) != Some(true));
        Ok(())
    })
    .map_err(io::Error::other)?;
    Ok(damaged)
}

/// Whether a finding is about the end or an index of an active segment, which a restore recovers.
fn is_incomplete_write(root: &Path, finding: &Finding) -> Option<bool> {
    let dir = partition_dir_name(finding.topic.as_deref()?, finding.partition?);
    let (base, path) = last_segment(&root.join(dir)).ok()??;
    Some(match finding.what {
        _ if path.file_stem() != Path::new(&finding.file).file_stem() => false,
        What::Row(_) => true,
        What::Damage(_) if !root.join(CLEAN_SHUTDOWN).exists() => {
            let Source { file, metadata } = Source::open(&path).ok()?;
            let checked = check_records(
                &DiskFile::new(file),
                base,
                metadata.len(),
                Checked::default(),
                true,
            );
            !checked.ok()?.is_damaged
        }
        _ => false,
    })
}
