//! Stores one record for each changed partition and turn, and restores them.

use std::rc::Rc;

use crate::api::{Target, quoted};
use crate::broker::coordinator::Coordinator;
use crate::broker::coordinator::offsets_topic::OFFSETS;
use crate::broker::groups::share::snapshot::{Replayed, record_key};
use crate::clock::Clock;
use crate::fs::Fs;
use crate::work::{self, Budget};

impl<F: Fs> Coordinator<'_, F> {
    /// Before the flush: stores dead letters, then appends the changes. Returns whether [`Self::decide_shares`] must follow.
    pub(in crate::broker) fn write_shares(&mut self, clock: &dyn Clock) -> bool {
        let due = self
            .groups
            .shares
            .next_deadline()
            .filter(|_| self.store.state_error().is_none());
        if due.is_none_or(|due| due > clock.now().mono) {
            return false;
        }
        let now = clock.now();
        self.finish_failed(now);
        let budget = Budget::new(work::PHASE / 4);
        for id in self.groups.shares.take_dirty() {
            if let Some((key, value)) = self.groups.shares.next_record(id, budget) {
                drop(
                    self.store
                        .append_state(OFFSETS, &key, Some(value.as_bytes()), now),
                );
            }
        }
        true
    }

    /// After the flush: ends locks and delays, and wakes workers.
    pub(in crate::broker) fn decide_shares(&mut self, clock: &dyn Clock) {
        if self.store.state_error().is_none() {
            let shares = &mut self.groups.shares;
            shares.run_timers(&self.groups.configs, clock.now().mono);
            for id in std::mem::take(&mut shares.woken) {
                self.store.waiters.wake_queued(id.key, id.group, 0);
            }
        }
    }

    /// Replaces all groups. State beyond the end of a log is dropped, because those offsets will be reused.
    pub(in crate::broker) fn restore_shares(&mut self, replayed: Replayed) {
        self.groups.shares.unload();
        for ((group, place), stored) in replayed.0 {
            let group = &Rc::<str>::from(group);
            let (topic, number) = place.split_once('/').unwrap_or_default();
            let keys = (0..=stored.delta_keys).map(|delta| record_key(group, &place, delta));
            let target = Target {
                topic: topic.as_bytes(),
                partition: number.parse().ok(),
            };
            if self.store.unserved.contains_key(topic) {
                self.groups.shares.add_unloaded(group, keys);
            } else if self.store.topics.find(target.topic).is_none() {
                for key in keys {
                    self.groups
                        .committed
                        .forgotten
                        .insert(&topic.into(), key.into());
                }
            } else if let Ok((key, _)) = self.store.find_partition(target)
                && let Some(log) = self.store.log(key)
                && let Some(mut partition) = self.share_partition(group, key, 0)
                && let Some(next) = stored.next_in(partition.topic_id)
            {
                partition.next = next;
                if !log.is_offline() && partition.next > log.written_offset() {
                    partition.next = log.written_offset();
                    log::warn!(
                        "group={} continues at offset={} of {place}, which lost its end",
                        quoted(group.as_bytes()),
                        partition.next
                    );
                }
                self.groups.shares.restore(key, partition, &stored);
            }
        }
    }
}
