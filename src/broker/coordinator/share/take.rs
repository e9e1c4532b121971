//! TAKE: decoded records, each with a receipt.

use std::rc::Rc;
use std::time::Duration;

use super::acquire::{Acquisition, Response};
use crate::api::share::{Delivery, Jobs, Take};
use crate::api::{CrcMode, Now, RequestError, StartAt};
use crate::broker::configs::OffsetReset;
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::share::PendingTake;
use crate::broker::groups::share::cache::{Decoded, Kind};
use crate::broker::groups::share::spans::{Holder, Lock, ShareId};
use crate::broker::read::reader::Reader;
use crate::fs::Fs;
use crate::record::{Isolation, Records};
use crate::storage::{Error, Wanted};

/// A response has at most this size, unless its first record is larger.
const RESPONSE_BYTES_MAX: u64 = 1024 * 1024;

/// The size of a job in a response, without its payload.
const JOB_BYTES: u64 = 64;

struct TakeResponse<'a> {
    reader: Reader<'a>,
    jobs: Jobs,
    bytes_left: u64,
    lock: Lock,
    mono: Duration,
}

impl<F: Fs> Coordinator<'_, F> {
    /// `None` if the connection waits for [`Self::try_take`].
    pub(in crate::broker) fn take_jobs(
        &mut self,
        reader: Reader<'_>,
        take: &Take<'_>,
        now: Now,
    ) -> Result<Option<Jobs>, RequestError> {
        self.store.check_any_online(take.topic)?;
        let pending = Rc::new(PendingTake {
            group: take.queue.into(),
            topic: self.store.find_topic(take.topic)?.1.name.clone(),
            max: take.max,
            lock: take.lock,
            release_on_close: take.release_on_close,
            deadline: now.mono.saturating_add(take.wait),
        });
        let from = take.from.map(|from| match from {
            StartAt::Earliest => OffsetReset::Earliest,
            StartAt::Latest => OffsetReset::Latest,
        });
        self.try_take(reader, &pending, from, now)
    }

    pub(in crate::broker) fn try_take(
        &mut self,
        reader: Reader<'_>,
        take: &Rc<PendingTake>,
        from: Option<OffsetReset>,
        now: Now,
    ) -> Result<Option<Jobs>, RequestError> {
        self.store.check_state_logs()?;
        let config = self.groups.configs.share(&take.group);
        let isolation = config.isolation.unwrap_or(Isolation::Committed);
        let from = from
            .or(config.offset_reset)
            .unwrap_or(OffsetReset::Earliest);
        self.start_sharing(&take.group, &take.topic, (from, isolation), now)?;
        self.groups.shares.note_take(&take.group);
        self.groups.shares.seed_receipts()?;
        let duration = take.lock.unwrap_or(config.lock);
        let mut response = TakeResponse {
            reader,
            jobs: Jobs::default(),
            // A response above the quota would pause the connection, and with it the acknowledgements, until the locks expire.
            bytes_left: reader
                .within_quota(RESPONSE_BYTES_MAX)
                .min(self.store.settings.max_fetch_bytes)
                .min(reader.room().unwrap_or(u64::MAX)),
            lock: Lock {
                holder: take
                    .release_on_close
                    .then_some(Holder::Connection(reader.connection)),
                receipt: None,
                duration,
                until: now.mono.saturating_add(duration),
            },
            mono: now.mono,
        };
        let request = Acquisition {
            reader,
            config,
            isolation,
            max_records: take.max.into(),
            is_exact: true,
            deadline: take.deadline,
        };
        let ids: Vec<_> = self
            .groups
            .shares
            .in_topic(&take.group, &take.topic)
            .values()
            .copied()
            .filter(|id| !self.store.is_offline(id.key))
            .collect();
        let Some(mut errors) = self.acquire(&ids, &request, &mut response, now.mono) else {
            self.groups.shares.park_take(reader.connection, take);
            return Ok(None);
        };
        match errors.pop() {
            Some((_, error)) if response.jobs.deliveries.is_empty() => Err(error),
            _ => Ok(Some(response.jobs)),
        }
    }

    /// Records from `start` on, from the cache if possible. The limits in records and bytes apply if it has no room to read ahead.
    pub(super) fn decode_shared(
        &mut self,
        (id, kind): (ShareId, Kind),
        (start, isolation): (i64, Isolation),
        limits: (u64, u64),
        mono: Duration,
    ) -> Result<Decoded, Error> {
        let cache = &mut self.groups.shares.cache;
        if let Some(cached) = cache
            .take((id, kind))
            .filter(|cached| cached.isolation == isolation && cached.offsets.contains(&start))
        {
            return Ok(cached);
        }
        let limits = cache.room(mono).map_or(limits, |bytes| (u64::MAX, bytes));
        let mut decoded = Decoded {
            offsets: start..start,
            isolation,
            records: Records::new(),
        };
        if let Some(partition) = self.store.partitions.get_mut(id.key) {
            let read = partition.log.read_isolated(
                isolation,
                start,
                limits,
                CrcMode::Check,
                &mut decoded.records,
            )?;
            decoded.offsets.end = read.next_offset;
        }
        Ok(decoded)
    }
}

impl<F: Fs> Response<F> for TakeResponse<'_> {
    fn add(
        &mut self,
        coordinator: &mut Coordinator<'_, F>,
        id: ShareId,
        wanted: &Wanted,
        count: u16,
    ) -> Result<(u64, i64), Error> {
        let start = wanted.offsets.start;
        if self.bytes_left == 0 && !self.jobs.deliveries.is_empty() {
            return Ok((0, start));
        }
        let entry = (id, if count == 1 { Kind::New } else { Kind::Retried });
        let decoded = coordinator.decode_shared(
            entry,
            (start, wanted.isolation),
            (wanted.enough, self.bytes_left),
            self.mono,
        )?;
        let end = decoded.offsets.end.min(wanted.offsets.end);
        let (mut offsets, mut next) = (Vec::new(), end);
        for stored in decoded
            .records
            .iter_from(start)
            .take_while(|stored| stored.offset < end)
        {
            let bytes = stored.record.payload_bytes() as u64;
            let fits = if self.jobs.records.is_empty() {
                self.reader.admits(bytes)
            } else {
                JOB_BYTES + bytes <= self.bytes_left
            };
            if !fits || offsets.len() as u64 == wanted.enough {
                self.bytes_left = if fits { self.bytes_left } else { 0 };
                next = stored.offset;
                break;
            }
            self.bytes_left = self.bytes_left.saturating_sub(JOB_BYTES + bytes);
            self.jobs.records.push(&stored);
            coordinator.store.count_out(id.key, 1, bytes);
            offsets.push(stored.offset);
        }
        let (partition, shares) = (
            coordinator.store.place(id.key).1,
            &mut coordinator.groups.shares,
        );
        shares.advance(id, start..next);
        for &offset in &offsets {
            let receipt = shares.new_receipt();
            shares.lock(
                id,
                offset..offset + 1,
                count,
                Lock {
                    receipt: Some(receipt),
                    ..self.lock
                },
            );
            self.jobs.deliveries.push(Delivery {
                receipt,
                count,
                partition,
            });
        }
        if next < decoded.offsets.end {
            shares.cache.put(entry, decoded, self.mono);
        }
        Ok((offsets.len() as u64, next))
    }
}
