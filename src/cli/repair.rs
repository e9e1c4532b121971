//! `mini-broker repair`.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;

use crate::backup::contents;
use crate::backup::verify::{config_faults, note_journal};
use crate::clock::{Clock, SystemClock};
use crate::dump::directory::{self, What};
use crate::dump::segment::are_indexes_wrong;
use crate::fs::disk::DiskFs;
use crate::fs::{File, Fs, OpenMode};
use crate::record::TxnOutcome;
use crate::storage::data_dir::{
    Checkpoints, DataDir, first_segment, partition_dir_name, topics_of,
};
use crate::storage::recovery::repair::{
    PartitionPlan, SegmentPlan, apply, finish_interrupted, plan,
};
use crate::storage::{Error, FsyncPolicy, LogContext, journal};

use super::failure::{Failure, failed};
use super::say;
use super::target::{check_data_directory, write_as_owner};

/// Show how a data directory would be repaired; repair it with --yes.
///
/// Rebuilds indexes, and moves damaged parts of a log into .damaged files next to the log, so that readers skip them without an error. Deletes no
/// byte of a log. With --yes the broker must be stopped, and a report is written to the data directory. Exits with 1 if a repair is needed and --yes
/// is missing, or if some damage must be repaired by hand.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub struct Args {
    /// The data directory
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// Repair the directory
    #[arg(long)]
    yes: bool,
}

const EXAMPLES: &str = "\
Examples:
  mini-broker repair data                 show the repair; change nothing
  mini-broker repair data --yes           repair; stop the broker first";

const NOTHING: &str = "nothing to repair\n";

/// As [`NOTHING`], behind what a person has to do.
const NOTHING_ELSE: &str = "nothing else to repair\n";

/// Plans, and does it where that is asked for.
///
/// # Errors
/// It is no data directory, a broker owns it, or the system refuses something.
pub fn run(args: &Args) -> Result<ExitCode, Failure> {
    check_data_directory(&args.dir)?;
    if args.yes {
        write_as_owner(&args.dir)?;
    }
    let by_hand = by_hand(&args.dir).map_err(failed)?;
    let name = format!("repair-{}.txt", SystemClock::new().now().wall_ms);
    let mut report = Report {
        path: args.dir.join(name),
        text: String::new(),
        kept: 0,
    };
    let result = if args.yes {
        repair(&args.dir, &by_hand, &mut report)
    } else {
        look(&args.dir, &by_hand, &mut report.text)
    };
    if report.kept > 0 {
        let path = report.path.display();
        // Writing into a string does not fail.
        let _ = writeln!(report.text, "this report is kept in {path}");
    }
    let printed = super::online::print_out(report.text.as_bytes());
    let code = result.map_err(failed)?;
    printed.map(|()| code)
}

/// `topic/partition`, its directory, and what is to be done there.
type Planned = (String, PathBuf, PartitionPlan);

/// What was done. It is written down step by step: a repair that is cut short leaves word of what it moved where.
struct Report {
    path: PathBuf,
    text: String,
    /// Bytes of the text that the file has.
    kept: usize,
}

impl Report {
    fn keep(&mut self) -> Result<(), Error> {
        let added = self.text.as_bytes().get(self.kept..).unwrap_or_default();
        if added.is_empty() {
            return Ok(());
        }
        let file = DiskFs.open(&self.path, OpenMode::CreateOrKeep);
        let written = file.and_then(|file| {
            file.write_all_at(added, self.kept as u64)?;
            file.sync_data()
        });
        written.map_err(Error::io("write", &self.path))?;
        self.kept = self.text.len();
        Ok(())
    }
}

/// What stands around the logs and only a person can mend, a line each.
fn by_hand(root: &Path) -> Result<Vec<String>, crate::dump::Error> {
    let mut lines = Vec::new();
    directory::check_files(&DiskFs, root, &config_faults, &mut |finding| {
        if let What::File(what) = &finding.what {
            lines.push(format!("{}: {what}", finding.file));
        }
        Ok(())
    })?;
    Ok(lines)
}

/// What is to be mended by hand, of the files around the logs and of segments that nobody can tell apart.
fn describe_by_hand(files: &[String], plans: &[Planned], out: &mut String) -> bool {
    let before = out.len();
    for line in files {
        let _ = writeln!(out, "repair by hand: {line}");
    }
    for (place, dir, plan) in plans {
        if let Some(name) = &plan.unclear {
            let _ = writeln!(
                out,
                "repair by hand: {place}: {name}, which lists the segments that compaction was replacing, is damaged; the .cleaned and .deleted files next to it may be the only copy of records. \
                 Nothing in {} was changed: inspect the files with `mini-broker dump`, remove that ending from the names of those that belong to the log, and move {name} away",
                dir.display()
            );
        }
        for (base, next) in &plan.overlaps {
            let _ = writeln!(
                out,
                "repair by hand: {place}: {base:020}.log holds offsets from {next} on, and so does {next:020}.log: one of the two is probably a copy. \
                 Inspect both with `mini-broker dump`, and move the wrong one away with its indexes; neither was changed"
            );
        }
    }
    out.len() > before
}

