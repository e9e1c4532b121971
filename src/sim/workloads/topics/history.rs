//! Checks the records of a topic against requests and responses.
//!
//! Each message is unique. It may appear at one offset only, and may be missing from a read only if `--fsync` or a
//! cleanup rule covers that very record.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::sim::batch::Message;
use crate::sim::requests::Fetched;
use crate::sim::world::{Sim, Step};

/// `retention.ms` and `retention.bytes`, when the administrator sets them.
pub(super) const RETENTION_MS: i64 = 2000;
pub(super) const RETENTION_BYTES: usize = 2000;

/// The most that a record format adds to a key and value.
pub(super) const RECORD_OVERHEAD: usize = 80;

/// A reason for the broker to remove records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    Compaction,
    RetentionMs,
    RetentionBytes,
    Trim { partition: i32, below: i64 },
}

#[derive(Debug)]
struct Sent {
    partition: i32,
    /// From the first request to the last response.
    steps: Range<Step>,
    /// The message must not be visible up to this start of the broker.
    refused_through: u32,
    /// Its offset, with the broker start in which it was first seen there.
    offset: Option<(i64, u32)>,
    /// When responses showed it at that offset.
    seen: Vec<Step>,
}

pub(super) struct History {
    sim: Sim,
    name: &'static str,
    sent: BTreeMap<Message, Sent>,
    log: BTreeMap<(i32, i64), Message>,
    /// When responses showed no record at a partition and offset.
    gaps: BTreeMap<(i32, i64), Vec<Step>>,
    /// When each rule may have been in force.
    rules: Vec<(Rule, Range<Step>)>,
    /// Acknowledged trims: partition, log start offset, step.
    trims: Vec<(i32, i64, Step)>,
    /// When the last deletion ended. Even a failed one may take effect, until a later record is acknowledged.
    pub(super) deletion: Option<Step>,
}

impl History {
    pub(super) fn new(sim: &Sim, name: &'static str) -> Self {
        Self {
            sim: sim.clone(),
            name,
            sent: BTreeMap::new(),
            log: BTreeMap::new(),
            gaps: BTreeMap::new(),
            rules: Vec::new(),
            trims: Vec::new(),
            deletion: None,
        }
    }

    pub(super) fn may_be_deleted(&self) -> bool {
        self.deletion.is_some()
    }

    /// A message that is about to be sent. Keys repeat, and each gets at most one tombstone.
    pub(super) fn new_message(&mut self, partition: i32, has_key: bool) -> Message {
        let (sim, number) = (&self.sim, self.sent.len());
        let key = has_key.then(|| format!("k{}", number / 8 + sim.random(0..3)));
        let mut message = Message { key, value: None };
        if !has_key || !sim.one_in(5) || self.sent.contains_key(&message) {
            let padding = "x".repeat(sim.pick(&[0, 0, 30, 100]));
            message.value = Some(format!("{}{number}@{}{padding}", self.name, sim.step()));
        }
        let sent = Sent {
            partition,
            steps: sim.step()..Step::MAX,
            refused_through: 0,
            offset: None,
            seen: Vec::new(),
        };
        self.sent.insert(message.clone(), sent);
        message
    }

    pub(super) fn acknowledged(&mut self, partition: i32, base_offset: i64, messages: &[Message]) {
        for (offset, message) in (base_offset..).zip(messages) {
            self.stored(partition, offset, message);
            let steps = &mut self.sent.get_mut(message).unwrap().steps;
            steps.end = self.sim.step();
            self.deletion.take_if(|ended| *ended <= steps.start);
            self.sim.sometimes("acknowledged record", true);
        }
    }

    /// The messages failed and are not sent again. They must stay invisible up to start `refused_through`.
    pub(super) fn failed(&mut self, messages: &[Message], refused_through: u32) {
        for message in messages {
            let sent = self.sent.get_mut(message).unwrap();
            (sent.steps.end, sent.refused_through) = (self.sim.step(), refused_through);
        }
    }

