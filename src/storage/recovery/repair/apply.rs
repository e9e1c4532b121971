//! Carries out a plan: damaged bytes go to `.damaged` files, and intact entries to a new segment.

use std::io;
use std::path::{Path, PathBuf};

use crate::format::Layout;
use crate::format::batch::{BatchHead, entry_head};
use crate::fs::{File, Fs, OpenMode, free_name};

use super::{INTERVAL_BYTES, PartitionPlan, SegmentPlan};
use crate::storage::Error;
use crate::storage::context::LogContext;
use crate::storage::data_dir::cleaned::Cleaned;
use crate::storage::data_dir::torn::{copy, create_beside};
use crate::storage::data_dir::{remove_if_there, replace};
use crate::storage::names::{PRODUCERS, TXN_INDEX, segment_file, txn_index_base};
use crate::storage::segment::index_builder::IndexBuilder;
use crate::storage::segment::index_rows::{SCAN_CHUNK_BYTES, read_rows, sealed_indexes};
use crate::storage::segment::output::{Output, make_durable};
use crate::storage::segment::walk::{Walk, detect_bounds};
use crate::storage::segment::window::Window;

/// Carries out a plan, and returns the `.damaged` files that it made. The caller holds the data
/// directory's lock.
///
/// # Errors
/// `Io`. A new plan then has what remains to be done.
pub fn apply<F: Fs>(
    context: &LogContext<F>,
    dir: &Path,
    plan: &PartitionPlan,
) -> Result<Vec<PathBuf>, Error> {
    let fs = &context.fs;
    if plan.goes_on_at.is_some() {
        make_directory(fs, dir)?;
    }
    // This comes first, because replacing a segment creates a manifest with the same name.
    let mut quarantined = quarantine_manifests(fs, dir, &plan.strange)?;
    if plan.has_bad_producers {
        remove_if_there(fs, &dir.join(PRODUCERS))?;
    }
    let mut cleaned = Cleaned::read(fs, dir);
    if plan.makes_gaps() && (cleaned.accept_losses() || !cleaned.is_there()) {
        // With this file, readers skip gaps. It must be durable before the first gap is, or an
        // interrupted repair would leave a log that cannot be read past that gap.
        cleaned.write(&context.checkpoints, dir)?;
    }
    for segment in &plan.segments {
        if !segment.damaged.is_empty()
            || !segment.in_doubt.is_empty()
            || segment.losses.iter().any(|loss| loss.restore.is_some())
        {
            quarantined.extend(replace_segment(fs, dir, segment)?);
        } else if segment.indexes_are_wrong {
            let path = segment_file(dir, segment.base, "log");
            sealed_indexes(fs, &segment.name(dir)).map_err(Error::io("rebuild indexes", &path))?;
        }
    }
    if plan.segments.iter().any(SegmentPlan::affects_transactions) {
        reset_txn_indexes(fs, dir)?;
    }
    if let Some(base) = plan.goes_on_at {
        let path = segment_file(dir, base, "log");
        fs.open(&path, OpenMode::CreateOrKeep)
            .map_err(Error::io("create", &path))?;
    }
    fs.sync_dir(dir).map_err(Error::io("fsync", dir))?;
    Ok(quarantined)
}

/// Replaces a segment by one with its intact entries. Returns the new `.damaged` files.
fn replace_segment<F: Fs>(
    fs: &F,
    dir: &Path,
    segment: &SegmentPlan,
) -> Result<Vec<PathBuf>, Error> {
    let mut quarantined = Vec::new();
    if let Err(error) = prepare_replacement(fs, dir, segment, &mut quarantined) {
        // The segment keeps its bytes, and the next repair copies them again. The manifest must go
        // before the copies, because startup would otherwise complete the replacement.
        replace::withdraw(fs, dir, segment.base)?;
        for copy in quarantined {
            remove_if_there(fs, &copy)?;
        }
        return Err(error);
    }
    replace::finish(fs, dir, &[segment.base])?;
    for old in replace::old_names(dir, &[segment.base]) {
        remove_if_there(fs, &old)?;
    }
    Ok(quarantined)
}

/// Makes the copies of the damage and the new segment durable, and then writes the manifest that
/// commits the replacement.
fn prepare_replacement<F: Fs>(
    fs: &F,
    dir: &Path,
    segment: &SegmentPlan,
    quarantined: &mut Vec<PathBuf>,
) -> Result<(), Error> {
    let path = |suffix| segment_file(dir, segment.base, suffix);
    copy_damage(fs, dir, segment, quarantined)
        .map_err(Error::io("move damage aside", &path("log")))?;
    let rows = write_intact(fs, dir, segment, quarantined)
        .map_err(Error::io("write", &path("log.cleaned")))?;
    make_durable(fs, dir, segment.base, &rows)?;
    replace::announce(fs, dir, &[(segment.base, segment.size)])
}