/// How often a partition is looked at, at the most, where its files change meanwhile.
const LOOKS_MAX: u32 = 5;

/// The plan for a partition that a broker may be using: it appends to segments, merges them and removes them, and what is wrong only for a moment is not
/// wrong. Where the directory, as `list` gives it, changed during a look, only what two looks found counts.
fn plan_beside_broker<L: PartialEq>(
    list: impl Fn() -> io::Result<L>,
    mut look: impl FnMut() -> Result<PartitionPlan, Error>,
) -> Result<PartitionPlan, Error> {
    let mut before: Option<PartitionPlan> = None;
    let mut looks = 0;
    loop {
        looks += 1;
        let listed = list().ok();
        let found = look();
        if listed.is_some() && listed == list().ok() {
            return found;
        }
        match (found, &before) {
            (Ok(mut plan), Some(before)) => {
                keep_common(&mut plan, before);
                return Ok(plan);
            }
            (Ok(plan), None) if plan.is_empty() => return Ok(plan),
            (Ok(plan), None) => before = Some(plan),
            (Err(error), _) if looks >= LOOKS_MAX => return Err(error),
            (Err(_), _) => {}
        }
    }
}

/// Leaves of a plan what another one says, too.
fn keep_common(plan: &mut PartitionPlan, other: &PartitionPlan) {
    for segment in &mut plan.segments {
        let same = other.segments.iter().find(|same| same.base == segment.base);
        let is_there = |range: &_| same.is_some_and(|same| same.damaged.contains(range));
        segment.damaged.retain(is_there);
        segment.indexes_are_wrong &= same.is_some_and(|same| same.indexes_are_wrong);
    }
    plan.segments
        .retain(|segment| segment.indexes_are_wrong || !segment.damaged.is_empty());
    plan.overlaps.retain(|found| other.overlaps.contains(found));
    plan.gaps.retain(|found| other.gaps.contains(found));
    plan.directories
        .retain(|found| other.directories.contains(found));
    plan.strange.retain(|found| other.strange.contains(found));
    plan.has_bad_producers &= other.has_bad_producers;
    plan.unclear = plan.unclear.take().filter(|_| other.unclear.is_some());
    plan.goes_on_at = plan.goes_on_at.filter(|_| other.goes_on_at.is_some());
    // A broker that compacts announces every replacement like that.
    plan.is_interrupted = false;
}

/// Each partition with something to be done. Without the directory's lock, a broker may be using it.
fn plans(
    root: &Path,
    checkpoints: &Checkpoints<DiskFs>,
    is_locked: bool,
) -> Result<Vec<Planned>, Error> {
    let mut plans = Vec::new();
    let are_wrong = |log: &Path, upper| are_indexes_wrong(&DiskFs, log, upper);
    for topic in topics_of(&DiskFs, root)? {
        for partition in 0..topic.partitions {
            let dir = root.join(partition_dir_name(&topic.name, partition));
            let durable = checkpoints.recovery_point(&topic.name, partition);
            let durable = durable.unwrap_or(0);
            let look = || plan(&DiskFs, &dir, durable, topic.is_compacted(), &are_wrong);
            let plan = match DiskFs.exists(&dir).map_err(Error::io("look-up", &dir))? {
                true if is_locked => look()?,
                true => plan_beside_broker(|| DiskFs.read_dir(&dir), look)?,
                false if dir.is_symlink() => {
                    let cause = "it is a dangling symbolic link; mount its disk, or remove the link to accept the loss";
                    return Err(Error::io("look-up", &dir)(io::Error::other(cause)));
                }
                false if durable > 0 => PartitionPlan::without_directory(durable),
                false => continue,
            };
            if !plan.is_empty() {
                plans.push((format!("{}/{partition}", topic.name), dir, plan));
            }
        }
    }
    Ok(plans)
}

/// What would be done.
fn look(root: &Path, by_hand: &[String], report: &mut String) -> Result<ExitCode, Error> {
    if note_journal(root, say)? {
        let _ = writeln!(report, "{}", journal::DAMAGED);
    }
    describe_differences(root, "would be", report)?;
    let checkpoints = Checkpoints::load(DiskFs, root);
    let plans = plans(root, &checkpoints, false)?;
    for (place, _, plan) in &plans {
        describe(place, plan, "would be", report);
    }
    lost_beginnings(root, &checkpoints, false, report)?;
    let is_needed = !report.is_empty();
    let needs_hand = describe_by_hand(by_hand, &plans, report);
    if is_needed {
        report.push_str("nothing was changed; to repair, stop the broker and add --yes\n");
    } else {
        report.push_str(if needs_hand { NOTHING_ELSE } else { NOTHING });
    }
    Ok(ExitCode::from(u8::from(is_needed || needs_hand)))
}

