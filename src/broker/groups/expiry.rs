//! Expiry of unused groups.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::configs::GroupConfigs;
use super::{EXPIRY_INTERVAL, Groups, Subscription, SubscriptionId};
use crate::api::share::REPLAY_GROUP_SUFFIX;

impl Groups {
    /// When [`Groups::expire`] wants to be called.
    pub(in crate::broker) fn expiry_due(&self) -> Option<Duration> {
        (!self.is_empty() || !self.classic.is_empty() || !self.heartbeat.is_empty())
            .then_some(self.next_expiry)
    }

    /// Takes note of when each group with committed offsets had members last ([`Committed::note_members`]).
    pub(in crate::broker) fn note_members(&mut self, slack_ms: i64) -> Vec<Rc<[u8]>> {
        let (by_name, subscriptions, wall_ms) = (&self.by_name, &self.subscriptions, self.wall_ms);
        let has_others = |name: &[u8]| {
            std::str::from_utf8(name)
                .is_ok_and(|id| self.classic.has_members(id) || self.heartbeat.has_members(id))
        };
        self.committed.note_members(slack_ms, |name| {
            let group = by_name.get(name);
            let mut ids = group
                .into_iter()
                .flat_map(|group| group.subscriptions.values());
            let has_members = |id: &SubscriptionId| {
                let subscription = subscriptions.get(id.0);
                subscription.is_some_and(|subscription| !subscription.members.is_empty())
            };
            if ids.any(has_members) || has_others(name) {
                wall_ms
            } else {
                group.map_or(i64::MIN, |group| group.used_ms)
            }
        })
    }

    /// Forgets the groups without members in which nobody came, went or committed for `retention_ms`. `age_ms` gives the age of a time. Returns their names.
    pub(in crate::broker) fn expire(
        &mut self,
        retention_ms: i64,
        mono: Duration,
        age_ms: impl Fn(i64) -> i64,
    ) -> BTreeSet<Rc<[u8]>> {
        self.next_expiry = mono.saturating_add(EXPIRY_INTERVAL);
        let mut expired = BTreeSet::new();
        let mut unused = Vec::new();
        for (name, group) in &self.by_name {
            let subscriptions = || {
                group
                    .subscriptions
                    .values()
                    .filter_map(|id| self.subscriptions.get(id.0))
            };
            if subscriptions().all(|subscription| subscription.members.is_empty()) {
                unused.extend(group.subscriptions.values().copied());
                let committed_ms = self.committed.used_ms(name).unwrap_or(i64::MIN);
                let used_ms = group.used_ms.max(committed_ms);
                if age_ms(used_ms) >= retention_ms && !tracks_replays(&self.configs, name) {
                    expired.insert(Rc::clone(name));
                }
            }
        }
        for id in unused {
            if let Some(subscription) = self.subscriptions.get_mut(id.0) {
                let mut parts = subscription.parts.iter().zip(0_u32..);
                let is_needed = parts.any(|(part, number)| {
                    let is_committed = || self.committed.get(subscription.place(number)).is_some();
                    part.is_underway || part.is_owed && !is_committed()
                });
                if !is_needed {
                    subscription.parts = Vec::new();
                }
            }
        }
        for name in &expired {
            let group = self.by_name.get(name);
            let ids = group.map(|group| group.subscriptions.values().copied().collect());
            let ids: Vec<SubscriptionId> = ids.unwrap_or_default();
            for id in ids {
                self.drop_subscription(id);
            }
        }
        let is_in_use =
            |group: &[u8]| self.by_name.contains_key(group) || tracks_replays(&self.configs, group);
        let committed = &mut self.committed;
        expired.extend(committed.expire(retention_ms, age_ms, is_in_use));
        expired
    }

    /// Drops the subscriptions without members and offsets.
    pub(super) fn drop_unused(&mut self) {
        let is_unused = |subscription: &Subscription| {
            subscription.members.is_empty()
                && !self
                    .committed
                    .has_topic(&subscription.group, &subscription.topic)
        };
        let unused: Vec<SubscriptionId> = self
            .subscriptions
            .iter()
            .filter(|(_, subscription)| is_unused(subscription))
            .map(|(id, _)| SubscriptionId(id))
            .collect();
        for id in unused {
            self.drop_subscription(id);
        }
    }
}

/// Whether the group remembers which dead letters of a queue were replayed. It does not expire, because they can outlast it.
fn tracks_replays(configs: &GroupConfigs, group: &[u8]) -> bool {
    let group = str::from_utf8(group).unwrap_or_default();
    let queue = group.strip_suffix(REPLAY_GROUP_SUFFIX);
    queue.is_some_and(|queue| configs.dead_letter_topic(queue).is_some())
}
