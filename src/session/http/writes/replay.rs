//! Returning a queue's dead letters to their topics, in one transaction for each part that is read.

use std::iter::empty;
use std::ops::ControlFlow::{Break, Continue};

use serde::Deserialize;

use crate::api::replay::{DeadLetters, Letter, is_original_header};
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{ErrorCode, OffsetSpec, Payload, Run, Stretch, quoted, word};
use crate::auth::quota::Direction;
use crate::auth::{Operation, Resource};
use crate::broker::Caller;
use crate::format::{header_block, headers};
use crate::fs::Fs;
use crate::record::{Record, TxnOutcome};
use crate::session::http::fault::{Fault, object};
use crate::session::http::{Context, Progress, Started};
use crate::session::request::Event;
use crate::session::target;

use super::topics::check_stored;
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

enum Stage {
    Reading,
    /// The appends wait for the flush.
    Written(Vec<Run>),
    Stored,
    /// The commit waits for the flush.
    Committing,
}

struct Replay {
    letters: DeadLetters,
    topic: String,
    is_dry_run: bool,
    /// The unread partitions in descending order, with their ends at the start: records that fail again wait for the next replay.
    unread: Vec<(u32, i64)>,
    /// How far the last of them was read.
    position: i64,
    /// Offline partitions, deleted and damaged ranges, and untrusted letters.
    skipped: usize,
    stage: Stage,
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
            unread.push((partition, end));
        }
    }
    let mut replay = Replay {
        letters,
        topic,
        is_dry_run: body.dry_run,
        unread,
        position: 0,
        skipped: offline.len(),
        stage: Stage::Reading,
    };
    Ok(context.in_steps(move |context| {
        let progress = replay.advance(&mut context.caller);
        progress.inspect_err(|_| drop(context.caller.end_transaction(TxnOutcome::Abort)))
    }))
}

impl Replay {
    /// After a flush it only checks the result, because nothing may be appended in that phase of a turn.
    fn advance<F: Fs>(&mut self, caller: &mut Caller<'_, F>) -> Progress<Vec<u8>> {
        let group = &self.letters.group;
        let (stage, event) = match &self.stage {
            Stage::Reading => return self.read(caller),
            Stage::Written(runs) => {
                runs.iter().try_for_each(|run| check_stored(run, caller))?;
                (Stage::Stored, Event::NextTurn)
            }
            Stage::Stored => {
                caller.end_transaction(TxnOutcome::Commit)?;
                (Stage::Committing, Event::Flush)
            }
            Stage::Committing if caller.is_txn_completing(group) => {
                (Stage::Committing, Event::Flush)
            }
            Stage::Committing if caller.is_txn_settled(group) => (Stage::Reading, Event::NextTurn),
            Stage::Committing => return Err(unknown_outcome()),
        };
        self.stage = stage;
        Ok(Continue(event))
    }

    /// Reads the next part, and writes its letters and the new position in a transaction.
    fn read<F: Fs>(&mut self, caller: &mut Caller<'_, F>) -> Progress<Vec<u8>> {
        let unread = self.unread.last();
        let Some(&(partition, to)) = unread.filter(|_| self.letters.seen.len() < LETTERS_MAX)
        else {
            return Ok(Break(self.summary()));
        };
        let (source, group) = (target(&self.topic, partition), self.letters.group.clone());
        let committed = caller.committed_offset(&group, &self.topic, partition)?;
        let from = committed.map_or(0, |committed| committed.offset);
        let from = from.max(self.position);
        if from >= to {
            self.unread.pop();
            self.position = 0;
            return Ok(Continue(Event::NextTurn));
        }
        let quotas = [Direction::Consume, Direction::Produce];
        if (quotas.iter()).any(|&quota| !caller.quota_wait(quota, "").is_zero()) {
            return Ok(Continue(Event::Unpause));
        }
        // This ends a concurrent replay, whose last commit may still change the position.
        if !self.is_dry_run && !caller.begin_transaction(Some(&group), None)? {
            return Ok(Continue(Event::NextTurn));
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
        caller.charge(Direction::Consume, "", part.seen_bytes);
        let written = if runs.is_empty() { 0 } else { part.seen_bytes };
        caller.charge(Direction::Produce, "", written);
        if self.is_dry_run {
            return Ok(Continue(Event::NextTurn));
        }
        let (group, next) = (word::escape(group.as_bytes()), self.position);
        let source = target(&self.topic, partition);
        caller.commit_in_transaction(&group, source, OffsetSpec::Offset(next))?;
        self.stage = Stage::Written(runs);
        Ok(Continue(Event::Flush))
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
