//! Stores the members and configs of groups beside their offsets, so that a restart causes no rebalance.

use super::offsets_topic::OFFSETS;
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{Now, RequestError, quoted};
use crate::broker::coordinator::Coordinator;
use crate::broker::groups::{check_name, configs, metadata};
use crate::clock::Clock;
use crate::fs::Fs;

impl<F: Fs> Coordinator<'_, F> {
    /// Before the flush: appends the membership changes that are not stored yet.
    pub(in crate::broker) fn write_metadata(&mut self, clock: &dyn Clock) {
        self.collect_metadata();
        if !self.groups.backlog.is_empty() {
            drop(self.append_metadata(clock.now()));
        }
    }

    pub(super) fn collect_metadata(&mut self) {
        self.groups.backlog.add(&mut self.groups.classic.changes);
        self.groups.backlog.add(self.groups.heartbeat.changes());
    }

    /// Returns the offset after the last record, or 0 if there is none.
    pub(super) fn append_metadata(&mut self, now: Now) -> Result<i64, RequestError> {
        let backlog = std::mem::take(&mut self.groups.backlog);
        let end = backlog.records().try_fold(0, |_, (key, value)| {
            self.store.append_state(OFFSETS, key, value, now)
        });
        self.groups.backlog = backlog;
        end
    }

    /// After a flush or sync: the appended changes are stored, unless a state log has failed.
    pub(in crate::broker) fn confirm_metadata(&mut self) {
        if self.store.state_error().is_none() || self.groups.backlog.is_too_large() {
            self.groups.backlog.clear();
        }
    }

    /// Sets group configs durably; a value of `default` removes an override. The `user` is stored with a new dead-letter topic.
    pub(in crate::broker) fn alter_group_configs(
        &mut self,
        group: &str,
        changes: &[(&str, &str)],
        user: Option<String>,
        validate_only: bool,
        now: Now,
    ) -> Result<(), RequestError> {
        check_name(group.as_bytes())?;
        self.store.check_commits()?;
        let mut overrides = self.groups.configs.altered(group, changes)?;
        if changes.iter().any(|(name, _)| *name == DEAD_LETTER_TOPIC) {
            overrides.remove(configs::DEAD_LETTER_SETTER);
            if let Some(topic) = overrides.get(DEAD_LETTER_TOPIC) {
                self.prepare_dead_letters(group, topic, validate_only, now)?;
                overrides.extend(user.map(|user| (configs::DEAD_LETTER_SETTER.to_owned(), user)));
            }
        }
        if validate_only {
            return Ok(());
        }
        let json = serde_json::json!(overrides).to_string();
        let value = (!overrides.is_empty()).then_some(json.as_bytes());
        let end =
            self.store
                .append_state(OFFSETS, &metadata::key(&[configs::TAG, group]), value, now)?;
        self.store.sync_state(OFFSETS, end, now)?;
        log::info!("group={} has configs={json}", quoted(group.as_bytes()));
        self.groups.configs.set(group, overrides);
        self.groups.shares.wake_group(group);
        Ok(())
    }
}
