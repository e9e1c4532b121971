//! Warnings about topics in which retention deletes much sooner or later than its settings suggest. They read only what is in memory.

use crate::api::{Now, counted};
use crate::configs::is_internal;
use crate::storage::Log;
use crate::store::logs::Logs;
use crate::store::logs::registry::Topic;

/// The number of topics that a warning names.
const NAMED_TOPICS: usize = 5;

/// Active segments that hold less than this in a topic are not worth a warning.
const OVERRUN_BYTES_MIN: u64 = 4 << 20;

/// The topics that a warning is about.
struct Listing {
    /// Such as "7 topics".
    topics: String,
    /// A name or a command for each of the first few.
    entries: String,
}

impl Logs {
    pub(crate) fn old_timestamps_warning(&self, now: Now) -> Option<String> {
        let warnings = [self.timestamps_of_1970(now), self.expired_on_arrival(now)];
        warnings
            .into_iter()
            .flatten()
            .reduce(|first, second| format!("{first}. Also, {second}"))
    }

    pub(crate) fn loses_late_records(&self, topic: &Topic, now: Now) -> bool {
        self.logs_of(topic)
            .any(|log| log.retention().loses_late_records(now.wall_ms))
    }

    /// The option of `topics alter` that keeps a topic's late records. It only keeps more.
    pub(crate) fn backfill_option(&self, topic: &Topic, now: Now) -> String {
        const DAY_MS: u64 = 24 * 3_600_000;
        let logs = self.logs_of(topic);
        let needed_ms = logs.map(|log| log.retention().backfill_retention_ms(now.wall_ms));
        let days = needed_ms.fold(1, i64::max).unsigned_abs().div_ceil(DAY_MS);
        format!("--config retention.ms={days}d")
    }

    pub(crate) fn loses_records_of_1970(&self, topic: &Topic, now: Now) -> bool {
        self.logs_of(topic)
            .any(|log| log.retention().loses_records_of_1970(now.wall_ms))
    }

    fn timestamps_of_1970(&self, now: Now) -> Option<String> {
        let Listing { topics, entries } = self.topic_entries(|topic| {
            self.loses_records_of_1970(topic, now)
                .then(|| topic.name.to_string())
        })?;
        Some(format!(
            "records arrived in {topics} ({entries}) with timestamps in 1970, as when a producer gives seconds instead of milliseconds, so retention has deleted them or is about to. \
             Fix the producer, and then produce these records again"
        ))
    }

    fn expired_on_arrival(&self, now: Now) -> Option<String> {
        let Listing { topics, entries } = self.alter_commands(|topic| {
            (self.loses_late_records(topic, now) && !self.loses_records_of_1970(topic, now))
                .then(|| self.backfill_option(topic, now))
        })?;
        Some(format!(
            "records arrived in {topics} with timestamps older than retention.ms, so retention has deleted them or is about to. \
             To keep such records, run {entries}. Then produce the deleted ones again"
        ))
    }

    pub(crate) fn active_segment_warning(&self, now: Now) -> Option<String> {
        let Listing { topics, entries } = self.alter_commands(|topic| {
            let by_size = self.segment_option(topic, "segment.bytes", |log| {
                log.retention().advised_segment_bytes()
            });
            let by_time = self.segment_option(topic, "segment.ms", |log| {
                log.retention().advised_segment_ms(now.wall_ms)
            });
            let options: Vec<_> = by_size.into_iter().chain(by_time).collect();
            (!options.is_empty()).then(|| options.join(" ") + " --dry-run")
        })?;
        // On a full disk, these commands would look like a remedy, but they free nothing now.
        let advice = match self.low_space() {
            Some(_) => "Free disk space first".to_owned(),
            None => format!("To start new segments sooner, preview {entries}"),
        };
        Some(format!(
            "the active segments of {topics} keep far more than retention.bytes or retention.ms allows, because retention deletes only whole segments. \
             {advice}"
        ))
    }

    /// The option that sets a config to its advised value, unless the affected segments are small.
    fn segment_option(
        &self,
        topic: &Topic,
        name: &str,
        advise: impl Fn(&Log) -> Option<i64>,
    ) -> Option<String> {
        let value = self.logs_of(topic).find_map(&advise)?;
        let affected = self.logs_of(topic).filter(|log| advise(log).is_some());
        let bytes: u64 = affected.map(Log::sealable_bytes).sum();
        (bytes >= OVERRUN_BYTES_MIN).then(|| format!("--config {name}={value}"))
    }

    /// Counts the topics that need options of `topics alter`, and lists the commands for the first few.
    fn alter_commands(&self, options: impl Fn(&Topic) -> Option<String>) -> Option<Listing> {
        self.topic_entries(|topic| Some(alter_command(&topic.name, &options(topic)?)))
    }

    /// Counts the topics that have an entry, and lists the first few entries.
    fn topic_entries(&self, entry: impl Fn(&Topic) -> Option<String>) -> Option<Listing> {
        let topics = self.topics.iter().filter(|topic| !is_internal(&topic.name));
        let mut all = topics.filter_map(entry);
        let mut entries: Vec<_> = all.by_ref().take(NAMED_TOPICS).collect();
        let unnamed = all.count();
        let count = entries.len() + unnamed;
        if unnamed > 0 {
            entries.push(format!("and check again for {unnamed} more"));
        }
        (count > 0).then(|| Listing {
            topics: counted(count, "topic"),
            entries: entries.join(", "),
        })
    }
}

fn alter_command(topic: &str, options: &str) -> String {
    if topic.starts_with('-') {
        format!("`mini-broker topics alter {options} -- {topic}`")
    } else {
        format!("`mini-broker topics alter {topic} {options}`")
    }
}
