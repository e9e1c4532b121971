//! What is under way: requests that the broker owes an answer to, and what its answers mean.

#![forbid(unsafe_code)]

use std::time::{Duration, Instant};

use crate::api::ErrorCode;

use super::super::Error;
use super::super::wire::{after, time_of};
use super::super::words::numbers;
use super::batch::{Batch, Kind, Outgoing};
use super::receipt::Placed;
use super::state::{Again, Asked, InFlight, State};

impl State {
    /// What may be written now, at most about so many bytes; it is under way from here on.
    pub(super) fn next_outgoing(
        &mut self,
        bytes_max: usize,
        now: Instant,
        out: &mut Vec<Outgoing>,
    ) {
        let mut bytes = 0;
        while bytes < bytes_max && self.in_flight.len() < self.options.in_flight {
            if let Some(topic) = self.to_look_up.pop_front() {
                let name = self.topics.get(topic).map_or("", |topic| &topic.name);
                out.push(Outgoing::of(format!("OFFSETS {name}\n").into_bytes()));
                let what = Asked::Topic {
                    topic,
                    lines: None,
                    count: 0,
                };
                self.in_flight.push_back(InFlight::new(what, now));
                continue;
            }
            let Some(at) = self.ready.pop_front() else {
                return;
            };
            let Some(queue) = self.queues.get_mut(at) else {
                continue;
            };
            if queue.is_held_back {
                continue;
            }
            let Some(batch) = queue.sealed.pop_front() else {
                continue;
            };
            queue.in_flight += 1;
            out.push(batch.outgoing());
            bytes += batch.size;
            let what = Asked::Batch {
                queue: at,
                batch,
                again: None,
                is_given_up: false,
            };
            self.in_flight.push_back(InFlight::new(what, now));
        }
    }

    /// How long the next answer has been waited for; `None` where none is. The wait for it begins with its request, or with the
    /// answer before it, whichever was later, and leaves a long request the time to arrive.
    pub(super) fn silence(&self, now: Instant) -> Option<Duration> {
        let next = self.in_flight.front()?;
        let since = self.answered.map_or(next.sent, |last| last.max(next.sent));
        let arrival = match &next.what {
            Asked::Batch { batch, .. } => time_of(batch.size),
            Asked::Topic { .. } => Duration::ZERO,
        };
        Some(now.saturating_duration_since(after(since, arrival)))
    }

    /// Takes a line that the broker sent.
    ///
    /// # Errors
    /// It is no answer to what was asked.
    pub(super) fn answer(&mut self, line: &[u8], now: Instant) -> Result<(), Error> {
        let Some(mut entry) = self.in_flight.pop_front() else {
            return Err(if line.starts_with(b"ERR ") {
                Error::refused(line)
            } else {
                Error::unexpected(line)
            });
        };
        let is_over = match &mut entry.what {
            Asked::Batch { queue, .. } => {
                let must_wait = self
                    .queues
                    .get(*queue)
                    .is_some_and(|queue| !queue.again.is_empty());
                self.batch_answer(&mut entry, must_wait, line, now)
            }
            Asked::Topic { .. } => topic_answer(&mut entry, line),
        };
        self.answered = Some(now);
        match is_over {
            Ok(true) => {
                self.answers += 1;
                self.over(entry.what, now);
                Ok(())
            }
            Ok(false) => {
                self.in_flight.push_front(entry);
                Ok(())
            }
            Err(error) => {
                self.in_flight.push_front(entry);
                Err(error)
            }
        }
    }

    /// Takes an answer to a batch; returns whether it was the last.
    fn batch_answer(
        &mut self,
        entry: &mut InFlight,
        must_wait: bool,
        line: &[u8],
        now: Instant,
    ) -> Result<bool, Error> {
        let Asked::Batch {
            queue,
            batch,
            again,
            is_given_up,
        } = &mut entry.what
        else {
            return Ok(true);
        };
        // What is no answer decides nothing.
        let verdict = if line.starts_with(b"ERR ") {
            Err(Error::refused(line))
        } else {
            Ok(placed(line)?)
        };
        let index = entry.answered;
        let (records, answers) = match batch.kind {
            Kind::Plain | Kind::Encoded { .. } => (batch.count, 1),
            Kind::Counted => (1, batch.count),
        };
        entry.answered += 1;
        let is_last = entry.answered == answers;
        if *is_given_up {
            return Ok(is_last);
        }
        if must_wait && again.is_none() {
            // One before it is sent again, so this one is too, whatever became of it.
            *again = Some(Again::From(0));
        }
        if again.is_some() {
            return Ok(is_last);
        }
        match verdict {
            Ok(placed) => {
                self.refusals.end();
                batch
                    .receipt
                    .decide(batch.first + index, records, Ok(placed));
            }
            Err(error) if error.is_retryable() => {
                *again = Some(Again::From(index));
                if let Some(queue) = self.queues.get_mut(*queue) {
                    queue.backs_off = true;
                }
                self.refusals.note(&error, now);
                self.trouble = Some(error);
            }
            Err(error) if is_of_one_record(&error) && answers == 1 && batch.can_split() => {
                *again = Some(Again::Apart);
            }
            Err(error) => {
                self.failure.get_or_insert_with(|| error.clone());
                let queue = *queue;
                batch
                    .receipt
                    .decide(batch.first + index, records, Err(error.clone()));
                self.doubt(queue, &error);
            }
        }
        Ok(is_last)
    }

