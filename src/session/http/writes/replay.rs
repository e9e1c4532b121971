//! Returning a queue's dead letters to their topics, in one transaction for each part that is read.

use std::iter::empty;

use serde::Deserialize;

use crate::api::replay::{DeadLetters, Letter, is_original_header};
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{ErrorCode, OffsetSpec, Payload, Run, Stretch, quoted, word};
use crate::auth::{Operation, Resource};
use crate::broker::Caller;
use crate::format::{header_block, headers};
use crate::fs::Fs;
use crate::protocol::wire::Uuid;
use crate::record::{Record, TxnOutcome};
use crate::session::http::fault::{Fault, check_stored, object};
use crate::session::http::{Client, Context, Started, Step};
use crate::session::request::{Event, Pending};
use crate::session::target;

use super::unknown_outcome;

/// A request ends after about so many letters, because it remembers each.
const LETTERS_MAX: usize = 100_000;

/// The limits of one transaction.
const PART_RECORDS: u64 = 1000;
const PART_BYTES: u64 = 1024 * 1024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Body {
    #[serde(default)]
    dry_run: bool,
}

struct Replay {
    letters: DeadLetters,
    topic: String,
    /// The offsets below are those of this topic, and not of a later one with its name.
    topic_id: Option<Uuid>,
    is_dry_run: bool,
    /// The unread partitions in descending order, with their ends at the start: records that fail again wait for the next replay.
    unread: Vec<(u32, i64)>,
    /// How far the last of them was read.
    position: i64,
    /// Offline partitions, deleted and damaged ranges, and untrusted letters.
    skipped: usize,
}

pub(super) fn start<F: Fs>(queue: &[u8], body: &Body, context: &mut Context<'_, F>) -> Started<F> {
    let (caller, name) = (&mut context.caller, String::from_utf8_lossy(queue));
    caller.check(Operation::Read, Resource::Group(queue))?;
    let settings = caller.configure_queue(&name, &[])?;
    let setting = settings.iter().find(|one| one.name == DEAD_LETTER_TOPIC);
    let topic = setting.and_then(|setting| Some(setting.values.first()?.1.clone()));
    let sources = caller.queue_partitions(queue, ("", 0));
    let letters = DeadLetters::new(&name, sources.map(|row| (row.0.to_owned(), row.1)));
    let Some(topic) = topic.filter(|topic| !topic.is_empty() && !letters.counts.is_empty()) else {
        let name = quoted(queue);
        let message = format!(
            "there is no queue {name} with a dead-letter topic in the topics that you may describe"
        );
        return Err(Fault::no_path(&message));
    };
    let offline = caller.offline_partitions(topic.as_bytes());
    let mut unread = Vec::new();
    for partition in (0..caller.find_partition_count(topic.as_bytes())?).rev() {
        if !offline.contains(&partition) {
            let end = caller.resolve(target(&topic, partition), OffsetSpec::Latest)?;
            let committed = caller.committed_offset(&letters.group, &topic, partition)?;
            if committed.map_or(0, |committed| committed.offset) < end {
                unread.push((partition, end));
            }
        }
    }
    let replay = Replay {
        letters,
        topic_id: caller.topic_uuid(topic.as_bytes()),
        topic,
        is_dry_run: body.dry_run,
        unread,
        position: 0,
        skipped: offline.len(),
    };
    Ok(Step::Continue(Box::new(replay), Event::NextTurn))
}

impl<F: Fs> Pending<F, Client> for Replay {
    fn poll(self: Box<Self>, context: &mut Context<'_, F>) -> Step<F> {
        or_abort(self.read(context), context)
    }

    fn copies_records(&self) -> bool {
        self.letters.seen.len() < LETTERS_MAX
            && matches!(self.unread.last(), Some(&(_, end)) if self.position < end)
    }
}

/// An error aborts the transaction and ends the request.
fn or_abort<F: Fs>(step: Started<F>, context: &mut Context<'_, F>) -> Step<F> {
    step.unwrap_or_else(|fault| {
        drop(context.caller.end_transaction(TxnOutcome::Abort));
        context.respond(Err(fault))
    })
}

