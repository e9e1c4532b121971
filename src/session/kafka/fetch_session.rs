//! The partitions of a Fetch. With a fetch session (KIP-227) they are kept for the connection's next requests, which list only changes.
//!
//! Clients without sessions repeat their list, librdkafka from another starting point each time. It is kept too, so that the broker visits only the
//! partitions that changed.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use slab::Slab;

use crate::api::{FetchPart, SmallList};
use crate::auth::{HIDDEN_TOPIC, Operation, Resource};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::messages::produce_fetch::{FetchPartition, FetchRequest, FetchTopic};
use crate::protocol::wire::{ErrorCode, Uuid};
use crate::record::Isolation;

use super::errors::code_of;
use super::offsets::check_epoch;
use super::topic_ids::NO_ID;

/// A partition as requests identify it: by topic id, or else by topic name.
type Key = (Uuid, Option<Rc<str>>, i32);

fn key(id: Uuid, name: &Rc<str>, index: i32) -> Key {
    (id, (id == NO_ID).then(|| Rc::clone(name)), index)
}

fn partitions<'a>(
    request: &'a FetchRequest<'a>,
) -> impl Iterator<Item = (&'a FetchTopic<'a>, &'a FetchPartition)> {
    request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(move |partition| (topic, partition))
    })
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) part: FetchPart,
    pub(super) topic_id: Uuid,
    leader_epoch: i32,
    /// High watermark, last stable offset and log start offset, as last sent to the client.
    pub(super) reported: Option<[i64; 3]>,
}

/// The partitions that a connection fetches. Their keys in `entries` are the broker's slots.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    /// 0 if the client has no session: every request and response lists all partitions.
    pub(super) id: i32,
    /// Whether it outlives the request.
    pub(super) is_kept: bool,
    /// Without a session, the slot that the request lists first. The others follow in cyclic order.
    pub(super) first_slot: usize,
    /// The epoch of the last request.
    pub(super) epoch: i32,
    pub(super) uses_topic_ids: bool,
    /// That of the last request.
    pub(super) isolation: Isolation,
    pub(super) entries: Slab<Entry>,
    /// Empty if `id` is 0.
    slots: HashMap<Key, usize>,
    /// The slots that the broker does not read. Every request checks them again.
    pub(super) refused: BTreeMap<usize, ErrorCode>,
}

impl FetchSession {
    pub(super) fn new(uses_topic_ids: bool, partitions: usize) -> Self {
        Self {
            uses_topic_ids,
            entries: Slab::with_capacity(partitions),
            ..Self::default()
        }
    }

    /// Whether a request without a session lists the same partitions as the last one, in the same cyclic order. Sets `first_slot` if so.
    pub(super) fn align(&mut self, request: &FetchRequest<'_>) -> bool {
        let mut listed = partitions(request).peekable();
        let is_same = |entry: &Entry, (topic, partition): (&FetchTopic<'_>, &FetchPartition)| {
            entry.part.partition.cast_signed() == partition.partition
                && entry.topic_id == topic.topic_id
                && *entry.part.topic == *topic.topic
        };
        let first = listed.peek().and_then(|&first| {
            self.entries
                .iter()
                .position(|(_, entry)| is_same(entry, first))
        });
        self.first_slot = first.unwrap_or(0);
        self.listed_slots().all(|slot| {
            self.entries
                .get(slot)
                .zip(listed.next())
                .is_some_and(|(entry, next)| is_same(entry, next))
        }) && listed.next().is_none()
    }

    /// The slots in the order of a request without a session.
    pub(super) fn listed_slots(&self) -> impl Iterator<Item = usize> + use<> {
        (self.first_slot..self.entries.len()).chain(0..self.first_slot)
    }

    /// Applies an aligned request.
    fn repeat<F: Fs>(
        &mut self,
        request: &FetchRequest<'_>,
        caller: &Caller<'_, F>,
        changed: &mut SmallList<usize>,
    ) {
        let mut topics = TopicCheck::default();
        for (slot, (_, partition)) in self.listed_slots().zip(partitions(request)) {
            let Some(entry) = self.entries.get_mut(slot) else {
                continue;
            };
            let max_bytes = u64::try_from(partition.partition_max_bytes).unwrap_or(0);
            let wanted = (
                partition.fetch_offset,
                max_bytes,
                partition.current_leader_epoch,
            );
            if wanted != (entry.part.offset, entry.part.max_bytes, entry.leader_epoch)
                || topics.check(entry, caller).is_err()
            {
                (entry.part.offset, entry.part.max_bytes, entry.leader_epoch) = wanted;
                changed.push(slot);
            }
        }
    }

