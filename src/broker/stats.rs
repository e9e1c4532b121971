//! The figures of STATS.

use std::time::Duration;

use crate::api::{Asked, Histogram, Now, PartitionHealth, Response, Times};

use super::Broker;

/// What the event loop and the schema registry report.
#[derive(Debug, Default)]
pub(super) struct Stats {
    /// Connections now, as the loop told.
    pub(super) connections: u64,
    pub(super) max_connections: usize,
    /// The used part of `--max-memory-bytes`, and the connections that wait for more.
    memory_bytes: usize,
    memory_waiters: usize,
    /// When the TLS certificate expires, and how long it is valid; 0 without one.
    certificate_expiry_ms: u64,
    certificate_lifetime_ms: u64,
    /// Ids that different schemas claim, as of the registry's last request.
    pub(super) schema_id_conflicts: usize,
    /// The registry's size at that time.
    pub(super) schema_entries: usize,
    pub(super) schema_bytes: usize,
    /// The registry's warning about records that can be read in two ways.
    pub(super) schema_warning: Option<String>,
    /// Names the subjects whose Protobuf message indexes depend on the client.
    pub(super) schema_index_warning: Option<String>,
    /// Names the settings of the registry's global context that are not applied.
    pub(super) schema_global_warning: Option<String>,
    /// Says that the records of a container are not on its volume.
    pub(super) volume_warning: Option<String>,
    /// Requests answered in this turn, by [`Asked`].
    answered: [u32; Asked::ALL.len()],
    /// How long the broker had them, by [`Asked`].
    answer_times: [Histogram; Asked::ALL.len()],
    /// Turns of the loop.
    turn_times: Histogram,
}

impl Broker {
    pub(crate) fn set_memory_use(&mut self, bytes: usize, waiters: usize) {
        self.stats.memory_bytes = bytes;
        self.stats.memory_waiters = waiters;
    }

    pub(crate) fn set_certificate_validity(&mut self, expiry_ms: u64, lifetime_ms: u64) {
        self.stats.certificate_expiry_ms = expiry_ms;
        self.stats.certificate_lifetime_ms = lifetime_ms;
    }

    /// Counts requests that are answered in this turn.
    pub(crate) fn count_answers(&mut self, asked: Asked, requests: u32) {
        if let Some(answered) = self.stats.answered.get_mut(asked as usize) {
            *answered += requests;
        }
    }

    /// Takes note of how long a turn of the loop took: so long the broker had the requests that the turn answered. The time that a request waited for
    /// records does not count.
    #[inline]
    pub(crate) fn note_turn(&mut self, took: Duration) {
        let stats = &mut self.stats;
        stats.turn_times.note(took, 1);
        self.store.note_turn(took);
        for (answered, times) in stats.answered.iter_mut().zip(&mut stats.answer_times) {
            if *answered > 0 {
                times.note(took, u64::from(std::mem::take(answered)));
            }
        }
    }

    /// How long things took since the start.
    #[must_use]
    pub(crate) fn times(&self) -> Times<'_> {
        Times {
            fsyncs: self.store.fsync_times(),
            turns: &self.stats.turn_times,
            requests: &self.stats.answer_times,
        }
    }

    /// When the broker started.
    #[must_use]
    pub(crate) fn started(&self) -> Now {
        self.store.started()
    }

    /// The response to STATS, without the number of groups.
    #[cfg(test)]
    pub(crate) fn metrics(&mut self, now: Now) -> Response {
        self.stats(0, now)
    }

    /// STATS.
    pub(super) fn stats(&mut self, group_count: usize, now: Now) -> Response {
        let is_ready = self.store.check_health(now).is_ok();
        let (store, stats) = (&self.store, &self.stats);
        let damaged = store
            .partitions()
            .iter()
            .filter(|it| it.health() == PartitionHealth::Damaged);
        let uptime = now.mono.saturating_sub(self.started().mono);
        let (queues, produced) = (self.groups.shares().counters(), self.store.produced());
        let txn = self.transactions.metrics(now.wall_ms);
        let mut rows = vec![
            ("uptime_ms", whole(uptime.as_millis())),
            ("connections", stats.connections),
            ("topics", small(store.topics().len())),
            ("partitions", u64::from(store.partitions().len())),
            ("groups", small(group_count)),
        ];
        rows.extend(store.metrics());
        rows.extend([
            ("ready", u64::from(is_ready)),
            ("offline_topics", small(store.unserved().len())),
            (
                "coordinators_suspended",
                u64::from(store.logs().state_error().is_some()),
            ),
            ("transactional_ids", txn.ids),
            ("transactions_open", txn.open),
            ("transaction_oldest_ms", txn.oldest_open_ms),
            ("transactions_committed_total", txn.committed),
            ("transactions_aborted_total", txn.aborted),
            ("transactions_timed_out_total", txn.timed_out),
            ("queue_delivered_total", queues.delivered),
            ("queue_accepted_total", queues.accepted),
            ("queue_expired_total", queues.expired),
            ("queue_dead_lettered_total", queues.dead_lettered),
            ("queue_discarded_total", queues.discarded),
            ("queue_lost_total", queues.lost),
            ("buffer_bytes", small(stats.memory_bytes)),
            ("buffer_waiters", small(stats.memory_waiters)),
            ("damaged_partitions", small(damaged.count())),
            ("stored_bytes", store.logs().log_bytes()),
            ("certificate_expiry_ms", stats.certificate_expiry_ms),
            ("certificate_lifetime_ms", stats.certificate_lifetime_ms),
            ("schema_id_conflicts", small(stats.schema_id_conflicts)),
            ("records_produced_total", produced.records_in),
            ("bytes_produced_total", produced.bytes_in),
            ("last_backup_ms", store.logs().last_backup_ms()),
            ("last_check_ms", store.last_check_ms()),
        ]);
        Response::Stats(rows)
    }
}

fn small(n: usize) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}

fn whole(n: u128) -> u64 {
    u64::try_from(n).unwrap_or(u64::MAX)
}