impl Replay {
    /// Reads the next part, and writes its letters and the new position in a transaction.
    fn read<F: Fs>(mut self: Box<Self>, context: &mut Context<'_, F>) -> Started<F> {
        let (unread, caller) = (self.unread.last(), &mut context.caller);
        let Some(&(partition, to)) = unread.filter(|_| self.letters.seen.len() < LETTERS_MAX)
        else {
            return Ok(context.respond(Ok(self.summary())));
        };
        let (source, group) = (target(&self.topic, partition), self.letters.group.clone());
        let committed = caller.committed_offset(&group, &self.topic, partition)?;
        if caller.topic_uuid(source.topic) != self.topic_id {
            let message = format!("{} was deleted during the replay; replay again", self.topic);
            return Err(Fault::no_path(&message));
        }
        let from = committed.map_or(0, |committed| committed.offset);
        let from = from.max(self.position);
        if from >= to {
            self.unread.pop();
            self.position = 0;
            return Ok(Step::Continue(self, Event::NextTurn));
        }
        // This ends a concurrent replay, whose last commit may still change the position.
        if !self.is_dry_run && !caller.begin_transaction(Some(&group), None)? {
            return Ok(Step::Continue(self, Event::NextTurn));
        }
        let stretch = Stretch::new(from..to, PART_RECORDS, PART_BYTES);
        let part = caller.browse(source, stretch, |_| true)?;
        self.skipped += usize::from(part.lost.is_some());
        self.position = part.next_offset;
        let mut runs = Vec::new();
        for stored in part.records.iter() {
            let run = self.return_letter(&stored.record, caller);
            runs.extend(run.map_err(|fault| {
                let letter = format!("{}/{partition} offset {}", self.topic, stored.offset);
                let message = format!("{letter}: {}", fault.message);
                Fault { message, ..fault }
            })?);
        }
        let written = if runs.is_empty() { 0 } else { part.seen_bytes };
        context.copied = [part.seen_bytes, written];
        if self.is_dry_run {
            return Ok(Step::Continue(self, Event::NextTurn));
        }
        let (group, next) = (word::escape(group.as_bytes()), self.position);
        let source = target(&self.topic, partition);
        caller.commit_in_transaction(&group, source, OffsetSpec::Offset(next))?;
        // Nothing may be appended directly after a flush, so the commit waits for the next turn.
        let commit = Step::after(Event::NextTurn, |it| or_abort(self.commit(it), it));
        Ok(Step::after(Event::Flush, move |context| {
            let stored = (runs.iter()).try_for_each(|run| check_stored(run, &context.caller));
            or_abort(stored.and(Ok(commit)), context)
        }))
    }

    fn commit<F: Fs>(self: Box<Self>, context: &mut Context<'_, F>) -> Started<F> {
        context.caller.end_transaction(TxnOutcome::Commit)?;
        let id = self.letters.group.as_str().into();
        Ok(Step::after_transaction(id, |is_stored, context| {
            let next = is_stored.then_some(Step::Continue(self, Event::NextTurn));
            or_abort(next.ok_or_else(unknown_outcome), context)
        }))
    }

    /// Appends the original record, with a new timestamp so that retention does not delete it at once.
    fn return_letter<F: Fs>(
        &mut self,
        record: &Record<'_>,
        caller: &mut Caller<'_, F>,
    ) -> Result<Option<Run>, Fault> {
        let all: Vec<_> = headers(record.headers).collect();
        let letter = self.letters.classify(&all, record.key, record.value);
        if let Letter::Untrusted(topic) = letter {
            if let Some(Err(error)) = topic.map(|name| caller.find_partition_count(name.as_bytes()))
                && error.code != ErrorCode::UnknownTopic
                && error.code != ErrorCode::InvalidTopic
            {
                return Err(error.into());
            }
            self.skipped += 1;
        }
        let Letter::New(topic, partition) = letter else {
            return Ok(None);
        };
        self.letters.count(topic, partition);
        if self.is_dry_run {
            return Ok(None);
        }
        let payload = Payload::Record {
            timestamp: None,
            key: record.key,
            value: record.value,
            headers: &header_block(all.into_iter().filter(|(name, _)| is_original_header(name))),
        };
        let run = caller.append_in_transaction(target(topic, partition), &payload, empty())?;
        Ok(Some(run))
    }

    fn summary(&self) -> Vec<u8> {
        let counts = self.letters.counts.iter().filter(|(_, count)| **count > 0);
        object(|replay| {
            replay.objects("partitions", counts, |((topic, partition), count), row| {
                row.text("topic", topic).number("partition", *partition);
                row.number("records", *count);
            });
            replay.number("skipped", self.skipped);
            replay.flag("end", self.unread.is_empty());
        })
    }
}