/// Does it, under the directory's lock. The report tells what was done also where the rest fails.
fn repair(root: &Path, by_hand: &[String], report: &mut Report) -> Result<ExitCode, Error> {
    let mut data_dir = DataDir::lock(DiskFs, root)?;
    describe_differences(root, "was", &mut report.text)?;
    let is_clean = data_dir.begin()?;
    let checkpoints = Rc::clone(data_dir.checkpoints());
    let replayed = journal::recover(&DiskFs, root, &checkpoints)?;
    if replayed.after_damage.is_some() {
        let _ = writeln!(report.text, "{}", journal::DAMAGED);
    }
    if let Some(failures) = replayed.kept {
        let cause = failures.values().next().map(ToString::to_string);
        let cause = cause.as_deref().unwrap_or("the journal cannot be removed");
        return Err(Error::io("repair", root)(io::Error::other(format!(
            "{cause}; {}",
            journal::REMEDY
        ))));
    }
    for topic in topics_of(&DiskFs, root)? {
        for partition in 0..topic.partitions {
            let dir = root.join(partition_dir_name(&topic.name, partition));
            if DiskFs.exists(&dir).map_err(Error::io("look-up", &dir))? {
                let done = finish_interrupted(&DiskFs, &dir)?;
                let place = format!("{}/{partition}", topic.name);
                describe(&place, &done, "was", &mut report.text);
                report.keep()?;
            }
        }
    }
    let plans = plans(root, &checkpoints, true)?;
    let context = LogContext::new(DiskFs, FsyncPolicy::Always, checkpoints);
    for (place, dir, plan) in plans.iter().filter(|(_, _, plan)| plan.has_work()) {
        let aside = apply(&context, dir, plan)?;
        describe(place, plan, "was", &mut report.text);
        for path in aside {
            let _ = writeln!(report.text, "{place} kept in {}", path.display());
        }
        report.keep()?;
    }
    lost_beginnings(root, data_dir.checkpoints(), true, &mut report.text)?;
    let is_done = !report.text.is_empty();
    let needs_hand = describe_by_hand(by_hand, &plans, &mut report.text);
    if is_done {
        report.keep()?;
    } else {
        if is_clean {
            // Nothing was changed since the orderly stop.
            data_dir.write_clean_marker()?;
        }
        let nothing = if needs_hand { NOTHING_ELSE } else { NOTHING };
        report.text.push_str(nothing);
    }
    contents::update(root).map_err(Error::io("listing", root))?;
    Ok(ExitCode::from(u8::from(needs_hand)))
}

/// Names the partitions that have lost their oldest segments. With `accepts`, they then begin at the first one that is left.
fn lost_beginnings(
    root: &Path,
    checkpoints: &Checkpoints<DiskFs>,
    accepts: bool,
    out: &mut String,
) -> Result<(), Error> {
    if !checkpoints.has_recorded_starts() {
        return Ok(());
    }
    for topic in topics_of(&DiskFs, root)? {
        let name = &topic.name;
        for partition in 0..topic.partitions {
            let dir = root.join(partition_dir_name(name, partition));
            let log_start = checkpoints.log_start(name, partition);
            let durable = checkpoints.recovery_point(name, partition).unwrap_or(0);
            let Some(lost) = first_segment::lost(&DiskFs, &dir, log_start, durable) else {
                continue;
            };
            if accepts {
                first_segment::record(&DiskFs, &dir, lost.end).map_err(Error::io("write", &dir))?;
            }
            let _ = writeln!(
                out,
                "{name}/{partition} has no segments for {}: its start {} moved to {}",
                offsets(lost.start, lost.end),
                if accepts { "was" } else { "would be" },
                lost.end
            );
        }
    }
    Ok(())
}

/// Names the files in which a backup differs from its list.
fn describe_differences(root: &Path, was: &str, out: &mut String) -> Result<(), Error> {
    for finding in contents::differences(root, say).map_err(Error::io("listing", root))? {
        if let What::File(what) = &finding.what {
            let file = finding.file.escape_debug();
            let _ = writeln!(out, "{file}: {what}: the list of files {was} updated");
        }
    }
    Ok(())
}

/// The offsets from `from` until before `next`, as `consume` names them too: the last one is the last that is meant.
fn offsets(from: i64, next: i64) -> String {
    if next == i64::MAX {
        format!("offsets {from} to the log end")
    } else if next - 1 <= from {
        format!("offset {from}")
    } else {
        format!("offsets {from} to {}", next - 1)
    }
}

