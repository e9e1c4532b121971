//! The topic `_schemas`, for the schema registry. Any user's request may read it, because the registry filters by subject.

use std::ops::Range;

use crate::api::{ErrorCode, RequestError, Run, Target};
use crate::auth::{Operation, Resource, SCHEMAS_TOPIC};
use crate::broker::RunKeys;
use crate::configs::SchemaRules;
use crate::fs::task::Task;
use crate::record::{Isolation, PlainRecord};
use crate::storage::data_dir::TopicUuid;
use crate::store::{Partition, STATE_CONFIGS, errors, is_always_compacted};

use super::Caller;

pub(super) const TARGET: Target<'static> = Target {
    topic: SCHEMAS_TOPIC.as_bytes(),
    partition: Some(0),
};

/// How much one read takes.
pub(super) const READ_BYTES: u64 = 128 * 1024;

/// A key and its value.
pub(crate) type SchemaRecord = (Vec<u8>, Option<Vec<u8>>);

impl Caller<'_> {
    /// `None` if there is no such topic. One that cannot be opened is an error, never an empty registry.
    fn schema_partition(&self) -> Result<Option<&Partition>, RequestError> {
        self.check_admitted()?;
        let store = &self.general().store;
        store.logs().check_served(TARGET.topic)?;
        let key = store.logs().partition_keys(SCHEMAS_TOPIC).first();
        match key.and_then(|&key| store.partitions().get(key)) {
            Some(offline) if offline.log.is_offline() => {
                Err(errors::of_system(&offline.log.refusal()))
            }
            partition => Ok(partition),
        }
    }

    /// The topic's id, and the offsets that are committed and will survive a power cut.
    pub(crate) fn schema_offsets(&self) -> Result<(Option<TopicUuid>, Range<i64>), RequestError> {
        let offsets = self
            .schema_partition()?
            .map_or(0..0, |Partition { log, .. }| {
                // Every flush syncs this topic.
                let durable = if log.has_failed() {
                    log.durable_offset()
                } else {
                    i64::MAX
                };
                log.log_start_offset()..log.read_end(Isolation::Committed).min(durable)
            });
        Ok((self.general().store.topic_uuid(TARGET.topic), offsets))
    }

    /// Whether any topic validates schema ids.
    #[inline]
    pub(crate) fn has_schema_rules(&self) -> bool {
        self.all_topics().has_schema_rules()
    }

    /// The id and rules of a topic that validates schema ids. `None` also without the Write permission, for which the append is refused.
    pub(crate) fn schema_rules(&self, name: &[u8]) -> Option<(TopicUuid, SchemaRules)> {
        let topic = self.all_topics().named(name)?;
        let rules = topic.schema_rules?;
        self.may(Operation::Write, Resource::Topic(name))
            .then_some((topic.uuid, rules))
    }

    /// The lowest id for a new schema. Lower ones may have been given after a backup that was restored.
    pub(crate) fn schema_id_floor(&self) -> i32 {
        self.general().store.schema_id_floor()
    }

    /// Appends at `offset`. `None` asks for another try in the next turn: the topic is new, or this turn has appended to it.
    pub(crate) fn append_schemas(
        &mut self,
        operation: Operation,
        resource: Resource<'_>,
        offset: i64,
        records: &[SchemaRecord],
        audit_line: &str,
    ) -> Result<Option<Run>, RequestError> {
        let now = self.now();
        let broker = self.authorize_change(operation, resource)?;
        broker.store.check_appends(now)?;
        let unavailable = |message: &str| Err(RequestError::new(ErrorCode::ReadOnly, message));
        let mut groups = broker
            .groups
            .group_ids(b"")
            .map(|id| broker.groups.group_summary(id));
        if groups.any(|group| group.protocol_type == "sr" && group.members > 0) {
            return unavailable(
                "another schema registry keeps its _schemas on this broker; send changes to it, or stop it",
            );
        }
        drop(groups);
        if broker.is_topic_busy(TARGET.topic) {
            return Ok(None);
        }
        let Some(Partition { log, unflushed, .. }) = self.schema_partition()? else {
            let broker = self.authorize_change(operation, resource)?;
            broker.store.look_at_owner(now)?;
            broker.create_topic(None, TARGET.topic, Some(1), &STATE_CONFIGS, now)?;
            return Ok(None);
        };
        let (_, topic) = self.general().store.logs().find_topic(TARGET.topic)?;
        if !is_always_compacted(topic) || topic.partition_count() != 1 {
            return unavailable(
                "_schemas needs one partition and its own cleanup.policy=compact; `mini-broker status` names the steps",
            );
        }
        if log.log_end_offset() != offset {
            return match (unflushed.is_some(), log.is_read_only()) {
                (true, _) => Ok(None),
                (_, true) => Err(errors::of_append(&log.refusal())),
                _ => unavailable("_schemas has an open transaction; try again when it has ended"),
            };
        }
        let mut records = records.iter().map(|(key, value)| PlainRecord {
            key: Some(key),
            value: value.as_deref(),
        });
        let Some(first) = records.next() else {
            return unavailable("the change has no records");
        };
        let broker = self.authorize_change(operation, resource)?;
        let run = broker
            .append_many(TARGET, &first.into(), records, RunKeys::Any, now)
            .map_err(|refused| refused.error)?;
        self.audit(audit_line);
        Ok(Some(run))
    }

    pub(crate) fn set_schema_conflicts(&mut self, ids: usize) {
        self.bookkeeping().stats.schema_id_conflicts = ids;
    }

    pub(crate) fn set_schema_usage(&mut self, entries: usize, bytes: usize) {
        let stats = self.bookkeeping().stats;
        (stats.schema_entries, stats.schema_bytes) = (entries, bytes);
    }

    pub(crate) fn set_schema_warnings(
        &mut self,
        encoding: Option<String>,
        indexes: Option<String>,
        global_context: Option<String>,
    ) {
        let stats = self.bookkeeping().stats;
        stats.schema_warning = encoding;
        stats.schema_index_warning = indexes;
        stats.schema_global_warning = global_context;
    }

    /// Runs a computation outside the event loop.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Task<T> {
        self.general().store.disk().spawn(|_| work())
    }
}
