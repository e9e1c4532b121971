//! Stores the members and configs of groups beside their offsets, so that a restart causes no rebalance.

use std::collections::BTreeSet;
use std::time::Duration;

use super::offsets_topic::OFFSETS;
use super::state_log::Appended;
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{ApiError, ErrorCode, Now, quoted};
use crate::broker::Broker;
use crate::broker::groups::classic::stored as classic;
use crate::broker::groups::metadata::{self, Key, Replayed};
use crate::broker::groups::share::snapshot;
use crate::broker::groups::{check_name, configs, heartbeat};
use crate::clock::Clock;
use crate::fs::Fs;

/// Key, value and append result of each record of a flush.
type InFlight = Vec<(Vec<u8>, Option<Vec<u8>>, Appended)>;

fn is_retriable(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::Storage | ErrorCode::DiskFull)
}

impl<F: Fs> Broker<F> {
    /// Before the flush: appends the membership changes of this turn.
    pub(in crate::broker) fn write_metadata(&mut self, clock: &dyn Clock) -> InFlight {
        self.collect_metadata();
        match self.groups.backlog.due() {
            Some(due) if due <= clock.now().mono => self.append_metadata(clock.now()),
            _ => Vec::new(),
        }
    }

    /// After the flush: queues again what was not stored.
    pub(in crate::broker) fn decide_metadata(&mut self, records: InFlight, clock: &dyn Clock) {
        if !records.is_empty()
            && let Some(error) = self.retry_metadata(records, clock.now().mono, Self::state_error)
        {
            log::debug!("group metadata is not stored yet: {error}");
        }
    }

    /// Appends all changes, due or not, so that the next sync of tombstones includes them.
    pub(super) fn append_metadata_for_sync(&mut self, now: Now) -> InFlight {
        self.collect_metadata();
        let records = self.append_metadata(now);
        if let Some(run) = records
            .iter()
            .rev()
            .find_map(|(.., appended)| appended.as_ref().ok())
        {
            self.groups
                .committed
                .forgotten
                .note_end(run.first_offset + 1);
        }
        records
    }

    fn collect_metadata(&mut self) {
        self.groups.backlog.add(&mut self.classic.changes);
        self.groups.backlog.add(self.groups.heartbeat.changes());
    }

    fn append_metadata(&mut self, now: Now) -> InFlight {
        let changes = self.groups.backlog.take().0;
        if self.check_commits().is_err() || self.ownership.is_refused() {
            return Vec::new();
        }
        // No record may overtake one that failed: a group would be stable without its assignments.
        let mut failure = None;
        let append = |(key, value): (Vec<u8>, Option<Vec<u8>>)| {
            let appended = match failure.take() {
                Some(error) => Err(error),
                None => self.append_state(OFFSETS, &key, value.as_deref(), now),
            };
            failure = appended.as_ref().err().cloned().filter(is_retriable);
            (key, value, appended)
        };
        changes.into_iter().map(append).collect()
    }

    /// Queues the records again that failed for a reason that may pass. Returns the first error.
    pub(super) fn retry_metadata(
        &mut self,
        records: InFlight,
        mono: Duration,
        error_of: impl Fn(&Self, Appended) -> Option<ApiError>,
    ) -> Option<ApiError> {
        let mut first = None;
        for (key, value, appended) in records {
            if let Some(error) = error_of(self, appended) {
                if is_retriable(&error) {
                    self.groups.backlog.retry(key, value, mono);
                }
                first.get_or_insert(error);
            }
        }
        first
    }

    /// Rebuilds offsets, configs and members at startup.
    pub(super) fn replay_groups(&mut self, now: Now) {
        let (mut classic_groups, mut consumer_groups) = (Replayed::default(), Replayed::default());
        let mut shares = snapshot::Replayed::default();
        self.replay_state(OFFSETS, |broker, stored| {
            let Some(key) = stored.record.key.and_then(Key::parse) else {
                return broker.load_record(stored);
            };
            let value = stored.record.value;
            let applied = match key.tag.as_str() {
                classic::GROUP_TAG | classic::MEMBER_TAG => classic_groups.apply(key, value),
                heartbeat::GROUP_TAG | heartbeat::MEMBER_TAG => consumer_groups.apply(key, value),
                snapshot::TAG => shares.apply(key, value),
                configs::TAG => serde_json::from_slice(value.unwrap_or(b"{}"))
                    .map(|overrides| broker.groups.configs.set(&key.group, overrides)),
                _ => return broker.load_record(stored),
            };
            if let Err(error) = applied {
                log::warn!(
                    "{} has invalid group metadata at offset {}: {error}",
                    OFFSETS.topic,
                    stored.offset
                );
            }
        });
        if self.check_commits().is_err() {
            return;
        }
        self.restore_shares(shares);
        self.classic.restore(classic_groups, now.mono);
        let groups = &mut self.groups;
        groups
            .heartbeat
            .restore(consumer_groups, &self.topics, &groups.configs, now.mono);
        // A crash while a group changed its kind can leave records of both.
        let both = self
            .classic
            .ids_from("")
            .filter(|id| groups.heartbeat.contains(id));
        for id in both.map(str::to_owned).collect::<Vec<_>>() {
            self.evict(
                &id,
                "the broker stopped while the group changed its protocol",
                now,
            );
            self.drop_empty_metadata(id.as_bytes());
        }
    }

    /// Makes the groups rejoin whose offsets this startup moved back. Their members would otherwise skip the new records below their old positions.
    pub(super) fn evict_rewound(&mut self, now: Now) {
        let rewound = self
            .groups
            .committed
            .pending_groups()
            .filter_map(|group| std::str::from_utf8(group).ok());
        for id in rewound.map(str::to_owned).collect::<BTreeSet<_>>() {
            self.evict(&id, "a log lost records that the group had read", now);
        }
    }

    fn evict(&mut self, group: &str, reason: &str, now: Now) {
        self.classic.evict(group, reason, now.mono);
        self.groups.heartbeat.evict(group, reason, now.mono);
    }

    /// Sets group configs durably; a value of `default` removes an override. The `user` is stored with a new dead-letter topic.
    pub(in crate::broker) fn alter_group_configs(
        &mut self,
        group: &str,
        changes: &[(&str, &str)],
        user: Option<String>,
        validate_only: bool,
        now: Now,
    ) -> Result<(), ApiError> {
        check_name(group.as_bytes())?;
        self.check_commits()?;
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
        let run = self.append_state(OFFSETS, &metadata::key(&[configs::TAG, group]), value, now)?;
        self.sync_state(OFFSETS, run.first_offset + 1, now)?;
        log::info!("group={} has configs={json}", quoted(group.as_bytes()));
        self.groups.configs.set(group, overrides);
        self.groups.shares.wake_group(group);
        Ok(())
    }
}
