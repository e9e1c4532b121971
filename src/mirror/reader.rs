//! Reads a partition's committed records as digests, so that memory does not depend on the compression ratio.

use std::collections::VecDeque;
use std::ops::Range;

use super::batches::{Digest, Fetched};
use crate::kafka_client::{Bound, Cluster, FETCH_BYTES, Partition, Result};

pub(super) struct Reader<'a> {
    pub(super) cluster: &'a mut Cluster,
    partition: &'a Partition,
    /// From the log start offset to the last stable offset, as they were at the opening.
    pub(super) stored: Range<i64>,
    /// Whether compaction had removed any of the offsets that were read.
    pub(super) has_gaps: bool,
    unread: Range<i64>,
    records: VecDeque<Digest>,
}

impl<'a> Reader<'a> {
    pub(super) fn open(cluster: &'a mut Cluster, partition: &'a Partition) -> Result<Self> {
        let stored =
            cluster.offset(partition, Bound::Start)?..cluster.offset(partition, Bound::Stable)?;
        Ok(Self {
            cluster,
            partition,
            unread: stored.clone(),
            stored,
            has_gaps: false,
            records: VecDeque::new(),
        })
    }

    /// The first record at or after `offset`. It never moves back.
    pub(super) fn seek(&mut self, offset: i64) -> Result<Option<Digest>> {
        while self
            .records
            .pop_front_if(|record| record.offset < offset)
            .is_some()
        {}
        self.unread.start = self.unread.start.max(offset);
        while self.records.is_empty() && !self.unread.is_empty() {
            let position = [(self.partition.clone(), self.unread.start)];
            self.cluster
                .fetch(&position, FETCH_BYTES, 500, &mut |partition, result| {
                    let fetched = Fetched::parse(partition, result, self.unread.clone())?;
                    self.unread.start = fetched.range.end;
                    self.has_gaps |= fetched.has_gaps;
                    fetched.for_each(|head, offset, record, headers| {
                        self.records
                            .push_back(Digest::new(head, offset, record, headers));
                        Ok(())
                    })
                })?;
        }
        Ok(self.records.front().copied())
    }

    /// Visits the stored records within `offsets`.
    pub(super) fn scan(
        &mut self,
        offsets: Range<i64>,
        mut visit: impl FnMut(Digest),
    ) -> Result<()> {
        self.unread = offsets.start.max(self.stored.start)..offsets.end.min(self.stored.end);
        self.records.clear();
        while self.seek(0)?.is_some() {
            self.records.drain(..).for_each(&mut visit);
        }
        Ok(())
    }

    pub(super) fn last_before(&mut self, mut end: i64) -> Result<Option<Digest>> {
        let (mut last, mut window) = (None, 4_i64);
        while last.is_none() && end > self.stored.start {
            self.scan(end - window..end, |record| last = Some(record))?;
            (end, window) = (end - window, window.saturating_mul(4));
        }
        Ok(last)
    }
}
