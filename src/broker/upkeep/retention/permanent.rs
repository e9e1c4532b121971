//! Permanent topics under `--retention-total-bytes`: the smallest are spared, and the others get a
//! warning before their first loss.

use std::collections::HashSet;

use crate::api::{PartitionKey, counted};
use crate::broker::registry::{Topic, is_internal};
use crate::broker::store::Store;
use crate::fs::Fs;
use crate::storage::Log;
use crate::storage::cleanup::permanent::{Rank, spared};
use crate::storage::cleanup::retention::Reason;

/// Whether only trims are known to have deleted from a log.
pub(super) fn is_complete<F: Fs>(log: &Log<F>) -> bool {
    log.log_start_offset() == 0 || matches!(log.last_deletion(), Some((_, Reason::LogStart)))
}

impl<F: Fs> Store<F> {
    fn is_permanent(&self, topic: &Topic) -> bool {
        !is_internal(&topic.name) && self.in_force(Some(&topic.overrides)).is_permanent()
    }

    pub(in crate::broker) fn spared_topics(&self) -> HashSet<String> {
        let permanent = self.topics.iter().filter(|topic| self.is_permanent(topic));
        let rank = |topic: &Topic| Rank {
            has_lost_records: self.logs_of(topic).any(|log| log.log_start_offset() > 0),
            bytes: self.logs_of(topic).map(Log::bytes).sum(),
        };
        let ranks = permanent.map(|it| (rank(it), &*it.name));
        spared(ranks.collect(), self.settings.retention_total_bytes)
            .map(str::to_owned)
            .collect()
    }

    pub(in crate::broker) fn permanent_topics_warning(&self) -> Option<String> {
        if !self.is_total_nearly_full() {
            return None;
        }
        let spared = self.spared_topics();
        let mut at_risk = self.topics.iter().filter(|topic| {
            self.is_permanent(topic)
                && !spared.contains(&*topic.name)
                && self.logs_of(topic).all(is_complete)
        });
        let name = &at_risk.next()?.name;
        let others = match at_risk.count() {
            0 => String::new(),
            count => format!(" and {}", counted(count, "more topic")),
        };
        Some(format!(
            "--retention-total-bytes is nearly reached, and will delete records of {name}{others} \
             despite an unlimited retention.ms. It spares such topics only up to a sixteenth of \
             the limit together. To keep the records, raise the limit"
        ))
    }

    pub(super) fn log_first_loss_to_total(&self, key: PartitionKey) {
        if self.topic_of(key).is_some_and(|it| self.is_permanent(it)) {
            let (topic, number) = self.place(key);
            log::warn!(
                "--retention-total-bytes has begun to delete from topic={topic} \
                 partition={number}, whose retention.ms is unlimited"
            );
        }
    }
}