    fn stored(&mut self, partition: i32, offset: i64, message: &Message) {
        let (sim, name) = (self.sim.clone(), self.name);
        let context = || format!("{sim:?}: {name}/{partition} offset {offset} has {message:?}");
        let sent = self
            .sent
            .get(message)
            .filter(|sent| sent.partition == partition);
        let sent = sent.unwrap_or_else(|| panic!("{}, which nobody sent there", context()));
        let old_offset = sent.offset.map(|(offset, _)| offset);
        if old_offset != Some(offset) {
            for at in old_offset.into_iter().chain([offset]) {
                if let Some(old) = self.log.remove(&(partition, at)) {
                    let sent = self.sent.get_mut(&old).unwrap();
                    let is_lost = sim.may_be_lost(*sent.seen.last().unwrap(), sim.step());
                    assert!(is_lost, "{}, but offset {at} had {old:?}", context());
                    (sent.offset, sent.seen) = (None, Vec::new());
                }
            }
            self.log.insert((partition, offset), message.clone());
        }
        let sent = self.sent.get_mut(message).unwrap();
        sent.offset.get_or_insert((offset, sim.starts.get()));
        sent.seen.push(sim.step());
    }

    /// A reader at `position` got this record next, in response to a request sent in step `requested`.
    pub(super) fn read(
        &mut self,
        partition: i32,
        position: i64,
        (offset, message): &(i64, Message),
        requested: Step,
    ) {
        let (sim, name) = (&self.sim, self.name);
        assert!(
            *offset >= position,
            "{sim:?}: a reader of {name}/{partition} at {position} got offset {offset}"
        );
        for &(trimmed, start, at) in &self.trims {
            let is_gone = trimmed == partition && *offset < start && at <= requested;
            assert!(
                !is_gone || sim.may_be_lost(at, sim.step()),
                "{sim:?}: {name}/{partition} offset {offset} was trimmed in step {at}"
            );
        }
        self.missing(partition, position..*offset);
        self.stored(partition, *offset, message);
    }

    pub(super) fn fetched(
        &mut self,
        partition: i32,
        mut position: i64,
        fetched: &Fetched,
        requested: Step,
    ) {
        for record in &fetched.records {
            self.read(partition, position, record, requested);
            position = record.0 + 1;
        }
        assert!(fetched.next_offset >= position, "{fetched:?}");
        assert!(
            fetched.records.is_empty() || position <= fetched.high_watermark,
            "{fetched:?}"
        );
        self.missing(partition, position..fetched.next_offset);
        self.ends_at(partition, fetched.high_watermark, requested);
    }

    /// A response showed no records at these offsets. That is checked later, as acknowledgements may be in flight.
    pub(super) fn missing(&mut self, partition: i32, offsets: Range<i64>) {
        assert!(
            offsets.end < 1 << 20,
            "{:?}: offsets jump to {}",
            self.sim,
            offsets.end
        );
        for offset in offsets {
            self.gaps
                .entry((partition, offset))
                .or_default()
                .push(self.sim.step());
        }
    }

    /// A request sent in step `requested` returned this high watermark.
    pub(super) fn ends_at(&self, partition: i32, end: i64, requested: Step) {
        let (sim, name) = (&self.sim, self.name);
        for ((_, offset), message) in self.log.range((partition, end)..=(partition, i64::MAX)) {
            let seen = self.sent[message]
                .seen
                .iter()
                .rfind(|seen| **seen <= requested);
            let is_allowed = seen.is_none_or(|seen| sim.may_be_lost(*seen, sim.step()));
            assert!(
                is_allowed,
                "{sim:?}: {name}/{partition} ends at {end}, but had offset {offset} in step {seen:?}"
            );
        }
    }

    /// A request that enables the rule is about to be sent.
    pub(super) fn enable(&mut self, rule: Rule) {
        self.rules.push((rule, self.sim.step()..Step::MAX));
    }

    /// A request that disables the rule was acknowledged.
    pub(super) fn disable(&mut self, rule: Rule) {
        for (_, steps) in self.rules.iter_mut().filter(|(other, _)| *other == rule) {
            steps.end = steps.end.min(self.sim.step());
        }
    }

    pub(super) fn was_enabled(&self, rule: Rule) -> bool {
        self.rules.iter().any(|(other, _)| *other == rule)
    }

    pub(super) fn trimmed(&mut self, partition: i32, start: i64) {
        self.trims.push((partition, start, self.sim.step()));
    }

