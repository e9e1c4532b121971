//! Performs the actions of a [`Replay`] inside the broker, with at most one read in each turn.

use std::iter::empty;
use std::ops::Range;
use std::task::Poll;

use serde::Deserialize;

use crate::api::replay::{Action, Candidate, Letter, PartitionState, Replay, Stop};
use crate::api::share::DEAD_LETTER_TOPIC;
use crate::api::{ErrorCode, OffsetSpec, Payload, Run, Stretch, counted, quoted, word};
use crate::auth::{Operation, Resource};
use crate::broker::{Caller, Prefetch};
use crate::format::{header_block, headers};
use crate::fs::Fs;
use crate::record::TxnOutcome;
use crate::session::http::fault::{Fault, check_stored, object};
use crate::session::http::{Client, Context, Started, Step};
use crate::session::request::{Event, Pending};
use crate::session::target;
use crate::work::Budget;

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

struct Replaying(Replay<Fault>);

pub(super) fn start<F: Fs>(queue: &[u8], body: &Body, context: &mut Context<'_, F>) -> Started<F> {
    let (caller, name) = (&mut context.caller, String::from_utf8_lossy(queue));
    caller.check(Operation::Read, Resource::Group(queue))?;
    let settings = caller.configure_queue(&name, &[])?;
    let setting = settings.iter().find(|one| one.name == DEAD_LETTER_TOPIC);
    let topic = setting.and_then(|setting| Some(setting.values.first()?.1.clone()));
    let sources = caller.queue_partitions(queue, ("", 0));
    let sources: Vec<_> = sources.map(|row| (row.0.to_owned(), row.1)).collect();
    let Some(topic) = topic.filter(|topic| !topic.is_empty() && !sources.is_empty()) else {
        let name = quoted(queue);
        let message = format!(
            "there is no queue {name} with a dead-letter topic in the topics that you may describe"
        );
        return Err(Fault::no_path(&message));
    };
    let offline = caller.offline_partitions(topic.as_bytes());
    let count = caller.find_partition_count(topic.as_bytes())?;
    let mut replay = Replay::new(&name, topic, sources.into_iter(), body.dry_run, |_| {});
    for partition in 0..count {
        let state = (!offline.contains(&partition)).then(|| state(&replay, partition, caller));
        replay.add_partition(partition, state.transpose()?);
    }
    Ok(Step::Continue(Box::new(Replaying(replay)), Event::NextTurn))
}

fn state<F: Fs>(
    replay: &Replay<Fault>,
    partition: u32,
    caller: &mut Caller<'_, F>,
) -> Result<PartitionState, Fault> {
    let source = target(&replay.topic, partition);
    Ok(PartitionState {
        topic_id: caller.topic_uuid(source.topic),
        earliest: caller.resolve(source, OffsetSpec::Earliest)?,
        latest: caller.resolve(source, OffsetSpec::Latest)?,
        committed: caller
            .committed_offset(&replay.group, &replay.topic, partition)?
            .map(|committed| committed.offset),
    })
}

impl<F: Fs> Pending<F, Client> for Replaying {
    fn poll(self: Box<Self>, context: &mut Context<'_, F>) -> Step<F> {
        or_abort(self.act(context), context)
    }

    fn memory_bytes(&self) -> usize {
        self.0.pending_bytes()
    }

    fn copies_records(&self) -> bool {
        self.0.has_records()
    }
}

/// An error aborts the transaction and ends the request.
fn or_abort<F: Fs>(step: Started<F>, context: &mut Context<'_, F>) -> Step<F> {
    step.unwrap_or_else(|fault| {
        let connection = context.caller.own_connection();
        drop(connection.end_transaction(TxnOutcome::Abort));
        context.respond(Err(fault))
    })
}

impl Replaying {
    fn act<F: Fs>(mut self: Box<Self>, context: &mut Context<'_, F>) -> Started<F> {
        let Some(partition) = self.0.partition() else {
            return Ok(context.respond(Ok(self.summary())));
        };
        let state = state(&self.0, partition, &mut context.caller)?;
        let mut action = self.0.next_action(state);
        if let Action::Read(range) = action {
            if self.0.remembered() >= LETTERS_MAX {
                return Ok(context.respond(Ok(self.summary())));
            }
            let source = target(&self.0.topic, partition);
            if !context
                .caller
                .prefetch(source, range.start, Prefetch::bytes(PART_BYTES))
            {
                return Ok(Step::Continue(self, Event::Unpause));
            }
            self.read(partition, range, context)?;
            action = self.0.next_action(state);
        }
        match action {
            Action::Read(_) | Action::Advance => Ok(Step::Continue(self, Event::NextTurn)),
            Action::Store(offset) => self.store(partition, offset, context),
            Action::Stop(stop) => Err(self.fault(stop)),
        }
    }