fn describe_losses(segment: &SegmentPlan, was: &str, line: &mut impl FnMut(String)) {
    for loss in &segment.losses {
        let (id, first, offset) = (loss.txn.producer.id, loss.txn.first_offset, loss.offset);
        let what = match loss.restore {
            None => format!("may have lost records or its marker at offset {offset}"),
            Some(TxnOutcome::Commit) => {
                format!("lost its marker: a commit {was} restored at offset {offset}")
            }
            Some(TxnOutcome::Abort) => {
                format!("lost its marker: an abort {was} restored at offset {offset}")
            }
        };
        line(format!(
            "the transaction of producer {id} from offset {first} {what}"
        ));
    }
}

fn describe(place: &str, plan: &PartitionPlan, was: &str, out: &mut String) {
    let mut line = |text: String| out.extend([place, " ", &text, "\n"]);
    for segment in &plan.segments {
        let base = segment.base;
        for range in &segment.damaged {
            let lost = if range.next_offset == range.offset {
                "without a missing offset".to_owned()
            } else {
                offsets(range.offset, range.next_offset)
            };
            line(format!(
                "{base:020}.log: damaged {lost}, bytes {} to {}: {was} moved aside",
                range.position, range.next_position
            ));
        }
        describe_losses(segment, was, &mut line);
        if segment.damaged.is_empty() && (segment.indexes_are_wrong || segment.has_bad_txn_index) {
            let were = if was == "was" { "were" } else { was };
            line(format!(
                "{base:020}: indexes are wrong: they {were} rebuilt"
            ));
        }
    }
    for (base, from, next) in &plan.gaps {
        line(format!(
            "{base:020}.log: {} no longer exist: {was} skipped",
            offsets(*from, *next)
        ));
    }
    if let Some(base) = plan.goes_on_at {
        line(format!(
            "lacks records below offset {base} that were on disk: the log {was} continued at {base}"
        ));
    }
    for name in &plan.directories {
        line(format!(
            "{name}: is a directory with the name of a broker file: {was} renamed to .directory"
        ));
    }
    for (_, name) in &plan.strange {
        line(format!(
            "{name}: is damaged, and no compaction needs it: {was} renamed to .damaged"
        ));
    }
    if plan.has_bad_producers {
        line(format!(
            "producers: is damaged: {was} removed; the next startup rebuilds it from the log"
        ));
    }
    if plan.is_interrupted {
        line(format!(
            "has an interrupted compaction: {was} finished first"
        ));
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::fs::mem::MemFs;

    /// The plan for a partition with a segment of garbage for each base.
    fn garbage(bases: &[i64]) -> PartitionPlan {
        let (fs, dir) = (MemFs::new(), Path::new("/t-0"));
        fs.create_dir(dir).unwrap();
        for base in bases {
            let log = dir.join(format!("{base:020}.log"));
            let log = fs.open(&log, OpenMode::CreateNew).unwrap();
            log.write_all_at(b"no records, but bytes", 0).unwrap();
        }
        let found = plan(&fs, dir, 0, false, &|_, _| Ok(false)).unwrap();
        assert_eq!(found.segments.len(), bases.len());
        PartitionPlan {
            is_interrupted: true,
            ..found
        }
    }

    /// The bases that looks at a directory come to, which gave these one after another; `None` for a file that was gone.
    fn looked(looks: &[Option<&[i64]>], is_changing: bool) -> Option<(Vec<i64>, bool)> {
        let (lists, mut looks) = (Cell::new(0), looks.iter());
        let list = || Ok(lists.replace(lists.get() + i32::from(is_changing)));
        let look = || {
            let bases = looks.next().copied().flatten();
            let gone = || Error::io("read", Path::new("log"))(io::ErrorKind::NotFound.into());
            bases.map(garbage).ok_or_else(gone)
        };
        let plan = plan_beside_broker(list, look).ok()?;
        let damaged = plan
            .segments
            .iter()
            .filter(|found| !found.damaged.is_empty());
        let bases = damaged.map(|segment| segment.base);
        Some((bases.collect(), plan.is_interrupted))
    }

    #[test]
    fn beside_a_broker_only_what_stays_wrong_is_damage() {
        let (first, second): (&[i64], &[i64]) = (&[0, 10, 20, 30], &[0, 10, 21, 30]);
        assert_eq!(looked(&[Some(first)], false), Some((first.to_vec(), true)));
        for looks in [
            &[Some(first), Some(second)][..],
            &[None, Some(first), None, None, Some(second)],
        ] {
            assert_eq!(looked(looks, true), Some((vec![0, 30], false)));
        }
        assert_eq!(looked(&[None; 9], true), None);
    }
}
