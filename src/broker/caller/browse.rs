//! Records, segments and indexes as the page shows them.

use std::time::Duration;

use crate::api::{
    Browsed, IndexRow, IndexRows, OffsetSpec, PartitionOverview, RequestError, RetentionOutlook,
    SegmentOverview, Stretch, Target,
};
use crate::auth::Operation::{Describe, Read};
use crate::auth::Resource::Topic;
use crate::fs::Fs;
use crate::record::StoredRecord;

use super::Caller;

impl<F: Fs> Caller<'_, F> {
    pub(crate) fn resolve(
        &mut self,
        target: Target<'_>,
        spec: OffsetSpec,
    ) -> Result<i64, RequestError> {
        let (isolation, now) = (self.isolation(), self.now());
        self.authorize(Read, Topic(target.topic))?
            .store
            .resolve_isolated(isolation, target, spec, now)
    }

    pub(crate) fn browse(
        &mut self,
        target: Target<'_>,
        stretch: Stretch,
        is_wanted: impl Fn(&StoredRecord<'_>) -> bool,
    ) -> Result<Browsed, RequestError> {
        let reader = self.reader();
        self.authorize(Read, Topic(target.topic))?
            .store
            .browse_as(reader, target, stretch, is_wanted)
    }

    pub(crate) fn await_records(
        &mut self,
        topic: &[u8],
        partitions: impl Iterator<Item = u32>,
        until: Duration,
    ) -> Result<(), RequestError> {
        let connection = self.connection();
        self.authorize(Read, Topic(topic))?
            .store
            .await_records(connection, topic, partitions, until)
    }

    pub(crate) fn index_rows(
        &mut self,
        target: Target<'_>,
        segment: i64,
        max: u64,
    ) -> Result<IndexRows, RequestError> {
        self.authorize(Read, Topic(target.topic))?
            .store
            .index_rows(target, segment, max)
    }

    pub(crate) fn index_probes(
        &mut self,
        target: Target<'_>,
        segment: i64,
        offset: i64,
    ) -> Result<Vec<IndexRow>, RequestError> {
        self.authorize(Read, Topic(target.topic))?
            .store
            .index_probes(target, segment, offset)
    }

    pub(crate) fn time_row(
        &mut self,
        target: Target<'_>,
        segment: i64,
        timestamp: i64,
    ) -> Result<Option<(u64, u64)>, RequestError> {
        self.authorize(Read, Topic(target.topic))?
            .store
            .time_row(target, segment, timestamp)
    }

    pub(crate) fn segment_after(
        &mut self,
        target: Target<'_>,
        base: Option<i64>,
    ) -> Result<Option<SegmentOverview>, RequestError> {
        self.authorize(Describe, Topic(target.topic))?
            .store
            .segment_after(target, base)
    }

    pub(crate) fn retention_outlook(
        &mut self,
        target: Target<'_>,
    ) -> Result<Option<RetentionOutlook>, RequestError> {
        self.authorize(Describe, Topic(target.topic))?
            .store
            .retention_outlook(target)
    }

    pub(crate) fn partition_overview(
        &self,
        target: Target<'_>,
    ) -> Result<PartitionOverview, RequestError> {
        let broker = self.view(Describe, Topic(target.topic))?;
        let mut overview = broker.store.partition_overview(target)?;
        if let Some(found) = broker
            .store
            .partitions
            .get(broker.store.find_partition(target)?.0)
        {
            overview.info.latest = found.log.read_end(self.isolation());
        }
        Ok(overview)
    }

    pub(crate) fn timestamp_at(&mut self, target: Target<'_>, offset: i64) -> Option<i64> {
        self.authorize(Describe, Topic(target.topic))
            .ok()?
            .store
            .timestamp_at(target, offset)
    }
}
