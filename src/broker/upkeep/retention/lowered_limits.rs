//! Warns when a start lowers a limit of retention so far that stored records go, as a typing error
//! does. It only reads the logs, and changes neither what is deleted nor when.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Retention;
use crate::api::units::span;
use crate::api::{Now, PartitionKey, counted};
use crate::broker::configs::{InForce, Lowered, keys};
use crate::broker::logs::Logs;
use crate::broker::logs::registry::is_internal;
use crate::broker::warnings::{format_bytes, value_in_words};
use crate::fs::Fs;
use crate::storage::cleanup::preview::Losses;
use crate::storage::cleanup::retention::Reason;
use crate::storage::data_dir::settings::{TOTAL_BYTES, flag};
use crate::storage::{Log, LogSettings};

/// Records that expire within this time after the start count as deleted by it.
const LOOKAHEAD_MS: i64 = 15 * 60_000;

/// How long the warning lasts after the first deletion.
const AFTERMATH: Duration = Duration::from_mins(15);

/// The number of topics that the warning names.
const NAMED_TOPICS: usize = 3;

#[derive(Debug, Default)]
pub(super) struct LoweredLimits {
    /// Empty once a forecast has found nothing to delete.
    limits: Vec<Lowered>,
    /// The wall-clock time up to which the forecast looks.
    horizon_ms: i64,
    forecast: Forecast,
    first_deletion: Option<Duration>,
}

impl LoweredLimits {
    pub(super) fn new(limits: Vec<Lowered>, now: Now) -> Self {
        Self {
            limits,
            horizon_ms: now.wall_ms.saturating_add(LOOKAHEAD_MS),
            ..Self::default()
        }
    }
}

/// What the lowered limits delete, and the earlier ones would have kept.
#[derive(Debug, Default)]
struct Forecast {
    /// By the settings of topics.
    records: u64,
    /// By the total limit.
    bytes: u64,
    topics: BTreeSet<String>,
}

impl Forecast {
    fn describe(&self) -> String {
        let amount = match (self.records, format_bytes(self.bytes)) {
            (0, bytes) => format!("at least {bytes} of records"),
            (records, _) if self.bytes == 0 => counted(records, "record"),
            (records, bytes) => format!(
                "{}, and more for an excess of {bytes},",
                counted(records, "record")
            ),
        };
        let names: Vec<_> = self.topics.iter().take(NAMED_TOPICS).cloned().collect();
        let others = match self.topics.len() - names.len() {
            0 => String::new(),
            count => format!(" and {}", counted(count, "more topic")),
        };
        let caution = match self.bytes {
            0 => "",
            _ => " (whole segments go, so possibly all records)",
        };
        format!("{amount} from {}{others}{caution}", names.join(", "))
    }
}

impl Retention {
    /// Call it at startup, once the logs are open.
    pub(in crate::broker) fn announce_lowered_limits<F: Fs>(
        &mut self,
        logs: &mut Logs<F>,
        now: Now,
    ) {
        self.forecast_lowered_limits(logs, now);
        if let Some(warning) = self.lowered_limits_warning(now) {
            log::warn!("{warning}");
        }
    }

    /// Repeats the forecast until the deletion begins, because a topic may get its own setting.
    pub(in crate::broker) fn forecast_lowered_limits<F: Fs>(
        &mut self,
        logs: &mut Logs<F>,
        now: Now,
    ) {
        let state = &self.lowered;
        if state.limits.is_empty() || state.first_deletion.is_some() {
            return;
        }
        let (limits, at_ms) = (state.limits.clone(), state.horizon_ms.max(now.wall_ms));
        let mut forecast = Forecast::default();
        for (topic, records) in Self::kept_by_undoing(logs, [&[], &limits], at_ms) {
            forecast.records += records;
            forecast.topics.insert(topic);
        }
        if let Some(earlier) = limits.iter().find_map(Lowered::earlier_total) {
            self.add_excess_bytes(logs, earlier, &mut forecast);
        }
        let mut harmful = limits.clone();
        harmful.retain(|limit| match limit.name {
            TOTAL_BYTES => forecast.bytes > 0,
            _ => forecast.records > 0 && Self::deletes_records(logs, *limit, &limits, at_ms),
        });
        let state = &mut self.lowered;
        (state.limits, state.forecast) = (harmful, forecast);
    }

    /// Whether one of the lowered `limits` deletes records, either alone or beside the others.
    fn deletes_records<F: Fs>(
        logs: &mut Logs<F>,
        limit: Lowered,
        limits: &[Lowered],
        at_ms: i64,
    ) -> bool {
        let mut others = limits.to_vec();
        others.retain(|it| it.name != limit.name);
        !Self::kept_by_undoing(logs, [&others, limits], at_ms).is_empty()
            || !Self::kept_by_undoing(logs, [&[], &[limit]], at_ms).is_empty()
    }

