//! `mini-broker backup`.
//!
//! Whatever refers to records is copied before them: the journal, checkpoints and committed offsets.

mod files;
mod partition;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::target::check_directory;
use super::{Failure, verify};
use crate::broker::is_internal;
use crate::fs::Fs;
use crate::fs::disk::DiskFs;
use crate::storage::data_dir::{
    CLEAN_SHUTDOWN, Found, JOURNAL, PROPERTIES, TOPICS, TopicUuid, derived_id, parse_partition_dir,
    parse_properties,
};
use files::{Source, at, copy_dir, copy_tree, if_found, list, version};

/// Copy a data directory, and verify the copy.
///
/// The broker may be running. A copy that is incomplete or damaged keeps the name COPY.partial, and the exit code is 1.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:\n  mini-broker backup data /srv/backup/monday")]
pub(super) struct Args {
    /// The data directory
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// The directory to create
    #[arg(value_name = "COPY")]
    copy: PathBuf,
}

/// In this order, the checkpoints cannot be those of an earlier topic of the same name.
const BEFORE_PARTITIONS: [&str; 3] = [TOPICS, "recovery-point", "log-start-offset"];
const SKIPPED: [&str; 3] = ["LOCK", "tmp", "lost+found"];

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    check_directory(&args.dir)?;
    let partial = args
        .prepare()
        .map_err(|error| Failure::Failed(error.to_string()))?;
    let failed = |error: io::Error| {
        Failure::Failed(format!(
            "{error}; {} is not a complete backup",
            partial.display()
        ))
    };
    copy_dir(&args.dir, &partial, || copy_contents(&args.dir, &partial)).map_err(failed)?;
    if verify::run(&verify::Args {
        dir: partial.clone(),
        json: false,
    })? != ExitCode::SUCCESS
    {
        return Err(failed(io::Error::other(
            "the copy is damaged: after a crash, start the broker once so that it removes incomplete writes; otherwise check the data directory with `mini-broker repair`",
        )));
    }
    DiskFs
        .sync_all(&partial)
        .and_then(|()| fs::rename(&partial, &args.copy))
        .and_then(|()| DiskFs.sync_dir(&args.copy.join("..")))
        .map_err(failed)?;
    Ok(ExitCode::SUCCESS)
}

impl Args {
    /// Checks both paths and creates the parents of the copy. Returns its name until it is verified.
    fn prepare(&self) -> io::Result<PathBuf> {
        let refuse =
            |path: &Path, reason| Err(io::Error::other(format!("{} {reason}", path.display())));
        if !list(&self.dir)?.contains_key(&OsString::from(PROPERTIES)) {
            return refuse(
                &self.dir,
                "has no broker.properties; give the directory that the broker uses (--data-dir)",
            );
        }
        let mut name = self.copy.file_name().unwrap_or_default().to_owned();
        name.push(".partial");
        let partial = self.copy.with_file_name(name);
        if let Some(taken) = [&self.copy, &partial]
            .iter()
            .find(|path| path.symlink_metadata().is_ok())
        {
            return refuse(taken, "already exists; remove it, or choose another name");
        }
        let (data, copy) = (self.dir.canonicalize()?, std::path::absolute(&self.copy)?);
        let existing = copy.ancestors().find_map(|path| path.canonicalize().ok());
        if existing.is_some_and(|path| path.starts_with(data)) {
            return refuse(
                &self.copy,
                "is inside the data directory; choose a place outside it",
            );
        }
        if let Some(parent) = copy.parent() {
            fs::create_dir_all(parent).map_err(at(parent))?;
        }
        Ok(partial)
    }
}

fn copy_contents(from: &Path, to: &Path) -> io::Result<()> {
    let shutdown = || {
        from.join(CLEAN_SHUTDOWN)
            .metadata()
            .ok()
            .as_ref()
            .map(version)
    };
    let shutdown_before = shutdown();
    copy_journal(from, to)?;
    // Listed first, because a topic's file is written before its directories.
    let names = list(from)?;
    for name in BEFORE_PARTITIONS {
        copy_tree(&from.join(name), &to.join(name))?;
    }
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for name in names.keys() {
        if let Some(topic) = topic_of(from, name) {
            topics
                .entry((!is_internal(topic), topic))
                .or_default()
                .push(name);
        }
    }
    for ((_, topic), partitions) in topics {
        copy_topic(from, to, topic, &partitions)?;
    }
    // Last, so that the format in broker.properties covers all records.
    for name in list(from)?
        .keys()
        .filter(|name| topic_of(from, name).is_none())
    {
        let is_handled = BEFORE_PARTITIONS
            .iter()
            .chain(&JOURNAL)
            .chain(&SKIPPED)
            .any(|other| name == other);
        if !is_handled && (name != CLEAN_SHUTDOWN || shutdown() == shutdown_before) {
            copy_tree(&from.join(name), &to.join(name))?;
        }
    }
    Ok(())
}

/// The topic, if this is the directory of a partition.
fn topic_of<'n>(root: &Path, name: &'n OsString) -> Option<&'n str> {
    let (topic, _) = parse_partition_dir(name.to_str()?)?;
    (!root.join(name).is_file()).then_some(topic)
}

/// Leaves out a journal that changes. Its copy could look damaged, and the broker that writes it has all its records in the segments.
fn copy_journal(from: &Path, to: &Path) -> io::Result<()> {
    let read = || -> io::Result<(Vec<_>, Vec<_>)> {
        let (mut sources, mut contents) = (Vec::new(), Vec::new());
        for name in JOURNAL {
            let (path, mut content) = (from.join(name), Vec::new());
            if let Some(mut source) = if_found(Source::open(&path))? {
                source.file.read_to_end(&mut content).map_err(at(&path))?;
                sources.push((name, source));
                contents.push(content);
            }
        }
        Ok((sources, contents))
    };
    let (sources, contents) = read()?;
    if contents == read()?.1 {
        for ((name, source), content) in sources.iter().zip(contents) {
            source.write_like(&to.join(name), content.as_slice())?;
        }
    }
    Ok(())
}

/// Leaves out a topic that is deleted before its copy is complete.
fn copy_topic(from: &Path, to: &Path, topic: &str, partitions: &[&OsString]) -> io::Result<()> {
    let copied = partitions
        .iter()
        .try_for_each(|name| partition::copy(&from.join(name), &to.join(name)));
    let file = |root: &Path| root.join(TOPICS).join(topic);
    let read = |root: &Path| Found::read(&DiskFs, &file(root), topic).map_err(at(&file(root)));
    let is_deleted = match (read(to)?, read(from)?) {
        (Err(_), _) | (_, Err(_)) => false,
        (Ok(Some(Found::Topic(before))), Ok(Some(Found::Topic(now)))) => {
            before.id != now.id && now.id != Some(implicit_id(from, topic)?)
        }
        // Directories without a topic file are damage, which `verify` reports.
        (Ok(None), Ok(None)) => partitions.iter().all(|name| !from.join(name).exists()),
        _ => true,
    };
    if !is_deleted {
        return copied;
    }
    for name in partitions {
        if_found(fs::remove_dir_all(to.join(name))).map_err(at(to))?;
    }
    if_found(fs::remove_file(file(to)))
        .map(drop)
        .map_err(at(to))
}

/// The id of a topic whose file has none. It is written there at the next change of a setting.
fn implicit_id(root: &Path, topic: &str) -> io::Result<TopicUuid> {
    let path = root.join(PROPERTIES);
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    let identity =
        parse_properties(&text).map_err(|fault| at(&path)(io::Error::other(fault.to_string())))?;
    Ok(derived_id(&identity.cluster_id, topic))
}