    /// The broker does not know a topic or a partition that was known: it is looked up again. An offline partition is avoided.
    fn doubt(&mut self, queue: usize, error: &Error) {
        let is_gone = error.is_refusal(ErrorCode::UnknownTopic)
            || error.is_refusal(ErrorCode::UnknownPartition);
        if let Some(queue) = self.queues.get(queue)
            && let Some(topic) = self.topics.get_mut(queue.topic)
        {
            topic.is_known &= !is_gone;
            if error.is_offline() {
                topic.add_offline(queue.partition);
            }
        }
    }

    /// Every answer to something came.
    fn over(&mut self, what: Asked, now: Instant) {
        match what {
            Asked::Topic { topic, count, .. } => {
                self.set_partitions(topic, count, now);
                // Only a full lookup shows whether an offline partition is back.
                if let Some(topic) = self.topics.get_mut(topic) {
                    topic.is_known &= topic.offline.is_empty();
                }
            }
            Asked::Batch {
                queue: at,
                batch,
                again,
                is_given_up,
            } => {
                if let Some(queue) = self.queues.get_mut(at) {
                    queue.in_flight -= 1;
                }
                match again.filter(|_| !is_given_up) {
                    None => self.finish(batch),
                    Some(again) => self.send_again(at, batch, again),
                }
                self.hold(at, now);
            }
        }
    }

    fn send_again(&mut self, at: usize, batch: Batch, again: Again) {
        let Some(queue) = self.queues.get_mut(at) else {
            return;
        };
        queue.is_held_back = true;
        match again {
            Again::From(from) => queue.again.extend(batch.without_first(from)),
            Again::Apart => {
                // Alone, none of them holds up another. Where nothing else is under way, halves find the one that is refused sooner.
                let records = if self.options.in_flight > 1 {
                    1
                } else {
                    batch.count.div_ceil(2)
                };
                queue.again.extend(batch.split(&queue.target, records));
            }
        }
    }

    /// Once nothing of a queue is under way any more, what is to be sent again waits for its time.
    fn hold(&mut self, at: usize, now: Instant) {
        let Some(queue) = self.queues.get_mut(at) else {
            return;
        };
        if !queue.is_held_back || queue.in_flight > 0 {
            return;
        }
        if std::mem::take(&mut queue.backs_off) {
            self.held.push_back((after(now, self.options.backoff), at));
        } else {
            self.release(at);
        }
    }

    /// Gives up every record whose time is over, wherever it is, and finds out when the next one's is.
    pub(super) fn expire(&mut self, now: Instant) {
        let timeout = self.options.delivery_timeout;
        let error = Error::TimedOut {
            after: timeout,
            last: self.trouble.clone().map(Box::new),
        };
        self.expire_in_flight(&error, now);
        self.fail_waiting(&error, |opened| {
            now.saturating_duration_since(opened) >= timeout
        });
    }