    /// The records of each topic that expire if only the first changes are undone, but not if the
    /// second ones are.
    fn kept_by_undoing<F: Fs>(
        logs: &mut Logs<F>,
        changes: [&[Lowered]; 2],
        at_ms: i64,
    ) -> Vec<(String, u64)> {
        let current = logs.in_force_for_deletion(None).broker;
        let defaults = changes.map(|undone| current.clone().before(undone));
        let mut affected = Vec::new();
        for topic in logs.topics.iter().filter(|it| !is_internal(&it.name)) {
            let [first, second] = defaults.each_ref().map(|broker| InForce {
                broker,
                topic: Some(&topic.overrides),
            });
            if first.log_config() != second.log_config() {
                let settings = [first.log_settings(), second.log_settings()];
                affected.push((topic.name.to_string(), topic.partitions.clone(), settings));
            }
        }
        let mut kept = Vec::new();
        for (name, keys, settings) in affected {
            let [first, second] = settings.map(|it| Self::expired_records(logs, &keys, it, at_ms));
            if first > second {
                kept.push((name, first - second));
            }
        }
        kept
    }

    fn expired_records<F: Fs>(
        logs: &mut Logs<F>,
        keys: &[PartitionKey],
        settings: LogSettings,
        at_ms: i64,
    ) -> u64 {
        let mut losses = Losses::default();
        for &key in keys {
            if let Some(partition) = logs.partitions.get_mut(key)
                && !partition.log.is_offline()
                && let Err(error) = partition.log.preview(settings, at_ms, &mut losses)
            {
                // Retention reports the error when it gets there.
                log::debug!("{error}");
            }
        }
        losses.due + losses.delayed
    }

    fn add_excess_bytes<F: Fs>(&self, logs: &Logs<F>, earlier_limit: u64, forecast: &mut Forecast) {
        let spared = logs.spared_topics();
        let (mut total, mut deletable, mut names) = (0, 0, Vec::new());
        for topic in logs.topics.iter() {
            let bytes: u64 = logs.logs_of(topic).map(Log::bytes).sum();
            total += bytes;
            if bytes > 0 && !self.is_exempt(logs, topic) && !spared.contains(&*topic.name) {
                deletable += bytes;
                names.push(topic.name.to_string());
            }
        }
        let excess = |limit: u64| u64::saturating_sub(total, limit).min(deletable);
        forecast.bytes =
            excess(logs.settings.retention_total_bytes).saturating_sub(excess(earlier_limit));
        if forecast.bytes > 0 {
            forecast.topics.extend(names);
        }
    }

    /// Call it for each segment that retention deletes.
    pub(super) fn note_deletion_under_lowered_limits<F: Fs>(
        &mut self,
        logs: &Logs<F>,
        key: PartitionKey,
        reason: Reason,
        now: Now,
    ) {
        let topics = &self.lowered.forecast.topics;
        let is_affected = logs
            .topic_of(key)
            .is_some_and(|it| topics.contains(&*it.name));
        if is_affected && reason != Reason::LogStart {
            let state = &mut self.lowered;
            state.first_deletion.get_or_insert(now.mono);
        }
    }

    pub(in crate::broker) fn lowered_limits_warning(&self, now: Now) -> Option<String> {
        let state = &self.lowered;
        let elapsed = state.first_deletion.map(|at| now.mono.saturating_sub(at));
        if state.limits.is_empty() || elapsed > Some(AFTERMATH) {
            return None;
        }
        let mut changes = Vec::new();
        for limit in &state.limits {
            let [earlier, value] = limit.values().map(|it| limit_in_words(limit.name, it));
            changes.push(format!("{} from {earlier} to {value}", limit.name));
        }
        let (changes, remedy) = (changes.join(" and "), remedy(&state.limits));
        let loss = state.forecast.describe();
        Some(match elapsed {
            None => format!(
                "this start changes {changes}, so retention is about to delete {loss}. To keep \
                 them, {remedy}"
            ),
            Some(elapsed) => format!(
                "this start changed {changes}, so {} ago retention began to delete {loss}. If that \
                 was a mistake, {remedy}; only a backup has the deleted records",
                span(elapsed)
            ),
        })
    }
}

/// Offers no flag for the policy, which would also compact the topics that were created since.
fn remedy(limits: &[Lowered]) -> String {
    let is_policy = |limit: &&Lowered| limit.name == keys::CLEANUP_POLICY.name();
    let (policy, others): (Vec<&Lowered>, Vec<&Lowered>) = limits.iter().partition(is_policy);
    let flags = others.iter().map(|it| flag(it.name, &it.values()[0]));
    let flags = flags.collect::<Vec<_>>().join(" ");
    let steps = [
        (!others.is_empty()).then(|| format!("restart now with `{flags}`")),
        (!policy.is_empty()).then(|| "give these topics their own cleanup.policy".to_owned()),
    ];
    steps
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(" and ")
}

fn limit_in_words(name: &str, value: String) -> String {
    match (name, value.parse()) {
        (TOTAL_BYTES, Ok(0)) => "unlimited".to_owned(),
        (TOTAL_BYTES, Ok(bytes)) => format_bytes(bytes),
        _ => value_in_words(name, value),
    }
}
