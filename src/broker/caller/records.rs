//! Appends and fetches.

use std::time::Duration;

use crate::api::{
    AppendedBatch, FetchPart, FetchSize, FetchedPart, Payload, RequestError, Run, Target,
};
use crate::auth::Operation::{Create, Describe, IdempotentWrite, Read, Write};
use crate::auth::Resource::{Cluster, Topic};
use crate::broker::Broker;
use crate::fs::Fs;
use crate::record::PlainRecord;

use super::Caller;

impl<F: Fs> Caller<'_, F> {
    /// Appends a run of records to one target, with one check for all of them. Creating the topic needs its own permission.
    #[inline]
    pub(crate) fn append_many<'p>(
        &mut self,
        target: Target<'_>,
        first: &Payload<'p>,
        more: impl Iterator<Item = PlainRecord<'p>>,
    ) -> (Option<Run>, Option<RequestError>) {
        let now = self.now();
        match self.authorize_append(target.topic) {
            Ok(broker) => {
                let (run, error) = broker.append_many(target, first, more, now);
                (run, error.map(Into::into))
            }
            Err(error) => (None, Some(error)),
        }
    }

    #[inline]
    fn authorize_append(&mut self, topic: &[u8]) -> Result<&mut Broker<F>, RequestError> {
        if !self.may(Create, Topic(topic)) {
            let broker = self.authorize(Write, Topic(topic))?;
            if broker.partition_count(topic).is_none() && broker.creates_topics() {
                self.authorize(Create, Topic(topic))?;
            }
        }
        self.authorize_change(Write, Topic(topic))
    }

    pub(crate) fn append_encoded(
        &mut self,
        target: Target<'_>,
        batch: &[u8],
        knows_zstd: bool,
    ) -> Result<AppendedBatch, RequestError> {
        let now = self.now();
        Ok(self
            .authorize_change(Write, Topic(target.topic))?
            .append_encoded(target, batch, knows_zstd, now)?)
    }

    pub(crate) fn new_producer_id(&self) -> Result<i64, RequestError> {
        Ok(self.view(IdempotentWrite, Cluster)?.new_producer_id()?)
    }

    pub(crate) fn largest_timestamp(
        &mut self,
        target: Target<'_>,
    ) -> Result<Option<i64>, RequestError> {
        Ok(self
            .authorize(Describe, Topic(target.topic))?
            .largest_timestamp(target)?)
    }

    /// One result for each part; `None` if the fetch waits. A fetch with a refused part does not wait.
    pub(crate) fn fetch_batches(
        &mut self,
        mut parts: Vec<FetchPart>,
        mut size: FetchSize,
    ) -> Option<Vec<Result<FetchedPart, RequestError>>> {
        let (connection, now) = (self.connection(), self.now());
        let mut refusals = Vec::with_capacity(parts.len());
        parts.retain(|part| {
            let refusal = self.check(Read, Topic(part.topic.as_bytes())).err();
            let is_allowed = refusal.is_none();
            refusals.push(refusal);
            is_allowed
        });
        if parts.len() < refusals.len() {
            size.wait = Duration::ZERO;
        }
        let mut fetched = self
            .own_state()
            .fetch_batches(connection, parts, size, now)?
            .into_iter();
        let results = refusals.into_iter().filter_map(|refusal| match refusal {
            Some(error) => Some(Err(error)),
            None => Some(fetched.next()?.map_err(Into::into)),
        });
        Some(results.collect())
    }

    pub(crate) fn resume_fetch(&mut self) -> Option<Vec<Result<FetchedPart, RequestError>>> {
        let (connection, now) = (self.connection(), self.now());
        let fetched = self.own_state().resume_fetch(connection, now)?;
        Some(fetched.into_iter().map(|part| Ok(part?)).collect())
    }
}
