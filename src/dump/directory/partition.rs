//! One partition: its segments, and what is missing between them.

#![forbid(unsafe_code)]

use std::io;
use std::path::Path;

use crate::dump::transactions::index_faults;
use crate::fs::Fs;
use crate::storage::data_dir::{Cleaned, append_time_faults, partition_dir_name};
use crate::storage::names::{
    APPEND_TIMES, NOT_A_SEGMENT, PRODUCERS, replaces_segment, segment_file,
};
use crate::storage::producers_fault;
use crate::storage::recovery::is_possible_recovery_point;

use super::{Check, Marks, What};
use crate::dump::Error;
use crate::dump::segment::{Damage, Event, Segment, Summary, bases};

impl<F: Fs> Check<'_, F> {
    pub(super) fn partition(&mut self, topic: &str, partition: u32) -> Result<(), Error> {
        let name = partition_dir_name(topic, partition);
        let dir = self.root.join(&name);
        let points = self.recovery_points.get(topic);
        let recovery_point = points.and_then(|points| points.get(&partition)).copied();
        let bases = match bases(self.fs, &dir) {
            Ok(bases) => bases,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // Gone with its topic since its name was read, or never there.
                if recovery_point.is_some_and(|point| point > 0) && !self.is_being_deleted(topic)? {
                    let what = "the directory of the partition is missing, with all its records"
                        .to_owned();
                    self.found(Some((topic, Some(partition))), &name, What::File(what))?;
                }
                return Ok(());
            }
            Err(error) => return self.unreadable((topic, partition), &name, &error),
        };
        self.begin_partition((topic, partition), &dir)?;
        if bases.is_empty() {
            return self.emptied(topic, partition, recovery_point.unwrap_or(0));
        }
        let recovery_point = self.if_possible((topic, partition), recovery_point, &bases)?;
        self.producers(topic, partition, &dir)?;
        let mut marks = Marks::of(self.fs, &dir)?;
        // Read before the logs: a broker may be compacting.
        let cleaned = Cleaned::read(self.fs, &dir);
        let mut may_have_gaps = cleaned.is_there() || self.may_have_gaps(topic);
        let mut lost = Vec::new();
        let mut log_end = recovery_point.unwrap_or(0);
        for (number, &base) in bases.iter().enumerate() {
            let upper = bases.get(number + 1).copied();
            let path = segment_file(&dir, base, "log");
            let segment = Segment {
                path,
                base: Some(base),
                upper,
            };
            let Some(summary) = self.segment((topic, partition), &segment)? else {
                continue;
            };
            may_have_gaps |= summary.has_gaps;
            marks.note_newest(base, summary.max_timestamp);
            log_end = log_end.max(summary.end_offset);
            let end = match upper {
                Some(upper) => Some(upper),
                None => recovery_point.filter(|_| !summary.is_end_damaged),
            };
            if let Some(next_offset) = end.filter(|end| *end > summary.end_offset) {
                let what = What::Lost {
                    offset: summary.end_offset,
                    position: summary.bytes,
                    next_offset,
                };
                let is_sure = upper.is_none() || cleaned.is_lost(base, summary.bytes);
                lost.push((base, is_sure, what));
            }
        }
        self.text_files((topic, partition), (&dir, &marks), cleaned.end(), log_end)?;
        lost.retain(|(base, is_sure, _)| *is_sure || !may_have_gaps && !cleaned.is_short(*base));
        for (base, _, what) in lost {
            self.found(
                Some((topic, Some(partition))),
                &format!("{base:020}.log"),
                what,
            )?;
        }
        Ok(())
    }

    /// Reports and drops a recovery point that startup would ignore.
    fn if_possible(
        &mut self,
        (topic, partition): (&str, u32),
        mut recovery_point: Option<i64>,
        bases: &[i64],
    ) -> Result<Option<i64>, Error> {
        let last_base = bases.last().copied();
        if let Some(point) =
            recovery_point.take_if(|point| !is_possible_recovery_point(*point, last_base))
        {
            let what = format!(
                "it says {point} for {topic}/{partition}, which is outside this log; the next startup checks the whole log and corrects the line"
            );
            self.found(
                Some((topic, Some(partition))),
                "recovery-point",
                What::File(what),
            )?;
        }
        Ok(recovery_point)
    }

    /// Counts a partition, and reports directories in place of its segments.
    fn begin_partition(
        &mut self,
        (topic, partition): (&str, u32),
        dir: &Path,
    ) -> Result<(), Error> {
        self.totals.partitions += 1;
        // The topic may just have been deleted.
        let entries = self.fs.read_dir(dir).unwrap_or_default();
        for entry in entries.iter().filter(|entry| replaces_segment(entry)) {
            let what = What::File(format!("it {NOT_A_SEGMENT}"));
            self.found(
                Some((topic, Some(partition))),
                &entry.name.to_string_lossy(),
                what,
            )?;
        }
        Ok(())
    }

    fn producers(&mut self, topic: &str, partition: u32, dir: &Path) -> Result<(), Error> {
        for (base, fault) in index_faults(self.fs, dir, self.pause) {
            let what = What::File(format!(
                "{fault}; `mini-broker repair` has it rebuilt from the log"
            ));
            self.found(
                Some((topic, Some(partition))),
                &format!("{base:020}.txnindex"),
                what,
            )?;
        }
        let path = dir.join(PRODUCERS);
        let fault = producers_fault(self.fs, dir).map_err(Error::read(&path))?;
        fault.map_or(Ok(()), |fault| {
            let what = What::File(format!(
                "{fault}; the next startup rebuilds it from the log"
            ));
            self.found(Some((topic, Some(partition))), PRODUCERS, what)
        })
    }

    fn unreadable(
        &mut self,
        (topic, partition): (&str, u32),
        name: &str,
        error: &io::Error,
    ) -> Result<(), Error> {
        let what = format!(
            "it cannot be read: {error}; the partition is not served until that is repaired"
        );
        self.found(Some((topic, Some(partition))), name, What::File(what))
    }

    /// Text files that the log belies.
    fn text_files(
        &mut self,
        (topic, partition): (&str, u32),
        (dir, marks): (&Path, &Marks),
        cleaned_end: i64,
        log_end: i64,
    ) -> Result<(), Error> {
        for what in append_time_faults(self.fs, dir, &marks.times) {
            let place = Some((topic, Some(partition)));
            self.found(place, APPEND_TIMES, What::File(what))?;
        }
        let starts = self.log_starts.get(topic);
        let log_start = starts.and_then(|starts| starts.get(&partition)).copied();
        if let Some(log_start) = log_start.filter(|start| *start > log_end) {
            let what = format!(
                "it says that {topic}/{partition} begins at offset {log_start}, but the log ends at {log_end}; the next start drops the line and deletes nothing"
            );
            let place = Some((topic, Some(partition)));
            self.found(place, "log-start-offset", What::File(what))?;
        }
        if cleaned_end > log_end {
            let what = format!(
                "it says that records below offset {cleaned_end} were compacted, but the log ends at {log_end}; the next start ignores that, and compaction begins again"
            );
            let place = Some((topic, Some(partition)));
            self.found(place, "cleaned", What::File(what))?;
        }
        Ok(())
    }

    /// A partition without a segment: a start goes on at its recovery point, and what was below it is gone.
    fn emptied(&mut self, topic: &str, partition: u32, recovery_point: i64) -> Result<(), Error> {
        if recovery_point == 0 || self.is_being_deleted(topic)? {
            return Ok(());
        }
        let what =
            format!("it has no segment; the records below offset {recovery_point} are missing");
        let name = partition_dir_name(topic, partition);
        self.found(Some((topic, Some(partition))), &name, What::File(what))
    }

    /// Whether missing offsets are no loss: compaction removes records.
    fn may_have_gaps(&self, topic: &str) -> bool {
        self.topics
            .get(topic)
            .is_none_or(|topic| topic.is_compacted)
    }

    /// As [`Check::checked_segment`]; one that cannot be read is a finding.
    fn segment(&mut self, place: (&str, u32), segment: &Segment) -> Result<Option<Summary>, Error> {
        self.checked_segment(place, segment)
            .or_else(|error| self.name_unreadable(place, error).map(|()| None))
    }

    /// Names a file of a partition that cannot be read: whatever else is damaged is to be found all the same.
    pub(super) fn name_unreadable(
        &mut self,
        (topic, partition): (&str, u32),
        error: Error,
    ) -> Result<(), Error> {
        let Error::Read { path, source } = error else {
            return Err(error);
        };
        let what = What::File(format!("it cannot be read: {source}"));
        self.found(Some((topic, Some(partition))), &file_name(&path), what)
    }

    /// Checks a segment; `None` where it has gone since the directory was read.
    fn checked_segment(
        &mut self,
        (topic, partition): (&str, u32),
        segment: &Segment,
    ) -> Result<Option<Summary>, Error> {
        let Some((mut damages, mut summary)) = self.look(segment)? else {
            return Ok(None);
        };
        // A broker writes a log and its indexes one after another, rolls, trims and cleans: what is wrong only for a moment is not
        // wrong.
        if !damages.is_empty() || summary.has_faults() {
            (self.pause)();
            let Some((still, again)) = self.look(&Segment::of_file(self.fs, &segment.path)?)?
            else {
                return Ok(None);
            };
            damages = still;
            summary.keep_faults_of(&again);
            summary = Summary {
                offset_faults: summary.offset_faults,
                time_faults: summary.time_faults,
                ..again
            };
        }
        self.totals.segments += 1;
        self.totals.records += summary.records;
        self.totals.bytes += summary.bytes;
        let place = Some((topic, Some(partition)));
        for damage in damages {
            self.found(place, &file_name(&segment.path), What::Damage(damage))?;
        }
        let faults = [
            ("index", &summary.offset_faults),
            ("timeindex", &summary.time_faults),
        ];
        for (suffix, faults) in faults {
            let file = file_name(&segment.path.with_extension(suffix));
            for fault in faults {
                self.found(place, &file, What::Row(fault.clone()))?;
            }
        }
        Ok(Some(summary))
    }

    fn look(&self, segment: &Segment) -> Result<Option<(Vec<Damage>, Summary)>, Error> {
        let mut damages = Vec::new();
        let checked = segment.check(self.fs, self.pause, &mut |event| {
            if let Event::Damage { damage, .. } = event {
                damages.push(damage);
            }
            Ok(())
        });
        match checked {
            Ok(summary) => Ok(Some((damages, summary))),
            Err(Error::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn file_name(path: &Path) -> String {
    path.file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .unwrap_or_default()
}
