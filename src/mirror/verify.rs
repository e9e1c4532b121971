//! Compares each committed source record with its copy.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use super::batches::Fetched;
use super::cluster::{Cluster, Partition};
use super::error::{Error, Result};
use super::requests::{Bound, FETCH_BYTES};
use super::topics::{TopicPlan, foreign_records};
use super::{Report, Session};

const FIELDS: [&str; 4] = ["key", "value", "headers", "timestamp"];

/// Reads a partition as offsets with a hash for each of [`FIELDS`], so that memory does not depend on the compression ratio.
struct Reader<'a> {
    cluster: &'a mut Cluster,
    partition: &'a Partition,
    hasher: &'a RandomState,
    unread: Range<i64>,
    records: VecDeque<(i64, [u64; 4])>,
}

impl<'a> Reader<'a> {
    fn open(
        cluster: &'a mut Cluster,
        partition: &'a Partition,
        hasher: &'a RandomState,
    ) -> Result<Self> {
        let unread =
            cluster.offset(partition, Bound::Start)?..cluster.offset(partition, Bound::Stable)?;
        Ok(Self {
            cluster,
            partition,
            hasher,
            unread,
            records: VecDeque::new(),
        })
    }

    /// The first record at or after `offset`.
    fn seek(&mut self, offset: i64) -> Result<Option<(i64, [u64; 4])>> {
        self.records
            .drain(..self.records.partition_point(|record| record.0 < offset));
        self.unread.start = self.unread.start.max(offset);
        while self.records.is_empty() && !self.unread.is_empty() {
            self.cluster.fetch(
                &[(self.partition.clone(), self.unread.start)],
                FETCH_BYTES,
                500,
                |partition, result| {
                    let fetched = Fetched::parse(partition, result, self.unread.clone())?;
                    self.unread.start = fetched.range.end;
                    fetched.for_each(|offset, record, headers| {
                        let fields = [
                            record.key,
                            record.value,
                            Some(headers),
                            Some(&record.timestamp.to_be_bytes()),
                        ];
                        self.records
                            .push_back((offset, fields.map(|field| self.hasher.hash_one(field))));
                        Ok(())
                    })
                },
            )?;
        }
        Ok(self.records.front().copied())
    }
}

impl Session<'_> {
    pub(super) fn verify(&mut self) -> Result<Report> {
        let mut report = Report::default();
        for plan in self.plan()? {
            let counts = (0..plan.partitions).map(|index| self.verify_partition(&plan, index));
            report
                .records
                .insert(plan.target.clone(), counts.sum::<Result<i64>>()?);
        }
        Ok(report)
    }

    /// Returns the number of equal records.
    fn verify_partition(&mut self, plan: &TopicPlan, index: i32) -> Result<i64> {
        let (source, target) = (
            Partition::new(&plan.source, index),
            Partition::new(&plan.target, index),
        );
        let not_copied = || Error::Fatal(format!("{source} has not been copied"));
        if index >= plan.existing {
            return Err(not_copied());
        }
        let hasher = RandomState::new();
        let end = self.source.offset(&source, Bound::End)?;
        let mut originals = Reader::open(&mut self.source, &source, &hasher)?;
        let mut copies = Reader::open(&mut self.target, &target, &hasher)?;
        let stored = copies.unread.clone();
        self.state.journal.catch_up(copies.cluster)?;
        let placement = self
            .state
            .journal
            .placement(copies.cluster, &target)
            .ok_or_else(not_copied)?;
        let mut map = placement.map.clone();
        if let Some(winner) = placement.winner(stored.end) {
            map.splice(winner);
        }
        // A mini-broker target gives such a record its time of arrival.
        let no_timestamp = (
            "timestamp",
            hasher.hash_one(Some((-1_i64).to_be_bytes().as_slice())),
        );
        let (mut next, mut equal) = (0, 0);
        while let Some((offset, original)) = originals.seek(next)? {
            next = offset + 1;
            let at = map.to_target(offset);
            let is_copied = stored.contains(&at) && map.to_source(at) == offset;
            match copies.seek(at)? {
                Some((found, copy)) if is_copied && found == at => {
                    if let Some((field, _)) = FIELDS
                        .iter()
                        .zip(original.iter().zip(&copy))
                        .find(|&(&field, (a, b))| a != b && (field, *a) != no_timestamp)
                    {
                        return Err(Error::Fatal(format!(
                            "offset {offset} of {source} differs in its {field} from offset {at} of {target} on the target"
                        )));
                    }
                    equal += 1;
                }
                // The two sides compact at different times.
                _ if is_copied && plan.settings.is_compacted() => {}
                _ => {
                    return Err(Error::Fatal(format!(
                        "offset {offset} of {source} is missing on the target"
                    )));
                }
            }
        }
        if stored.end > map.target_end {
            return Err(foreign_records(&target));
        }
        if originals.unread.end < end {
            return Err(Error::Fatal(format!(
                "an open transaction hides {source} from offset {} on; run the mirror again, which waits for it",
                originals.unread.end
            )));
        }
        Ok(equal)
    }
}
