//! Where the partitions end that are read.

#![forbid(unsafe_code)]

use std::time::Instant;

use crate::api::OffsetSpec;
use crate::client::{Admin, Consumer, Error, PartitionOffsets};

use super::super::failure::Stop;
use super::{PARTITIONS_POLL, Part, Parts, Run};

impl Run<'_> {
    /// Where the partitions begin and end now. A broker that does not answer cannot hold up the end of --timeout.
    pub(super) fn offsets_now(&self, admin: &mut Admin) -> Result<Vec<PartitionOffsets>, Error> {
        let limit = self.args.timeout.map(|_| Instant::now() + PARTITIONS_POLL);
        admin.set_limit(limit);
        let offsets = admin.offsets(self.topic);
        admin.set_limit(None);
        offsets
    }

    /// A run without an end reads an offline partition when it is back, and its first poll reports it. Any other run skips it.
    pub(super) fn offline_part(
        &mut self,
        ends: &PartitionOffsets,
        from: OffsetSpec,
    ) -> Option<Part> {
        if !self.args.follow || self.args.to.is_some() {
            self.report_skip(&Error::skipped_offline(self.topic, ends.partition));
            return None;
        }
        Some(Part {
            start: from.lower_bound(ends.earliest, ends.latest),
            end: None,
        })
    }

    /// Stops reading the partitions that have reached their end, or went offline before it. After records of one partition, only that is checked.
    pub(super) fn drop_finished(
        &self,
        consumer: &mut Consumer,
        parts: &mut Parts,
        polled: Option<u32>,
    ) -> Result<(), Error> {
        let (checked, offline) = match polled {
            Some(partition) => (partition..=partition, Vec::new()),
            None => (0..=u32::MAX, consumer.offline()),
        };
        let finished: Vec<_> = parts
            .extract_if(checked, |partition, part| {
                part.is_done(consumer.position(self.topic, *partition))
                    || part.end.is_some() && offline.contains(partition)
            })
            .collect();
        finished
            .iter()
            .try_for_each(|(partition, _)| consumer.pause(self.topic, *partition))
    }

    /// Reads partitions no further than they go now. One that was made anew, or lost its end in a power cut, may never reach the end it had.
    pub(super) fn end_parts(&mut self, admin: &mut Admin, parts: &mut Parts) -> Result<(), Stop> {
        let offsets = self.offsets_now(admin);
        for ends in self.or_again(offsets)?.unwrap_or_default() {
            if let Some(part) = parts.get_mut(&ends.partition) {
                let end = part.end.unwrap_or(ends.latest);
                part.end = Some(end.min(ends.latest));
            }
        }
        Ok(())
    }
}
