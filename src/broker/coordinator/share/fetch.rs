//! `ShareFetch`: stored batches, and the ranges of them that a session has acquired.

use std::collections::BTreeMap;
use std::time::Duration;

use super::acquire::{Acquisition, Response};
use crate::api::share::{AcquiredBatches, PartitionId, SessionKey, ShareFetch, ShareFetched};
use crate::api::{ErrorCode, Now, Piece, RequestError};
use crate::broker::configs::OffsetReset;
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::share::spans::{Lock, ShareId};
use crate::broker::read::batches::Room;
use crate::broker::read::reader::Reader;
use crate::broker::read::waiters::Wait;
use crate::fs::Fs;
use crate::record::Isolation;
use crate::storage::{Error, Selection, Wanted};

struct FetchResponse<'a> {
    reader: Reader<'a>,

    /// Each with the offset after its last batch.
    partitions: BTreeMap<ShareId, (AcquiredBatches, i64)>,
    room: Room,
    lock: Lock,
}

impl<F: Fs> Coordinator<'_, F> {
    /// Acquires records of a session's partitions, except in the `refused` topics. `None` if the connection waits, and then calls this again.
    pub(in crate::broker) fn share_fetch(
        &mut self,
        reader: Reader<'_>,
        key: &SessionKey,
        fetch: ShareFetch,
        refused: &BTreeMap<[u8; 16], RequestError>,
        now: Now,
    ) -> Result<Option<ShareFetched>, RequestError> {
        if let Some(error) = self
            .store
            .waiters
            .get(reader.connection)
            .and_then(|waiter| waiter.ended.clone())
        {
            return Err(error);
        }
        let session = self.groups.shares.sessions.get(key)?;
        let (holder, partitions) = (
            Some(session.holder),
            session.partitions.iter().copied().collect::<Vec<_>>(),
        );
        let config = self.groups.configs.share(&key.group);
        let isolation = config.isolation.unwrap_or(Isolation::Uncommitted);
        let from = (
            config.offset_reset.unwrap_or(OffsetReset::Latest),
            isolation,
        );
        let (mut ids, mut fetched) = (Vec::new(), ShareFetched::new());
        for run in partitions.chunk_by(|a, b| a.0 == b.0) {
            let mut started = None;
            for &partition in run {
                let started = started.get_or_insert_with(|| match refused.get(&partition.0) {
                    Some(error) => Err(error.clone()),
                    None => self.start_for_members(&key.group, partition, from, now),
                });
                match self.find_shared(&key.group, partition) {
                    Ok(id) if started.is_ok() => ids.push(id),
                    found => fetched.push((
                        partition,
                        started
                            .clone()
                            .and(found)
                            .map(|_| AcquiredBatches::default()),
                    )),
                }
            }
        }
        let mut response = FetchResponse {
            reader,
            partitions: BTreeMap::new(),
            room: self.store.response_room(
                reader,
                fetch.max_bytes.min(self.store.settings.max_fetch_bytes),
            ),
            lock: Lock {
                holder,
                receipt: None,
                duration: config.lock,
                until: now.mono + config.lock,
            },
        };
        let deadline = if fetched.is_empty() && !ids.is_empty() {
            fetch.deadline
        } else {
            Duration::ZERO
        };
        let request = Acquisition {
            reader,
            config,
            isolation,
            max_records: fetch.max_records,
            is_exact: fetch.is_exact,
            deadline,
        };
        let Some(errors) = self.acquire(&ids, &request, &mut response, now.mono) else {
            return Ok(None);
        };
        let acquired = response
            .partitions
            .into_iter()
            .map(|(id, (batches, _))| (id, Ok(batches)));
        for (id, result) in acquired.chain(errors.into_iter().map(|(id, error)| (id, Err(error)))) {
            fetched.extend(
                self.groups
                    .shares
                    .get(id)
                    .map(|partition| ((partition.topic_id, partition.number), result)),
            );
        }
        Ok(Some(fetched))
    }

    /// Ends the waiting fetch of a member that rejoins. franz-go discards that response, so its records would stay locked until they expire.
    pub(in crate::broker) fn cancel_share_fetch(&mut self, group: &str, member: &str) {
        let key = SessionKey {
            group: group.into(),
            member: member.into(),
        };
        if let Ok(session) = self.groups.shares.sessions.get(&key)
            && self
                .store
                .waiters
                .get(session.connection)
                .is_some_and(|waiter| matches!(waiter.wait, Wait::Queued { .. }))
        {
            self.store.waiters.end_one(
                session.connection,
                RequestError::new(ErrorCode::NotAssigned, "the member rejoined"),
            );
        }
    }

    /// Only a group with members starts reading a topic. Otherwise a leftover session would bring a deleted group back.
    fn start_for_members(
        &mut self,
        group: &str,
        (topic_id, _): PartitionId,
        from: (OffsetReset, Isolation),
        now: Now,
    ) -> Result<(), RequestError> {
        self.store.check_state_logs()?;
        match self
            .store
            .topics
            .find_uuid(topic_id)
            .map(|topic| topic.name.clone())
        {
            Some(topic) if self.groups.heartbeat.has_members(group) => {
                self.start_sharing(group, &topic, from, now)
            }
            _ => Ok(()),
        }
    }
}

impl<F: Fs> Response<F> for FetchResponse<'_> {
    fn add(
        &mut self,
        coordinator: &mut Coordinator<'_, F>,
        id: ShareId,
        wanted: &Wanted,
        count: u16,
    ) -> Result<(u64, i64), Error> {
        let start = wanted.offsets.start;
        let mut selection = Selection::skipping(start);
        if let Some(&(_, batches_end)) = self.partitions.get(&id).filter(|(_, end)| start < *end) {
            // The response has this batch already.
            selection.add(start..batches_end, wanted);
        } else if let Some((partition, limits)) = coordinator
            .store
            .partitions
            .get_mut(id.key)
            .zip(self.room.limits(u64::MAX))
        {
            selection = partition.log.select(wanted, limits)?;
        }
        if selection.records == 0 {
            return Ok((0, selection.next));
        }
        if matches!(&selection.batches, Some((piece @ Piece::Bytes(_), _)) if !self.reader.admits(piece.len()))
        {
            return Ok((0, start));
        }
        let (acquired, batches_end) = self.partitions.entry(id).or_default();
        let mut bytes = 0;
        if let Some((mut piece, end)) = selection.batches {
            self.room.add(&mut piece);
            (bytes, *batches_end) = (piece.len(), end);
            acquired.pieces.push(piece);
        }
        coordinator
            .store
            .count_out(id.key, selection.records, bytes);
        coordinator.groups.shares.advance(id, start..selection.next);
        for offsets in selection.offsets {
            coordinator
                .groups
                .shares
                .lock(id, offsets.clone(), count, self.lock);
            acquired.ranges.push((offsets, count));
        }
        Ok((selection.records, selection.next))
    }
}
