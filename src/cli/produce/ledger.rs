//! What became of the lines or files that were read, and how to go on after those that are stored.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::cli::failure::with_cli_advice;
use crate::client::{Delivery, Error};

use super::super::Failure;
use super::super::stored::Stored;
use super::place::Place;
use super::resent::Resent;

/// The most records between two checks of the responses.
const SETTLE_RECORDS: usize = 1024;

/// The records that are on their way, and those whose fate is known.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The files that were named; none where lines are read.
    files: Vec<PathBuf>,
    /// Whether a person types the lines, which no command prints again.
    is_typed: bool,
    /// With `--input`, the records that `--skip` leaves out.
    skipped: Option<u64>,
    /// In the order in which they were read; without a delivery, what was no record.
    waiting: VecDeque<(Place, Option<Delivery>)>,
    stored: Stored,
    pub(super) resent: Resent,
    /// Whether sending only the rest of the input would be the wrong remedy.
    pub(super) needs_restart: bool,
    /// The first record that was refused.
    refused: Option<Failure>,
}

impl Ledger {
    pub(super) fn new(files: Vec<PathBuf>, is_typed: bool, skipped: Option<u64>) -> Self {
        Self {
            files,
            is_typed,
            skipped,
            ..Self::default()
        }
    }

    /// Adds a record that is on its way, or a line that is none.
    pub(super) fn add(&mut self, place: Place, delivery: Option<Delivery>) {
        self.waiting.push_back((place, delivery));
    }

    /// Looks at the answers that came.
    ///
    /// # Errors
    /// The first refusal. A person who types is told of each once, and goes on.
    pub(super) fn settle(&mut self) -> Result<(), Failure> {
        // If lines come slowly, few are pending, so a refusal is seen before the next line is sent.
        let pending = self.waiting.len();
        if pending < SETTLE_RECORDS || pending.is_multiple_of(SETTLE_RECORDS) {
            self.settle_by(Delivery::peek);
        }
        let refused = if self.is_typed {
            self.refused.take()
        } else {
            self.refused.clone()
        };
        refused.map_or(Ok(()), Err)
    }

    /// Waits for all answers.
    ///
    /// # Errors
    /// The first refusal.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.settle_by(|delivery| Some(delivery.wait()));
        self.refused.take().map_or(Ok(()), Err)
    }

    /// Takes down the answers, in the order of the records, up to the first that is missing.
    fn settle_by<T>(&mut self, answer: impl Fn(&Delivery) -> Option<Result<T, Error>>) {
        while let Some((place, delivery)) = self.waiting.front() {
            match delivery.as_ref().map(&answer) {
                // No answer yet.
                Some(None) => break,
                Some(Some(Ok(_))) => {
                    self.stored.note(1, true);
                    if delivery.as_ref().is_some_and(Delivery::was_resent) {
                        self.resent.add(place);
                    }
                }
                Some(Some(Err(error))) => {
                    self.stored.note(1, false);
                    let words = format!("{place}: {}", with_cli_advice(&error));
                    self.refused.get_or_insert(Failure::Failed(words));
                }
                // No record.
                None => self.stored.pass_over(),
            }
            self.waiting.pop_front();
        }
    }

    /// The last words of a command that a signal ends; `None` where a person typed all that is stored. What is on its way gets a moment to arrive.
    pub(super) fn interrupted(&mut self, moment: Duration) -> Option<String> {
        let until = Instant::now() + moment;
        self.settle_by(|delivery| {
            delivery.wait_timeout(until.saturating_duration_since(Instant::now()))
        });
        let is_all_stored = self.waiting.is_empty() && self.refused.is_none();
        (!(self.is_typed && is_all_stored)).then(|| self.words("interrupted"))
    }

    /// Words on what went wrong, and how to go on.
    pub(super) fn words(&self, words: &str) -> String {
        let (count, rest) = (self.stored.count, self.rest());
        format!("{words}; records produced: {count}{rest}")
    }

    /// Cutting lines off CSV or JSON would lose the header or a bracket, so the advice counts records.
    fn rest_of_records(&self, skipped: u64) -> String {
        let (gaps, rest) = self.stored.missing();
        let advice = format!("; --skip {} continues after them", skipped + rest - 1);
        if gaps.is_empty() {
            return advice;
        }
        let gaps = gaps.iter().map(|(first, last)| match last - first {
            0 => (skipped + first).to_string(),
            _ => format!("{} to {}", skipped + first, skipped + last),
        });
        let gaps = gaps.collect::<Vec<_>>().join(", ");
        format!("{advice}, but these earlier rows or documents were not stored: {gaps}")
    }

    /// How to go on after the records that are stored.
    fn rest(&self) -> String {
        if self.is_typed || self.stored.count == 0 {
            return String::new();
        }
        if self.needs_restart {
            return ", which stay in the topic".to_owned();
        }
        if let Some(skipped) = self.skipped {
            return self.rest_of_records(skipped);
        }
        if self.files.is_empty() {
            let command = self.stored.rest_of_lines();
            return format!("; the lines that are left: {command}");
        }
        let (gaps, rest) = self.stored.missing();
        let is_left = |number: &u64| {
            *number >= rest || gaps.iter().any(|gap| (gap.0..=gap.1).contains(number))
        };
        let files = (1..).zip(&self.files).filter(|(number, _)| is_left(number));
        files.fold(
            "; the files that are left:".to_owned(),
            |words, (_, path)| format!("{words} {}", path.display()),
        )
    }
}