    /// The messages that may have been stored after `record` by step `until`.
    fn successors<'a>(
        &'a self,
        record: &'a Sent,
        until: Step,
    ) -> impl Iterator<Item = &'a Message> {
        let may_follow = move |other: &Sent| match other.offset {
            Some(_) => other.offset > record.offset,
            None => other.refused_through != u32::MAX && other.steps.end > record.steps.start,
        };
        let all = self.sent.iter().filter(move |(_, other)| {
            other.partition == record.partition && other.steps.start <= until && may_follow(other)
        });
        all.map(|(message, _)| message)
    }

    /// The rules that may have removed the message by step `gone`.
    fn covering_rules<'a>(
        &'a self,
        message: &'a Message,
        gone: Step,
    ) -> impl Iterator<Item = Rule> {
        let record = &self.sent[message];
        let covers = move |(rule, steps): &&(Rule, Range<Step>)| {
            let until = steps.end.min(gone);
            let mut successors = self.successors(record, until);
            steps.start.max(record.steps.start) <= until
                && match *rule {
                    Rule::Trim { partition, below } => {
                        partition == record.partition && record.offset.unwrap().0 < below
                    }
                    Rule::RetentionMs => {
                        self.sim.time_of(until) - self.sim.time_of(record.steps.start)
                            >= RETENTION_MS
                    }
                    Rule::RetentionBytes => {
                        successors.map(stored_bytes).sum::<usize>() >= RETENTION_BYTES
                    }
                    Rule::Compaction => {
                        message.key.is_none()
                            || message.value.is_none()
                            || successors.any(|other| other.key == message.key)
                    }
                }
        };
        self.rules.iter().filter(covers).map(|(rule, _)| *rule)
    }

    /// No refused record is stored, and every missing record has a reason.
    pub(super) fn check(&self) {
        let (sim, name) = (&self.sim, self.name);
        for (place, message) in &self.log {
            let record = &self.sent[message];
            assert!(
                record.offset.unwrap().1 > record.refused_through,
                "{name}: {message:?} was refused but is stored: {record:?}"
            );
            let was_stored = |gap: &&Step| match record.seen.iter().rfind(|seen| seen <= gap) {
                Some(seen) => !sim.may_be_lost(*seen, **gap),
                None => !sim.may_be_lost(**gap, record.seen[0]),
            };
            if let Some(&gone) = self.gaps.get(place).into_iter().flatten().find(was_stored) {
                let rule = self.covering_rules(message, gone).next();
                assert!(
                    rule.is_some(),
                    "{name}: {message:?} is missing in step {gone}: {record:?}"
                );
                sim.sometimes("compacted record", rule == Some(Rule::Compaction));
                sim.sometimes("record past retention.ms", rule == Some(Rule::RetentionMs));
                sim.sometimes(
                    "record past retention.bytes",
                    rule == Some(Rule::RetentionBytes),
                );
            }
        }
    }

    /// Given a whole partition from a single response: each key has its last value, and a deleted key stays deleted.
    pub(super) fn check_keys(&self, partition: i32, records: &[(i64, Message)]) {
        let now = self.sim.step();
        let found: BTreeMap<_, _> = records
            .iter()
            .map(|(offset, message)| (&message.key, *offset))
            .collect();
        for ((_, offset), message) in self.log.range((partition, 0)..(partition + 1, 0)) {
            let record = &self.sent[message];
            if message.key.is_none() || self.sim.may_be_lost(*record.seen.last().unwrap(), now) {
                continue;
            }
            let is_right = if let Some(last) = found.get(&message.key) {
                last >= offset
            } else {
                let mut versions = self
                    .successors(record, now)
                    .filter(|other| other.key == message.key)
                    .chain([message]);
                self.covering_rules(message, now)
                    .any(|rule| rule != Rule::Compaction)
                    || versions.any(|version| version.value.is_none())
            };
            assert!(
                is_right,
                "{}: the key of {message:?} lost its last value: {record:?}",
                self.name
            );
        }
    }
}

fn stored_bytes(message: &Message) -> usize {
    let fields = message.key.iter().chain(&message.value);
    RECORD_OVERHEAD + fields.map(String::len).sum::<usize>()
}