/// Makes the next startup rebuild the transaction indexes from the log. The empty files tell it
/// that there are transactions.
fn reset_txn_indexes<F: Fs>(fs: &F, dir: &Path) -> Result<(), Error> {
    remove_if_there(fs, &dir.join(PRODUCERS))?;
    let entries = fs.read_dir(dir).map_err(Error::io("read", dir))?;
    for base in entries.iter().filter_map(txn_index_base) {
        let path = segment_file(dir, base, TXN_INDEX);
        fs.open(&path, OpenMode::Write)
            .and_then(|file| file.set_len(0))
            .map_err(Error::io("truncate", &path))?;
    }
    Ok(())
}

/// Makes the partition's directory, unless it is there.
fn make_directory<F: Fs>(fs: &F, dir: &Path) -> Result<(), Error> {
    match fs.create_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        made => made.map_err(Error::io("create", dir))?,
    }
    let root = dir.parent().unwrap_or(dir);
    fs.sync_dir(root).map_err(Error::io("fsync", root))
}

/// Durably renames damaged `.replace` files to free `.damaged` names.
fn quarantine_manifests<F: Fs>(
    fs: &F,
    dir: &Path,
    files: &[(i64, String)],
) -> Result<Vec<PathBuf>, Error> {
    let mut renamed = Vec::new();
    for (base, name) in files {
        let from = dir.join(name);
        let to = free_name(fs, &segment_file(dir, *base, "damaged"));
        let to = to.map_err(Error::io("look-up", &from))?;
        fs.rename(&from, &to).map_err(Error::io("rename", &from))?;
        renamed.push(to);
    }
    fs.sync_dir(dir).map_err(Error::io("fsync", dir))?;
    Ok(renamed)
}

/// Durably copies each damaged range to a file of its own.
fn copy_damage<F: Fs>(
    fs: &F,
    dir: &Path,
    segment: &SegmentPlan,
    quarantined: &mut Vec<PathBuf>,
) -> io::Result<()> {
    let log = fs.open(&segment_file(dir, segment.base, "log"), OpenMode::Read)?;
    for range in &segment.damaged {
        let (path, file) = create_beside(fs, dir, segment.base, "damaged")?;
        quarantined.push(path);
        let bytes = range.position..range.next_position;
        if copy(&log, &file, bytes.clone())? < bytes.end - bytes.start {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        file.sync_data()?;
    }
    fs.sync_dir(dir)
}

/// Writes the intact entries and the restored markers to `.log.cleaned`, and returns their index
/// entries. The batches of transactions in doubt go to one `.damaged` file instead.
fn write_intact<F: Fs>(
    fs: &F,
    dir: &Path,
    segment: &SegmentPlan,
    quarantined: &mut Vec<PathBuf>,
) -> io::Result<IndexBuilder> {
    let base = segment.base;
    let rows = read_rows::<F>(fs, &segment_file(dir, base, "index"))?;
    let log = fs.open(&segment_file(dir, base, "log"), OpenMode::Read)?;
    let mut output = Output::create(fs, &segment_file(dir, base, "log.cleaned"), base)?;
    let mut window = Window::new(&log, segment.size, SCAN_CHUNK_BYTES, Vec::new());
    let mut losses = segment.losses.iter().peekable();
    let mut restore_markers_below = |end: i64, output: &mut Output<F>| {
        while let Some(loss) = losses.next_if(|loss| loss.offset < end) {
            if let Some(marker) = loss.marker()
                && let Ok(head) = entry_head(&marker)
            {
                output.note(0, &head, INTERVAL_BYTES);
                output.push(&marker)?;
            }
        }
        io::Result::Ok(())
    };
    // A walk accepts an undecodable batch, but the plan lists it.
    let is_damaged = |at| {
        segment
            .damaged
            .binary_search_by_key(&at, |bad| bad.position)
            .is_ok()
    };
    let mut in_doubt = None;
    if !segment.in_doubt.is_empty() {
        let (path, file) = create_beside(fs, dir, base, "damaged")?;
        quarantined.push(path);
        in_doubt = Some(file);
    }
    if let Some(bounds) = detect_bounds(&mut window, base, segment.upper, &rows)? {
        let mut walk = Walk::new(bounds, 0, base);
        while let Some((position, head)) = walk.next_entry(&mut window, &rows)? {
            if is_damaged(position) {
                continue;
            }
            restore_markers_below(head.first_offset, &mut output)?;
            let entry = window.entry(position, &head)?;
            if let Some(file) = &in_doubt
                && bounds.layout == Layout::V3
                && let Ok(batch) = BatchHead::parse(entry)
                && segment.in_doubt.iter().any(|doubt| doubt.includes(&batch))
            {
                file.write_all_at(entry, file.len()?)?;
            } else {
                output.note(0, &head, INTERVAL_BYTES);
                output.push(entry)?;
            }
        }
    }
    if let Some(file) = in_doubt {
        file.sync_data()?;
        fs.sync_dir(dir)?;
    }
    restore_markers_below(i64::MAX, &mut output)?;
    output.write()?;
    // Failed writes are reported on this handle.
    output.log.sync_data()?;
    output.rows.add_time_entry();
    Ok(output.rows)
}