    /// Fails the sealed batches that are not in flight and that `is_over` selects by the time they were opened.
    pub(super) fn fail_waiting(&mut self, error: &Error, is_over: impl Fn(Instant) -> bool) {
        let timeout = self.options.delivery_timeout;
        let mut oldest: Option<Instant> = None;
        for at in 0..self.queues.len() {
            // Both are in the order in which their batches were opened.
            while let Some(queue) = self.queues.get_mut(at) {
                let waiting = if queue.again.is_empty() {
                    &mut queue.sealed
                } else {
                    &mut queue.again
                };
                match waiting.pop_front_if(|batch| is_over(batch.opened)) {
                    Some(batch) => self.fail(batch, error),
                    None => break,
                }
            }
            let Some(queue) = self.queues.get(at) else {
                continue;
            };
            let waiting = queue.again.front().or(queue.sealed.front());
            let open = queue.open.as_ref().map(|open| open.opened);
            let first = waiting.map(|batch| batch.opened).or(open);
            oldest = oldest.into_iter().chain(first).min();
        }
        let flying = self.in_flight.iter().filter_map(|entry| match &entry.what {
            Asked::Batch {
                batch,
                is_given_up: false,
                ..
            } => Some(batch.opened),
            Asked::Batch { .. } | Asked::Topic { .. } => None,
        });
        self.expiry = oldest
            .into_iter()
            .chain(flying)
            .min()
            .map(|opened| after(opened, timeout));
    }

    /// Gives up the records under way whose time is over; their answers come too late.
    fn expire_in_flight(&mut self, error: &Error, now: Instant) {
        let timeout = self.options.delivery_timeout;
        for entry in &mut self.in_flight {
            let Asked::Batch {
                batch,
                again,
                is_given_up,
                ..
            } = &mut entry.what
            else {
                continue;
            };
            if *is_given_up || now.saturating_duration_since(batch.opened) < timeout {
                continue;
            }
            *is_given_up = true;
            self.failure.get_or_insert_with(|| error.clone());
            let decided = decided(batch, *again, entry.answered);
            if decided < batch.count {
                let left = batch.count - decided;
                batch
                    .receipt
                    .decide(batch.first + decided, left, Err(error.clone()));
            }
            self.buffered -= batch.size.min(self.buffered);
            batch.size = 0;
        }
    }

    /// The connection is gone: everything that was under way is sent again, in order.
    pub(super) fn requeue(&mut self, error: &Error) {
        self.trouble = Some(error.clone());
        for entry in std::mem::take(&mut self.in_flight) {
            match entry.what {
                Asked::Topic { topic, .. } => {
                    if let Some(topic) = self.topics.get_mut(topic) {
                        topic.is_being_looked_up = false;
                    }
                }
                Asked::Batch {
                    queue: at,
                    batch,
                    again,
                    is_given_up,
                } => {
                    let decided = decided(&batch, again, entry.answered);
                    if let Some(queue) = self.queues.get_mut(at) {
                        queue.in_flight -= 1;
                    }
                    if is_given_up {
                        self.finish(batch);
                    } else if let Some(queue) = self.queues.get_mut(at) {
                        queue.again.extend(batch.without_first(decided));
                    }
                }
            }
        }
        self.held.clear();
        self.ready.clear();
        // Where connections are lost soon, each partition has its turn to be the first.
        let count = self.queues.len();
        self.first = (self.first + 1) % count.max(1);
        for at in (self.first..count).chain(0..self.first) {
            self.release(at);
        }
    }
}

/// How many records of a batch are decided, after so many answers.
fn decided(batch: &Batch, again: Option<Again>, answered: u32) -> u32 {
    match (batch.kind, again) {
        (Kind::Plain | Kind::Encoded { .. }, _) => 0,
        (Kind::Counted, Some(Again::From(from))) => from,
        (Kind::Counted, _) => answered,
    }
}

/// Where a record is, or the first of a BATCH.
fn placed(line: &[u8]) -> Result<Placed, Error> {
    let [partition, offset] = numbers(line)?;
    let partition = u32::try_from(partition).map_err(|_| Error::unexpected(line))?;
    Ok(Placed { partition, offset })
}

/// Refusals of a whole BATCH for the sake of one record in it.
fn is_of_one_record(error: &Error) -> bool {
    [
        ErrorCode::MessageTooLarge,
        ErrorCode::InvalidRecord,
        ErrorCode::InvalidTimestamp,
    ]
    .iter()
    .any(|code| error.is_refusal(*code))
}

/// Takes a line of OFFSETS; returns whether it was the last.
fn topic_answer(entry: &mut InFlight, line: &[u8]) -> Result<bool, Error> {
    let Asked::Topic { lines, count, .. } = &mut entry.what else {
        return Ok(true);
    };
    if let Some(left) = lines {
        *left -= 1;
    } else if !line.starts_with(b"ERR ") {
        let [found] = numbers(line)?;
        *count = u32::try_from(found).map_err(|_| Error::unexpected(line))?;
        *lines = Some(*count);
    } else {
        // The topic is gone, and looked up again by the next record.
        *lines = Some(0);
    }
    Ok(*lines == Some(0))
}