    /// Applies a request, and returns the changes for the broker.
    pub(super) fn update<F: Fs>(
        &mut self,
        request: &FetchRequest<'_>,
        caller: &Caller<'_, F>,
    ) -> SmallList<(usize, Option<FetchPart>)> {
        let mut changed = SmallList::default();
        while let Some((slot, _)) = self.refused.pop_first() {
            changed.push(slot);
        }
        let is_repeated = self.id == 0 && !self.entries.is_empty();
        if is_repeated {
            self.repeat(request, caller, &mut changed);
        }
        for topic in request.topics.iter().filter(|_| !is_repeated) {
            // Most sessions have one topic.
            let name = match self.entries.get(0).map(|entry| &entry.part.topic) {
                Some(name) if **name == *topic.topic => Rc::clone(name),
                _ => topic.topic.into(),
            };
            for partition in &topic.partitions {
                changed.push(self.insert(Entry {
                    part: FetchPart {
                        topic: Rc::clone(&name),
                        partition: partition.partition.cast_unsigned(),
                        offset: partition.fetch_offset,
                        max_bytes: u64::try_from(partition.partition_max_bytes).unwrap_or(0),
                    },
                    topic_id: topic.topic_id,
                    leader_epoch: partition.current_leader_epoch,
                    reported: None,
                }));
            }
        }
        for topic in request
            .forgotten_topics_data
            .iter()
            .filter(|_| request.session_epoch > 0)
        {
            let name = topic.topic.into();
            for &index in &topic.partitions {
                if let Some(slot) = self.slots.remove(&key(topic.topic_id, &name, index)) {
                    self.entries.try_remove(slot);
                    changed.push(slot);
                }
            }
        }
        let mut topics = TopicCheck::default();
        let mut admit = |slot| {
            let entry = self.entries.get(slot)?;
            let checked = topics
                .check(entry, caller)
                // In a Fetch, every negative epoch means none.
                .and_then(|()| check_epoch(entry.leader_epoch.max(-1), caller.leader_epoch()));
            if let Err(code) = checked {
                self.refused.insert(slot, code);
            }
            checked.is_ok().then(|| entry.part.clone())
        };
        changed.iter().map(|&slot| (slot, admit(slot))).collect()
    }

    fn insert(&mut self, entry: Entry) -> usize {
        if self.id == 0 {
            return self.entries.insert(entry);
        }
        let key = key(
            entry.topic_id,
            &entry.part.topic,
            entry.part.partition.cast_signed(),
        );
        let slot = *self.slots.entry(key).or_insert(self.entries.vacant_key());
        match self.entries.get_mut(slot) {
            Some(old) => {
                *old = Entry {
                    reported: old.reported,
                    ..entry
                }
            }
            None => drop(self.entries.insert(entry)),
        }
        slot
    }
}

/// Checks that a topic still has its id and may be read, once for consecutive partitions of the topic.
#[derive(Debug, Default)]
pub(super) struct TopicCheck(Option<(Rc<str>, Result<(), ErrorCode>)>);

impl TopicCheck {
    #[inline]
    pub(super) fn check<F: Fs>(
        &mut self,
        entry: &Entry,
        caller: &Caller<'_, F>,
    ) -> Result<(), ErrorCode> {
        let name = &entry.part.topic;
        if let Some((last, result)) = &self.0
            && Rc::ptr_eq(last, name)
        {
            return *result;
        }
        let current = match entry.topic_id {
            NO_ID => Some(&**name),
            id => caller.topic_name(id),
        };
        let result = match current {
            Some(current) if current == &**name || current == HIDDEN_TOPIC => caller
                .check(Operation::Read, Resource::Topic(current.as_bytes()))
                .map_err(|error| code_of(&error)),
            _ => Err(ErrorCode::UNKNOWN_TOPIC_ID),
        };
        self.0 = Some((Rc::clone(name), result));
        result
    }
}