    fn read<F: Fs>(
        &mut self,
        partition: u32,
        range: Range<i64>,
        context: &mut Context<'_, F>,
    ) -> Result<(), Fault> {
        let caller = &mut context.caller;
        let stretch = Stretch::new(range, PART_RECORDS, PART_BYTES);
        let part = caller.browse(target(&self.0.topic, partition), stretch, |_| true)?;
        if part.lost.is_some() {
            self.0.skip("damaged records");
        }
        let records = part.records.iter().map(|stored| Candidate {
            offset: stored.offset,
            key: stored.record.key,
            value: stored.record.value,
            headers: headers(stored.record.headers).collect(),
        });
        self.0.on_read(records, part.next_offset, |topic| {
            match caller.find_partition_count(topic.as_bytes()) {
                Err(error)
                    if error.code != ErrorCode::UnknownTopic
                        && error.code != ErrorCode::InvalidTopic =>
                {
                    Err(error.into())
                }
                _ => Ok(()),
            }
        });
        context.copied[0] = part.seen_bytes;
        Ok(())
    }

    fn store<F: Fs>(
        mut self: Box<Self>,
        partition: u32,
        offset: i64,
        context: &mut Context<'_, F>,
    ) -> Started<F> {
        let caller = &mut context.caller;
        // The registry must have caught up before the transaction begins.
        for letter in self.0.letters() {
            let topic = letter.topic.as_bytes();
            if context
                .shared
                .record_check(topic, caller, context.work)
                .is_pending()
            {
                return Ok(Step::Continue(self, Event::NextTurn));
            }
        }
        // This ends a concurrent replay, whose last commit may still change the position.
        if !caller.begin_transaction(Some(&self.0.group), None)? {
            return Ok(Step::Continue(self, Event::NextTurn));
        }
        let letters = self.0.letters();
        context.copied[1] = letters.iter().map(|letter| letter.bytes() as u64).sum();
        let runs: Result<Vec<_>, _> = letters
            .iter()
            .map(|letter| append(letter, context))
            .collect();
        let caller = &mut context.caller;
        let runs = match runs {
            Ok(runs) => runs,
            Err(fault) => {
                self.0.on_refused(fault);
                let id = caller.own_connection().end_transaction(TxnOutcome::Abort)?;
                return Ok(Step::after_transaction(id, |_, _| {
                    Step::Continue(self, Event::NextTurn)
                }));
            }
        };
        let group = word::escape(self.0.group.as_bytes());
        let source = target(&self.0.topic, partition);
        caller.commit_in_transaction(&group, source, OffsetSpec::Offset(offset))?;
        // Nothing may be appended directly after a flush, so the commit waits for the next turn.
        let commit = Step::after(Event::NextTurn, move |it| {
            or_abort(self.commit(offset, it), it)
        });
        Ok(Step::after(Event::Flush, move |context| {
            let stored = (runs.iter()).try_for_each(|run| check_stored(run, &context.caller));
            or_abort(stored.and(Ok(commit)), context)
        }))
    }

    fn commit<F: Fs>(mut self: Box<Self>, offset: i64, context: &mut Context<'_, F>) -> Started<F> {
        let connection = context.caller.own_connection();
        let id = connection.end_transaction(TxnOutcome::Commit)?;
        Ok(Step::after_transaction(id, move |is_stored, context| {
            if !is_stored {
                return or_abort(Err(unknown_outcome()), context);
            }
            self.0.on_stored(offset);
            Step::Continue(self, Event::NextTurn)
        }))
    }

    /// An error has no summary, so its message says what was done before it.
    fn fault(&self, stop: Stop<Fault>) -> Fault {
        let (reason, fault) = match stop.cause {
            Some(cause) => (format!("{}: {}", stop.message, cause.message), cause),
            None => (stop.message, Fault::no_path("")),
        };
        let returned: u64 = self.0.returned().map(|(.., count)| count).sum();
        let message = format!(
            "{reason}; the replay stopped after {} and {}",
            counted(returned, "dead letter"),
            counted(self.0.skipped, "skipped range")
        );
        Fault { message, ..fault }
    }

    fn summary(&self) -> Vec<u8> {
        object(|replay| {
            replay.objects(
                "partitions",
                self.0.returned(),
                |(topic, partition, count), row| {
                    row.text("topic", topic).number("partition", partition);
                    row.number("records", count);
                },
            );
            replay.number("skipped", self.0.skipped);
            replay.flag("end", self.0.partition().is_none());
        })
    }
}

fn append<F: Fs>(letter: &Letter, context: &mut Context<'_, F>) -> Result<Run, Fault> {
    let headers = letter.headers.iter();
    let payload = Payload::Record {
        timestamp: None,
        key: letter.key.as_deref(),
        value: letter.value.as_deref(),
        headers: &header_block(headers.map(|(name, value)| (name.as_slice(), value.as_deref()))),
    };
    let target = target(&letter.topic, letter.partition);
    let (caller, unlimited) = (&mut context.caller, Budget::new(usize::MAX));
    if let Poll::Ready(Some(validated)) =
        context
            .shared
            .validate(target.topic, &payload, caller, unlimited)
    {
        validated?;
    }
    Ok(caller.append_in_transaction(target, &payload, empty())?)
}
