//! Acquiring records and waiting for them, for TAKE and `ShareFetch` alike. Records are read first and locked second, so a failed read locks nothing.

use std::time::Duration;

use crate::api::{ConnectionId, RequestError};
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::configs::ShareConfig;
use crate::broker::groups::share::spans::{Holder, ShareId};
use crate::broker::read::reader::Reader;
use crate::broker::read::waiters::Wait;
use crate::fs::Fs;
use crate::record::Isolation;
use crate::storage::{Error, Wanted};
use crate::work::{self, Budget};

/// The form in which a protocol delivers records.
pub(super) trait Response<F: Fs> {
    /// Reads the first wanted records, adds them and locks them. Returns their number and the offset after all that was added or skipped,
    /// which is the first wanted one if nothing fits.
    fn add(
        &mut self,
        coordinator: &mut Coordinator<'_, F>,
        id: ShareId,
        wanted: &Wanted,
        delivery: u16,
    ) -> Result<(u64, i64), Error>;
}

/// One attempt to acquire records.
#[derive(Debug)]
pub(super) struct Acquisition<'a> {
    pub(super) reader: Reader<'a>,
    pub(super) config: ShareConfig,
    pub(super) isolation: Isolation,
    pub(super) max_records: u64,
    /// Whether `max_records` holds within a batch.
    pub(super) is_exact: bool,
    pub(super) deadline: Duration,
}

impl<F: Fs> Coordinator<'_, F> {
    /// Fills the response from partitions of one group, and returns their errors. `None` if the connection waits.
    pub(super) fn acquire(
        &mut self,
        ids: &[ShareId],
        request: &Acquisition<'_>,
        response: &mut impl Response<F>,
        mono: Duration,
    ) -> Option<Vec<(ShareId, RequestError)>> {
        self.store.last_heard = mono;
        work::charge(ids.len() * 4 * work::ITEM);
        let mut ready = ids.to_vec();
        ready.retain(|&id| self.may_deliver(id, &request.config, request.isolation));
        self.groups.shares.sort_fairly(&mut ready);
        let (mut left, mut errors, budget) = (
            request.max_records,
            Vec::new(),
            Budget::new(work::PHASE / 2),
        );
        for id in ready {
            if left == 0 || budget.is_spent() {
                break;
            }
            let before = left;
            if before == request.max_records {
                self.groups.shares.note_served(id);
            }
            // Records that are locked already must be delivered. The next request gets the error.
            if let Err(error) = self.acquire_from(id, request, response, &mut left, budget)
                && left == before
            {
                errors.push((id, error));
            }
        }
        let is_interrupted = budget.is_spent() || request.reader.wants_memory();
        if left < request.max_records
            || !errors.is_empty()
            || request.deadline <= mono && !is_interrupted
        {
            self.end_share_wait(request.reader.connection);
            return Some(errors);
        }
        let group = ids.first().map_or(0, |id| id.group);
        if !self.store.waiters.enqueue(
            request.reader.connection,
            group,
            ids.iter().map(|id| id.key).collect(),
            request.deadline,
        ) {
            // Too many partitions are followed, so this connection polls.
            self.store.waiters.retry(request.reader.connection, mono);
        }
        if budget.is_spent() {
            self.store.waiters.wake_one(request.reader.connection);
        } else {
            self.wake_successors(request.reader.connection);
        }
        None
    }

    fn may_deliver(&self, id: ShareId, config: &ShareConfig, isolation: Isolation) -> bool {
        self.store.partitions.get(id.key).is_some_and(|partition| {
            let log = &partition.log;
            log.is_offline()
                || self
                    .groups
                    .shares
                    .candidate(id, log.read_end(isolation), config)
                    .is_some()
        })
    }

    fn acquire_from(
        &mut self,
        id: ShareId,
        request: &Acquisition<'_>,
        response: &mut impl Response<F>,
        left: &mut u64,
        budget: Budget,
    ) -> Result<(), RequestError> {
        let log = &self.store.written(id.key)?.log;
        let (log_start, end) = (log.log_start_offset(), log.read_end(request.isolation));
        while *left > 0
            && !budget.is_spent()
            && let Some(candidate) = self.groups.shares.candidate(id, end, &request.config)
            && (!candidate.is_suspect || *left == request.max_records)
        {
            let (start, end) = (candidate.offsets.start, candidate.offsets.end);
            if start < log_start {
                let deleted = log_start.min(end).abs_diff(start);
                self.groups
                    .shares
                    .count_jobs(id, |jobs| jobs.deleted += deleted);
                self.skip_lost(id, start..log_start.min(end), "deleted");
                continue;
            }
            let enough = candidate.max_records.min(*left);
            let wanted = Wanted {
                offsets: candidate.offsets,
                isolation: request.isolation,
                enough,
                max_records: if request.is_exact {
                    enough
                } else {
                    candidate.max_records
                },
            };
            match response.add(self, id, &wanted, candidate.deliveries.saturating_add(1)) {
                Ok((_, next)) if next == start => break,
                Ok((0, next)) => self.groups.shares.finish(id, start..next),
                Ok(_) if candidate.is_suspect => *left = 0,
                Ok((records, _)) => *left = left.saturating_sub(records),
                Err(Error::Corrupt(damage)) if damage.next > start => {
                    self.store.stats.corrupt_records += 1;
                    self.skip_lost(id, start..damage.next.min(end), "corrupt");
                }
                Err(error) => return Err(self.store.explain_error(id.key, &error)),
            }
        }
        Ok(())
    }

    /// Only the first waiter of a partition is woken. After its attempt, this wakes the next one wherever records are left.
    fn wake_successors(&mut self, connection: ConnectionId) {
        let Some(Wait::Queued {
            group,
            ticket,
            keys,
        }) = self
            .store
            .waiters
            .get(connection)
            .map(|waiter| &waiter.wait)
        else {
            return;
        };
        let (ticket, mut config) = (*ticket, None);
        let ids = keys
            .iter()
            .map(|&key| ShareId { group: *group, key })
            .filter(|&id| {
                self.groups.shares.get(id).is_some_and(|partition| {
                    let config =
                        config.get_or_insert_with(|| self.groups.configs.share(&partition.group));
                    self.may_deliver(
                        id,
                        config,
                        config.isolation.unwrap_or(Isolation::Uncommitted),
                    )
                })
            });
        for id in ids.collect::<Vec<_>>() {
            self.store.waiters.wake_queued(id.key, id.group, ticket + 1);
        }
    }

    /// Ends any wait of the connection, and passes its turn on if it waited in a share group.
    pub(in crate::broker) fn end_share_wait(&mut self, connection: ConnectionId) {
        self.wake_successors(connection);
        self.store.waiters.remove(connection);
        self.groups.shares.end_take(connection);
    }

    /// Ends the sessions and locks that depend on a closed connection.
    pub(in crate::broker) fn disconnect_worker(&mut self, connection: ConnectionId) {
        let groups = &mut *self.groups;
        let sessions = groups.shares.sessions.disconnect(connection);
        for holder in sessions.into_iter().chain([Holder::Connection(connection)]) {
            groups.shares.release_all(holder, &groups.configs);
        }
    }
}
