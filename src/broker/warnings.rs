//! Conditions that need an operator's attention, but do not make the broker unhealthy.
//!
//! A row in [`Broker::warnings`] reaches `WARNINGS`, `status`, the page and `/metrics`. Document its kind in docs/reference/monitoring.md.

use std::cmp::Reverse;

use super::Broker;
use super::store::Store;
use crate::api::Now;
use crate::fs::Fs;
use crate::ordered::SharedSort;

/// The disk is nearly full when less than this fraction of it is left for appends.
const LOW_SPACE_DIVISOR: u64 = 10;

/// With this much left, even a large disk is not nearly full.
const LOW_SPACE_BYTES_MAX: u64 = 20 << 30;

/// The number of topics that the warning names.
const LARGEST_TOPICS: usize = 3;

/// The only kind whose message may also name transactional ids.
pub(super) const RESTORED_CLIENTS: &str = "restored_clients";

/// A kind of warning, and its message while the condition holds. The message may name topics and groups.
pub(super) type Warning = (&'static str, Option<String>);

impl<F: Fs> Broker<F> {
    /// Evaluates every kind of warning. The page asks every two seconds, so each must be cheap.
    pub(super) fn warnings(&self, now: Now) -> Vec<Warning> {
        vec![
            ("directory_mode", self.directory_mode_warning()),
            ("disk_space", self.store.disk_space_warning()),
            ("disk_slow", self.store.stats.slow_syncs.warning(now.mono)),
            ("faults", self.faults.warning(now.mono)),
            ("limits", self.limits_warning()),
            ("listener_stricter", self.security.listener_warning.clone()),
            ("records_cut", self.store.context.cut_records_warning()),
            ("backup", self.store.backup_warning(now)),
            (
                "restored_settings",
                self.store.restored_settings_warning(now),
            ),
            ("restored", self.store.restored_warning(now)),
            (RESTORED_CLIENTS, self.store.restored_clients_warning(now)),
            ("retention_total", self.store.total_limit_warning()),
            ("retention_hold", self.store.retention_hold_warning(now)),
            (
                "retention_old_timestamps",
                self.store.old_timestamps_warning(now),
            ),
            (
                "retention_active_segment",
                self.store.active_segment_warning(now),
            ),
            ("retention_queue", self.queue_retention_warning(now)),
            ("schema_topic", self.store.schemas_topic_warning()),
            ("schema_encoding", self.store.stats.schema_warning.clone()),
            (
                "schema_message_indexes",
                self.store.stats.schema_index_warning.clone(),
            ),
            (
                "schema_global_context",
                self.store.stats.schema_global_warning.clone(),
            ),
            ("started_empty", self.store.empty_start_warning(now)),
            ("volume_unused", self.store.stats.volume_warning.clone()),
        ]
    }

    /// Only the launcher knows the container's volumes.
    pub(crate) fn set_volume_warning(&mut self, warning: Option<String>) {
        self.store.stats.volume_warning = warning;
    }
}

impl<F: Fs> Store<F> {
    fn disk_space_warning(&self) -> Option<String> {
        let total = self.fs.total_bytes(&self.settings.data_dir)?;
        let free = self.data_dir.free_bytes().ok()?;
        let min_free = self.settings.min_free_bytes;
        if free.saturating_sub(min_free) >= (total / LOW_SPACE_DIVISOR).min(LOW_SPACE_BYTES_MAX) {
            return None;
        }
        let limit = match min_free {
            0 => String::new(),
            _ => format!(", and --min-free-bytes is {}", format_bytes(min_free)),
        };
        Some(format!(
            "the disk is {}: {} of {} is free{limit}. {}",
            if free > min_free {
                "nearly full"
            } else {
                "full"
            },
            format_bytes(free),
            format_bytes(total),
            self.disk_space_advice()
        ))
    }

    fn disk_space_advice(&self) -> String {
        let mut sizes = Vec::new();
        for topic in self.topics.iter() {
            let logs = topic.partitions.iter().filter_map(|&key| self.log(key));
            let bytes: u64 = logs.map(crate::storage::Log::bytes).sum();
            if bytes > 0 {
                sizes.push((bytes, &topic.name));
            }
        }
        if sizes.is_empty() {
            return "The topics are empty, so delete other files or add space".to_owned();
        }
        sizes.order_by_key(|&(bytes, _)| Reverse(bytes));
        let largest: Vec<_> = sizes
            .iter()
            .take(LARGEST_TOPICS)
            .map(|&(bytes, name)| format!("{name} ({})", format_bytes(bytes)))
            .collect();
        format!(
            "Topics use {}; the largest: {}. Shorten their retention, delete other files, or add space",
            format_bytes(sizes.iter().map(|&(bytes, _)| bytes).sum()),
            largest.join(", ")
        )
    }
}

/// A size for a message, such as `1.5 GiB`.
pub(super) fn format_bytes(bytes: u64) -> String {
    for (unit, shift) in [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)] {
        let tenths = (u128::from(bytes) * 10) >> shift;
        if tenths >= 10 {
            return format!("{}.{} {unit}", tenths / 10, tenths % 10);
        }
    }
    format!("{bytes} B")
}
