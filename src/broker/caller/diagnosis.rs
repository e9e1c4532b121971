//! Collects evidence about groups, and diagnoses them.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::Caller;
use crate::api::{ErrorCode, RequestError};
use crate::auth::Operation::{Read, Write};
use crate::auth::Resource::{Group, Topic};
use crate::broker::diagnosis::Client;
use crate::broker::groups::NAME_BYTES_MAX;
use crate::broker::{Activity, Diagnosis, TopicLags};
use crate::fs::Fs;

const HIDDEN_TOPIC_HINT: &str = "; if its consumers are running, the broker's log may name a permission that they lack on their topic";

impl<F: Fs> Caller<'_, F> {
    /// See [`Client::key`].
    pub(crate) fn client_key(&self) -> u64 {
        let (identity, mut hasher) = (self.identity(), DefaultHasher::new());
        (
            identity.address,
            identity.client_id,
            identity.principal.name(),
        )
            .hash(&mut hasher);
        hasher.finish()
    }

    /// Notes a request of a group's consumer for these topics, whether or not it will be allowed.
    pub(crate) fn observe<'t>(
        &mut self,
        group: &[u8],
        activity: Activity,
        topics: impl IntoIterator<Item = &'t [u8]>,
    ) {
        if !self.is_admitted() || group.len() > NAME_BYTES_MAX {
            return;
        }
        let queue = str::from_utf8(group)
            .ok()
            .filter(|_| activity == Activity::Acquire);
        let dead_letters =
            queue.and_then(|queue| self.general().groups.configs.dead_letter_topic(queue));
        let denied = |operation, topic: &[u8]| {
            let is_denied = topic.len() <= NAME_BYTES_MAX && !self.may(operation, Topic(topic));
            is_denied.then(|| (operation, Some(topic.into())))
        };
        let refused = (!self.may(Read, Group(group)))
            .then_some((Read, None))
            .or_else(|| topics.into_iter().find_map(|topic| denied(Read, topic)))
            .or_else(|| denied(Write, dead_letters?.as_bytes()));
        let (identity, now) = (self.identity(), self.now().mono);
        let client = Client {
            key: self.client_key(),
            connection: self.connection(),
            principal: identity.principal.clone(),
            address: identity.address,
            is_kafka: identity.client_id.is_some(),
        };
        self.own_state()
            .note_request(group, client, activity, refused, now);
    }

    /// It also explains a group that does not exist because its consumers are refused.
    pub(crate) fn diagnose(
        &self,
        group: &[u8],
        lags: &mut TopicLags,
    ) -> Result<Diagnosis, RequestError> {
        let broker = self.view_listed(group)?;
        let diagnosis = broker.diagnose(group, &|resource| self.sees(resource), lags, self.now());
        if !diagnosis.is_problem {
            broker.check_known(group).map_err(|mut error| {
                // A client that is refused its topic never joins, and that request names no group.
                if error.code == ErrorCode::UnknownGroup && broker.security.policy.is_protected() {
                    error.message += HIDDEN_TOPIC_HINT;
                }
                error
            })?;
        }
        Ok(diagnosis)
    }

    /// The offsets after the last stable offset of a partition; 0 if it is hidden.
    pub(crate) fn held_back(&self, topic: &str, partition: u32) -> u64 {
        let log = self.if_visible(Topic(topic.as_bytes())).and_then(|broker| {
            let key = broker.store.partition_keys(topic).get(partition as usize)?;
            Some(&broker.store.partitions.get(*key)?.log)
        });
        log.map_or(0, |log| {
            log.high_watermark().abs_diff(log.last_stable_offset())
        })
    }
}
